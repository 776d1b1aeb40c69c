"""Functions that may not return, in child processes."""

from __future__ import annotations

import errno
import os
import signal
import socket
import time
from pathlib import Path

import pytest

from pyvrrp.errors import KernelError, KernelFault
from pyvrrp.kernel.process import child
from pyvrrp.kernel.process.child import Descriptor, NoProcessError, in_child, wait_for
from pyvrrp.runtime.signals import DUMPS, Request
from tests.waiting import lives, until


def test_a_result_of_any_size() -> None:
    assert wait_for(lambda: b"x" * 3_000_000, 30) == b"x" * 3_000_000


def test_a_child_closes_only_numbers_that_can_be_open(monkeypatch: pytest.MonkeyPatch) -> None:
    """Before Linux 5.9, a million numbers take 0.1 s of a processor."""
    ends: list[int] = []
    close = os.closerange
    monkeypatch.setattr(os, "closerange", lambda first, end: (ends.append(end), close(first, end)))
    assert max(wait_for(lambda: ends, 30)) < 10_000


def test_errors_are_raised_by_the_caller(tmp_path: Path) -> None:
    with pytest.raises(FileNotFoundError, match="missing"):
        wait_for((tmp_path / "missing").read_bytes, 30)

    def refuse() -> None:
        raise KernelError(1, "do it", KernelFault.DENIED, "no")  # its constructor has other parameters than its text

    with pytest.raises(OSError, match="cannot do it: no"):
        wait_for(refuse, 30)


def test_an_open_file_is_a_result(tmp_path: Path) -> None:
    (tmp_path / "file").write_text("content")
    name, descriptor = wait_for(lambda: ("file", Descriptor(os.open(tmp_path / "file", os.O_RDONLY))), 30)
    assert name == "file"
    assert os.read(descriptor, 100) == b"content"
    os.close(descriptor)


def test_a_function_that_does_not_return_is_given_up(tmp_path: Path) -> None:
    os.mkfifo(tmp_path / "file")  # open(2) waits for a writer, as for a disk that does not answer
    began = time.monotonic()
    with pytest.raises(TimeoutError, match="no answer from the disk"):
        wait_for((tmp_path / "file").read_bytes, 0.05)
    assert time.monotonic() - began < 20

    def is_gone() -> bool:
        wait_for(lambda: None, 30)  # reads the exit statuses of others
        return not child.given_up

    until(lambda: is_gone() or len(child.given_up) == 1)


async def test_the_event_loop_continues_meanwhile(tmp_path: Path) -> None:
    os.mkfifo(tmp_path / "file")
    with pytest.raises(TimeoutError):
        await in_child((tmp_path / "file").read_bytes, 0.05)
    assert await in_child(lambda: 7, 30) == 7


def test_a_child_has_no_other_descriptors() -> None:
    """Otherwise a child that hangs would keep sockets, and the locks of pid files, after the end of the daemon."""
    ours, theirs = socket.socketpair()
    with ours, theirs:
        there = wait_for(lambda: os.listdir("/proc/self/fd"), 30)
        assert str(theirs.fileno()) not in there
        assert wait_for(lambda: theirs.fileno() in map(int, os.listdir("/proc/self/fd")), 30, [theirs.fileno()])


def test_a_child_has_the_default_signals() -> None:
    before = signal.signal(signal.SIGUSR1, lambda number, frame: None)
    try:
        assert wait_for(lambda: signal.getsignal(signal.SIGUSR1) is signal.SIG_DFL, 30)
    finally:
        signal.signal(signal.SIGUSR1, before)


@pytest.mark.parametrize("number", [request.value for request in (Request.RELOAD, *DUMPS)])
def test_a_request_to_all_processes_of_the_daemon_does_not_end_a_child(number: int) -> None:
    assert wait_for(lambda: signal.raise_signal(number) or "written", 30) == "written"


def test_without_room_for_a_child_this_process_does_what_is_vital(monkeypatch: pytest.MonkeyPatch) -> None:
    def fork() -> int:
        raise BlockingIOError(errno.EAGAIN, "Resource temporarily unavailable")

    monkeypatch.setattr(os, "fork", fork)
    with pytest.raises(NoProcessError, match="no other process can be started: Resource temporarily unavailable"):
        wait_for(os.getpid)
    assert wait_for(os.getpid, is_vital=True) == os.getpid()
    with pytest.raises(FileNotFoundError):
        wait_for(lambda: os.stat("/nowhere"), is_vital=True)


def test_a_killed_child_says_nothing_about_its_work() -> None:
    def work() -> int:
        if os.getpid() != parent:
            os.kill(os.getpid(), signal.SIGKILL)
        return 1

    parent = os.getpid()
    with pytest.raises(NoProcessError):
        wait_for(work, 60)
    assert wait_for(work, 60, is_vital=True) == 1


def test_an_answer_just_after_the_timeout_counts(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """On a busy machine, the child can end before this process looks whether it is busy."""
    os.mkfifo(tmp_path / "file")

    def let_it_end(pid: int) -> bool:
        (tmp_path / "file").write_text("late")
        until(lambda: not lives(pid), "the child ends")
        return False

    monkeypatch.setattr(child, "is_runnable", let_it_end)
    assert wait_for((tmp_path / "file").read_text, 0.01) == "late"


async def test_a_child_that_needs_the_cpu_does_not_blame_the_disk() -> None:
    def compute() -> None:
        while True:
            pass

    with pytest.raises(TimeoutError, match="waiting for the CPU"):
        await in_child(compute, 0.01)
