"""The examples of docs/examples.md do what the page says, and keepalived accepts them.

Those that need IPVS and iptables get their clients in tests/chaos/pools.
"""

from __future__ import annotations

import json
import os
import re
import socket
import socketserver
import ssl
import subprocess
import tempfile
import threading
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager
from http.client import parse_headers
from pathlib import Path

import pytest

from tests.interop.helpers.mail_server import MailServer
from tests.interop.helpers.verdicts import theirs
from tests.topology.helpers.daemons import BIN, KEEPALIVED, OURS
from tests.topology.helpers.lab import Lab
from tests.topology.helpers.net import Host, inside
from tests.waiting import WITHIN, stretched

pytestmark = [pytest.mark.root, pytest.mark.keepalived]
ROOT = Path(__file__).parents[2]
PAGE = (ROOT / "docs/examples.md").read_text()
SECTIONS = dict(section.split("\n", 1) for section in PAGE.split("\n## ")[1:])
VIP = "192.0.2.10"
REAL_SERVER = "10.0.0.21"
OK = b"HTTP/1.0 200 OK\r\n\r\n"
UNAVAILABLE = b"HTTP/1.0 503 Service Unavailable\r\n\r\n"


@pytest.fixture
def scripts() -> Iterator[Path]:
    """Write the scripts of the page to a directory that the user nobody can read. It also replaces /run."""
    with tempfile.TemporaryDirectory() as name:
        directory = Path(name)
        directory.chmod(0o755)
        for file, text in re.findall(r"^`/etc/keepalived/(\S+)`:\n\n```sh\n(.*?)^```", PAGE, re.DOTALL | re.MULTILINE):
            (directory / file).write_text(re.sub("/run/|/etc/keepalived/", f"{directory}/", text))
            (directory / file).chmod(0o755)
        yield directory


def example(title: str, scripts: Path) -> str:
    """Return the configuration of a section as it is printed, but with the paths of `scripts`."""
    text = SECTIONS[title].split("```")[1].partition("\n")[2]
    return text.replace("/etc/keepalived/", f"{scripts}/")


def combined(scripts: Path, *titles: str) -> str:
    """Return the first example, with all that these sections add to it."""
    instance = example("A unicast pair", scripts).removesuffix("}\n")
    before = ""
    for title in titles:
        top, _, lines = example(title, scripts).partition("vrrp_instance web {\n    ...\n")
        before += top
        instance += lines.removesuffix("}\n")
    return f"{before}{instance}}}\n"


def second(text: str) -> str:
    """Return the file of the second director, as the page describes it."""
    text = text.replace("192.0.2.2\n", "PEER\n").replace("192.0.2.1\n", "192.0.2.2\n").replace("PEER\n", "192.0.2.1\n")
    return text.replace("priority 150", "priority 100")


class Server(socketserver.ThreadingTCPServer):
    """A server that stores each request, and sends `answer`."""

    answer = OK

    def __init__(self, address: tuple[str, int], tls: ssl.SSLContext | None) -> None:
        super().__init__(address, socketserver.BaseRequestHandler)
        self.requests: list[bytes] = []
        if tls is not None:
            self.socket = tls.wrap_socket(self.socket, server_side=True)

    def finish_request(self, request, client_address) -> None:
        self.requests.append(request.recv(4096))
        request.sendall(self.answer)


@contextmanager
def serving(host: Host, address: str, port: int, tls: ssl.SSLContext | None = None) -> Iterator[Server]:
    host.set_link("lo", up=True)
    with inside(host.namespace):
        server = Server((address, port), tls)
    thread = threading.Thread(target=server.serve_forever, args=(0.05,))
    with server:
        thread.start()
        try:
            yield server
        finally:
            server.shutdown()
            thread.join()


def probe(host: Host, file: Path) -> str:
    (found,) = json.loads(host.run(str(BIN / "pyvrrp"), "probe", str(file), "--json", check=False))
    return found["result"]


