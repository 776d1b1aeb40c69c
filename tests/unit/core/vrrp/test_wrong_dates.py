"""With `anti_replay monotonic`, a wrong date causes only a short split brain."""

from __future__ import annotations

import json
from dataclasses import replace
from ipaddress import ip_address
from itertools import permutations, product
from typing import Any

import pytest

from pyvrrp.core.vrrp.messages import Reconfigured
from pyvrrp.model.auth_hmac import HmacKey
from pyvrrp.model.config import Config
from pyvrrp.model.vrrp import SyncGroup
from pyvrrp.record import vrrp as recording
from pyvrrp.record.object_json import to_graph
from pyvrrp.runtime.takeover_time import without_expired
from pyvrrp.time_units import SECOND
from tests.conformance.helpers.play import SIX, vip
from tests.unit.core.vrrp.helpers.dated_site import MONOTONIC, TIME, TODAY, DatedSite, signed
from tests.unit.tools.simulate.helpers.stage import config

HOUR, YEAR = 3600, 365 * 86400
DATES = {
    "old date": (TODAY, TODAY - HOUR, TODAY),
    "1970": (TODAY, 0, TODAY),
    "was ahead": (TODAY + YEAR, TODAY, TODAY),
    "was ahead, now 1970": (TODAY + YEAR, 0, TODAY),
    "both in 1970": (HOUR, 0, 0),
    "the other is in 1970": (TODAY, TODAY - HOUR, 0),
    "the other is ahead": (TODAY, 0, TODAY + 20 * YEAR),
    "2099 counts as the past": (TODAY, TODAY + 73 * YEAR, TODAY),
}
"""The dates of director a before and after its reboot, and that of the others."""


@pytest.mark.parametrize("dates", DATES)
@pytest.mark.parametrize(
    "intervals", [(0.2, 0.2), (1, 1), (40, 40), (0.2, 2), (2, 0.2), pytest.param((0.01, 0.01), marks=pytest.mark.slow)]
)
def test_a_reboot_with_an_earlier_date(dates: str, intervals: tuple[float, float]) -> None:
    before, after, other = DATES[dates]
    site = DatedSite(signed(150, intervals[0]), signed(100, intervals[1]), a=before, b=other)
    site.reboot("a", after)
    assert site.view("b").stats.auth_ext_replay > 0
    site.assert_settled("a")


@pytest.mark.parametrize("dates", ["old date", "was ahead"])
@pytest.mark.parametrize(
    "settings",
    [SIX, {"version": 2}, {"version": 2, "interval": 255}, {"lower_prio_no_advert": True}, {"unicast": True}],
)
def test_other_settings(dates: str, settings: dict[str, Any]) -> None:
    both = [settings, settings]
    if "unicast" in settings:
        pairs = permutations(map(ip_address, ("192.0.2.1", "192.0.2.2")))
        both = [{"mcast_src_ip": own, "unicast_peer": (peer,)} for own, peer in pairs]
    site = DatedSite(signed(150, **both[0]), signed(100, **both[1]), a=DATES[dates][0])
    site.reboot("a", DATES[dates][1])
    assert site.view("b").stats.auth_ext_replay > 0
    site.assert_settled("a")


@pytest.mark.slow
@pytest.mark.parametrize(
    "priorities", [(255, 100), (100, 100), (50, 100), (100, 100, 100), *permutations((50, 100, 150))]
)
def test_each_director_fails_and_returns_after_the_reboot(priorities: tuple[int, ...]) -> None:
    for (before, after, other), preempt in product(DATES.values(), (True, False)):
        others = "bc"[: len(priorities) - 1]
        site = DatedSite(
            *(signed(each, preempt=preempt) for each in priorities), a=before, **dict.fromkeys(others, other)
        )
        for is_rebooted in (False, True):
            for names, state in product((others, "a", *others), ("down", "up")):
                site.play(*(f"link {name} eth0 {state}" for name in names))
                assert len(site.holders) == 1
            if not is_rebooted:
                assert site.raised == "", "ordinary elections raise no number"
                site.reboot("a", after)
        site.assert_settled(site.holders)


@pytest.mark.parametrize("cure", ["none", "correct the clock", "stop all daemons"])
def test_each_start_after_a_raised_number_is_refused_until_the_cure(cure: str) -> None:
    site = DatedSite(signed(150), signed(100))
    site.reboot("a", TODAY - HOUR)
    if cure == "correct the clock":
        site.set_date("a", TODAY)
    elif cure == "stop all daemons":
        site.play("stop a", "stop b")
        site.play("start a", "start b")
    for _ in range(2):
        refused = site.view("b").stats.auth_ext_replay
        site.play("stop a")
        site.play("start a")
        assert site.view("b").stats.auth_ext_replay - refused in ((3, 4, 5) if cure == "none" else (0,))
    assert (site.holders, site.raised) == ("a", "a" if cure == "none" else "")


def test_three_masters_at_once() -> None:
    site = DatedSite(signed(150), signed(100), signed(50), a=TODAY + YEAR)
    site.play("crash a")
    site.play("crash b")
    site.dates |= {"a": 0, "b": HOUR}
    site.play("partition a | b | c", "start a", "start b")
    assert site.holders == "abc"
    site.play("heal")
    site.assert_settled("a")


