"""Reads the facts about this machine that `pyvrrp doctor` examines."""

from __future__ import annotations

import ctypes
import errno
import os
import re
import shutil
import subprocess
from collections.abc import Callable, Collection, Iterable, Iterator
from contextlib import suppress
from dataclasses import replace
from functools import cache
from importlib.util import find_spec
from itertools import takewhile
from pathlib import Path
from socket import AF_INET, AF_INET6, if_nameindex
from typing import Final, TypeVar

from pyvrrp.errors import KernelError, reason_of
from pyvrrp.extensions.dhcp.silence import TABLE_PREFIX
from pyvrrp.kernel.lvs.ipvs_clients import read_client_table
from pyvrrp.kernel.netfilter import nftables
from pyvrrp.kernel.netfilter.tables import read_tables
from pyvrrp.kernel.process import selinux
from pyvrrp.kernel.process.confinement import read_confinement
from pyvrrp.kernel.process.process_namespaces import is_in_other_container, sees_only_own_container
from pyvrrp.kernel.process.processlist import process_ids, read_stat
from pyvrrp.kernel.routes.route_lookups import summarize_routes
from pyvrrp.kernel.sockets.listeners import Listener, Process, read_listeners, read_programs, service_of
from pyvrrp.kernel.user_scripts.obstacles import is_script
from pyvrrp.observe.control import (
    OVERVIEW,
    ControlError,
    NoDaemonError,
    NotAllowedError,
    has_restart_mark,
    is_open,
    read_status,
    sockets,
)
from pyvrrp.observe.events import former_configurations
from pyvrrp.observe.selection import is_elsewhere, own_namespace
from pyvrrp.site.program_settings import read_settings
from pyvrrp.site.stores import read_ports_in_use
from pyvrrp.tools.diagnosis.facts import (
    CONNTRACKD,
    DAEMONS,
    FIREWALL,
    KUBE_PROXY,
    NEEDS_ROOT,
    SOCKETS,
    Daemon,
    Host,
    LostProgram,
    Module,
    UnitOrder,
    Unread,
)
from pyvrrp.tools.diagnosis.firewalls.firewall import Chain, Firewall
from pyvrrp.tools.diagnosis.firewalls.iptables_rules import read_iptables
from pyvrrp.tools.diagnosis.firewalls.nft_rules import read_nft
from pyvrrp.tools.diagnosis.host.dhcp_clients import ClientProcess, ipv4_clients
from pyvrrp.tools.diagnosis.host.internet import DHCP_CLIENTS
from pyvrrp.tools.diagnosis.host.managers import Managers, read_lines
from pyvrrp.tools.diagnosis.host.own_network import LazyMapping, read_network
from pyvrrp.tools.distribution import this_distribution
from pyvrrp.tools.installation.drop_ins import program_in
from pyvrrp.tools.installation.system_files import (
    InstallError,
    confined_programs,
    has_name_keepalived,
    leads_to_pyvrrp,
    program_directory,
)
from pyvrrp.tools.routing_daemon import find_routing_daemon

T = TypeVar("T")
OTHERS: Final = ("keepalived", "ucarp", "heartbeat", "vrrpd", CONNTRACKD)
"""Programs that do the same as pyvrrpd, by the names of their processes and services."""
UNITS: Final = (*OTHERS, "pyvrrp")
"""The names of their services, and of ours."""
_TIME_ERROR: Final = 5
"""adjtimex(2) returns it while the clock is not synchronized with a time server."""
_PATH: Final = "/usr/local/sbin:/usr/sbin:/sbin:/usr/local/bin:/usr/bin:/bin"
_PID_FILES: Final = ("/run/keepalived.pid", "/run/keepalived/keepalived.pid")
_SETS_MARKS: Final = r'-j (CONN)?MARK |"mangle": \{"key": \{"(meta|ct)": \{"key": "mark"'
_HELPERS: Final = r'-j CT .*--helper ftp|"type": "ftp"'
"""In the rules of iptables and nftables."""
_TIMEOUT_SECONDS: Final = 20
"""Timeout for programs that list rules."""


class UnreadableError(Exception):
    """A fact cannot be read. `command` shows the cause or fixes it."""

    def __init__(self, reason: str, command: str) -> None:
        super().__init__(reason)
        self.command = command


