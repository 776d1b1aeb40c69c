"""Elections and takeovers between two directors, with each pair of programs."""

from __future__ import annotations

import itertools

import pytest

from tests.interop.conftest import Pair
from tests.interop.helpers.pairs import EARLY, elect, owner, silence, start_backup, start_master
from tests.topology.helpers.daemons import OURS
from tests.topology.helpers.lab import CALM, SLACK, VIP, Lab, instance, master_down, skew

pytestmark = pytest.mark.root


@pytest.mark.parametrize(
    ("version", "interval", "password"), [(3, 0.1, None), (2, 1, None), (2, 1, "1111")], ids=["v3", "v2", "v2-pass"]
)
def test_the_higher_priority_wins_and_advertises(
    peaceful: Lab, pair: Pair, version: int, interval: float, password: str | None
) -> None:
    lab = peaceful
    common = {"version": version, "interval": interval, "password": password}
    vips = (f"{VIP}/24", "192.0.2.101/24")
    start_backup(lab, "d2", pair.d2, instance(priority=100, vips=vips, **common))  # type: ignore[arg-type]
    lab.start("d1", pair.d1, instance(priority=150, vips=vips, **common))  # type: ignore[arg-type]
    # If d2 refused the advertisements, it would be MASTER as well for all the time.
    lab.until(
        lambda: lab.holders() == lab.holders("192.0.2.101") == ["d1"],
        lasting=master_down(100, version=version, interval=interval) + 2 * interval,
        what="only d1 has the addresses",
    )
    lab.until(lambda: len(lab.adverts("d1")) >= 5, what="d1 advertises")

    adverts = lab.adverts("d1")
    for advert in adverts:
        assert (advert.destination, advert.ttl, advert.tos) == ("224.0.0.18", 255, 0xC0)
        assert (advert.version, advert.vrid, advert.priority, advert.interval) == (version, 51, 150, interval)
        assert advert.addresses == (VIP, "192.0.2.101")
        assert advert.mac == lab.mac("d1")
        assert advert.auth_type == (1 if password else 0)
        assert advert.password == (b"" if version == 3 else (password or "").encode().ljust(8, b"\0"))
    for earlier, later in itertools.pairwise(adverts):
        assert later.at - earlier.at <= interval + SLACK
    # An interval is shorter only if the advertisement before it was late: all of them together are not.
    assert adverts[-1].at - adverts[0].at > (len(adverts) - 1) * interval / 2


def test_the_new_master_sends_gratuitous_arp(peaceful: Lab, pair: Pair) -> None:
    lab = peaceful
    elect(lab, pair, more="garp_master_delay 3", interval=CALM)
    lab.until(lambda: len(lab.garps("d1")) >= 10, what="two bursts of five gratuitous ARPs")
    garps = lab.garps("d1")
    assert all(garp.broadcast for garp in garps)
    pauses = [later.at - earlier.at for earlier, later in itertools.pairwise(garps[:10])]
    assert pauses[4] == max(pauses) > 1, "the second burst is due three seconds after the transition"
    first = lab.adverts("d1")[0]
    assert first.at < garps[0].at, "the advertisement comes first"
    assert not lab.garps("d2")


def test_takeover_when_the_master_dies(peaceful: Lab, pair: Pair) -> None:
    lab = peaceful
    elect(lab, pair)
    killed = lab.kill("d1")
    lab.until(lambda: lab.adverts("d2", since=killed), what="d2 advertises")
    lab.until(lambda: lab.garps("d2", since=killed), what="d2 sends gratuitous ARP")
    lab.until(lambda: lab.hosts["d2"].holds(VIP), what="d2 takes the VIP")
    assert master_down(100) - EARLY <= silence(lab, "d1", "d2") <= master_down(100) + SLACK
    assert lab.adverts("d1")[-1].priority == 150


@pytest.mark.parametrize("lab", [{"directors": 3}], indirect=True)
def test_the_best_backup_takes_over_after_the_skew_time_when_the_master_stops(peaceful: Lab, pair: Pair) -> None:
    """The other backup receives its advertisement in time and stays backup."""
    lab, interval = peaceful, 5  # without priority 0, the takeover would begin after 15 s
    start_master(lab, "d1", pair.d1, owner(interval))
    start_backup(lab, "d2", pair.d2, instance(priority=250, interval=interval))
    start_backup(lab, "d3", OURS, instance(priority=100, interval=interval))
    lab.stop("d1")
    lab.until_master("d2", lasting=skew(100, interval=interval))
    skewed = skew(250, interval=interval)
    assert skewed - EARLY <= silence(lab, "d1", "d2") < skew(100, interval=interval)
    assert [advert.priority for advert in lab.adverts("d1") if advert.priority != 255] == [0]
    assert not lab.adverts("d3")


