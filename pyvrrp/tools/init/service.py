"""``pyvrrp init --service``: chooses the tracker for a service that runs on each director, and says what it needs.

A well-known service is tracked by its process. That works with and without systemd, and also if its unit only starts
other units, as postgresql.service does on Debian. Any other service is tracked by its unit if systemd has one, because
its process can have any name. A database is tracked by a script that asks whether it accepts writes.
"""

from __future__ import annotations

import os
import pwd
import re
import subprocess
from collections.abc import Iterator, Sequence
from dataclasses import replace
from difflib import get_close_matches
from importlib.util import find_spec
from shutil import which
from typing import Final

from pyvrrp.data_classes import frozen
from pyvrrp.kernel.process import processlist
from pyvrrp.kernel.process.process_namespaces import is_in_other_container, sees_only_own_container
from pyvrrp.net import Address
from pyvrrp.site import programs
from pyvrrp.site.programs import Kind, Program
from pyvrrp.tools.database_checks import (
    BY_DATABASE,
    MARIADB,
    MYSQL,
    PAGE,
    PATRONI,
    PATRONI_CERTIFICATE,
    PATRONI_WITH_TLS,
    DatabaseCheck,
    Result,
)
from pyvrrp.tools.diagnosis.services.tracked_containers import RECIPE
from pyvrrp.tools.distribution import this_distribution
from pyvrrp.tools.init.patroni import Patroni, find_manager, find_unit

PROCESSES: Final = {
    name: program.processes for program in programs.PROGRAMS if not program.prefers_unit for name in program.names
}
"""The names that the process of a well-known service can have, the most common one first."""
_PROCESS_NAME_MAX: Final = 15
"""The kernel truncates a process name to this many bytes."""
_PODMAN_FILES: Final = (".container", ".kube", ".pod")
"""Podman generates units from such files (Quadlet). A generated unit cannot be enabled."""
_DEBIAN_CLUSTER: Final = r"postgresql@(?P<version>[\d.]+)-(?P<name>[\w.-]+)"
"""The unit of one of several PostgreSQL servers. Debian's psql finds its port."""
_SYSTEM_BUS: Final = "/run/dbus/system_bus_socket"
_SYSTEMCTL_TIMEOUT_SECONDS: Final = 10


@frozen(kw_only=True)
class LocalService:
    """A service on each director. The VIP is only on a director where it runs."""

    name: str
    """Its name for `systemctl` and `service`."""
    process: str | None
    """The tracked process. None: the unit is tracked, or `database_check`."""
    warnings: tuple[str, ...] = ()
    is_in_container: bool = False
    """A container engine runs it, so `systemctl enable` would fail, or start a second copy."""
    database_check: DatabaseCheck | None = None
    """For a database. It also fails if the database is down, so the process need not be tracked."""
    client: str = ""
    """The program that this check runs, with its options."""

    @property
    def program(self) -> Program:
        return programs.by_name(self.name)

    @property
    def restart_loses_data(self) -> bool:
        return self.program.store in (Kind.DATABASE, Kind.BROKER)

    @property
    def kind(self) -> str:
        if self.database_check is not None:
            return "script"
        return "unit" if self.process is None else "process"

    @property
    def tracker(self) -> str:
        """The name of the block. It stands alone on a line, where `include` would be a directive."""
        if self.database_check is not None:
            return f"{self.name}_accepts_writes"
        return f"chk_{self.name}" if self.name.startswith("include") else self.name

    def lines(self, vip: Address) -> list[tuple[str, str]]:
        """The block that defines the tracker: each line with its comment."""
        if self.database_check is not None:
            return self._script_lines(self.database_check, vip)
        body = [(f"    unit {self.name}.service", "a reload or a quick restart moves nothing")]
        if self.process is not None:
            body = [
                (f"    process {self.process}", "as `ps -e` shows it"),
                ("    terminate_delay 0.8", "seconds; a quicker restart moves nothing"),
                ("    fork_delay 1", "seconds; a start that fails does not count"),
            ]
        return [(f"vrrp_track_{self.kind} {self.tracker} {{", ""), *body, ("}", ""), ("", "")]

    def _script_lines(self, check: DatabaseCheck, vip: Address) -> list[tuple[str, str]]:
        text = check.shell_text(self.client, str(vip))
        return [
            *((f"# {sentence}", "") for sentence in _describe(check)),
            ("# Add no weight: a replica could then get the address.", ""),
            (f"vrrp_script {self.tracker} {{", ""),
            (f"    script \"/bin/sh -c '{text}'\"", ""),
            (f"    user {check.user}", ""),
            ("    interval 1", "seconds"),
            ("    timeout 5", "seconds; a busy database can be slow"),
            ("    fall 2", "one failure moves nothing"),
            ("}", ""),
            ("", ""),
        ]


