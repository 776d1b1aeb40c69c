"""Runs units of systemd on the master only (`run_unit`).

The supervisor starts a helper (`program`), and sends it the units that should run. The helper keeps reconciling this
with systemd, so that quick state changes end in the right state.
"""

from __future__ import annotations

import json
from dataclasses import replace
from typing import TYPE_CHECKING, Final

from pyvrrp.core.notes import Kind, Level
from pyvrrp.core.vrrp.snapshot import InstanceSnapshot, VrrpSnapshot
from pyvrrp.data_classes import frozen
from pyvrrp.observe.codec import from_json
from pyvrrp.observe.others import OtherUnit, UnitPhase
from pyvrrp.observe.status import UnitSnapshot
from pyvrrp.supervision.state_follower import StateFollower

if TYPE_CHECKING:
    from pyvrrp.model.config import Config
    from pyvrrp.runtime.log import Log
    from pyvrrp.supervision.events.history import History
    from pyvrrp.supervision.processes.workers import Workers

# ---- Messages between the supervisor and the helper.

RUNS: Final = "runs"
FINISHED: Final = "has finished"
STOPPED: Final = "is stopped"
"""Values of `UnitSnapshot.text`."""
SHOULD_RUN: Final = "should run, but"
"""The beginning of that text after a failure."""


@frozen(kw_only=True)
class DesiredUnit:
    unit: str
    owner: str
    """The instance or sync group with the keyword."""
    state: str
    """Its state."""
    runs: bool | None
    """Whether the unit should run; None: it stays as it is."""


@frozen(kw_only=True)
class DesiredUnits:
    units: tuple[DesiredUnit, ...]


# ---- The supervisor's side.


class UnitsProcess(StateFollower):
    name, kind, snapshot = "units", Kind.UNIT, UnitSnapshot

    def __init__(self, workers: Workers, history: History, log: Log) -> None:
        super().__init__(workers, history, log)
        self._owners: dict[str, tuple[str, bool]] = {}
        """For each unit: the instance or sync group with the keyword, and whether it is a sync group."""
        if (left := workers.left(self.name)) is not None:
            units = from_json(DesiredUnits, json.loads(left), lenient=True).units  # another release may have written it
            self._owners = {desired.unit: (desired.owner, False) for desired in units}
        self._configured: set[str] = set()
        """All instances and sync groups of the configuration."""
        self._states: dict[str, UnitSnapshot] = {}
        self._failures: dict[str, int] = {}
        """For each unit: see `OtherUnit.failures`."""

    @property
    def reports(self) -> dict[str, object]:
        return {"units": tuple(self._states[unit] for unit in self._owners if unit in self._states)}

    def describe(self) -> list[OtherUnit]:
        """Describe the units for the other directors."""
        states = (self._states[unit] for unit in self._owners if unit in self._states)
        return [
            OtherUnit(
                owner=self._owners[state.unit][0],
                unit=state.unit,
                is_well=state.is_well,
                text=state.text,
                phase=state.phase,
                failures=self._failures.get(state.unit, 0),
            )
            for state in states
        ]

    def configure(self, config: Config) -> None:
        """Use this configuration. A unit that is no longer in it stays as it is, unless its instance is gone too."""
        owners = {
            unit: (block.name, is_group)
            for is_group, blocks in ((False, config.vrrp_instances), (True, config.vrrp_sync_groups))
            for block in blocks
            if block.options is not None
            for unit in block.options.run_unit
        }
        self._configured = {block.name for block in config.blocks}
        for unit in self._owners.keys() - owners.keys():
            if self._owners[unit][0] in self._configured:
                self._log(Level.NOTICE, f"{unit} stays as it is: run_unit is no longer in the configuration")
            else:  # no instance follows the other directors any more
                owners[unit] = self._owners[unit]
        self._owners = owners
        self.status_changed()

    def undo(self, desired: DesiredUnits) -> DesiredUnits:
        return DesiredUnits(units=tuple(replace(unit, state="a crash", runs=False) for unit in desired.units))

    def desired(self, vrrp: VrrpSnapshot | None) -> DesiredUnits:
        vrrp = vrrp or VrrpSnapshot()
        instances = {instance.name: instance for instance in vrrp.instances}
        groups = {group.name: group for group in vrrp.sync_groups}
        units = []
        for unit, (owner, is_group) in self._owners.items():
            if owner not in self._configured:
                units.append(DesiredUnit(unit=unit, owner=owner, state="a reload", runs=False))
                continue
            state, runs = "", None
            if is_group and owner in groups:
                state = groups[owner].state
                runs = _should_run(state, [instances[name] for name in groups[owner].members if name in instances])
            elif not is_group and owner in instances:
                state = instances[owner].state
                runs = _should_run(state, [instances[owner]])
            units.append(DesiredUnit(unit=unit, owner=owner, state=state, runs=runs))
        return DesiredUnits(units=tuple(units))

    def reported(self, snapshot: UnitSnapshot) -> None:
        self._states[snapshot.unit] = snapshot
        if snapshot.phase is UnitPhase.FAILED:
            self._failures[snapshot.unit] = self._failures.get(snapshot.unit, 0) + 1
        elif snapshot.phase is UnitPhase.STOPPED:
            self._failures.pop(snapshot.unit, None)


def _should_run(state: str, members: list[InstanceSnapshot]) -> bool | None:
    """Whether the unit of an instance, or of a sync group with these members, should run. None: it stays as it is."""
    present = [address.present for member in members for address in member.addresses]
    if state == "MASTER":
        return True if all(present) else None  # it starts when the addresses are there
    # A new worker keeps the addresses of the one that it replaces, until it is master again or hears another one.
    return None if state in ("INIT", "BACKUP") and any(member.acts_as_master for member in members) else False
