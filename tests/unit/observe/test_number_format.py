from __future__ import annotations

from dataclasses import replace
from functools import reduce

import pytest
from hypothesis import given
from hypothesis import strategies as st

from pyvrrp.core.lvs.snapshot import Traffic
from pyvrrp.observe.layout import Rates, short_number
from pyvrrp.observe.status import Status
from pyvrrp.time_units import SECOND
from tests.unit.observe.helpers.example_status import EXAMPLE_STATUS, NOW


@pytest.mark.parametrize(
    ("number", "text"),
    [
        (0, "0"),
        (7, "7"),
        (0.04, "0.0"),
        (0.5, "0.5"),
        (9.96, "10.0"),
        (12.5, "12"),
        (99_999, "99999"),
        (99_999.6, "100K"),
        (100_000, "100K"),
        (999_499, "999K"),
        (999_500, "1.00M"),
        (1_234_567, "1.23M"),
        (12_345_678, "12.3M"),
        (123_456_789, "123M"),
        (1_234_567_890, "1.23G"),
        (2**64 - 1, "18.4E"),
    ],
)
def test_short_numbers(number: float, text: str) -> None:
    assert short_number(number) == text


@given(st.one_of(st.integers(0, 2**64 - 1), st.floats(0, 2.0**64)))
def test_numbers_have_at_most_five_characters(number: float) -> None:
    assert len(short_number(number)) <= 5


def status_at(at: int, pid: int = 1, traffic: Traffic | None = None) -> Status:
    assert EXAMPLE_STATUS.lvs is not None
    service = EXAMPLE_STATUS.lvs.virtual_servers[0]
    service = replace(service, traffic=traffic, real_servers=(replace(service.real_servers[0], traffic=traffic),))
    lvs = replace(EXAMPLE_STATUS.lvs, virtual_servers=(service,))
    return replace(EXAMPLE_STATUS, taken=NOW + at, daemon=replace(EXAMPLE_STATUS.daemon, pid=pid), lvs=lvs)


NAME, SERVER = "[192.0.2.10]:tcp:15000", "10.71.12.69:15000"
BEFORE = Traffic(connections=10, in_packets=20, out_packets=30, in_bytes=40, out_bytes=50)
AFTER = Traffic(connections=12, in_packets=24, out_packets=36, in_bytes=1040, out_bytes=50)


def rates_of(*statuses: Status) -> Rates:
    return reduce(lambda rates, status: Rates(status, rates), statuses, None)


@pytest.mark.parametrize("server", [None, SERVER])
def test_rates_between_two_statuses(server: str | None) -> None:
    rates = rates_of(status_at(0, traffic=BEFORE), status_at(20 * SECOND, traffic=AFTER))
    assert rates.of(NAME, server) == pytest.approx((0.1, 0.2, 0.3, 50.0, 0.0))


def test_no_rate_without_an_earlier_value() -> None:
    later = status_at(4 * SECOND, traffic=AFTER)
    assert rates_of(later).of(NAME) is None
    assert rates_of(status_at(0), later).of(NAME) is None
    assert rates_of(status_at(0, traffic=BEFORE), later).of(NAME, "192.0.2.99:1") is None
    assert rates_of(status_at(0, traffic=BEFORE), status_at(4 * SECOND)).of(NAME) is None


def test_no_rate_after_a_reset_or_within_two_updates_of_the_kernel() -> None:
    earlier = status_at(0, traffic=BEFORE)
    assert rates_of(earlier, status_at(4 * SECOND, pid=2, traffic=AFTER)).of(NAME) is None
    assert rates_of(earlier, status_at(3 * SECOND, traffic=AFTER)).of(NAME) is None
    reset = status_at(4 * SECOND, traffic=Traffic())
    assert rates_of(earlier, reset).of(NAME) is None
    assert rates_of(earlier, reset, status_at(8 * SECOND, traffic=AFTER)).of(NAME)[0] == pytest.approx(3)


def watch(every: float, per_second: float, period: float, *, until: float = 1000) -> dict[float, float | None]:
    """The rate of new connections at each update. The kernel counts every `period` seconds; clients come `until`."""
    rates, shown = None, {}
    for number in range(round(60 / every)):
        now = number * every + 0.3
        counted = Traffic(connections=2**60 + int(per_second * min(until, now // period * period)))
        rates = Rates(status_at(round(now * SECOND), traffic=counted), rates)
        shown[number * every] = (rates.of(NAME) or [None])[0]
    return shown


@pytest.mark.parametrize("period", [2, 2.048])
@pytest.mark.parametrize("every", [0.25, 1, 1.5, 2, 3, 5, 7, 15])
def test_rates_are_steady_although_the_kernel_counts_every_two_seconds(every: float, period: float) -> None:
    """Before Linux 6.2, the period is a little longer. Then one update is sometimes missing in the window."""
    shown = watch(every, 10, period)
    tolerance = 0.3 if (every, period) == (2, 2.048) else 0.2
    assert all(rate == pytest.approx(10, rel=tolerance) for at, rate in shown.items() if at >= 10)
    assert all(rate == pytest.approx(10, rel=0.3) for at, rate in shown.items() if at >= 4)
    if (every, period) == (1, 2):
        assert {round(rate, 6) for at, rate in shown.items() if at >= 10} == {10}


def test_a_rate_below_one_is_not_zero() -> None:
    assert all(rate == pytest.approx(0.3, abs=0.1) for at, rate in watch(1, 0.3, 2).items() if at >= 10)


@pytest.mark.parametrize("every", [0.25, 1, 2])
def test_rates_are_zero_soon_after_the_last_client(every: float) -> None:
    assert {short_number(rate) for at, rate in watch(every, 5000, 2, until=30).items() if at >= 41} == {
        short_number(0.0)
    }
