"""Makes requests in a thread if they can wait for the kernel's lock for network settings (RTNL).

All namespaces share this lock. A driver holds it for seconds while it resets a card, and so does the kernel while it
removes containers. Almost each rtnetlink request waits for it, even on a nonblocking socket, and so do the ioctls of
ethtool and MII. The exceptions are the lookup of one route, and the settings of one device (RTM_GETNETCONF).

So whatever a process repeats in a steady state goes through this module. The caller waits for a moment, and usually has
the answer then. One thread makes the requests in their order, and ends when none is left.
"""

from __future__ import annotations

import _thread
import os
import weakref
from collections import deque
from collections.abc import Callable, Hashable
from contextlib import suppress
from functools import partial
from typing import Any, Final, Generic, TypeVar

from pyvrrp.kernel.libc import real_time_priority, set_scheduler
from pyvrrp.kernel.timer import monotonic
from pyvrrp.time_units import MILLISECOND, Micros, seconds

Key = TypeVar("Key", bound=Hashable)
Result = TypeVar("Result")

RETRY_SECONDS: Final = 0.05
"""How often a caller should look for a late answer."""
LONGEST_WAIT: Final = 250 * MILLISECOND
_SHORTEST_WAIT: Final = 5 * MILLISECOND
_STACK_BYTES: Final = 256 << 10
"""With `no_swap`, the whole stack is locked in memory. Its default size is 8 MiB."""


def start_thread(function: Callable[[], object]) -> None:
    """Raises RuntimeError if there is no room for a thread. Unlike `threading`, this never waits for its start."""
    usual = _thread.stack_size(_STACK_BYTES)
    try:
        _thread.start_new_thread(function, ())
    finally:
        _thread.stack_size(usual)


class Request(Generic[Result]):
    """A call of a function in the thread. The function must not log, or change what the event loop uses."""

    def __init__(self, function: Callable[[], Result]) -> None:
        self.began = monotonic()
        self._function = function
        self._error: Exception | None = None
        self._is_unfinished = _thread.allocate_lock()
        self._is_unfinished.acquire()
        _queue.add(self)

    def wait(self) -> bool:
        """Wait for a moment, and return whether the function has ended.

        The moment begins with the oldest unfinished request, so a busy lock delays this process only once.
        """
        return self._wait(_queue.time_left())

    def result(self) -> Result:
        """Wait without a limit. Return what the function has returned, or raise its exception. Call it only once."""
        self.finish()
        error, self._error = self._error, None
        if error is None:
            return self._result
        try:
            raise error
        finally:  # its traceback refers to this frame
            del error

    def finish(self) -> None:
        """Wait without a limit."""
        while not self._wait(LONGEST_WAIT):
            pass

    def _wait(self, limit: Micros) -> bool:
        if not self._is_unfinished.acquire(timeout=seconds(limit)):
            _queue.replace_dead_thread()
            return not self._is_unfinished.locked()
        self._is_unfinished.release()
        return True

    def report_end(self) -> None:
        """Called by the queue."""
        self._is_unfinished.release()

    def run(self) -> None:
        """Called by the queue."""
        try:
            self._result = self._function()
        except Exception as error:
            self._error = error.with_traceback(None)


class _Queue:
    """The unfinished requests. The first one is running."""

    def __init__(self) -> None:
        self.reset()

    def reset(self) -> None:
        """A fork has neither the thread nor the deadlines of its parent."""
        self.requests: deque[Request[Any]] = deque()
        self.until_deadline: Callable[[], Micros] | None = None
        self._guard = _thread.allocate_lock()
        self._work: weakref.ref[Callable[[], None]] | None = None
        """The function of the thread, while there is work. It vanishes if the thread dies."""
        self._thread_id: int | None = None

    @property
    def is_in_thread(self) -> bool:
        return self._thread_id == _thread.get_ident()

    def time_left(self) -> Micros:
        """How long a caller may wait now."""
        try:
            waited = monotonic() - self.requests[0].began
        except IndexError:
            return LONGEST_WAIT  # the thread is about to report the last result
        allowed = LONGEST_WAIT if self.until_deadline is None else waited + self.until_deadline()
        return max(0, min(LONGEST_WAIT, max(_SHORTEST_WAIT, allowed)) - waited)

    def add(self, request: Request[Any]) -> None:
        if self.is_in_thread:  # another request needs its result
            request.run()
            request.report_end()
            return
        with self._guard:
            self.requests.append(request)
            if self._work is not None:
                return
            work = partial(self._run_in_thread, real_time_priority())
            self._work = weakref.ref(work)
        try:
            start_thread(work)
        except RuntimeError:  # VIPs must not expire at a limit for processes
            self._run_all()

    def replace_dead_thread(self) -> None:
        """Do the work here if the thread had no memory for it."""
        with self._guard:
            is_dead = self._work is not None and self._work() is None
        if is_dead:
            self._run_all()

    def _run_in_thread(self, priority: int) -> None:
        if priority:  # a thread does not inherit it, and the event loop must wait while the thread has Python's lock
            with suppress(OSError):
                set_scheduler(os.SCHED_RR, priority)
        self._run_all()

    def _run_all(self) -> None:
        self._thread_id, has_more = _thread.get_ident(), True
        while has_more:
            self.requests[0].run()
            with self._guard:
                request = self.requests.popleft()
                if not (has_more := bool(self.requests)):
                    self._work = self._thread_id = None
            request.report_end()


_queue: Final = _Queue()
os.register_at_fork(after_in_child=_queue.reset)


def limit_waits(until_deadline: Callable[[], Micros] | None) -> None:
    """Let each wait end before the next deadline of this process. The function returns the time until then."""
    _queue.until_deadline = until_deadline


def is_busy() -> bool:
    """Whether a request is unfinished."""
    return bool(_queue.requests)


def finish_requests() -> None:
    """Wait for all requests, without a limit. Call it before a change that must not overtake them."""
    if _queue.requests and not _queue.is_in_thread:
        for request in _queue.requests.copy():
            request.finish()


def ask(function: Callable[[], Result], otherwise: Result) -> Result:
    """Return the result of the function, or `otherwise` if the lock is busy. Raises what the function raises."""
    if not _queue.is_in_thread and not _queue.time_left():
        _queue.replace_dead_thread()
        return otherwise
    request = Request(function)
    return request.result() if request.wait() else otherwise


class Readings(Generic[Key, Result]):
    """Calls a function again and again. While the lock is busy, its last result for the same argument counts."""

    def __init__(self, function: Callable[[Key], Result]) -> None:
        self._function = function
        self._late: dict[Key, Request[Result]] = {}
        self._last: dict[Key, Result] = {}
        self._pid = os.getpid()

    def read(self, key: Key) -> Result | None:
        """None if there is no result yet. Raises what the function raises."""
        if _queue.is_in_thread:
            return self._function(key)
        if self._pid != os.getpid():  # a fork never gets the results for its parent
            self._pid, self._late = os.getpid(), {}
        if key not in self._late or self._collect(key):
            self._late[key] = Request(partial(self._function, key))
            self._collect(key)
        return self._last.get(key)

    def _collect(self, key: Key) -> bool:
        if has_ended := self._late[key].wait():
            self._last[key] = self._late.pop(key).result()
        return has_ended
