"""Says why `pyvrrp restart` must wait."""

from __future__ import annotations

from collections.abc import Iterable

from pyvrrp.core.drain.messages import describe_count
from pyvrrp.observe.status import DrainSnapshot
from pyvrrp.time_units import SECOND, Instant, format_age


def endangered_drains(drains: Iterable[DrainSnapshot]) -> list[DrainSnapshot]:
    """Return the drains that a restart would break."""
    return [drain for drain in drains if drain.result is None and (drain.connections or drain.began is None)]


def restart_obstacle(drains: Iterable[DrainSnapshot], now: Instant) -> str:
    """Describe the drain that a restart would break; empty if there is none."""
    running = endangered_drains(drains)
    if not running:
        return ""
    left = max(SECOND, *(drain.duration - (0 if drain.began is None else now - drain.began) for drain in running))
    drain = running[0]
    harm = f", and break {describe_count(drain.connections)} of {drain.old_master}" if drain.connections else ""
    advice = f"Try again after the drain, which ends within {format_age(left)}"
    return f"a restart would end the drain of {drain.name}{harm}. {advice}"
