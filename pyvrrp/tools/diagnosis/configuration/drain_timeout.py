"""Finds settings with which `drain_timeout` cannot work, or loses writes of a database or a file server."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from pyvrrp.config.language.source import Line
from pyvrrp.errors import ConfigProblem, Severity
from pyvrrp.extensions.failover.drain_timeout.groups import Group, draining_groups, refusal
from pyvrrp.time_units import MINUTE, Micros, format_seconds
from pyvrrp.tools.diagnosis.case import Case

_LONGEST: Final[Micros] = 28 * MINUTE
"""reboot.target has JobTimeoutSec=30min. The rest is for the handover, and for the units that stop afterwards."""


def impossible_drains(case: Case) -> Iterator[ConfigProblem]:
    is_connected = any(instance.options and instance.options.keep_connections for instance in case.instances)
    for group in draining_groups(case.config):
        line = _timeout_line(case, group)
        effect = "a stop breaks the open connections"
        if not is_connected:
            fix = "write `keep_connections` into the instance, on all directors"
            yield case.problem(line, "drain_timeout needs keep_connections", effect, fix)
        if cause := refusal(group):
            yield case.problem(line, f"drain_timeout has no effect: {cause}", effect, "delete this line", minor=True)
        if group.timeout > _LONGEST:
            message = "drain_timeout is too long for a reboot, which systemd forces after 30 minutes"
            effect = "the services that wait for the drain may not stop cleanly"
            yield case.problem(line, message, effect, f"write at most {format_seconds(_LONGEST)}", word=1, minor=True)


def drained_databases(case: Case) -> Iterator[ConfigProblem]:
    """The daemon obeys `drain_timeout` in front of stored data too, because no keyword could allow that for Galera."""
    groups = draining_groups(case.config)
    if not groups:
        return
    from pyvrrp.site.programs import Kind
    from pyvrrp.site.stores import MANUAL, find_signs

    config, host = case.written or case.config, case.host
    signs = find_signs(config, host.listeners, case.programs.read, host.own_addresses, host.ports_in_use(config.vips))
    for group in groups:
        sign = next((signs[name] for name in group.names if name in signs), None)
        if sign is None:
            continue
        message = f"drain_timeout drains a {sign.kind}: {sign.text}"
        effect = "at a stop, clients write on both directors, so writes can be lost"
        severity = Severity.NOTICE
        if sign.is_galera:
            fix = "keep this line only if the database is a node of Galera, as its port 4567 suggests"
        elif sign.is_guess or sign.kind in (Kind.FILE_SERVER, Kind.BROKER):  # these often share their data
            fix = f"keep this line only if no write can be lost: {MANUAL}"
        else:
            fix, severity = f"delete this line on all directors: {MANUAL}", Severity.WARNING
        yield case.problem(_timeout_line(case, group), message, effect, fix, severity, check="drained-database")


def _timeout_line(case: Case, group: Group) -> Line:
    return case.line(max(group.instances, key=lambda instance: instance.drain_timeout or 0), "drain_timeout")