def gather() -> Host:
    """Collects the facts about the current network namespace. Raises KernelError."""
    unread: list[Unread] = []

    def read(what: str, reader: Callable[[], T]) -> T | None:
        try:
            return reader()
        except PermissionError:
            reason = NEEDS_ROOT if os.geteuid() else "the root user of this container may not read it"
            unread.append(Unread(what, reason, ""))
        except UnreadableError as error:
            unread.append(Unread(what, str(error), error.command))
        return None

    routes = {4: summarize_routes(AF_INET), 6: summarize_routes(AF_INET6)}
    programs, daemons = tuple(read_programs()), tuple(read(DAEMONS, _daemons) or ())
    network, listeners = read_network(), read(SOCKETS, lambda: _listeners(programs)) or ()
    # The files of systemd-networkd and NetworkManager are about the host's own devices.
    managers = Managers() if (first := in_first_namespace()) else None
    return replace(
        network,
        default_routes=frozenset(version for version, found in routes.items() if found.has_default),
        gateways=frozenset(version for version, found in routes.items() if found.has_gateway),
        advertised_defaults=frozenset(name for index, name in if_nameindex() if index in routes[6].advertised_devices),
        ipvs=os.path.exists("/proc/net/ip_vs"),
        kernel_tables=read_tables(),
        ipvs_clients=cache(read_client_table),
        modules=LazyMapping(_module),
        firewall=read(FIREWALL, _firewall),
        arp_rules=cache(_arp_rules),
        routing_daemon=find_routing_daemon(own_namespace()) is not None,
        synchronised=read("the clock", _is_clock_synchronized),
        processes=tuple(_processes()),
        dhcp_clients=tuple(ipv4_clients(_dhcp_processes(), network.devices)),
        is_virtual=" hypervisor" in "".join(read_lines(Path("/proc/cpuinfo"))),
        daemons=daemons,
        programs=programs,
        is_in_other_container=is_in_other_container,
        sees_only_own_container=sees_only_own_container(),
        settings=LazyMapping(lambda program: _settings(program, listeners)),
        is_disabled=lambda unit: _boot_state(unit) == "disabled" and not _is_wanted_at_boot(unit),
        unit_order=_unit_order,
        was_killed=any(map(os.path.exists, _PID_FILES)),
        is_root=os.geteuid() == 0,
        starts_at_boot=first and _starts_at_boot(),
        has_name_keepalived=has_name_keepalived(),
        lost_program=_lost_program() if first else None,
        first_comments=_first_comments,
        confined_programs=_confined_programs() if selinux.is_enforcing() else {},
        former_configurations=former_configurations() if first else frozenset(),
        enabled_units=frozenset(_enabled_units() if first else ()),
        unit_files=frozenset(path.name for path in _unit_files("*.*")),
        boot_units=frozenset(path.name for kind in ("wants", "requires") for path in _unit_files(f"*.{kind}/*")),
        has_dbus=find_spec("dbus_fast") is not None,
        listeners=listeners,
        ports_in_use=read_ports_in_use,
        confinement=read_confinement,
        networkd=() if managers is None else managers.networkd(),
        foreign_routes_managed=managers is not None and managers.foreign_routes_managed(),
        network_manager=frozenset() if managers is None else managers.network_manager(),
        unread=tuple(unread),
    )


def _module(name: str) -> Module:
    if os.path.exists(f"/sys/module/{name}"):
        return Module.LOADED
    if not os.path.isdir(f"/lib/modules/{os.uname().release}"):
        return Module.UNKNOWN
    modprobe = shutil.which("modprobe", path=_PATH)
    if modprobe is None or subprocess.run([modprobe, "-nq", name], capture_output=True, check=False).returncode:
        return Module.ABSENT
    try:
        closed = Path("/proc/sys/kernel/modules_disabled").read_text().strip() == "1"
    except OSError:
        closed = False
    return Module.REFUSED if closed else Module.LOADABLE


def _run(program: str, *arguments: str) -> str | None:
    """The output of a program; None if it is not installed. Without root privileges PermissionError is raised."""
    path = shutil.which(program, path=_PATH)
    if path is None:
        return None
    command = " ".join([program, *arguments])
    try:
        done = subprocess.run([path, *arguments], capture_output=True, text=True, timeout=_TIMEOUT_SECONDS, check=False)
    except subprocess.TimeoutExpired:
        raise UnreadableError(f"{program} timed out", command) from None
    if done.returncode:
        if os.geteuid():
            raise PermissionError(errno.EPERM, "not permitted")
        raise UnreadableError(f"{program} failed: {(done.stderr.strip() or 'no message').splitlines()[0]}", command)
    return done.stdout


