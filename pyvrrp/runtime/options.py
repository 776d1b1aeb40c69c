"""The options of the daemon. `cli.compat` reads them from the command line."""

from __future__ import annotations

import os
from typing import TYPE_CHECKING, Final

from pyvrrp.data_classes import frozen

if TYPE_CHECKING:
    from pyvrrp.model.endpoint import Endpoint

DEFAULT_CONFIG: Final = "/etc/keepalived/keepalived.conf"
FACILITIES: Final = {"user": 1, "daemon": 3, **{f"local{n}": 16 + n for n in range(8)}}
"""The syslog facilities that -S accepts, and their numbers (RFC 3164 §4.1.1)."""


@frozen(kw_only=True)
class Options:
    config_file: str = DEFAULT_CONFIG
    """-f: a path, or a pattern for several files."""
    config_id: str | None = None
    """-i: lines that begin with ``@ID`` count if this is the ID. None: the host name up to the first dot."""
    foreground: bool = False
    """-n."""
    log_console: bool = False
    """-l: log to standard error too (with -n)."""
    log_detail: int = 0
    """-D: 0, 1 or 2."""
    log_facility: str = "daemon"
    """-S."""
    no_syslog: bool = False
    """-G."""
    log_file: str | None = None
    """-g: a file that gets the log too; each worker has one of its own."""
    dump_config: bool = False
    """-d."""
    run_vrrp: bool = True
    """False with -C."""
    run_checkers: bool = True
    """False with -P."""
    run_bfd: bool = True
    """False with -B."""
    pid_file: str | None = None
    """-p. None: keepalived's default."""
    vrrp_pid_file: str | None = None
    """-r."""
    checkers_pid_file: str | None = None
    """-c."""
    bfd_pid_file: str | None = None
    """-b."""
    net_namespace: str | None = None
    """-s. It comes before the keyword net_namespace."""
    snmp: bool = False
    """-x: serve all SNMP tables."""
    snmp_socket: str | None = None
    """-A: socket of snmpd. It overrides the keyword snmp_socket."""
    metrics: Endpoint | None = None
    """--metrics: address on which metrics and the status page are served. It overrides the keyword metrics_address."""
    dont_release_vrrp: bool = False
    """-V: keep VIPs and routes at stop."""
    dont_release_ipvs: bool = False
    """-I: keep the IPVS table at stop."""
    dont_respawn: bool = False
    """-R: stop when a worker ends."""
    ignore_sigint: bool = False
    address_monitoring: bool = False
    """-a: log each address that is added to or removed from an interface."""
    core_dump: bool = False
    """-m: write core files after a crash."""
    core_pattern: str | None = None
    """-M: names of core files, for the whole system."""
    all_include_checks: bool = False
    """-e: all checks of include_check are on."""
    umask: int | None = None
    """-u."""
    all_workers: bool = False
    """--all: start all workers, also those without anything in the configuration."""
    command_line: tuple[str, ...] = ()
    """The command line that ps, pidof and killall find for all processes; empty: the real one. It is set if the daemon
    was started under the name keepalived."""
    record: str | None = None
    """--record: each worker records its events from its start on to this path, with its role as the suffix."""


def in_temporary_directory(name: str) -> str:
    """A path in $TMPDIR if that is an existing directory, else in /tmp."""
    directory = os.environ.get("TMPDIR", "")
    return os.path.join(directory if os.path.isabs(directory) and os.path.isdir(directory) else "/tmp", name)
