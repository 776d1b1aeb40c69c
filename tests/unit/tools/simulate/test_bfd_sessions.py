"""BFD sessions between simulated directors."""

from __future__ import annotations

from dataclasses import replace
from ipaddress import ip_address

import pytest

from pyvrrp.model.tracked import BfdInstance, Tracked
from pyvrrp.time_units import MILLISECOND, SECOND
from pyvrrp.tools.simulate.results import Fault
from pyvrrp.tools.simulate.what_if import Outcome, what_if
from pyvrrp.tools.simulate.world import World
from tests.unit.tools.simulate.helpers.stage import config, instance, pair, steps

A, B, GATEWAY = (ip_address(f"192.0.2.{number}") for number in (11, 12, 254))


def bfd(source, neighbor) -> BfdInstance:
    return BfdInstance(
        name="S", source_ip=source, neighbor_ip=neighbor, min_tx=50 * MILLISECOND, min_rx=50 * MILLISECOND, multiplier=3
    )


def directors(*, neighbors=(B, A)):
    track = {"track_bfd": (Tracked(name="S"),)}
    configs = {name: config(instance(priority=priority, **track)) for name, priority in (("a", 150), ("b", 100))}
    sessions = bfd(A, neighbors[0]), bfd(B, neighbors[1])
    return {
        name: replace(config, bfd_instances=(session,))
        for (name, config), session in zip(configs.items(), sessions, strict=True)
    }


def played(text: str, seconds: float, configs=None) -> World:
    world = World(configs or directors(), steps(text))
    world.run(round(seconds * SECOND))
    return world


def states(world: World) -> tuple[str, ...]:
    return tuple(view.state for director in world.directors.values() for view in director.views.values())


@pytest.mark.parametrize(
    ("step", "expected"),
    [
        ("crash a", ("FAULT",)),
        ("partition a | b", ("FAULT", "FAULT")),
        ("link a eth0 down", ("FAULT", "FAULT")),
        ("stop a", ("MASTER",)),
        ("kill a", ("MASTER", "BACKUP")),
        ("stall a 100ms", ("MASTER", "BACKUP")),
        ("stall a 1s", ("BACKUP", "BACKUP")),  # both were in FAULT
    ],
)
def test_a_failed_session_changes_the_other_director(step: str, expected: tuple[str, ...]) -> None:
    world = played("", 10)
    assert states(world) == ("MASTER", "BACKUP")
    world.take(steps(f"at 10s {step}")[0].step)
    world.run(11 * SECOND + 10 * MILLISECOND)
    if "stop" in step:
        world.run(20 * SECOND)
    assert states(world) == expected


def test_directors_that_track_each_other_do_not_work_together() -> None:
    world = played("at 10s crash a\n", 20)
    (violation,) = world.finish().violations
    assert (violation.fault, violation.directors) == (Fault.NONE, ("b",))
    assert violation.why.startswith("b is in FAULT: tracked BFD session down: S")


def test_a_fault_of_its_own_is_an_excuse() -> None:
    assert played("at 10s crash a\nat 10s link b eth0 down\n", 20).finish().violations == []


def test_a_session_fails_at_both_ends() -> None:
    outcomes = what_if(directors(), "S")
    assert [Outcome.master(outcome.after) for outcome in outcomes] == [None, None]


def test_both_sessions_return_after_a_partition() -> None:
    assert states(played("at 10s partition a | b\nat 20s heal\n", 30)) == ("MASTER", "BACKUP")


def test_a_neighbor_outside_the_simulation_is_up() -> None:
    world = played("at 10s crash a\n", 20, directors(neighbors=(GATEWAY, GATEWAY)))
    assert states(world) == ("MASTER",)


def test_stable_sessions_send_no_simulated_packets() -> None:
    world = played("", 10)
    before = world._sequence
    world.run(3600 * SECOND)
    with_sessions = world._sequence - before
    plain = World(pair(), ())
    plain.run(10 * SECOND)
    before = plain._sequence
    plain.run(3600 * SECOND)
    assert with_sessions < 1.1 * (plain._sequence - before)
