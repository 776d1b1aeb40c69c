"""The trackers that check what `run_unit` starts.

It runs on the MASTER only, so these trackers count only while this director is MASTER, and after the start timeout of
the unit. Afterwards their last results stay. Otherwise, a director on which the unit does not work would take over
again at once.

The same is true of network devices that do not exist, because a unit may make them, such as wg0 or ppp0.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator
from typing import Final, TypeAlias

from pyvrrp.core.vrrp.conditions import TrackerResult, TrackerResults, required_devices
from pyvrrp.model.tracked import Tracker, program_name
from pyvrrp.model.vrrp import VrrpInstance
from pyvrrp.time_units import SECOND, Micros

START_TIME: Final[Micros] = 15 * SECOND
"""The start timeout of a unit, from the time when this director became MASTER. If it does not work on the other
director either, the VIP returns, and the timeout doubles (backoff)."""
_MAX_BACKOFF_STEPS: Final = 8
_WORKS: Final = TrackerResult(True)


Check: TypeAlias = tuple[Tracker, str]
"""Kind and name of a tracker. A device that the instance needs counts as a tracked interface."""


def unit_checks(config: VrrpInstance) -> tuple[Check, ...]:
    """All checks that may count only while the instance is MASTER. Each device that it needs is one of them."""
    named = {tracked.name: None for tracked in config.track_interface if not tracked.reverse} | required_devices(config)
    others = {config.interface, *(vmac.name for vmac in config.vmacs)}
    devices = named.keys() - others if config.runs_unit else ()
    return config.unit_checks + tuple((Tracker.INTERFACE, dev) for dev in sorted(devices))


class UnitChecks:
    """Their results, for one instance."""

    __slots__ = ("_working", "failed_terms", "failures", "starts_until")

    def __init__(self) -> None:
        self.failures: dict[Check, TrackerResult] = {}
        """Those that failed when this director was MASTER last."""
        self.failed_terms = 0
        """How often in a row this director was MASTER, and gave up because of them."""
        self.starts_until: Micros | None = None
        """Until when the unit may start; None if this time is over."""
        self._working: set[Check] = set()
        """Those that have succeeded since this director became MASTER."""

    def forget_except(self, checks: Collection[Check]) -> None:
        for check in self.failures.keys() - set(checks):
            del self.failures[check]

    def begin(self, at: Micros) -> None:
        """This director becomes MASTER."""
        self.starts_until = at + (START_TIME << min(self.failed_terms, _MAX_BACKOFF_STEPS))
        self._working.clear()

    def update(self, at: Micros, checks: Collection[Check], results: TrackerResults) -> list[Check]:
        """Use the present results, while this director is MASTER. Returns the checks that fail."""
        if self.starts_until is not None and at >= self.starts_until:
            self.starts_until = None
        failed = []
        for check in checks:
            if (result := results.get(check)) is None:
                continue
            if result.value:
                self._working.add(check)
                self.failures.pop(check, None)
                self.failed_terms = 0
            elif self.starts_until is None or check in self._working:
                self.failures[check] = result
                failed.append(check)
        return failed

    def describe(self, check: Check) -> str:
        """Why it failed when this director was MASTER last; empty if it did not."""
        result = self.failures.get(check)
        return "" if result is None else result.detail or "failed"

    def replace_in(self, results: TrackerResults, checks: Collection[Check], *, with_failures: bool) -> TrackerResults:
        """The results of all trackers, with those that count for these checks."""
        if not checks:
            return results
        return {**results, **dict.fromkeys(checks, _WORKS), **(self.failures if with_failures else {})}


def describe_unnamed(config: VrrpInstance, results: TrackerResults) -> Iterator[str]:
    """Describe failed trackers that may check a unit but are not named after it, with the fix."""
    units = () if config.options is None else config.options.run_unit
    if not units:
        return
    failed = {tracker for tracker, result in results.items() if not result.value} - {*config.unit_checks}
    for kind, track in config.tracked:
        if kind in (Tracker.SCRIPT, Tracker.PROCESS) and (kind, track.name) in failed and not track.weight:
            fix = f"call it {track.name}_{program_name(units[0])}"
            yield f"if {track.name} checks {units[0]}, which runs on the MASTER only, {fix}"
