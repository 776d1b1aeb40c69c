"""Runs functions in child processes, because a disk, a user database or another program may hang.

A child is a fork of this process, so a function needs no preparation. If there is no answer in time, the child is
killed and this process continues. Threads could not be ended, and `Thread.start` never returns if there is no memory.

The answer is a pickled value, which could run code in this process. So what reads packets with fewer privileges is a
program of its own (`runtime.helper_process`), or answers with JSON (`runtime.unprivileged`).
"""

from __future__ import annotations

import errno
import fcntl
import gc
import io
import os
import pickle
import select
import signal
import socket
import time
from collections.abc import Callable, Collection, Mapping, Sequence
from contextlib import suppress
from functools import partial
from typing import TYPE_CHECKING, Final, Generic, NoReturn, TypeGuard, TypeVar

if TYPE_CHECKING:
    import asyncio

Result = TypeVar("Result")

CHILD_TIMEOUT_SECONDS: Final = 1.0
"""Timeout of a call that blocks the caller."""
SILENT: Final = "no answer from the disk, or from the user database"
"""The error text after a timeout, if the child is blocked."""
_BUSY: Final = "timed out while using or waiting for the CPU; check the load of this machine with top"

_CHUNK: Final = 1 << 18
_MAX_DESCRIPTORS: Final = 4
_READ_TIMEOUT_SECONDS: Final = 5.0
"""Seconds in which the rest of an answer must follow its beginning."""
_BUSY_TIMEOUT_SECONDS: Final = 30.0
"""Seconds that a child gets at most to run on a busy machine."""
_HIGHEST: Final = 1 << 20
"""File descriptors have smaller numbers."""
_SIGNALS: Final = signal.valid_signals() - {signal.SIGKILL, signal.SIGSTOP}
_REQUESTS: Final = {signal.SIGHUP, signal.SIGUSR1, signal.SIGUSR2, *range(signal.SIGRTMIN, signal.SIGRTMAX + 1)}
"""A child blocks the signals for a reload or a dump, because `systemctl kill` sends them to all processes."""

kept: set[int] = set()
"""File descriptors that all children need."""
given_up: set[int] = set()
"""Process ids of children from which no answer is expected, and whose exit status has not been read. A process that
waits for a disk may end late."""


class NoProcessError(TimeoutError):
    """The child process could not be started, or was killed.

    This says nothing about the function. As after any timeout, a later attempt can succeed.
    """


def is_silent(error: object) -> TypeGuard[TimeoutError]:
    """Whether the function timed out, so that its disk may hang."""
    return isinstance(error, TimeoutError) and not isinstance(error, NoProcessError)


class Descriptor(int):
    """A file descriptor. If the result of a function contains one, the caller gets the open file."""


class _Pickler(pickle.Pickler):
    """Collects the file descriptors, which the system must transfer."""

    def __init__(self, file: io.BytesIO) -> None:
        super().__init__(file)
        self.descriptors: list[int] = []

    def persistent_id(self, value: object) -> int | None:
        if not isinstance(value, Descriptor):
            return None
        self.descriptors.append(value)
        return len(self.descriptors) - 1


class _Unpickler(pickle.Unpickler):
    def __init__(self, file: io.BytesIO, descriptors: list[int]) -> None:
        super().__init__(file)
        self._descriptors = descriptors

    def persistent_load(self, number: int) -> Descriptor:
        return Descriptor(self._descriptors[number])


def fork(work: Callable[[], object], keep: Collection[int] = (), *, group: bool = True) -> int:
    """Run a function in a new process, which has no other file descriptors than `keep`. Returns its id. Raises OSError.

    The process ends with status 0, or 1 if the function raises an exception. `group`: it leads a process group.
    """
    reap()
    before = signal.pthread_sigmask(signal.SIG_BLOCK, _SIGNALS)
    try:
        pid = os.fork()
        if not pid:
            _run(work, keep, group=group)
    finally:
        signal.pthread_sigmask(signal.SIG_SETMASK, before)
    if group:
        with suppress(OSError):  # it has done so itself, or has ended
            os.setpgid(pid, pid)
    return pid


def _run(work: Callable[[], object], keep: Collection[int], *, group: bool) -> NoReturn:
    status = 1
    try:
        gc.freeze()  # inherited garbage must not close descriptors whose numbers this process reuses
        gc.enable()  # it may live long, and has no event loop for `garbage.Collector`
        if group:
            os.setpgid(0, 0)
        signal.set_wakeup_fd(-1)  # it belongs to the event loop of the parent
        for number in _SIGNALS:
            if callable(signal.getsignal(number)):
                signal.signal(number, signal.SIG_DFL)
        signal.pthread_sigmask(signal.SIG_SETMASK, _REQUESTS)
        first = 3
        for descriptor in sorted({*keep, *kept}):
            os.closerange(first, descriptor)
            first = descriptor + 1
        os.closerange(first, _highest() + 1)
        work()
        status = 0
    finally:
        os._exit(status)


