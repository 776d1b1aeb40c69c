from __future__ import annotations

from hypothesis import given
from hypothesis import strategies as st

from pyvrrp.time_units import SECOND
from pyvrrp.tools.simulate.director import Clock


def test_a_fast_clock_gains_its_ppm() -> None:
    clock = Clock(base=5 * SECOND, ppm=100)
    assert clock.local(0) == 5 * SECOND
    assert clock.local(10 * SECOND) == 15 * SECOND + 1000


def test_a_change_of_the_rate_is_continuous() -> None:
    clock = Clock(ppm=-1000)
    before = clock.local(SECOND)
    clock.set_rate(SECOND, 1000)
    assert clock.local(SECOND) == before
    assert clock.ppm == 1000


@given(st.integers(0, 1 << 40), st.integers(-1000, 1000), st.integers(0, 1 << 40))
def test_conversion_to_simulated_time(base: int, ppm: int, local: int) -> None:
    clock = Clock(base=base, ppm=ppm)
    at = clock.world(base + local)
    assert clock.local(at) >= base + local
    assert clock.local(at - 1) < base + local
