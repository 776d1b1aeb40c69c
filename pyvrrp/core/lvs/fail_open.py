"""`fail_open`: chooses the real servers that get connections while all of them are down.

If all checks fail, the check itself is often at fault. The servers of the best rank are then used.
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import field
from enum import IntEnum
from typing import Final

from pyvrrp.core.lvs.check_schedule import CheckSchedule
from pyvrrp.core.lvs.real_server import RealServerState
from pyvrrp.core.lvs.tracked_checks import TrackedBfdCheck
from pyvrrp.core.notes import Kind, Level, Log, Note
from pyvrrp.data_classes import mutable
from pyvrrp.model.endpoint import Endpoint
from pyvrrp.model.lvs import ServiceKey


class Rank(IntEnum):
    UP = 0
    UNCHECKED = 1
    """It is down only because it has no result yet."""
    ANSWERS = 2
    """It is down, but it answers all its checks."""
    ANSWERS_SOME = 3
    SILENT = 4
    """It answers no check, or its FILE_CHECK or BFD_CHECK fails."""
    UNUSABLE = 5
    """It is down, and it is drained or has weight 0."""


_USABLE: Final = (Rank.ANSWERS, Rank.ANSWERS_SOME, Rank.SILENT)


def _answers(checker: CheckSchedule) -> bool:
    return checker.up or checker.wrong_answer or checker.last_error is None


def _rank(server: RealServerState) -> Rank:
    if server.alive:
        return Rank.UP
    tracked_fails = any(not tracked.up and tracked.snapshot().checked for tracked in server.tracked_checks)
    checked = [checker for checker in server.checkers if checker.checked]
    if not tracked_fails and not any(checker.has_failed for checker in checked):
        return Rank.UNCHECKED
    if not server.shown_weight:
        return Rank.UNUSABLE
    answers = [_answers(checker) for checker in checked]
    if tracked_fails or not any(answers):
        return Rank.SILENT
    return Rank.ANSWERS if all(answers) else Rank.ANSWERS_SOME


@mutable(eq=False)
class FailOpen:
    """The state of one virtual server. Without `fail_open`, it has no servers."""

    ranks: dict[Endpoint, Rank] = field(default_factory=dict)
    counts: list[int] = field(default_factory=list)
    """The number of servers of each rank. Kept up to date, because pools can be large."""
    all_down: bool = False
    """All servers have failed their checks. A new server without a result does not end this."""
    used: Rank | None = None
    """The rank of the servers that get connections; None if the virtual server does not fail open."""

    @property
    def is_active(self) -> bool:
        return self.used is not None

    def uses(self, endpoint: Endpoint) -> bool:
        return self.used is not None and self.ranks.get(endpoint) is self.used

    def silent_checks(self, servers: Iterable[RealServerState]) -> frozenset[str]:
        """How the checks of the servers in use fail, if none of them gets an answer. Otherwise the result is empty."""
        if self.used is not Rank.SILENT:
            return frozenset()
        errors: set[str] = set()
        for server in servers:
            if not self.uses(server.endpoint):
                continue
            checked = [checker for checker in server.checkers if checker.checked]
            sessions = [tracked.session_up for tracked in server.tracked_checks if isinstance(tracked, TrackedBfdCheck)]
            if any(map(_answers, checked)) or any(sessions) or not (checked or sessions):  # a file asks no server
                return frozenset()
            errors.update(checker.last_error or "" for checker in checked)
            errors.update("BFD" for _ in sessions)
        return frozenset(errors)

    def reset(self, servers: Iterable[RealServerState]) -> None:
        """Rank all servers."""
        self.ranks = {server.endpoint: _rank(server) for server in servers}
        if self.ranks:
            self.counts = [list(self.ranks.values()).count(rank) for rank in Rank]
            self._choose()
        else:
            self.counts, self.all_down, self.used = [], False, None

    def update(self, server: RealServerState) -> Iterable[Endpoint]:
        """Rank one server after a result. Returns the servers whose entries in the pool may change."""
        before, rank = self.ranks[server.endpoint], _rank(server)
        if rank is before:
            return ()
        self.ranks[server.endpoint] = rank
        self.counts[before] -= 1
        self.counts[rank] += 1
        choice = self.all_down, self.used
        self._choose()
        if choice != (self.all_down, self.used):
            return self.ranks
        return (server.endpoint,) if self.used in (before, rank) else ()

    def _choose(self) -> None:
        self.all_down = not self.counts[Rank.UP] and (self.all_down or not self.counts[Rank.UNCHECKED])
        self.used = next((rank for rank in _USABLE if self.counts[rank]), None) if self.all_down else None

    @property
    def description(self) -> str:
        """What it does now; empty if it is not active."""
        if self.used is None:
            return ""
        which = "" if self.used is Rank.SILENT else ": those that answer"
        return f"all real servers are down, so fail_open uses {self.counts[self.used]} of {len(self.ranks)}{which}"

    def log(self, key: ServiceKey, before: str) -> list[Log]:
        """A log line, if the description is no longer `before`."""
        if self.description == before:
            return []
        text, subject = self.description or "fail_open has ended", str(key.endpoint or key)
        note = Note(kind=Kind.QUORUM, subject=subject, text=text, names=(str(key),))
        return [Log(Level.WARNING if self.is_active else Level.NOTICE, f"VS {key}: {text}", note)]
