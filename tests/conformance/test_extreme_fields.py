"""Advertisements whose fields hold extreme values must not move a virtual address."""

from __future__ import annotations

import pytest

from tests.conformance.helpers.play import SimulatedDirector, director, instance

MASTER, OTHER = "192.0.2.2", "192.0.2.3"


def backup(**changes: object) -> SimulatedDirector:
    """BACKUP to a master with priority 200."""
    d = director(instance(version=3, **changes))
    d.start()
    d.receive(1, 200, version=3)
    return d


def test_an_interval_of_0_is_refused() -> None:
    d = backup()
    for second in (1.2, 1.4, 1.6, 1.8):
        assert d.receive(second, 200, version=3, interval=0) == []
    assert d.run(4.5) == []
    view = d.view()
    assert view.master_advert_int == 1_000_000
    assert view.stats.advert_interval_err == 4
    assert view.last_reject is not None
    assert view.last_reject.startswith("advertisement interval is 0")


def test_a_master_refuses_an_interval_of_0() -> None:
    d = director(instance(version=3))
    d.start()
    d.run(5)
    assert d.receive(5, 200, version=3, interval=0) == []
    assert d.state() == "MASTER"


def test_priority_0_of_another_director_than_the_master() -> None:
    """Priority 0 of a third director does not concern the master."""
    d = backup()
    for second in range(2, 8):
        assert d.receive(second, 0, OTHER, version=3) == []
        assert d.run(second + 0.9) == []
        d.receive(second + 0.9, 200, version=3)
    assert d.view().master_address == MASTER
    assert d.view().stats.pri_zero_rcvd == 6
    d.receive(8, 0, version=3)
    assert "MASTER" in d.run(8.9)[1], "priority 0 of the master counts"


@pytest.mark.parametrize("addresses", [(), tuple(f"192.0.2.{number}" for number in range(1, 256))])
def test_no_address_and_255_addresses(addresses: tuple[str, ...]) -> None:
    """The difference is counted and logged, and the advertisement is accepted."""
    d = backup()
    for second in range(2, 9):
        assert d.receive(second, 200, version=3, addresses=addresses) == []
        assert d.run(second + 0.9) == []
    assert d.view().stats.addr_list_err == 7


@pytest.mark.parametrize("interval", [0.01, 40.95])
def test_the_interval_of_the_master_counts(interval: float) -> None:
    d = backup()
    d.receive(2, 200, version=3, interval=interval)
    assert d.view().master_advert_int == interval * 1_000_000
    assert d.run(2 + 3 * interval) == []
    assert d.run(2 + 4 * interval)[0].endswith("V advertises 100")
