from __future__ import annotations

import select
from collections.abc import Iterator

import pytest

from pyvrrp.kernel.timer import Timer, monotonic
from pyvrrp.time_units import MILLISECOND, MINUTE


@pytest.fixture
def timer() -> Iterator[Timer]:
    made = Timer()
    yield made
    made.close()


def expires(timer: Timer, within: int) -> bool:
    """Whether it expires within this number of microseconds."""
    return bool(select.select([timer], [], [], within / 1_000_000)[0])


def test_it_expires_at_its_time_and_not_before(timer: Timer) -> None:
    timer.arm(monotonic() + MINUTE)
    assert not timer.clear()
    at = monotonic() + 20 * MILLISECOND
    timer.arm(at)
    assert expires(timer, MINUTE)
    assert monotonic() >= at
    assert timer.clear()
    assert not expires(timer, 0)


def test_a_time_in_the_past_expires_at_once(timer: Timer) -> None:
    for at in (monotonic() - MINUTE, 0, -5):
        timer.arm(at)
        assert expires(timer, MINUTE)
        timer.clear()


def test_none_stops_the_timer_and_the_last_setting_counts(timer: Timer) -> None:
    timer.arm(monotonic() + 5 * MILLISECOND)
    timer.arm(None)
    assert not expires(timer, 10 * MILLISECOND)
    timer.arm(monotonic() + MINUTE)
    timer.arm(monotonic())
    assert expires(timer, MINUTE)
    timer.arm(monotonic() + MINUTE)
    assert not expires(timer, 0)
