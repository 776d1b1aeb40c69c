from __future__ import annotations

import pytest

from pyvrrp.model.tracked import Tracked
from pyvrrp.time_units import MINUTE, SECOND
from pyvrrp.tools.simulate.chaos import default_scenario, random_faults, settle_time
from pyvrrp.tools.simulate.steps import Crash, Heal, Start
from pyvrrp.tools.simulate.topology import build_topology
from pyvrrp.tools.simulate.world import World
from tests.unit.tools.simulate.helpers.stage import config, instance, pair


def test_the_default_scenario() -> None:
    steps, length = default_scenario(pair())
    assert steps[0].step == Crash("a")
    world = World(pair(), steps)
    world.run(length)
    assert not world.finish().violations


def test_settle_time_includes_all_delays() -> None:
    slow = config(instance(advert_int=10 * SECOND, preempt_delay=20 * SECOND), vrrp_startup_delay=30 * SECOND)
    assert settle_time({"a": slow}) > 2 * 80 * SECOND


def test_the_seed_determines_the_faults() -> None:
    configs = pair(track_script=(Tracked(name="chk"),), track_file=(Tracked(name="n", weight=1),))
    topology = build_topology(configs)
    one, again, other = (random_faults(seed, configs, topology, 60 * MINUTE, MINUTE) for seed in (1, 1, 2))
    assert one == again != other
    assert 60 < len(one) < 300
    assert {type(timed.step).__name__ for timed in one + other} >= {"Crash", "Stall", "Partition", "Quality", "Track"}


def test_all_faults_are_repaired_at_the_end() -> None:
    configs = pair()
    steps = random_faults(7, configs, build_topology(configs), 20 * MINUTE, MINUTE)
    last = max(timed.at for timed in steps)
    assert last <= 20 * MINUTE - settle_time(configs)
    assert {str(timed.step) for timed in steps if timed.at == last} >= {str(Heal()), str(Start("a")), str(Start("b"))}


@pytest.mark.slow
def test_hours_of_random_faults_without_violations() -> None:
    configs = pair()
    for seed in range(4):
        world = World(configs, random_faults(seed, configs, build_topology(configs), 60 * MINUTE, MINUTE), seed=seed)
        world.run(60 * MINUTE)
        assert not world.finish().violations
