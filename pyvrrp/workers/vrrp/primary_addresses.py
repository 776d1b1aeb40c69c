"""Keeps the machine's own IPv4 address the primary one of its subnet.

A network manager can remove the own address and add it again. If a VIP is there at that moment, the own one
becomes secondary. Then connections come from the VIP, and its removal can remove the own address too.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping
from typing import TypeAlias

from pyvrrp.core.vrrp.messages import InterfaceFacts
from pyvrrp.model.addresses import VirtualAddress
from pyvrrp.net import Address

_Subnet: TypeAlias = tuple[str, int, int]
"""Device, prefix length, and the prefix as a number."""


def _subnet(dev: str, address: Address, length: int) -> _Subnet:
    return dev, length, int(address) >> (32 - length)


class PrimaryAddresses:
    def __init__(self) -> None:
        self._own: set[_Subnet] = set()
        """Subnets in which the primary address was the machine's own."""

    def displacing(
        self, addresses: Iterable[VirtualAddress], virtual: Collection[Address], devices: Mapping[str, InterfaceFacts]
    ) -> set[VirtualAddress]:
        """Those of the `addresses` in whose subnet a VIP has become primary since an earlier call."""
        wanted: dict[_Subnet, list[VirtualAddress]] = {}
        for vip in addresses:
            if vip.address.version == 4 and vip.peer is None:
                wanted.setdefault(_subnet(vip.dev, vip.address, vip.interface.network.prefixlen), []).append(vip)
        present: dict[_Subnet, list[bool]] = {}
        for dev, length in {subnet[:2] for subnet in wanted if subnet[0] in devices}:
            for address in devices[dev].addresses:
                if address.version == 4 and (subnet := _subnet(dev, address, length)) in wanted:
                    present.setdefault(subnet, []).append(address not in virtual)
        displaced = {subnet for subnet, is_own in present.items() if not is_own[0] and any(is_own)} & self._own
        self._own -= displaced
        self._own.update(subnet for subnet, is_own in present.items() if is_own[0])
        return {vip for subnet in displaced for vip in wanted[subnet]}
