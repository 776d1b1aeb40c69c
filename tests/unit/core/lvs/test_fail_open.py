"""`fail_open`: the real servers get connections while all of them are down."""

from __future__ import annotations

from dataclasses import replace
from typing import Any
from unittest.mock import AsyncMock

import pytest

from pyvrrp.core.lvs.messages import Action, CheckFinished, ReportVirtualServer, StartCheck, TimePassed
from pyvrrp.extensions.real_servers.pools import read_health, unserved_pools
from pyvrrp.model.checkers import ConnectOptions, HttpCheck, Url
from pyvrrp.model.config import Config
from pyvrrp.model.endpoint import Endpoint
from pyvrrp.model.real_server import RealServer
from pyvrrp.observe.summary import summarize
from pyvrrp.observe.view_lvs import servers as table
from pyvrrp.supervision.reload.overrides import apply_drain
from pyvrrp.time_units import SECOND
from pyvrrp.workers.checkers.status import pieces
from tests.unit.core.lvs.helpers.samples import (
    NAME,
    RS1,
    RS2,
    RS3,
    SORRY,
    TIMING,
    VIP,
    Driver,
    config,
    endpoint,
    real_server,
    target_of,
    virtual_server,
)
from tests.unit.observe.helpers.example_status import EXAMPLE_STATUS

A, B, C = map(str, (RS1, RS2, RS3))
SERVERS = (real_server(RS1, weight=2), real_server(RS2, weight=3), real_server(RS3))


def pool(*servers: RealServer, **options: Any) -> Config:
    return config(virtual_server(*(servers or SERVERS), **{"fail_open": True, "sorry_server": SORRY, **options}))


def run(driver: Driver, wrong: tuple[Endpoint, ...] = (), silent: tuple[Endpoint, ...] = ()) -> list[dict[str, int]]:
    """Run the checks for 30 s. Returns the pool after each. All failures have the same text."""
    end, pools = driver.at + 30 * SECOND, []
    actions: list[Action] = []
    while driver.at < end:
        driver.at = driver.balancer.deadline() or end
        for started in driver.handle(TimePassed(driver.at)):
            if isinstance(started, StartCheck):
                target = target_of(started)
                error = "failed" if target in wrong + silent else None
                actions += driver.handle(CheckFinished(driver.at, started.id, error, wrong_answer=target in wrong))
                pools.append(driver.weights)
    driver.actions = actions
    return pools


@pytest.fixture
def driver() -> Driver:
    """It fails open with the first two servers."""
    driver = Driver(pool(), table={})
    assert all(weights and str(SORRY.endpoint) not in weights for weights in run(driver, (RS1, RS2), (RS3,)))
    return driver


def test_servers_that_answer_keep_their_weights_and_the_quorum_is_lost(driver: Driver) -> None:
    assert driver.weights == {A: 2, B: 3}
    assert ReportVirtualServer(VIP, False) in driver.actions
    assert driver.logs[-1] == f"VS {NAME}: all real servers are down, so fail_open uses 2 of 3: those that answer"
    assert not any("sorry" in line for line in driver.logs)
    run(driver, (RS1, RS2), (RS3,))
    assert driver.actions == []


def test_the_pool_follows_the_answers(driver: Driver) -> None:
    assert run(driver, (RS3,), (RS1, RS2))[-1] == {C: 1}
    assert run(driver, silent=(RS1, RS2, RS3))[-1] == {A: 2, B: 3, C: 1}
    assert run(driver, (RS1, RS3))[-1] == {B: 3}
    assert f"VS {NAME}: fail_open has ended" in driver.logs


def test_a_server_that_passes_another_check_is_preferred_to_a_dead_one() -> None:
    driver = Driver(pool(real_server(RS1, checks=2), real_server(RS2, checks=2)), table={})
    assert run(driver, silent=(endpoint("10.0.0.1:81"), endpoint("10.0.0.2:81"), RS2))[-1] == {A: 1}


def test_too_few_healthy_servers_bring_the_sorry_server() -> None:
    driver = Driver(pool(quorum=4), table={})
    assert run(driver, (RS1, RS2, RS3))[-1] == {A: 2, B: 3, C: 1}
    assert run(driver, (RS1, RS2))[-1] == {str(SORRY.endpoint): 1}


def test_with_alpha_it_waits_for_all_first_checks() -> None:
    driver = Driver(pool(*(real_server(at, timing={"alpha": True}) for at in (RS1, RS2))), table={})
    assert run(driver, (RS1, RS2))[:2] == [{str(SORRY.endpoint): 1}, {A: 1, B: 1}]


def test_an_http_check_with_several_urls() -> None:
    urls = (Url(path="/a"), Url(path="/b"))
    http = HttpCheck(timing=replace(TIMING, alpha=True), connect=ConnectOptions(target=RS1), urls=urls)
    driver = Driver(pool(RealServer(endpoint=RS1, checkers=(http,))), table={})
    run(driver)
    assert not any("fail_open" in line for line in driver.logs)  # it was down after the first url, without a failure
    assert all(weights == {A: 1} for weights in run(driver, (RS1,)) + run(driver))


def test_drained_servers_keep_their_connections_and_get_no_new_ones(driver: Driver) -> None:
    driver.reload(apply_drain(pool(), {A: []}))
    assert driver.weights == {A: 0, B: 3}
    driver.reload(apply_drain(pool(), {A: [], B: [], C: []}))
    assert driver.weights == {A: 0, B: 0, C: 0, str(SORRY.endpoint): 1}


async def test_drain_warns_only_if_no_server_is_left(driver: Driver) -> None:
    running = AsyncMock()
    running.workers.read_snapshot.side_effect = lambda _, part: "".join(pieces(driver.balancer, lambda _: None, part))
    assert not unserved_pools(await read_health(running), apply_drain(pool(), {A: []}).virtual_servers)
    assert unserved_pools(await read_health(running), apply_drain(pool(), {A: [], B: [], C: []}).virtual_servers)


def test_a_reload_turns_it_off_and_on(driver: Driver) -> None:
    driver.reload(pool())
    assert (driver.operations, driver.logs) == ([], [])
    driver.reload(pool(fail_open=False))
    assert driver.weights == {str(SORRY.endpoint): 1}
    driver.reload(pool())
    assert driver.weights == {A: 2, B: 3}


def test_a_new_server_does_not_end_it_before_its_check(driver: Driver) -> None:
    new = endpoint("10.0.0.4:80")
    driver.reload(pool(*SERVERS, real_server(new)))
    assert driver.operations == []
    assert run(driver, (RS1, RS2, new), (RS3,))[-1] == {A: 2, B: 3, str(new): 1}


def test_the_next_worker_continues(driver: Driver) -> None:
    successor = Driver(pool(), table=driver.balancer.wanted(), previous=driver.balancer.snapshot(None))
    assert (successor.weights, successor.operations, successor.logs[1:]) == ({A: 2, B: 3}, [], [])


def test_show_names_it(driver: Driver) -> None:
    lvs = driver.balancer.snapshot(None)
    sentence = "All real servers of 192.0.2.10:80 fail their checks; fail_open still sends clients to them."
    assert [found.text for found in summarize(replace(EXAMPLE_STATUS, lvs=lvs)) if found.check == "quorum"] == [
        sentence
    ]
    rows = table(lvs, lvs, driver.at).rows
    assert ["fail_open" in str(row.beneath) for row in rows] == [False, True, True, False, False]
