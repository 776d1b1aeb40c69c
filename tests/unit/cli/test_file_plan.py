"""``pyvrrp reload --plan FILE``: the command, and the daemon's side of it without workers."""

import asyncio
import json
import os
from dataclasses import replace
from types import SimpleNamespace
from unittest.mock import AsyncMock, Mock

import pytest

from pyvrrp.cli import file_plan
from pyvrrp.cli.reload import reload
from pyvrrp.daemon.commands import reload as reload_command
from pyvrrp.daemon.commands import run_command
from pyvrrp.observe.control import BadRequestError, CommandRequest, done_line, error_line, read_request, status_line
from pyvrrp.runtime.options import Options
from pyvrrp.supervision import configuration
from pyvrrp.supervision.reload.running_config import RunningConfig
from tests.unit.observe.helpers.example_status import EXAMPLE_STATUS, FakeDaemon


def pool(address):
    return f"virtual_server {address} 80 {{\nlb_algo rr\nlb_kind DR\nprotocol TCP\nreal_server 10.0.0.1 80 {{\n}}\n}}\n"


class PlanningDaemon:
    """A daemon with its file in etc, and a new file in another folder."""

    def __init__(self, directory):
        self.etc, self.sockets, self.new = directory / "etc", directory / "run", directory / "elsewhere/new.conf"
        for folder in (self.etc, self.sockets, self.new.parent):
            folder.mkdir()
        self.file = self.etc / "main.conf"
        self.socket = FakeDaemon(self.sockets / "1.sock", EXAMPLE_STATUS)
        self.socket.respond = self.respond
        self.copy_modes = []
        self.start(pool("192.0.2.1"))

    def start(self, text, **options):
        self.file.write_text(text)
        options = replace(Options(config_file=str(self.file)), **options)

        def read(files=None):
            return configuration.read(options, None, files)

        parts = {name: Mock() for name in ("jobs", "workers", "status", "history", "service_manager", "configured")}
        running = RunningConfig(read(), read, options.config_file, "pid", str(self.etc), Mock(), **parts)
        running.files_answer = AsyncMock(return_value=None)  # it would fork in a thread
        self.daemon = SimpleNamespace(running=running, sockets=str(self.sockets), history=Mock())

    def respond(self, line):
        request = read_request(line)
        if not isinstance(request, CommandRequest):
            return status_line(self.socket.picture)
        self.copy_modes += [path.stat().st_mode & 0o777 for path in self.sockets.glob("plan-*")]
        try:
            return done_line(asyncio.run(run_command(self.daemon, request, root=True)))
        except BadRequestError as error:
            return error_line(str(error))

    def plan(self, text, **options):
        if text is not None:
            self.new.write_text(text)
        status = reload(plan=True, file=str(self.new), directory=str(self.sockets), **options)
        assert os.listdir(self.sockets) == ["1.sock"], "the copy is removed"
        return status


@pytest.fixture
def site(tmp_path, monkeypatch):
    monkeypatch.setattr(configuration.garbage, "freeze", lambda: None)
    monkeypatch.setattr(reload_command, "forecast", AsyncMock(return_value=()))
    site = PlanningDaemon(tmp_path)
    yield site
    site.socket.close()


def added(capsys):
    changes = json.loads(capsys.readouterr().out)["changes"]
    return [change["name"] for change in changes if change["how"] == "added" and not change["within"]]


def test_the_file_is_planned_and_nothing_changes(site, capsys):
    before = site.daemon.running.config
    assert site.plan(pool("192.0.2.1") + pool("192.0.2.2")) == 0
    output = capsys.readouterr().out
    assert output.startswith(f"Changes by {site.new} (in the place of {site.file}):\n")
    assert "virtual_server TCP 192.0.2.2:80: added" in output
    assert site.daemon.running.config is before
    assert site.file.read_text() == pool("192.0.2.1")
    assert site.copy_modes == [0o600], "it can have passwords"


@pytest.mark.parametrize("include", ["part.conf", "par*.conf", "../etc/part.conf", "${_PWD}/part.conf"])
def test_includes_start_at_the_real_place(site, capsys, monkeypatch, include):
    (site.etc / "part.conf").write_text(pool("192.0.2.2"))
    (site.new.parent / "part.conf").write_text(pool("192.0.2.3"))
    monkeypatch.chdir(site.new.parent)
    assert site.plan(f"include {include}\n", json_output=True) == 0
    assert added(capsys) == ["TCP 192.0.2.2:80"]


