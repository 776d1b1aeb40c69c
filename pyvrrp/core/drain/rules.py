"""Writes the nftables table with which the new master forwards old connections, as text for libnftables.

Its chains see each frame before the firewall and the connection tracking do. The sets exist for each IP version:

- `new`: the connections of this director. A SYN adds one. Their packets pass, and all others are forwarded.
- `old`: the connections that were forwarded. They matter only when `new` is full: then only they are forwarded.
- `full`: the VIPs for which a connection did not fit into `new`.
- `active`: the VIPs. Nothing is forwarded after they have expired, so the table is harmless after a crash.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from ipaddress import IPv4Address
from typing import Final

from pyvrrp.core.drain.ports import Flow
from pyvrrp.core.nft import FAMILIES
from pyvrrp.net import Address

MAX_CONNECTIONS: Final = 500_000
"""The size of the sets `new` and `old`."""
REQUIREMENTS: Final = "nftables 1.0 and Linux 5.4 with the modules nft_fwd_netdev and nft_dup_netdev"
_PRIORITY: Final = -450
_ICMP_ERRORS: Final = {4: "icmp type destination-unreachable", 6: "icmpv6 type packet-too-big"}
"""The old master needs these for path MTU discovery."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Path:
    """The way to the old master for VIPs of one IP version in one network."""

    device: str
    version: int
    own_mac: str
    virtual_macs: tuple[str, ...]
    """Those of the VMACs on the device that get the VIPs."""
    peer_mac: str
    ports: Mapping[Address, Sequence[int]]


class ForwardingTable:
    def __init__(self, drain_id: str, paths: Sequence[Path], size: int = MAX_CONNECTIONS) -> None:
        self.name = f"pyvrrp_drain_{drain_id}"
        self.paths = paths
        self._size = size
        self._versions = sorted({path.version for path in paths})

    def creation(self) -> str:
        """The commands that create the table. It notes new connections, but forwards nothing until `renewal`."""
        lines = [line for version in self._versions for line in self._sets(version)]
        lines += [line for number, path in enumerate(self.paths) for line in _chains(number, path)]
        body = "".join(f"\t{line}\n" for line in lines)
        return f"{removal(self.name)}table netdev {self.name} {{\n{body}}}\n"

    def additions(self, flows: Iterable[Flow]) -> str:
        """The commands that let these connections stay with this director."""
        forwarded = {(vip, port) for path in self.paths for vip, ports in path.ports.items() for port in ports}
        elements: dict[int, list[str]] = {}
        for flow in set(flows):
            if (flow.vip, flow.port) in forwarded:
                elements.setdefault(flow.vip.version, []).append(" . ".join(map(str, flow)))
        return "".join(
            f"add element netdev {self.name} new{version} {{ {', '.join(found)} }}\n"
            for version, found in elements.items()
        )

    def renewal(self, seconds: int) -> str:
        """The commands that let the table forward for this long. They fail if another program has removed it."""
        text = ""
        for version in self._versions:
            vips = (vip for path in self.paths if path.version == version for vip in path.ports)
            elements = ", ".join(f"{vip} timeout {seconds}s" for vip in vips)
            text += f"flush set netdev {self.name} active{version}\n"
            text += f"add element netdev {self.name} active{version} {{ {elements} }}\n"
        return text

    def _sets(self, version: int) -> list[str]:
        address = f"ipv{version}_addr"
        flow = f"type {address} . inet_service . {address} . inet_service; size {self._size}; flags dynamic;"
        return [
            f"set new{version} {{ {flow} }}",
            f"set old{version} {{ {flow} }}",
            f"set full{version} {{ type {address}; size 65535; flags dynamic; }}",
            f"set active{version} {{ type {address}; flags timeout; }}",
        ]


def sample_table() -> ForwardingTable:
    """Return a table for a dry run, which shows whether this machine has the `REQUIREMENTS`."""
    mac, ports = "02:00:00:00:00:01", [80]
    path = Path(device="lo", version=4, own_mac=mac, virtual_macs=(), peer_mac=mac, ports={IPv4Address(1): ports})
    return ForwardingTable("sample", [path])


def removal(name: str) -> str:
    """The commands that remove a table. They also work if it does not exist."""
    return f"add table netdev {name}\ndelete table netdev {name}\n"


def _chains(number: int, path: Path) -> list[str]:
    version, ip = path.version, FAMILIES[path.version]
    flow = f"{ip} saddr . tcp sport . {ip} daddr . tcp dport"
    # A SYN with ACK belongs to a connection that this director has opened.
    syn = "tcp flags & syn == syn"
    to_peer = f"ether saddr set {path.own_mac} ether daddr set {path.peer_mac}"
    tcp = [
        f"{syn} delete @old{version} {{ {flow} }}",
        f"{syn} add @new{version} {{ {flow} }} accept",
        f"{syn} add @full{version} {{ {ip} daddr }}",
        f"{syn} accept",
        f"{flow} @new{version} accept",
        f"{ip} daddr != @active{version} accept",
        f"{ip} daddr @full{version} {flow} != @old{version} accept",
        f"add @old{version} {{ {flow} }}",
        f'{to_peer} fwd to "{path.device}"',
    ]
    is_served = f"{ip} daddr . tcp dport @served{number}"
    is_error = f"{ip} daddr {{ {', '.join(map(str, path.ports))} }} {_ICMP_ERRORS[version]} {ip} daddr @active{version}"
    ingress = [
        f'type filter hook ingress device "{path.device}" priority {_PRIORITY}; policy accept;',
        f"ether saddr {path.peer_mac} accept",  # the other director may forward too, so this prevents a loop
        f"{is_served} meta pkttype host goto tcp{number}",
        *(f"{is_served} ether daddr {mac} goto tcp{number}" for mac in path.virtual_macs),
        *(
            f'{is_error} ether daddr {mac} {to_peer} dup to "{path.device}" ether daddr set {mac} accept'
            for mac in (path.own_mac, *path.virtual_macs)
        ),
    ]
    served = ", ".join(f"{vip} . {port}" for vip, ports in path.ports.items() for port in ports)
    return [
        f"set served{number} {{ type ipv{version}_addr . inet_service; elements = {{ {served} }}; }}",
        *_chain(f"tcp{number}", tcp),
        *_chain(f"ingress{number}", ingress),
    ]


def _chain(name: str, rules: Iterable[str]) -> list[str]:
    return [f"chain {name} {{", *(f"\t{rule}" for rule in rules), "}"]
