"""Chooses the backup with which an old master continues after its offer.

The VRRP election decides which backup takes over, and open connections survive only if that one has
accepted the offer. So the old master waits for each backup that seems to run. But a dead backup
must not prevent the drain.

The *expected* successor is first in line, according to the status that the backups have reported.
Its address is empty if it is unknown.
"""

from __future__ import annotations

from dataclasses import field
from typing import Final

from pyvrrp.core.drain.messages import Message, Phase
from pyvrrp.data_classes import frozen
from pyvrrp.time_units import SECOND, Micros

_BACKUP_TIMEOUT: Final[Micros] = 4 * SECOND
"""A backup that is silent for this long counts as dead, although it may still seem connected."""


@frozen
class Backups:
    """What the old master knows about its backups, by their addresses."""

    heard_at: dict[str, Micros] = field(default_factory=dict)
    """When each backup was last heard, or got the offer."""
    answers: dict[str, Message] = field(default_factory=dict)
    """The last answer of each backup, in the order of their first answers."""


def choose_successor(backups: Backups, expected: str, at: Micros, *, is_checked: bool, is_overdue: bool) -> str | None:
    """Return the backup whose answer decides about the drain; None while the old master must wait.

    If that backup has refused or has not answered, the drain is not possible.

    `is_checked`: the old master has told the backups to load their rules.
    `is_overdue`: the time for answers is over.
    """
    if not is_overdue:
        for address in _awaited(backups, expected, at):
            if _owes_answer(backups.answers.get(address), is_checked=is_checked):
                return None
    willing = _willing(backups, at)
    if not expected:
        # If none is willing, a refusal tells the operator more than silence does.
        candidates = willing or list(backups.answers) or sorted(backups.heard_at)
        return candidates[0]
    is_dead = _has_not_answered(backups, expected) and expected not in _alive(backups, at)
    if is_overdue and is_dead and willing:
        return willing[0]
    return expected


def has_substitute(backups: Backups, expected: str, at: Micros) -> bool:
    """Whether the expected successor has not answered, and another backup has accepted the offer."""
    return _has_not_answered(backups, expected) and bool(_willing(backups, at))


def _awaited(backups: Backups, expected: str, at: Micros) -> set[str]:
    """Return the backups for which the old master waits, until the time for answers is over."""
    if _has_not_answered(backups, expected):
        return set(backups.heard_at)  # if it is only slow, it still wins the election
    if not _willing(backups, at):
        return set(backups.heard_at)  # only a late answer can make the drain possible
    return _alive(backups, at)


def _owes_answer(answer: Message | None, *, is_checked: bool) -> bool:
    """A backup answers twice: when it has sent its probes, and when it has loaded its rules."""
    if is_checked:  # the old master does not wait again for one that has missed the first answer
        return answer is not None and answer.phase is Phase.OFFERED
    return answer is None


def _has_not_answered(backups: Backups, address: str) -> bool:
    return address in backups.heard_at and address not in backups.answers


def _alive(backups: Backups, at: Micros) -> set[str]:
    return {address for address, heard in backups.heard_at.items() if at - heard < _BACKUP_TIMEOUT}


def _willing(backups: Backups, at: Micros) -> list[str]:
    """Return the backups that have accepted the offer and are alive, the quickest one first."""
    alive = _alive(backups, at)
    willing = []
    for address, answer in backups.answers.items():
        if address in alive and answer.phase is not Phase.ENDED:
            willing.append(address)
    return willing
