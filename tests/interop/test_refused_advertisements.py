"""Two directors that refuse each other's advertisements: both are masters, and pyvrrpd reports the reason."""

from __future__ import annotations

import re

import pytest

from tests.interop.conftest import Pair
from tests.interop.helpers.pairs import EARLY, elect, silence
from tests.topology.helpers.daemons import OURS
from tests.topology.helpers.lab import CALM, SLACK, Lab, instance, master_down
from tests.waiting import stretched

pytestmark = pytest.mark.root


def start_both(lab: Lab, pair: Pair, d1: str, d2: str) -> None:
    lab.start("d1", pair.d1, d1)
    lab.start("d2", pair.d2, d2)
    lab.until(lambda: lab.holders() == ["d1", "d2"], what="both are masters")


def ours(lab: Lab) -> list[str]:
    return [name for name, daemon in lab.daemons.items() if daemon.program == OURS]


def assert_on_time(lab: Lab, name: str, interval: float) -> None:
    """Refused packets must not delay the own advertisements, as they do with keepalived.

    A busy machine delays single ones, but not all of them together.
    """
    began, number = lab.adverts(name)[-1].at, round(5 / interval)
    lab.until(lambda: len(lab.adverts(name, since=began)) > number, what=f"{name} continues to advertise")
    assert lab.adverts(name, since=began)[number].at - began < stretched(1.5 * number * interval)


def test_a_wrong_password_is_reported(lab: Lab, pair: Pair) -> None:
    start_both(
        lab,
        pair,
        instance(version=2, interval=1, password="right", priority=150),
        instance(version=2, interval=1, password="wrong", priority=100),
    )
    for name in ours(lab):
        assert_on_time(lab, name, 1)
        reject = lab.daemons[name].instance("VI_1")["last_reject"]
        for text in (lab.daemons[name].log(), str(reject)):
            assert re.search("passw|auth", text), f"{name} does not say why"


def test_different_addresses_are_reported_and_accepted(lab: Lab, pair: Pair) -> None:
    """As with keepalived since 2.3, because an administrator adds an address to one director after the other."""
    lab.start("d1", pair.d1, instance(priority=150))
    lab.until_master("d1")
    lab.start("d2", pair.d2, instance(priority=100, vips=("192.0.2.100/24", "192.0.2.150/24")))
    lab.until_backup("d2")
    if pair.d2 == OURS:
        lab.until_master("d1", lasting=4 * master_down(100))  # d2 accepts its advertisements
        lab.until_logged("d2", "192.0.2.150")
    if pair.d1 == OURS:  # an older keepalived refuses them and becomes a second master
        assert_on_time(lab, "d1", 0.1)


def test_a_backup_uses_the_interval_of_the_master_in_version_3(lab: Lab, pair: Pair) -> None:
    lab.start("d1", pair.d1, instance(priority=150, interval=0.3))
    lab.until_master("d1")
    lab.start("d2", pair.d2, instance(priority=100, interval=0.1))
    lab.until_backup("d2")
    seen = len(lab.adverts("d1"))
    lab.until(lambda: len(lab.adverts("d1")) >= seen + 2, what="d2 receives d1's advertisements")
    killed = lab.kill("d1")
    expected = master_down(100, interval=0.3)
    lab.until(lambda: lab.adverts("d2", since=killed), what="d2 takes over")
    assert expected - EARLY <= silence(lab, "d1", "d2") <= expected + SLACK


def test_different_intervals_in_version_2_are_reported(lab: Lab, pair: Pair) -> None:
    """Both are masters and advertise, and each pyvrrpd reports the setting that differs."""
    d1 = instance(version=2, interval=1, priority=150)
    start_both(lab, pair, d1, instance(version=2, interval=2, priority=100))
    mine = {"d1": (1, 2), "d2": (2, 1)}
    for name in ours(lab):
        own, other = mine[name]
        if len(ours(lab)) == 2:  # keepalived stops advertising here, which is not an error of pyvrrpd
            assert_on_time(lab, name, own)
        daemon = lab.daemons[name]
        lab.until(lambda d=daemon: d.instance("VI_1")["last_reject"], what="a reason")  # type: ignore[misc]
        reason = re.compile(rf"interval.*{other}.*{own}|interval.*{own}.*{other}")
        assert reason.search(str(daemon.instance("VI_1")["last_reject"]))
        lab.until(lambda d=daemon, r=reason: r.search(d.log()), what=f"{name} logs it")  # type: ignore[misc]
        assert daemon.instance("VI_1")["stats"]["advert_interval_err"]


def test_a_removed_address_is_restored_without_an_election(lab: Lab) -> None:
    """keepalived gives up here, and returns after the skew time."""
    elect(lab, Pair(OURS, OURS), interval=CALM)
    since = lab.adverts("d1")[-1].at
    lab.hosts["d1"].run("ip", "addr", "del", "192.0.2.100/24", "dev", "eth0")
    lab.until_master("d1")
    lab.until(lambda: len(lab.adverts("d1", since=since)) > 3, what="d1 continues")
    assert {advert.priority for advert in lab.adverts("d1", since=since)} == {150}
    assert not lab.adverts("d2")
