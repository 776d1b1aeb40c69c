"""Encodes and decodes rtnetlink messages about devices and addresses (rtnetlink(7))."""

from __future__ import annotations

import socket
from collections.abc import Mapping
from ipaddress import IPv4Address, IPv6Address
from struct import Struct
from typing import Final

from pyvrrp.data_classes import frozen
from pyvrrp.errors import KernelError, KernelFault
from pyvrrp.kernel.netlink import Netlink, attribute, attributes
from pyvrrp.net import AF_INET, AF_INET6, Address, Interface, family

RTM_NEWLINK: Final = 16
RTM_DELLINK: Final = 17
RTM_GETLINK: Final = 18
RTM_NEWADDR: Final = 20
RTM_DELADDR: Final = 21
RTM_GETADDR: Final = 22
_RTM_GETNETCONF: Final = 82

RTMGRP_LINK: Final = 0x1
RTMGRP_IPV4_IFADDR: Final = 0x10
RTMGRP_IPV6_IFADDR: Final = 0x100

IFLA_ADDRESS: Final = 1
IFLA_IFNAME: Final = 3
IFLA_MTU: Final = 4
IFLA_MASTER: Final = 10
IFLA_LINKINFO: Final = 18
IFLA_INFO_KIND: Final = 1
IFLA_INFO_DATA: Final = 2

IFA_ADDRESS: Final = 1
IFA_LOCAL: Final = 2
IFA_LABEL: Final = 3
IFA_BROADCAST: Final = 4
IFA_CACHEINFO: Final = 6
IFA_FLAGS: Final = 8
IFA_PROTO: Final = 11

IFA_F_TEMPORARY: Final = 0x01
IFA_F_NODAD: Final = 0x02
IFA_F_DADFAILED: Final = 0x08
IFA_F_HOMEADDRESS: Final = 0x10
IFA_F_DEPRECATED: Final = 0x20
IFA_F_TENTATIVE: Final = 0x40
IFA_F_PERMANENT: Final = 0x80
IFA_F_MANAGETEMPADDR: Final = 0x100
IFA_F_NOPREFIXROUTE: Final = 0x200
IFA_F_MCAUTOJOIN: Final = 0x400

IFF_UP: Final = 0x1
IFF_LOOPBACK: Final = 0x8
IFF_RUNNING: Final = 0x40
IFF_NOARP: Final = 0x80

IFINFOMSG = Struct("=BxHiII")
"""Family, hardware type, index, flags, change mask."""
IFADDRMSG = Struct("=BBBBI")
"""Family, prefix length, flags, scope, device index."""
CACHEINFO = Struct("=IIII")
"""Preferred and valid lifetime in seconds, and two fields that only the kernel sets."""
U32 = Struct("=I")
FOREVER: Final = 0xFFFFFFFF
_NETCONFMSG = Struct("=Bxxx")
_NETCONFA_IFINDEX: Final = 1
_NETCONFA_FORWARDING: Final = 2


@frozen
class LinkMessage:
    """The content of RTM_NEWLINK or RTM_DELLINK."""

    family: int
    """0 for the device itself. With AF_BRIDGE the message is about its port of a bridge."""
    index: int
    flags: int
    name: str
    mac: bytes
    mtu: int


@frozen
class AddressMessage:
    """The content of RTM_NEWADDR or RTM_DELADDR."""

    index: int
    address: Address
    prefix_length: int
    flags: int
    scope: int = 0
    lifetime: int = FOREVER
    """Seconds until the kernel removes the address."""
    preferred: int = FOREVER
    """Seconds until it is deprecated."""
    age: int = 0
    """Seconds from its creation to its last change."""
    protocol: int = 0
    """Who added it; 0 if that is unknown."""

    @property
    def usable(self) -> bool:
        """Whether duplicate address detection has finished without finding one."""
        return not self.flags & (IFA_F_TENTATIVE | IFA_F_DADFAILED)

    @property
    def has_failed(self) -> bool:
        """Whether duplicate address detection has found another machine with this address."""
        return self.address.version == 6 and bool(self.flags & IFA_F_DADFAILED)

    @property
    def is_secondary(self) -> bool:
        """Whether it is an IPv4 address in a network of which the device had another address before."""
        return bool(self.flags & IFA_F_TEMPORARY)  # the same bit as for secondary addresses

    @property
    def lasting_flags(self) -> int:
        """The flags without IFA_F_DEPRECATED of an address with a lifetime: each renewal removes and sets it."""
        return self.flags if self.flags & IFA_F_PERMANENT else self.flags & ~IFA_F_DEPRECATED

    @property
    def lasting(self) -> bool:
        """Whether it is a configured IPv6 address, and not a temporary one from router advertisements."""
        return self.flags & (IFA_F_TEMPORARY | IFA_F_DEPRECATED | IFA_F_PERMANENT) == IFA_F_PERMANENT


