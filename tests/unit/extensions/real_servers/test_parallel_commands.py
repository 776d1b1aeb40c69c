"""Commands and reloads that overlap act as if they had come one after the other."""

from __future__ import annotations

import asyncio
from itertools import permutations
from pathlib import Path

import pytest

from tests.unit.extensions.real_servers.helpers.slow_workers import VIP, SlowWorkers, pool

A, B, C, D = (f"10.0.0.{number}:80" for number in (1, 2, 3, 4))
M, N = "10.0.1.1:25", "10.0.1.2:25"
MAIL = pool({M: 1}, 25)
SAVE = pytest.mark.parametrize("save", [False, True])


@pytest.fixture
def director(tmp_path: Path) -> SlowWorkers:
    return SlowWorkers(tmp_path, pool({A: 1, B: 1}) + MAIL)


def after_a_start(director: SlowWorkers) -> list[dict[str, int]]:
    """What both pools serve now. A new daemon must agree."""
    before = [director.serving(0), director.serving(1)]
    director.start()
    assert [director.serving(0), director.serving(1)] == before
    return before


@SAVE
async def test_a_weight_does_not_bring_a_removed_server_back(director: SlowWorkers, save: bool) -> None:
    *_, refusal = await asyncio.gather(
        director.server("weight", M, 2), director.server("remove", A), director.server("weight", A, 5, save=save)
    )
    assert f"there is no real server {A}" in refusal
    assert after_a_start(director) == [{B: 1}, {M: 2}]


@SAVE
async def test_a_refusal_erases_no_other_command(director: SlowWorkers, save: bool) -> None:
    answers = await asyncio.gather(
        director.server("weight", M, 2),
        director.server("remove", A, save=save),
        director.server("remove", B, save=save),
        director.server("add", N, virtual_server=f"{VIP}:25", save=save),
    )
    assert [isinstance(answer, dict) for answer in answers] == [True, True, False, True]
    assert after_a_start(director) == [{B: 1}, {M: 2, N: 2}]


@SAVE
async def test_the_undo_after_a_problem_of_a_worker_erases_no_other_command(director: SlowWorkers, save: bool) -> None:
    director.problems = ["the worker has died"]
    undone, _ = await asyncio.gather(director.server("add", C, save=save), director.server("add", D, save=save))
    assert undone == "the worker has died. The change was undone"
    assert after_a_start(director) == [{A: 1, B: 1, D: 1}, {M: 1}]


async def test_save_beside_a_reload_keeps_the_other_changes(director: SlowWorkers) -> None:
    await director.server("add", C)
    await asyncio.gather(director.ask("reload"), director.server("add", D, save=True), director.ask("reload"))
    assert after_a_start(director) == [{A: 1, B: 1, C: 1, D: 1}, {M: 1}]


async def test_a_weight_keeps_no_server_that_a_reload_has_deleted(director: SlowWorkers) -> None:
    director.edit(pool({B: 1}) + MAIL)
    _, refusal = await asyncio.gather(director.ask("reload"), director.server("weight", A, 5))
    assert f"there is no real server {A}" in refusal
    assert after_a_start(director) == [{B: 1}, {M: 1}]


async def test_a_reload_reports_only_its_own_changes(director: SlowWorkers) -> None:
    _, report, _ = await asyncio.gather(director.server("add", C), director.ask("reload"), director.server("add", D))
    assert report["changes"] == []


async def test_an_undo_waits_for_the_reload_before_it(director: SlowWorkers) -> None:
    director.edit(pool({A: 2, B: 1}) + MAIL)
    await director.ask("reload")
    director.edit(pool({A: 3, B: 1}) + MAIL)
    await asyncio.gather(director.ask("reload"), director.ask("reload", previous=True))
    assert director.serving() == {A: 2, B: 1}


@pytest.mark.parametrize(("first", "second"), [*permutations(["drain", "remove", "weight"], 2)])
async def test_of_two_commands_for_the_last_two_servers_one_succeeds(director: SlowWorkers, first, second) -> None:
    def take(how: str, server: str):
        if how == "drain":
            return director.ask("drain", server=server)
        return director.server(how, server, 0 if how == "weight" else None)

    await director.server("add", C, 0)  # the only server of a pool has no protection
    answers = await asyncio.gather(take(first, A), take(second, B))
    assert sum(isinstance(answer, dict) for answer in answers) == len(director.serving()) == 1


async def test_a_client_that_leaves_gets_all_or_nothing(director: SlowWorkers) -> None:
    director.problems = ["the worker has died"]
    begun, waiting = (asyncio.create_task(director.server("add", server, save=True)) for server in (C, D))
    while not director.saved.exists():
        await asyncio.sleep(0)
    begun.cancel()
    waiting.cancel()
    await director.server("weight", M, 2)
    assert after_a_start(director) == [{A: 1, B: 1}, {M: 2}]