def _highest() -> int:
    """The highest open file descriptor. Before Linux 5.9, `closerange` tries each number one by one."""
    try:
        return max(map(int, os.listdir("/proc/self/fd")))
    except OSError:  # no descriptor is free
        return _HIGHEST


def signal_child(pid: int, number: int, *, group: bool = False) -> None:
    """Send a signal to a child, or to its process group. Raises OSError."""
    send = os.killpg if group else os.kill
    try:
        send(pid, number)
    except PermissionError:
        from pyvrrp.kernel.user_scripts.starter import signal_as_user

        signal_as_user(pid, number, group=group)


def give_up(pid: int) -> None:
    """Kill a child with its process group, and do not wait for its end."""
    with suppress(OSError):  # it has ended, or a security policy forbids the signal
        signal_child(pid, signal.SIGKILL, group=True)
    given_up.add(pid)
    reap()


def reap() -> None:
    """Reap the abandoned children. Otherwise, `ps` lists them as defunct."""
    for pid in list(given_up):
        with suppress(ChildProcessError):
            if os.waitpid(pid, os.WNOHANG) == (0, 0):
                continue
        given_up.discard(pid)


class Program:
    """A running program, with its standard input and output."""

    def __init__(self, pid: int, stdin: asyncio.StreamWriter, stdout: asyncio.StreamReader) -> None:
        self.pid = pid
        self.stdin = stdin
        """`write_eof` closes it."""
        self.stdout = stdout


def start_program(
    words: Sequence[str], descriptors: Mapping[int, int], *, group: bool = True, blocked: Collection[int] = ()
) -> int:
    """Start a program of the daemon. Returns its process id when it runs, or when its disk hangs. Raises OSError.

    `descriptors`: the file descriptors of the program, and those of this process that they continue. If there is one
    for standard output, standard error is discarded. `blocked`: the signals that it blocks.
    """
    reading, writing = os.pipe2(os.O_CLOEXEC)
    try:
        try:
            run = partial(_execute, words, descriptors, blocked, writing)
            pid = fork(run, {*descriptors.values(), writing}, group=group)
        finally:
            os.close(writing)
        poll = select.poll()
        poll.register(reading, select.POLLIN)
        refused = os.read(reading, 16) if poll.poll(CHILD_TIMEOUT_SECONDS * 1000) else b""
    finally:
        os.close(reading)
    if refused:
        os.waitpid(pid, 0)
        raise OSError(int(refused), os.strerror(int(refused)), words[0])
    return pid


def _execute(words: Sequence[str], descriptors: Mapping[int, int], blocked: Collection[int], report: int) -> None:
    """Execute the program, or write the error number to the pipe `report`."""
    try:
        free = max(descriptors) + 1  # no higher: the limit of open files can be low
        report = fcntl.fcntl(report, fcntl.F_DUPFD_CLOEXEC, free)
        copies = {number: fcntl.fcntl(source, fcntl.F_DUPFD_CLOEXEC, free) for number, source in descriptors.items()}
        if 1 in copies:
            copies[2] = os.open(os.devnull, os.O_WRONLY | os.O_CLOEXEC)
        for number, copy in copies.items():
            os.dup2(copy, number)
        signal.pthread_sigmask(signal.SIG_SETMASK, blocked)
        os.execv(words[0], list(words))
    except OSError as error:
        os.write(report, b"%d" % (error.errno or errno.EINVAL))


