"""`server remove` and `server weight 0` keep the last working server of a pool, as `drain` does."""

from __future__ import annotations

import asyncio
from dataclasses import replace
from pathlib import Path
from typing import Any
from unittest.mock import AsyncMock

import pytest

from pyvrrp.extensions.real_servers import last_server
from tests.topology.helpers.lab import VIP, instance
from tests.unit.extensions.real_servers.helpers.slow_workers import CHECK, SlowWorkers, pool
from tests.unit.observe.helpers.example_status import MASTER

A, B, NEW = (f"10.0.0.{number}:80" for number in (1, 2, 3))
TAKE = pytest.mark.parametrize("how", ["remove", "weight"])
TAKE_OR_DRAIN = pytest.mark.parametrize("how", ["remove", "weight", "drain"])


@pytest.fixture(autouse=True)
def _quick_polls(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(last_server, "_POLL_SECONDS", 0.001)


def started(directory: Path, weights: dict[str, int], dead: str = "", lines: str = "lb_algo wrr") -> SlowWorkers:
    director = SlowWorkers(directory, pool(weights, lines=lines, check=CHECK))
    director.dead = set(dead.split())
    director.run_checks()
    return director


async def take(director: SlowWorkers, how: str, server: str, **more: Any) -> Any:
    if how == "drain":
        return await director.ask("drain", server=server)
    return await director.server(how, server, 0 if how == "weight" else None, **more)


@TAKE
@pytest.mark.parametrize(("weight", "state"), [(1, "is down"), (0, "has weight 0"), (1, "is drained")])
async def test_it_needs_force(tmp_path: Path, how: str, weight: int, state: str) -> None:
    director = started(tmp_path, {A: 1, B: weight}, dead=B if state == "is down" else "")
    if state == "is drained":
        await director.ask("drain", server=B)
    refusal = await take(director, how, A, save=True)
    assert f"it is the last server of [192.0.2.10]:tcp:80 that takes new connections: {B} {state}" in refusal
    assert refusal.endswith("add --force")
    assert f"pyvrrp server {how} {A}: refused: {refusal}" in director.logged
    assert (director.serving(), director.saved.exists(), director.changed_pools) == ({A: 1}, False, ())
    assert (await take(director, how, A, force=True))["alone"] == ["192.0.2.10:80"]
    assert director.serving() == {}


@TAKE
async def test_all_ports_of_a_machine_count_together(tmp_path: Path, how: str) -> None:
    director = started(tmp_path, {"[fd00::1]:80": 1, "[fd00::1]:81": 1, "[fd00::2]:80": 1}, dead="[fd00::2]:80")
    assert "it is the last server" in await take(director, how, "fd00::1")
    assert (await take(director, how, "[fd00::1]:80"))["alone"] == []


@TAKE
@pytest.mark.parametrize(
    ("dead", "lines"),
    [("", ""), (A, ""), (f"{A} {B}", ""), (B, "sorry_server 10.0.0.9 80")],
    ids=["another works", "it is dead", "all are dead", "sorry server"],
)
async def test_no_client_is_harmed(tmp_path: Path, how: str, dead: str, lines: str) -> None:
    director = started(tmp_path, {A: 1, B: 1}, dead, f"lb_algo wrr\n{lines}")
    assert isinstance(await take(director, how, A), dict)
    assert A not in director.serving()


async def test_a_drained_server_needs_no_force(tmp_path: Path) -> None:
    director = started(tmp_path, {A: 1, B: 1}, dead=B)
    await director.ask("drain", server=A, force=True)
    assert isinstance(await director.server("remove", A), dict)


@TAKE_OR_DRAIN
@pytest.mark.parametrize(("works", "lines"), [(True, ""), (False, ""), (True, "sorry_server 10.0.0.9 80")])
async def test_it_waits_for_the_first_check_of_an_added_server(tmp_path: Path, how: str, works: bool, lines) -> None:
    director = started(tmp_path, {A: 1}, "" if works else NEW, f"lb_algo wrr\n{lines}")
    await director.server("add", NEW)
    taking = asyncio.create_task(take(director, how, A))
    while director.workers.read_snapshot.call_count < 3 and not taking.done():
        await asyncio.sleep(0.001)
    assert isinstance(await director.server("weight", NEW, 2), dict), "other commands do not wait"
    assert (taking.done(), director.serving()) == (False, {A: 1})
    director.run_checks()
    answer = await taking
    assert director.serving() == ({NEW: 2} if works else {A: 1})
    assert works or f"{NEW} is down. Nothing was changed" in answer


@TAKE_OR_DRAIN
async def test_the_wait_has_a_limit(tmp_path: Path, how: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(last_server, "FIRST_CHECK_SECONDS", 0.01)
    director = started(tmp_path, {A: 1})
    await director.server("add", NEW)
    assert "The first checks have not ended within 0.01 s" in await take(director, how, A)
    assert director.serving() == {A: 1}


async def test_it_does_not_wait_for_a_server_that_would_get_no_clients(tmp_path: Path) -> None:
    director = started(tmp_path, {A: 1})
    await director.ask("server", action="add", server=NEW, virtual_server="192.0.2.10", weight=0)
    director.workers.read_snapshot.reset_mock()
    assert f"{NEW} has weight 0" in await director.server("remove", A)
    assert director.workers.read_snapshot.call_count == 1


async def test_it_does_not_wait_for_checks_that_are_suspended(tmp_path: Path) -> None:
    director = started(tmp_path, {A: 1}, lines="lb_algo wrr\nha_suspend")
    await director.server("add", NEW)
    director.workers.read_snapshot.reset_mock()
    assert isinstance(await director.server("remove", A), dict)
    assert director.workers.read_snapshot.call_count == 1


@TAKE_OR_DRAIN
@pytest.mark.parametrize("is_master", [False, True])
async def test_a_backup_cannot_wait_for_a_check_from_a_vip(
    tmp_path: Path, how: str, is_master: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(last_server, "FIRST_CHECK_SECONDS", 0.02)
    check = f"TCP_CHECK {{\nbindto {VIP}\n}}\n"
    director = SlowWorkers(tmp_path, instance(MASTER.name) + pool({A: 1}, check=check))
    director.workers.read_instances = AsyncMock(return_value=[MASTER if is_master else replace(MASTER, state="BACKUP")])
    await director.server("add", NEW)
    assert ("it is the last server" in str(await take(director, how, A))) == is_master
    if not is_master and how != "remove":
        assert "it is the last server" in await take(director, how, NEW)
