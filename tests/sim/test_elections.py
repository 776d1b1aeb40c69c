"""Elections with random directors, networks and faults. PYVRRP_SIM_EXAMPLES is the number of examples."""

from __future__ import annotations

import os

import pytest
from hypothesis import HealthCheck, Phase, given, settings

from tests.profiles import examples
from tests.sim.helpers.worlds import Scene, masters, report, scenes

EXAMPLES = int(os.environ.get("PYVRRP_SIM_EXAMPLES", "200"))


@pytest.mark.slow
@pytest.mark.timeout(0)
@given(scenes())
@settings(
    max_examples=examples(EXAMPLES),
    deadline=None,
    suppress_health_check=list(HealthCheck),
    phases=(Phase.explicit, Phase.reuse, Phase.generate, Phase.shrink),
)
def test_there_is_one_master(scene: Scene) -> None:
    world = scene.world()
    story = world.play(scene)
    for instance in next(iter(scene.configs.values())).vrrp_instances:
        assert len(masters(story, instance.name)) == 1, report(scene, story)
