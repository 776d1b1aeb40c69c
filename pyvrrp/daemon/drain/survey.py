"""Reads what a drain must know of this machine: its devices, its ports and its connections.

The supervisor calls `read_offer`, `find_closed_port` and `read_flows` in a child process, because they can take long.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import closing, suppress
from dataclasses import dataclass
from ipaddress import IPv4Network, IPv6Network, ip_address, ip_interface
from itertools import islice
from typing import TYPE_CHECKING, Final

from pyvrrp.core.drain.messages import MAX_PORTS, MAX_SENDERS, Service
from pyvrrp.core.drain.ports import (
    Flow,
    LostRoute,
    balanced_ports,
    local_ports,
    lost_routes,
    missing_route,
    required_ports,
)
from pyvrrp.core.drain.rules import Path
from pyvrrp.core.vrrp.firewall import is_writable_name
from pyvrrp.daemon.connections.director_link import PORT
from pyvrrp.errors import KernelError
from pyvrrp.kernel import conntrack, ipvs_connections
from pyvrrp.kernel import rtnetlink as rt
from pyvrrp.kernel.listeners import read_sockets
from pyvrrp.kernel.netlink import NETLINK_ROUTE, Netlink
from pyvrrp.kernel.route_lookups import find_route, precedence, routes_to
from pyvrrp.kernel.tcp_sockets import check_reset, read_tcp_sockets
from pyvrrp.kernel.vmacs import LinuxVmacs
from pyvrrp.model.vmac import DeviceKind
from pyvrrp.net import Address
from pyvrrp.observe.control import BadRequestError
from pyvrrp.observe.master_actions import master_actions
from pyvrrp.observe.ports import EPHEMERAL
from pyvrrp.observe.script_texts import read_script

if TYPE_CHECKING:
    from pyvrrp.core.vrrp.snapshot import InstanceSnapshot
    from pyvrrp.model.config import Config
    from pyvrrp.model.vrrp import VrrpInstance

_MAC_LENGTH: Final = 6
_MAX_ROUTE_LOOKUPS: Final = 1000


@dataclass(frozen=True, slots=True, kw_only=True)
class Link:
    """Where the frames for a VIP arrive."""

    device: str
    """For a VMAC, its parent."""
    mac: str
    virtual_mac: str | None = None
    arp_devices: frozenset[str] = frozenset()
    """All devices in that network. Each one would answer ARP requests for an address on lo."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Network:
    links: Mapping[Address, Link]
    """By VIP."""
    senders: tuple[str, ...]
    """See `Message.senders`."""
    lost_routes: tuple[LostRoute, ...] = ()


def drained_addresses(instances: Iterable[VrrpInstance]) -> frozenset[str]:
    """The VIPs, except link-local IPv6 addresses, which cannot be kept on lo."""
    vips = (vip.address for instance in instances for vip in instance.addresses)
    return frozenset(str(vip) for vip in vips if vip.version == 4 or not vip.is_link_local)


def check_instances(instances: Sequence[VrrpInstance]) -> None:
    """Raise BadRequestError if the configuration of the instances does not allow a drain."""
    for instance in instances:
        if instance.cloud is not None:
            raise BadRequestError(f"the VIPs of {instance.name} are in a cloud, which does not deliver by MAC address")
        if instance.options is not None and instance.options.dhcp_address is not None:
            raise BadRequestError(f"{instance.name} has dhcp_address, so a backup needs its VIP as the gateway")
        if instance.is_owner:
            raise BadRequestError(f"{instance.name} has priority 255, so its VIPs are the director's own addresses")
        if not instance.accept:
            raise BadRequestError(f"{instance.name} has no_accept, so no local program has connections to its VIPs")
    if not drained_addresses(instances):
        raise BadRequestError("there is no VIP, or only link-local ones")


def check_neighbor(peer: str) -> None:
    """Raise BadRequestError if a router is between the directors, and KernelError if the route cannot be read."""
    address = ip_address(peer)
    if not address.is_link_local and (gateway := find_route(address)[1]) is not None:
        raise BadRequestError(f"the router {gateway} is between the directors, but they must be in the same network")


