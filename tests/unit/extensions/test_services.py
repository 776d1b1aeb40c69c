"""startup_script and shutdown_script, as real processes."""

from __future__ import annotations

import asyncio
import signal
from collections.abc import Iterator
from itertools import chain, repeat
from pathlib import Path
from unittest.mock import AsyncMock, Mock

import pytest

from pyvrrp.core.notes import Level
from pyvrrp.daemon import startup_scripts
from pyvrrp.extensions import services as hooks
from pyvrrp.extensions.split_brain.conflicts import Conflicts
from pyvrrp.model.scripts import Command, ScriptRules
from pyvrrp.runtime.options import Options
from pyvrrp.runtime.takeover_time import instances_in
from pyvrrp.time_units import MILLISECOND, SECOND, Micros
from tests.waiting import eventually, until

PARTS = ("running", "workers", "history", "service_manager", "read_status", "namespace", "is_replaced")


@pytest.fixture
def lines() -> list[str]:
    return []


def run(lines: list[str], *words: str, timeout: Micros = 10 * SECOND) -> None:
    def log(level: Level, text: str) -> None:
        lines.append(text)

    startup_scripts.run_script("startup_script", Command(words), timeout, ScriptRules(), log)


def test_the_daemon_waits_for_the_script(lines: list[str], tmp_path: Path) -> None:
    run(lines, "/bin/sh", "-c", f"sleep 0.1; touch {tmp_path}/done")
    assert (tmp_path / "done").exists()
    assert lines == []


@pytest.mark.slow
def test_the_exit_status_is_logged(lines: list[str]) -> None:
    run(lines, "/bin/sh", "-c", "exit 3")
    run(lines, "/nonexistent")
    assert lines[0] == "startup_script exited with status 3"
    assert "No such file" in lines[1]


def test_a_script_is_stopped_after_the_time_limit(lines: list[str], monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(startup_scripts, "KILL_AFTER", 60 * SECOND)
    run(lines, "/bin/sleep", "60", timeout=50 * MILLISECOND)
    assert lines == ["startup_script timed out after 0.05 s; sending SIGTERM", "startup_script was ended by signal 15"]


def test_a_script_that_ignores_sigterm_is_killed(lines: list[str], monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(startup_scripts, "KILL_AFTER", 100 * MILLISECOND)

    def is_killed() -> bool:  # on a busy machine, SIGTERM can come before `trap`
        run(lines, "/bin/sh", "-c", "trap '' TERM; while :; do sleep 0.01; done", timeout=200 * MILLISECOND)
        return lines[-1] == "startup_script was ended by signal 9"

    until(is_killed, "the script is killed", describe=lambda: str(lines))


@pytest.fixture
def masked() -> Iterator[None]:
    before = signal.pthread_sigmask(signal.SIG_BLOCK, {signal.SIGTERM})
    yield
    signal.pthread_sigmask(signal.SIG_SETMASK, before)


@pytest.mark.usefixtures("masked")
def test_a_script_does_not_inherit_blocked_signals(lines: list[str]) -> None:
    run(lines, "/bin/sh", "-c", "grep -q 'SigBlk:.0*$' /proc/self/status")
    assert lines == []


@pytest.mark.usefixtures("masked")
def test_an_order_to_stop_ends_the_script(lines: list[str]) -> None:
    signal.raise_signal(signal.SIGTERM)  # for this thread: others do not block it
    try:
        run(lines, "/bin/sleep", "60", timeout=60 * SECOND)
        assert signal.SIGTERM in signal.sigpending(), "the daemon does not see the signal"
    finally:
        signal.sigwait({signal.SIGTERM})
    assert lines[0] == "startup_script still runs, but the daemon must stop; sending SIGTERM"


async def test_all_parts_end_together() -> None:
    """Each may have to wait for a process that does not answer."""
    all_end = asyncio.Barrier(2)

    class Part:
        async def close(self, *_: object, **__: object) -> None:
            await all_end.wait()

    services = hooks.Services(Options(), "", "", Mock(), **dict.fromkeys(PARTS, Mock()))
    services._parts, services._mail_queue = {"enable_dbus": Part()}, Part()
    async with asyncio.timeout(60):
        await services.close()


async def test_what_repeats_continues_after_an_unexpected_error(monkeypatch: pytest.MonkeyPatch) -> None:
    """Each error is reported, and the next attempt succeeds."""
    reported = Mock()
    loop = asyncio.get_running_loop()
    loop.set_exception_handler(lambda _, context: reported(type(context["exception"])))
    monkeypatch.setattr(hooks._RECONCILE_THROTTLE, "maximum", 0)
    services = hooks.Services(Options(), "", "", Mock(), **{**dict.fromkeys(PARTS, Mock()), "workers": AsyncMock()})
    follower = Mock()
    follower.status_changed.side_effect = chain([ZeroDivisionError], repeat(None))
    services._parts = {"run_unit": follower}
    comparison = services.run_later(services._reconcile())
    await eventually(lambda: follower.status_changed.call_count > 1)
    comparison.cancel()
    reported.assert_called_with(ZeroDivisionError)

    snapshot = b'{"instances": [{"state": "MASTER", "source_address": "192.0.2.1", "name": "V"}]}'
    conflicts = Conflicts(Mock(instances=lambda: instances_in(snapshot)), Mock(), Mock(), services.run_later)
    find = AsyncMock(side_effect=chain([ZeroDivisionError], repeat({})))
    monkeypatch.setattr(conflicts, "_find", find)
    monkeypatch.setattr("pyvrrp.extensions.split_brain.conflicts.SCAN_INTERVAL_SECONDS", 0)
    conflicts._begin()
    await eventually(lambda: find.call_count > 1)
    await conflicts.close()
