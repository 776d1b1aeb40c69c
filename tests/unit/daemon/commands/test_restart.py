"""When `pyvrrp restart` replaces the program, and when the daemon refuses and continues."""

from __future__ import annotations

import sys
from unittest.mock import AsyncMock, Mock

import pytest

from pyvrrp.daemon.commands import restart
from pyvrrp.observe.control import BadRequestError
from pyvrrp.supervision.processes import restart as new_program

COMMAND = ["/usr/bin/pyvrrpd", "-n"]


@pytest.fixture
def supervisor(monkeypatch, tmp_path):
    supervisor = Mock(sockets=str(tmp_path))
    supervisor.services.link.drain_snapshots = ()
    supervisor.services.leave = AsyncMock()
    supervisor.running.reload_before_restart = AsyncMock(return_value=Mock(applied=True))
    supervisor.running.workers = [Mock(is_outdated=False)]
    monkeypatch.setattr(restart, "own_command", lambda: COMMAND)
    monkeypatch.setattr(restart, "test_command", Mock(return_value=None))
    monkeypatch.setattr(restart, "in_child", AsyncMock(side_effect=lambda work, timeout: work()))
    monkeypatch.setattr(restart, "_REPLY_DELAY_SECONDS", 0)
    monkeypatch.setattr(restart, "restart_obstacle", lambda drains, now: "web is draining" if drains else None)
    return supervisor


async def refusal(supervisor) -> str:
    with pytest.raises(BadRequestError) as raised:
        await restart.run(supervisor, {})
    supervisor.run_later.assert_not_called()
    assert str(raised.value) in supervisor.log.call_args.args[1]
    return str(raised.value)


def during_the_reload(supervisor, change) -> None:
    supervisor.running.reload_before_restart.side_effect = lambda: change() or Mock(applied=True)


async def test_the_client_gets_its_answer_before_the_replacement(supervisor) -> None:
    assert await restart.run(supervisor, {}) == {"program": COMMAND[0]}
    supervisor.replace_program.assert_not_called()
    await supervisor.run_later.call_args.args[0]
    assert [name for name, _, _ in supervisor.method_calls[-2:]] == ["services.leave", "replace_program"]


async def test_a_dry_run_only_tests_the_program(supervisor) -> None:
    await restart.run(supervisor, {"plan": True})
    restart.test_command.assert_called_once_with(COMMAND, supervisor.running.overrides.unsaved)
    assert [name for name, _, _ in supervisor.method_calls] == ["running.saver.try_last_time"]


@pytest.mark.parametrize("result", ["it is broken", OSError("it is broken")])
async def test_a_broken_program_causes_no_reload(supervisor, result) -> None:
    restart.test_command.side_effect = [result]
    assert "it is broken" in await refusal(supervisor)
    supervisor.running.reload_before_restart.assert_not_called()


async def test_a_refused_configuration(supervisor) -> None:
    supervisor.running.reload_before_restart.return_value = Mock(applied=False, problems=["a brace is missing"])
    assert "a brace is missing" in await refusal(supervisor)


async def test_a_drain_prevents_the_reload(supervisor) -> None:
    supervisor.services.link.drain_snapshots = ["web"]
    assert await refusal(supervisor) == "web is draining"
    supervisor.running.reload_before_restart.assert_not_called()


async def test_a_drain_that_begins_during_the_reload(supervisor) -> None:
    during_the_reload(supervisor, lambda: supervisor.services.link.configure_mock(drain_snapshots=["web"]))
    assert await refusal(supervisor) == "web is draining"


@pytest.mark.parametrize(
    ("version", "is_refused"), [("0.2.0", True), ("0.15.0", True), ("0.16.0", False), ("1.0", False)]
)
def test_a_program_that_is_too_old_cannot_take_over(version, is_refused) -> None:
    program = [sys.executable, "-c", f"import sys; sys.stderr.write('pyvrrpd {version} (commit 1a2b3c4d)')"]
    reason = new_program.test_command(program, None)
    if is_refused:
        assert f"is version {version}, but only 0.16.0 or later can take over. Run systemctl restart pyvrrp" in reason
    else:
        assert reason is None


@pytest.mark.parametrize(("version", "is_refused"), [("0.16.0", True), ("0.17.0", False)])
def test_a_program_that_would_forget_unsaved_settings_cannot_take_over(version, is_refused) -> None:
    command = [sys.executable, "-c", f"import sys; print('pyvrrpd {version}', file=sys.stderr)"]
    assert ("would forget settings" in str(new_program.test_command(command, "the disk is full"))) == is_refused
