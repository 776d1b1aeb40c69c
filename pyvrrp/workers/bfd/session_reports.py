"""Sends the states of BFD sessions from the bfd worker to the other workers, over `SessionLines`.

Each datagram is a JSON array of reports, `[name, up, detail]`. A worker that starts sends a datagram to request the
reports on all sessions. No side waits for the other. When the program of the supervisor is replaced, its copies of the
sockets close, and the old workers continue without reports until they are replaced too.
"""

from __future__ import annotations

import json
import socket
from collections.abc import Callable, Collection, Iterable
from contextlib import suppress
from typing import TYPE_CHECKING, Final, TypeAlias

if TYPE_CHECKING:
    import asyncio

Handle: TypeAlias = Callable[[str, bool | None, str], None]
"""Gets the name of a session, its state (None: it is new, and can still come up), and why it is not up."""

_MAX_DATAGRAM_BYTES: Final = 1 << 16
_BATCH_SIZE: Final = 64
"""Maximum number of reports in a datagram."""
_REQUEST: Final = b"all"


def _receive(line: socket.socket) -> bytes | None:
    """The next datagram. None if there is none yet, empty if the other end is closed."""
    try:
        return line.recv(_MAX_DATAGRAM_BYTES)
    except BlockingIOError:
        return None
    except ConnectionError:  # closed with datagrams that nobody had read
        return b""


class ReportSender:
    """Sends reports to one worker. If a report cannot be sent yet, the next one of the same session replaces it."""

    def __init__(self, line: socket.socket, everything: Callable[[], Iterable[tuple[str, bool | None, str]]]) -> None:
        """`everything` returns the reports on all sessions."""
        line.setblocking(False)
        self._line = line
        self._everything = everything
        self._waiting: dict[str, tuple[bool | None, str]] = {}
        self._loop: asyncio.AbstractEventLoop | None = None
        self._closed = False

    def begin(self, loop: asyncio.AbstractEventLoop) -> None:
        """Send all reports, and answer requests for them."""
        self._loop = loop
        loop.add_reader(self._line, self._answer)
        self.send(self._everything())

    def send(self, reports: Iterable[tuple[str, bool | None, str]]) -> None:
        if self._closed:
            return
        is_blocked = bool(self._waiting)
        self._waiting.update((name, (up, detail)) for name, up, detail in reports)
        if not is_blocked:
            self._flush()

    def _answer(self) -> None:
        while request := _receive(self._line):
            pass
        if request is not None:
            self._close()
        self.send(self._everything())

    def _close(self) -> None:
        """Send no more: no process has the other end."""
        assert self._loop is not None
        self._closed = True
        self._loop.remove_reader(self._line)
        self._loop.remove_writer(self._line)

    def _flush(self) -> None:
        assert self._loop is not None
        while self._waiting:
            names = list(self._waiting)[:_BATCH_SIZE]
            try:
                self._line.send(json.dumps([(name, *self._waiting[name]) for name in names]).encode())
            except BlockingIOError:
                self._loop.add_writer(self._line, self._flush)
                return
            except ConnectionError:
                self._close()
                return
            for name in names:
                del self._waiting[name]
        self._loop.remove_writer(self._line)


class ReportReceiver:
    def __init__(self, line: socket.socket, handle: Handle) -> None:
        """`handle` is called for each report that differs from the last one."""
        line.setblocking(False)
        self._line = line
        self._loop: asyncio.AbstractEventLoop | None = None
        self._handle = handle
        self.known: dict[str, tuple[bool | None, str]] = {}

    def begin(self, loop: asyncio.AbstractEventLoop) -> None:
        """Read the reports that have arrived, request those on all sessions, and wait for more."""
        self.read()
        with suppress(BlockingIOError):  # the bfd worker has not read earlier requests yet
            self._line.send(_REQUEST)
        self._loop = loop
        loop.add_reader(self._line, self.read)

    def keep(self, names: Collection[str]) -> None:
        self.known = {name: state for name, state in self.known.items() if name in names}

    def read(self) -> None:
        while data := _receive(self._line):
            for name, up, detail in json.loads(data):
                if self.known.get(name) != (up, detail) and (up is not None or name not in self.known):
                    self.known[name] = up, detail
                    self._handle(name, up, detail)
        if data is not None and self._loop is not None:
            self._loop.remove_reader(self._line)
