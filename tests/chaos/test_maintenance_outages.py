"""The rule that judges the client's attempts."""

from __future__ import annotations

import pytest

from tests.chaos.maintenance.outages import Attempt, Condition, find_outages, must_serve

RUNNING, OFF = Condition("running"), Condition("off", has_proxy=False)
NO_PROXY, MAINTENANCE = Condition("running", has_proxy=False), Condition("running", in_maintenance=True)


@pytest.mark.parametrize(
    ("results", "expected"),
    [("++++", []), ("+---", [(1, 2)]), ("-+-++-+", [(0, 5)]), ("--+++++--", [(0, 1), (7, 1)])],
)
def test_occasional_answers_do_not_end_an_outage(results: str, expected: list[tuple[int, int]]) -> None:
    attempts = (Attempt(at, (RUNNING,), "d1" if result == "+" else None) for at, result in enumerate(results))
    assert [(outage.began, outage.seconds) for outage in find_outages(attempts)] == expected


def test_the_time_begins_again_when_the_situation_changes() -> None:
    attempts = (Attempt(at, (OFF if at < 5 else RUNNING,), None) for at in range(7))
    assert list(find_outages(attempts)) == [(0, 4, (OFF,)), (5, 1, (RUNNING,))]


@pytest.mark.parametrize(
    ("one", "other", "has_weight", "expected"),
    [
        (RUNNING, NO_PROXY, True, True),
        (Condition("restarting"), NO_PROXY, True, True),
        (Condition("stopping"), OFF, False, False),
        (Condition("starting"), OFF, False, False),
        (NO_PROXY, OFF, True, False),
        (MAINTENANCE, OFF, True, True),
        (MAINTENANCE, NO_PROXY, False, True),
        (MAINTENANCE, NO_PROXY, True, False),
    ],
)
def test_when_clients_must_be_served(one: Condition, other: Condition, has_weight: bool, expected: bool) -> None:
    assert must_serve((one, other), has_weight=has_weight) is expected
