"""Helpers end, and talk to a supervisor of another release, without a traceback."""

from __future__ import annotations

import os
import sys
from unittest.mock import Mock

import pytest

from examples.lab.tracebacks import find_tracebacks
from pyvrrp.runtime import messages
from pyvrrp.runtime.channel import Channel
from pyvrrp.runtime.messages import FORMER_PING, NO_TASK, AwaitsState, Ping, Said, Stop, order_frame
from pyvrrp.runtime.spawn import start_worker
from pyvrrp.runtime.traits import traits_of
from pyvrrp.supervision.processes.succession import Succession
from pyvrrp.supervision.processes.worker_process import WorkerProcess


@pytest.mark.slow
@pytest.mark.parametrize("role", ["cloud", "web", "connections", "units"])
def test_a_stop_before_the_first_task(role: str, capfd: pytest.CaptureFixture[str]) -> None:
    helper = start_worker("helper", [sys.executable, "-m", traits_of(role).module])
    channel = Channel(helper.line)
    channel.send(order_frame(Stop()))
    reports = [messages.read_report(frame)[0] for frame in iter(channel.receive, None)]
    channel.close()
    assert (reports, os.waitpid(helper.pid, 0)[1]) == ([AwaitsState()], 0)
    assert not find_tracebacks(capfd.readouterr().err)


@pytest.mark.parametrize("frame", [b"ping", FORMER_PING])
def test_the_ping_of_another_release_imports_nothing(frame: bytes, monkeypatch: pytest.MonkeyPatch) -> None:
    """A helper runs as nobody, who may not be allowed to read Python's files."""
    monkeypatch.setattr(messages, "pickle", None)
    assert messages.read_order(frame) == Ping()


@pytest.mark.parametrize("role", ["connections", "vrrp"])
def test_former_processes_get_a_ping_that_they_can_read(role: str) -> None:
    process = WorkerProcess(Mock(role=role), NO_TASK)
    process._channel = channel = Mock()
    process.poll(process._ping_at, late=0)
    channel.send.assert_called_once_with(b"ping")


def test_a_line_in_the_format_of_another_release_is_ignored() -> None:
    succession = Mock(role="connections")
    succession._workers.said.side_effect = ValueError
    process = Mock(is_former=True, read=lambda _: (Said("state", "?"), b""))
    Succession._received(succession, process, b"")
    process.is_former = False
    with pytest.raises(ValueError):  # noqa: PT011
        Succession._received(succession, process, b"")
