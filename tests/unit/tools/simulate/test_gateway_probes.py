"""`track_gateway` in the simulator, and the steps `cut` and `router`, with the pair of examples/lvs-nat."""

from __future__ import annotations

from pathlib import Path

import pytest

from pyvrrp.model.config import Config
from pyvrrp.time_units import MINUTE, SECOND
from pyvrrp.tools.simulate.chaos import random_faults
from pyvrrp.tools.simulate.topology import build_topology
from pyvrrp.tools.simulate.world import World
from tests.unit.cli.helpers.commands import run
from tests.unit.config.helpers.files import loaded
from tests.unit.tools.simulate.helpers.stage import play, steps

EXAMPLE = Path(__file__).parents[4] / "examples" / "lvs-nat"


def text(name: str, line: str = "track_gateway") -> str:
    """The example has the keyword as a comment."""
    folder = {"a": "director1", "b": "director2"}[name]
    return (EXAMPLE / folder / "keepalived.conf").read_text().replace("# track_gateway", line)


def pair(line: str = "track_gateway") -> dict[str, Config]:
    return {name: loaded(text(name, line)).config for name in "ab"}


def final_states(scenario: str, line: str = "track_gateway") -> str:
    """The step `reload` takes the new line instead of a file."""
    results = play(pair(line), scenario, 40, reload=lambda name, new_line: pair(new_line)[name])
    assert not results.violations
    states = {change.director: change.state for change in results.changes}
    return f"{states['a']} {states['b']}"


@pytest.fixture
def files(tmp_path: Path) -> list[str]:
    for name in "ab":
        (tmp_path / f"{name}.conf").write_text(text(name))
    return [str(tmp_path / f"{name}.conf") for name in "ab"]


@pytest.mark.parametrize(
    ("scenario", "expected"),
    [
        ("at 10s cut b bond1", "MASTER FAULT"),
        ("at 10s cut b bond1\nat 20s heal", "MASTER BACKUP"),
        ("at 10s cut b bond1\nat 20s kill b", "MASTER FAULT"),
        ("at 10s cut b bond1\nat 20s stall a 5s\nat 20s stall b 5s", "MASTER FAULT"),
        ("at 10s cut b bond1\nat 20s crash a", "OFF MASTER"),
        ("at 10s cut b bond1\nat 20s reload b nopreempt", "MASTER MASTER"),
        ("at 10s cut b bond1\nat 20s start b", "MASTER FAULT"),
        ("at 10s cut a bond1", "FAULT MASTER"),
        ("at 10s cut a bond1 out", "FAULT MASTER"),
        ("at 10s cut a bond1 in", "MASTER BACKUP"),
        ("at 10s partition a | b on bond1", "MASTER MASTER"),
        ("at 10s router down", "MASTER BACKUP"),
        ("at 10s router down\nat 30s cut b bond1", "MASTER MASTER"),
        ("at 10s router down\nat 20s router up\nat 30s cut b bond1", "MASTER FAULT"),
    ],
)
def test_the_states_after_a_scenario(scenario: str, expected: str) -> None:
    assert final_states(scenario) == expected


def test_a_reload_adds_the_keyword() -> None:
    assert final_states("at 20s cut b bond1", "") == "MASTER MASTER"
    assert final_states("at 10s reload b track_gateway\nat 20s cut b bond1", "") == "MASTER FAULT"


def test_the_given_router_is_asked() -> None:
    results = play(pair("track_gateway 192.0.2.77"), "at 20s cut b bond1", 30)
    assert "192.0.2.77" in results.changes[-1].why


@pytest.mark.parametrize("step", ["cut a eth0", "cut a eth0 in", "cut b eth1 out", "router down", "router up"])
def test_a_step_is_printed_as_it_is_written(step: str) -> None:
    assert str(steps(f"at 1s {step}")[0].step) == step


@pytest.mark.parametrize(
    ("step", "message"),
    [
        ("cut a", "write `cut DIRECTOR INTERFACE [in|out]`"),
        ("cut a bond1 up", "write `cut DIRECTOR INTERFACE [in|out]`"),
        ("cut a eth7", "a has no such interface; there are bond1, eth1"),
        ("router a down", "write `router up|down`"),
    ],
)
def test_a_wrong_step_is_explained(files: list[str], step: str, message: str) -> None:
    assert message in run("simulate", *files, f"--at=10s {step}").stderr


def test_the_default_scenario_cuts_each_director_off(files: list[str]) -> None:
    output = run("simulate", *files).stdout
    assert output.startswith("These directors work together")
    assert "* cut a bond1" in output
    assert "* cut b bond1" in output


def test_a_master_that_stays_cut_off_is_reported(files: list[str]) -> None:
    output = " ".join(run("simulate", *files, "--at=10s cut a bond1 in").stdout.split())
    assert output.startswith("a has 192.0.2.10 at the end, although it is cut off from the network of bond1.")


@pytest.mark.slow
def test_random_faults_include_both_steps() -> None:
    configs = pair()
    faults = random_faults(1, configs, build_topology(configs), 30 * MINUTE, 20 * SECOND)
    assert {"cut", "router"} <= {str(timed.step).split()[0] for timed in faults}
    world = World(configs, faults)
    world.run(30 * MINUTE)
    assert not world.finish().violations
