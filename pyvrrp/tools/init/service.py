"""``pyvrrp init --service``: chooses the tracker for a service that runs on each director, and says what it needs.

A well-known service is tracked by its process. That works with and without systemd, and also if its unit only starts
other units, as postgresql.service does on Debian. Any other service is tracked by its unit if systemd has one, because
its process can have any name.
"""

from __future__ import annotations

import os
import re
import subprocess
from collections.abc import Iterator
from dataclasses import dataclass
from difflib import get_close_matches
from importlib.util import find_spec
from shutil import which
from typing import Final

from pyvrrp.kernel import processlist
from pyvrrp.kernel.process_namespaces import is_in_other_container, sees_only_own_container
from pyvrrp.tools.diagnosis.tracked_containers import RECIPE
from pyvrrp.tools.distribution import this_distribution

_PROXIES: Final = {
    **{name: (name,) for name in ("haproxy", "nginx", "caddy", "traefik", "envoy", "squid", "pgbouncer", "proxysql")},
    **dict.fromkeys(("apache", "apache2"), ("apache2", "httpd")),
    "httpd": ("httpd", "apache2"),
    "openresty": ("nginx", "openresty"),
    "varnish": ("varnishd",),
    "postfix": ("master",),
}
_UDP_SERVERS: Final = {
    **{name: (name,) for name in ("unbound", "dnsmasq", "dnsdist", "coredns", "kresd", "openvpn", "freeradius")},
    **dict.fromkeys(("bind", "bind9", "named"), ("named",)),
    **dict.fromkeys(("pdns", "powerdns"), ("pdns_server",)),
    **dict.fromkeys(("pihole", "pihole-ftl"), ("pihole-FTL",)),
    "pdns-recursor": ("pdns_recursor",),
    "knot": ("knotd",),
    "knot-resolver": ("kresd",),
}
_DATABASES: Final = {
    **dict.fromkeys(("postgres", "postgresql"), ("postgres", "postmaster")),
    **dict.fromkeys(("mysql", "mysqld"), ("mysqld", "mariadbd")),
    **dict.fromkeys(("redis", "redis-server"), ("redis-server",)),
    **dict.fromkeys(("valkey", "valkey-server"), ("valkey-server",)),
    **dict.fromkeys(("mongod", "mongodb"), ("mongod",)),
    "mariadb": ("mariadbd", "mysqld"),
}
PROCESSES: Final[dict[str, tuple[str, ...]]] = _PROXIES | _UDP_SERVERS | _DATABASES
"""The names that the process of a well-known service can have, the most common one first."""
_UNITS: Final = {
    "bind": "named",
    "bind9": "named",
    "pihole": "pihole-FTL",
    "pihole-ftl": "pihole-FTL",
    "postgres": "postgresql",
    "powerdns": "pdns",
}
"""The usual unit of a service that has several names."""
_PROCESS_NAME_MAX: Final = 15
"""The kernel truncates a process name to this many bytes."""
_PODMAN_FILES: Final = (".container", ".kube", ".pod")
"""Podman generates units from such files (Quadlet). A generated unit cannot be enabled."""
_SYSTEM_BUS: Final = "/run/dbus/system_bus_socket"
_SYSTEMCTL_TIMEOUT_SECONDS: Final = 10


@dataclass(frozen=True, slots=True, kw_only=True)
class LocalService:
    """A service on each director. The VIP is only on a director where it runs."""

    name: str
    """Its name for `systemctl` and `service`."""
    process: str | None
    """The tracked process. None: the unit is tracked."""
    warnings: tuple[str, ...] = ()
    is_in_container: bool = False
    """A container engine runs it, so `systemctl enable` would fail, or start a second copy."""

    @property
    def kind(self) -> str:
        return "unit" if self.process is None else "process"

    @property
    def tracker(self) -> str:
        """The name of the block. It stands alone on a line, where `include` would be a directive."""
        return f"chk_{self.name}" if self.name.startswith("include") else self.name

    def lines(self) -> list[tuple[str, str]]:
        """The block that defines the tracker: each line with its comment."""
        body = [(f"    unit {self.name}.service", "a reload or a quick restart moves nothing")]
        if self.process is not None:
            body = [
                (f"    process {self.process}", "as `ps -e` shows it"),
                ("    terminate_delay 0.8", "seconds; a quicker restart moves nothing"),
                ("    fork_delay 1", "seconds; a start that fails does not count"),
            ]
        return [(f"vrrp_track_{self.kind} {self.tracker} {{", ""), *body, ("}", ""), ("", "")]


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
        name = this_distribution().apache if known == "apache" else _UNITS.get(known, known)
    unit = _read_unit(name)
    name = unit.get("Id", name).removesuffix(".service")  # `systemctl enable` can refuse an alias
    if unit and known not in PROCESSES:
        warnings = (*_unit_warnings(name, unit), *_advice(name))
        is_from_podman = unit.get("SourcePath", "").endswith(_PODMAN_FILES)
        return LocalService(name=name, process=None, warnings=warnings, is_in_container=is_from_podman)
    return _service_by_process(name, known)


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
    family = re.sub(r"@.*|-[\d.]+$", "", name.lower())  # such as postgresql@15-main and postgresql-15
    if family in _UDP_SERVERS:
        yield (
            f"Let {name} listen on the shared address by name. If it listens on all addresses,"
            " its UDP answers can come from the director's own address, and clients drop them."
        )
    if family in _DATABASES:
        yield (
            f"The address can also move to a read-only replica of {name}: pyvrrp promotes no database."
            " To follow the primary, add a vrrp_script that succeeds only there."
        )
