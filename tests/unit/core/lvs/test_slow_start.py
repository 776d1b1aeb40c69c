"""`slow_start`: a server that begins to take connections rises to its weight in ten steps."""

from __future__ import annotations

import json
from dataclasses import replace
from itertools import groupby
from typing import Any

import pytest

from pyvrrp.core.lvs.messages import (
    AddressesChanged,
    ApplyTable,
    Reconfigured,
    TableRead,
    TimePassed,
    TrackedValueChanged,
)
from pyvrrp.core.lvs.virtual_server_status import pool_metrics, take_snapshot
from pyvrrp.model.config import Config
from pyvrrp.model.endpoint import Endpoint
from pyvrrp.model.lvs import Protocol, ServiceKey
from pyvrrp.model.real_server import WEIGHT_MAX, Forwarding, RealServer
from pyvrrp.observe.control import OVERVIEW
from pyvrrp.observe.summary import summarize
from pyvrrp.observe.view_lvs import servers as table
from pyvrrp.time_units import SECOND
from pyvrrp.workers.checkers.status import pieces
from tests.unit.config.helpers.files import loaded
from tests.unit.core.lvs.helpers.announcing import announced
from tests.unit.core.lvs.helpers.groups import addresses, group, served
from tests.unit.core.lvs.helpers.samples import (
    NAME,
    RS1,
    RS2,
    RS3,
    SORRY,
    VIP,
    Driver,
    config,
    endpoint,
    real_server,
    virtual_server,
)
from tests.unit.core.lvs.helpers.slow_pools import (
    DURATION,
    RS4,
    A,
    B,
    BalancerWithKernel,
    C,
    drained,
    pool,
    server,
    slow,
)
from tests.unit.observe.helpers.example_status import EXAMPLE_STATUS
from tests.unit.record.helpers.restored import check as check_recording


def with_c_returning(configuration: Config | None = None) -> BalancerWithKernel:
    director = BalancerWithKernel(configuration or pool())
    director.only_down(RS3)
    director.only_down()
    return director


def test_a_server_that_returns_rises_in_ten_steps() -> None:
    director = BalancerWithKernel(pool(A, replace(B, weight=2), replace(C, weight=3)))
    assert director.in_kernel() == [10, 20, 30]
    director.only_down(RS3)
    director.dead.clear()
    weights = [director.wait(1)[-1] for _ in range(DURATION + 5)]
    lengths = {weight: len(list(seconds)) for weight, seconds in groupby(weights)}
    assert lengths == {**dict.fromkeys(range(3, 30, 3), 10), 30: 5}
    assert director.events == [
        (str(RS3), "slow start of 90 s begins in the pool of 192.0.2.10:80", ""),
        (str(RS3), "slow start ends in the pool of 192.0.2.10:80", ""),
    ]


@pytest.mark.parametrize("before", [(A, B), (A, B, drained(C)), (A, B, replace(C, weight=0))])
@pytest.mark.parametrize("how", ["load", "restart"])
def test_an_added_or_undrained_server_and_one_that_gets_a_weight(before: tuple[RealServer, ...], how: str) -> None:
    director = BalancerWithKernel(pool(*before))
    assert getattr(director, how)(pool()) == [10, 10, 1]
    assert director.wait(DURATION) == [10, 10, 10]


def test_a_file_check_begins_a_slow_start_and_changes_the_weight_during_it() -> None:
    text = "track_file f {\nfile /run/f\n}\nvirtual_server 192.0.2.10 80 {\nprotocol TCP\nlb_kind NAT\nlb_algo wrr\n"
    text += "slow_start 90\nreal_server 10.0.0.1 80 {\n}\n"
    text += "real_server 10.0.0.2 80 {\nweight 0\nFILE_CHECK {\ntrack_file f\nweight 1\n}\n}\n}\n"
    director = BalancerWithKernel(loaded(text).config)
    director.handle(TrackedValueChanged(director.at, "/run/f", 1))
    assert director.wait(10) == [10, 2]
    director.handle(TrackedValueChanged(director.at, "/run/f", 4))
    assert director.in_kernel() == [10, 8]
    assert director.wait(80) == [10, 40]


def test_another_weight_of_a_warm_server_applies_at_once() -> None:
    assert BalancerWithKernel(pool()).load(pool(A, B, replace(C, weight=7))) == [10, 10, 70]


def test_a_server_that_fails_again_begins_again() -> None:
    director = with_c_returning()
    director.wait(40)
    assert director.only_down(RS3) == [10, 10]
    assert director.only_down() == [10, 10, 1]


def test_servers_share_the_clients_after_a_start_with_alpha() -> None:
    director = BalancerWithKernel(pool(*(server(place, alpha=True) for place in (RS1, RS2, RS3))))
    assert director.wait(3) == [10, 10, 10]


