"""Reads which destinations the kernel's IPsec policies cover."""

from __future__ import annotations

import errno
from collections.abc import Container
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
_MARK, _INTERFACE = 21, 31
"""XFRMA_MARK and XFRMA_IF_ID. Such policies belong to tunnel devices, which need routes of their own."""


class Policies:
    """The destinations to which a policy can send packets with IPsec, from any source and to any port."""

    def __init__(self) -> None:
        """Read them. If the kernel supports IPsec, but refuses to list its policies, they cover all addresses."""
        self.count = 0
        """The number of all policies that were listed."""
        self._networks: set[tuple[int, int, int]] = set()
        try:
            self._read()
        except KernelError as error:
            if error.errno != errno.EPROTONOSUPPORT:
                self._networks = {_network(bytes(4), 0), _network(bytes(16), 0)}
        self._lengths = {length for _, length, _ in self._networks}

    def covers(self, address: bytes) -> bool:
        """The address is packed."""
        return any(_network(address, length) in self._networks for length in self._lengths)

    def _read(self) -> None:
        with closing(Netlink(_NETLINK_XFRM)) as netlink:
            for bodies in netlink.dump_in_parts(_GET_POLICY, b"", "list the IPsec policies"):
                self.count += len(bodies)
                for body in bodies:
                    address, family, length, direction = _POLICY.unpack_from(body)
                    if direction == _OUT and _applies(attributes(body, _POLICY.size), length):
                        self._networks.add(_network(address[:4] if family == AF_INET else address, length))


def _applies(details: Container[int], length: int) -> bool:
    """A policy with a mark for all destinations is that of a VTI. Other marks may come from the firewall."""
    return _TEMPLATES in details and _INTERFACE not in details and (length > 0 or _MARK not in details)


def _network(address: bytes, length: int) -> tuple[int, int, int]:
    """The size of the address, the prefix length, and the prefix. A gateway can have too many policies for objects."""
    return len(address), length, int.from_bytes(address) << length >> 8 * len(address)
