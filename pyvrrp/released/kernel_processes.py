"""Before there was a starter, a `Process` was a child of the caller, who read its standard error."""

from __future__ import annotations

import errno
import os
import select
import signal
import weakref
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from threading import Thread
from typing import Any, Final

from pyvrrp.kernel.processes import (
    _LINE,
    _LOOKUP_TIMEOUT_SECONDS,
    _OUT_OF_RESOURCES,
    Identity,
    Process,
    Starter,
    spawn,
)
from pyvrrp.released.adapters import method_of, old_form_of, property_of, renamed_members
from pyvrrp.released.kernel_libc import pidfd_open

_READ: Final = 65536
_KEPT: Final = 2048
"""Number of bytes of standard error that are kept."""

renamed_members(Process, lacks_room="is_transient", last_words="last_error_line")


def exit_descriptor(pid: int) -> int:
    """Return a file descriptor that becomes readable when the child process has ended. The caller closes it."""
    try:
        return pidfd_open(pid)
    except OSError as error:
        if error.errno not in (errno.ENOSYS, errno.EPERM):  # before Linux 5.3, or forbidden by an old container runtime
            raise
    reading, writing = os.pipe()
    Thread(target=_report_exit, args=(pid, writing), daemon=True).start()
    return reading


def _report_exit(pid: int, descriptor: int) -> None:
    with suppress(ChildProcessError):
        os.waitid(os.P_PID, pid, os.WEXITED | os.WNOWAIT)
    with suppress(BrokenPipeError):  # the other end was closed
        os.write(descriptor, b"\0")
    os.close(descriptor)


# A script from `start` or `spawn`.


@old_form_of(spawn, when=lambda identity, **_: callable(identity))
def _spawn(
    words: Sequence[str],
    identity: Identity | Callable[[], Identity | None] | None,
    *,
    listen: bool = False,
    mortal: bool = False,
    variables: Mapping[str, str] | None = None,
    learned: Callable[[Identity | None], None] = lambda identity: None,
) -> Process:
    """`identity` can be a function that asks the user database in a child process. `learned` gets the answer."""
    starter = Starter(once=True)
    process = starter.new_process(words[0])

    def run(found: Identity | OSError | None) -> None:
        if not isinstance(found, OSError):
            learned(found)
        starter.start(process, words, found, listen=listen, mortal=mortal, variables=variables)

    if callable(identity):
        starter.ask(identity, identity, _LOOKUP_TIMEOUT_SECONDS, run)
    else:
        run(identity)
    return process


_start = Starter.start


@old_form_of(Starter.start, when=lambda self, **_: self._once)
def _start_single(self: Starter, process: Process, *arguments: Any, listen: bool = False, **options: Any) -> None:
    vars(process)["_listens"] = listen
    _start(self, process, *arguments, listen=listen, **options)


@property_of(Process)
def stderr(self: Process) -> int | None:
    """With `listen`: a descriptor for `read_stderr`. The starter reads the text, and `status` gets its last line."""
    known = vars(self)
    if known.get("_listens") and "_stderr" not in known:
        known["_stderr"] = os.dup(self.fileno())
        weakref.finalize(self, os.close, known["_stderr"])
    return known.get("_stderr")


@method_of(Process, "listen")
@method_of(Process)
def read_stderr(self: Process) -> bool:
    """Returns False at the end of standard error."""
    if isinstance(self, _Child):
        return self.read_output()
    if (descriptor := stderr(self)) is None or self.has_ended:
        return False
    poll = select.poll()
    poll.register(descriptor, select.POLLIN)
    return not poll.poll(0)


# A process that the caller has started itself.


class _Child(Process):
    _stderr: int | None
    _output: bytes
    _exit: int
    _wait: Callable[[], int]

    def watch(self, pid: int, errors: int | None, wait: Callable[[], int]) -> None:
        self.pid, self._stderr, self._wait = pid, errors, wait
        self._exit, self._output = exit_descriptor(pid), b""

    def read_output(self) -> bool:
        if self._stderr is None:
            return False
        try:
            data = os.read(self._stderr, _READ)
        except BlockingIOError:
            return True
        self._output = (self._output + data)[-_KEPT:]
        lines = self._output.decode(errors="replace").split("\n")
        text = next((line.strip() for line in reversed(lines) if line.strip()), "")
        self.last_error_line = "".join(letter if letter.isprintable() else "?" for letter in text)[-_LINE:]
        return bool(data)

    def fileno(self) -> int:
        return self._exit

    def end(self, *, kill: bool, whole_group: bool = False) -> None:
        with suppress(ProcessLookupError):
            os.killpg(self.pid, signal.SIGKILL if kill else signal.SIGTERM)

    def status(self) -> int:
        if self._status is None:
            os.close(self._exit)
            self.read_output()
            self._status = self._wait()
        return self._status


def _as_child(process: Any) -> _Child:
    Process.__init__(process, Starter(once=True), 0, "")
    process.__class__ = _Child
    return process  # type: ignore[no-any-return]


@old_form_of(Process)
def _of_fork(self: Process, pid: int, report: int, stderr: int | None, learned: Callable[[Any], None]) -> None:
    """`report` has a line with the user, and lines with an error number and a text if the program did not start."""

    def wait() -> int:
        if stderr is not None:
            os.close(stderr)
        user, *problem = os.read(report, _READ).decode(errors="surrogateescape").splitlines() or [""]
        os.close(report)
        if user:
            ids = [] if user == "own" else [int(word) for word in user.split()]
            learned(Identity(ids[0], ids[1], tuple(ids[2:])) if ids else None)
        if problem:
            self.is_transient, self.problem = int(problem[0]) in _OUT_OF_RESOURCES, " ".join(problem[1:])
        return os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1])

    _as_child(self).watch(pid, stderr, wait)


@old_form_of(Process)
def _of_popen(self: Process, child: Any) -> None:
    def wait() -> int:
        if child.stderr is not None:
            child.stderr.close()
        return int(child.wait())

    if child.stderr is not None:
        os.set_blocking(child.stderr.fileno(), False)
    _as_child(self).watch(child.pid, child.stderr and child.stderr.fileno(), wait)