def read_network(config: Config, states: Sequence[InstanceSnapshot], vips: Collection[str]) -> Network:
    """Read the devices of these VIPs. `states` has their instances.

    Raises BadRequestError if a device does not allow a drain, and KernelError if the devices cannot be read.
    """
    with closing(LinuxVmacs()) as vmacs, closing(Netlink(NETLINK_ROUTE)) as netlink:
        devices, addresses = vmacs.dump(), rt.dump_addresses(netlink)
    virtual = {vip.address for instance in config.vrrp_instances for vip in instance.addresses}
    own = [entry for entry in addresses if entry.address not in virtual]
    interfaces = [(entry.index, ip_interface((entry.address, entry.prefix_length))) for entry in own]
    names = {device.index: name for name, device in devices.items()}
    networks: dict[tuple[int, int], set[IPv4Network | IPv6Network]] = {}
    members: dict[IPv4Network | IPv6Network, set[str]] = {}
    for index, interface in interfaces:
        networks.setdefault((index, interface.version), set()).add(interface.network)
        members.setdefault(interface.network, set()).add(names.get(index, ""))
    vrfs = {device.index for device in devices.values() if device.kind == "vrf"}
    parents = {_main(vmac.parent) for instance in config.vrrp_instances for vmac in instance.vmacs}
    links = {}
    for vip in (vip for state in states for vip in state.addresses):
        address, name = ip_interface(vip.address).ip, _main(vip.dev)
        if str(address) not in vips:
            continue
        holder = devices.get(name)
        if holder is not None and holder.kind in list(DeviceKind) and holder.parent in parents and name not in parents:
            name = holder.parent
        device = devices.get(name)
        if holder is None or device is None or not is_writable_name(name):
            raise BadRequestError(f"the device {name} of {address} does not exist, or nftables refuses its name")
        if len(device.mac) != _MAC_LENGTH or not any(device.mac):
            raise BadRequestError(f"the device {name} of {address} is not an Ethernet device")
        if device.master in vrfs:
            raise BadRequestError(f"the device {name} of {address} is in a VRF")
        if (device.index, address.version) not in networks:
            raise BadRequestError(f"{name} has no own IPv{address.version} address, so a backup cannot reach clients")
        virtual_mac = None if holder.mac == device.mac else holder.mac.hex(":")
        arp_devices = frozenset(
            other for network in networks[device.index, address.version] for other in members[network]
        )
        links[address] = Link(device=name, mac=device.mac.hex(":"), virtual_mac=virtual_mac, arp_devices=arp_devices)
    linked = (i.interface for i in config.vrrp_instances if i.options and i.options.keep_connections)
    indexes = {rt.device_index(name) for name in linked}
    senders = [str(entry.address) for entry in own if entry.index in indexes]
    moving = {state.name for state in states}
    lost = lost_routes(
        (i for i in config.vrrp_instances if i.name in moving), (interface for _, interface in interfaces)
    )
    return Network(links=links, senders=tuple(senders[:MAX_SENDERS]), lost_routes=tuple(lost))


def _main(device: str) -> str:
    return rt.main_name(device) or device


def read_offer(config: Config, network: Network) -> list[Service]:
    """Return the ports of local programs on each VIP. Raises BadRequestError, KernelError or OSError."""
    links = network.links
    sockets = read_tcp_sockets(links)
    check_reset()
    _check_routes((found.flow for found in sockets if found.is_open), network.lost_routes)
    connected = _ports_by_vip((found.address, found.port) for found in sockets)
    in_use = _ports_by_vip((found.address, found.port) for found in sockets if found.is_open)
    listeners = [listener for listener in read_sockets().by_inode.values() if listener.protocol == "tcp"]
    translated = _ports_by_vip((flow.vip, flow.port) for flow in _translated_flows(links))
    balanced = balanced_ports(config)
    services = []
    for vip, link in links.items():
        accepting = [listener for listener in listeners if listener.accepts(vip)]
        ports = local_ports(
            listening=(listener.port for listener in accepting),
            connected=connected.get(vip, ()),
            translated=translated.get(vip, ()),
            balanced=balanced.get(vip, ()),
        )
        ports = tuple(port for port in ports if port != PORT)
        required = required_ports(
            on_wildcard=(listener.port for listener in accepting if listener.address.is_unspecified),
            in_use=in_use.get(vip, set()).intersection(ports),
            ephemeral=EPHEMERAL,
        )
        services.append(Service(address=str(vip), mac=link.mac, ports=ports, required=required))
    if sum(len(service.ports) for service in services) > MAX_PORTS:
        raise BadRequestError(f"local programs use more than {MAX_PORTS:,} ports of the VIPs")
    return services


