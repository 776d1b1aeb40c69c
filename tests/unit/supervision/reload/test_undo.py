"""`reload --previous` beside the changes of `pyvrrp server`, also after a restart."""

from __future__ import annotations

from pathlib import Path

import pytest

from pyvrrp.record.object_json import from_graph
from tests.unit.extensions.real_servers.helpers.slow_workers import CHECK, SlowWorkers, pool

A, B, C, D = (f"10.0.0.{number}:80" for number in (1, 2, 3, 4))
FIRST = {A: 3, B: 2}
RESTARTS = pytest.mark.parametrize("restarts", [0, 2])


@pytest.fixture
def director(tmp_path: Path) -> SlowWorkers:
    return SlowWorkers(tmp_path, pool(FIRST))


@RESTARTS
@pytest.mark.parametrize("wrong", [{D: 1}, {A: 4, B: 2}], ids=["other servers", "another weight"])
async def test_the_changes_that_it_brings_back_are_saved(director: SlowWorkers, wrong: dict, restarts: int) -> None:
    await director.server("add", C)
    await director.server("remove", A)
    director.edit(pool(wrong))
    await director.ask("reload")
    for _ in range(restarts):
        director.restart()
    assert (await director.ask("reload", previous=True))["applied"]
    assert director.serving() == {B: 2, C: 2}
    assert {change.server for change in director.status.server_changes} == {A, C}
    director.edit(pool(FIRST))
    director.start()
    assert director.serving() == {B: 2, C: 2}


@RESTARTS
@pytest.mark.parametrize("save", [False, True])
async def test_it_keeps_later_commands(director: SlowWorkers, save: bool, restarts: int) -> None:
    await director.server("weight", A, 7)
    director.edit(pool({A: 4, B: 2}))
    await director.ask("reload")
    await director.server("add", D, 5)
    await director.server("add", C, 6, save=save)
    for _ in range(restarts):
        director.restart()
    await director.server("remove", B, save=save)
    assert (await director.ask("reload", previous=True))["ended_changes"] == []
    assert director.serving() == {A: 7, C: 6, D: 5}


@RESTARTS
async def test_it_knows_the_blocks_of_the_earlier_file(director: SlowWorkers, restarts: int) -> None:
    """A server that a saved line removes gets the weight of its block when it returns."""
    await director.server("remove", A, save=True)
    director.edit(pool(FIRST, lines="lb_algo wlc"))
    await director.ask("reload")
    for _ in range(restarts):
        director.restart()
    await director.ask("reload", previous=True)
    await director.server("add", A)
    assert director.serving() == FIRST
    assert "virtual_server" in director.from_files.blocks


@pytest.mark.parametrize("save", [False, True])
async def test_a_reload_without_an_edit_does_not_replace_it(director: SlowWorkers, save: bool) -> None:
    director.start(pool(FIRST, check=CHECK) + "include pyvrrp-servers.conf\n")
    director.edit(pool(FIRST, lines="lb_algo wlc", check=CHECK))
    await director.ask("reload")
    for command in (("remove", A), ("add", C), ("add", A), ("weight", B, 0), ("remove", C), ("add", D), ("add", C)):
        assert isinstance(await director.server(*command, save=save), dict)
        director.run_checks()
    await director.ask("reload")
    await director.ask("reload", previous=True)
    assert director.config.virtual_servers[0].scheduler == "wrr"


async def test_the_last_release_finds_the_ended_changes_in_its_key(director: SlowWorkers) -> None:
    await director.server("remove", A)
    director.edit(pool({D: 1}))
    await director.ask("reload")
    previous = director.hand_over()["previous"]
    assert director.weights(from_graph(previous)) == {B: 2}
    director.start(handed={"previous": previous})  # that is all that it hands over
    await director.ask("reload", previous=True)
    assert director.serving() == {B: 2}
