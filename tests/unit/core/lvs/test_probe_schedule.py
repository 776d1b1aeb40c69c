"""The rate of the probes, and what their answers mean."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable
from itertools import pairwise

import pytest

from pyvrrp.core.lvs.messages import PortState, ProbeOnce, ProbeResult, StartProbes, StopProbes
from pyvrrp.core.lvs.probe_schedule import SOURCE_PORTS, Probe, ProbeSchedule
from pyvrrp.model.checkers import ConnectOptions
from pyvrrp.model.endpoint import Endpoint
from pyvrrp.model.redispatch import PROBES_PER_SECOND
from pyvrrp.time_units import SECOND
from tests.unit.core.lvs.helpers.samples import RS1, RS2, VIP, endpoint


def places(number: int) -> list[Endpoint]:
    return [endpoint(f"10.0.{index // 250}.{index % 250 + 1}:80") for index in range(number)]


def start(schedule: ProbeSchedule, servers: list[Endpoint], *, is_suspect: bool = False) -> ProbeSchedule:
    for place in servers:
        schedule.start(StartProbes(VIP, place, ConnectOptions(target=place), is_suspect))
    return schedule


def run(schedule: ProbeSchedule, begin: int, end: int, port: Callable[[Endpoint], bool | None]) -> list[Probe]:
    """The probes between these seconds. `port` answers them at once."""
    at, sent = begin * SECOND, []
    while (due := schedule.deadline()) is not None and (at := max(at, due)) < end * SECOND:
        for probe in schedule.advance(at):
            sent.append(probe)
            if (accepts := port(probe.options.target)) is not None:
                schedule.answered(probe.options.target, probe.sequence, accepts=accepts, at=at)
    return sent


@pytest.mark.parametrize(("number", "each"), [(3, 20), (100, 20), (200, 10), (1000, 2)])
def test_all_servers_share_the_limit_equally(number: int, each: int) -> None:
    sent = run(start(ProbeSchedule(0), places(number)), 0, 4, lambda _: True)
    assert Counter(probe.options.target for probe in sent) == dict.fromkeys(places(number), each)


@pytest.mark.parametrize("failing", [1, 50, 500])
def test_servers_in_doubt_get_up_to_half_of_the_probes(failing: int) -> None:
    servers = places(1000)
    suspects = set(servers[:failing])
    schedule = start(start(ProbeSchedule(0), servers), servers[:failing], is_suspect=True)
    sent = Counter(probe.options.target for probe in run(schedule, 0, 4, lambda place: place not in suspects))
    assert sent.total() == 4 * PROBES_PER_SECOND
    assert min(sent[place] for place in suspects) >= min(8, 1000 // failing)
    assert min(sent[place] for place in servers[failing:]) >= 1


@pytest.mark.parametrize(("has_accepted", "probes"), [(False, 6), (True, 15)])
def test_a_port_that_has_only_refused_gets_fewer_probes(has_accepted: bool, probes: int) -> None:
    schedule = start(ProbeSchedule(0), [RS1], is_suspect=True)
    run(schedule, 0, int(has_accepted), lambda _: True)
    assert len(run(schedule, 1, 4, lambda _: False)) == probes


def test_many_new_doubts_do_not_exceed_the_limit() -> None:
    schedule = start(ProbeSchedule(0), places(2000), is_suspect=True)
    assert len(run(schedule, 0, 1, lambda _: False)) == PROBES_PER_SECOND


def test_only_changes_are_reported() -> None:
    schedule = start(ProbeSchedule(0), [RS1])
    run(schedule, 0, 5, lambda _: True)
    run(schedule, 5, 10, lambda _: False)
    assert [result.state for result in schedule.take_results()] == [PortState.ACCEPTS, PortState.REFUSES]


def test_probes_need_few_source_ports_and_their_sequence_numbers_rise() -> None:
    schedule = start(ProbeSchedule(2**32 - 1), [RS1])
    answered, lost = run(schedule, 0, 5, lambda _: True), run(schedule, 5, 20, lambda _: None)
    assert {probe.source_port for probe in answered} == {0}
    assert {probe.source_port for probe in lost} == set(range(SOURCE_PORTS))
    assert all(65535 < (b.sequence - a.sequence) % 2**32 < 2**31 for a, b in pairwise(answered + lost))


def test_an_answer_needs_the_right_sender_and_number() -> None:
    schedule = start(ProbeSchedule(0), [RS1], is_suspect=True)
    (probe,) = schedule.advance(0)
    schedule.answered(RS2, probe.sequence, accepts=True, at=1)
    schedule.answered(RS1, probe.sequence + 1, accepts=True, at=1)
    assert schedule.take_results() == ()
    for accepts in (True, False):  # the second one is a duplicate
        schedule.answered(RS1, probe.sequence, accepts=accepts, at=1)
    assert schedule.take_results() == (ProbeResult(VIP, RS1, PortState.ACCEPTS),)


@pytest.mark.parametrize(("answer", "probes"), [(True, 1), (False, 1), (None, 3)])
def test_a_witness_is_asked_until_it_answers_or_is_silent(answer: bool | None, probes: int) -> None:
    schedule = ProbeSchedule(0)
    schedule.ask_once(ProbeOnce(VIP, RS1, ConnectOptions(target=RS1)))
    assert len(run(schedule, 0, 10, lambda _: answer)) == probes
    assert schedule.take_results() == (() if answer is None else (ProbeResult(VIP, RS1, PortState.REACHED),))
    assert schedule.deadline() is None


def test_a_late_answer_after_the_stop_is_ignored() -> None:
    schedule = start(ProbeSchedule(0), [RS1])
    (probe,) = schedule.advance(0)
    schedule.stop(StopProbes(VIP, RS1))
    schedule.answered(RS1, probe.sequence, accepts=True, at=1)
    assert (schedule.take_results(), schedule.deadline()) == ((), None)
