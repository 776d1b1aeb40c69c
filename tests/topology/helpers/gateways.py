"""Two directors as gateways between a client and a server, with a strict firewall, and the connections through them."""

from __future__ import annotations

import itertools
import socket

import pytest

from pyvrrp.kernel.netfilter.conntrack import Conntrack, parse
from pyvrrp.wire.connections import Connection
from tests.topology.helpers.daemons import OURS
from tests.topology.helpers.lab import Lab, instance
from tests.topology.helpers.net import Host, inside

CLIENT, SERVER = "192.0.2.100", "198.51.100.200"
CLIENT6, SERVER6 = "fd00:1::100", "fd00:2::200"
GATEWAY, OUTSIDE = "192.0.2.254", "198.51.100.254"
GATEWAY6, OUTSIDE6 = "fd00:1::fe", "fd00:2::fe"
PORT, PUBLIC = 5000, 8000
"""The server's port, and that of the gateway's outside address, which leads to the client."""
ADDRESSES = (f"{GATEWAY}/24", f"{OUTSIDE}/24 dev eth1")
ADDRESSES6 = (f"{GATEWAY6}/64", f"{OUTSIDE6}/64 dev eth1")
FIREWALL = f"""
table inet firewall {{
    ct helper files {{ type "ftp" protocol tcp; }}
    chain helpers {{
        type filter hook prerouting priority 0;
        tcp dport {PORT} ct state new ct helper set "files"
    }}
    chain forward {{
        type filter hook forward priority 0; policy drop;
        ct state invalid drop
        ct state established,related ct mark 7 ct label 1 accept
        ct state established,related ct helper "ftp" ct mark set 7 accept
        meta l4proto tcp tcp flags & (fin|syn|rst|ack) == syn ct state new ct mark set 7 ct label set 1 accept
        meta l4proto {{ udp, gre }} ct state new ip saddr {CLIENT} ct mark set 7 ct label set 1 accept
    }}
}}
table ip nat {{
    chain before {{
        type nat hook prerouting priority -100;
        ip daddr {OUTSIDE} tcp dport {PUBLIC} dnat to {CLIENT}:{PORT}
    }}
    chain after {{
        type nat hook postrouting priority 100;
        oifname "eth1" snat to {OUTSIDE}
    }}
}}
table ip6 nat {{
    chain after {{
        type nat hook postrouting priority 100;
        oifname "eth1" snat to {OUTSIDE6}
    }}
}}
"""


class Talk:
    """A connection. `works` sends a packet in each direction, the given end first."""

    numbers = itertools.count(1)

    def __init__(self, client: Host, server: Host, kind: int, place: tuple[str, int], port: int = PORT) -> None:
        """`place`: where the client connects to. `port`: where the server listens."""
        self.kind = kind
        family = socket.AF_INET6 if ":" in place[0] else socket.AF_INET
        with inside(server.namespace):
            listener = socket.socket(family, kind)
        with inside(client.namespace):
            self._client = socket.socket(family, kind)
        listener.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        listener.bind(("::" if family == socket.AF_INET6 else "0.0.0.0", port))
        for end in (listener, self._client):
            end.settimeout(5)
        if kind == socket.SOCK_STREAM:
            listener.listen()
            self._client.connect(place)
            self._server, _ = listener.accept()
            listener.close()
        else:
            self._client.connect(place)
            self._client.send(b"0")
            listener.connect(listener.recvfrom(9)[1])
            self._server = listener
        self._server.settimeout(5)

    def works(self, *, server_first: bool = False) -> bool:
        ends = [self._client, self._server]
        for source, target in (ends[::-1], ends) if server_first else (ends, ends[::-1]):
            text = b"%d" % next(self.numbers)
            try:
                source.send(text)
                if target.recv(99) != text:
                    return False
            except OSError:
                return False
        return True

    def allow_transfer(self, port: int) -> None:
        """As an FTP server, tell the client to open a connection to this port. The firewall reads it, too."""
        for line in ("220 Hello", f"227 Entering Passive Mode ({SERVER.replace('.', ',')},{port >> 8},{port & 255})"):
            self._server.sendall(f"{line}\r\n".encode())
            self._client.recv(99)

    def close(self) -> None:
        self._client.close()
        self._server.close()


