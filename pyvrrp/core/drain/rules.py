"""Writes the nftables table with which the new master forwards old connections, as text for libnftables.
The old master's tables are here too: `arp_filter` and `VmacFilter`.

The chains of the forwarding table see each frame before the firewall and the connection tracking do.
The sets exist for each IP version:

- `new`: the connections of this director. A SYN adds one. Their packets pass, and all others are forwarded.
- `old`: the connections that were forwarded. They matter only when `new` is full: then only they are forwarded.
- `full`: the VIPs for which a connection did not fit into `new`.
- `fragments`: the clients whose last first fragment was forwarded. Later fragments have no ports, and follow it.
- `active`: the VIPs. Nothing is forwarded after they have expired, so the table is harmless after a crash.

Elements are added by declaring their set again. For `add element`, the library reads the interval sets of all tables.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from ipaddress import IPv4Address
from typing import Final, NamedTuple

from pyvrrp.core.drain.ports import Flow
from pyvrrp.core.nft import FAMILIES
from pyvrrp.data_classes import frozen
from pyvrrp.net import Address

MAX_CONNECTIONS: Final = 500_000
"""The size of the sets `new` and `old`."""
REQUIREMENTS: Final = "nftables 1.0 and Linux 5.4 with the modules nft_fwd_netdev, nft_dup_netdev and nft_fib_netdev"
_PRIORITY: Final = -450
_ICMP_ERRORS: Final = {4: "icmp type destination-unreachable", 6: "icmpv6 type packet-too-big"}
"""The old master needs these for path MTU discovery."""
_FIRST_FRAGMENT: Final = {4: "ip frag-off & 0x3fff == 0x2000", 6: "frag frag-off 0"}
_LATER_FRAGMENT: Final = {4: "ip frag-off & 0x1fff != 0 ip protocol tcp", 6: "frag frag-off != 0 frag nexthdr tcp"}


@frozen(kw_only=True)
class Path:
    """The way to the old master for VIPs of one IP version in one network."""

    device: str
    version: int
    own_mac: str
    peer_mac: str
    vip_macs: tuple[str, ...] = ()
    """The destinations of frames for the VIPs on this device."""
    gateway_macs: tuple[str, ...] = ()
    """The destinations of frames from clients that use this director as a router."""


class ForwardingTable:
    def __init__(
        self, drain_id: str, paths: Iterable[Path], ports: Mapping[Address, Sequence[int]], size: int = MAX_CONNECTIONS
    ) -> None:
        """Each VIP in `ports` needs a port, and each path a VIP of its IP version."""
        self.name = f"pyvrrp_drain_{drain_id}"
        self.ports = ports
        self._paths = list(dict.fromkeys(paths))
        self._size = size
        self._vips: dict[int, list[Address]] = {}
        for vip in ports:
            self._vips.setdefault(vip.version, []).append(vip)

    def creation(self) -> str:
        """The commands that create the table. It notes new connections, but forwards nothing until `renewal`."""
        lines = [line for version in self._vips for line in self._sets(version)]
        lines += [line for number, path in enumerate(self._paths) for line in _chains(number, path)]
        return _table(self.name, lines)

    def additions(self, flows: Iterable[Flow]) -> str:
        """The commands that let these connections stay with this director."""
        forwarded = {(vip, port) for vip, ports in self.ports.items() for port in ports}
        elements: dict[int, list[str]] = {}
        for flow in set(flows):
            if (flow.vip, flow.port) in forwarded:
                elements.setdefault(flow.vip.version, []).append(" . ".join(map(str, flow)))
        return "".join(
            f"add set netdev {self.name} new{version} {_set(self._flow_type(version), found)}\n"
            for version, found in elements.items()
        )

    def renewal(self, seconds: int) -> str:
        """The commands that let the table forward for this long. They fail if another program has removed it."""
        return "".join(
            _renewal(f"netdev {self.name} active{version}", version, vips, seconds)
            for version, vips in self._vips.items()
        )

    def _flow_type(self, version: int) -> str:
        return f"ipv{version}_addr . inet_service . ipv{version}_addr . inet_service; size {self._size}; flags dynamic"

    def _sets(self, version: int) -> list[str]:
        address, vips = f"ipv{version}_addr", self._vips[version]
        sets = {
            "vips": _set(address, map(str, vips)),
            "served": _set(
                f"{address} . inet_service", (f"{vip} . {port}" for vip in vips for port in self.ports[vip])
            ),
            "new": _set(self._flow_type(version)),
            "old": _set(self._flow_type(version)),
            "full": _set(f"{address}; size 65535; flags dynamic"),
            "fragments": _set(f"{address}; size 65535; flags dynamic, timeout; timeout 1m"),
            "active": _set(f"{address}; flags timeout"),
        }
        return [f"set {name}{version} {body}" for name, body in sets.items()]


def _set(kind: str, elements: Iterable[str] = ()) -> str:
    listed = ", ".join(elements)
    return f"{{ type {kind}; elements = {{ {listed} }}; }}" if listed else f"{{ type {kind}; }}"


def _renewal(name: str, version: int, vips: Iterable[Address], seconds: int) -> str:
    body = _set(f"ipv{version}_addr; flags timeout", (f"{vip} timeout {seconds}s" for vip in vips))
    return f"flush set {name}\nadd set {name} {body}\n"


def sample_table() -> ForwardingTable:
    """Return a table for a dry run, which shows whether this machine has the `REQUIREMENTS`."""
    mac = "02:00:00:00:00:01"
    path = Path(device="lo", version=4, own_mac=mac, peer_mac=mac, gateway_macs=(mac,))
    return ForwardingTable("sample", [path], {IPv4Address(1): [80]})


def removal(name: str, family: str = "netdev") -> str:
    """The commands that remove a table. They also work if it does not exist."""
    return f"add table {family} {name}\ndelete table {family} {name}\n"


def arp_filter(name: str, vips: Iterable[Address], seconds: int) -> str:
    """The commands with which the old master ignores ARP requests for these VIPs for this long."""
    hidden = _set("ipv4_addr; flags timeout", (f"{vip} timeout {seconds}s" for vip in vips))
    rules = "type filter hook input priority 0; arp operation request arp daddr ip @hidden drop;"
    return f"{removal(name, 'arp')}table arp {name} {{\nset hidden {hidden}\nchain input {{ {rules} }}\n}}\n"


class VmacAddress(NamedTuple):
    """A VIP with a virtual MAC address that the old master has given up."""

    vip: Address
    device: str
    mac: str
    has_master: bool
    """Whether another director is known to have taken over."""


@frozen
class VmacFilter:
    """The table with which the old master ignores frames for a virtual MAC address. Some switches flood them.

    The old master must answer them until another director takes over. The first frame from that address shows the
    takeover before the supervisor knows of it. Forwarded frames have the address of the network card, so they pass.
    """

    name: str
    addresses: frozenset[VmacAddress]

    def creation(self) -> str:
        """The commands that create the table. It drops nothing until `renewal`."""
        lines = [f"set active{version} {_set(f'ipv{version}_addr; flags timeout')}" for version in FAMILIES]
        by_device: dict[str, list[VmacAddress]] = {}
        for address in self.addresses:
            by_device.setdefault(address.device, []).append(address)
        for number, (device, addresses) in enumerate(by_device.items()):
            macs = ", ".join({address.mac for address in addresses})
            moved = {address.mac for address in addresses if address.has_master}
            rules = [
                f'type filter hook ingress device "{device}" priority {_PRIORITY - 1}; policy accept;',
                f"ether saddr {{ {macs} }} add @moved{number} {{ ether saddr }}",
                *(f"ether daddr @moved{number} {ip} daddr @active{version} drop" for version, ip in FAMILIES.items()),
            ]
            lines.append(f"set moved{number} {_set('ether_addr; size 65535; flags dynamic', moved)}")
            lines += _chain(f"ingress{number}", rules)
        return _table(self.name, lines)

    def renewal(self, seconds: int) -> str:
        vips = {address.vip for address in self.addresses}
        return "".join(
            _renewal(f"netdev {self.name} active{version}", version, (v for v in vips if v.version == version), seconds)
            for version in FAMILIES
        )


def _table(name: str, lines: Iterable[str]) -> str:
    body = "".join(f"\t{line}\n" for line in lines)
    return f"{removal(name)}table netdev {name} {{\n{body}}}\n"


def _chains(number: int, path: Path) -> list[str]:
    version, ip = path.version, FAMILIES[path.version]
    flow = f"{ip} saddr . tcp sport . {ip} daddr . tcp dport"
    # A SYN with ACK belongs to a connection that this director has opened.
    syn = "tcp flags & syn == syn"
    is_active = f"{ip} daddr @active{version}"
    to_peer = f"ether saddr set {path.own_mac} ether daddr set {path.peer_mac}"
    forward = f'{to_peer} fwd to "{path.device}"'
    tcp = [
        f"{syn} delete @old{version} {{ {flow} }}",
        f"{syn} add @new{version} {{ {flow} }} return",
        f"{syn} add @full{version} {{ {ip} daddr }}",
        f"{syn} return",
        f"{flow} @new{version} return",
        f"{ip} daddr != @active{version} return",
        f"{ip} daddr @full{version} {flow} != @old{version} return",
        f"add @old{version} {{ {flow} }}",
        f"{_FIRST_FRAGMENT[version]} update @fragments{version} {{ {ip} saddr }}",
        forward,
    ]
    errors = [
        f'ether daddr {mac} {to_peer} dup to "{path.device}" ether daddr set {mac} accept'
        for mac in (*path.vip_macs, *path.gateway_macs)
    ]
    vip = [
        f"{_LATER_FRAGMENT[version]} {ip} saddr @fragments{version} {is_active} {forward}",
        f"{_LATER_FRAGMENT[version]} accept",
        f"{ip} daddr . tcp dport @served{version} jump tcp{number}",
        f"{_FIRST_FRAGMENT[version]} meta l4proto tcp delete @fragments{version} {{ {ip} saddr }}",
        f"{_ICMP_ERRORS[version]} {is_active} goto errors{number}",
    ]
    ingress = [
        f'type filter hook ingress device "{path.device}" priority {_PRIORITY}; policy accept;',
        f"ether saddr {path.peer_mac} accept",  # the other director may forward too, so this prevents a loop
    ]
    if virtual := ", ".join(mac for mac in path.vip_macs if mac != path.own_mac):
        # A switch may flood these frames to a backup. They belong to the master, and so do their connections.
        ingress.append(f"{ip} daddr @vips{version} ether daddr {{ {virtual} }} fib daddr type != local drop")
    # Until a router has the VIP, it routes the packets to the master as before.
    for macs, condition in ((path.vip_macs, ""), (path.gateway_macs, "fib daddr type local ")):
        matches = ["meta pkttype host"] if path.own_mac in macs else []
        if virtual := ", ".join(mac for mac in macs if mac != path.own_mac):
            matches.append(f"ether daddr {{ {virtual} }}")
        ingress += [f"{ip} daddr @vips{version} {match} {condition}goto vip{number}" for match in matches]
    chains = {"tcp": tcp, "errors": errors, "vip": vip, "ingress": ingress}
    return [line for name, rules in chains.items() for line in _chain(f"{name}{number}", rules)]


def _chain(name: str, rules: Iterable[str]) -> list[str]:
    return [f"chain {name} {{", *(f"\t{rule}" for rule in rules), "}"]
