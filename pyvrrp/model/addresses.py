"""Addresses that instances add to network devices, and static ones."""

from __future__ import annotations

from enum import IntEnum
from ipaddress import IPv4Address
from typing import final

from pyvrrp.data_classes import frozen
from pyvrrp.net import Address, Interface


class Scope(IntEnum):
    """Address scopes (rtnetlink RT_SCOPE_*)."""

    GLOBAL = 0
    SITE = 200
    LINK = 253
    HOST = 254


@final
@frozen(kw_only=True)
class VirtualAddress:
    """An address in virtual_ipaddress, virtual_ipaddress_excluded or static_ipaddress."""

    interface: Interface
    """Address and prefix length. The default length is 32 or 128."""
    dev: str
    """Network device. The default is the one of the instance."""
    label: str | None = None
    broadcast: IPv4Address | None = None
    scope: int = Scope.GLOBAL
    """Only for IPv4."""
    peer: Address | None = None
    """The other end of a point-to-point link. The address then has no prefix length."""
    home: bool = False
    """Mobile IPv6 home address."""
    dad: bool = False
    """Whether the kernel uses duplicate address detection. It is off by default, and the option -nodad enables it."""
    mngtmpaddr: bool = False
    noprefixroute: bool = False
    autojoin: bool = False
    preferred_lft: int | None = None
    """Preferred lifetime in seconds, only for IPv6. None: 0 for a /128, otherwise unlimited."""
    track: bool = True
    """False with no_track: if another program removes the address, it is not restored, and its device may be down."""
    use_vmac: bool = False
    """The address is on a VMAC."""
    track_group: str | None = None
    """For static addresses: the instances in this group are in FAULT while the device is down."""

    def __hash__(self) -> int:
        """Hash only device and address: that is fast, and nearly always unique."""
        return hash((self.dev, int(self.interface)))

    @property
    def address(self) -> Address:
        return self.interface.ip
