"""A router beside the directors of a `Lab`, a real client behind it, and switch ports that filter.

    client  198.51.100.100 --- 198.51.100.254  router  192.0.2.254 --- switch --- d1, d2

The machines have IPv6 addresses too. The router is the default gateway of all others.
"""

from __future__ import annotations

import select
import socket
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from ipaddress import ip_address
from typing import NamedTuple

from tests.topology.helpers.lab import VIP, Lab
from tests.topology.helpers.net import Host, inside

ROUTER = "192.0.2.254"
ROUTER_6 = "2001:db8::254"
ROUTER_MAC = "02:00:00:00:00:fe"
VIP_6 = "2001:db8::100"
_FOUR_HOURS = 4 * 3600


class Visit(NamedTuple):
    """One connection of the client."""

    at: float
    """When it began (`time.time`)."""
    holders: list[str]
    """The directors that had the VIP both before and after it."""
    was_served: bool


class RoutedNetwork:
    def __init__(self, lab: Lab) -> None:
        self.lab = lab
        self.router = lab.net.add_host("router")
        self.client = lab.net.add_host("client")
        with suppress(FileNotFoundError):  # otherwise the bridge passes its frames to the host's IP firewall
            lab.net.switch.set_sysctls("net.bridge.bridge-nf-call-iptables=0", "net.bridge.bridge-nf-call-ip6tables=0")
        for host in (self.router, self.client, *lab.hosts.values()):
            host.set_sysctls("net.ipv6.conf.default.accept_dad=0")
        lab.net.plug(self.router, "eth0", "br0", mac=ROUTER_MAC)
        self.router.set_sysctls("net.ipv4.ip_forward=1", "net.ipv6.conf.all.forwarding=1")
        self.router.run_ip(f"link add eth1 type veth peer name eth0 netns {self.client.namespace}")
        _configure(self.router, "eth0", ROUTER, ROUTER_6)
        _configure(self.router, "eth1", "198.51.100.254", "2001:db8:1::254")
        _configure(self.client, "eth0", "198.51.100.100", "2001:db8:1::100")
        self.client.run_ip("route add default via 198.51.100.254", "route add default via 2001:db8:1::254")
        for name, host in lab.hosts.items():
            host.run_ip(
                f"address add {self.address_6(name)}/64 dev eth0 nodad",
                f"route add default via {ROUTER}",
                f"route add default via {ROUTER_6}",
            )

    def address_6(self, name: str) -> str:
        """The own IPv6 address of a director."""
        return f"2001:db8::{name.removeprefix('d')}"

    # ---- the router

    def ignore_announcements(self) -> None:
        """The router drops gratuitous ARP and unsolicited neighbor advertisements."""
        self.router.set_sysctls(
            "net.ipv4.conf.eth0.drop_gratuitous_arp=1",
            "net.ipv6.conf.eth0.drop_unsolicited_na=1",
        )

    def keep_entries(self) -> None:
        """The router trusts its neighbor cache for four hours, as hardware often does."""
        for family in ("ipv4", "ipv6"):
            self.router.set_sysctls(
                f"net.{family}.neigh.eth0.base_reachable_time_ms={_FOUR_HOURS * 1000}",
                f"net.{family}.neigh.eth0.delay_first_probe_time={_FOUR_HOURS}",
            )

    def entry(self, vip: str) -> str:
        """The MAC address that the router has for the VIP; empty if it has none."""
        words = self.router.run("ip", "neighbor", "show", vip).split()
        return words[words.index("lladdr") + 1] if "lladdr" in words else ""

    def send_from_vip(self, name: str, vip: str) -> None:
        """A program of this director sends from the VIP. Its kernel asks for the router, which learns from that."""
        host = self.lab.hosts[name]
        host.run_ip("neighbor flush all")
        with _tcp_socket(host, vip) as line:
            line.settimeout(0.1)
            line.bind((vip, 0))
            line.connect_ex((ROUTER_6 if ":" in vip else ROUTER, 9))

    def filter_on_router(self, hook: str, *rules: str) -> None:
        """Add rules of nftables at a hook, such as `input` or `forward`."""
        _add_rules(self.router, "inet", hook, rules)

    @contextmanager
    def learning_from_data(self, vip: str = VIP) -> Iterator[list[str]]:
        """The router takes the MAC address of the VIP from each IP packet. Yields the addresses that it has learned."""
        source = slice(22, 38) if ":" in vip else slice(26, 30)
        ethertype = 0x86DD if ":" in vip else 0x0800
        learned: list[str] = []
        is_over = threading.Event()

        def learn() -> None:
            while not is_over.is_set():
                if not select.select([line], [], [], 0.05)[0]:
                    continue
                frame = line.recv(100)
                mac = frame[6:12].hex(":")
                if frame[source] == ip_address(vip).packed and learned[-1:] != [mac]:
                    learned.append(mac)
                    self.router.run_ip(f"neighbor replace {vip} lladdr {mac} dev eth0 nud reachable")

        with inside(self.router.namespace):
            line = socket.socket(socket.AF_PACKET, socket.SOCK_RAW)
        with line:
            line.bind(("eth0", ethertype))
            thread = threading.Thread(target=learn)
            thread.start()
            try:
                yield learned
            finally:
                is_over.set()
                thread.join()

    # ---- the switch

    def port(self, name: str) -> str:
        """The switch port of a director, or of the "router"."""
        return f"{name}-eth0"

    def filter_on_switch(self, *rules: str) -> None:
        """Add rules of nftables for the frames that the switch forwards."""
        _add_rules(self.lab.net.switch, "bridge", "forward", rules)

    def set_port(self, name: str, settings: str) -> None:
        """Change a switch port, with words of `ip link … type bridge_slave` such as "learning off"."""
        self.lab.net.switch.run_ip(f"link set dev {self.port(name)} type bridge_slave {settings}")

    def allow_addresses(self, name: str, *vips: str) -> None:
        """The IP filter of a hypervisor: a director may send only from its own addresses, and from these."""
        port = f"iifname {self.port(name)}"
        ipv4 = ", ".join([self.lab.address(name), *(vip for vip in vips if ":" not in vip)])
        ipv6 = ", ".join(["fe80::/64", self.address_6(name), *(vip for vip in vips if ":" in vip)])
        self.filter_on_switch(
            f"{port} arp saddr ip != {{ {ipv4} }} drop",
            f"{port} ip saddr != {{ {ipv4} }} drop",
            f"{port} ip6 saddr != {{ {ipv6} }} drop",
        )

    def allow_only_own_mac(self, name: str) -> None:
        """The MAC filter of a hypervisor: it drops the frames of a director that have another source."""
        self.filter_on_switch(f"iifname {self.port(name)} ether saddr != {self.lab.mac(name)} drop")

    def stop_learning(self, name: str) -> None:
        """The switch delivers only broadcasts, multicasts and frames for the director's own MAC address to it."""
        self.set_port(name, "learning off flood off")
        entry = (self.lab.mac(name), "dev", self.port(name), "master", "static")
        self.lab.net.switch.run("bridge", "fdb", "replace", *entry)

    def answer_from_cache(self, vip: str, name: str) -> None:
        """The ARP suppression of an EVPN switch, whose cache keeps this director as the owner of the VIP.

        That director and the router count as behind other switches, so they miss the announcements of the rest.
        """
        self.lab.net.switch.run_ip(f"neighbor replace {vip} lladdr {self.lab.mac(name)} dev br0")
        for remote in (name, "router"):
            self.set_port(remote, "neigh_suppress on")

    def power_off(self, name: str) -> None:
        """The director sends no last packet."""
        self.lab.set_cable(name, up=False)
        self.lab.kill(name)

    # ---- the client

    def is_served(self, vip: str = VIP, seconds: float = 1.5) -> bool:
        """Whether the client can connect to port 80 of the VIP in this time."""
        with _tcp_socket(self.client, vip) as line:
            line.settimeout(seconds)
            return line.connect_ex((vip, 80)) == 0

    @contextmanager
    def visiting(self, vip: str = VIP) -> Iterator[list[Visit]]:
        """The client connects several times a second. Yields the list of its visits, which grows."""
        visits: list[Visit] = []
        is_over = threading.Event()

        def visit() -> None:
            while not is_over.wait(0.1):
                began = time.time()
                holders = self._holders(vip)
                was_served = self.is_served(vip, 0.3)
                stayed = [name for name in self._holders(vip) if name in holders]
                visits.append(Visit(began, stayed, was_served))

        thread = threading.Thread(target=visit)
        thread.start()
        try:
            yield visits
        finally:
            is_over.set()
            thread.join()

    def _holders(self, vip: str) -> list[str]:
        """`Lab.holders` for other threads, in which its netlink sockets would belong to the wrong namespace."""
        names = []
        for name, host in self.lab.hosts.items():
            with _tcp_socket(host, vip) as line, suppress(OSError):
                line.bind((vip, 0))
                names.append(name)
        return names


def _tcp_socket(host: Host, vip: str) -> socket.socket:
    with inside(host.namespace):
        return socket.socket(socket.AF_INET6 if ":" in vip else socket.AF_INET)


def _configure(host: Host, device: str, ipv4: str, ipv6: str) -> None:
    host.run_ip(
        f"link set {device} up",
        f"address add {ipv4}/24 dev {device}",
        f"address add {ipv6}/64 dev {device} nodad",
    )


def _add_rules(host: Host, family: str, hook: str, rules: tuple[str, ...]) -> None:
    chain = f"chain at_{hook} {{ type filter hook {hook} priority 0; {'; '.join(rules)}; }}"
    host.run("nft", f"table {family} routed {{ {chain}; }}")
