"""`pyvrrp.api` without a real daemon. tests/topology/manual/test_api.py runs the examples of the manual."""

from __future__ import annotations

import json
import pickle
import pydoc
import socketserver
import threading
import time
from collections.abc import Callable, Iterator
from dataclasses import fields, replace
from datetime import timedelta
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any
from unittest.mock import Mock

import pytest

from pyvrrp import api
from pyvrrp.core.vrrp.snapshot import InstanceTracker
from pyvrrp.observe.control import done_line, error_line, status_line
from tests.unit.observe.helpers.example_status import DAEMON, EXAMPLE_STATUS, MASTER, OTHER, READY

INSTANCE = "vrrp_instance V {\ninterface absent0\nvirtual_router_id 5\n%s\nvirtual_ipaddress {\n192.0.2.10\n}\n}\n"


def test_a_configuration_of_another_machine_can_be_read(tmp_path: Path) -> None:
    path = tmp_path / "keepalived.conf"
    path.write_text(INSTANCE % "@a priority 150\n@b priority 90")
    assert [api.read_config(path, config_id=name).vrrp_instances[0].priority for name in "ab"] == [150, 90]
    assert any("absent0" in problem.message for problem in api.check_config(path))


def test_a_fatal_problem_is_an_exception(tmp_path: Path) -> None:
    path = tmp_path / "keepalived.conf"
    with pytest.raises(api.ConfigError, match=r"keepalived\.conf"):
        api.read_config(path)
    assert [problem.severity for problem in api.check_config(path)] == [api.Severity.FATAL]
    path.write_text(INSTANCE % "priority")
    with pytest.raises(api.ConfigError, match="`priority` needs an argument") as raised:
        api.read_config(path)
    assert [problem.span.line for problem in pickle.loads(pickle.dumps(raised.value)).problems] == [4]