@pytest.mark.parametrize("options", [{}, {"fail_open": True}, {"sorry_server": SORRY}])
def test_servers_share_the_clients_after_an_outage_of_all(options: dict[str, Any]) -> None:
    director = BalancerWithKernel(pool(**options))
    assert set(director.only_down(RS1, RS2, RS3)) <= {10}
    assert director.only_down(RS2, RS3) == [10]
    assert director.only_down(RS3) == [10, 10]
    why = "the warm servers alone do not have the quorum"
    assert director.events == [(str(RS2), "no slow start in the pool of 192.0.2.10:80", why)]
    director.wait(DURATION)
    assert director.only_down() == [10, 10, 1], "the others are warm now"


def test_a_quorum_of_two_needs_two_warm_servers() -> None:
    director = BalancerWithKernel(pool(quorum=2))
    director.only_down(RS2, RS3)
    assert director.only_down(RS3) == [10, 10]
    director.wait(DURATION)
    assert director.only_down() == [10, 10, 1]
    assert director.load(pool(drained(A), B, C, quorum=2)) == [0, 10, 10]


def test_a_server_does_not_warm_up_while_the_sorry_server_replaces_it() -> None:
    director = BalancerWithKernel(pool(quorum=2, hysteresis=1, sorry_server=SORRY))
    director.only_down(RS1, RS2, RS3)
    director.only_down(RS3)
    director.wait(2 * DURATION)
    assert director.only_down() == [10, 10, 10]


def test_the_failure_of_a_warm_server_ends_all_slow_starts_and_prevents_new_ones() -> None:
    director = BalancerWithKernel(pool(A, B, C, server(RS4)))
    director.only_down(RS3, RS4)
    assert director.only_down() == [10, 10, 1, 1]
    assert director.only_down(RS1) == [10, 10, 10]
    assert director.events[-1][1:] == ("slow start ends early in the pool of 192.0.2.10:80", f"{RS1} has failed")
    director.wait(DURATION - 10)
    director.restart(pool(A, B, C, server(RS4)))
    assert director.only_down() == [10, 10, 10, 10]
    assert director.events[-1][2] == "a server has failed during a recent slow start"
    director.only_down(RS1)
    director.wait(5)
    assert director.only_down() == [1, 10, 10, 10]


def test_other_slow_starts_continue_if_a_cold_server_fails_or_a_warm_one_is_drained() -> None:
    director = BalancerWithKernel(pool(A, B, C, server(RS4)))
    director.only_down(RS3, RS4)
    director.only_down()
    assert director.only_down(RS4) == [10, 10, 1]
    assert director.load(pool(drained(A), B, C, server(RS4))) == [0, 10, 1]


def test_the_quorum_the_snapshot_and_the_metrics_have_the_configured_weights() -> None:
    director = with_c_returning(pool(*(replace(real, weight=5) for real in (A, B, C)), quorum=10))
    (virtual,) = director.balancer.virtual_servers()
    assert director.in_kernel() == [50, 50, 5]
    assert virtual.alive_weight == 15
    assert pool_metrics(virtual, None, {}).weight == "5 5 5"
    wanted = director.balancer.wanted()
    snapshot = take_snapshot(virtual, director.kernel.dump(wanted), wanted)
    assert snapshot.drift == ()
    assert [(real.weight, real.slow_start_percent) for real in snapshot.real_servers] == [(5, None), (5, None), (5, 10)]


@pytest.mark.parametrize("how", ["load", "restart"])
def test_it_continues_through_a_reload_and_a_restart(how: str) -> None:
    director = with_c_returning()
    assert director.wait(40) == [10, 10, 5]
    assert getattr(director, how)(pool(persistence_timeout=0, omega=True)) == [10, 10, 5]
    assert (director.operations, director.logs) == ([], [])
    assert director.wait(45) == [10, 10, 9]
    assert director.wait(5) == [10, 10, 10]


def test_a_worker_continues_from_the_old_snapshot_of_a_crashed_one() -> None:
    director = with_c_returning()
    snapshot = director.balancer.snapshot(None)
    director.wait(40)
    director.at += 20 * SECOND
    assert director.restart(pool(), snapshot) == [10, 10, 7]
    assert director.logs == [], "the kernel's weight is no advice for `pyvrrp server weight`"


@pytest.mark.parametrize("how", ["load", "restart"])
def test_the_keyword_is_removed_and_added(how: str) -> None:
    director = with_c_returning()
    assert getattr(director, how)(pool(seconds=0)) == [1, 1, 1]
    assert not [line for line in director.logs if "pyvrrp server weight" in line]
    assert director.wait(5) == [1, 1, 1]
    assert getattr(director, how)(pool(A, B, C, server(RS4))) == [10, 10, 10, 1]


def test_another_duration_can_only_shorten_a_slow_start() -> None:
    director = with_c_returning()
    director.wait(40)
    assert director.load(pool(seconds=9)) == [10, 10, 5]
    assert director.wait(10) == [10, 10, 10]
    director = with_c_returning()
    director.load(pool(seconds=1000))
    assert director.wait(DURATION) == [10, 10, 10]