def _firewall() -> Firewall:
    chains: list[Chain] = []
    listed: set[tuple[str, str, str]] = set()
    texts = []
    for family, program in (("ip", "iptables"), ("ip6", "ip6tables")):
        # The kernel has two firewalls with this language, and the command without a suffix is for one of them.
        is_legacy = "legacy" in os.path.realpath(shutil.which(f"{program}-save", path=_PATH) or "")
        suffixes = [""]
        if is_legacy:
            suffixes.append("-nft")
        elif _has_legacy_tables(program):
            suffixes.append("-legacy")
        for suffix in suffixes:
            if (text := _run(f"{program}{suffix}-save")) is not None:
                found = read_iptables(text, family, f"iptables{suffix}")
                chains += found
                texts.append(text)
                if suffix == ("-nft" if is_legacy else ""):  # nft lists these, too
                    listed |= {(chain.family, chain.table, chain.name) for chain in found}
    for subject in _nft_subjects():
        rules = _run("nft", "-j", "list", *subject)
        if rules is None:
            if not texts and _may_have_rules():
                raise UnreadableError("neither nft nor iptables is installed", this_distribution().install("nftables"))
            break
        try:
            chains += read_nft(rules, without=listed)
        except (AttributeError, KeyError, TypeError, ValueError) as error:
            raise UnreadableError(f"the output of nft is not understood: {error!r}", "nft list ruleset") from error
        texts.append(rules)
    every = "\n".join(texts)
    return Firewall(
        tuple(chains),
        sets_marks=re.search(_SETS_MARKS, every) is not None,
        assigns_helpers=re.search(_HELPERS, every) is not None,
    )


def _nft_subjects() -> list[tuple[str, ...]]:
    """Returns what `nft -j list` must list: the whole ruleset, or each table that matters.

    If nft 1.0.6 lists a table with one flag, it prints a wrong flag, breaks off its output, or crashes. A dormant table
    has such a flag, and so has the table that silences the uplink of a backup. A master uses neither.
    """
    try:
        tables = nftables.read_tables()
    except KernelError:  # nft reports the cause
        return [("ruleset",)]
    wanted = [table for table in tables if not (table.is_dormant or table.name.startswith(TABLE_PREFIX))]
    return [("ruleset",)] if wanted == tables else [("table", table.family, table.name) for table in wanted]


def _may_have_rules() -> bool:
    """Ask the kernel whether one of its firewalls has a table."""
    try:
        return nftables.has_tables() or _has_legacy_tables("iptables") or _has_legacy_tables("ip6tables")
    except KernelError:  # without root, or without nftables in the kernel
        return True


def _arp_rules() -> str:
    commands = [("nft", "list", "ruleset", "arp"), ("arptables-save",)]
    if os.path.exists("/proc/net/arp_tables_names"):
        commands.append(("arptables-legacy-save",))
    text = ""
    for command in commands:
        with suppress(PermissionError, UnreadableError):  # without root, `_firewall` reports that
            text += _run(*command) or ""
    return text


def _has_legacy_tables(program: str) -> bool:
    """Whether rules of the older iptables exist beside those of nftables."""
    names = {"iptables": "ip_tables_names", "ip6tables": "ip6_tables_names"}[program]
    try:
        return bool(Path("/proc/net", names).read_text().strip())
    except FileNotFoundError:
        return False
    except PermissionError:  # for root of an unprivileged container, too
        if os.geteuid():
            raise
        return False


def _is_clock_synchronized() -> bool:
    state = ctypes.CDLL(None, use_errno=True).adjtimex(ctypes.create_string_buffer(1024))
    if state < 0:
        raise UnreadableError(os.strerror(ctypes.get_errno()), "timedatectl")
    return bool(state != _TIME_ERROR)


def in_first_namespace() -> bool:
    """Whether this is the network namespace of the host. Without root, this is assumed."""
    try:
        return os.stat("/proc/1/ns/net").st_ino == own_namespace()
    except OSError:
        return True


