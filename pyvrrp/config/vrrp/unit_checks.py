"""Finds the trackers of what `run_unit` starts. They fail on each director that is not MASTER."""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping
from dataclasses import replace
from typing import Any

from pyvrrp.model.scripts import VrrpScript
from pyvrrp.model.tracked import (
    TRACKER_KINDS,
    Tracker,
    TrackProcess,
    TrackUnit,
    program_name,
    unit_name,
)
from pyvrrp.model.vrrp import SyncGroup, VrrpInstance


def with_unit_checks(
    instances: Iterable[VrrpInstance], groups: Iterable[SyncGroup], defined: Mapping[str, Iterable[Any]]
) -> tuple[VrrpInstance, ...]:
    """Record which trackers check a unit of the instance or its sync group. `defined`: what is tracked, by field of
    `Config`."""
    group_options = {member: group.options for group in groups for member in group.members}
    merged = []
    for instance in instances:
        options = (instance.options, group_options.get(instance.name))
        units = [unit for block_options in options if block_options is not None for unit in block_options.run_unit]
        if units:
            checks = {
                (kind, definition.name)
                for kind in (Tracker.SCRIPT, Tracker.PROCESS, Tracker.UNIT)
                for definition in defined.get(TRACKER_KINDS[kind].definitions, ())
                if any(_checks_unit(definition, unit) for unit in units)
            }
            tracked = ((kind, track.name) for kind, track in instance.tracked if not track.reverse)
            instance = replace(
                instance, unit_checks=tuple(tracker for tracker in tracked if tracker in checks), runs_unit=True
            )
        merged.append(instance)
    return tuple(merged)


def _checks_unit(tracked: VrrpScript | TrackProcess | TrackUnit, unit: str) -> bool:
    """Whether it is the unit, or whether the name or the command of a script or a process contains its name: `wg-quick`
    or `wg0` for wg-quick@wg0.service."""
    if isinstance(tracked, TrackUnit):
        return unit_name(tracked.unit) == unit
    words = tracked.script.words if isinstance(tracked, VrrpScript) else tracked.process
    _, _, parameter = unit.rpartition(".")[0].partition("@")
    names = [program_name(unit), *([parameter] if re.search("[a-z].*[a-z0-9]", parameter) else [])]
    text = " ".join((tracked.name, *words))
    return any(re.search(rf"(?<![^\W_]){re.escape(name)}(?![^\W_])", text) for name in names)
