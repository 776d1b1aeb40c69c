"""With the files of `pyvrrp init`, a master advertises once more when it yields. That is no split brain."""

from __future__ import annotations

from pathlib import Path

import pytest

from pyvrrp.core.notes import Log
from pyvrrp.core.vrrp.messages import Action
from pyvrrp.tools.simulate.world import Director, World
from tests.unit.cli.helpers.commands import VIP, init, run


def alarms(folder: Path, directors: str, delay: str, steps: list[str]) -> list[str]:
    """Return the name of the director for each log line about a split brain."""
    found = []
    perform = World._perform

    def watch(world: World, director: Director, actions: list[Action]) -> bool:
        lines = [action.text for action in actions if isinstance(action, Log)]
        found.extend(director.name for line in lines if "split brain" in line)
        return perform(world, director, actions)

    files = [str(folder / f"{name}.conf") for name in directors]
    init(*files, *VIP, "--preempt")
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(World, "_perform", watch)
        done = run("simulate", *files, "--for=30s", f"--delay={delay}", *(f"--at={step}" for step in steps))
    assert done.stderr == ""
    return found


@pytest.mark.slow
@pytest.mark.parametrize("directors", ["ab", "abc", "abcde"])
@pytest.mark.parametrize("delay", ["200us", "12ms"])
@pytest.mark.parametrize(
    "steps",
    [["10s start a"], ["10s start b", "10.5s start a"], ["10s stop a"]],
    ids=["preemption", "two preemptions", "stop"],
)
def test_an_election_raises_no_alarm(tmp_path: Path, directors: str, delay: str, steps: list[str]) -> None:
    assert alarms(tmp_path, directors, delay, steps) == []


def test_a_backup_reports_a_lasting_split_brain_once(tmp_path: Path) -> None:
    assert alarms(tmp_path, "abc", "200us", ["10s loss 100% a -> b", "10s loss 100% b -> a"]) == ["c"]
