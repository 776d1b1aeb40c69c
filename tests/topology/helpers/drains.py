"""A pair of directors with echo servers, for tests of drains. d1 is master first."""

from __future__ import annotations

import socket
import subprocess
from contextlib import ExitStack, closing

from pyvrrp.observe.control import DAEMON, read_status
from pyvrrp.observe.status import DrainSnapshot
from tests.topology.helpers.daemons import BIN, OURS, prioritize
from tests.topology.helpers.echo import Echo
from tests.topology.helpers.lab import CALM, VIP, Lab, instance
from tests.topology.helpers.net import Host


class Pair:
    def __init__(self, lab: Lab, stack: ExitStack) -> None:
        self.lab, self._stack = lab, stack

    def start(self, more: str = "nopreempt", vip: str = VIP, *, other: str = "", program: str = OURS) -> Echo:
        self.echo = self._stack.enter_context(closing(Echo(self.lab, vip)))
        self._more, self._other = more, other
        self._vips = ("fe80::100/64", f"{vip}/64") if ":" in vip else (f"{vip}/24",)
        self.lab.start("d1", OURS, self.conf("d1"))
        self.lab.until_master("d1", vip)
        self.lab.start("d2", program, self.conf("d2"))
        self.until_connected("d1", "d2")
        return self.echo

    def start_again(self, name: str) -> None:
        """Start a director that has stopped. A preemption or a stop waits only seconds until it connects."""
        self.lab.start(name, OURS, self.conf(name), wait=False)
        for daemon in self.lab.daemons.values():
            if daemon.process.poll() is None:
                prioritize(daemon.pid)
        self.lab.until_started(name)

    def conf(self, name: str) -> str:
        more = f"keep_connections\n{self._more}"
        text = instance("web", priority=150 if name == "d1" else 100, interval=CALM, vips=self._vips, more=more)
        return self._other + text

    def socket(self, name: str) -> str:
        return self.lab.daemons[name].socket

    def until_connected(self, master: str, backup: str) -> None:
        def is_connected() -> bool:
            status = read_status(self.socket(master))
            return {successor.address is not None for successor in status.successors.values()} == {True}

        self.lab.until(is_connected, within=60, what=f"{backup} is connected to {master}")

    def command(self, *words: str, on: str = "d1") -> subprocess.Popen[str]:
        command = [BIN / "pyvrrp", *words, "--socket", self.socket(on)]
        process = subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
        self._stack.enter_context(process)
        self._stack.callback(process.kill)
        return process

    def drains(self, name: str) -> tuple[DrainSnapshot, ...]:
        return read_status(self.socket(name), part=DAEMON).drains

    def until_forwarding(self, name: str) -> None:
        """Wait until this director is the new master of a drain. This only reads its status."""

        def forwards() -> bool:
            return any(d.role == "new master" and d.began and d.result is None for d in self.drains(name))

        self.lab.until(forwards, within=60, what=f"{name} forwards")

    def until_serving(self, name: str) -> None:
        """Also wait until it gets new connections. The drain counts the attempts that still reach the old master."""
        self.until_forwarding(name)
        self.lab.until(lambda: self.echo.server() == name, what=f"new connections reach {name}")

    def drain(self, duration: str = "5m") -> subprocess.Popen[str]:
        """Begin a drain of d1. This opens no connection."""
        process = self.command("failover", "web", "--drain", duration)
        assert process.stdout is not None
        assert any(line.startswith("Draining") for line in process.stdout)  # the daemon has seen the takeover
        self.until_forwarding("d2")
        return process

    def until_clean(self, name: str, before: set[str]) -> None:
        self.lab.until(lambda: traces(self.lab.hosts[name]) == before, within=40, what=f"nothing is left on {name}")


def traces(host: Host) -> set[str]:
    """What a drain may change: lo, nftables tables, ARP settings, and its file."""
    text = host.run("ip", "-o", "address", "show", "dev", "lo") + host.run("nft", "list", "tables")
    text += host.run("sysctl", "net.ipv4.conf.eth0.arp_ignore", "net.ipv4.conf.eth0.arp_announce")
    for version in ("-4", "-6"):
        text += host.run("ip", version, "route", "show", "table", "all", "dev", "lo")
    return {*text.splitlines(), *(path.name for path in host.ledgers() if path.suffix == ".drain")}


def ended(process: subprocess.Popen[str]) -> tuple[int, str]:
    output = process.communicate(timeout=60)[0]
    return process.returncode, output


def is_reset(sock: socket.socket) -> bool:
    """Whether a client that only waits gets a reset."""
    try:
        sock.recv(1)
    except OSError as error:
        return isinstance(error, ConnectionResetError)
    return False