class Gateways:
    """`lab` must have two segments."""

    def __init__(self, lab: Lab) -> None:
        self.lab = lab
        self.talks: list[Talk] = []
        self.client, self.server = lab.net.add_host("client"), lab.net.add_host("server")
        rules = lab.directory / "firewall.nft"
        rules.write_text(FIREWALL)
        for host, bridge, addresses in (
            (self.client, "br0", (f"{CLIENT}/24", f"{CLIENT6}/64 nodad")),
            (self.server, "br1", (f"{SERVER}/24", f"{SERVER6}/64 nodad")),
        ):
            lab.net.plug(host, "eth0", bridge)
            host.set_link("eth0", up=True)
            host.run_ip(*(f"address add {address} dev eth0" for address in addresses))
        self.client.run_ip(f"route add default via {GATEWAY}", f"route add default via {GATEWAY6}")
        for number, host in enumerate(lab.hosts.values(), 1):
            host.run_ip(*(f"address add fd00:{n + 1}::{number}/64 dev eth{n} nodad" for n in (0, 1)))
            host.set_sysctls("net.ipv4.ip_forward=1", "net.ipv6.conf.all.forwarding=1")
            host.run("nft", "-f", str(rules))

    def start(self, name: str, *more: str, ipv6: bool = False) -> None:
        """Start a director with these lines in its instance. `ipv6`: advertisements by IPv6."""
        vips, others = (ADDRESSES6, ADDRESSES) if ipv6 else (ADDRESSES, ADDRESSES6)
        excluded = "\n    ".join(("virtual_ipaddress_excluded {", *others, "}"))
        lines = "\n    ".join(("keep_connections", "preempt_delay 1000", *more, excluded))
        priority = 200 - 10 * int(name.removeprefix("d"))
        self.lab.start(name, OURS, instance(priority=priority, vips=vips, more=lines))

    def lead_to(self, name: str) -> None:
        """Let the client and the server send their packets to this director, as gratuitous ARP does."""
        for host, segment, addresses in (
            (self.client, 0, (GATEWAY, GATEWAY6)),
            (self.server, 1, (OUTSIDE, OUTSIDE6)),
        ):
            mac = self.lab.mac(name, segment)
            host.run_ip(*(f"neigh replace {address} lladdr {mac} dev eth0 nud permanent" for address in addresses))

    def open(self) -> None:
        """Open one connection of each kind, and more that remain quiet."""
        tcp, udp = socket.SOCK_STREAM, socket.SOCK_DGRAM
        self.talks += [
            *(Talk(self.client, self.server, tcp, (SERVER, PORT)) for _ in range(3)),
            Talk(self.server, self.client, tcp, (OUTSIDE, PUBLIC)),
            Talk(self.client, self.server, tcp, (SERVER6, PORT)),
            Talk(self.client, self.server, udp, (SERVER, PORT)),
        ]

    def until_copied(self, master: str, backup: str) -> None:
        """Wait until the backup has all connections of the master."""

        def are_equal() -> bool:
            for talk in self.talks:
                if talk.kind == socket.SOCK_DGRAM:  # it counts as a connection after two seconds
                    talk.works()
            here, there = (self.connections(name) for name in (master, backup))
            return here == there and len(here) == len(self.talks)

        self.lab.until(are_equal, what=f"{backup} has the connections of {master}")

    def all_work(self) -> bool:
        """Whether all continue. In every other one, the server speaks first."""
        found = [talk.works(server_first=index % 2 == 0) for index, talk in enumerate(self.talks)]
        return all(found) or pytest.fail(f"only these work: {found}")

    def close(self) -> None:
        for talk in self.talks:
            talk.close()

    def connections(self, name: str) -> list[Connection]:
        """Those that the firewall of a director knows, and that can continue."""
        with inside(self.lab.hosts[name].namespace):
            table = Conntrack()
            found = [parse(body) for body in table.read()]
        table.close()
        return sorted(entry for entry in found if entry is not None and entry.mark == 7)


def helper(lab: Lab, name: str) -> int:
    """The process that copies the connections."""
    pid, *_ = lab.hosts[name].processes("pyvrrp.extensions.keep_connections.program")  # the next one may load already
    return pid