@pytest.mark.parametrize("how", ["load", "restart"])
def test_the_last_server_of_an_announced_pool_follows_the_keyword(how: str) -> None:
    virtual = announced(A, replace(B, weight=3))
    director = BalancerWithKernel(config(slow(virtual)))
    director.only_down(RS1)
    assert director.only_down(RS1, RS2) == [30]
    assert getattr(director, how)(config(slow(virtual, 0))) == [3]
    assert getattr(director, how)(config(slow(virtual))) == [30]


def test_each_service_of_overlapping_groups_gets_the_steps() -> None:
    first = served(group(addresses("192.0.2.10", "192.0.2.11")), A, C)
    second = served(group(addresses("192.0.2.10", "192.0.2.10"), name="H"), B, C)
    director = with_c_returning(config(slow(first), slow(second)))
    assert director.wait(20) == [10, 10, 3]
    assert director.wait(DURATION) == [10, 10, 10]


def test_a_backup_that_is_a_real_server_counts_too() -> None:
    direct = [replace(real, forwarding=Forwarding.DR) for real in (A, B, C)]
    director = BalancerWithKernel(pool(*direct, vrrp_dev="eth0"))
    director.handle(AddressesChanged(director.at, (RS1.address,), {"eth0": (RS1.address,)}))
    director.only_down(RS3)
    director.only_down()
    assert director.wait(20) == [10]
    as_master = (RS1.address, endpoint("192.0.2.10:80").address)
    director.handle(AddressesChanged(director.at, as_master, {"eth0": as_master}))
    assert director.in_kernel() == [10, 10, 3]


def test_a_weight_stays_in_the_range_of_ipvs() -> None:
    assert BalancerWithKernel(pool(replace(A, weight=WEIGHT_MAX))).in_kernel() == [WEIGHT_MAX]


def many_pools(number: int, seconds: int, *servers: RealServer) -> Config:
    keys = (ServiceKey.of(Endpoint(VIP.endpoint.address, port), Protocol.TCP) for port in range(1, number + 1))
    return config(*(slow(virtual_server(*servers, key=key), seconds) for key in keys))


@pytest.mark.slow
@pytest.mark.parametrize(("seconds", "wakeups", "steps"), [(0, 0, 1), (30, 30, 10)])
def test_2500_pools_have_one_timer_and_none_without_the_keyword(seconds: int, wakeups: int, steps: int) -> None:
    first, second = real_server(RS1, checks=0), real_server(RS2, checks=0)
    driver = Driver(many_pools(2500, seconds, first))
    assert driver.balancer.deadline() is None
    driver.handle(TableRead(driver.at, {}))
    driver.reload(many_pools(2500, seconds, first, second))
    operations, times = len(driver.operations), 0
    driver.balancer._reconciler._audit.stop()  # it has the only other timer
    while (due := driver.balancer.deadline()) is not None:
        driver.handle(TimePassed(due))
        assert sum(isinstance(action, ApplyTable) for action in driver.actions) <= 1
        operations, times = operations + len(driver.operations), times + 1
    assert (times, operations) == (wakeups, 2500 * steps)
    weights = {entry.weight for _, entries in driver.balancer.wanted().values() for entry in entries.values()}
    assert weights == {steps}


def test_a_recording_can_begin_at_any_moment() -> None:
    director = BalancerWithKernel(pool(A, B, C, server(RS4)))
    for dead in [(RS3,), (), (RS1,), (), (RS1, RS2, RS3, RS4), (RS1,)]:
        director.only_down(*dead)
        check_recording("checkers", director.balancer)
        director.wait(25)
        check_recording("checkers", director.balancer)
    director.handle(Reconfigured(director.at, pool(seconds=0)))
    check_recording("checkers", director.balancer)


def test_show_and_the_log_tell_a_slow_start() -> None:
    director = BalancerWithKernel(pool(A, B))
    director.load(pool())
    assert director.logs == [f"Service [10.0.0.3]:tcp:80 of VS {NAME}: slow start of 90 s begins"]
    director.wait(20)
    lvs = director.balancer.snapshot(None)
    lines = table(lvs, lvs, director.at).lines(None)
    text = "\n".join("".join(piece.text for piece in line) for line in lines)
    assert "slow_start 90 s: IPVS has ten times these weights, to allow ten steps" in text
    assert text.endswith("slow start: 30 % of its weight, ends in 1m10s")
    assert f"{RS3} is in a slow start." in [sentence.text for sentence in summarize(replace(EXAMPLE_STATUS, lvs=lvs))]


def test_the_overview_of_many_pools_has_those_with_a_slow_start() -> None:
    director = Driver(many_pools(50, DURATION, A, B))
    director.reload(many_pools(50, DURATION, A, B, C))
    overview = json.loads("".join(pieces(director.balancer, lambda _: None, OVERVIEW)))
    assert overview["totals"]["virtual_servers"] == 50
    assert overview["virtual_servers"][0]["real_servers"][2]["slow_start_percent"] == 10