def _describe(check: DatabaseCheck) -> Iterator[str]:
    """The comment above the check."""
    yield f"The check asks {check.database} whether it accepts writes on this director."
    failures = f"{Result.CANNOT_ASK}: cannot ask. {Result.DOWN}: down."
    yield f"Exit status {Result.READ_ONLY}: {check.replica_state}. {failures}"
    if not check.needs_answer:
        yield "If it cannot ask, it succeeds only on the director that has the shared address."
        yield "If you change that address, change it in the check too."
    if check.password_file:
        yield f"If it needs a password, the check reads {check.password_file}."


def global_lines(services: Sequence[LocalService]) -> list[tuple[str, str]]:
    """The settings that the scripts of these services need."""
    if all(service.database_check is None for service in services):
        return []
    return [
        ("global_defs {", ""),
        ("    enable_script_security", "root runs no script that other users can change"),
        ("    script_user root", "for scripts that name no user"),
        ("}", ""),
        ("", ""),
    ]


def database_notes(services: Sequence[LocalService], *, preempt: bool) -> Iterator[str]:
    """What an operator must know before a VIP follows a database."""
    if not any(service.program.store is Kind.DATABASE for service in services):
        return
    yield (
        "pyvrrp promotes no database. While the primary is down, clients cannot write until it returns, or until"
        " you or a cluster manager promote a replica. The steps below neither restart nor test the database."
        f" Before you start, read {PAGE}."
    )
    if preempt:
        yield (
            "Preemption can lose writes: a former primary that returns takes the address back before it becomes"
            " a replica. Unless you need preemption, add `nopreempt` to the vrrp_instance in each file."
        )


def _client(check: DatabaseCheck, unit: str) -> str:
    """The client program of this machine, with the options that select the database of the unit."""
    program = next(filter(which, check.clients), check.clients[0])
    if cluster := re.fullmatch(_DEBIAN_CLUSTER, unit):
        return f"{program} --cluster {cluster['version']}/{cluster['name']}"
    return program


def parse_service(text: str) -> LocalService:
    """Find the service with this name on this machine. Raises ValueError."""
    name = text.strip().removesuffix(".service")
    if not re.fullmatch(r"\w[\w.:+-]{0,99}(@[\w.:-]{1,99})?", name, re.ASCII):
        raise ValueError(f"{text!a}: write the name of one service or process, such as haproxy")
    if re.search(r"\.(socket|target|timer|mount|path|slice|scope|device|swap|automount)$", name):
        raise ValueError(f"{name} is not a service: write the name of one, such as haproxy")
    known = name.lower()
    if known in ("pyvrrp", "pyvrrpd", "keepalived"):
        raise ValueError(f"{name} moves the address: write the service that clients use, such as haproxy")
    if known in PROCESSES:
        name = _usual_unit(known)
    unit = _read_unit(name)
    name = unit.get("Id", name).removesuffix(".service")  # `systemctl enable` can refuse an alias
    if (database := _database(name)) is not None:
        return database
    if unit and known not in PROCESSES:
        warnings = (*_unit_warnings(name, unit), *_advice(name))
        is_from_podman = unit.get("SourcePath", "").endswith(_PODMAN_FILES)
        return LocalService(name=name, process=None, warnings=warnings, is_in_container=is_from_podman)
    return _service_by_process(name, known)


def _usual_unit(known: str) -> str:
    if known == "apache":
        return this_distribution().apache
    program = programs.by_name(known)
    if program is programs.SAMBA:  # the unit `samba` is the domain controller
        return "smb" if _read_unit("smb") else "smbd"
    return program.unit or known


def _database(name: str) -> LocalService | None:
    """The service of a database for which there is a check."""
    program = programs.by_name(name)
    if program is programs.PATRONI:
        return _patroni(name, find_unit(name))
    if program is programs.POSTGRES and (manager := find_manager(name)) is not None:
        service = _patroni(manager.unit, manager)
        reason = f"Patroni manages {name} on this machine, so the check asks Patroni."
        return replace(service, warnings=(reason, *service.warnings))
    if (check := BY_DATABASE.get(program.database_check)) is None:
        return None
    client = _client(check, name)
    warnings = tuple(_check_advice(name, check, client))
    return LocalService(name=name, process=None, database_check=check, client=client, warnings=warnings)


def _patroni(name: str, settings: Patroni | None) -> LocalService:
    check = PATRONI if settings is None else replace(PATRONI, port=settings.api_port)
    client = PATRONI_WITH_TLS if settings is not None and settings.has_tls else PATRONI.clients[0]
    warnings = tuple(_patroni_advice(check, settings))
    return LocalService(name=name, process=None, database_check=check, client=client, warnings=warnings)


