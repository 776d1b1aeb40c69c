"""A real worker process with a scripted role; the test is its supervisor."""

from __future__ import annotations

import contextlib
import json
import os
import signal
import subprocess
import sys
import time
from collections import deque
from collections.abc import Callable, Iterator
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from examples.lab.tracebacks import find_tracebacks
from pyvrrp.core.vrrp.snapshot import VrrpSnapshot
from pyvrrp.model.config import Config, GlobalDefs
from pyvrrp.observe.codec import from_json
from pyvrrp.runtime.channel import Channel
from pyvrrp.runtime.late_imports import import_in_steps
from pyvrrp.runtime.messages import (
    HAND_OVER,
    LEAVE,
    AwaitsState,
    Failed,
    Mail,
    Order,
    Ready,
    Recorded,
    Reload,
    Reloaded,
    SendSnapshot,
    SnapshotReport,
    Start,
    Stop,
    order_frame,
    read_report,
)
from pyvrrp.runtime.options import Options
from pyvrrp.runtime.signals import STOP_ANNOUNCED
from pyvrrp.runtime.snapshot_text import SnapshotText
from pyvrrp.runtime.spawn import StartedWorker, kill_worker, start_worker
from pyvrrp.workers.worker import Worker
from tests.waiting import WITHIN, stretched, until

PROGRAM = Path(__file__).parent / "helpers/scripted_worker.py"
OPTIONS = Options(no_syslog=True, log_console=True, foreground=True)


def config(name: str) -> Config:
    return Config(global_defs=GlobalDefs(router_id=name))


class Line:
    """The supervisor's end of the channel."""

    def __init__(self, worker: StartedWorker) -> None:
        worker.line.settimeout(stretched(WITHIN))
        self.pid = worker.pid
        self.channel = Channel(worker.line)

    def order(self, order: Order) -> None:
        self.channel.send(order_frame(order))

    def start(self, previous: bytes | None = None, *, handed_over: bool = False) -> None:
        assert self.report() == (AwaitsState(), None)
        self.order(Start(OPTIONS, None, config("one"), previous, handed_over=handed_over))

    def report(self) -> tuple[Ready | Failed | Reloaded | SnapshotReport | Mail | Recorded, str | None]:
        """The next report, and the name of the first group in its snapshot."""
        frame = self.channel.receive()
        assert frame is not None, "the worker hung up"
        body, text = read_report(frame)
        return body, from_json(VrrpSnapshot, json.loads(text)).sync_groups[0].name if text else None

    def status(self) -> int:
        return os.waitstatus_to_exitcode(os.waitpid(self.pid, 0)[1])


Begin = Callable[..., Line]


@pytest.fixture
def begin(monkeypatch: pytest.MonkeyPatch, capfd: pytest.CaptureFixture[str]) -> Iterator[Begin]:
    monkeypatch.setenv("PYTHONPATH", str(Path(__file__).parents[3]))
    lines: list[Line] = []

    def begin(script: str = "") -> Line:
        lines.append(Line(start_worker("vrrp", [sys.executable, str(PROGRAM), script])))
        return lines[-1]

    yield begin
    for line in lines:
        line.channel.close()
        try:
            os.kill(line.pid, signal.SIGKILL)
            os.waitpid(line.pid, 0)
        except (ProcessLookupError, ChildProcessError):
            continue
    assert not find_tracebacks(capfd.readouterr().err), "a test that expects a traceback reads it"


@pytest.mark.slow
def test_start_work_and_stop(begin: Begin, capfd: pytest.CaptureFixture[str]) -> None:
    line = begin()
    line.start()
    first = line.report(), line.report()  # a snapshot is written in pieces, without blocking
    assert set(first) == {(SnapshotReport(None), "1"), (Ready(), None)}
    line.order(SendSnapshot(7))
    assert line.report() == (SnapshotReport(7), "2")
    line.order(Reload(config("two")))
    assert line.report() == (Reloaded(None), None)
    assert line.report() == (SnapshotReport(None), "3")
    line.order(Stop())
    assert line.status() == 0
    out, err = capfd.readouterr()
    assert out.splitlines() == ["start one None", "reload two", "stop"]
    assert err.endswith(": started\n")


