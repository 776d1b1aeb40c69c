"""Commands refuse endless input soon, with little memory and processor time."""

from __future__ import annotations

import json
import socket
import sys
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from threading import Thread

import pytest

from tests.limited import limited

PYVRRP = str(Path(sys.executable).parent / "pyvrrp")


@pytest.mark.slow
@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        (("replay", "/dev/zero"), "a line is longer than 256 MiB"),
        (("sniff", "--read", "/dev/zero"), "longer than 256 MiB"),
        (("simulate", "{conf}", "--scenario", "/dev/zero"), "longer than 1 MiB"),
        (("check", "-"), "64 MiB"),
    ],
    ids=lambda value: value[0] if isinstance(value, tuple) else "",
)
def test_endless_input_is_refused(arguments: tuple[str, ...], message: str, tmp_path: Path) -> None:
    conf = tmp_path / "keepalived.conf"
    conf.write_text("vrrp_instance V {\n interface eth0\n virtual_router_id 51\n}\n")
    with Path("/dev/zero").open("rb") as endless:
        done = limited(PYVRRP, *(word.format(conf=conf) for word in arguments), memory=2048, stdin=endless)
    assert done.returncode > 0
    assert message in done.stdout + done.stderr


@contextmanager
def endless_server(answer: bytes, kind: socket.SocketKind = socket.SOCK_STREAM) -> Iterator[int]:
    """The port of a server on loopback that sends its answer again and again, until the client has gone."""

    def serve() -> None:
        with suppress(OSError):
            if kind == socket.SOCK_STREAM:
                client, _ = server.accept()
            else:
                client = server
                client.connect(client.recvfrom(4096)[1])
            with client:
                while True:
                    client.sendall(answer)

    with socket.socket(socket.AF_INET, kind) as server:
        server.settimeout(60)
        server.bind(("127.0.0.1", 0))
        if kind == socket.SOCK_STREAM:
            server.listen()
        Thread(target=serve, daemon=True).start()
        yield server.getsockname()[1]


HTTP = "HTTP_GET {\nurl {\npath /\nstatus_code 200\n}\n}"
CHECKS = [
    (HTTP, b"HTTP/1.1 200 OK\r\n\r\n" + bytes(60_000), "the page is larger than 16 MB"),
    (HTTP, b"HTTP/1.1 200 OK\r\n" * 100, "headers of more than 4095 bytes received from url(/)"),
    (
        HTTP,
        b"HTTP/1.1 100 Continue\r\n\r\n" * 100,
        "more than 65536 bytes of interim responses (status 1xx) received from url(/)",
    ),
    ("SMTP_CHECK {\n}", b"220-x\r\n" * 100, "greeting answered with more than 16384 bytes"),
    ("DNS_CHECK {\n}", b"not DNS", "sent 100 datagrams that do not answer the query"),
]


@pytest.mark.slow
def test_servers_that_never_stop_sending_fail_their_checks(tmp_path: Path) -> None:
    conf = tmp_path / "keepalived.conf"
    with ExitStack() as stack:
        pool = ""
        for check, answer, _ in CHECKS:
            kind = socket.SOCK_DGRAM if check.startswith("DNS") else socket.SOCK_STREAM
            port = stack.enter_context(endless_server(answer, kind))
            pool += f"real_server 127.0.0.1 {port} {{\n{check}\n}}\n"
        conf.write_text(f"virtual_server fwmark 1 {{\nlb_algo rr\nlb_kind NAT\n{pool}}}\n")
        done = limited(PYVRRP, "probe", str(conf), "--json", memory=512)
    assert done.returncode == 1, done.stderr
    assert [server["reason"] for server in json.loads(done.stdout)] == [reason for _, _, reason in CHECKS]


def test_a_mail_server_that_never_stops_sending_gets_no_mail() -> None:
    mail = {"host": "127.0.0.1", "helo": "a", "timeout": 30, "sender": "a@a", "recipients": ["b@b"], "message": ""}
    with endless_server(b"220-x\r\n" * 100) as port:
        line = json.dumps({**mail, "port": str(port)})
        done = limited(sys.executable, "-P", "-m", "pyvrrp.notify.smtp", memory=512, text=f"{line}\n")
    assert done.stdout.startswith("was not sent: ")
    assert "too long" in done.stdout, done
