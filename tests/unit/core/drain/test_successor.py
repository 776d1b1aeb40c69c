"""With which backup an old master continues after its offer."""

from __future__ import annotations

import pytest

from pyvrrp.core.drain.messages import Message, Phase, Role
from pyvrrp.core.drain.successor import Backups, choose_successor
from pyvrrp.time_units import SECOND

NOW = 60 * SECOND
STATES = {
    # The seconds since its last message, and its last answer.
    "dead": (4, None),
    "slow": (3, None),
    "accepts": (0, Phase.OFFERED),
    "ready": (0, Phase.READY),
    "refuses": (0, Phase.ENDED),
    "accepted and died": (4, Phase.OFFERED),
}
WAITS = None


def backups_with(**states: str) -> Backups:
    backups = Backups()
    for address, state in states.items():
        silence, phase = STATES[state]
        backups.heard_at[address] = NOW - silence * SECOND
        if phase is not None:
            backups.answers[address] = Message(id="0", role=Role.NEW, phase=phase)
    return backups


@pytest.mark.parametrize(
    ("expected", "b", "c", "is_checked", "in_time", "overdue"),
    [
        # The expected successor accepts.
        ("b", "accepts", "accepts", False, "b", "b"),
        ("c", "accepts", "accepts", False, "c", "c"),
        ("b", "accepts", "refuses", False, "b", "b"),
        ("b", "accepts", "dead", False, "b", "b"),
        ("b", "accepts", "slow", False, WAITS, "b"),
        # Another backup replaces it only if it is dead, and has never answered.
        ("b", "dead", "accepts", False, WAITS, "c"),
        ("b", "slow", "accepts", False, WAITS, "b"),
        ("b", "refuses", "accepts", False, "b", "b"),
        ("b", "accepted and died", "accepts", False, "b", "b"),
        ("b", "dead", "refuses", False, WAITS, "b"),
        ("b", "dead", "accepted and died", False, WAITS, "b"),
        ("b", "dead", "dead", False, WAITS, "b"),
        # It is not connected.
        ("d", "accepts", "accepts", False, "d", "d"),
        # It is unknown.
        ("", "accepts", "accepts", False, "b", "b"),
        ("", "refuses", "accepts", False, "c", "c"),
        ("", "dead", "accepts", False, "c", "c"),
        ("", "slow", "accepts", False, WAITS, "c"),
        ("", "dead", "refuses", False, WAITS, "c"),
        ("", "dead", "dead", False, WAITS, "b"),
        # The backups load their rules.
        ("b", "ready", "ready", True, "b", "b"),
        ("b", "ready", "accepts", True, WAITS, "b"),
        ("b", "accepts", "ready", True, WAITS, "b"),
        ("b", "ready", "accepted and died", True, "b", "b"),
        ("b", "ready", "slow", True, "b", "b"),
    ],
)
def test_the_choice(expected: str, b: str, c: str, is_checked: bool, in_time: str | None, overdue: str) -> None:
    def choose(*, is_overdue: bool) -> str | None:
        backups = backups_with(b=b, c=c)
        return choose_successor(backups, expected, NOW, is_checked=is_checked, is_overdue=is_overdue)

    assert choose(is_overdue=False) == in_time
    assert choose(is_overdue=True) == overdue