@pytest.mark.parametrize("dates", ["old date", "was ahead"])
@pytest.mark.parametrize("interval", [1, 3])
def test_a_sync_group(dates: str, interval: int) -> None:
    def group(priority: int) -> Config:
        (first,) = signed(priority, interval).vrrp_instances
        vips = (vip("192.0.2.101/24"),)
        second = replace(first, name="W", virtual_router_id=52, virtual_ipaddress=vips, advert_int=SECOND)
        return config(first, second, groups=(SyncGroup(name="G", members=("V", "W")),))

    site = DatedSite(group(150), group(100), a=DATES[dates][0])
    site.reboot("a", DATES[dates][1])
    since = site.view("b").since
    site.play()
    assert (site.holders, site.view("b").since) == ("a", since)
    site.play("crash a")
    assert len(site.directors["b"].held) == 2


@pytest.mark.parametrize(("interval", "network"), [(1, "duplicate 100%"), (0.05, "delay 120ms")])
def test_repeated_partitions_raise_no_number(interval: float, network: str) -> None:
    site = DatedSite(signed(150, interval), signed(100, interval), a=TODAY - HOUR)
    for _ in range(5):
        site.play(network, "partition a | b")
        assert site.holders == "ab"
        site.play("heal")
    assert (site.holders, site.raised) == ("a", "")


def test_a_raised_number_survives_a_reload_a_crash_and_a_recording() -> None:
    site = DatedSite(signed(150), signed(100))
    site.reboot("a", 0)
    a, refused = site.directors["a"], site.view("b").stats.auth_ext_replay
    written = json.dumps(recording.write(a.router, to_graph))
    a.router = recording.read(a.config, json.loads(written)["snapshot"])
    site.report(a, Reconfigured(site._local(a), signed(160)))
    for _ in range(2):
        outdated = a.router.snapshot()
        site.play()
        site._start_daemon(a, outdated)
        site.play()
    assert (site.holders, site.raised) == ("a", "a")
    assert site.view("b").stats.auth_ext_replay == refused
    site.set_date("a", TODAY)
    site.assert_settled("a")
    assert site.raised == ""


@pytest.mark.parametrize("link", ["up", "down"])
def test_a_new_worker_that_does_not_resume_skips_the_used_numbers(link: str) -> None:
    """It comes too late to keep the addresses, and starts as BACKUP or in FAULT."""
    site = DatedSite(signed(150), signed(100))
    site.reboot("a", 0)
    a, refused = site.directors["a"], site.view("b").stats.auth_ext_replay
    outdated = without_expired(a.router.snapshot(), {"V": 0}, site._local(a))
    site.play()
    site.play("crash a", f"link a eth0 {link}")
    site._start_daemon(a, outdated)
    assert not site.view("a").resuming
    site.play("link a eth0 up")
    assert site.holders == "a"
    assert site.view("b").stats.auth_ext_replay == refused


@pytest.mark.parametrize(("before", "after"), [(0, TODAY + 20 * YEAR), (2**32 - 15, 2**32 - 15), (TODAY, 0)])
def test_the_clock_of_a_running_master_jumps_or_overflows(before: int, after: int) -> None:
    site = DatedSite(signed(150), signed(100), a=before)
    site.set_date("a", after)
    site.assert_settled("a")


def test_the_number_overflows() -> None:
    site = DatedSite(signed(150), signed(100), a=2**32 - 15)
    next(iter(site.directors["a"].router.machines)).instance.receiver.restore(2**64 - 8, ())
    site.assert_settled("a")
    assert site.view("a").auth_number >> 32 < HOUR


@pytest.mark.parametrize(("different", "raised"), [(1, ""), (6, "b")])
def test_replayed_advertisements_move_no_address(different: int, raised: str) -> None:
    site = DatedSite(signed(150), signed(100), signed(50), a=TODAY + HOUR)
    site.play("link a eth0 down")
    for second in range(9):
        site.inject(site.now + second * SECOND, "b", site.sent["a"][second % different])
    site.play()
    assert site.view("b").stats.auth_ext_replay == 9
    assert site.raised == raised
    assert site.view("b").auth_number < site.view("a").auth_number + 100
    site.assert_settled("b")


@pytest.mark.parametrize(
    "settings",
    [
        {"auth_hmac": replace(MONOTONIC, keys=(HmacKey(number=1, value=32 * b"x"),))},
        {"virtual_ipaddress": (vip("192.0.2.101/24"),)},
    ],
    ids=["another key", "another cluster"],
)
def test_a_stranger_raises_no_number(settings: dict[str, Any]) -> None:
    site = DatedSite(signed(150), signed(100, **settings), b=TODAY + YEAR)
    site.play()
    assert (site.holders, site.raised) == ("ab", "")


def test_anti_replay_time_needs_the_right_date() -> None:
    site = DatedSite(signed(150, auth_hmac=TIME), signed(100, auth_hmac=TIME))
    site.reboot("a", TODAY - HOUR)
    assert (site.holders, site.raised) == ("ab", "")
    assert "its clock is 3600 s behind ours" in site.view("b").last_reject
    assert "or anti_replay monotonic has raised its sequence number" in site.view("a").last_reject
