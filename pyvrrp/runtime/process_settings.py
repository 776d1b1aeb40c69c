"""The settings of each process of the daemon: privileges, scheduling, memory, name and umask."""

from __future__ import annotations

import os
import resource
import stat
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import TYPE_CHECKING, Any, Final, TypeAlias

from pyvrrp.core.notes import Level
from pyvrrp.errors import KernelError
from pyvrrp.kernel.netlink import receive_buffers
from pyvrrp.kernel.process.process_settings import ProcessSettings, apply, raise_priority
from pyvrrp.kernel.process.rights import forbid_core_files, forbid_new_privileges, keep_capabilities
from pyvrrp.kernel.sysctl import LinuxSysctls
from pyvrrp.model.config import Config, GlobalDefs
from pyvrrp.runtime.log import Log
from pyvrrp.runtime.messages import Task
from pyvrrp.runtime.script_starter import scripts_of
from pyvrrp.time_units import SECOND, Micros

if TYPE_CHECKING:
    from pyvrrp.model.globals import Buffers

# ---- Which privileges each process keeps. docs/reference/privileges.md has the table for users.
#
# The supervisor keeps all privileges, because it starts the other processes. They drop theirs with `limit`. A process
# cannot get privileges back. So if a worker needs more after a reload, the supervisor replaces it (`succession`).

Privileges: TypeAlias = frozenset[str]
"""Names of capabilities, and `PROGRAMS`."""

PROGRAMS: Final = "programs"
"""The privilege to start programs with all privileges of their user, which may be root."""

_ROLES: Final[dict[str, Privileges]] = {
    # CAP_DAC_OVERRIDE: files of other users, such as recordings.
    "vrrp": frozenset({"CAP_NET_ADMIN", "CAP_NET_RAW", "CAP_DAC_OVERRIDE"}),
    "checkers": frozenset({"CAP_NET_ADMIN", "CAP_NET_RAW", "CAP_NET_BIND_SERVICE", "CAP_DAC_OVERRIDE"}),
    "bfd": frozenset({"CAP_NET_ADMIN", "CAP_NET_RAW", "CAP_DAC_OVERRIDE"}),
}
_SCRIPTS: Final = frozenset({PROGRAMS, "CAP_SYS_PTRACE"})
"""To launch a script starter, which changes the user and sends the signals; to see which sockets a script has."""
_FIFOS: Final = frozenset({"CAP_CHOWN"})
_SCHEDULING: Final = frozenset({"CAP_SYS_NICE", "CAP_SYS_RESOURCE", "CAP_IPC_LOCK"})
_OTHER_NAMESPACES: Final = frozenset({"CAP_SYS_ADMIN", "CAP_SYS_PTRACE"})

ALL: Final[Privileges] = frozenset().union(*_ROLES.values(), _SCRIPTS, _FIFOS, _SCHEDULING, _OTHER_NAMESPACES)
"""What any worker can need."""

SNMP: Final = frozenset({"CAP_DAC_OVERRIDE"})
"""For the process that serves SNMP: the socket of snmpd may belong to another user."""


def needed(role: str, config: Config | Task) -> Privileges:
    """What a worker needs for its configuration."""
    if isinstance(config, Task):
        return config.privileges
    found = _ROLES[role]
    definitions = config.global_defs
    if definitions.scheduling is not None:
        found |= _SCHEDULING
    if role == "bfd":
        return found
    if any(scripts_of(role, config)):
        found |= _SCRIPTS
    if definitions.fifos is not None:
        found |= _FIFOS
    if definitions.ipvs is not None:  # another namespace for IPVS; its module may have to be loaded later
        found |= _OTHER_NAMESPACES | {PROGRAMS}
    if role == "vrrp" and config.track_processes:
        found |= _OTHER_NAMESPACES
    return found


def needed_here(role: str) -> Privileges:
    """What a worker needs on this machine at its start: modprobe must load IPVS if it is not loaded yet."""
    return frozenset({PROGRAMS} if role == "checkers" and not os.path.exists("/proc/net/ip_vs") else ())


def limit(kept: Privileges, log: Callable[[Level, str], None], *, core_files: bool) -> None:
    """Drop all other privileges of this process.

    A daemon that does not run as root has only what the administrator granted. It keeps that, because its scripts may
    rely on it.
    """
    if os.geteuid() != 0:
        return
    try:
        if not core_files:
            forbid_core_files()
        if PROGRAMS not in kept:
            forbid_new_privileges()
        keep_capabilities(kept - {PROGRAMS}, for_programs=PROGRAMS in kept)
    except KernelError as error:
        log(Level.WARNING, f"this process keeps privileges that it does not need: {error}")


# ---- The settings of global_defs for each process.