def parse_link(body: bytes) -> LinkMessage:
    family, _, index, flags, _ = IFINFOMSG.unpack_from(body)
    found = attributes(body, IFINFOMSG.size)
    name = found.get(IFLA_IFNAME, b"").rstrip(b"\0").decode("utf-8", "surrogateescape")
    mtu = U32.unpack(found[IFLA_MTU])[0] if IFLA_MTU in found else 0
    return LinkMessage(family, index, flags, name, found.get(IFLA_ADDRESS, b""), mtu)


def link_info(found: Mapping[int, bytes]) -> tuple[str, bytes]:
    """The kind of a device, such as ``macvlan``, and the attributes of that kind. `found`: those of the link."""
    info = attributes(found.get(IFLA_LINKINFO, b""))
    return info.get(IFLA_INFO_KIND, b"").rstrip(b"\0").decode(errors="replace"), info.get(IFLA_INFO_DATA, b"")


def parse_address(body: bytes) -> AddressMessage | None:
    """Decode an address message. None for address families other than IPv4 and IPv6."""
    kind, prefix_length, flags, scope, index = IFADDRMSG.unpack_from(body)
    found = attributes(body, IFADDRMSG.size)
    # On a point-to-point link, IFA_ADDRESS is the address of the other side.
    packed = found.get(IFA_LOCAL) or found.get(IFA_ADDRESS)
    if packed is None or kind not in (AF_INET, AF_INET6):
        return None
    if IFA_FLAGS in found:
        flags = U32.unpack(found[IFA_FLAGS])[0]
    address = IPv4Address(packed) if kind == AF_INET else IPv6Address(packed)
    times = CACHEINFO.unpack(found[IFA_CACHEINFO]) if IFA_CACHEINFO in found else (FOREVER, FOREVER, 0, 0)
    preferred, lifetime, created, changed = times
    age = (changed - created) % 2**32 // 100
    protocol = int.from_bytes(found.get(IFA_PROTO, b"")[:1])
    return AddressMessage(index, address, prefix_length, flags, scope, lifetime, preferred, age, protocol)


def address_body(address: Interface, index: int, flags: int, scope: int, peer: Address | None = None) -> bytes:
    """Encode the fields that identify an address on a device."""
    return (
        IFADDRMSG.pack(family(address.ip), address.network.prefixlen, flags, scope, index)
        + attribute(IFA_LOCAL, address.ip.packed)
        + attribute(IFA_ADDRESS, (peer or address.ip).packed)
    )


def device_index(name: str) -> int:
    """The index of a network device; 0 if it does not exist. `Netlink.device_index` needs no free file descriptor."""
    try:
        return socket.if_nametoindex(name)
    except (OSError, ValueError):  # ValueError: a zero byte
        return 0


def main_name(name: str) -> str | None:
    """The name by which the kernel reports a device with this alternative name (``altname`` in `ip link`)."""
    try:
        return socket.if_indextoname(socket.if_nametoindex(name))
    except (OSError, ValueError):  # there is no such device
        return None


def forwards_ipv6(netlink: Netlink, device: str) -> bool:
    """Return whether this machine forwards IPv6 packets on the device (net.ipv6.conf.DEVICE.forwarding).

    Raises KernelError.
    """
    index = attribute(_NETCONFA_IFINDEX, U32.pack(netlink.device_index(device)))
    answers = netlink.get(_RTM_GETNETCONF, 0, _NETCONFMSG.pack(AF_INET6) + index, f"read the settings of {device}")
    found = attributes(answers[0], _NETCONFMSG.size)
    return found.get(_NETCONFA_FORWARDING, bytes(4)) != bytes(4)


def dump_links(netlink: Netlink) -> list[LinkMessage]:
    return [parse_link(body) for body in netlink.dump(RTM_GETLINK, 0, IFINFOMSG.pack(0, 0, 0, 0, 0), "list links")]


def dump_addresses(netlink: Netlink, index: int = 0) -> list[AddressMessage]:
    """The addresses of one device, or of all if `index` is 0, in the kernel's order. Empty without the device."""
    found = map(parse_address, dump_address_bodies(netlink, index))
    # Kernels before 4.20 ignore the index and list all devices.
    return [message for message in found if message is not None and index in (0, message.index)]


def dump_address_bodies(netlink: Netlink, index: int = 0) -> list[bytes]:
    """The bodies of the messages for `dump_addresses`. Kernels before 4.20 list all devices in any case."""
    found: list[bytes] = []
    for kind in (AF_INET, AF_INET6):
        try:
            found += netlink.dump(RTM_GETADDR, 0, IFADDRMSG.pack(kind, 0, 0, 0, index), "list addresses")
        except KernelError as error:
            if error.fault is KernelFault.ABSENT:
                return []
            raise
    return found