def find_closed_port(config: Config, services: Iterable[Service]) -> str:
    """Name a required port that this backup would not serve as master; empty if there is none."""
    sockets = read_sockets()
    if "tcp" in sockets.unread:
        return ""
    listeners = [listener for listener in sockets.by_inode.values() if listener.protocol == "tcp"]
    actions, balanced = master_actions(config, read_script), balanced_ports(config)
    starting = drained_addresses(instance for instance in config.vrrp_instances if actions[instance.name].may_start)
    for service in (service for service in services if service.required and service.address not in starting):
        vip = ip_address(service.address)
        served = {listener.port for listener in listeners if listener.accepts(vip)}.union(balanced.get(vip, ()))
        if 0 not in served and (closed := set(service.required) - served):
            return f"TCP port {min(closed)} of {vip}"
    return ""


def _check_routes(flows: Iterable[Flow], lost: Collection[LostRoute]) -> None:
    """BadRequestError if this director could no longer answer a client after the handover."""
    destinations = {route.destination for route in lost if route.destination.num_addresses > 1}
    clients = {flow.client: flow.vip for flow in flows} if destinations else {}
    for client, vip in islice(clients.items(), _MAX_ROUTE_LOOKUPS):
        try:
            used = ip_interface((client, precedence(client, vip)[0])).network
        except KernelError:  # there is no route even now
            continue
        if used not in destinations:
            continue
        if missing := missing_route(used, routes_to(used), lost):
            cause = f"the client {client} needs the route to {used}, which only the master has"
            raise BadRequestError(f"{cause}: give each director {missing}")
        destinations.remove(used)


def _ports_by_vip(endpoints: Iterable[tuple[Address, int]]) -> dict[Address, set[int]]:
    found: dict[Address, set[int]] = {}
    for address, port in endpoints:
        found.setdefault(address, set()).add(port)
    return found


def find_paths(links: Mapping[Address, Link], services: Iterable[Service]) -> list[Path]:
    """Return the ways to the old master. Raises BadRequestError if both directors have the same MAC address."""
    groups: dict[tuple[str, int, str, str], dict[Address, Sequence[int]]] = {}
    for service in (service for service in services if service.ports):
        vip = ip_address(service.address)
        link = links[vip]
        if service.mac in (link.mac, link.virtual_mac):
            raise BadRequestError(f"both directors have the MAC address {service.mac} on {link.device}")
        groups.setdefault((link.device, vip.version, link.mac, service.mac), {})[vip] = service.ports
    return [
        Path(
            device=device,
            version=version,
            own_mac=own_mac,
            virtual_macs=tuple(sorted(set(filter(None, (links[vip].virtual_mac for vip in ports))))),
            peer_mac=peer_mac,
            ports=ports,
        )
        for (device, version, own_mac, peer_mac), ports in groups.items()
    ]


def read_flows(vips: Collection[Address]) -> list[Flow]:
    """Return the connections to these VIPs that this director serves, translates or balances. Raises KernelError."""
    return [*(found.flow for found in read_tcp_sockets(vips)), *_translated_flows(vips)]


def _translated_flows(vips: Collection[Address]) -> Iterator[Flow]:
    """The connections of NAT and IPVS, also the copies of those of the master."""
    wanted = {vip.packed: vip for vip in vips}
    bodies: list[bytes] = []
    with suppress(KernelError), closing(conntrack.Conntrack()) as table:  # without the module, there is no NAT
        bodies = table.read()
    for connection in filter(None, map(conntrack.parse, bodies)):
        if connection.protocol != conntrack.TCP:
            continue
        for way, other in ((connection.there, connection.back), (connection.back, connection.there)):
            is_translated = (way.destination, way.destination_port) != (other.source, other.source_port)
            if is_translated and way.destination in wanted:
                yield Flow(ip_address(way.source), way.source_port, wanted[way.destination], way.destination_port)
    for line in ipvs_connections.read():
        protocol, client, client_port, virtual, port = line.decode().replace(":", "").split()[:5]
        if protocol == "TCP" and (vip := wanted.get(bytes.fromhex(virtual.strip("[]")))) is not None:
            yield Flow(ip_address(bytes.fromhex(client.strip("[]"))), int(client_port, 16), vip, int(port, 16))