def has_director() -> bool:
    """Whether a program runs here that adds virtual addresses."""
    try:
        return bool(_daemons()) or any(process.name not in (CONNTRACKD, KUBE_PROXY) for process in _processes())
    except (PermissionError, UnreadableError):  # a pyvrrpd that does not answer this user
        return True


def _daemons() -> list[Daemon]:
    """All pyvrrpd in this network namespace."""
    found = []
    here = own_namespace()
    try:
        for path in sockets():
            try:
                status = read_status(path, part=OVERVIEW)
            except NoDaemonError:  # left from a crashed daemon
                continue
            except ControlError:
                with suppress(OSError):  # it may be in another PID namespace
                    if is_elsewhere(Path(path).stem, here):
                        continue
                raise
            if status.daemon.net_namespace_id != here:
                continue
            routers = frozenset((instance.interface, instance.virtual_router_id) for instance in status.instances)
            found.append(
                Daemon(
                    pid=status.daemon.pid,
                    config_file=status.daemon.config_file,
                    routers=routers,
                    unit=(unit := _daemon_unit(status.daemon.pid)),
                    starts_at_boot=None if unit.partition(".")[0] in ("", *UNITS) else _is_wanted_at_boot(unit),
                    replaced=replaced_software(status.daemon.pids),
                )
            )
    except NotAllowedError:
        raise PermissionError(errno.EPERM, "not permitted") from None
    except ControlError as error:
        raise UnreadableError(str(error), "pyvrrp show") from error
    return found


def replaced_software(pids: list[int]) -> tuple[str, ...]:
    """Names OpenSSL and Python if a daemon has mapped deleted files of them. The first pid is its supervisor."""
    children: list[str] = []
    with suppress(OSError):  # the status does not list the helpers
        children = Path(f"/proc/{pids[0]}/task/{pids[0]}/children").read_text().split()
    found: set[bytes] = set()
    for pid in {*pids, *map(int, children)}:
        with suppress(OSError):
            maps = Path(f"/proc/{pid}/maps").read_bytes()
            found.update(re.findall(rb"(?m)/(?:lib)?(python|ssl\.so|crypto\.so)[^/\n]* \(deleted\)$", maps))
    return tuple(sorted({"Python" if name == b"python" else "OpenSSL" for name in found}))


def _own_pids() -> set[int]:
    """Returns the pids of running pyvrrpd. Another program may have got the pid of a crashed one."""
    try:
        return {int(Path(path).stem) for path in sockets() if is_open(path) or has_restart_mark(path)}
    except NotAllowedError:
        return set()


def _processes() -> Iterator[Process]:
    """The other programs in this network namespace, without their child processes."""
    own = _own_pids()  # pyvrrpd can have the name keepalived
    running = _running((*OTHERS, KUBE_PROXY))
    found = {pid: (parent, name) for pid, parent, name in running if not own & {pid, parent}}
    for pid, (parent, name) in found.items():
        if parent not in found:
            yield Process(name=name, pid=pid, unit=_unit(pid))


def _listeners(programs: Collection[Process]) -> tuple[Listener, ...]:
    try:
        return tuple(read_listeners(programs))
    except OSError as error:
        raise UnreadableError(reason_of(error), "ss -lntup") from error


def _running(names: Collection[str]) -> Iterator[tuple[int, int, str]]:
    """The programs with these names in this network namespace: process id, that of the parent, and name."""
    here = own_namespace()
    for pid in process_ids():
        with suppress(OSError):  # it has exited
            name, (state, parent, *_) = read_stat(pid)
            if name not in names or state == "Z":
                continue
            if os.geteuid() != 0 or os.stat(f"/proc/{pid}/ns/net").st_ino == here:
                yield pid, int(parent), name


def _dhcp_processes() -> Iterator[ClientProcess]:
    for pid, parent, name in _running(DHCP_CLIENTS):
        with suppress(OSError):  # it has exited
            words = Path(f"/proc/{pid}/cmdline").read_text(errors="replace").replace("\0", " ").split()
            yield ClientProcess(pid, parent, name, words)


def _unit(pid: int) -> str:
    """The service of a VRRP program, if it has the usual name."""
    unit = service_of(pid)
    return unit if unit.partition(".")[0] in UNITS else ""


