"""The program of a helper: a process beside the workers that talks to other programs and machines.

It lives as a worker does (`succession`), on the same channel. It gets frames, which say what it has to do, and answers
with lines. A line begins with the number of a severity, and is then for the log, or with another word.
"""

from __future__ import annotations

import asyncio
import errno
import os
import signal
import socket
from collections.abc import AsyncIterator, Coroutine, Iterator, Sequence
from contextlib import asynccontextmanager, suppress
from itertools import chain, repeat
from typing import Any, Final, TypeVar

from pyvrrp.core.notes import Level
from pyvrrp.errors import KernelError
from pyvrrp.kernel.errors import how_to_grant
from pyvrrp.kernel.process import garbage
from pyvrrp.kernel.process.child import Program, give_up, start_program
from pyvrrp.kernel.process.rights import change_to_nobody, give_up_all, keep_for_other_user, use_only
from pyvrrp.kernel.process.system import NOBODY
from pyvrrp.runtime import own_program
from pyvrrp.runtime.channel import Channel
from pyvrrp.runtime.exit_status import ExitStatus
from pyvrrp.runtime.log import ErrorLog, report_bug
from pyvrrp.runtime.messages import (
    HAND_OVER,
    LEAVE,
    Alive,
    AwaitsState,
    Body,
    Ping,
    Ready,
    Reloaded,
    Said,
    SnapshotReport,
    Stop,
    Task,
    Tell,
    read_order,
    report_frame,
)
from pyvrrp.runtime.spawn import WORKER_FD

_T = TypeVar("_T")
_MAX_LINE_LENGTH: Final = 8 << 20


@asynccontextmanager
async def run_program(program: Sequence[str]) -> AsyncIterator[Program]:
    """Run a program for one piece of work, such as a mail, with a socket for its input and output. At the end, kill it
    unless it has ended. Raises OSError."""
    own_program.save()
    ours, theirs = socket.socketpair(socket.AF_UNIX, socket.SOCK_STREAM | socket.SOCK_CLOEXEC)
    try:
        with theirs:
            descriptors = {
                0: theirs.fileno(),
                1: theirs.fileno(),
                **{descriptor: descriptor for descriptor in own_program.descriptors()},
            }
            pid = start_program(own_program.command(program), descriptors)
    except BaseException:
        ours.close()
        raise
    try:
        stdout, stdin = await asyncio.open_connection(sock=ours, limit=_MAX_LINE_LENGTH)
        try:
            yield Program(pid, stdin, stdout)
        finally:
            stdin.close()
    finally:
        give_up(pid)


# ---- The helper's side. It has no log, so it writes to that of the supervisor.

_EXPOSED: Final = "a process that talks to other machines"
_channel: Channel
"""To the supervisor."""
expected_requirements: Final[set[str]] = set()
"""The `Task.privileges` that have arrived. A first task that only cleans up also has those of the task that follows."""


def run(work: Coroutine[Any, Any, None]) -> None:
    """Run the program of the helper. After an unexpected error, the supervisor starts another one."""
    global _channel
    os.set_inheritable(WORKER_FD, False)
    _channel = Channel(socket.socket(fileno=WORKER_FD))
    _channel.send(report_frame(AwaitsState()))
    try:
        with asyncio.Runner() as runner:
            errors = ErrorLog(log)
            runner.get_loop().set_exception_handler(lambda _, context: errors.report_from_loop(context))
            garbage.Collector(runner.get_loop())
            runner.run(work)
    except Exception as error:
        report_bug(log, error)
        os._exit(ExitStatus.INTERNAL)


def start_task(work: Coroutine[Any, Any, None]) -> asyncio.Task[None]:
    """Run a task of the process. After an unexpected error, the process ends as in `run`."""
    task = asyncio.create_task(work)
    task.add_done_callback(_end_if_failed)
    return task


async def shielded(task: asyncio.Task[_T]) -> _T:
    """Like `asyncio.shield`, but the error of the task is not logged as a bug if the caller was cancelled before."""
    task.add_done_callback(lambda done: done.cancelled() or done.exception())
    await asyncio.wait([task])
    return task.result()


def _end_if_failed(task: asyncio.Task[None]) -> None:
    if not task.cancelled() and (error := task.exception()) is not None:
        report_bug(log, error)
        os._exit(ExitStatus.INTERNAL)


def become_nobody(*capabilities: str) -> None:
    """Drop all privileges except these capabilities. What the kernel refuses is logged."""
    if capabilities:
        with suppress(KernelError):  # the first call that needs a capability then reports it
            keep_for_other_user()
    try:
        change_to_nobody()
    except OSError as error:
        fix = how_to_grant("CAP_SETUID", "CAP_SETGID")
        if error.errno == errno.EINVAL:
            fix = f"the container needs a user with the number {NOBODY}"
        log(Level.WARNING, f"{_EXPOSED} runs as root, because it cannot become nobody ({error.strerror}): {fix}")
    try:
        use_only(capabilities) if capabilities else give_up_all()
    except KernelError as error:
        log(Level.WARNING, f"{_EXPOSED} keeps privileges that it does not need: {error}")


def log(level: Level, text: str) -> None:
    for line in text.splitlines():
        send(str(level.value), line)


def send(word: str, text: str = "") -> None:
    """Send a line to the supervisor. If the word is a number, the line is for the log."""
    _channel.send(report_frame(Said(word, text)))


async def frames() -> AsyncIterator[bytes]:
    """Yield the tasks and notifications for this helper. After the last frame, it must clean up and exit."""
    orders = asyncio.Queue[tuple[bytes | None, Body | None]]()
    last = None, None
    answers: Iterator[Body] = chain([Ready()], repeat(Reloaded(None)))

    def received(frame: bytes) -> None:
        if frame == LEAVE:
            os._exit(ExitStatus.OK)
        if frame == HAND_OVER:
            orders.put_nowait((None, SnapshotReport(0)))
            return
        match read_order(frame):
            case Task(frame, _, privileges):
                expected_requirements.update(privileges)
                orders.put_nowait((frame, next(answers)))
            case Tell(frame):
                orders.put_nowait((frame, None))
            case Ping():
                _channel.send(report_frame(Alive()))
            case Stop():
                orders.put_nowait(last)

    loop = asyncio.get_running_loop()
    loop.add_signal_handler(signal.SIGTERM, orders.put_nowait, last)
    _channel.attach(loop, received, lambda: orders.put_nowait(last))
    while (order := await orders.get()) != last:
        frame, answer = order
        if frame is not None:
            yield frame
        if answer is not None:  # it has done all until now
            _channel.send(report_frame(answer, b"{}" if frame is None else b""))
