"""Network devices that are created for an instance: macvlans with a virtual MAC address (VMACs), and ipvlans."""

from __future__ import annotations

from collections.abc import Iterator
from enum import StrEnum
from itertools import chain
from typing import Final

from pyvrrp.data_classes import frozen
from pyvrrp.net import Interface

IFNAME_MAX: Final = 15
MIN_MTU: Final = {4: 68, 6: 1280}
"""By IP version. With a lower MTU, the kernel discards the addresses, settings and multicast groups of a device."""


class DeviceKind(StrEnum):
    """The kinds of devices, with the names in the kernel."""

    MACVLAN = "macvlan"
    IPVLAN = "ipvlan"


class IpvlanMode(StrEnum):
    """How ipvlans on the same interface reach each other. A VMAC is always private."""

    BRIDGE = "bridge"
    PRIVATE = "private"
    VEPA = "vepa"


@frozen(kw_only=True)
class Vmac:
    """A device on top of another one. It exists while the daemon runs."""

    name: str
    parent: str
    """The network device below."""
    family: int
    """IP version of its addresses, 4 or 6."""
    kind: DeviceKind = DeviceKind.MACVLAN
    mode: IpvlanMode = IpvlanMode.PRIVATE
    mac: bytes = b""
    """MAC address, 6 bytes; empty for an ipvlan, which has the one of its parent."""
    address: Interface | None = None
    """Own address of an ipvlan, for advertisements."""
    group: int | None = None
    """Interface group; None: the same as the parent."""
    named: bool = False
    """The name is in the configuration. No other name is chosen if it is in use."""


def virtual_mac(virtual_router_id: int, family: int) -> bytes:
    """The MAC address of a virtual router (RFC 9568 §7.3). `family` is the IP version, 4 or 6."""
    return bytes((0, 0, 0x5E, 0, 1 if family == 4 else 2, virtual_router_id))


def candidates(prefix: str, virtual_router_id: int, family: int) -> Iterator[str]:
    """The names for a device in the order in which keepalived tries them."""
    first = ("", "6") if family == 6 else ("",)
    for number in chain(first, map(str, range(1, 100_000))):
        tail = f"{number}.{virtual_router_id}"
        yield prefix[: IFNAME_MAX - len(tail)] + tail
