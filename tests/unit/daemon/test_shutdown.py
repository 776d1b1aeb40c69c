"""The phases of a stop, and the commands that it refuses."""

from __future__ import annotations

import asyncio
from ipaddress import ip_address
from typing import Any
from unittest.mock import AsyncMock, MagicMock, Mock

import pytest

from pyvrrp.daemon.commands import check_stop
from pyvrrp.daemon.shutdown import Phase, Shutdown
from pyvrrp.extensions.failover.drain_timeout import restart, stop
from pyvrrp.observe.control import BadRequestError, CommandRequest
from pyvrrp.runtime.exit_status import ExitStatus
from pyvrrp.runtime.messages import Stop
from pyvrrp.supervision.processes import kept_state


class Daemon:
    """A supervisor with a `Shutdown`. The test decides when each slow step ends."""

    def __init__(self, keywords: str, monkeypatch: pytest.MonkeyPatch) -> None:
        self.mock = MagicMock(is_restarting=False)
        self.mock.services.run_later = asyncio.create_task
        running, self.workers = self.mock.running, self.mock.running.workers
        self.workers.__contains__.return_value = True
        running.config.global_defs.keep_state_on_restart = "keep" in keywords
        running.config.vrrp_instances = [Mock(drain_timeout="drain" in keywords)]
        running.reload_before_restart, running.drain_flags.is_stopping = AsyncMock(), False
        self._results = asyncio.Queue[object]()
        monkeypatch.setattr(kept_state, "reason_to_release", self._step)
        monkeypatch.setattr(stop, "StopDrain", lambda daemon: Mock(prepare=self._step, run=self._step))
        monkeypatch.setattr(
            restart, "wait_for_drains", self._step if "busy" in keywords else AsyncMock(return_value=False)
        )
        self.shutdown = Shutdown(self.mock)

    async def _step(self, *arguments: object) -> object:
        return await self._results.get()

    async def play(self, events: str) -> None:
        results = {"restart": None, "reboot": "no restart", "ready": ["web"], "refused": [], "drained": True}
        for event in events.split():
            if event == "signal":
                self.shutdown.signal_arrived()
                self.shutdown.handle_signal()
            elif event == "worker":
                self.shutdown.worker_terminated()
            elif event == "upgrade":
                self.mock.is_restarting = True
            else:
                self._results.put_nowait(results[event])
            await asyncio.sleep(0)


@pytest.mark.parametrize(
    ("keywords", "events", "phase"),
    [
        ("", "signal", Phase.RELEASING),
        ("drain", "worker", Phase.RUNNING),
        ("drain", "signal", Phase.PREPARING),
        ("drain", "signal refused", Phase.RELEASING),
        ("drain", "signal ready", Phase.DRAINING),
        ("drain", "signal ready drained", Phase.RELEASING),
        ("drain", "signal ready signal", Phase.RELEASING),
        ("drain", "signal signal ready", Phase.RELEASING),
        ("drain", "signal worker", Phase.RELEASING),
        ("drain", "upgrade signal", Phase.RELEASING),
        ("keep", "signal worker", Phase.DECIDING),
        ("keep", "signal reboot", Phase.RELEASING),
        ("keep", "signal restart signal", Phase.KEEPING_STATE),
        ("keep", "signal signal restart", Phase.RELEASING),
        ("keep drain", "signal restart", Phase.KEEPING_STATE),
        ("keep drain", "signal reboot", Phase.PREPARING),
        ("keep busy", "signal restart", Phase.DECIDING),
        ("keep busy", "signal restart drained restart", Phase.KEEPING_STATE),
        ("keep busy", "signal restart drained reboot", Phase.RELEASING),
        ("keep busy", "signal restart signal", Phase.RELEASING),
        ("keep busy", "signal reboot", Phase.RELEASING),
    ],
)
async def test_phases(keywords: str, events: str, phase: Phase, monkeypatch: pytest.MonkeyPatch) -> None:
    daemon = Daemon(keywords, monkeypatch)
    await daemon.play(events)
    assert daemon.shutdown.phase is phase
    waiting = asyncio.create_task(daemon.shutdown.wait())
    await asyncio.sleep(0)
    assert waiting.done() is (phase in (Phase.RELEASING, Phase.KEEPING_STATE))


@pytest.mark.parametrize(
    ("keywords", "events", "expected"),
    [
        ("", "signal", True),
        ("drain", "signal", False),
        ("drain", "signal signal", True),
        ("keep", "signal restart signal", False),
    ],
)
async def test_priority_zero(keywords: str, events: str, expected: bool, monkeypatch: pytest.MonkeyPatch) -> None:
    daemon = Daemon(keywords, monkeypatch)
    await daemon.play(events)
    assert daemon.workers.signal_vrrp.called is expected


async def test_the_master_hands_over_only_after_the_preparation(monkeypatch: pytest.MonkeyPatch) -> None:
    daemon = Daemon("drain", monkeypatch)
    await daemon.play("signal")
    assert not daemon.mock.running.drain_flags.is_stopping
    await daemon.play("ready")
    assert daemon.mock.running.drain_flags.is_stopping


async def test_a_signal_after_a_fatal_error_only_hurries_the_workers(monkeypatch: pytest.MonkeyPatch) -> None:
    daemon = Daemon("drain", monkeypatch)
    daemon.shutdown.finish(ExitStatus.FATAL)
    await daemon.play("signal")
    daemon.workers.send.assert_called_once_with(Stop())
    assert await daemon.shutdown.wait() is ExitStatus.FATAL


async def test_a_fatal_error_during_a_drain_decides_the_exit_status(monkeypatch: pytest.MonkeyPatch) -> None:
    daemon = Daemon("drain", monkeypatch)
    await daemon.play("signal ready")
    daemon.shutdown.finish(ExitStatus.FATAL)
    await daemon.play("drained")
    assert await daemon.shutdown.wait() is ExitStatus.FATAL


async def test_a_restart_leaves_no_vip_deprecated(monkeypatch: pytest.MonkeyPatch) -> None:
    daemon, reloaded_with = Daemon("keep", monkeypatch), []
    running = daemon.mock.running
    running.deprecated_vips = frozenset({ip_address("2001:db8::10")})
    running.reload_before_restart.side_effect = lambda: (
        reloaded_with.append(running.deprecated_vips) or Mock(applied=True)
    )
    await daemon.play("signal restart")
    assert reloaded_with == [frozenset()]


@pytest.mark.parametrize("name", ["failover", "failover-test", "resume", "restart"])
def test_commands_that_a_stop_refuses(name: str) -> None:
    with pytest.raises(BadRequestError, match="the daemon is stopping"):
        check_stop(CommandRequest(name=name, arguments={}))


@pytest.mark.parametrize(("name", "arguments"), [("failover-test", {"end": True}), ("drain", {}), ("reload", {})])
def test_commands_that_a_stop_accepts(name: str, arguments: dict[str, Any]) -> None:
    check_stop(CommandRequest(name=name, arguments=arguments))