@pytest.mark.slow
def test_a_new_worker_gets_the_state_of_the_old_one(begin: Begin, capfd: pytest.CaptureFixture[str]) -> None:
    first = begin()
    first.start()
    # It comes before Ready, or after it.
    reported = b"".join(read_report(frame)[1] for _ in range(2) if (frame := first.channel.receive()) is not None)
    second = begin()
    second.start(previous=reported)
    second.report()
    second.order(Stop())
    assert second.status() == 0
    assert "start one 1\n" in capfd.readouterr().out


@pytest.mark.slow
def test_one_worker_takes_over_from_another(begin: Begin, capfd: pytest.CaptureFixture[str]) -> None:
    former, successor = begin(), begin()
    former.start()
    former.report()
    former.report()
    former.channel.send(HAND_OVER)
    frame = former.channel.receive()
    assert frame is not None
    report, snapshot = read_report(frame)
    assert report == SnapshotReport(0)
    successor.start(snapshot, handed_over=True)
    assert {successor.report()[0] for _ in range(2)} == {SnapshotReport(None), Ready()}
    former.channel.send(LEAVE)
    assert former.status() == 0
    assert capfd.readouterr().out.splitlines() == ["start one None", "freeze", "start one 2"]


@pytest.mark.slow
@pytest.mark.parametrize("end", ["SIGTERM", "line"])
def test_clean_stop(begin: Begin, capfd: pytest.CaptureFixture[str], end: str) -> None:
    line = begin()
    line.start()
    line.report()
    line.report()
    if end == "line":
        line.channel.close()  # as when the supervisor is killed
    else:
        os.kill(line.pid, signal.SIGTERM)
    assert line.status() == 0
    assert capfd.readouterr().out.splitlines()[-1] == "stop"


@pytest.mark.slow
def test_a_signal_while_the_event_loop_closes(begin: Begin, capfd: pytest.CaptureFixture[str]) -> None:
    line = begin("late-signal")
    line.start()
    line.order(Stop())
    assert line.status() == 0
    assert capfd.readouterr().err.endswith(": started\n"), "Python reports no error"


@pytest.mark.slow
def test_an_announced_stop(begin: Begin, capfd: pytest.CaptureFixture[str]) -> None:
    line = begin()
    line.start()
    line.report()
    line.report()
    stat = Path(f"/proc/{line.pid}/stat")
    until(lambda: stat.read_text().rpartition(")")[2].split()[0] == "S", "the event loop waits")
    os.kill(line.pid, STOP_ANNOUNCED)
    line.order(Stop())
    assert line.status() == 0
    assert capfd.readouterr().out.splitlines()[1:] == ["announce the stop", "stop"]


@pytest.mark.slow
def test_a_second_order_ends_the_wait_of_a_stop(begin: Begin, capfd: pytest.CaptureFixture[str]) -> None:
    line = begin("slow-stop")
    line.start()
    line.report()
    line.report()
    began = time.monotonic()
    line.order(Stop())

    def has_ended() -> bool:
        with contextlib.suppress(OSError):
            line.order(Stop())
        return os.waitid(os.P_PID, line.pid, os.WEXITED | os.WNOHANG | os.WNOWAIT) is not None

    until(has_ended, "the second order counts")
    assert time.monotonic() - began >= 0.9
    assert line.status() == 0
    assert capfd.readouterr().out.splitlines()[-1] == "stop"