def test_the_options_of_the_daemon_apply(site, capsys):
    site.start(pool("192.0.2.1"), config_id="left")
    text = "@left $VIP=192.0.2.2\n@right $VIP=192.0.2.3\n" + pool("$VIP")
    assert site.plan(text, json_output=True) == 0
    assert added(capsys) == ["TCP 192.0.2.2:80"]


def test_the_real_file_may_be_missing(site, capsys):
    site.file.unlink()
    assert site.plan(pool("192.0.2.2"), json_output=True) == 0
    assert added(capsys) == ["TCP 192.0.2.2:80"]


def test_a_refusal_names_the_line_of_the_planned_file(site, capsys):
    assert site.plan(pool("192.0.2.1") + "virtual_server 192.0.2.2 80 {\n") == 1
    assert f"the reload is refused: {site.new}:8:" in capsys.readouterr().err


def test_reload_check_config_applies_but_its_log_stays(site, capsys):
    log = site.etc / "check.log"
    settings = f"global_defs {{\nreload_check_config {log}\n}}\n"
    site.start(settings + pool("192.0.2.1"))
    assert site.plan(settings + pool("192.0.2.1") + "nonsense\n") == 1
    assert "reload_check_config is set" in capsys.readouterr().err
    assert not log.exists()


def test_the_marker_of_reload_file_is_not_written(site):
    """A plan that wrote the marker would also remove it, even in the middle of a real reload."""
    marker = site.etc / "reading"
    settings = f"global_defs {{\nreload_file {marker}\n}}\n"
    site.start(settings + pool("192.0.2.1"))
    marker.touch()
    assert site.plan(settings + pool("192.0.2.2")) == 0
    assert marker.exists()


TYPO = "virtual_sever 192.0.2.3 80 {\n}\n"
TWICE = "vrrp_sync_group both {\n}\n" * 2 + "prioriy 1\n"


@pytest.mark.parametrize(
    ("running", "planned", "status"),
    [
        pytest.param("", TYPO, 1, id="new"),
        pytest.param("", pool("192.0.2.2").replace("10.0.0.1", "10.0.0.300"), 1, id="address"),
        pytest.param("prioriy 1\n", "prioriy 1\nprioriy 1\n", 1, id="once-more"),
        pytest.param("prioriy 1\n", TYPO, 1, id="another"),
        pytest.param(TYPO, "\n\n" + TYPO, 0, id="old"),
        pytest.param(TWICE, "\n\n" + TWICE, 0, id="old-with-a-line-number"),
        pytest.param(TYPO, "", 0, id="corrected"),
    ],
)
def test_strict_refuses_only_new_errors(site, capsys, running, planned, status):
    site.start(running + pool("192.0.2.1"))
    problems = tuple(configuration.lasting_problems(site.daemon.running.active.problems))
    site.socket.picture = replace(EXAMPLE_STATUS, daemon=replace(EXAMPLE_STATUS.daemon, problems=problems))
    assert site.plan(planned + pool("192.0.2.1")) == 0
    assert site.plan(None, strict=True) == status
    refusal = f"an error that the running configuration does not have (--strict): {site.new}:"
    assert (refusal in capsys.readouterr().err) is bool(status)


def test_a_file_that_the_command_cannot_read(site, capsys):
    assert site.plan(None) == 1
    assert capsys.readouterr().err == f"pyvrrp: {site.new} cannot be read: No such file or directory\n"
    site.new.touch(0o755)  # the daemon would refuse it in the real place
    assert site.plan(pool("192.0.2.1")) == 1
    assert "it is executable" in capsys.readouterr().err
    assert site.copy_modes == []


def test_a_daemon_that_reads_a_pattern_refuses(site, capsys):
    site.start(pool("192.0.2.1"), config_file=f"{site.etc}/*.conf")
    assert site.plan(pool("192.0.2.2")) == 1
    assert "it is not clear which one the file replaces" in capsys.readouterr().err


@pytest.mark.parametrize(("error", "status"), [(PermissionError(13, "Permission denied"), 4), (OSError(28, "Full"), 1)])
def test_the_copy_cannot_be_written(site, capsys, monkeypatch, error, status):
    monkeypatch.setattr(file_plan, "NamedTemporaryFile", Mock(side_effect=error))
    assert site.plan(pool("192.0.2.2")) == status
    assert str(site.sockets) in capsys.readouterr().err


@pytest.mark.parametrize("name", ["../etc/main.conf", "missing", "", None])
async def test_the_daemon_reads_only_a_copy_beside_its_socket(site, name):
    request = CommandRequest(name="reload-file-plan", arguments={"copy": name})
    with pytest.raises(BadRequestError, match="finds no copy"):
        await run_command(site.daemon, request, root=True)
