"""Each change waits for a busy daemon. `tests/topology/reload/test_reload_command.py` has a real one."""

from __future__ import annotations

import json
import threading
from dataclasses import replace

import pytest

from pyvrrp import api
from pyvrrp.cli import drain, failover, record, server
from pyvrrp.cli.reload import reload
from pyvrrp.cli.restart import restart
from pyvrrp.core.vrrp.snapshot import ReloadRepairs, TrackerSnapshot, VrrpSnapshot
from pyvrrp.observe import control
from pyvrrp.observe.codec import to_json
from pyvrrp.observe.selection import find_daemon
from pyvrrp.observe.server_report import Reading
from pyvrrp.reload_plan.plan import ReloadReport
from pyvrrp.time_units import SECOND
from tests.unit.observe.helpers.example_status import DAEMON, EXAMPLE_STATUS, serving

SOCKET = "/nonexistent/1.sock"
DELAY_SECONDS = 30
STATUSES_WITH_REPAIRS = 3
STATUSES_WITH_PENDING_SCRIPT = 5
"""So the command must ask more than once in each of its waits."""
SERVER = "10.0.0.11:80"
DRAINED = {"server": SERVER, "virtual_servers": [], "alone": [], "persistence": 0, "confirmations": None}
ANSWERS = {
    "failover": {"outcome": "taken over", "master": "192.0.2.2"},
    "resume": True,
    "drain": DRAINED,
    "undrain": {"was_drained": True, "confirmations": None},
    "server": {"virtual_servers": [], "differs": True},
    "record": "done",
}
CHANGES = {
    "failover": lambda **daemon: failover.failover("web", **daemon),
    "resume": lambda **daemon: failover.resume("web", **daemon),
    "drain": lambda **daemon: drain.drain(SERVER, virtual_server=None, wait=None, **daemon),
    "undrain": lambda **daemon: drain.undrain(SERVER, **daemon),
    "server": lambda **daemon: server.change("remove", SERVER, virtual_server=None, save=False, **daemon),
    "record": lambda **daemon: record.stop(role="vrrp", **daemon),
    "reload": reload,
    "restart": restart,
}


class BusyDaemon:
    """Needs DELAY_SECONDS for each answer, in simulated time. The new program of a restart answers at once."""

    def __init__(self):
        self.commands = []
        """Those that it has carried out."""
        self.statuses_after_reload = 0
        self.confirms = True
        """Whether it answers a request that it carries out."""

    def exchange(self, path, request, timeout):
        if timeout < DELAY_SECONDS and "restart" not in self.commands:
            raise control.SilentError(f"the daemon at {path} did not answer within {timeout:g} s")
        message = json.loads(request)
        if message["request"] == "picture":
            return control.status_line(self.status())
        name = message.get("name", "record")
        if name == "server-report":
            return control.done_line(to_json(Reading()))
        is_plan = message.get("arguments", {}).get("plan")
        if not is_plan:
            self.commands.append(name)
            if not self.confirms:
                raise control.SilentError(f"the daemon at {path} did not answer within {timeout:g} s")
        if name in ANSWERS:
            return control.done_line(ANSWERS[name])
        if name == "restart":
            return control.done_line({"program": "pyvrrpd"})
        return control.done_line(to_json(ReloadReport(file="k.conf", applied=None if is_plan else True)))

    def status(self):
        repairs = None
        if "reload" in self.commands:
            self.statuses_after_reload += 1
            is_running = self.statuses_after_reload <= STATUSES_WITH_REPAIRS
            repairs = ReloadRepairs(began=1, is_running=is_running, restored=())
        is_pending = self.statuses_after_reload <= STATUSES_WITH_PENDING_SCRIPT
        script = TrackerSnapshot(kind="track_script", name="app", state="", is_pending=is_pending)
        vrrp = VrrpSnapshot(trackers=(script,), reload_repairs=repairs)
        daemon = replace(DAEMON, workers=(), started=self.commands.count("restart"))
        return replace(EXAMPLE_STATUS, daemon=daemon, vrrp=vrrp, lvs=None)


@pytest.fixture
def daemon(monkeypatch):
    busy = BusyDaemon()
    monkeypatch.setattr(control, "_exchange", busy.exchange)
    monkeypatch.setattr(control, "is_open", lambda path: True)
    return busy


@pytest.mark.parametrize(
    ("command", "options", "carried_out"),
    [
        (reload, {}, ["reload"]),
        (reload, {"plan": True}, []),
        (reload, {"previous": True}, ["reload"]),
        (reload, {"wait": 60 * SECOND}, ["reload"]),
        (restart, {}, ["restart"]),
        (restart, {"plan": True}, []),
    ],
)
def test_a_command_waits(daemon, command, options, carried_out):
    assert command(socket=SOCKET, **options) == 0
    assert daemon.commands == carried_out


@pytest.mark.parametrize("name", CHANGES)
def test_each_change_waits(daemon, name):
    assert CHANGES[name](socket=SOCKET, netns=None) == 0
    assert daemon.commands == [name]


@pytest.mark.parametrize("name", CHANGES)
def test_a_change_without_an_answer_may_still_take_effect(daemon, name, capsys):
    daemon.confirms = False
    assert CHANGES[name](socket=SOCKET, netns=None) != 0
    assert "did not answer within 60 s. The command may still take effect" in capsys.readouterr().err


def test_a_plan_without_an_answer_takes_no_effect(daemon):
    with pytest.raises(control.SilentError, match=r"within 1 s$"):
        control.run_command(SOCKET, "reload", {"plan": True}, 1)


def test_a_busy_daemon_is_found_beside_the_socket_of_a_crashed_one(daemon, tmp_path, monkeypatch):
    def exchange(path, request, timeout):
        if path.endswith("/1.sock"):
            raise control.NoDaemonError(path)
        return daemon.exchange(path, request, timeout)

    monkeypatch.setattr(control, "_exchange", exchange)
    (tmp_path / "1.sock").touch()
    (tmp_path / "2.sock").touch()
    assert find_daemon(directory=str(tmp_path), timeout=60).path == str(tmp_path / "2.sock")


@pytest.mark.parametrize("name", CHANGES)
def test_each_change_shows_that_it_waits(name, tmp_path, monkeypatch):
    """The daemon answers only after the command has printed that."""
    printed, has_printed = [], threading.Event()

    def say(text, stream):
        printed.append(text)
        has_printed.set()

    def respond(request):
        has_printed.wait(30)
        return control.error_line("enough")

    monkeypatch.setattr(control, "PATIENCE", 0.01)
    monkeypatch.setattr("pyvrrp.cli.output.say", say)
    with serving(tmp_path / "1.sock") as silent:
        silent.respond = respond
        CHANGES[name](socket=str(tmp_path / "1.sock"), netns=None)
    assert printed == ["pyvrrp: the daemon has not answered yet; waiting up to 60 s", "pyvrrp: enough"]


@pytest.mark.parametrize("function", [api.reload, api.restart])
def test_a_function_waits(daemon, function):
    function(socket=SOCKET, plan=True)
    assert daemon.commands == []
    function(socket=SOCKET)
    assert daemon.commands == [function.__name__]


def test_a_request_for_the_status_keeps_its_short_timeout(daemon):
    with pytest.raises(api.SilentError, match="did not answer within 5 s"):
        api.status(socket=SOCKET)