@pytest.mark.slow
def test_a_signal_for_the_supervisor_and_an_error_in_a_dump_file_do_not_end_a_worker(
    begin: Begin, capfd: pytest.CaptureFixture[str]
) -> None:
    line = begin()
    line.start()
    line.report()
    line.report()
    for number in (signal.SIGINT, signal.SIGHUP, signal.SIGUSR1, signal.SIGUSR2, signal.SIGRTMIN + 2):
        os.kill(line.pid, number)
    # `readouterr` empties the file, and would lose a line that is written at that moment.
    until(lambda: os.pread(2, 1 << 20, 0).count(b" on signal") == 3, "the requests for dump files")
    until(lambda: b"This is a bug in pyvrrp" in os.pread(2, 1 << 20, 0), "the error")
    line.order(SendSnapshot(1))
    assert line.report() == (SnapshotReport(1), "2")
    line.order(Stop())
    assert line.status() == 0
    err = capfd.readouterr().err
    assert f"to reload, send the signal to the daemon's main process, pid {os.getpid()}" in err
    assert err.count("This is a bug in pyvrrp") == 1  # the scripted role has no snapshots for dump files


@pytest.mark.slow
def test_a_worker_continues_without_room_for_a_process(begin: Begin, capfd: pytest.CaptureFixture[str]) -> None:
    line = begin("no-process")
    line.start()
    line.report()
    line.report()
    os.kill(line.pid, signal.SIGUSR1)
    until(lambda: b"Resource temporarily unavailable" in os.pread(2, 1 << 20, 0), "the answer to the signal")
    line.order(Stop())
    assert line.status() == 0


@pytest.mark.slow
@pytest.mark.parametrize(("script", "status"), [("start-denied", 4), ("start-absent", 1)])
def test_an_error_of_the_kernel_at_the_start_is_one_line(begin: Begin, script: str, status: int) -> None:
    line = begin(script)
    line.start()
    assert line.report() == (Failed("vrrp worker: cannot open a socket: no: do this"), None)
    assert line.status() == status


@pytest.mark.slow
def test_an_error_of_the_kernel_at_a_reload_is_reported(begin: Begin) -> None:
    line = begin("reload-refused")
    line.start()
    line.report()
    line.report()
    line.order(Reload(config("two")))
    assert line.report() == (Reloaded("cannot add an address: it is there"), None)


@pytest.mark.slow
def test_many_changes_make_one_snapshot(begin: Begin) -> None:
    line = begin("chatty")
    line.start()
    line.report()
    line.report()
    line.order(Reload(config("two")))
    assert line.report() == (Reloaded(None), None)
    assert line.report() == (SnapshotReport(None), "2")
    line.order(SendSnapshot(1))
    assert line.report() == (SnapshotReport(1), "3")


@pytest.mark.slow
@pytest.mark.parametrize("script", ["bug-in-callback", "bug-in-task"])
def test_a_bug_ends_the_worker_and_is_logged(begin: Begin, capfd: pytest.CaptureFixture[str], script: str) -> None:
    line = begin(script)
    line.start()
    assert line.status() == 70
    out, err = capfd.readouterr()
    assert out == "start one None\n", "in an unknown state nothing is tidied up: the successor does"
    assert "This is a bug in pyvrrp" in err
    assert "ZeroDivisionError: a bug" in err


@pytest.mark.slow
def test_a_bug_at_the_stop_is_logged_too(begin: Begin, capfd: pytest.CaptureFixture[str]) -> None:
    line = begin("bug-in-stop")
    line.start()
    line.order(Stop())
    assert line.status() == 70
    assert "ZeroDivisionError: a bug" in capfd.readouterr().err


@pytest.mark.slow
def test_an_import_error_is_reported_to_the_supervisor(begin: Begin) -> None:
    line = begin("load-broken")
    body, _ = line.report()
    assert isinstance(body, Failed)
    assert "ImportError: no role vrrp" in body.text
    assert line.status() == 70


@pytest.mark.slow
def test_a_lack_of_memory_during_the_imports_is_one_line(begin: Begin) -> None:
    line = begin("load-without-memory")
    assert line.report() == (Failed("the daemon is out of memory or file descriptors: MemoryError()"), None)
    assert line.status() == 70


def test_a_worker_that_is_not_needed_ends_at_once() -> None:
    worker = start_worker("vrrp")
    kill_worker(worker)
    with pytest.raises(ChildProcessError):
        os.waitpid(worker.pid, 0)


