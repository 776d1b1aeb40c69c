"""Finds the rights that a configuration needs, and that a container or a service withholds.

The log has them after each start and reload, and `pyvrrp doctor` reports the same ones. A right is left out if the
daemon can do without it, such as CAP_KILL, or a sysctl that netlink can set.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Collection, Iterator
from shlex import join
from typing import Final, NamedTuple, TypeAlias

from pyvrrp.core.notes import Level
from pyvrrp.kernel.errors import how_to_grant
from pyvrrp.kernel.process.confinement import Confinement, read_confinement
from pyvrrp.kernel.sysctl import LinuxSysctls
from pyvrrp.model.config import Config
from pyvrrp.model.scripts import PROCESS_SEARCHES
from pyvrrp.model.vmac import DeviceKind
from pyvrrp.runtime.script_starter import scripts_of

ReadSysctl: TypeAlias = Callable[[str], int | None]
"""Returns a sysctl by its path below /proc/sys, or None if it does not exist."""

ACCEPT_RA: Final = "accept_ra"
_SEARCH_COMMAND: Final = rf"(?<!docker )(?<!podman )\b({PROCESS_SEARCHES}) "
_ON_THE_HOST: Final = "only a container with --privileged can change sysctls, so change them on the host"
_USER_NAMESPACE: Final = "a user namespace cannot have this right: raise the limit (LXC: lxc.prlimit; Docker: --ulimit)"


class MissingRight(NamedTuple):
    problem: str
    effect: str
    cure: str
    sysctls: tuple[tuple[str, int], ...] = ()
    """What the host must set, by the paths below /proc/sys."""
    is_minor: bool = False
    """The pair usually serves its clients without this right."""


def missing_rights(
    config: Config, confinement: Confinement, read: ReadSysctl, devices: Collection[str]
) -> Iterator[MissingRight]:
    """`devices` has the names of all network devices."""
    yield from _capabilities(config, confinement, read)
    yield from _scheduling(config, confinement)
    if confinement.has_read_only_sysctls:
        yield from _rp_filter(config, read, devices)
        yield from _ipv6_of_vmacs(config, read)
        yield from _uplink(config, read)
        yield from _other_sysctls(config, read)


def describe_own(config: Config) -> list[tuple[Level, str]]:
    """Return the log lines about the rights that this process lacks."""
    sysctls = LinuxSysctls()

    def read(path: str) -> int | None:
        text = sysctls.read(path)
        return None if text is None else int(text)

    rights = list(missing_rights(config, read_confinement() or Confinement(), read, sysctls.devices()))
    rights += _hidden_processes(config)
    lines = []
    for right in rights:
        text = f"{right.problem}: {right.effect}; {right.cure}"
        if right.sysctls:
            text += f": sysctl -w {join(f'{path}={value}' for path, value in right.sysctls)}"
        lines.append((Level.NOTICE if right.is_minor else Level.WARNING, text))
    return lines


def _hidden_processes(config: Config) -> Iterator[MissingRight]:
    """This is only for the log. `pyvrrp doctor` has a check of its own, which also reads the scripts."""
    trackers = [f"vrrp_track_process {tracked.name}" for tracked in config.track_processes]
    searching = (tracked for tracked in config.vrrp_scripts if re.search(_SEARCH_COMMAND, tracked.script.line))
    trackers += [f"vrrp_script {tracked.name}" for tracked in searching]
    if not trackers:
        return
    from pyvrrp.kernel.process.process_namespaces import sees_only_own_container

    if sees_only_own_container():
        effect = f"{trackers[0]} cannot find a process of the host"
        cure = "start the container with --pid host (Kubernetes: hostPID), or track a request instead"
        yield MissingRight("the daemon sees only the processes of its container", effect, cure)


# Capabilities


def _capabilities(config: Config, confinement: Confinement, read: ReadSysctl) -> Iterator[MissingRight]:
    def need(*names: str, effect: str, is_minor: bool = False) -> Iterator[MissingRight]:
        if lacking := [name for name in names if name in confinement.lacking]:
            problem = f"the daemon lacks {' and '.join(lacking)}"
            yield MissingRight(problem, effect, how_to_grant(*lacking), is_minor=is_minor)

    yield from need("CAP_NET_ADMIN", "CAP_NET_RAW", effect="it cannot start")
    if confinement.is_root:  # otherwise these users may be that of the daemon
        if users := _other_users(_script_users(config)):
            yield from need("CAP_SETUID", "CAP_SETGID", effect=f"the scripts of the user {users[0]} cannot run")
        if users := _other_users(_fifo_users(config)):
            yield from need("CAP_CHOWN", effect=f"it cannot create a FIFO for the user {users[0]}")
    ipvs = config.global_defs.ipvs
    if ipvs is not None and ipvs.net_namespace_ipvs is not None:
        yield from need("CAP_SYS_ADMIN", effect="net_namespace_ipvs does not work")
    linked = config.linked_instance
    if linked is not None and linked.auth_hmac is None and read("net/ipv4/ip_unprivileged_port_start") != 0:
        effect = "without auth_hmac, the master refuses this director, and keep_connections copies nothing"
        yield from need("CAP_NET_BIND_SERVICE", effect=effect)


def _other_users(users: Iterator[str | None]) -> list[str]:
    return sorted({user for user in users if user is not None and user != "root"})


def _script_users(config: Config) -> Iterator[str | None]:
    rules = config.global_defs.scripts
    commands = list(scripts_of("vrrp", config))
    if config.virtual_servers:  # otherwise the classes for LVS are not loaded
        commands += scripts_of("checkers", config)
    if rules is not None:
        commands += filter(None, (rules.startup_script, rules.shutdown_script))
    default = None if rules is None else rules.script_user
    return (command.user or default for command in commands)


def _fifo_users(config: Config) -> Iterator[str | None]:
    fifos, rules = config.global_defs.fifos, config.global_defs.scripts
    if fifos is None:
        return
    default = None if rules is None else rules.script_user
    for words in filter(None, (fifos.notify_fifo, fifos.vrrp_notify_fifo, fifos.lvs_notify_fifo)):
        yield words[1] if len(words) > 1 else default


def _scheduling(config: Config, confinement: Confinement) -> Iterator[MissingRight]:
    scheduling = config.global_defs.scheduling
    if scheduling is None:
        return
    needs = []
    if scheduling.max_auto_priority > 0:
        needs.append(("max_auto_priority", "CAP_SYS_NICE", "realtime priority"))
    for role in ("vrrp", "checker", "bfd"):
        if getattr(scheduling, f"{role}_priority") < 0:
            needs.append((f"{role}_priority", "CAP_SYS_NICE", "nice priority"))
        if getattr(scheduling, f"{role}_rt_priority"):
            needs.append((f"{role}_rt_priority", "CAP_SYS_NICE", "realtime priority"))
        if getattr(scheduling, f"{role}_no_swap"):
            needs.append((f"{role}_no_swap", "CAP_IPC_LOCK", "locked memory"))
    for keyword, capability, limit in needs:
        if capability in confinement.lacking and limit not in confinement.raised_limits:
            problem = f"the daemon lacks {capability} for {keyword}"
            cure = _USER_NAMESPACE if confinement.is_in_user_namespace else how_to_grant(capability)
            yield MissingRight(problem, "that keyword has no effect", cure, is_minor=True)


# Sysctls that netlink cannot set


def _read_only(action: str, effect: str, sysctls: dict[str, int], *, is_minor: bool = False) -> MissingRight:
    problem = f"/proc/sys is read-only, so the daemon cannot {action}"
    return MissingRight(problem, effect, _ON_THE_HOST, tuple(sysctls.items()), is_minor)


def _rp_filter(config: Config, read: ReadSysctl, devices: Collection[str]) -> Iterator[MissingRight]:
    """The cure moves the filter from `all` to each other device, as the daemon does on a host."""
    vmacs = {vmac.name: vmac for instance in config.vrrp_instances for vmac in instance.vmacs}
    path = "net/ipv4/conf/{}/rp_filter".format
    common = read(path("all"))
    # A loose filter blocks only a device without an address. That matters only if advertisements arrive there.
    listening = (instance.vmac for instance in config.vrrp_instances if instance.vmac and not instance.vmac_xmit_base)
    if not common or not any(vmac.family == 4 and vmac.kind is DeviceKind.MACVLAN for vmac in listening):
        return
    others = sorted({"default", *devices} - vmacs.keys())
    sysctls = {path(name): common for name in others if (read(path(name)) or 0) < common}
    sysctls[path("all")] = 0
    effect = "with use_vmac, a backup does not hear the master, and takes over again and again"
    yield _read_only("turn off net.ipv4.conf.all.rp_filter", effect, sysctls)


def _ipv6_of_vmacs(config: Config, read: ReadSysctl) -> Iterator[MissingRight]:
    """A new device gets the settings of `default`."""
    vmacs = {vmac.name: vmac for instance in config.vrrp_instances for vmac in instance.vmacs}
    if not vmacs:
        return
    from pyvrrp.core.vrrp.vmacs import device_families

    def setting(device: str, name: str) -> int | None:
        own = read(f"net/ipv6/conf/{device}/{name}")
        return read(f"net/ipv6/conf/default/{name}") if own is None else own

    def turned_off(name: str, devices: list[str]) -> dict[str, int]:
        paths = (f"net/ipv6/conf/{device}/{name}" for device in ("default", *devices))
        return {path: 0 for path in paths if read(path)}

    def accepts_routers(device: str) -> bool:
        lowest = 2 if setting(device, "forwarding") else 1
        return not setting(device, "disable_ipv6") and (setting(device, ACCEPT_RA) or 0) >= lowest

    families = device_families(config)
    if disabled := [name for name in vmacs if 6 in families[name] and setting(name, "disable_ipv6")]:
        sysctls = turned_off("disable_ipv6", disabled)
        yield _read_only(f"turn on IPv6 for {disabled[0]}", "its IPv6 addresses cannot be added", sysctls)
    if accepting := [name for name, vmac in vmacs.items() if vmac.kind is DeviceKind.MACVLAN and accepts_routers(name)]:
        effect = "after an IPv6 router advertisement, a backup can send from the virtual MAC address, and get clients"
        sysctls = turned_off(ACCEPT_RA, accepting)
        # A change of `default` also reaches the parents after a reboot, and they may need their routers.
        for parent in dict.fromkeys(vmacs[name].parent for name in accepting):
            if value := read(path := f"net/ipv6/conf/{parent}/{ACCEPT_RA}"):
                sysctls[path] = value
        yield _read_only(f"turn off {ACCEPT_RA} for {accepting[0]}", effect, sysctls, is_minor=True)


def _uplink(config: Config, read: ReadSysctl) -> Iterator[MissingRight]:
    linked = config.linked_instance
    if linked is None or linked.options is None or linked.options.dhcp_address is None:
        return
    any_sequence = "net/netfilter/nf_conntrack_tcp_be_liberal"
    if read(any_sequence) == 0:
        effect = "a takeover can end connections to the Internet"
        yield _read_only("prepare conntrack for dhcp_address", effect, {any_sequence: 1})
    device = linked.options.dhcp_address.interface
    no_ipv6 = f"net/ipv6/conf/{device}/disable_ipv6"
    if read(no_ipv6) == 0:
        effect = "after a crash of a backup's daemon, its IPv6 packets can draw the provider's traffic to it"
        yield _read_only(f"turn off IPv6 for {device} on a backup", effect, {no_ipv6: 1}, is_minor=True)


def _other_sysctls(config: Config, read: ReadSysctl) -> Iterator[MissingRight]:
    vrrp = config.global_defs.vrrp
    igmp_reports = "net/ipv4/igmp_link_local_mcast_reports"
    if vrrp is not None and vrrp.disable_local_igmp and read(igmp_reports):
        yield _read_only("turn off IGMP reports", "disable_local_igmp has no effect", {igmp_reports: 0}, is_minor=True)
    if any(server.announce for server in config.virtual_servers):
        paths = ("net/ipv4/vs/sloppy_tcp", "net/ipv4/vs/schedule_icmp")
        if sysctls := {path: 1 for path in paths if read(path) == 0}:
            effect = "connections that routers move to this director are cut"
            yield _read_only("prepare IPVS for announce", effect, sysctls)
