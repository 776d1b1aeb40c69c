"""Judges a service on this machine without a connection, while a full table or a lack of ports stops its checks."""

from __future__ import annotations

from functools import lru_cache
from ipaddress import IPv4Address, IPv6Address
from typing import Final

from pyvrrp.errors import KernelError
from pyvrrp.kernel.netfilter.nat_rules import may_redirect
from pyvrrp.kernel.routes.route_lookups import Packet, next_hops
from pyvrrp.kernel.sockets.listeners import Sockets, read_sockets
from pyvrrp.kernel.timer import monotonic
from pyvrrp.net import Address
from pyvrrp.time_units import MILLISECOND

LOCALHOST: Final = (IPv4Address("127.0.0.1"), IPv6Address("::1"))
_LOOPBACK: Final = 1
"""The index of the device lo."""
_SHARED_FOR: Final = 200 * MILLISECOND
"""Checks share a reading for so long."""
_IPVS_TABLE: Final = "/proc/thread-self/net/ip_vs"
_MAX_IPVS_BYTES: Final = 512 << 10
"""About 10,000 real servers. Advertisements wait while they are read."""


def is_closed(protocol: str, address: Address, port: int, device: int = 0) -> bool:
    """Whether the address is one of this machine, nobody listens on its port, and neither DNAT nor IPVS leads on.

    `protocol` is `tcp` or `udp`. False if the kernel does not tell.
    """
    try:
        return _is_closed(protocol, address, port, device, monotonic() // _SHARED_FOR)
    except (OSError, KernelError):
        return False


@lru_cache(maxsize=32)
def _is_closed(protocol: str, address: Address, port: int, device: int, period: int) -> bool:
    (hop,) = next_hops([Packet(address, output_device=device)])
    if hop is None or hop[0] != _LOOPBACK:
        return False
    # A client of `localhost` tries the other IP version after a refusal, which it does not get now.
    addresses = LOCALHOST if address in LOCALHOST or address.is_unspecified else (address,)
    sockets = _read_sockets(period)
    listeners = [sock for sock in sockets.by_inode.values() if (sock.protocol, sock.port) == (protocol, port)]
    if protocol in sockets.unread or any(listener.accepts(each) for listener in listeners for each in addresses):
        return False
    return not any(_may_balance(protocol, each, port) or may_redirect(each.version, port) for each in addresses)


@lru_cache(maxsize=1)
def _read_sockets(_period: int) -> Sockets:
    return read_sockets()


def _may_balance(protocol: str, address: Address, port: int) -> bool:
    """Whether IPVS has a service for this port or for all ports, or one for a firewall mark that may stand for it."""
    try:
        with open(_IPVS_TABLE, "rb") as file:
            table = file.read(_MAX_IPVS_BYTES)
    except FileNotFoundError:
        return False
    spelled = f"{int(address):08X}" if address.version == 4 else f"[{IPv6Address(address.packed).exploded}]"
    services = [f"\n{protocol.upper()}  {spelled}:{number:04X} " for number in (port, 0)]
    if not address.is_loopback:
        services.append("\nFWM ")
    return len(table) == _MAX_IPVS_BYTES or any(service.encode() in table for service in services)
