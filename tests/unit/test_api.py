"""`pyvrrp.api` without a daemon. tests/topology/test_api.py runs the examples of the manual."""

from __future__ import annotations

import pickle
from pathlib import Path

import pytest

from pyvrrp import api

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