def test_both_programs_find_no_problem(lab: Lab, scripts: Path) -> None:
    host, file = lab.hosts["d1"], scripts / "keepalived.conf"
    host.add_address("eth0", "10.0.0.1/24")
    for title in SECTIONS:
        if title == "Source NAT for real servers":  # it has only commands, which tests/chaos plays
            continue
        text = example(title, scripts)
        file.write_text(combined(scripts, title) if "..." in text else text)
        assert theirs(host, file) == (0, ""), title
        checked = json.loads(host.run(str(BIN / "pyvrrp"), "check", str(file), "--json", check=False))
        assert [problem for problem in checked["problems"] if problem["severity"] != "notice"] == [], title


@pytest.mark.parametrize("program", [OURS, KEEPALIVED])
def test_the_pair(lab: Lab, scripts: Path, monkeypatch: pytest.MonkeyPatch, program: str) -> None:
    """The directors share a file system, so only the first one has the notify script."""
    monkeypatch.setenv("no_proxy", "*")
    flag = scripts / "web.master"
    (subject,) = re.findall(r"a subject such as `(.*?)`", SECTIONS["Mail"])
    first = combined(scripts, "A script with a weight", "Routes", "A notify script", "Mail")

    def until_master(name: str) -> None:
        def routers() -> list[str]:
            return [host.name for host in lab.hosts.values() if f"src {VIP}" in host.run("ip", "route")]

        lab.until(lambda: lab.holders(VIP) == [name], within=60, what=f"only {name} has the VIP")
        lab.until(lambda: routers() == [name], what=f"only {name} has the route")
        lab.until(lambda: flag.exists() == (name == "d1"), what="the notify script has run")

    with ExitStack() as stack:
        web = {name: stack.enter_context(serving(host, "127.0.0.1", 80)) for name, host in lab.hosts.items()}
        mail = stack.enter_context(closing(MailServer(lab.hosts["d1"])))
        lab.start("d1", program, first.replace("smtp_server 127.0.0.1", "smtp_server 127.0.0.1 2525"))
        lab.start("d2", program, second(combined(scripts, "A script with a weight", "Routes")))
        until_master("d1")
        lab.until(lambda: mail.has(subject), what="the mail arrives")
        lab.until_backup("d2")

        web["d1"].answer = UNAVAILABLE
        until_master("d2")
        lab.until_logged("d1", "Changing effective priority from 150 to 90")

        web["d2"].answer = UNAVAILABLE
        until_master("d1")

        lab.stop("d2")
        lab.stop("d1")
        lab.until(lambda: not flag.exists(), what="the notify script has run at the stop")


