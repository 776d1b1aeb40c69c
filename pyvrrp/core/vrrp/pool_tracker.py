"""`track_virtual_servers`: lowers the priority of a director that cannot serve, and decides when a backup takes over.

Directors notice the same change at different times. So each change that could move the VIP waits for the hold time:

    health     MASTER                        other states
    lost       lowered after the hold time   lowered at once
    serving    restored at once              restored after the hold time
    unknown    restored at once              unchanged, and no preemption

The hold time protects a master that has the clients. It must not let a director without servers displace that master.
So a MASTER gets none in these cases:

- Its first result is "lost", as after a boot behind a switch port that does not forward yet.
- Its priority was already lowered when it became MASTER.
- It has taken over from a silent master less than a hold time ago. Probably one gap has cut it off from both that
  master and the servers. With its usual priority, it would look like a director that can serve.
- It hears a new second master that can serve. That one has replaced it during a gap in the network.

Two rules apply to a director that has yielded:

- If it has yielded to an old second master, it takes over again as soon as it can serve. That master
  does not hear it, so it has sent no gratuitous ARP, and may receive nothing from the clients.
- For one hold time, a takeover neither starts the backoff nor waits for it. It only corrects the
  election at the end of a gap. An overloaded director needs longer: it must serve for a hold time.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from pyvrrp.core.notes import Kind, Level, Log, Note, log_event
from pyvrrp.core.vrrp.conditions import PriorityPart, effective_priority
from pyvrrp.core.vrrp.rules import ElectionRules
from pyvrrp.core.vrrp.snapshot import Cause, PoolTrackerSnapshot, Transition
from pyvrrp.core.vrrp.timing import LOWEST_PRIORITY
from pyvrrp.model.tracked_pools import CANNOT_SERVE_PRIORITY, KEYWORD, Health, PoolResult
from pyvrrp.model.vrrp import State
from pyvrrp.net import OWNER_PRIORITY, Address
from pyvrrp.time_units import MINUTE, SECOND, Micros, format_seconds

BACKOFF: Final[Micros] = 2 * MINUTE
"""The least time between two takeovers of this director. A fault such as overload moves with the VIP."""
MAX_BACKOFF: Final[Micros] = 64 * MINUTE
_BACKOFF_RESET: Final[Micros] = 60 * MINUTE
"""A takeover this long after the end of a backoff starts with the shortest one again."""
_LOST_ELECTION: Final = frozenset((Cause.PREEMPTED, Cause.LOST_TIE, Cause.GROUP))


class PoolTracker:
    """The state of one instance. `PoolTrackerSnapshot` describes the attributes."""

    __slots__ = (
        "_has_left_fault",
        "_is_new",
        "_old_second_until",
        "_rules",
        "_second_expires_at",
        "_second_new_until",
        "_silent_takeover_at",
        "_yielded_at",
        "backoff",
        "backoff_until",
        "deadline",
        "detail",
        "health",
        "hold",
        "is_lowered",
        "is_taking_over",
        "master_usual_priority",
        "since",
        "yielded_in_split_brain",
    )

    def __init__(self, hold: Micros, rules: ElectionRules) -> None:
        self._rules = rules
        self.hold = hold
        self.adopt(PoolTrackerSnapshot(hold=hold))
        self.deadline: Micros | None = None
        """When `review` must be called."""
        self.is_taking_over = False
        """Whether this BACKUP preempts a master that cannot serve."""
        self._second_expires_at: Micros = 0
        """When a second master is forgotten, unless it advertises again."""
        self._second_new_until: Micros = 0
        """Until when that second master counts as new."""
        self._old_second_until: Micros = 0
        """Until when an old second master counts as present, unless it advertises again."""
        self._yielded_at: Micros | None = None
        """When this BACKUP yielded to another master; None if it is BACKUP for another reason."""
        self._has_left_fault = False
        """Whether the state before the present one was FAULT."""
        self._silent_takeover_at: Micros | None = None
        """When this MASTER took over from a silent one; None if it is MASTER for another reason."""

    def adopt(self, previous: PoolTrackerSnapshot) -> None:
        """Continue with the state of another worker."""
        self.health, self.since, self.detail = previous.health, previous.since or 0, previous.detail
        self.is_lowered, self.master_usual_priority = previous.is_lowered, previous.master_usual_priority
        self.backoff, self.backoff_until = previous.backoff, previous.backoff_until or 0
        self.yielded_in_split_brain = previous.yielded_in_split_brain
        self._is_new = previous.since is None
        """Whether it has no result yet, and does not continue for an earlier MASTER."""

    def catch_up(self, transitions: Sequence[Transition]) -> None:
        """Note the transitions from before this tracker existed. Workers of all releases pass them on."""
        for transition in transitions:
            self._note_transition(transition)

    def continue_as_master(self, at: Micros, listen_time: Micros) -> None:
        """Keep the full hold time for a director that was MASTER before this tracker existed.

        It may have served. A second master that is heard within `listen_time` may have been there for long.
        """
        self._is_new = False
        self._second_expires_at = at + listen_time

    def reloaded(self, at: Micros, transitions: Sequence[Transition], listen_time: Micros, *, is_master: bool) -> None:
        """Handle a reload, which may have added the keyword to a running instance."""
        if not self._is_new:
            return
        self.catch_up(transitions)
        if is_master:
            self.continue_as_master(at, listen_time)

    def snapshot(self) -> PoolTrackerSnapshot:
        return PoolTrackerSnapshot(
            health=self.health,
            since=self.since or None,
            detail=self.detail,
            hold=self.hold,
            is_lowered=self.is_lowered,
            backoff=self.backoff,
            backoff_until=self.backoff_until or None,
            master_usual_priority=self.master_usual_priority,
            yielded_in_split_brain=self.yielded_in_split_brain,
        )

    # The priority.

    def update(self, at: Micros, result: PoolResult, name: str, *, is_master: bool, may_be_cut_off: bool) -> list[Log]:
        """Use a new result. Call `review` afterwards."""
        before, self.health, self.detail = self.health, result.health, result.detail
        if self.health is before:
            return []
        is_unproven = self._is_new or may_be_cut_off
        self._is_new = False
        if self.health is Health.LOST and is_unproven and self._rules.skips_hold_time:
            self.is_lowered = True
        self.since, hold = at, format_seconds(self.hold)
        if self.health is Health.LOST:
            effect = f"; lowering the priority in {hold} s" if is_master and not self.is_lowered else ""
            return [_log(Level.WARNING, name, f"this director cannot serve: {self.detail}{effect}")]
        if self.health is Health.SERVING and (before is Health.LOST or self.is_lowered):
            effect = "" if is_master or self.reclaims_vips else f"; restoring the priority in {hold} s"
            return [_log(Level.NOTICE, name, f"this director can serve again{effect}")]
        return [_log(Level.INFO, name, "waiting for new health checks")] if before is Health.LOST else []

    def may_be_cut_off(self, at: Micros) -> bool:
        """Whether it has taken over for silence so recently that its checks may not show a gap yet."""
        return self._silent_takeover_at is not None and at < self._silent_takeover_at + self.hold

    def review(self, at: Micros, *, is_master: bool) -> None:
        """Decide whether the priority is lowered, after a change of the health or the state, and at `deadline`."""
        is_lost, end = self.health is Health.LOST, self.since + self.hold
        if is_master:
            stays_lowered = self.is_lowered and self._rules.skips_hold_time
            self.is_lowered = is_lost and (stays_lowered or at >= end)
            waits = is_lost and not self.is_lowered
        else:
            is_restored = self.reclaims_vips or self._has_served_for_hold(at)
            self.is_lowered = is_lost or (self.is_lowered and not is_restored)
            waits = self.is_lowered and self.health is Health.SERVING
        self.deadline = end if waits else None

    def _has_served_for_hold(self, at: Micros) -> bool:
        return self.health is Health.SERVING and at >= self.since + self.hold

    def lower(self, parts: tuple[PriorityPart, ...], *, tracker_fails: bool) -> tuple[PriorityPart, ...]:
        """Add the part that lowers the priority. A failed tracker costs one more, so it can still move the VIP."""
        limit = CANNOT_SERVE_PRIORITY - tracker_fails
        if effective_priority(parts) <= limit:
            return parts
        return *parts, (f"{KEYWORD} ({self.detail or 'hold time'})", limit - sum(value for _, value in parts))

    # A second master.

    def second_master_heard(self, at: Micros, theirs: int, listen_time: Micros) -> bool:
        """Note a second master with the lower priority `theirs`. Returns whether it ends the hold time.

        If one fault has caused both a takeover and the loss of our servers, the checks notice it within the hold
        time. An older second master is probably deaf, and must not get the clients. The sender does not matter,
        because several deaf backups advertise in turn.
        """
        if at >= self._second_expires_at:
            self._second_new_until = at + self.hold
        self._second_expires_at = at + self.hold
        if at >= self._second_new_until:
            self._old_second_until = at + listen_time
            return False
        if not self._rules.skips_hold_time or not self._is_in_hold_time:
            return False
        return theirs > CANNOT_SERVE_PRIORITY

    def end_hold_time(self, name: str, other: Address) -> Log | None:
        """Lower the priority now, because the director `other` has taken over. Call `review` afterwards.

        Returns the log line; None if no hold time runs.
        """
        if not self._is_in_hold_time:
            return None
        self.is_lowered = True
        text = f"{other} has taken over, and this director cannot serve: lowering the priority now"
        return _log(Level.NOTICE, name, text)

    @property
    def _is_in_hold_time(self) -> bool:
        return self.health is Health.LOST and not self.is_lowered

    def advertises_before_yielding(self, theirs: int, *, preempts: bool) -> bool:
        """Whether this MASTER advertises once more before it yields to the priority `theirs`.

        With nopreempt, the sender became MASTER because it did not hear us. The same gap may have
        cut off its servers. Our advertisement then ends its hold time.
        """
        if not self._rules.answers_returning_master:
            return False
        ends_failover_test = theirs == OWNER_PRIORITY
        return self.health is Health.SERVING and not preempts and not ends_failover_test

    # Preemption.

    def advert_received(self, at: Micros, theirs: int, ours: int) -> None:
        """Decide whether to take over from a master with priority `theirs`, whatever nopreempt says."""
        if theirs >= CANNOT_SERVE_PRIORITY:
            self.master_usual_priority = theirs if theirs > CANNOT_SERVE_PRIORITY else None
        if self.reclaims_vips and theirs >= ours:
            self.yielded_in_split_brain = False  # it cannot win now, and must not preempt much later
        is_better = theirs <= CANNOT_SERVE_PRIORITY and theirs < ours and self._has_served_for_hold(at)
        self.is_taking_over = is_better and not self.is_in_backoff(at, theirs)

    @property
    def reclaims_vips(self) -> bool:
        """Whether this BACKUP preempts any lower priority, despite nopreempt and preempt_delay."""
        return self.yielded_in_split_brain and self.health is Health.SERVING

    def takes_over_early(self, other_priority: int) -> bool:
        """Whether this BACKUP waits only for the skew time, after an advertisement that it discards.

        `other_priority` is that of a master besides the sender; 0 if there is none.
        """
        if other_priority > CANNOT_SERVE_PRIORITY and self._rules.skips_hold_time:
            return False  # the sender has returned from a gap, and yields to that master
        return self.is_taking_over

    def is_in_backoff(self, at: Micros, theirs: int) -> bool:
        """Whether the backoff delays a takeover from this master. `pyvrrp failover` sets the lowest priority."""
        is_needed = LOWEST_PRIORITY < theirs <= CANNOT_SERVE_PRIORITY and self._has_served_for_hold(at)
        return is_needed and at < self.backoff_until and not self._skips_backoff(at)

    def _skips_backoff(self, at: Micros) -> bool:
        has_just_yielded = self._yielded_at is not None and at < self._yielded_at + self.hold
        return has_just_yielded and self._rules.skips_backoff_after_yielding

    def allows_preemption(self, theirs: int, usual: int) -> bool:
        """Whether the usual preemption may happen. `usual`: our priority without this keyword."""
        if self.health is Health.UNKNOWN:
            return False
        if not LOWEST_PRIORITY < theirs <= CANNOT_SERVE_PRIORITY:
            return True
        # Neither can serve, and a tracker of the master fails. If it failed before, its weight is known.
        return self.is_lowered and usual > (self.master_usual_priority or 0)

    def describe_backoff(self, at: Micros) -> str:
        return f"{KEYWORD}: the master cannot serve, but the backoff ends in {-((at - self.backoff_until) // SECOND)} s"

    # Transitions.

    def state_changed(self, transition: Transition, *, is_master: bool) -> list[Log]:
        """Note a transition. A takeover from a master that cannot serve starts the backoff."""
        at = transition.at
        took_over = self.is_taking_over and is_master
        starts_backoff = took_over and at >= self.backoff_until and not self._skips_backoff(at)
        self.is_taking_over = False
        if is_master:
            self.master_usual_priority = None
        if is_master and self.yielded_in_split_brain:
            self.yielded_in_split_brain = False
            self._second_expires_at = at + self.hold  # that second master must not count as new
        self._note_transition(transition)
        if self._yields_in_split_brain(transition):
            self.yielded_in_split_brain = True
            text = (
                "this director has yielded in a split brain, so clients may not reach the other master;"
                " it will take over again when it can serve, if its priority is higher"
            )
            return [_log(Level.WARNING, transition.instance, text)]
        return self._start_backoff(at, transition.instance) if starts_backoff else []

    def _yields_in_split_brain(self, transition: Transition) -> bool:
        if not self._rules.reclaims_after_split_brain or not _is_yielding(transition):
            return False
        return self.health is Health.LOST and transition.at < self._old_second_until

    def _note_transition(self, transition: Transition) -> None:
        # No master was expected in the first election, or by a master that has found no successor.
        expected_a_master = transition.silence is not None or self._has_left_fault
        is_silent_takeover = transition.cause is Cause.MASTER_DOWN and expected_a_master
        self._silent_takeover_at = transition.at if is_silent_takeover else None
        self._has_left_fault = transition.cause is Cause.RECOVERED
        self._yielded_at = transition.at if _is_yielding(transition) else None

    def _start_backoff(self, at: Micros, name: str) -> list[Log]:
        is_repeated = self.backoff and at < self.backoff_until + _BACKOFF_RESET
        self.backoff = min(2 * self.backoff, MAX_BACKOFF) if is_repeated else BACKOFF
        self.backoff_until = at + self.backoff
        text = f"backoff: this director will not take over for this reason again for {self.backoff // MINUTE} minutes"
        return [_log(Level.INFO, name, text)]


def _is_yielding(transition: Transition) -> bool:
    """Whether a MASTER has become BACKUP, because it or its sync group has lost an election."""
    steps_down = transition.old == State.MASTER.name and transition.new == State.BACKUP.name
    return steps_down and transition.cause in _LOST_ELECTION


def _log(level: Level, instance: str, text: str) -> Log:
    return log_event(level, Note(kind=Kind.TRACKER, subject=instance, text=f"{KEYWORD}: {text}"))