def _daemon_unit(pid: int) -> str:
    """The service that runs pyvrrpd, under any name. Not that of a shell in which somebody has started it."""
    unit = service_of(pid)
    if not unit or _unit(pid):
        return unit
    shown = _systemctl("show", "--property=MainPID,ExecStart", "--", unit)
    return unit if re.search(rf"(?m)^MainPID={pid}$|pyvrrpd|keepalived", shown) else ""


def _is_wanted_at_boot(unit: str) -> bool:
    """Whether it is enabled, or another unit starts it."""
    users = _systemctl("show", "--value", "--property=WantedBy,RequiredBy", "--", unit).strip()
    return bool(users) or _boot_state(unit) in ("enabled", "generated")


def _unit_order(unit: str) -> UnitOrder | None:
    # A unit that is not active gets no stop job, so it does not pass an order on. Each service starts after its slice.
    stop_later = _follow(unit, "After", only_active=True)
    return UnitOrder(start_later=_follow(unit, "Before"), stop_later=stop_later) if stop_later else None


def _follow(unit: str, relation: str, *, only_active: bool = False) -> frozenset[str]:
    """The units that a property of the unit names, those that they name, and so on."""
    found: set[str] = set()
    new = {unit}
    while new:
        blocks = _systemctl("show", f"--property=ActiveState,{relation}", "--", *new).split("\n\n")
        if only_active and found:
            blocks = [block for block in blocks if "ActiveState=active" in block]
        lists = re.findall(rf"(?m)^{relation}=(.*)", "\n".join(blocks))
        # systemd may quote a name that has a backslash.
        new = {name.strip('"').replace("\\\\", "\\") for names in lists for name in names.split()} - found
        found |= new
    return frozenset(found)


def _boot_state(unit: str) -> str:
    """Such as `enabled` or `disabled`; empty without systemd."""
    return _systemctl("is-enabled", "--", unit).strip()


def _systemctl(*arguments: str) -> str:
    systemctl = shutil.which("systemctl", path=_PATH)
    if systemctl is not None:
        with suppress(subprocess.TimeoutExpired):
            command = [systemctl, *arguments]
            return subprocess.run(command, capture_output=True, text=True, timeout=_TIMEOUT_SECONDS, check=False).stdout
    return ""


def _unit_files(pattern: str) -> Iterator[Path]:
    for directory in ("/etc", "/run", "/usr/local/lib", "/usr/lib", "/lib"):
        yield from Path(directory, "systemd/system").glob(pattern)
    # systemd generates the units of init scripts, of /etc/fstab and of Podman's containers.
    yield from Path("/run/systemd").glob(f"generator*/{pattern}")


def _enabled_units() -> Iterator[str]:
    for name in OTHERS:
        for link in Path("/etc/systemd/system").glob(f"*.wants/{name}.service"):
            if not (leads_to_pyvrrp(str(link)) or (name == "keepalived" and has_name_keepalived())):
                yield f"{name}.service"


def _starts_at_boot() -> bool:
    """Whether systemd starts pyvrrpd at the next boot."""
    return _boot_state("keepalived.service" if has_name_keepalived() else "pyvrrp.service") == "enabled"


def _lost_program() -> LostProgram | None:
    if not has_name_keepalived():
        return None
    program = program_in(_systemctl("show", "--property=ExecStart", "keepalived.service"))
    if program is None or leads_to_pyvrrp(program) or is_script(program):  # a script is an operator's wrapper
        return None
    return LostProgram(path=program, exists=os.path.exists(program))


def _first_comments(path: str) -> str:
    if not os.path.isfile(path):  # a pipe cannot be read again
        return ""
    with suppress(OSError), open(path, errors="replace") as file:
        return "".join(takewhile(lambda line: line.lstrip()[:1] in ("#", "!", ""), file))
    return ""


def _confined_programs() -> dict[str, str]:
    """Examine the programs that the unit starts, or those of this installation if there is no unit yet."""
    started = re.search(r"\bpath=(\S+)", _systemctl("show", "--property=ExecStart", "pyvrrp.service"))
    if started is not None:
        daemon = Path(started[1]).resolve()
        return confined_programs(daemon.parent) if daemon.name == "pyvrrpd" else {}
    try:
        return confined_programs(program_directory())
    except InstallError:
        return {}


def _settings(program: str, listeners: Iterable[Listener]) -> dict[str, str]:
    owners = {owner for listener in listeners for owner in listener.owners if owner.name == program}
    return read_settings(program, owners)
