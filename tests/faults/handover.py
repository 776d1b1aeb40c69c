"""Measure a planned handover of a pair with HAProxy or nginx: `pyvrrp failover --drain`, and a stop of keepalived.

    sudo chrt -r 10 .venv/bin/python -m tests.faults.handover [--write] [--rate N] [haproxy|nginx]

For ten seconds, a client has 30 keep-alive connections and a download, and opens 1,000 new connections a second. The
handover begins after the first second. The client needs half a CPU: on a busy machine, it loses connections by itself.
--write updates the table in README.md.
"""

from __future__ import annotations

import argparse
import asyncio
import itertools
import os
import re
import resource
import socket
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from contextlib import ExitStack, closing
from dataclasses import dataclass, field
from pathlib import Path

from tests.topology.helpers.daemons import BIN, KEEPALIVED, OURS, Daemon
from tests.topology.helpers.lab import VIP, instance
from tests.topology.helpers.net import Host, Net, inside
from tests.waiting import until

ROOT = Path(__file__).resolve().parents[2]
SECONDS = 10
OPEN = 30
DOWNLOAD_RATE = 2 << 20
"""Bytes in a second."""
TIMEOUT = 1.0
"""Seconds after which a new connection without an answer is lost, as for the other faults."""
HANG = 5.0
"""Seconds after which an open connection without an answer is broken."""
SERVER = "192.0.2.21"
NGINX = """daemon off; master_process off; pid NAME.pid; error_log /dev/null; worker_rlimit_nofile 16384;
events { worker_connections 8192; }
http { access_log off; client_body_temp_path NAME; proxy_temp_path NAME; fastcgi_temp_path NAME; uwsgi_temp_path NAME;
       scgi_temp_path NAME; BODY }
"""
BACKEND = f"server {{ listen 80 backlog=4096; root ROOT; location /download {{ limit_rate {DOWNLOAD_RATE}; }} }}"
PROXIES = {
    "haproxy": f"""global\n nbthread 1\n maxconn 4000
defaults\n mode http\n timeout connect 5s\n timeout client 1m\n timeout server 1m\n http-reuse always
listen web\n bind :80\n server one {SERVER}:80
""",
    "nginx": f"""upstream web {{ server {SERVER}:80; keepalive 64; }}
server {{ listen 80 backlog=4096; location / {{ proxy_pass http://web; proxy_http_version 1.1; proxy_buffering off;
          proxy_set_header Connection ""; }} }}""",
}
NAMES = {"haproxy": "HAProxy", "nginx": "nginx"}
HEAD = (
    "| planned handover | open connections broken, of 30 | download | lost connections | longest silence |",
    "|---|---|---|---|---|",
)
_END = "<!-- end -->"


@dataclass
class Outcome:
    broken: int = 0
    has_download: bool = False
    opened: int = 0
    lost: int = 0
    answered_at: list[float] = field(default_factory=list)
    """When new connections got their answers."""

    @property
    def cells(self) -> list[str]:
        silence = max(later - earlier for earlier, later in itertools.pairwise(self.answered_at))
        download = "complete" if self.has_download else "broken"
        return [str(self.broken), download, str(self.lost), f"{silence:.1f}" if silence >= 0.1 else "0"]


async def _request(reader: asyncio.StreamReader, writer: asyncio.StreamWriter, path: str, timeout: float) -> None:  # noqa: ASYNC109
    """`timeout`: for each part of the answer. OSError, EOFError."""
    writer.write(f"GET {path} HTTP/1.1\r\nHost: web\r\n\r\n".encode())
    async with asyncio.timeout(timeout):
        head = await reader.readuntil(b"\r\n\r\n")
    length = re.search(rb"content-length: (\d+)", head.lower())
    if not head.startswith(b"HTTP/1.1 200") or length is None:
        raise OSError(head)
    left = int(length[1])
    while left:
        async with asyncio.timeout(timeout):
            left -= len(await reader.readexactly(min(left, 1 << 16)))


class Client:
    def __init__(self) -> None:
        self.outcome = Outcome()

    async def run(self, rate: int, hand_over: Callable[[], object], seconds: int = SECONDS) -> Outcome:
        began = time.monotonic()
        asyncio.get_running_loop().call_later(1, hand_over)
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(self._download())
            for _ in range(OPEN):
                tasks.create_task(self._keep_alive(began + seconds))
            while (passed := time.monotonic() - began) < seconds:
                for _ in range(int(passed * rate) - self.outcome.opened):
                    self.outcome.opened += 1
                    tasks.create_task(self._short())
                await asyncio.sleep(0.002)
        return self.outcome

    async def _download(self) -> None:
        reader, writer = await asyncio.open_connection(VIP, 80)
        with closing(writer):
            try:
                await _request(reader, writer, "/download", HANG)
            except (OSError, EOFError):
                return
        self.outcome.has_download = True

    async def _keep_alive(self, end: float) -> None:
        reader, writer = await asyncio.open_connection(VIP, 80)
        with closing(writer):
            try:
                while time.monotonic() < end:
                    await _request(reader, writer, "/page", HANG)
                    await asyncio.sleep(0.1)
            except (OSError, EOFError):
                self.outcome.broken += 1

    async def _short(self) -> None:
        try:
            async with asyncio.timeout(TIMEOUT):
                reader, writer = await asyncio.open_connection(VIP, 80)
                with closing(writer):
                    await _request(reader, writer, "/page", TIMEOUT)
        except (OSError, EOFError):
            self.outcome.lost += 1
        else:
            self.outcome.answered_at.append(time.monotonic())


