"""Which processes ExecStopPost= ends. The processes are real; the code under test sees no others."""

from __future__ import annotations

import os
import signal
import subprocess
from contextlib import ExitStack

import pytest

from pyvrrp.runtime.own_program import memory_file
from pyvrrp.supervision.processes import remaining_processes
from pyvrrp.supervision.processes.remaining_processes import end_remaining_processes


@pytest.fixture
def start(monkeypatch):
    services = {os.getpid(): "pyvrrp.service"}
    monkeypatch.setattr(remaining_processes, "process_ids", lambda: list(services))
    monkeypatch.setattr(remaining_processes, "service_of", services.get)
    monkeypatch.setenv("SERVICE_RESULT", "signal")

    def start(*, open_file="pyvrrp-program", name="worker", service="pyvrrp.service", first=":"):
        file = memory_file(open_file)
        command = ["sh", "-c", f"{first}; echo; read line; exit 0", name]
        process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, pass_fds=[file])
        cleanup.enter_context(process)
        cleanup.callback(process.kill)
        os.close(file)
        process.stdout.readline()
        services[process.pid] = service
        return process

    with ExitStack() as cleanup:
        yield start


def status_after_cleanup(process):
    """A process that got no signal exits with status 0."""
    end_remaining_processes()
    process.communicate(timeout=60)
    return process.returncode


@pytest.mark.parametrize(
    ("kind", "status"),
    [
        pytest.param({}, -signal.SIGTERM, id="worker"),
        pytest.param({"open_file": "other", "name": "pyvrrp.kernel.starter"}, -signal.SIGTERM, id="script starter"),
        pytest.param({"open_file": "other"}, 0, id="started by a script"),
        pytest.param({"service": "other.service"}, 0, id="worker of another daemon"),
    ],
)
def test_only_the_processes_of_this_daemon_end(start, kind, status) -> None:
    assert status_after_cleanup(start(**kind)) == status


def test_a_suspended_worker_can_still_stop_in_order(start) -> None:
    worker = start()
    worker.send_signal(signal.SIGSTOP)
    os.waitpid(worker.pid, os.WUNTRACED)
    assert status_after_cleanup(worker) == -signal.SIGTERM


def test_a_worker_that_hangs_is_killed(start, monkeypatch) -> None:
    monkeypatch.setattr(remaining_processes, "_STOP_TIMEOUT_SECONDS", 0.05)
    assert status_after_cleanup(start(first="trap '' TERM")) == -signal.SIGKILL


def test_nothing_ends_while_the_service_runs(start, monkeypatch) -> None:
    monkeypatch.delenv("SERVICE_RESULT")
    assert status_after_cleanup(start()) == 0
