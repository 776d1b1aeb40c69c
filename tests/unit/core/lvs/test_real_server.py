"""A real server: the sum of its checkers, and what IPVS should hold of it."""

from __future__ import annotations

from dataclasses import replace

import pytest

from pyvrrp.core.lvs.check_schedule import CheckSchedule
from pyvrrp.core.lvs.ipvs_table import Destination
from pyvrrp.core.lvs.real_server import RealServerState, display_name
from pyvrrp.model.checkers import Checker, CheckTiming, HttpCheck, MiscCheck, Url
from pyvrrp.model.lvs import ServiceKey, VirtualServer
from pyvrrp.model.real_server import Forwarding, RealServer
from pyvrrp.model.scripts import Command
from tests.unit.core.lvs.helpers.samples import RS1, VIP, endpoint, real_server, tcp_check


def new(at: RealServerState, checker: Checker, up: bool) -> CheckSchedule:
    return CheckSchedule(0, checker, up, endpoint=at.checked_endpoint(checker))


def server(config: RealServer) -> RealServerState:
    made = RealServerState(config.endpoint, config, VirtualServer(key=VIP, scheduler="wlc"), 0)
    made.begin(0)
    made.begin_checks(new)
    return made


def reconfigure(machine: RealServerState, config: RealServer) -> list[CheckSchedule]:
    gone = machine.reconfigure(config, 5, new, lambda longest: 0)
    machine.judge(5)
    return gone


def test_names() -> None:
    assert display_name(RS1, VIP) == "[10.0.0.1]:tcp:80"
    assert display_name(endpoint("fd00::1@80"), ServiceKey(2, None, None, 7)) == "[fd00::1]:none:80"


def test_without_checkers_it_is_always_up() -> None:
    assert server(real_server(RS1, checks=0)).alive


def test_an_alpha_server_begins_down() -> None:
    assert not server(real_server(RS1, timing={"alpha": True})).alive


def test_one_failed_checker_is_enough_for_a_failure() -> None:
    machine = server(real_server(RS1, checks=2))
    one, two = machine.checkers
    seen = []
    for checking, up in ((one, False), (two, False), (one, True), (two, True)):
        checking.up = up
        seen.append((machine.judge(7), machine.alive))
    assert seen == [(True, False), (False, False), (False, False), (True, True)]
    assert machine.since == 7


@pytest.mark.parametrize(
    ("alive", "in_use", "inhibit", "weight"),
    [
        (True, True, False, 3),
        (True, True, True, 3),
        (True, False, False, None),
        (True, False, True, 0),
        (False, True, False, None),
        (False, True, True, 0),
        (False, False, False, None),
        (False, False, True, 0),
    ],
)
def test_the_destination_in_ipvs(alive: bool, in_use: bool, inhibit: bool, weight: int | None) -> None:
    machine = server(real_server(RS1, weight=3, inhibit_on_failure=inhibit))
    machine.alive = alive
    expected = None if weight is None else Destination(endpoint=RS1, forwarding=Forwarding.NAT, weight=weight)
    assert machine.destination(in_use) == expected


def test_a_reload_keeps_the_state_of_the_same_checker() -> None:
    machine = server(real_server(RS1))
    machine.checkers[0].up = False
    machine.judge(1)
    assert reconfigure(machine, real_server(RS1, timing={"retry": 9})) == []
    assert (machine.alive, machine.checkers[0].timing.retry) == (False, 9)


def test_a_server_is_up_after_a_reload_removes_the_failed_checker() -> None:
    machine = server(real_server(RS1, checks=2))
    machine.checkers[1].up = False
    machine.judge(1)
    failed = machine.checkers[1]
    assert reconfigure(machine, real_server(RS1, checks=1)) == [failed]
    assert machine.alive


@pytest.mark.parametrize("alpha", [False, True])
def test_a_new_checker_never_takes_a_server_down(alpha: bool) -> None:
    machine = server(real_server(RS1))
    added = tcp_check(endpoint("10.0.0.1:81"), alpha=alpha)
    reconfigure(machine, replace(machine.config, checkers=(*machine.config.checkers, added)))
    assert machine.alive


@pytest.mark.parametrize(("alpha", "alive"), [(False, True), (True, False)])
def test_a_checker_of_another_port_that_replaces_the_failed_one(alpha: bool, alive: bool) -> None:
    machine = server(real_server(RS1))
    machine.checkers[0].up = False
    machine.judge(1)
    added = tcp_check(endpoint("10.0.0.1:81"), alpha=alpha)
    reconfigure(machine, replace(machine.config, checkers=(added,)))
    assert machine.alive == alive


def with_timeout(checker: Checker) -> Checker:
    return replace(checker, connect=replace(checker.connect, connect_timeout=1))


HTTP = HttpCheck(connect=tcp_check(RS1).connect, urls=(Url(path="/"),), timing=CheckTiming())
SCRIPT = MiscCheck(command=Command(("/bin/check",)), timeout=1, timing=CheckTiming())


@pytest.mark.parametrize("was_up", [False, True])
@pytest.mark.parametrize(
    ("old", "edited"),
    [
        (tcp_check(RS1), with_timeout(tcp_check(RS1))),
        (tcp_check(RS1), HTTP),
        (HTTP, replace(HTTP, urls=(Url(path="/health"),))),
        (SCRIPT, replace(SCRIPT, command=Command(("/bin/check", "--quiet")))),
    ],
)
def test_an_edited_checker_keeps_its_last_result(old: Checker, edited: Checker, was_up: bool) -> None:
    machine = server(replace(real_server(RS1), checkers=(old,)))
    machine.checkers[0].finished(1, None if was_up else "refused", "RS1")
    machine.judge(1)
    reconfigure(machine, replace(machine.config, checkers=(edited,)))
    assert machine.alive is was_up
    machine.checkers[0].finished(6, None, "RS1")
    machine.judge(6)
    assert machine.alive


def test_two_equal_checkers_stay_two() -> None:
    twice = replace(real_server(RS1), checkers=(tcp_check(RS1), tcp_check(RS1)))
    machine = server(twice)
    one, two = machine.checkers
    assert reconfigure(machine, twice) == []
    assert machine.checkers == (one, two)
    assert reconfigure(machine, real_server(RS1)) == [two]