def test_errors_without_a_daemon(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("STATE_DIRECTORY", str(tmp_path))
    monkeypatch.setattr("pyvrrp.observe.events.STATE_DIRECTORY", str(tmp_path))
    socket = str(tmp_path / "1.sock")
    with pytest.raises(api.NoDaemonError):
        api.status(socket=socket)
    with pytest.raises(api.NoDaemonError):
        api.command("reload", socket=socket)
    with pytest.raises(api.NoDaemonError):
        next(api.events())


def test_a_file_that_is_not_a_recording(tmp_path: Path) -> None:
    (tmp_path / "text").write_text("hello\n")
    with pytest.raises(api.RecordingError):
        next(api.replay(tmp_path / "text"))


@pytest.mark.parametrize(
    "result", [api.FailoverResult, api.DrainResult, api.ServerResult, api.ReloadReport, api.Report]
)
def test_pydoc_describes_each_field_of_a_result(result: Any) -> None:
    text = pydoc.plain(pydoc.render_doc(result))
    assert [field.name for field in fields(result) if f"|  {field.name}: " not in text] == []


@pytest.mark.slow
def test_pydoc_describes_the_classes_of_the_examples() -> None:
    text = pydoc.plain(pydoc.render_doc(api))
    assert "effective_priority: Priority after" in text
    assert "class VrrpInstance" in text


class FakeDaemon(socketserver.UnixStreamServer):
    """Answers on a control socket, and notes the commands."""

    def __init__(self, path: Path) -> None:
        super().__init__(str(path), socketserver.BaseRequestHandler)
        self.path = path
        self.status = EXAMPLE_STATUS
        self.result: Any = {"outcome": "taken over", "master": "192.0.2.2"}
        self.warning: str | None = None
        self.commands: list[tuple[str, dict[str, object]]] = []

    def finish_request(self, request: Any, client_address: Any) -> None:
        with request.makefile("rb") as file:
            message = json.loads(file.readline())
        if message["request"] == "picture":
            request.sendall(status_line(self.status))
        elif message["request"] == "command":
            self.commands.append((message["name"], message["arguments"]))
            request.sendall(done_line(self.result, self.warning))
        else:
            request.sendall(error_line(f"unknown request {message['request']!r}"))


@pytest.fixture
def daemon() -> Iterator[FakeDaemon]:
    with TemporaryDirectory() as directory, FakeDaemon(Path(directory, "1.sock")) as server:  # the path must be short
        thread = threading.Thread(target=server.serve_forever, args=(0.01,))
        thread.start()
        yield server
        server.shutdown()
        thread.join()


GROUP = MASTER.sync_group or MASTER.name
SERVER = "192.0.2.21:80"


def test_the_socket_can_be_a_path_object(daemon: FakeDaemon) -> None:
    assert api.status(socket=daemon.path).daemon == DAEMON


@pytest.mark.parametrize(
    "call",
    [
        lambda socket: api.command("reload", dry_run=True, socket=socket),
        lambda socket: api.command("reload", plan=1, socket=socket),
        lambda socket: api.command("failover", name=GROUP, test=True, socket=socket),
        lambda socket: api.command("failover-test", name=GROUP, check="true", socket=socket),
        lambda socket: api.command("drain", server=SERVER, virtual_server="192.0.2.10:80", socket=socket),
        lambda socket: api.command("server", action="delete", server=SERVER, weight=1, socket=socket),
        lambda socket: api.command("fly", socket=socket),
        lambda socket: api.reload(plan="yes", socket=socket),
        lambda socket: api.restart(plan=0, socket=socket),
        lambda socket: api.failover(GROUP, force="no", socket=socket),
        lambda socket: api.failover_test(GROUP, ports="443", socket=socket),
        lambda socket: api.failover_test(GROUP, force="no", socket=socket),
        lambda socket: api.failover_test(GROUP, check=" ", socket=socket),
        lambda socket: api.failover(GROUP, drain=1.5, socket=socket),
        lambda socket: api.drain(None, socket=socket),
        lambda socket: api.set_weight(SERVER, 1, save="no", socket=socket),
    ],
)
def test_a_wrong_argument_never_runs_a_command(call: Callable[[Path], object], daemon: FakeDaemon) -> None:
    with pytest.raises(api.RefusedError, match="Nothing was changed"):
        call(daemon.path)
    assert daemon.commands == []


@pytest.mark.parametrize(
    "hand_over",
    [
        lambda socket: api.failover(GROUP, socket=socket),
        lambda socket: api.command("failover", name=GROUP, socket=socket),
        lambda socket: api.command("failover-test", name=GROUP, socket=socket),
        lambda socket: api.failover_test(GROUP, socket=socket),
    ],
)
def test_a_broken_director_gets_the_addresses_only_by_force(
    hand_over: Callable[[Path], object], daemon: FakeDaemon
) -> None:
    failing = replace(READY, failed_trackers=(InstanceTracker(kind="track_script", name="web", failure="fails"),))
    daemon.status = replace(EXAMPLE_STATUS, other_directors=(replace(OTHER, instances=(failing,)),))
    with pytest.raises(api.RefusedError, match=r"stays master here.*track_script web fails"):
        hand_over(daemon.path)
    assert daemon.commands == []
    result = api.failover(GROUP, force=True, socket=daemon.path)
    assert result == api.FailoverResult(outcome=api.Outcome.TAKEN_OVER, master="192.0.2.2")


def test_a_failover_that_nobody_takes_over_is_an_error(daemon: FakeDaemon) -> None:
    daemon.result = {"outcome": "returned", "master": None, "refused": "192.0.2.2"}
    with pytest.raises(api.RefusedError, match=r"master again; advertisements of 192\.0\.2\.2 were refused"):
        api.failover(GROUP, socket=daemon.path)
    assert api.command("failover", name=GROUP, socket=daemon.path) == daemon.result


def test_a_refused_file_is_an_error_except_in_the_dry_run_of_a_reload(daemon: FakeDaemon) -> None:
    daemon.result = {"file": "k.conf", "applied": False, "problems": ["a brace is missing"]}
    with pytest.raises(api.RefusedError, match="the reload is refused: a brace is missing"):
        api.reload(socket=daemon.path)
    with pytest.raises(api.RefusedError, match="the restart would be refused: a brace is missing"):
        api.restart(plan=True, socket=daemon.path)
    assert api.reload(plan=True, socket=daemon.path).applied is False


def test_a_drain_is_limited_to_its_virtual_server_and_warns_its_caller(daemon: FakeDaemon) -> None:
    daemon.result, daemon.warning = {"server": SERVER, "virtual_servers": ["V"], "persistence": 50}, "not saved"
    with pytest.warns(RuntimeWarning, match="not saved") as warned:
        result = api.drain(SERVER, virtual_server="V", socket=daemon.path)
    assert daemon.commands == [("drain", {"server": SERVER, "from": "V"})]
    assert result == api.DrainResult(server=SERVER, virtual_servers=("V",), persistence=50_000_000)
    assert warned[0].filename == __file__


def test_the_director_is_drained_as_a_whole(daemon: FakeDaemon) -> None:
    daemon.result = {"virtual_servers": ["V"]}
    assert api.drain_director(socket=daemon.path) == ("V",)
    assert daemon.commands == [("drain", {"director": True})]


@pytest.mark.parametrize(
    ("function", "argument"),
    [
        (api.failover, "drain"),
        (api.resume, "drain"),
        (api.failover_test, "drain"),
        (api.failover_test, "timeout"),
        (lambda name, **arguments: api.command("failover", name=name, **arguments), "drain"),
    ],
)
def test_times(function: Any, argument: str, daemon: FakeDaemon, monkeypatch: pytest.MonkeyPatch) -> None:
    def send(path: str, name: str, arguments: dict[str, object], *more: object) -> None:
        raise api.SilentError(f"sent {arguments[argument]}")

    monkeypatch.setattr(api, "run_command", send)
    monkeypatch.setattr("pyvrrp.tools.failover_client.run_command", send)
    for short in (300, api.SECOND - 1, timedelta(microseconds=300)):
        with pytest.raises(api.RefusedError, match=f"{argument} is .* microseconds, but must be at least one second"):
            function(GROUP, socket=daemon.path, **{argument: short})
    for second in (api.SECOND, timedelta(seconds=1)):
        with pytest.raises(api.SilentError, match=r"sent 1000000$"):
            function(GROUP, socket=daemon.path, **{argument: second})


def test_the_age_of_events(monkeypatch: pytest.MonkeyPatch) -> None:
    old, new = (Mock(at=(int(time.time()) - age) * api.SECOND) for age in (7200, 60))
    monkeypatch.setattr(api, "find_events", Mock())
    monkeypatch.setattr(api, "read_batches", lambda *_, follow: (batch for batch in [[old, new]]))
    assert list(api.events(since=timedelta(hours=1))) == [new]
    assert list(api.events(since=0)) == [old, new]
    with pytest.raises(api.RefusedError, match="looks like seconds"):
        next(api.events(since=int(time.time())))


def test_wait_for_drain_refuses_the_names_that_failover_refuses(daemon: FakeDaemon) -> None:
    instances = replace(MASTER, name="web", sync_group="G"), replace(MASTER, name="mail", sync_group=None)
    daemon.status = replace(EXAMPLE_STATUS, vrrp=replace(EXAMPLE_STATUS.vrrp, instances=instances))
    assert [api.wait_for_drain(name, socket=daemon.path) for name in ("G", "mail")] == [None, None]
    for name, reason in (("wbe", "the configuration has G, mail"), ("web", "use the name G")):
        with pytest.raises(api.RefusedError, match=reason):
            api.wait_for_drain(name, socket=daemon.path)
