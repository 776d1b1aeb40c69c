"""All commands have the same habits. The first test walks through them, so that a new command cannot miss one."""

from __future__ import annotations

import json
from contextlib import suppress
from dataclasses import replace
from unittest.mock import Mock

import pytest
from typer.main import get_command
from typer.testing import CliRunner

from pyvrrp.cli.output import say
from pyvrrp.cli.parser import app
from pyvrrp.observe import control
from pyvrrp.observe.codec import from_json, to_json
from pyvrrp.observe.events import Event
from pyvrrp.observe.failover_report import Ending, Report
from pyvrrp.observe.selection import namespace_name, own_namespace
from pyvrrp.reload_plan.plan import ReloadReport
from pyvrrp.time_units import MINUTE
from pyvrrp.tools import genhash
from tests.unit.observe.helpers.example_status import DAEMON, EXAMPLE_STATUS, serving

WITHOUT_DAEMON = {"init", "check", "simulate", "explain", "config", "install", "probe", "sniff", "replay", "genhash"}
OTHER_FILES = {"init", "replay", "record start"}
"""Their argument FILE is no configuration that they read."""
TIMES = {"--timeout", "--wait", "--watch", "--listen", "--for", "--drain", "--every", "--delay", "--interval"}


def commands(group, above=()):
    for name, command in group.commands.items():
        if hasattr(command, "commands"):
            yield from commands(command, (*above, name))
        else:
            yield " ".join((*above, name)), command


COMMANDS = dict(commands(get_command(app)))


def run(line):
    return CliRunner().invoke(app, line.split())


@pytest.mark.parametrize("name", COMMANDS)
def test_the_habits_of_each_command(name):
    parameters = COMMANDS[name].params
    options = {word: one for one in parameters if one.param_type_name == "option" for word in one.opts}
    arguments = [one.metavar for one in parameters if one.param_type_name == "argument"]
    takes_file = any("FILE" in argument for argument in arguments) and name not in OTHER_FILES
    if takes_file or "--config" in options or "--config-id" in options:
        assert options["-f"].metavar == "FILE"
    elif name != "events":
        assert "-f" not in options
    if name not in WITHOUT_DAEMON:
        assert {"--socket", "--netns"} <= options.keys()
    if "--plan" in options or "--test" in options:
        assert "--json" in options
    for word, option in options.items():
        if word in TIMES or any(unit in (option.metavar or "") for unit in ("SECONDS", "MINUTES", "DURATION")):
            assert option.metavar.strip("[]") == "DURATION", word
            if name != "simulate":  # it reads its durations later, with the same function
                context = COMMANDS[name].make_context(name, [], resilient_parsing=True)
                assert option.process_value(context, "1m") == option.process_value(context, "60"), word


@pytest.mark.parametrize(
    ("function", "usual", "typed"),
    [
        ("tools.diagnosis.check.check", "check a", "check -f a"),
        ("tools.diagnosis.check.check", "check a --against b c", "check --against b c --use-file a"),
        ("tools.diagnosis.effective.config", "config a", "config -f a"),
        ("tools.diagnosis.doctor.check_director", "doctor a --listen .5", "doctor -f a --listen 500ms"),
        ("tools.probe.probe", "probe a", "probe -f a"),
        ("tools.probe.probe", "probe a 10.0.0.1:80", "probe 10.0.0.1:80 -f a"),
        ("tools.simulate.command.simulate", "simulate a b", "simulate -f a -f b"),
        ("tools.sniff.command.sniff", "sniff --config a", "sniff -f a"),
        ("cli.reload.reload", "reload --plan a", "reload --plan -f a"),
    ],
)
def test_the_option_does_the_same_as_the_argument(function, usual, typed, monkeypatch):
    called = Mock(return_value=0)
    monkeypatch.setattr(f"pyvrrp.{function}", called)
    assert run(usual).exit_code == run(typed).exit_code == 0
    first, second = called.call_args_list
    assert first == second


@pytest.mark.parametrize(
    ("line", "error"),
    [
        ("config a -f b", "unexpected file a"),
        ("check a -f b", "unexpected file a"),
        ("simulate", "FILE is missing"),
        ("restart --json --socket /nonexistent", "--json needs --plan"),
        ("doctor --real-server 192.0.2.10 --socket /nonexistent", "--socket is for a director"),
    ],
)
def test_wrong_command_lines(line, error):
    done = run(line)
    assert done.exit_code == 2
    assert error in done.stderr


