"""Rate limit for events: merges frequent ones, so that a flapping interface cannot displace all others."""

from __future__ import annotations

from dataclasses import replace
from typing import Final

from pyvrrp.core.notes import Kind
from pyvrrp.data_classes import frozen, mutable
from pyvrrp.observe.events import (
    Event,
)
from pyvrrp.time_units import MINUTE, SECOND, Micros


@frozen
class Rate:
    """The rate at which events are written one by one."""

    burst: int
    """The burst size."""
    pause: Micros
    """After these, one event is written in this time."""


PER_SUBJECT: Final = Rate(burst=30, pause=10 * MINUTE)
"""For events of the same kind and state of one instance or server, or the same text about the whole daemon."""
PER_KIND: Final = Rate(burst=1500, pause=20 * SECOND)
"""For events of the same kind of all instances or servers together: thousands can report the failure of one switch."""
_SHOWN: Final = 200
"""Maximum number of merged events that are in a file until they are written."""


@mutable
class _Budget:
    rate: Rate
    spent_until: Micros = 0
    """Each event adds one interval to it."""
    merged: Event | None = None
    """The last event that was not written. It represents all of them."""

    def allows(self, at: Micros, *, extra: int = 0) -> bool:
        """Whether an event may be written. `extra`: number of events that are allowed in addition to the rate."""
        return self.spent_until - (self.rate.burst - 1 + extra) * self.rate.pause <= at

    def spend(self, at: Micros) -> None:
        self.spent_until = max(self.spent_until, at) + self.rate.pause


class EventLimit:
    """Decides which events are written at once. `at` is always an instant of CLOCK_MONOTONIC."""

    def __init__(self) -> None:
        self._budgets: dict[tuple[str | None, ...], _Budget] = {}

    def add(self, event: Event, at: Micros) -> Event | None:
        """Return the event if it must be written now. None: it is merged with others, and `due` returns them later."""
        budgets = self._budgets_of(event)
        for budget in budgets:
            if budget.merged is not None or not budget.allows(at):
                budget.merged = event if budget.merged is None else merge(budget.merged, event)
                return None
        for budget in budgets:
            budget.spend(at)
        return event

    def count(self, event: Event, at: Micros) -> None:
        """Count an event that an earlier daemon has written."""
        for budget in self._budgets_of(event):
            budget.spend(at)

    def keep(self, event: Event) -> None:
        """Continue with a merged event of an earlier daemon."""
        self._budgets_of(event)[0].merged = event

    def merged(self) -> list[Event]:
        """The newest merged events that are not written yet, oldest first."""
        found = (budget.merged for budget in self._budgets.values() if budget.merged is not None)
        return sorted(found, key=lambda event: event.at)[-_SHOWN:]

    def _budgets_of(self, event: Event) -> tuple[_Budget, _Budget]:
        kind, state = event.kind, event.state
        subject = event.names[0] if kind == Kind.POOL and event.names else event.subject  # TCP and UDP are two pools
        return (
            self._budgets.setdefault((kind, state, subject or event.text), _Budget(PER_SUBJECT)),
            self._budgets.setdefault((kind, state), _Budget(PER_KIND)),
        )

    def due(self, at: Micros, *, ending: bool = False) -> list[Event]:
        """The merged events that may be written now.

        ending: the daemon ends, and so one more of each source may be written. Not all: it may start repeatedly.
        """
        found = []
        for source, budget in list(self._budgets.items()):
            if budget.merged is not None and budget.allows(at, extra=int(ending)):
                found.append(budget.merged)
                budget.merged = None
                budget.spend(at)
            elif budget.merged is None and budget.spent_until <= at:
                del self._budgets[source]
        return sorted(found, key=lambda event: event.at)


def merge(earlier: Event, event: Event) -> Event:
    return replace(event, times=earlier.times + event.times, since=earlier.since or earlier.at)