def add_host(net: Net, name: str, address: str) -> Host:
    host = net.add_host(name)
    net.connect(host, "eth0", "br0", f"{address}/24")
    return host


def start_server(stack: ExitStack, host: Host, directory: Path, program: str, text: str) -> None:
    """Start HAProxy or nginx, and wait until it listens."""
    conf = directory / f"{host.name}.{program}"
    if program == "nginx":
        conf.write_text(NGINX.replace("NAME", f"{conf}.tmp").replace("BODY", text))
        command = ["nginx", "-e", "/dev/null", "-c", str(conf)]
    else:
        conf.write_text(text)
        command = ["haproxy", "-db", "-q", "-f", str(conf)]
    stack.callback(stack.enter_context(subprocess.Popen(host.command(*command))).kill)

    def listens() -> bool:
        with inside(host.namespace), socket.socket() as probe:
            return probe.connect_ex(("127.0.0.1", 80)) == 0

    until(listens, f"{program} listens on {host.name}")


def start_backend(stack: ExitStack, seconds: int) -> tuple[Path, Net]:
    """Create a directory, and a network with the web server for a client that runs this long."""
    directory = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="pyvrrp-handover.")))
    (directory / "page").write_bytes(bytes(1000))
    (directory / "download").write_bytes(bytes(DOWNLOAD_RATE * (seconds - 1)))
    net = stack.enter_context(closing(Net()))
    net.add_bridge("br0")
    start_server(stack, add_host(net, "server", SERVER), directory, "nginx", BACKEND.replace("ROOT", str(directory)))
    return directory, net


def measure(proxy: str, program: str, rate: int) -> Outcome:
    with ExitStack() as stack:
        directory, net = start_backend(stack, SECONDS)
        client, daemons = add_host(net, "client", "192.0.2.9"), []
        for number, priority in ((1, 150), (2, 100)):
            host = add_host(net, f"d{number}", f"192.0.2.{number}")
            start_server(stack, host, directory, proxy, PROXIES[proxy])
            more = "keep_connections" if program == OURS else ""
            conf = instance(priority=priority, version=2, interval=1, more=more)
            daemons.append(stack.enter_context(Daemon(program, host, directory, conf)))
            until(lambda: daemons[0].host.holds(VIP), "d1 is master")
        first, second = daemons
        until(lambda: ("copied from" if program == OURS else "BACKUP") in second.log(), "d2 is ready")
        commands: list[subprocess.Popen[bytes]] = []

        def drain() -> None:
            words = [BIN / "pyvrrp", "failover", "--drain", "1m", "--socket", f"/run/pyvrrp/{first.pid}.sock"]
            commands.append(stack.enter_context(subprocess.Popen(words, stdout=subprocess.DEVNULL)))

        with inside(client.namespace):
            outcome = asyncio.run(Client().run(rate, drain if program == OURS else first.process.terminate))
        assert second.host.holds(VIP), "the VIP has not moved while the client was running"
        assert all(command.wait() == 0 for command in commands), first.log()
        return outcome


def write(table: str, lines: list[str]) -> None:
    page, begin = ROOT / "tests/faults/README.md", f"<!-- {table} -->"
    before, rest = page.read_text().split(f"{begin}\n", 1)
    page.write_text("\n".join([f"{before}{begin}", *lines, _END + rest.split(_END, 1)[1]]))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("proxy", nargs="?", choices=list(PROXIES), help="one proxy alone")
    parser.add_argument("--write", action="store_true", help="update the table in README.md")
    parser.add_argument("--rate", type=int, default=1000, metavar="N", help="new connections in a second (1000)")
    options = parser.parse_args()
    if os.geteuid() != 0:
        sys.exit("needs root, for network namespaces")
    if options.write and options.proxy:
        parser.error("the table has both proxies")
    _, most = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (most, most))
    lines = list(HEAD)
    for proxy in [options.proxy] if options.proxy else PROXIES:
        ours, theirs = (measure(proxy, program, options.rate).cells for program in (OURS, KEEPALIVED))
        cells = " | ".join(f"{one} / {other}" for one, other in zip(ours, theirs, strict=True))
        lines.append(f"| {NAMES[proxy]}, {options.rate:,} new connections a second | {cells} |")
    print("\n".join(lines))
    if options.write:
        write("handover", lines)


if __name__ == "__main__":
    main()