OTHERS = {
    "vrrp": (
        "pyvrrp.core.lvs.",
        "pyvrrp.core.bfd.",
        "pyvrrp.config",
        "pyvrrp.checkers.",
        "pyvrrp.model.lvs",
        "pyvrrp.model.globals",
    ),
    "bfd": ("pyvrrp.core.lvs.", "pyvrrp.core.vrrp.", "pyvrrp.config", "pyvrrp.checkers."),
}


@pytest.mark.slow
@pytest.mark.parametrize("role", OTHERS)
def test_a_worker_loads_its_own_modules_only(role: str) -> None:
    """Checks what `load` imports. tests/topology checks a running worker."""
    program = "import sys; sys.modules['ssl'] = None; import pyvrrp.workers.worker as w; w.load(sys.argv[1]);"
    program += "print(*sys.modules)"
    done = subprocess.run([sys.executable, "-c", program, role], capture_output=True, text=True, check=True)
    loaded = done.stdout.split()
    assert f"pyvrrp.workers.{role}.role" in loaded
    assert not {"typer", "pydantic", "rich", "click", "scapy", "pyroute2", "_ssl", "asyncio_dgram"} & set(loaded)
    assert not [name for name in loaded if name.startswith(OTHERS[role])]


@pytest.mark.slow
def test_many_snapshots_together_block_the_loop_no_longer_than_one() -> None:
    """The time is the one that the pieces say, so a busy machine does not matter."""

    def longest(snapshots: int) -> float:
        clock, sent = [0.0], []
        waiting: deque[Any] = deque()
        loop = SimpleNamespace(time=lambda: clock[0], call_soon=lambda *call: waiting.append(call))
        worker = SimpleNamespace(
            _loop=loop,
            _is_large=True,
            _running=True,
            _snapshots=snapshots,
            _lateness=SimpleNamespace(counts=[]),
            _channel=SimpleNamespace(send=lambda *_: sent.append(1)),
        )
        worker._write_snapshot = lambda *work: Worker._write_snapshot(worker, *work)  # type: ignore[arg-type]

        def pieces() -> Iterator[str]:
            for _ in range(2000):
                clock[0] += 50e-6
                yield "x"

        for _ in range(snapshots):
            worker._write_snapshot(1, pieces(), SnapshotText(compress=False), 0.0, clock[0])
        worst = 0.0
        while waiting:  # one turn of the loop runs all calls that wait
            began = clock[0]
            for _ in range(len(waiting)):
                call, *arguments = waiting.popleft()
                call(*arguments)
            worst = max(worst, clock[0] - began)
        assert len(sent) == snapshots
        return worst

    assert longest(20) < 3 * longest(1)


def test_a_stall_during_a_snapshot_does_not_delay_the_next_one() -> None:
    """A successor of the worker would continue from an old state."""
    clock = [0.0]
    worker = SimpleNamespace(
        _loop=SimpleNamespace(time=lambda: clock[0]),
        _is_large=False,
        _running=False,
        _snapshots=1,
        _lateness=SimpleNamespace(counts=[]),
        _channel=SimpleNamespace(send=lambda frame: None),
    )

    def pieces() -> Iterator[str]:
        clock[0] += 100
        yield "{}"

    Worker._write_snapshot(worker, None, pieces(), SnapshotText(compress=False), 0.0, 0.0)
    assert worker._throttled_until < 200


@pytest.mark.slow
async def test_a_module_is_not_imported_while_its_disk_does_not_answer(monkeypatch: pytest.MonkeyPatch) -> None:
    """Otherwise the VRRP worker would wait, and send no advertisements."""

    class SilentDisk:
        @staticmethod
        def find_spec(name: str, path: object = None, target: object = None) -> None:
            if name == "pyvrrp.far":
                assert os.getpid() != test, "the worker itself waits for the disk"
                signal.pause()

    test = os.getpid()
    monkeypatch.setattr("pyvrrp.runtime.late_imports.DISK_TIMEOUT_SECONDS", 2)
    monkeypatch.setattr(sys, "meta_path", [SilentDisk, *sys.meta_path])
    with pytest.raises(TimeoutError, match="no answer from the disk"):
        await import_in_steps("far")
