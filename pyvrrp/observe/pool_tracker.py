"""Describes the state of `track_virtual_servers` for `pyvrrp show` and for refused commands."""

from __future__ import annotations

from shlex import quote

from pyvrrp.core.vrrp.snapshot import InstanceSnapshot, PoolTrackerSnapshot
from pyvrrp.model.tracked_pools import CANNOT_SERVE_PRIORITY, KEYWORD, Health
from pyvrrp.time_units import SECOND, Instant, format_age


def means_cannot_serve(priority: int | None) -> bool:
    """Whether this priority of another director says that it cannot serve. 1 has other causes too."""
    return priority in (CANNOT_SERVE_PRIORITY - 1, CANNOT_SERVE_PRIORITY)


def is_ready(pools: PoolTrackerSnapshot) -> bool:
    """Whether this director can serve, and takes part in elections with its usual priority."""
    return pools.health is Health.SERVING and not pools.is_lowered


def is_in_backoff(pools: PoolTrackerSnapshot, taken: Instant) -> bool:
    return taken < (pools.backoff_until or 0)


def describe_pools(pools: PoolTrackerSnapshot, taken: Instant) -> str:
    """``track_virtual_servers: can serve; the backoff ends in 1m20s``."""
    hold = _time_until((pools.since or 0) + pools.hold, taken)
    if pools.health is Health.UNKNOWN:
        text = "waiting for health checks; no preemption until then"
    elif pools.health is Health.LOST:
        text = f"cannot serve: {pools.detail}" + ("" if pools.is_lowered else f"; lowering the priority in {hold}")
    else:
        text = "can serve" + (f"; restoring the priority in {hold}" if pools.is_lowered else "")
    if pools.yielded_in_split_brain:
        text += "; it has yielded in a split brain, and preempts when it can serve"
    if is_in_backoff(pools, taken):
        text += f"; the backoff ends in {_time_until(pools.backoff_until or 0, taken)}"
    return f"{KEYWORD}: {text}"


def describe_takeover(backup: InstanceSnapshot, taken: Instant) -> str:
    """When a backup takes over from a master that cannot serve, as further sentences; empty if it does not wait."""
    pools = backup.track_virtual_servers
    if pools is None or pools.health is not Health.SERVING or backup.gives_way:
        return ""
    if not is_in_backoff(pools, taken):
        return f" This machine takes over after the hold time of {format_age(pools.hold)}."
    text = f" This machine takes over when its backoff ends, in {_time_until(pools.backoff_until or 0, taken)}."
    return f"{text} To do it now, run on the master: pyvrrp failover {quote(backup.sync_group or backup.name)}."


def _time_until(end: Instant, taken: Instant) -> str:
    return format_age(max(SECOND, end - taken))
