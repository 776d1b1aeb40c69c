"""The step `servers`, with the pair of examples/lvs-nat."""

from __future__ import annotations

from pathlib import Path

import pytest

from pyvrrp.model.config import Config
from pyvrrp.time_units import MINUTE, SECOND
from pyvrrp.tools.simulate.chaos import random_faults
from pyvrrp.tools.simulate.topology import build_topology
from pyvrrp.tools.simulate.world import World
from tests.unit.config.helpers.files import loaded
from tests.unit.tools.simulate.helpers.stage import steps

EXAMPLE = Path(__file__).parents[4] / "examples" / "lvs-nat"


def pair(keyword: str = "track_virtual_servers") -> dict[str, Config]:
    texts = {name: (EXAMPLE / f"director{number}/keepalived.conf").read_text() for number, name in enumerate("ab", 1)}
    return {name: loaded(text.replace("nopreempt", f"nopreempt\n{keyword}")).config for name, text in texts.items()}


def holders(configs: dict[str, Config], scenario: str) -> str:
    """Who has the VIP after 5 minutes, and after each further one."""
    world, found = World(configs, steps(scenario)), ""
    for minute in range(5, 9):
        world.run(minute * MINUTE)
        found += "".join(name for name, director in world.directors.items() if director.held)
    assert not world.finish().violations
    return found


@pytest.mark.parametrize(
    ("scenario", "expected"),
    [
        ("at 290s servers a down\nat 6m servers a up", "abbb"),
        ("at 290s servers a down\nat +0s servers b down\nat 6m servers b up", "aabb"),
        ("at 290s servers a down\nat +5s servers a up", "aaaa"),
        ("at 290s servers a down\nat +30s kill a\nat +0s kill b", "abbb"),
        ("at 1m crash b\nat 2m servers a down\nat 6m start b", "aabb"),
    ],
)
def test_the_vip_goes_to_the_director_that_reaches_the_servers(scenario: str, expected: str) -> None:
    assert holders(pair(), scenario) == expected


def test_without_the_keyword_nothing_moves() -> None:
    assert holders(pair(""), "at 1m servers a down") == "aaaa"


def test_random_faults_include_it() -> None:
    configs = pair()
    faults = random_faults(1, configs, build_topology(configs), 30 * MINUTE, 40 * SECOND)
    assert {"servers a down", "servers b down"} & {str(timed.step) for timed in faults}
    world = World(configs, faults)
    world.run(30 * MINUTE)
    assert not world.finish().violations