class Call(Generic[Result]):
    """A call of a function in a child process. `fileno()` becomes readable when there is an answer."""

    def __init__(self, function: Callable[[], Result], keep: Collection[int] = ()) -> None:
        """Start the child. `keep` has the file descriptors that the function needs. Raises NoProcessError."""
        try:
            self._line, line = socket.socketpair(socket.AF_UNIX, socket.SOCK_STREAM | socket.SOCK_CLOEXEC)
            try:
                with line:
                    self._pid = fork(lambda: _answer(function, line), {*keep, line.fileno()})
            except BaseException:
                self._line.close()
                raise
        except OSError as error:
            raise NoProcessError(error.errno, f"no other process can be started: {error.strerror}") from error

    def fileno(self) -> int:
        return self._line.fileno()

    @property
    def is_busy(self) -> bool:
        """Whether the child is runnable. Otherwise it has ended, or is blocked."""
        return is_runnable(self._pid)

    def timeout_error(self) -> TimeoutError:
        """The error for a child that has not answered in time. It blames the disk only if the child is blocked."""
        return TimeoutError(errno.ETIMEDOUT, _BUSY if self.is_busy else SILENT)

    def has_result(self, timeout: float = 0) -> bool:
        """Whether the child answers or ends within `timeout` seconds."""
        poll = select.poll()
        poll.register(self, select.POLLIN)
        return bool(poll.poll(timeout * 1000))

    def result(self) -> Result:
        """Return what the function returned. An exception of the function is raised here.

        Raises NoProcessError if the child has ended without an answer.
        """
        self._line.settimeout(_READ_TIMEOUT_SECONDS)
        data, descriptors, _, _ = socket.recv_fds(self._line, _CHUNK, _MAX_DESCRIPTORS)
        for descriptor in descriptors:  # `recv_fds` ignores MSG_CMSG_CLOEXEC
            os.set_inheritable(descriptor, False)
        answer = bytearray(data)
        while data:
            data = self._line.recv(_CHUNK)
            answer += data
        if not answer:
            raise NoProcessError(errno.ECHILD, "the child process ended without a result")
        is_good, value = _Unpickler(io.BytesIO(answer), descriptors).load()
        if not is_good:
            try:
                raise value
            finally:  # its traceback refers to this frame
                del value
        result: Result = value
        return result

    def wait(self, limit: float) -> Result:
        """Wait for the result. Raises OSError, also if there is none in `limit` seconds.

        If the child only waits for the CPU, because the machine is busy, it gets more time.
        """
        until = time.monotonic() + _BUSY_TIMEOUT_SECONDS
        while not self.has_result(limit):
            is_late = not limit or time.monotonic() > until or not self.is_busy
            if is_late and not self.has_result():  # a child that has just answered is not busy either
                raise self.timeout_error()
        return self.result()

    def close(self, *, kill: bool = True) -> None:
        """End the child, if it still runs. `kill`: otherwise it may finish its work later."""
        self._line.close()
        if kill:
            give_up(self._pid)
        else:
            given_up.add(self._pid)


def stat_fields(pid: int) -> list[bytes]:
    """The fields of /proc/PID/stat after the name: the state, the parent, and more. Empty if there is no process."""
    try:
        with open(f"/proc/{pid}/stat", "rb") as file:
            return file.read().rpartition(b") ")[2].split()
    except OSError:
        return []


def cpu_usage(pid: int) -> tuple[bool, int]:
    """Whether a process runs or waits for a CPU, and its CPU time in clock ticks (proc_pid_stat(5))."""
    if fields := stat_fields(pid):
        return fields[0] == b"R", int(fields[11]) + int(fields[12])
    return False, 0


def is_runnable(pid: int) -> bool:
    """Whether a process runs or waits for a CPU. Otherwise it is blocked."""
    return cpu_usage(pid)[0]


def _answer(function: Callable[[], object], line: socket.socket) -> None:
    file = io.BytesIO()
    pickler = _Pickler(file)
    try:
        pickler.dump((True, function()))
    except Exception as error:
        try:
            data = pickle.dumps((False, error))
            pickle.loads(data)
        except Exception:  # its constructor has other parameters
            data = pickle.dumps((False, OSError(getattr(error, "errno", 0), str(error) or type(error).__name__)))
        file = io.BytesIO(data)
        pickler.descriptors = []
    with file.getbuffer() as view:
        sent = socket.send_fds(line, [view[:_CHUNK]], pickler.descriptors)
        line.sendall(view[sent:])


def wait_for(
    function: Callable[[], Result],
    limit: float = CHILD_TIMEOUT_SECONDS,
    keep: Collection[int] = (),
    *,
    may_finish: bool = False,
    is_vital: bool = False,
) -> Result:
    """Call a function in a child process. Raises OSError, also if there is no result in `limit` seconds.

    `may_finish`: the child may then do its work later. `is_vital`: this process does it if there can be no child.
    """
    try:
        call = Call(function, keep)
        try:
            return call.wait(limit)
        finally:
            call.close(kill=not may_finish)
    except NoProcessError:
        if not is_vital:
            raise
    return function()


async def in_child(function: Callable[[], Result], limit: float, keep: Collection[int] = ()) -> Result:
    """The same, while the event loop handles other events."""
    import asyncio  # workers import this module before they block asyncio's import of ssl

    loop = asyncio.get_running_loop()
    call = Call(function, keep)
    try:
        answered = asyncio.Event()
        loop.add_reader(call, answered.set)
        try:
            async with asyncio.timeout(limit):
                await answered.wait()
        except TimeoutError:
            error = call.timeout_error()
            if not call.has_result():  # it may have answered while this process had no CPU
                raise TimeoutError(*error.args) from None  # `error` itself would form a cycle
        finally:
            loop.remove_reader(call)
        return call.result()
    finally:
        call.close()
