"""Reads which destinations the kernel's IPsec policies cover."""

from __future__ import annotations

import errno
from collections.abc import Collection, Iterator
from contextlib import closing
from struct import Struct
from typing import Final

from pyvrrp.errors import KernelError
from pyvrrp.kernel.netlink import Netlink, attributes
from pyvrrp.net import AF_INET

_NETLINK_XFRM: Final = 6
_GET_POLICY: Final = 0x15
_POLICY: Final = Struct("@16s24xHB117xB3x0Q")
"""struct xfrm_userpolicy_info: the destination, its family and its prefix length, and the direction."""
_OUT: Final = 1
_TEMPLATES: Final = 5
"""XFRMA_TMPL. A policy without it lets packets bypass IPsec, or blocks them."""


def behind_ipsec(addresses: Collection[bytes]) -> set[bytes]:
    """Return the packed addresses to which a policy can send packets with IPsec, from any source and to any port.

    If the kernel supports IPsec, but refuses to list its policies, these are all addresses.
    """
    try:
        networks = set(_destinations())
    except KernelError as error:
        return set() if error.errno == errno.EPROTONOSUPPORT else set(addresses)
    lengths = {length for _, length, _ in networks}
    return {address for address in addresses if any(_network(address, length) in networks for length in lengths)}


def _destinations() -> Iterator[tuple[int, int, int]]:
    with closing(Netlink(_NETLINK_XFRM)) as netlink:
        for bodies in netlink.dump_in_parts(_GET_POLICY, b"", "list the IPsec policies"):
            for body in bodies:
                address, family, length, direction = _POLICY.unpack_from(body)
                if direction == _OUT and _TEMPLATES in attributes(body, _POLICY.size):
                    yield _network(address[:4] if family == AF_INET else address, length)


def _network(address: bytes, length: int) -> tuple[int, int, int]:
    """The size of the address, the prefix length, and the prefix. A gateway can have too many policies for objects."""
    return len(address), length, int.from_bytes(address) << length >> 8 * len(address)
