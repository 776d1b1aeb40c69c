"""Commands refuse to change a daemon that is too old, and still read from it."""

from __future__ import annotations

import json
import sys
from collections.abc import Callable, Iterator
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace

import pytest

from pyvrrp import api
from pyvrrp.cli.entry import main
from pyvrrp.observe.codec import to_json
from pyvrrp.observe.control import done_line, error_line, status_line
from pyvrrp.reload_plan.plan import ReloadReport
from tests.unit.observe.helpers.example_status import DAEMON, EXAMPLE_STATUS, MASTER, serving

NAME, SERVER = MASTER.sync_group or MASTER.name, "192.0.2.21:80"
ADVICE = "Run systemctl restart pyvrrp on each director, first on the backup"
CHANGES = [
    "restart",
    "restart --plan",
    "reload",
    "reload --previous",
    f"failover {NAME} --force",
    f"failover {NAME} --force --drain 1m",
    f"failover {NAME} --test --force",
    f"resume {NAME}",
    f"drain {SERVER}",
    f"drain {SERVER} --unless-last",
    "drain --director",
    f"undrain {SERVER}",
    "undrain --director",
    f"server weight {SERVER} 2",
    "record start file",
    "record stop",
]


@pytest.fixture
def daemon(tmp_path: Path) -> Iterator[SimpleNamespace]:
    """It refuses all commands except the plan of a reload."""
    daemon = SimpleNamespace(path=str(tmp_path / "1.sock"), version="0.15.0", unsaved=None, commands=[])

    def respond(line: bytes) -> bytes:
        request = json.loads(line)
        if request["request"] == "picture":
            return status_line(
                replace(EXAMPLE_STATUS, daemon=replace(DAEMON, version=daemon.version, unsaved=daemon.unsaved))
            )
        daemon.commands.append(request.get("name", "record"))
        if request.get("name") == "reload" and request["arguments"]["plan"]:
            return done_line(to_json(ReloadReport(file="k.conf", applied=None)))
        return error_line("not now")

    with serving(Path(daemon.path)) as server:
        server.respond = respond
        yield daemon


@pytest.fixture
def run(daemon: SimpleNamespace, monkeypatch: pytest.MonkeyPatch) -> Callable[[str], object]:
    def run(command: str) -> object:
        monkeypatch.setattr(sys, "argv", ["pyvrrp", *command.split(), "--socket", daemon.path])
        with pytest.raises(SystemExit) as end:
            main()
        return end.value.code or 0

    return run


@pytest.mark.parametrize("command", CHANGES)
def test_a_command_does_not_change_an_old_daemon(command, daemon, run, capsys) -> None:
    assert (run(command), daemon.commands) == (1, [])
    said = " ".join(capsys.readouterr().err.split())
    assert "pyvrrpd 0.15.0" in said
    assert ADVICE in said


@pytest.mark.parametrize("command", CHANGES)
def test_a_command_reaches_the_last_release(command, daemon, run) -> None:
    daemon.version = "0.16.0"
    run(command)
    assert daemon.commands


@pytest.mark.parametrize("command", ["show", "show --json", "reload --plan"])
def test_a_command_that_only_reads_works(command, daemon, run) -> None:
    daemon.version = "0.2.0"
    assert run(command) == 0


@pytest.mark.parametrize(
    "change",
    [
        api.restart,
        api.reload,
        lambda socket: api.restart(plan=True, socket=socket),
        lambda socket: api.failover(NAME, socket=socket),
        lambda socket: api.failover_test(NAME, socket=socket),
        lambda socket: api.drain(SERVER, socket=socket),
        lambda socket: api.command("resume", name=NAME, socket=socket),
    ],
)
def test_a_function_does_not_change_an_old_daemon(change, daemon) -> None:
    with pytest.raises(api.RefusedError, match=ADVICE):
        change(socket=daemon.path)
    assert daemon.commands == []


def test_a_function_that_only_reads_works(daemon) -> None:
    assert api.status(socket=daemon.path).daemon.version == "0.15.0"
    assert api.reload(plan=True, socket=daemon.path).applied is None


@pytest.mark.parametrize("command", ["restart", "restart --plan"])
@pytest.mark.parametrize(("version", "is_refused"), [("0.16.0", True), ("0.17.0", False)])
def test_no_restart_makes_a_daemon_forget_unsaved_settings(command, version, is_refused, daemon, run, capsys) -> None:
    daemon.version, daemon.unsaved = version, "the disk is full"
    assert run(command) == 1
    assert ("restart" not in daemon.commands) == is_refused
    assert ("would forget settings made with commands" in " ".join(capsys.readouterr().err.split())) == is_refused
