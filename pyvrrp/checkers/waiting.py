"""Lets a check wait for its socket while other checks run.

There can be thousands of checks in a second. The functions of asyncio for sockets and timeouts need several objects
and system calls for each step, which take longer than the check itself. So the event loop watches one epoll set with
all sockets, one timer serves all timeouts, and a task continues at once when its socket is ready.
"""

from __future__ import annotations

import asyncio
import os
import select
import socket
from collections.abc import Callable, Generator
from contextvars import Context
from errno import EALREADY, EINPROGRESS
from functools import lru_cache
from typing import Any, Final, Self

_EVENTS: Final = select.EPOLLIN | select.EPOLLOUT | select.EPOLLET
_PRECISION_SECONDS: Final = 0.02
"""Minimum seconds between timeout checks. Each check scans all sockets."""


class _Sockets:
    """All sockets of an event loop for which checks have waited."""

    def __init__(self, loop: asyncio.AbstractEventLoop) -> None:
        self._loop = loop
        self._epoll = select.epoll()
        self._sockets: dict[int, Socket] = {}
        self._timer: asyncio.TimerHandle | None = None
        self._due = 0.0
        loop.add_reader(self._epoll.fileno(), self._report)

    def add(self, sock: Socket) -> None:
        self._sockets[sock.fileno()] = sock
        self._epoll.register(sock, _EVENTS)  # until it is closed

    def remove(self, sock: Socket) -> None:
        del self._sockets[sock.fileno()]
        if not self._sockets and self._timer is not None:
            self._timer.cancel()
            self._timer = None

    def schedule_check(self, end: float) -> None:
        """Check the timeouts at this time, or earlier."""
        if self._timer is None or end < self._due:
            if self._timer is not None:
                self._timer.cancel()
            self._due = end
            self._timer = self._loop.call_at(end, self._check_limits)

    def _report(self) -> None:
        for descriptor, _ in self._epoll.poll(0):
            if descriptor in self._sockets:  # not if another check has just closed it
                self._sockets[descriptor].resume()

    def _check_limits(self) -> None:
        self._timer = None
        now = self._loop.time()
        for sock in list(self._sockets.values()):
            sock.check_limit(now)
        if self._sockets:
            self.schedule_check(max(now + _PRECISION_SECONDS, min(sock.end for sock in self._sockets.values())))


_sockets_of = lru_cache(maxsize=1)(_Sockets)  # a process has one event loop


class Socket(socket.socket):
    """A socket whose steps wait until they are done. They raise OSError; after `limit`, TimeoutError without errno.

    To wait, a task awaits the socket. So this class has the methods of a future that a task uses (`asyncio.isfuture`).
    A real future would continue the task only in the next round of the event loop.
    """

    _asyncio_future_blocking = False
    _wake: Callable[[Socket], object] | None = None
    """Continues the task. None if it does not wait."""
    _error: BaseException | None = None
    _sockets: _Sockets | None = None
    end = 0.0
    """The deadline."""
    _is_extended = False

    def __init__(self, family: int, kind: int, protocol: int = 0) -> None:
        super().__init__(family, kind | socket.SOCK_NONBLOCK | socket.SOCK_CLOEXEC, protocol)
        self._loop = asyncio.get_running_loop()

    def limit(self, limit: float) -> None:
        """Set one timeout, in seconds, for all following steps.

        If the limit takes effect late, for example after a pause of the virtual machine, it is extended once by the
        delay. So a stall does not fail a healthy server, and a busy worker still removes a dead one.
        """
        self.end, self._is_extended = self._loop.time() + limit, False

    async def reach(self, address: Any) -> None:
        while (error := self.connect_ex(address)) in (EINPROGRESS, EALREADY):
            await self
        if error:
            raise OSError(error, os.strerror(error))

    async def send_all(self, data: bytes) -> None:
        while data:
            try:
                data = data[self.send(data) :]
            except BlockingIOError:
                await self

    async def receive(self, most: int) -> bytes:
        """Receive some bytes; nothing at the end of the connection."""
        while True:
            try:
                return self.recv(most)
            except BlockingIOError:
                await self

    def close(self) -> None:
        if self._sockets is not None:
            self._sockets.remove(self)
            self._sockets = None
        super().close()

    def __await__(self) -> Generator[Self, None, None]:
        """Wait for the next event on the socket. Call this only after an operation would have blocked."""
        if self._sockets is None:
            self._sockets = _sockets_of(self._loop)
            self._sockets.add(self)
        self._sockets.schedule_check(self.end)
        self._asyncio_future_blocking = True
        yield self
        if self._error is not None:
            try:
                raise self._error
            finally:  # its traceback refers to this object
                self._error = None

    def get_loop(self) -> asyncio.AbstractEventLoop:
        return self._loop

    def add_done_callback(self, wake: Callable[[Socket], object], *, context: Context) -> None:
        self._wake, self._context = wake, context

    def cancel(self, msg: object = None) -> bool:
        """Called if the task is cancelled."""
        self._loop.call_soon(self.resume, asyncio.CancelledError())
        return True

    def result(self) -> None:
        """Called when the task continues. An error is raised by `__await__`, whose frame does not refer to callers."""

    def resume(self, error: BaseException | None = None) -> None:
        """Let the task continue, with this error."""
        if self._wake is not None:
            wake, self._wake, self._error = self._wake, None, error
            self._context.run(wake, self)
            del wake, error  # since Python 3.12, the traceback of the error can refer to this frame

    def check_limit(self, now: float) -> None:
        """Let the task continue if its timeout has passed."""
        late = now - self.end
        if late > 2 * _PRECISION_SECONDS and not self._is_extended:
            self.end, self._is_extended = now + late, True
        elif late >= 0:
            self.resume(TimeoutError())