def test_takeover_in_version_2(peaceful: Lab, pair: Pair) -> None:
    lab = peaceful
    common = {"version": 2, "interval": 1, "password": "1111"}
    start_master(lab, "d1", pair.d1, instance(priority=150, **common))  # type: ignore[arg-type]
    start_backup(lab, "d2", pair.d2, instance(priority=200, more="nopreempt", **common))  # type: ignore[arg-type]
    seen = len(lab.adverts("d1"))
    lab.until(lambda: len(lab.adverts("d1")) >= seen + 2, what="d1 advertises and d2 receives it")
    killed = lab.kill("d1")
    expected = master_down(200, version=2, interval=1)
    lab.until(lambda: lab.adverts("d2", since=killed), what="d2 advertises")
    assert expected - EARLY <= silence(lab, "d1", "d2") <= expected + SLACK


def test_a_higher_priority_preempts(peaceful: Lab, pair: Pair) -> None:
    lab, interval = peaceful, 0.5  # a director may pause for a second on a busy machine
    start_master(lab, "d2", pair.d2, instance(priority=100, interval=interval))
    lab.start("d1", pair.d1, instance(priority=150, interval=interval))
    lab.until_backup("d1")
    lab.until_master("d1", lasting=master_down(100, interval=interval) + interval)
    assert all(advert.priority == 100 for advert in lab.adverts("d2")), "a master that loses an election says nothing"
    lab.until(lambda: lab.garps("d1"), what="d1 sends gratuitous ARP")


def test_nopreempt_keeps_a_master_with_a_lower_priority(peaceful: Lab, pair: Pair) -> None:
    lab = peaceful
    start_master(lab, "d2", pair.d2, instance(priority=100, more="nopreempt", interval=CALM))
    start_backup(lab, "d1", pair.d1, instance(priority=150, more="nopreempt", interval=CALM))
    wait = master_down(150, interval=CALM) + CALM
    lab.holds_for(lambda: lab.holders() == ["d2"], seconds=wait, what="d2 keeps the VIP")
    assert not lab.adverts("d1")
    lab.kill("d2")
    lab.until(lambda: lab.hosts["d1"].holds(VIP), what="d1 takes over in the end")


def test_equal_priorities_keep_the_master(peaceful: Lab, pair: Pair) -> None:
    lab = peaceful
    start_master(lab, "d1", pair.d1, instance(interval=CALM))
    start_backup(lab, "d2", pair.d2, instance(interval=CALM))  # the higher address, which decides between two masters
    wait = master_down(100, interval=CALM) + CALM
    lab.holds_for(lambda: lab.holders() == ["d1"], seconds=wait, what="d1 keeps the VIP")
    assert not lab.adverts("d2")


@pytest.mark.parametrize(("priority", "winner"), [(150, "d1"), (100, "d2")], ids=["by-priority", "by-address"])
def test_one_master_is_left_after_a_partition(peaceful: Lab, pair: Pair, priority: int, winner: str) -> None:
    lab = peaceful
    start_master(lab, "d1", pair.d1, instance(priority=priority))
    lab.set_isolated(True)
    start_backup(lab, "d2", pair.d2, instance(priority=100))
    lab.until(lambda: lab.holders() == ["d1", "d2"], what="both are masters")
    healed = lab.set_isolated(False)
    lab.until_master(winner)
    loser = "d1" if winner == "d2" else "d2"
    assert 0 not in {advert.priority for advert in lab.adverts(loser, since=healed)}, "it does not send priority 0"


def test_a_master_without_a_link_releases_the_address(peaceful: Lab, pair: Pair) -> None:
    lab = peaceful
    elect(lab, pair)
    lab.set_cable("d1", up=False)
    lab.until_master("d2")
    lab.until_logged("d1", "Entering FAULT STATE")
    lab.set_cable("d1", up=True)
    lab.until_master("d1")
