"""Two directors with the files of `pyvrrp init --server` (direct routing), and traffic through the master d1."""

from __future__ import annotations

import re
import select
import socket
import subprocess
import time
from collections.abc import Sequence
from contextlib import ExitStack, closing, suppress
from pathlib import Path

from tests.bench.clients import BATCH, Clients
from tests.faults.sites import OUR_KEYWORDS
from tests.kernel.helpers.init_bed import InitBed
from tests.kernel.helpers.traffic_bed import NAMES, PORT, VIP, public
from tests.topology.helpers.daemons import BIN, KEEPALIVED, OURS, Daemon
from tests.topology.helpers.net import inside
from tests.waiting import stretched

OPEN = 16 * BATCH
"""The number of generated connections that stay open."""


def for_keepalived(text: str) -> str:
    """Replace the keywords that only pyvrrp has by the kernel's sync daemon."""
    text = re.sub(r"auth_hmac \{[^}]*\}", "", text)
    text = OUR_KEYWORDS.sub("", text)
    return f"global_defs {{\n    lvs_sync_daemon eth0 inst main\n}}\n{text}"


class BusyPair(InitBed):
    def __init__(self, directory: Path) -> None:
        self._stack = ExitStack()
        super().__init__(directory, directors=2)
        self.start_web_servers()
        self.answer_through("DR")
        self.clients = self._stack.enter_context(closing(Clients(self.client, VIP, PORT)))
        self.clients.send_to(self.directors["d1"])

    def start_both(self, program: str, *, interval: int) -> None:
        """Start the pair with this `advert_int`. Checks get a long timeout, because all machines share one CPU."""
        paths = {name: self.directory / f"init-{name}.conf" for name in self.directors}
        options = ["--interface=eth0", f"--vip={VIP}/24", *(f"--server={public(name)}:{PORT}" for name in NAMES)]
        self.directors["d1"].run(str(BIN / "pyvrrp"), "init", *map(str, paths.values()), *options)
        for name, path in paths.items():
            text = re.sub(r"advert_int \S+", f"advert_int {interval}", path.read_text())
            text = re.sub(r"delay_loop \S+", f"delay_loop {2 * interval}", text)
            text = re.sub(r"connect_timeout \S+", "connect_timeout 60", text)
            text = for_keepalived(text) if program == KEEPALIVED else text
            self.daemons[name] = Daemon(program, self.directors[name], self.directory, text)
            self.until(lambda: self.directors["d1"].holds(VIP), what="d1 is master")
            self.until(lambda name=name: len(self._counters(name)) == len(NAMES), what=f"{name} has all servers")
        if program == OURS:
            self.until(lambda: "connections: copied from" in self.daemons["d2"].log(), what="d2 is connected")

    def _counters(self, director: str) -> list[tuple[str, str]]:
        return re.findall(r"-> \w+:\w+ +\w+ +\d+ +(\d+) +(\d+)", self.read_ipvs("ip_vs", director))

    def entries(self, director: str) -> int:
        """The size of the connection table, by the counters of the real servers."""
        return sum(int(active) + int(inactive) for active, inactive in self._counters(director))

    def packets_at_servers(self) -> int:
        """The number of generated packets that have reached a real server. Only they have a wrong checksum."""
        total = 0
        for host in self.servers.values():
            names, values = re.findall(r"Tcp: (.*)", host.read_net("snmp"))
            total += int(values.split()[names.split().index("InCsumErrors")])
        return total

    def set_fin_timeout(self, seconds: int) -> None:
        """Set for how long the master keeps the connections that end from now on."""
        self.directors["d1"].run("ipvsadm", "--set", "0", str(seconds), "0")

    def open_connections(self, count: int) -> list[socket.socket]:
        """Open real connections to the VIP. Each sends one request, and then stays idle."""
        with inside(self.client.namespace):
            made = [
                self._stack.enter_context(socket.create_connection((VIP, PORT), stretched(30))) for _ in range(count)
            ]
        assert count_working(made, within=30) == count
        return made

    def run_pyvrrp(self, *arguments: str, within: float) -> subprocess.CompletedProcess[str]:
        """Run a command on the master."""
        command = self.directors["d1"].command(str(BIN / "pyvrrp"), *arguments)
        return subprocess.run(command, capture_output=True, text=True, check=False, timeout=stretched(within))

    def lose_power(self) -> None:
        """Let the master fail, and wait until the backup gets the traffic."""
        self.net.switch.run_ip(f"link set {self.net.port(self.directors['d1'], 'eth0')} nomaster")
        self.daemons["d1"].kill()
        self.until(lambda: self.directors["d2"].holds(VIP), what="d2 takes over")
        self.clients.send_to(self.directors["d2"])

    def close(self) -> None:
        with self._stack:
            super().close()


def count_working(connections: Sequence[socket.socket], *, within: float) -> int:
    """Send a request on each connection, and count the answers."""
    for connection in connections:
        with suppress(OSError):
            connection.sendall(b"who\n")
    deadline, answers = time.monotonic() + stretched(within), 0
    for connection in connections:
        if select.select([connection], [], [], max(0, deadline - time.monotonic()))[0]:
            with suppress(OSError):
                answers += connection.recv(100).decode().strip() in NAMES
    return answers
