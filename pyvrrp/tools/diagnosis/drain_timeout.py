"""Finds settings with which `drain_timeout` cannot work."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from pyvrrp.daemon.drain_timeout.groups import draining_groups, refusal
from pyvrrp.errors import ConfigProblem
from pyvrrp.tools.diagnosis.case import Case
from pyvrrp.units import MINUTE, Micros, format_seconds

_LONGEST: Final[Micros] = 28 * MINUTE
"""reboot.target has JobTimeoutSec=30min. The rest is for the handover, and for the units that stop afterwards."""


def impossible_drains(case: Case) -> Iterator[ConfigProblem]:
    is_connected = any(instance.options and instance.options.keep_connections for instance in case.instances)
    for group in draining_groups(case.config):
        line = case.line(max(group.instances, key=lambda instance: instance.drain_timeout or 0), "drain_timeout")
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
