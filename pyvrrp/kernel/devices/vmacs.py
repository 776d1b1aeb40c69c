"""Creates, finds and removes macvlan and ipvlan devices."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from ipaddress import IPv6Network, ip_interface
from socket import AF_INET6
from struct import Struct
from typing import Final

from pyvrrp.errors import KernelFault
from pyvrrp.kernel.devices import rtnetlink as rt
from pyvrrp.kernel.netlink import NETLINK_ROUTE, NLM_F_CREATE, NLM_F_EXCL, Message, Netlink, attribute, attributes
from pyvrrp.kernel.routes.route_messages import RTA_DST, RTA_OIF, RTM_DELROUTE, RTM_GETROUTE, RTMSG
from pyvrrp.model.found_device import FoundDevice
from pyvrrp.model.vmac import DeviceKind, Vmac
from pyvrrp.net import Address, Interface

_IFLA_LINK: Final = 5
_IFLA_GROUP: Final = 27
_IFLA_MACVLAN_MODE: Final = 1
_IFLA_IPVLAN_MODE: Final = 1
_IFLA_IPVLAN_FLAGS: Final = 2
_MACVLAN_MODES: Final = {1: "private", 2: "vepa", 4: "bridge", 8: "passthru", 16: "source"}
_PRIVATE: Final = 1
_IPVLAN_L2: Final = 0
_IPVLAN_FLAGS: Final = {"bridge": 0, "private": 1, "vepa": 2}
_IPVLAN_WORDS: Final = {number: word for word, number in _IPVLAN_FLAGS.items()}
_LINK_SCOPE: Final = 253
_RTPROT_KERNEL: Final = 2
_RTPROT_RA: Final = 9
_RTA_CACHEINFO: Final = 12
_EXPIRES: Final = slice(8, 12)
"""The remaining lifetime of a route, in its RTA_CACHEINFO."""
_U16: Final = Struct("=H")


class LinuxVmacs:
    """Macvlan and ipvlan devices of the network namespace in which it is created."""

    def __init__(self) -> None:
        self._netlink = Netlink(NETLINK_ROUTE)

    def close(self) -> None:
        self._netlink.close()

    def dump(self) -> Mapping[str, FoundDevice]:
        found: dict[int, tuple[str, dict[int, bytes]]] = {}
        for body in self._netlink.dump(rt.RTM_GETLINK, 0, rt.IFINFOMSG.pack(0, 0, 0, 0, 0), "list devices"):
            index = rt.IFINFOMSG.unpack_from(body)[2]
            parts = attributes(body, rt.IFINFOMSG.size)
            name = parts.get(rt.IFLA_IFNAME, b"").rstrip(b"\0").decode("utf-8", "surrogateescape")
            found[index] = name, parts
        names = {index: name for index, (name, _) in found.items()}
        return {name: _found(index, parts, names) for index, (name, parts) in found.items()}

    def find(self, index: int) -> FoundDevice | None:
        """One device, without the name of its parent. None if it does not exist."""
        if not index:
            return None
        (body,) = self._netlink.get_each(rt.RTM_GETLINK, [rt.IFINFOMSG.pack(0, 0, index, 0, 0)], "read a device")
        return None if body is None else _found(index, attributes(body, rt.IFINFOMSG.size), {})

    def vrf_of(self, device: FoundDevice) -> int:
        """The index of the VRF that the device belongs to; 0 for none."""
        master = self.find(device.master)
        return master.index if master is not None and master.kind == "vrf" else 0

    def set_vrf(self, name: str, vrf: int) -> None:
        """Move the device to the VRF with this index; 0 for none. The kernel sets it down and up again."""
        body = rt.IFINFOMSG.pack(0, 0, self.index(name), 0, 0) + attribute(rt.IFLA_MASTER, rt.U32.pack(vrf))
        self._do((rt.RTM_NEWLINK, 0, body), f"move {name} to the VRF of its parent")

    def remove_autoconfigured(self, name: str, keep: Collection[Address]) -> None:
        """Remove the addresses and routes that the device has from router advertisements.

        `keep`: the configured addresses. They stay, and so do the routes to their subnets.
        """
        index, operation = self.index(name), f"remove what {name} has from router advertisements"
        if not index:
            return
        kept = []
        for found in rt.dump_addresses(self._netlink, index):
            address = ip_interface((found.address, found.prefix_length))
            if found.address in keep:
                kept.append(address.network)
            elif found.flags & rt.IFA_F_MANAGETEMPADDR and not found.flags & rt.IFA_F_PERMANENT:
                self.remove_address(name, address)
        request = RTMSG.pack(AF_INET6, 0, 0, 0, 0, 0, 0, 0, 0) + attribute(RTA_OIF, rt.U32.pack(index))
        for body in self._netlink.dump(RTM_GETROUTE, 0, request, operation):
            _, length, _, _, _, protocol, *_ = RTMSG.unpack_from(body)
            parts = attributes(body, RTMSG.size)
            expires = any(parts.get(_RTA_CACHEINFO, b"")[_EXPIRES])
            is_learned = protocol == _RTPROT_RA or (protocol == _RTPROT_KERNEL and expires)
            network = IPv6Network((parts.get(RTA_DST, bytes(16)), length))
            if is_learned and _number(parts, RTA_OIF) == index and network not in kept:
                self._do((RTM_DELROUTE, 0, body), operation, KernelFault.ABSENT)

    def index(self, name: str) -> int:
        """The index of a device; 0 if it does not exist."""
        return self._netlink.device_index(name)

    def make(self, vmac: Vmac, parent: FoundDevice, vrf: int) -> None:
        """Create the device. It is down, so that it can be configured first.

        `vrf` is the index of the VRF that it will belong to, 0 for none.
        """
        if vmac.kind is DeviceKind.MACVLAN:
            data = attribute(_IFLA_MACVLAN_MODE, rt.U32.pack(_PRIVATE))
        else:
            data = attribute(_IFLA_IPVLAN_MODE, _U16.pack(_IPVLAN_L2)) + attribute(
                _IFLA_IPVLAN_FLAGS, _U16.pack(_IPVLAN_FLAGS[vmac.mode.value])
            )
        more = attribute(_IFLA_GROUP, rt.U32.pack(parent.group if vmac.group is None else vmac.group))
        if vmac.mac:
            more += attribute(rt.IFLA_ADDRESS, vmac.mac)
        if vrf:
            more += attribute(rt.IFLA_MASTER, rt.U32.pack(vrf))
        self._create(vmac.name, vmac.kind, data, vmac.parent, parent.index, more)

    def _create(self, name: str, kind: DeviceKind, data: bytes, parent: str, index: int, more: bytes = b"") -> None:
        """`data`: the attributes of this kind. `index`: that of the parent. `more`: other attributes."""
        info = attribute(rt.IFLA_INFO_KIND, kind.value.encode() + b"\0") + attribute(rt.IFLA_INFO_DATA, data)
        body = rt.IFINFOMSG.pack(0, 0, 0, 0, 0) + attribute(_IFLA_LINK, rt.U32.pack(index))
        body += attribute(rt.IFLA_IFNAME, name.encode("utf-8", "surrogateescape") + b"\0")
        body += attribute(rt.IFLA_LINKINFO, info) + more
        self._do((rt.RTM_NEWLINK, NLM_F_CREATE | NLM_F_EXCL, body), f"create {name} on {parent}")

    def set_up(self, name: str, group: int | None = None) -> None:
        """Set the device up, and add it to the interface group if one is given."""
        body = rt.IFINFOMSG.pack(0, 0, self._netlink.device_index(name), rt.IFF_UP, rt.IFF_UP)
        if group is not None:
            body += attribute(_IFLA_GROUP, rt.U32.pack(group))
        self._do((rt.RTM_NEWLINK, 0, body), f"set {name} up")

    def remove(self, name: str) -> None:
        """Remove the device. A missing one counts as removed."""
        index = self._netlink.device_index(name)
        if index:
            self._do((rt.RTM_DELLINK, 0, rt.IFINFOMSG.pack(0, 0, index, 0, 0)), f"remove {name}", KernelFault.ABSENT)

    def add_address(self, name: str, address: Interface, *, preferred: bool) -> None:
        """Add an address. An existing one counts as added.

        With `preferred`, the kernel may choose it as source address.
        """
        unpreferred = attribute(rt.IFA_CACHEINFO, rt.CACHEINFO.pack(0, rt.FOREVER, 0, 0))
        body = self._address(name, address) + (b"" if preferred else unpreferred)
        self._do((rt.RTM_NEWADDR, 0, body), f"add {address} to {name}", KernelFault.PRESENT)

    def remove_address(self, name: str, address: Interface) -> None:
        self._do((rt.RTM_DELADDR, 0, self._address(name, address)), f"remove {address} from {name}", KernelFault.ABSENT)

    def _address(self, name: str, address: Interface) -> bytes:
        flags = rt.IFA_F_NODAD if address.version == 6 else 0
        scope = _LINK_SCOPE if address.ip.is_link_local else 0
        return rt.address_body(address, self._netlink.device_index(name), flags, scope)

    def _do(self, message: Message, operation: str, harmless: KernelFault | None = None) -> None:
        for _, error in self._netlink.transact([message], operation):
            if error.fault is not harmless:
                raise error.copy()


def _found(index: int, parts: dict[int, bytes], names: Mapping[int, str]) -> FoundDevice:
    kind, packed = rt.link_info(parts)
    data = attributes(packed)
    mode = ""
    if kind == "macvlan" and _IFLA_MACVLAN_MODE in data:
        mode = _MACVLAN_MODES.get(rt.U32.unpack(data[_IFLA_MACVLAN_MODE])[0], "")
    elif kind == "ipvlan":
        mode = _IPVLAN_WORDS.get(_U16.unpack(data.get(_IFLA_IPVLAN_FLAGS, b"\0\0"))[0], "")
    return FoundDevice(
        index=index,
        kind=kind,
        parent=names.get(_number(parts, _IFLA_LINK), ""),
        mode=mode,
        mac=parts.get(rt.IFLA_ADDRESS, b""),
        group=_number(parts, _IFLA_GROUP),
        master=_number(parts, rt.IFLA_MASTER),
        mtu=_number(parts, rt.IFLA_MTU),
    )


def _number(parts: dict[int, bytes], kind: int) -> int:
    return int(rt.U32.unpack(parts[kind])[0]) if kind in parts else 0
