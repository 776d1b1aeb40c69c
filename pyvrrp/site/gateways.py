"""Decides which instances are the gateway of their clients, and what this director forwards for them.

The sysctls do not make a gateway, because Docker and VPNs switch forwarding on, too. Nor does traffic: any machine can
send a stray packet. VIPs in two networks make one, if nothing else on this machine uses them.
"""

from __future__ import annotations

import socket
from collections.abc import Callable, Collection, Iterable, Sequence
from contextlib import suppress
from enum import IntEnum
from typing import TYPE_CHECKING, Final

from pyvrrp.kernel.devices.forwarding import disabled_sysctl, is_guest_bridge, is_vpn_device
from pyvrrp.net import ADMIN_PORTS
from pyvrrp.site.temporary_ports import EPHEMERAL

if TYPE_CHECKING:
    from pyvrrp.kernel.sockets.listeners import Listener
    from pyvrrp.model.config import Config
    from pyvrrp.model.failover_groups import FailoverGroup
    from pyvrrp.model.vrrp import VrrpInstance

_VPN_PORTS: Final = frozenset({500, 1194, 4500, 51820})
_OWN_PORTS: Final = frozenset({3780, 3784, 4784})
"""The ports of `keep_connections` and BFD."""
_DNS_PORT: Final = 53
_FIRST_UNPRIVILEGED_PORT: Final = 1024


class GatewayLikelihood(IntEnum):
    """Whether an instance is the gateway of its clients."""

    NO = 0
    """Nothing shows that. It may still be one, for example with a single VIP."""
    UNLIKELY = 1
    """There are VIPs in two networks, but also a tracked program, a virtual server or containers, as on a proxy."""
    MAYBE = 2
    """There are VIPs in two networks, but an untracked program listens on them."""
    ONE_SIDE = 3
    """The instance with the other network fails over separately, perhaps to another director."""
    YES = 4


def find_gateways(
    config: Config,
    devices: Collection[str],
    listeners: Callable[[], Iterable[Listener]],
    tracked_ports: Collection[int] | None = None,
) -> dict[str, GatewayLikelihood]:
    """Return the answer for each instance by its name. This is the one rule for the daemon and for all commands.

    `devices` and `listeners` are those of this machine. Most configurations do not need the latter.

    A tracker suggests a proxy, whose program may not run now. On a master whose trackers succeed, it does run, so its
    sockets decide. Only there, pass `tracked_ports`: those on which the tracked programs listen.
    """
    default = GatewayLikelihood.UNLIKELY if _has_two_sides(config.vrrp_instances) else GatewayLikelihood.NO
    found = {instance.name: default for instance in config.vrrp_instances}
    may_be_proxy = bool(config.virtual_servers) or any(map(is_guest_bridge, devices))
    groups = () if may_be_proxy else config.failover_groups
    candidates = [group for group in groups if tracked_ports is not None or not _tracks_program(group)]
    if _has_two_sides([member for group in candidates for member in group.members]):
        services = _Services(config, devices, listeners(), tracked_ports or ())
        for group in candidates:
            if services.listen_on(group):
                answer = GatewayLikelihood.MAYBE
            else:
                answer = GatewayLikelihood.YES if _has_two_sides(group.members) else GatewayLikelihood.ONE_SIDE
            found |= dict.fromkeys(group.member_names, answer)
    for group in config.failover_groups:
        if any(map(has_uplink, group.members)) or _has_only_link_local_vips(group):
            found |= dict.fromkeys(group.member_names, GatewayLikelihood.YES)
    return found


def read_gateways(config: Config, tracked_ports: Collection[int] | None = None) -> dict[str, GatewayLikelihood]:
    """Return the result of `find_gateways` for the current network namespace. This reads no file."""
    from pyvrrp.kernel.sockets.listeners import read_sockets  # `pyvrrp check` does not need it

    with suppress(OSError):
        devices = [name for _, name in socket.if_nameindex()]
        return find_gateways(config, devices, lambda: read_sockets().by_inode.values(), tracked_ports)
    return {instance.name: GatewayLikelihood.NO for instance in config.vrrp_instances}


class _Services:
    """The sockets that clients may use instead of a gateway."""

    def __init__(
        self, config: Config, devices: Collection[str], listeners: Iterable[Listener], tracked_ports: Collection[int]
    ) -> None:
        sockets = list(listeners)
        has_vpn = any(map(is_vpn_device, devices)) or any(listener.port in _VPN_PORTS for listener in sockets)
        metrics = config.global_defs.metrics_address
        ignored_ports = ADMIN_PORTS | _VPN_PORTS | _OWN_PORTS | {metrics.port if metrics else None}
        sockets = [listener for listener in sockets if listener.port not in ignored_ports]
        # A router often offers DNS and the like. They count only if they are tracked, or if a VPN can be the reason
        # for forwarding.
        sockets = [sock for sock in sockets if has_vpn or sock.port in tracked_ports or not _is_usual_on_a_router(sock)]
        self._bound = {listener.address for listener in sockets}
        self._wildcards = [listener for listener in sockets if _serves_all_addresses(listener)]

    def listen_on(self, group: FailoverGroup) -> bool:
        vips = (vip.address for member in group.members for vip in member.addresses)
        return any(vip in self._bound or any(wildcard.accepts(vip) for wildcard in self._wildcards) for vip in vips)


def _is_usual_on_a_router(listener: Listener) -> bool:
    return listener.port == _DNS_PORT or (listener.protocol == "udp" and listener.port < _FIRST_UNPRIVILEGED_PORT)


def _serves_all_addresses(listener: Listener) -> bool:
    is_for_requests = listener.protocol == "udp" and listener.port >= EPHEMERAL
    return listener.address.is_unspecified and not is_for_requests


def _has_two_sides(instances: Sequence[VrrpInstance]) -> bool:
    """Whether there are VIPs of one IP version on two interfaces."""
    interfaces: dict[int, set[str]] = {4: set(), 6: set()}
    for instance in instances:
        parents = instance.vmac_parents
        for vip in instance.addresses:
            if vip.dev != "lo":
                interfaces[vip.address.version].add(parents.get(vip.dev, vip.dev))
    return any(len(names) > 1 for names in interfaces.values())


def _tracks_program(group: FailoverGroup) -> bool:
    return any(member.track_script or member.track_process or member.track_unit for member in group.members)


def has_uplink(instance: VrrpInstance) -> bool:
    """Whether it has `dhcp_address`, which only a router needs."""
    return instance.options is not None and instance.options.dhcp_address is not None


def _has_only_link_local_vips(group: FailoverGroup) -> bool:
    """Clients use an address such as fe80::1 as their next hop, and not for a service."""
    addresses = [vip.address for member in group.members for vip in member.addresses]
    return bool(addresses) and all(address.version == 6 and address.is_link_local for address in addresses)


def read_forwarding(instance: VrrpInstance, read: Callable[[str], str | None]) -> dict[int, str | None]:
    """Return for each IP version of the VIPs the sysctl that is 0; None if the kernel forwards that version."""
    found: dict[int, str | None] = {}
    for version, device in sorted({(vip.address.version, vip.dev) for vip in instance.addresses}):
        found[version] = found.get(version) or disabled_sysctl(version, device, read)
    return found


def forwarded_versions(settings: dict[int, str | None]) -> tuple[int, ...]:
    """Return the IP versions that are on in a result of `read_forwarding`."""
    return tuple(version for version, sysctl in settings.items() if sysctl is None)


def name_versions(versions: Iterable[int]) -> str:
    """``IPv4 and IPv6``."""
    return " and ".join(f"IPv{version}" for version in sorted(set(versions)))