@pytest.fixture
def chat(lab: Lab, scripts: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[socket.socket]:
    """The listening socket of a webhook on d1. `logger` prints its arguments."""
    (line,) = re.findall(r"^url = .*\n", PAGE, re.MULTILINE)
    (scripts / "webhook.url").write_text(line.replace("https://chat.example.com", "http://127.0.0.1"))
    (scripts / "logger").symlink_to("/bin/echo")
    monkeypatch.setenv("PATH", str(scripts), prepend=os.pathsep)
    monkeypatch.setenv("no_proxy", "*")
    with inside(lab.hosts["d1"].namespace):
        listener = socket.create_server(("127.0.0.1", 80))
    with listener:
        listener.settimeout(stretched(WITHIN))
        yield listener


def next_message(chat: socket.socket, answer: bytes = OK) -> str:
    with chat.accept()[0] as connection, connection.makefile("rb") as request:
        assert request.readline() == b"POST /hooks/SECRET HTTP/1.1\r\n"
        headers = parse_headers(request)
        assert headers["Content-Type"] == "application/json"
        body = request.read(int(headers["Content-Length"]))
        connection.sendall(answer)
    return json.loads(body)["text"]


def start_webhook(lab: Lab, scripts: Path, cause: str = "") -> subprocess.Popen[str]:
    command = lab.hosts["d1"].command(str(scripts / "webhook.sh"), "INSTANCE", "web", "FAULT")
    variables = os.environ | {"VRRP_CAUSE": cause}
    return subprocess.Popen(command, env=variables, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)


@pytest.mark.parametrize(("program", "cause"), [(OURS, " (no other director was master)"), (KEEPALIVED, "")])
def test_the_chat_learns_of_a_takeover(lab: Lab, scripts: Path, chat: socket.socket, program: str, cause: str) -> None:
    lab.start("d1", program, combined(scripts, "A message to a chat"))
    assert f"{socket.gethostname()}: web is MASTER{cause}" in (next_message(chat) for _ in range(3))


def test_the_commands_that_try_the_webhook(lab: Lab, scripts: Path, chat: socket.socket) -> None:
    (scripts / "webhook.sh").chmod(0o644)  # as an editor creates it
    commands = SECTIONS["A message to a chat"].rpartition("```sh\n")[2].partition("```")[0]
    with subprocess.Popen(lab.hosts["d1"].command("sh", "-ec", commands.replace("/etc/keepalived", str(scripts)))):
        assert next_message(chat).endswith("web is TEST")


def test_the_webhook_gets_any_cause_as_json(lab: Lab, scripts: Path, chat: socket.socket) -> None:
    cause = "tracked script failed: \"a\" 'b' \\ \\n $(id) `id` %s * é\t\x1b\n}"
    with start_webhook(lab, scripts, f"{cause}\udcff") as script:  # the last byte is not UTF-8
        assert next_message(chat).endswith(f"web is FAULT ({cause}\ufffd)")
    assert script.returncode == 0


@pytest.mark.parametrize(("answer", "status"), [(UNAVAILABLE, 22), (b"", 28)], ids=["error", "timeout"])
def test_a_failed_webhook_is_logged(lab: Lab, scripts: Path, chat: socket.socket, answer: bytes, status: int) -> None:
    with start_webhook(lab, scripts) as script:
        if answer:
            next_message(chat, answer)
        output, _ = script.communicate()
    assert f"could not report that web is FAULT: curl exited with status {status}\n" in output
    assert "SECRET" not in output
    assert script.returncode == 1


def test_the_https_check(lab: Lab, scripts: Path) -> None:
    host, file = lab.hosts["d1"], scripts / "keepalived.conf"
    host.add_address("eth0", f"{REAL_SERVER}/24")
    names: list[str] = []
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(ROOT / "tests/unit/checkers/other.example.pem")
    tls.sni_callback = lambda connection, name, context: names.append(name)
    text = example("Check an HTTPS server", scripts)
    file.write_text(text)
    with serving(host, REAL_SERVER, 443, tls) as server:
        assert probe(host, file) == "passed"
        assert names == ["www.example.com"]
        assert server.requests[0].startswith(b"GET /health ")
        assert b"\r\nHost: www.example.com\r\n" in server.requests[0]
        server.answer = UNAVAILABLE
        assert probe(host, file) == "failed"
        server.answer = OK
        file.write_text(text.replace("enable_sni", "enable_sni\ntls_verify"))
        assert probe(host, file) == "failed"


def test_the_check_with_a_script(lab: Lab, scripts: Path) -> None:
    host, file = lab.hosts["d1"], scripts / "keepalived.conf"
    host.add_address("eth0", f"{REAL_SERVER}/24")
    file.write_text(example("Check a server with a script", scripts))
    with serving(host, REAL_SERVER, 6379) as server:
        server.answer = b"+PONG\r\n"
        assert probe(host, file) == "passed"
        assert server.requests == [b"PING\r\n"]
        server.answer = b"-LOADING\r\n"
        assert probe(host, file) == "failed"
    assert probe(host, file) == "failed"
