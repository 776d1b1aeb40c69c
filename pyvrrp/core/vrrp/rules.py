"""Rules of the election that neither the RFCs nor the configuration decide."""

from __future__ import annotations

from typing import Final

from pyvrrp.data_classes import frozen
from pyvrrp.time_units import MILLISECOND, Micros


@frozen(kw_only=True)
class ElectionRules:
    """All state machines of a router share these rules. The daemon always uses the defaults."""

    min_successor_wait: Micros = 750 * MILLISECOND
    """`pyvrrp failover` waits at least this long for a successor, because the network may be slow."""
    keeps_successor_deadline: bool = True
    """A reload or a new priority does not extend that wait, because nobody has the VIPs meanwhile."""
    repeats_priority_zero: bool = True
    """`pyvrrp failover` advertises priority 0 twice, because the network may lose a packet."""
    listens_after_pause: bool = True
    """A BACKUP whose machine was paused listens for the master before it takes over."""
    drops_hmac_duplicates: bool = True
    """With auth_hmac, a copy of a recent advertisement is dropped, and is not reported as a replay."""
    skips_hold_time: bool = True
    """With track_virtual_servers, a MASTER gets no hold time if it has not served, or was replaced.

    This covers the four cases that `pool_tracker` lists. Such a MASTER returns from a gap with a
    lowered priority, so a third director does not take over early while it hears a serving master.
    """
    answers_returning_master: bool = True
    """With that keyword and nopreempt, a MASTER that can serve advertises once more before it yields."""
    reclaims_after_split_brain: bool = True
    """With that keyword, a director that has yielded to an old second master preempts when it can serve."""
    skips_backoff_after_yielding: bool = True
    """A takeover within one hold time after yielding neither starts the backoff nor waits for it."""
    skips_listening_after_takeover: bool = True
    """Timers that end late just after the takeover of another instance show the work of that takeover, not a pause."""


DEFAULT_RULES: Final = ElectionRules()
