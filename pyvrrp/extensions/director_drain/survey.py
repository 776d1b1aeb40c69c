"""Checks whether the configuration allows a drain, and finds the ports and segments that the old master offers.

The supervisor calls `read_offer` and `find_closed_port` in a child process, because they can take long.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from ipaddress import ip_address
from typing import TYPE_CHECKING, Final

from pyvrrp.core.drain.machines import BackupAction
from pyvrrp.core.drain.messages import MAX_PORTS, MAX_SEGMENTS, Segment, Service
from pyvrrp.core.drain.ports import (
    balanced_ports,
    local_ports,
    required_ports,
)
from pyvrrp.extensions.director_drain.clients import Client, Offer, Tables, read_clients, read_listeners, reply_packets
from pyvrrp.extensions.director_drain.network import Network
from pyvrrp.extensions.director_drain.replies import find_hops
from pyvrrp.extensions.link.director_link import PORT
from pyvrrp.kernel.sockets.listeners import read_sockets
from pyvrrp.net import Address
from pyvrrp.observe.control import BadRequestError
from pyvrrp.site.master_actions import master_actions
from pyvrrp.site.script_texts import read_script
from pyvrrp.site.temporary_ports import EPHEMERAL

if TYPE_CHECKING:
    from pyvrrp.model.config import Config
    from pyvrrp.model.scripts import Command
    from pyvrrp.model.vrrp import VrrpInstance

_SAMPLES: Final = 4
"""How many addresses and clients a segment names."""
_MAX_IDLE_SEGMENTS: Final = 16
"""The maximum number of devices of other instances in an offer, if no client comes through them yet."""


def drained_addresses(instances: Iterable[VrrpInstance]) -> frozenset[str]:
    """Return the VIPs, except link-local IPv6 addresses, which cannot be kept on lo."""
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


def backup_actions(config: Config, instances: Sequence[VrrpInstance]) -> tuple[BackupAction, ...]:
    """Return the units that stop and the scripts that run when these instances become backups."""
    groups = config.groups_with(instance.name for instance in instances)
    actions: list[BackupAction] = []
    scripts: list[tuple[str, Command | None]] = []
    for block in (block for group in groups for block in group.blocks):
        if block.notify:
            scripts += [("notify_backup", block.notify.notify_backup), ("notify", block.notify.notify)]
        if block.options:
            actions += [BackupAction("run_unit", unit) for unit in block.options.run_unit]
    if fifos := config.global_defs.fifos:
        scripts.append(("notify_fifo_script", fifos.notify_fifo_script))
        scripts.append(("vrrp_notify_fifo_script", fifos.vrrp_notify_fifo_script))
    # Arguments may have secrets, and the other directors get this text.
    actions += [BackupAction(keyword, script.words[0]) for keyword, script in scripts if script]
    return tuple(dict.fromkeys(actions))


def read_offer(network: Network) -> Offer:
    """Find the ports and networks that the backup must forward. Raises BadRequestError, KernelError or OSError."""
    tables = Tables(network.links)
    all_clients = read_clients(network, tables)
    clients = [client for client in all_clients if not client.is_masqueraded]
    services = _services(network, clients, tables)
    versions = sorted({ip_address(service.address).version for service in services if service.ports})
    segments = [segment for version in versions for segment in _segments(network, clients, version)]
    if len(segments) > MAX_SEGMENTS:
        raise BadRequestError(f"the VIPs and their clients are in more than {MAX_SEGMENTS:,} networks")
    abandoned = frozenset(client.flow for client in clients if client.is_abandoned)
    needs_conntrack = any(client.tracked for client in all_clients)
    return Offer(services, segments, abandoned, needs_conntrack, tables.balanced_ports)


def _segments(network: Network, clients: Iterable[Client], version: int) -> Iterator[Segment]:
    """Yield the networks with the VIPs, with their clients, and with other instances."""
    vips: dict[str, list[str]] = {}
    for vip, link in network.links.items():
        if vip.version == version:
            vips.setdefault(link.device, []).append(str(vip))
    packets = reply_packets([client for client in clients if client.flow.vip.version == version])
    is_neighbor: dict[str, dict[Address, bool]] = {}
    for packet, hop in zip(packets, find_hops(network, packets), strict=True):
        if hop is not None:
            is_neighbor.setdefault(hop[0], {})[packet.destination] = hop[1] is None
    idle = sorted(network.vrrp_devices.intersection(network.devices))[:_MAX_IDLE_SEGMENTS]
    for name in dict.fromkeys((*vips, *is_neighbor, *idle)):
        if (device := network.devices.get(name)) is not None and (name in vips or device.addresses):
            found = is_neighbor.get(name, {})
            yield Segment(
                device=name,
                version=version,
                mac=device.mac,
                vips=tuple(vips.get(name, ())),
                addresses=tuple(map(str, device.addresses[:_SAMPLES])),
                # Remote clients first: a switch may accept the addresses of its own network only.
                clients=tuple(map(str, sorted(found, key=found.__getitem__)[:_SAMPLES])),
            )


def _services(network: Network, clients: Sequence[Client], tables: Tables) -> list[Service]:
    """Return the ports of local programs and containers on each VIP."""
    links, balanced, listeners = network.links, network.balanced, read_listeners().values()
    connected = _ports_by_vip(client.flow.vip_and_port for client in clients)
    in_use = _ports_by_vip(client.flow.vip_and_port for client in clients if client.is_open and not client.is_abandoned)
    translated = _ports_by_vip([*(flow.vip_and_port for flow in tables.translated_flows()), *tables.balanced_ports])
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
        services.append(Service(address=str(vip), mac=network.devices[link.device].mac, ports=ports, required=required))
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


def _ports_by_vip(endpoints: Iterable[tuple[Address, int]]) -> dict[Address, set[int]]:
    found: dict[Address, set[int]] = {}
    for address, port in endpoints:
        found.setdefault(address, set()).add(port)
    return found