@pytest.mark.parametrize(("name", "status"), [("/etc/a", 2), ("keepalived.conf", 2), ("web.conf", 0), ("new", 0)])
def test_events_refuses_a_file_name(name, status, monkeypatch):
    batches = (batch for batch in [[Event(at=0, kind="state", subject="web.conf", text="INIT to BACKUP")]])
    monkeypatch.setattr("pyvrrp.cli.events.find_events", lambda **_: "/nonexistent/events")
    monkeypatch.setattr("pyvrrp.cli.events.read_batches", lambda *_, **__: batches)
    done = run(f"events -f {name}")
    assert done.exit_code == status
    assert ("-f means --follow" in done.stderr) == bool(status)


def test_the_timeout_of_genhash_accepts_a_unit():
    assert genhash.parse(["-s127.0.0.1", "-p80", "-u/", "-t1m"]).check.connect.connect_timeout == MINUTE


@pytest.mark.parametrize(
    ("is_here", "named", "netns"), [(True, None, None), (False, "blue", "blue"), (False, None, "refused")]
)
def test_doctor_checks_the_daemon_of_the_socket(is_here, named, netns, tmp_path, monkeypatch):
    check = Mock(return_value=0)
    monkeypatch.setattr("pyvrrp.tools.diagnosis.doctor.check_director", check)
    daemon = replace(DAEMON, net_namespace=named, net_namespace_id=own_namespace() if is_here else 1)
    socket = tmp_path / "1.sock"
    with serving(socket, replace(EXAMPLE_STATUS, daemon=daemon)):
        done = run(f"doctor --socket {socket}")
    if netns == "refused":
        assert done.exit_code == 3
        assert "another network namespace" in done.stderr
    else:
        assert check.call_args.args == (DAEMON.config_file,)
        assert (check.call_args.kwargs["netns"], check.call_args.kwargs["socket"]) == (netns, str(socket))


def test_the_name_of_a_network_namespace(tmp_path):
    (tmp_path / "blue").touch()
    assert namespace_name((tmp_path / "blue").stat().st_ino, str(tmp_path)) == "blue"
    assert namespace_name(0, str(tmp_path)) is None


def run_with_daemon(line, answers, tmp_path):
    """Returns the exit status and the JSON. `answers`: the line with which the daemon answers each command."""
    status = EXAMPLE_STATUS

    def respond(request):
        with suppress(KeyError):
            return answers[json.loads(request)["name"]]
        return control.status_line(status)

    with serving(tmp_path / "1.sock") as daemon:
        daemon.respond = respond
        done = run(f"{line} --json --socket {tmp_path}/1.sock")
    return done.exit_code, json.loads(done.stdout)


@pytest.mark.parametrize(("ending", "expected"), [(Ending.PASSED, 0), (Ending.FAILED, 1)])
def test_a_failover_test_prints_only_json(ending, expected, tmp_path, monkeypatch):
    report = Report(ending=ending, reason="a reason", master="192.0.2.2", drain="1")
    monkeypatch.setattr("pyvrrp.cli.failover_drain.wait_for_drain", lambda *_: say("Draining") or 0)
    answers = {"failover-test": control.done_line(to_json(report))}
    status, printed = run_with_daemon("failover web --test", answers, tmp_path)
    assert (status, from_json(Report, printed)) == (expected, report)


@pytest.mark.parametrize(
    ("answer", "expected"),
    [
        (control.done_line({"program": "pyvrrpd 9"}), (0, "pyvrrpd 9", None, [])),
        (control.error_line("it cannot start"), (1, None, False, ["it cannot start"])),
    ],
    ids=["accepted", "refused"],
)
def test_the_plan_of_a_restart_prints_only_json(answer, expected, tmp_path):
    answers = {"reload": control.done_line(to_json(ReloadReport(file="k.conf", applied=None))), "restart": answer}
    status, printed = run_with_daemon("restart --plan", answers, tmp_path)
    assert (status, printed["program"], printed["applied"], printed["problems"]) == expected