_WORDS: Final = {"vrrp": "vrrp", "checkers": "checker", "bfd": "bfd"}
"""The first part of the keywords of each role."""
_NAMES: Final = {"vrrp": "keepalived_vrrp", "checkers": "keepalived_lvs", "bfd": "keepalived_bfd"}
_MIN_RTTIME: Final = SECOND
"""Minimum of RLIMIT_RTTIME. keepalived uses 10 ms, but a Python program may run longer without blocking."""


def wanted_settings(role: str | None, definitions: GlobalDefs) -> ProcessSettings:
    """The settings for the worker of a role. None means the main process, which has only a name."""
    names, scheduling = definitions.process_names, definitions.scheduling
    if role is None:
        return ProcessSettings(name="" if names is None or names.process_name is None else names.process_name)
    word = _WORDS[role]
    name = "" if names is None else getattr(names, f"{word}_process_name") or ""
    if names is not None and names.process_names and not name:
        name = _NAMES[role]
    if scheduling is None:
        return ProcessSettings(name=name)

    def of(keyword: str) -> Any:
        return getattr(scheduling, f"{word}_{keyword}")

    highest = max(scheduling.max_auto_priority, 0)
    return ProcessSettings(
        nice=of("priority"),
        real_time=of("rt_priority"),
        highest_real_time=highest,
        longest_run=max(of("rlimit_rttime"), _MIN_RTTIME) if of("rt_priority") or highest else 0,
        processors=frozenset(map(int, of("cpu_affinity"))),
        no_swap=of("no_swap"),
        name=name,
    )


def apply_settings(
    role: str | None, now: GlobalDefs, before: GlobalDefs, own_umask: int | None, log: Callable[[Level, str], None]
) -> None:
    """Change the settings of this process from `before` to `now`.

    `own_umask`: the umask of the command line, which overrides that of the configuration.
    """
    for error in apply(wanted_settings(role, now), wanted_settings(role, before)):
        log(Level.WARNING, str(error))
    if own_umask is None and now.places is not None and now.places.umask is not None:
        os.umask(umask(now.places.umask))


def handle_lateness(by: Micros, definitions: GlobalDefs, log: Callable[[Level, str], None]) -> None:
    """Log that a timer was handled late, and raise the priority of this process if the configuration allows it."""
    scheduling = definitions.scheduling
    if by < (SECOND if scheduling is None else scheduling.min_auto_priority_delay):
        return
    log(
        Level.WARNING,
        f"A thread timer expired {by / SECOND:.6f} seconds ago: this process was stopped, or the machine is overloaded",
    )
    if scheduling is None:
        return
    try:
        priority = raise_priority(scheduling.max_auto_priority)
    except KernelError as error:
        log(Level.WARNING, str(error))
    else:
        if priority is not None:
            log(Level.NOTICE, f"Changed to real-time priority {priority}")


def umask(text: str) -> int:
    """Read the argument of the keyword umask: a number, or names such as IWGRP|IWOTH."""
    from pyvrrp.config.language.arguments import parse_c_integer

    number = parse_c_integer(text)
    if number is not None:
        return number
    bits = 0
    for name in text.replace(" ", "").split("|"):
        bits |= int(getattr(stat, f"S_{name.removeprefix('S_')}", 0))
    return bits


def set_netlink_buffers(role: str, buffers: Buffers) -> None:
    """Set the sizes of the netlink buffers of a worker that has not opened its sockets yet."""
    word = {"vrrp": "vrrp_netlink", "checkers": "lvs_netlink"}.get(role)
    if word is not None:
        receive_buffers.command = getattr(buffers, f"{word}_cmd_rcv_bufs")
        receive_buffers.command_forced = getattr(buffers, f"{word}_cmd_rcv_bufs_force")
        receive_buffers.monitor = getattr(buffers, f"{word}_monitor_rcv_bufs")
        receive_buffers.monitor_forced = getattr(buffers, f"{word}_monitor_rcv_bufs_force")


# ---- Lets the kernel write core files after a crash. Used only with the options -m and -M.

_PATTERN: Final = "kernel/core_pattern"


@contextmanager
def core_dumps(pattern: str | None, log: Log) -> Iterator[None]:
    """Enable core files for this process and its workers. `pattern`: their name, for the whole system while the daemon
    runs."""
    _, maximum = resource.getrlimit(resource.RLIMIT_CORE)
    try:
        resource.setrlimit(resource.RLIMIT_CORE, (resource.RLIM_INFINITY, resource.RLIM_INFINITY))
    except (OSError, ValueError):  # without CAP_SYS_RESOURCE
        resource.setrlimit(resource.RLIMIT_CORE, (maximum, maximum))
    settings = LinuxSysctls()
    before = settings.read(_PATTERN) if pattern is not None else None
    if pattern is None or before is None:
        yield
        return
    try:
        settings.write(_PATTERN, pattern)
    except KernelError as error:
        log(Level.WARNING, f"--core-dump-pattern: {error}")
        yield
        return
    try:
        yield
    finally:
        if settings.read(_PATTERN) == pattern:  # no other program has changed it meanwhile
            settings.write(_PATTERN, before)
