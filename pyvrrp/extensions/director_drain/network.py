"""Reads the devices and addresses of this machine, and finds the paths to the old master."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from contextlib import closing
from dataclasses import field
from ipaddress import IPv4Network, IPv6Network, ip_address, ip_interface
from typing import TYPE_CHECKING, Final

from pyvrrp.core.drain.messages import MAX_SENDERS, Segment
from pyvrrp.core.drain.ports import balanced_ports
from pyvrrp.core.drain.routes import MasterRouting
from pyvrrp.core.drain.rules import Path
from pyvrrp.core.vrrp.firewall import is_writable_name
from pyvrrp.data_classes import frozen
from pyvrrp.extensions.link.helper_settings import vrrp_devices
from pyvrrp.kernel.devices import rtnetlink as rt
from pyvrrp.kernel.devices.vmacs import LinuxVmacs
from pyvrrp.kernel.netlink import NETLINK_ROUTE, Netlink
from pyvrrp.model.vmac import DeviceKind
from pyvrrp.net import Address, Interface
from pyvrrp.observe.control import BadRequestError

if TYPE_CHECKING:
    from pyvrrp.core.vrrp.snapshot import InstanceSnapshot
    from pyvrrp.model.config import Config

_MAC_LENGTH: Final = 6
_PERMANENT: Final = 0x80
"""IFA_F_PERMANENT. The VIPs that a drain adds to lo expire."""


@frozen(kw_only=True)
class Device:
    """An Ethernet device that is not a VMAC."""

    mac: str
    addresses: tuple[Interface, ...] = ()
    """Its addresses, except VIPs and link-local addresses."""
    virtual_macs: tuple[str, ...] = ()


@frozen(kw_only=True)
class Link:
    """Where the frames for a VIP arrive."""

    device: str
    """The device that has the VIP, or its parent if it is a VMAC."""
    virtual_mac: str | None = None
    arp_devices: frozenset[str] = frozenset()
    """All devices in that network. Each one would answer ARP requests for an address on lo."""


@frozen(kw_only=True)
class Network:
    links: Mapping[Address, Link] = field(default_factory=dict)
    """The link of each VIP of the drain."""
    devices: Mapping[str, Device] = field(default_factory=dict)
    names: Mapping[int, str] = field(default_factory=dict)
    """The name of each device by index; for a VMAC, that of its parent."""
    vrrp_devices: frozenset[str] = frozenset()
    addresses: frozenset[Address] = frozenset()
    """All addresses of this machine."""
    permanent: frozenset[Address] = frozenset()
    """The VIPs that this director has as a backup too, as a real server has them on lo."""
    virtual: frozenset[Address] = frozenset()
    """The VIPs of all instances."""
    senders: tuple[str, ...] = ()
    """The addresses from which this director may connect to the other one."""
    routing: MasterRouting = field(default_factory=MasterRouting)
    balanced: Mapping[Address, Collection[int]] = field(default_factory=dict)
    """The TCP ports of the virtual servers, by address. Port 0 means all ports."""
    balances_marks: bool = False
    """Whether a virtual server has a firewall mark. Only its connections show its ports."""

    def paths(self, segment: Segment) -> list[Path]:
        """Return the paths to the old master in one of its segments. Raises BadRequestError."""
        links = [self.links[vip] for vip in map(ip_address, segment.vips) if vip in self.links]
        paths = []
        for name in sorted({link.device for link in links}) or self._devices_in(segment):
            device = self.devices[name]
            if links and segment.mac in (device.mac, *device.virtual_macs):
                raise BadRequestError(f"both directors have the MAC address {segment.mac} on {name}")
            of_vips = {link.virtual_mac for link in links if link.device == name and link.virtual_mac}
            macs = (device.mac, *sorted(of_vips)) if links else ()
            paths.append(
                Path(
                    device=name,
                    version=segment.version,
                    own_mac=device.mac,
                    peer_mac=segment.mac,
                    vip_macs=macs,
                    gateway_macs=tuple(mac for mac in (device.mac, *device.virtual_macs) if mac not in macs),
                )
            )
        return paths

    def _devices_in(self, segment: Segment) -> list[str]:
        """If both directors have the same address, as on docker0, each has a network of its own."""
        networks = {found.network for found in map(ip_interface, segment.addresses) if found.ip not in self.addresses}
        return [name for name, found in self.devices.items() if any(own.network in networks for own in found.addresses)]


def read_network(config: Config, states: Sequence[InstanceSnapshot], vips: Collection[str]) -> Network:
    """Read the devices and addresses for a drain. `states` has the instances of the VIPs.

    Raises BadRequestError if a device does not allow a drain, and KernelError if the devices cannot be read.
    """
    with closing(LinuxVmacs()) as vmacs, closing(Netlink(NETLINK_ROUTE)) as netlink:
        found, addresses = vmacs.dump(), rt.dump_addresses(netlink)
    virtual = frozenset(vip.address for instance in config.vrrp_instances for vip in instance.addresses)
    parents = {_main(vmac.parent) for instance in config.vrrp_instances for vmac in instance.vmacs}
    names: dict[int, str] = {}
    virtual_macs: dict[str, list[str]] = {}
    for name, device in found.items():
        is_vmac = device.kind in list(DeviceKind) and device.parent in parents and name not in parents
        names[device.index] = device.parent if is_vmac else name
        if is_vmac and device.mac != found[device.parent].mac:
            virtual_macs.setdefault(device.parent, []).append(device.mac.hex(":"))
    own: dict[int, list[Interface]] = {device.index: [] for device in found.values()}
    for entry in addresses:
        if entry.address not in virtual and entry.index in own:
            own[entry.index].append(ip_interface((entry.address, entry.prefix_length)))
    members: dict[IPv4Network | IPv6Network, set[str]] = {}
    for name, device in found.items():
        for interface in own[device.index]:
            members.setdefault(interface.network, set()).add(name)
    devices = {
        name: Device(
            mac=device.mac.hex(":"),
            addresses=tuple(address for address in own[device.index] if not address.is_link_local),
            virtual_macs=tuple(virtual_macs.get(name, ())),
        )
        for name, device in found.items()
        if names[device.index] == name and len(device.mac) == _MAC_LENGTH and any(device.mac) and is_writable_name(name)
    }
    vrfs = {device.index for device in found.values() if device.kind == "vrf"}

    def link_of(vip: Address, holder: str) -> Link:
        name = names[found[holder].index] if holder in found else holder
        if name not in found or not is_writable_name(name):
            raise BadRequestError(f"the device {name} of {vip} does not exist, or nftables refuses its name")
        if name not in devices:
            raise BadRequestError(f"the device {name} of {vip} is not an Ethernet device")
        if found[name].master in vrfs:
            raise BadRequestError(f"the device {name} of {vip} is in a VRF")
        networks = {address.network for address in own[found[name].index] if address.version == vip.version}
        if not networks:
            raise BadRequestError(f"{name} has no own IPv{vip.version} address, so a backup cannot reach clients")
        return Link(
            device=name,
            virtual_mac=None if found[holder].mac == found[name].mac else found[holder].mac.hex(":"),
            arp_devices=frozenset(other for network in networks for other in members[network]),
        )

    holders = {ip_address(vip.ip): _main(vip.dev) for state in states for vip in state.addresses if vip.ip in vips}
    linked = {rt.device_index(i.interface) for i in config.vrrp_instances if i.options and i.options.keep_connections}
    moving = {state.name for state in states}
    instances = (instance for instance in config.vrrp_instances if instance.name in moving)
    links = {vip: link_of(vip, holder) for vip, holder in holders.items()}
    elsewhere = (e for e in addresses if e.address in links and names.get(e.index) != links[e.address].device)
    return Network(
        links=links,
        devices=devices,
        names=names,
        vrrp_devices=frozenset(map(_main, vrrp_devices(config))),
        addresses=frozenset(entry.address for entry in addresses),
        permanent=frozenset(entry.address for entry in elsewhere if entry.flags & _PERMANENT),
        virtual=virtual,
        senders=tuple(str(address.ip) for index in linked for address in own.get(index, ()))[:MAX_SENDERS],
        routing=MasterRouting.of(instances, (address for of_device in own.values() for address in of_device)),
        balanced=balanced_ports(config),
        balances_marks=any(key.endpoint is None for server in config.virtual_servers for key in server.services()),
    )


def _main(device: str) -> str:
    return rt.main_name(device) or device