def _service_by_process(name: str, known: str) -> LocalService:
    """`known`: the name that the user wrote, in lower case."""
    # An instance of a template, such as redis-server@cache, runs the program of the template.
    program = name.partition("@")[0]
    candidates = PROCESSES.get(known) or PROCESSES.get(program) or (program[:_PROCESS_NAME_MAX],)
    names = {pid: processlist.process_name(pid) for pid in processlist.process_ids()}
    running = [process for process in candidates if process.encode() in names.values()]
    installed = [process for process in candidates if which(process) or which(process, path="/usr/sbin")]
    process = [*running, *installed, *candidates][0]
    pids = [pid for pid, found in names.items() if found == process.encode()]
    contained = [pid for pid in pids if is_in_other_container(pid)]
    is_in_container = bool(pids) and contained == pids
    warnings = []
    if not pids:
        warnings.append(_why_not_found(process, known))
    elif contained:
        warnings.append(
            f"The process `{process}` {'runs' if is_in_container else 'also runs'} in a container."
            f" If your service stops, any other `{process}` on this machine keeps the address here."
            f" Track a request instead: {RECIPE}."
        )
    warnings += _advice(name)
    return LocalService(name=name, process=process, warnings=tuple(warnings), is_in_container=is_in_container)


def _why_not_found(process: str, known: str) -> str:
    if sees_only_own_container():
        return (
            f"pyvrrp runs in a container, and cannot see a process `{process}` outside it."
            f" With this file, the director would stay in FAULT. Track a request instead: {RECIPE}."
            " For a process of the host, start the container of pyvrrp with --pid host."
        )
    warning = f"The process `{process}` does not run on this machine now."
    if known in PROCESSES:
        return warning
    if similar := get_close_matches(known, PROCESSES, n=1, cutoff=0.75):
        return f"{warning} Did you mean {similar[0]}?"
    return f"{warning} If `ps -e` shows another name, use that one."


def _read_unit(name: str) -> dict[str, str]:
    """Some properties of a service. Empty if systemd does not run, or has no such unit."""
    command = ["systemctl", "show", "--property=Id,LoadState,Type,SourcePath", f"{name}.service"]
    try:
        done = subprocess.run(command, capture_output=True, text=True, timeout=_SYSTEMCTL_TIMEOUT_SECONDS, check=False)
    except (OSError, subprocess.TimeoutExpired):
        return {}
    unit = dict(re.findall(r"(\w+)=(.*)", done.stdout))
    return unit if unit.get("LoadState") == "loaded" else {}


def _unit_warnings(name: str, unit: dict[str, str]) -> Iterator[str]:
    if unit.get("Type") == "oneshot":
        yield (
            f"{name}.service has Type=oneshot, so it stays active when a program dies."
            " If it starts a daemon, use the name of that process or of its unit."
        )
    if not os.path.exists(_SYSTEM_BUS):
        yield f"To track {name}.service, each director needs the system bus: {this_distribution().advise('dbus')}."
    if find_spec("dbus_fast") is None:
        yield f"To track {name}.service, each director needs the Python package dbus-fast."


def _advice(name: str) -> Iterator[str]:
    if programs.by_name(name).uses_udp:
        yield (
            f"Let {name} listen on the shared address by name. If it listens on all addresses,"
            " its UDP answers can come from the director's own address, and clients drop them."
        )
    if programs.by_name(name).store is Kind.DATABASE:
        yield (
            f"The address can also move to a read-only replica of {name}."
            " To follow the primary, add a vrrp_script without a weight that succeeds only there."
        )


def _check_advice(name: str, check: DatabaseCheck, client: str) -> Iterator[str]:
    yield (
        f"A director also needs {check.database} to accept writes. The user {check.user} asks it each second with"
        f" `{client}`. If that needs a password, doctor says where to write it."
    )
    yield from _missing_for_check(check, client)
    if check in (MARIADB, MYSQL):
        yield "Set read_only in the configuration of each replica. Without it, a replica can get the address."
    if re.search(r"@|_\d+$", name) and not re.fullmatch(_DEBIAN_CLUSTER, name):
        yield (
            f"The check asks the default port or socket. If {name} has another one,"
            f" write the option for it after `{client}` in each file."
        )


def _patroni_advice(check: DatabaseCheck, settings: Patroni | None) -> Iterator[str]:
    yield f"A director must also be the leader of Patroni. The check asks its API on port {check.port} each second."
    if settings is None:
        yield f"If the API has another port, change `port={check.port}` in each file."
    elif settings.needs_certificate:
        yield (
            "The API demands a client certificate (verify_client: required), and without one no director gets the"
            f" address. In each file, {PATRONI_CERTIFICATE}."
        )
    if not which("curl"):
        yield "This machine has no `curl`, and without it no director gets the address. Install it where pyvrrpd runs."


def _missing_for_check(check: DatabaseCheck, client: str) -> Iterator[str]:
    """If the database runs in a container, its client program and its user are only in there."""
    if not any(map(which, check.clients)):
        yield (
            f"This machine has no `{check.clients[0]}`, and without it no director gets the address."
            " Install it where pyvrrpd runs, even if the database runs in a container."
            f" For a container, also write `-h 127.0.0.1` after `{client}` in each file."
        )
    try:
        pwd.getpwnam(check.user)
    except KeyError:
        yield (
            f"This machine has no user {check.user}. On such a director, the daemon ignores the check, so a replica"
            " can get the address. If the database runs in a container, write `user root` in each file,"
            f" and `-h 127.0.0.1 -U {check.user}` after `{client}`."
        )
