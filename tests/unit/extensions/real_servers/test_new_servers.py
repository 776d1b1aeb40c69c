"""The weight of a server that `pyvrrp server add` gets without one."""

from __future__ import annotations

from pathlib import Path

import pytest

from pyvrrp.cli import server as server_cli
from tests.unit.extensions.real_servers.helpers.slow_workers import CHECK, VIP, SlowWorkers, pool

A, B, NEW = (f"10.0.0.{number}:80" for number in (1, 2, 3))


@pytest.mark.parametrize(
    ("scheduler", "first", "second", "expected"),
    [
        ("wrr", 100, 100, 100),
        ("wlc", 9, 3, 3),
        ("wrr", 0, 7, 7),
        ("wrr", 0, 0, 1),
        ("fo", 100, 50, 49),
        ("ovf", 100, 100, 99),
        ("fo", 100, 1, 1),
        ("fo", 0, 0, 1),
        ("fo", 1, 0, 0),
        ("ovf", 1, 1, 0),
    ],
)
async def test_it_follows_the_pool(tmp_path: Path, scheduler: str, first: int, second: int, expected: int) -> None:
    director = SlowWorkers(tmp_path, pool({A: first, B: second}, lines=f"lb_algo {scheduler}"))
    answer = await director.server("add", NEW)
    assert (answer["weights"], director.serving().get(NEW, 0)) == ([expected], expected)
    assert ("has weight 0 and gets no connections" in "".join(answer["warnings"])) == (expected == 0)


async def test_it_does_not_replace_a_standby_that_is_active(tmp_path: Path) -> None:
    director = SlowWorkers(tmp_path, pool({A: 100, B: 1}, lines="lb_algo fo", check=CHECK))
    director.dead = {A}
    director.run_checks()
    assert (await director.server("add", NEW))["weights"] == [0]


@pytest.mark.parametrize("saves_removal", [False, True])
@pytest.mark.parametrize("saves_return", [False, True])
async def test_a_server_of_the_file_gets_its_weight(tmp_path: Path, saves_removal: bool, saves_return: bool) -> None:
    director = SlowWorkers(tmp_path, pool({A: 100, B: 5}))
    await director.server("remove", A, save=saves_removal)
    director.start()
    await director.server("add", A, save=saves_return)
    assert director.serving() == {A: 100, B: 5}


async def test_the_command_names_the_weight_of_each_pool(tmp_path: Path, monkeypatch, capsys) -> None:
    director = SlowWorkers(tmp_path, pool({A: 100}) + pool({"10.0.0.1:443": 5}, 443))
    answer = await director.server("add", "10.0.0.3", virtual_server=VIP)
    monkeypatch.setattr(server_cli, "call", lambda *arguments, **options: answer)
    assert server_cli.change("add", "10.0.0.3", virtual_server=VIP, save=False, socket=None, netns=None) == 0
    said = " ".join(capsys.readouterr().out.split())
    assert f"added to [{VIP}]:tcp:80 with weight 100, [{VIP}]:tcp:443 with weight 5." in said
