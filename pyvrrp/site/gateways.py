"""Decides which instances are the gateway of their clients, and what this director forwards for them.

The sysctls alone do not make a gateway: Docker switches forwarding on, too. An instance is one if its configuration
shows that (`configured_gateways`), or if clients send packets through its master (`reachability.transit`).
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from typing import TYPE_CHECKING

from pyvrrp.kernel.forwarding import disabled_sysctl
from pyvrrp.site.script_texts import Read, enables_forwarding

if TYPE_CHECKING:
    from pyvrrp.model.config import Config
    from pyvrrp.model.vrrp import VrrpInstance


def failover_groups(config: Config) -> list[list[VrrpInstance]]:
    """Return the members of each sync group, and each other instance alone."""
    group_of = {name: group.name for group in config.vrrp_sync_groups for name in group.members}
    groups: dict[tuple[bool, str], list[VrrpInstance]] = {}
    for instance in config.vrrp_instances:
        key = instance.name in group_of, group_of.get(instance.name, instance.name)
        groups.setdefault(key, []).append(instance)
    return list(groups.values())


def configured_gateways(config: Config, *, has_guests: bool) -> set[str]:
    """Return the instances whose configuration is that of a gateway.

    `has_guests`: this machine has a bridge for containers or virtual machines.
    """
    may_be_proxy = has_guests or bool(config.virtual_servers)
    names: set[str] = set()
    for members in failover_groups(config):
        joins_networks = _has_two_sides(members) and not may_be_proxy and not any(map(_tracks_program, members))
        if joins_networks or any(map(_has_uplink, members)) or _has_only_link_local_vips(members):
            names.update(member.name for member in members)
    return names


def _has_two_sides(members: Sequence[VrrpInstance]) -> bool:
    """Whether there are VIPs of one IP version on two interfaces."""
    interfaces: dict[int, set[str]] = {4: set(), 6: set()}
    for member in members:
        parents = member.vmac_parents
        for vip in member.addresses:
            if vip.dev != "lo":
                interfaces[vip.address.version].add(parents.get(vip.dev, vip.dev))
    return any(len(names) > 1 for names in interfaces.values())


def _tracks_program(instance: VrrpInstance) -> bool:
    return bool(instance.track_script or instance.track_process or instance.track_unit)


def _has_uplink(instance: VrrpInstance) -> bool:
    return instance.options is not None and instance.options.dhcp_address is not None


def _has_only_link_local_vips(members: Sequence[VrrpInstance]) -> bool:
    """Clients use an address such as fe80::1 as their next hop, and not for a service."""
    addresses = [vip.address for member in members for vip in member.addresses]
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


def switched_by_scripts(config: Config, read: Read) -> set[str]:
    """Return the instances for which a script switches forwarding on at a takeover. Their backups need not forward."""
    fifos = config.global_defs.fifos
    readers = () if fifos is None else (fifos.notify_fifo_script, fifos.vrrp_notify_fifo_script)
    group_hooks = {name: group.notify for group in config.vrrp_sync_groups for name in group.members}
    names: set[str] = set()
    for members in failover_groups(config):
        hooks = [group_hooks.get(members[0].name), *(member.notify for member in members)]
        scripts = [script for hook in hooks if hook for script in (hook.notify_master, hook.notify)]
        if enables_forwarding({script.words for script in (*scripts, *readers) if script}, read):
            names.update(member.name for member in members)
    return names


def name_versions(versions: Iterable[int]) -> str:
    """``IPv4 and IPv6``."""
    return " and ".join(f"IPv{version}" for version in sorted(set(versions)))
