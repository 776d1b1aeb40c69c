"""MISC_CHECK with real programs: exit statuses, time limits, and processes that a script has started."""

from __future__ import annotations

import errno
from pathlib import Path
from typing import NoReturn

import pytest

from pyvrrp.checkers import misc
from pyvrrp.checkers.outcome import CannotCheck, CheckFailed, Outcome, Passed
from pyvrrp.checkers.runner import Runner
from pyvrrp.kernel.user_scripts import processes
from pyvrrp.model.checkers import CheckTiming, MiscCheck
from pyvrrp.model.scripts import Command
from pyvrrp.time_units import MILLISECOND, SECOND
from tests.unit.checkers.helpers.single_check import run_check, spawn
from tests.waiting import eventually, lives


def check(*words: str, timeout: int = 20 * SECOND, dynamic: bool = False) -> MiscCheck:
    return MiscCheck(timing=CheckTiming(), command=Command(words), timeout=timeout, dynamic=dynamic)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("script", "dynamic", "end"),
    [
        ("exit 0", False, 0),
        ("exit 0", True, 0),
        ("exit 52", True, 52),
        ("exit 2", False, "exited with status 2"),
        ("exit 1", True, "exited with status 1"),
        ("kill -9 $$", True, "killed by signal 9"),
    ],
)
async def test_exit_statuses(script: str, dynamic: bool, end: int | str) -> None:
    asked = run_check(check("/bin/sh", "-c", script, dynamic=dynamic))
    if isinstance(end, int):
        assert await asked == Passed(end)
    else:
        with pytest.raises(CheckFailed, match=f"^{end}$"):
            await asked


async def test_a_missing_program_is_a_failure() -> None:
    with pytest.raises(CheckFailed, match=r"/nosuch/program: No such file"):
        await run_check(check("/nosuch/program"))


@pytest.mark.slow
async def test_a_script_that_times_out_is_ended_with_its_children(tmp_path: Path) -> None:
    child = tmp_path / "child"
    script = f"sleep 600 & echo $! > {child}.new; mv {child}.new {child}; wait"
    with pytest.raises(CheckFailed, match=r"^timed out after 3 s$"):
        await run_check(check("/bin/sh", "-c", script, timeout=3 * SECOND))
    pid = int(child.read_text())
    await eventually(lambda: not lives(pid))


async def test_a_script_that_ignores_sigterm_is_killed(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(misc, "KILL_DELAY_SECONDS", 0.1)
    script = "trap '' TERM; while :; do sleep 0.05; done"
    with pytest.raises(CheckFailed, match="timed out"):
        await run_check(check("/bin/sh", "-c", script, timeout=300 * MILLISECOND))


async def test_cancelling_ends_the_script_and_closing_waits_for_it(tmp_path: Path) -> None:
    running = tmp_path / "pid"
    reported: list[tuple[int, Outcome]] = []
    runner = Runner(reported.extend, 10, spawn)
    script = f"echo $$ > {running}.new; mv {running}.new {running}; exec sleep 600"

    async def begun(number: int) -> int:
        running.unlink(missing_ok=True)
        runner.begin(number, check("/bin/sh", "-c", script))
        await eventually(running.exists)
        return int(running.read_text())

    first = await begun(1)
    runner.cancel(1)
    await eventually(lambda: not lives(first))
    second = await begun(2)
    await runner.close()
    assert not lives(second)
    assert reported == []


async def test_without_room_for_a_process_the_state_of_the_server_stays(monkeypatch: pytest.MonkeyPatch) -> None:
    def refuse(**_: object) -> NoReturn:
        raise OSError(errno.EMFILE, "")

    monkeypatch.setattr(processes, "launch_starter", refuse)
    with pytest.raises(CannotCheck, match=r"^cannot run /bin/check: Too many open files$"):
        await run_check(check("/bin/check"))
