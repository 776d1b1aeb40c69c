"""Directors with `reset_broken_connections`, and clients that have sent a request and wait for the answer.

The client is behind the router of `RoutedNetwork`. The servers listen on both IP versions with one socket.
"""

from __future__ import annotations

import socket
from contextlib import ExitStack, suppress
from typing import NamedTuple

from pyvrrp.observe.control import DAEMON, read_status
from pyvrrp.observe.status import ResetsSnapshot
from tests.topology.helpers.daemons import OURS, pyvrrp
from tests.topology.helpers.lab import CALM, VIP, Lab, instance
from tests.topology.helpers.net import Host, inside
from tests.topology.helpers.routed_network import VIP_6, RoutedNetwork

PORT = 7000
KEYWORD = "reset_broken_connections"
LINK = f"keep_connections\nauth_hmac {{\nkey 1 {'k' * 32}\nactive_key 1\n}}\n"
PRIORITIES = {"d1": 150, "d2": 140, "d3": 10}
"""If d1 fails, the timer of d2 ends half a second before that of d3. So d2 also wins on a busy machine."""
CROSSED_PRIORITIES = {"d1": 10, "d2": 150, "d3": 140}
"""For a second instance, which moves from d2 to d3."""
_ESTABLISHED = b"\x01"
_DIRECTOR_RULES = f"""table inet strict {{
    chain input {{
        type filter hook input priority 0; policy drop
        meta l4proto {{ vrrp, icmp, ipv6-icmp }} accept
        ct state established,related accept
        ct state new tcp flags & (syn | ack) == syn tcp dport {{ {PORT}, 3780 }} accept
    }}
    chain output {{
        type filter hook output priority 0
        meta l4proto tcp ct state invalid drop
    }}
}}"""
_ROUTER_RULES = """table inet home {
    chain nat {
        type nat hook postrouting priority 100
        oifname "eth0" meta l4proto tcp masquerade
    }
    chain forward {
        type filter hook forward priority 0; policy drop
        ct state invalid drop
        ct state established,related accept
        iifname "eth1" accept
    }
}"""


def is_established(sock: socket.socket) -> bool:
    """This sends no packet."""
    return sock.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, 1) == _ESTABLISHED


class Waiter(NamedTuple):
    """Both ends of a connection."""

    client: socket.socket
    server: socket.socket

    def works(self) -> bool:
        with suppress(OSError):
            self.client.send(b"more")
            self.server.send(self.server.recv(4))
            return self.client.recv(4) == b"more"
        return False


class WaitingSite:
    def __init__(self, lab: Lab, stack: ExitStack, keyword: str = KEYWORD) -> None:
        """Without a `keyword`, the same files serve as a control."""
        self.lab, self.keyword, self._stack = lab, keyword, stack
        self.network = RoutedNetwork(lab)
        self._listeners: dict[str, socket.socket] = {}
        for host in lab.hosts.values():
            self.listen(host)

    def listen(self, host: Host) -> None:
        with inside(host.namespace):
            listener = socket.create_server(("::", PORT), family=socket.AF_INET6, dualstack_ipv6=True)
        listener.settimeout(20)
        self._listeners[host.name] = self._stack.enter_context(listener)

    def conf(self, name: str, more: str = "", blocks: str = "") -> str:
        lines = f"nopreempt\n{LINK}{self.keyword}\n{more}\nvirtual_ipaddress_excluded {{\n{VIP_6}/64\n}}"
        return blocks + instance("web", priority=PRIORITIES[name], interval=CALM, more=lines)

    def start(self, more: str = "", blocks: str = "") -> None:
        """d1 becomes master. NAME in `blocks` stands for the name of each director."""
        self.start_files(*(self.conf(name, more, blocks.replace("NAME", name)) for name in self.lab.hosts))

    def start_files(self, *files: str, programs: tuple[str, ...] = (OURS, OURS, OURS)) -> None:
        for name, file, program in zip(self.lab.hosts, files, programs, strict=False):
            self.lab.start(name, program, file)
            self.lab.until_master("d1")
        self.until_connected()

    def until_connected(self) -> None:
        daemons = self.lab.daemons.values()
        others = len(daemons) - 1
        self.lab.until(lambda: all(each.count_connected() == others for each in daemons), what="all are connected")

    def use_nat_and_firewalls(self) -> None:
        """The router masquerades, and all firewalls drop what belongs to no connection that began with a SYN."""
        self.network.router.run("nft", _ROUTER_RULES)
        for host in self.lab.hosts.values():
            host.run("nft", _DIRECTOR_RULES)
            host.set_sysctls("net.netfilter.nf_conntrack_tcp_loose=0")

    def connect(
        self, vip: str = VIP, *, server: str = "d1", client: Host | None = None, port: int = PORT, client_port: int = 0
    ) -> Waiter:
        with inside((client or self.network.client).namespace):
            line = self._stack.enter_context(socket.socket(socket.AF_INET6 if ":" in vip else socket.AF_INET))
        line.settimeout(20)
        if client_port:
            line.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            line.bind(("", client_port))
        address, _, scope = vip.partition("%")
        line.connect((address, port, 0, int(scope)) if scope else (address, port))
        accepted = self._stack.enter_context(self._listeners[server].accept()[0])
        accepted.settimeout(20)
        waiter = Waiter(line, accepted)
        assert waiter.works()
        return waiter

    def connect_both(self, server: str = "d1") -> list[Waiter]:
        """Open a connection with each IP version, and wait until the other directors have them."""
        waiters = [self.connect(vip, server=server) for vip in (VIP, VIP_6)]
        self.until_listed(server, len(waiters))
        return waiters

    def command(self, name: str, *words: str) -> str:
        done = pyvrrp(*words, "--socket", self.lab.daemons[name].socket)
        assert done.returncode == 0, done.stdout + done.stderr
        return done.stdout

    def resets(self, name: str) -> ResetsSnapshot:
        status = read_status(self.lab.daemons[name].socket, 60, part=DAEMON)
        return status.resets or ResetsSnapshot(instance="")

    def until_listed(self, name: str, count: int) -> None:
        """The list is still on its way when the director shows the number."""

        def is_listed() -> bool:
            resets = self.resets(name)
            return resets.listed == count and resets.has_partner

        if self.keyword:
            self.lab.until(is_listed, lasting=1, what=f"{name} lists {count} connections")

    def until_reset(self, *waiters: Waiter) -> None:
        self.lab.until(lambda: not any(is_established(each.client) for each in waiters), what="the clients are reset")

    def until_closed(self, *waiters: Waiter) -> None:
        self.lab.until(lambda: not any(is_established(each.server) for each in waiters), what="the servers are told")

    def stay_open(self, *waiters: Waiter, seconds: float) -> None:
        """Fail if either end of a connection is reset in this time. The connections stay idle."""
        ends = [end for waiter in waiters for end in waiter]
        self.lab.holds_for(lambda: all(map(is_established, ends)), seconds=seconds, what="the connections are open")
