"""A reload or a restart waits for a busy daemon. `tests/topology/reload/test_reload_command.py` has a real one."""

from __future__ import annotations

import json
from dataclasses import replace

import pytest

from pyvrrp import api
from pyvrrp.cli.reload import reload
from pyvrrp.cli.restart import restart
from pyvrrp.core.vrrp.snapshot import ReloadRepairs, TrackerSnapshot, VrrpSnapshot
from pyvrrp.observe import control
from pyvrrp.observe.codec import to_json
from pyvrrp.observe.reload_plan import ReloadReport
from pyvrrp.units import SECOND
from tests.unit.observe.helpers.example_status import DAEMON, EXAMPLE_STATUS

SOCKET = "/nonexistent/1.sock"
DELAY_SECONDS = 30
STATUSES_WITH_REPAIRS = 3
STATUSES_WITH_PENDING_SCRIPT = 5
"""So the command must ask more than once in each of its waits."""


class BusyDaemon:
    """Needs DELAY_SECONDS for each answer, in simulated time. The new program of a restart answers at once."""

    def __init__(self):
        self.commands = []
        """Those that it has carried out."""
        self.statuses_after_reload = 0

    def exchange(self, path, request, timeout):
        if timeout < DELAY_SECONDS and "restart" not in self.commands:
            raise control.SilentError(f"the daemon at {path} did not answer within {timeout:g} s")
        message = json.loads(request)
        if message["request"] == "picture":
            return control.status_line(self.status())
        is_plan = message["arguments"].get("plan")
        if not is_plan:
            self.commands.append(message["name"])
        if message["name"] == "restart":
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
        daemon = replace(DAEMON, workers=(), version="0.13.0", started=self.commands.count("restart"))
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


@pytest.mark.parametrize("function", [api.reload, api.restart])
def test_a_function_waits(daemon, function):
    function(socket=SOCKET, plan=True)
    assert daemon.commands == []
    function(socket=SOCKET)
    assert daemon.commands == [function.__name__]


def test_a_request_for_the_status_keeps_its_short_timeout(daemon):
    with pytest.raises(api.SilentError, match="did not answer within 5 s"):
        api.status(socket=SOCKET)
