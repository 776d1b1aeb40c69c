"""Marks the instances that are in FAULT only because this machine has a healthy database replica.

Only the checks of `pyvrrp init` (`tools.database_checks`) can tell that. Another script may fail for any reason.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable, Iterator
from dataclasses import replace
from typing import Final

from pyvrrp.core.vrrp.snapshot import Cause, InstanceSnapshot, TrackerSnapshot
from pyvrrp.model.scripts import VrrpScript
from pyvrrp.model.tracked import Tracker

_READ_ONLY: Final = 1
"""The exit status for a database that runs, and refuses writes."""
_REPLICA: Final = r"(PostgreSQL|Redis|Valkey|MariaDB|MySQL|Patroni) is (?:read-only|not the leader)"
_AMBIGUOUS: Final = ("MariaDB", "MySQL", "Patroni")
"""Without the message below, their checks say the same of a broken node of Galera, or of a stopped PostgreSQL."""
_NOT_READY: Final = " is not ready; exit "


def find_replica_checks(scripts: Iterable[VrrpScript], results: Iterable[TrackerSnapshot]) -> set[str]:
    """Return the names of the scripts whose last run has found a replica."""
    failed = (result for result in results if result.kind == Tracker.SCRIPT and result.exit_status == _READ_ONLY)
    lines = {result.name: result.stderr for result in failed}
    return {script.name for script in scripts if script.name in lines and _shows_replica(script, lines[script.name])}


def _shows_replica(script: VrrpScript, line: str) -> bool:
    text = " ".join(script.script.words)
    found = re.fullmatch(_REPLICA, line)
    if found is None or f"echo {line}; exit {_READ_ONLY};;" not in text:
        return False
    return found[1] not in _AMBIGUOUS or _NOT_READY in text


def mark_replicas(instances: Iterable[InstanceSnapshot], checks: Collection[str]) -> Iterator[InstanceSnapshot]:
    """Fill `replica_checks`. A sync group can take over only as a whole."""
    listed = list(instances)
    found: dict[str, set[str]] = {}
    unfit: set[str] = set()
    for instance in listed:
        group, failed = instance.sync_group or instance.name, instance.failed_trackers
        names = {tracker.name for tracker in failed if tracker.kind == Tracker.SCRIPT and tracker.name in checks}
        found.setdefault(group, set()).update(names)
        has_other_fault = not {*instance.fault_causes} <= {Cause.TRACKED_SCRIPT, Cause.GROUP}
        if instance.state != "FAULT" or has_other_fault or len(names) < len(failed) or instance.failover == "forced":
            unfit.add(group)
    for instance in listed:
        group = instance.sync_group or instance.name
        yield instance if group in unfit else replace(instance, replica_checks=tuple(sorted(found[group])))
