"""Pools with `fail_open` whose checks get no answer."""

from __future__ import annotations

from dataclasses import replace
from unittest.mock import Mock

import pytest

from pyvrrp.core.lvs.ipvs_table import Service, ServiceState
from pyvrrp.core.lvs.messages import CheckFinished, StartCheck, TimePassed
from pyvrrp.core.lvs.snapshot import Traffic
from pyvrrp.observe.summary import summarize
from pyvrrp.observe.verdicts import Verdict, worst_verdict
from pyvrrp.time_units import SECOND
from pyvrrp.workers.checkers import silent_pools
from pyvrrp.workers.checkers.server_probes import Probed
from pyvrrp.workers.checkers.silent_pools import SilentPools
from tests.unit.core.lvs.helpers.samples import RS1, RS2, Driver, config, real_server, target_of, virtual_server
from tests.unit.observe.helpers.example_status import EXAMPLE_STATUS


class WatchedPool:
    """One pool, with a listener and a probe whose results the test sets."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch) -> None:
        self.driver = Driver(config(virtual_server(real_server(RS1), real_server(RS2), fail_open=True)), table={})
        self.listener, self.probed, self.clients = Mock(**{"heard.return_value": set()}), Probed(), 0
        monkeypatch.setattr(silent_pools, "AnswerListener", lambda: self.listener)
        monkeypatch.setattr(silent_pools, "monotonic", lambda: self.driver.at)
        monkeypatch.setattr("asyncio.get_running_loop", Mock)
        self.pools = SilentPools(self.driver.balancer.virtual_servers, lambda *_: self.probed, Mock(), None)
        self.pools.review_soon = Mock()
        (self.virtual,) = self.driver.balancer.virtual_servers()

    def fail_checks(self, error: str | None, answering: tuple[object, ...] = ()) -> None:
        driver, end = self.driver, self.driver.at + 30 * SECOND
        while driver.at < end:
            driver.at = driver.balancer.deadline() or end
            for started in driver.handle(TimePassed(driver.at)):
                if isinstance(started, StartCheck):
                    is_answer = target_of(started) in answering
                    driver.handle(CheckFinished(driver.at, started.id, error, wrong_answer=is_answer))
        self.pools._review()

    def answer_client(self) -> None:
        self.listener.heard.return_value = {0}
        self.pools._answered(self.listener)
        self.listener.heard.return_value = set()

    def after(self, seconds: int) -> ServiceState:
        self.driver.at += seconds * SECOND
        key = self.virtual.key
        state = ServiceState(service=Service(key=key, scheduler="rr"), traffic=Traffic(connections=self.clients))
        return self.pools.mark({key: (state, {})}, self.driver.at)[key][0]


@pytest.fixture
def watched(monkeypatch: pytest.MonkeyPatch) -> WatchedPool:
    made = WatchedPool(monkeypatch)
    made.fail_checks("timeout")
    return made


def test_the_verdict_waits_for_the_first_clients(watched: WatchedPool) -> None:
    first = watched.after(0)
    assert (first.is_probing, first.no_server_answers) == (True, False)
    later = watched.after(3)
    assert (later.is_probing, later.no_server_answers) == (False, True)


def test_a_wrong_answer_of_one_server_is_an_answer(watched: WatchedPool) -> None:
    watched.fail_checks("status 500", answering=(RS2,))
    assert watched.virtual.fail_open.is_active
    assert not watched.after(3).no_server_answers
    watched.listener.close.assert_called_once()


def test_an_answer_to_a_client_counts_for_two_minutes(watched: WatchedPool) -> None:
    watched.answer_client()
    assert [watched.after(seconds).no_server_answers for seconds in (3, 110, 10)] == [False, False, True]


def test_later_clients_without_an_answer_contradict_it(watched: WatchedPool) -> None:
    watched.answer_client()
    watched.clients = 50  # they came while the worker did not listen
    assert not watched.after(10).no_server_answers
    watched.clients += 2
    assert not watched.after(1).no_server_answers
    watched.clients += 1
    assert watched.after(1).no_server_answers
    watched.answer_client()
    assert not watched.after(1).no_server_answers


def test_another_failure_of_the_checks_contradicts_it(watched: WatchedPool) -> None:
    watched.answer_client()
    watched.fail_checks("refused")
    assert watched.after(1).no_server_answers


@pytest.mark.parametrize(
    ("probed", "is_silent"),
    [
        (Probed(answering=1, failing=1), False),
        (Probed(is_running=True), False),
        (Probed(failing=2), True),
        (Probed(failing=2, is_running=True), True),
    ],
)
def test_with_direct_routing_a_probe_decides(watched: WatchedPool, probed: Probed, is_silent: bool) -> None:
    watched.probed = probed
    assert watched.after(3).no_server_answers == is_silent


@pytest.mark.parametrize(("seconds", "verdict"), [(0, Verdict.WARNING), (3, Verdict.CRITICAL)])
def test_the_verdict_of_the_plugin(watched: WatchedPool, seconds: int, verdict: Verdict) -> None:
    lvs = watched.driver.balancer.snapshot({watched.virtual.key: (watched.after(seconds), {})})
    sentences = summarize(replace(EXAMPLE_STATUS, vrrp=None, lvs=lvs))
    assert worst_verdict(sentence for sentence in sentences if "fail_open" in sentence.text) is verdict
