"""The channel between the supervisor and a worker: a pair of Unix sockets.

Each message is a frame: its length (4 bytes, big-endian) and that many bytes (`messages`).
"""

from __future__ import annotations

import socket
from collections.abc import Callable, Sequence
from contextlib import suppress
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    import asyncio


_LENGTH: Final = 4
_CHUNK: Final = 1 << 18
_MAX_DESCRIPTORS: Final = 4
_RETRY_SECONDS: Final = 0.2
"""Seconds until the next attempt to read after a lack of memory."""


class Channel:
    """One end of the channel. Sending never blocks: data is queued while the socket is full."""

    def __init__(self, end: socket.socket) -> None:
        end.setblocking(False)
        self._socket = end
        self._loop: asyncio.AbstractEventLoop | None = None
        self._out = bytearray()
        self._in = bytearray()
        self._chunk = b""
        """Received data for which there was no memory in `_in` yet."""
        self._received: Callable[[bytes], None] = lambda frame: None
        self._closed: Callable[[], None] = lambda: None
        self.descriptors: list[int] = []
        """File descriptors that were received with the first frame."""

    def fileno(self) -> int:
        return self._socket.fileno()

    @property
    def is_idle(self) -> bool:
        """Whether it is open, and no part of a frame was sent or received without the rest."""
        return self._socket.fileno() >= 0 and not (self._out or self._in or self._chunk)

    @property
    def backlog(self) -> int:
        """Number of bytes that the other end has not read yet."""
        return len(self._out)

    def receive(self) -> bytes | None:
        """Wait for one frame, before there is an event loop. None if the other end is closed."""
        self._socket.setblocking(True)
        try:
            while (frame := self._next()) is None:
                data, descriptors, _, _ = socket.recv_fds(
                    self._socket, _CHUNK, _MAX_DESCRIPTORS, socket.MSG_CMSG_CLOEXEC
                )
                if not data:
                    return None
                self._in += data
                self.descriptors += descriptors
        except ConnectionResetError:  # it was closed before it read everything
            return None
        finally:
            self._socket.setblocking(False)
        return frame

    def attach(
        self, loop: asyncio.AbstractEventLoop, received: Callable[[bytes], None], closed: Callable[[], None]
    ) -> None:
        """Call `received` for each frame, and `closed` once when the other end is closed."""
        self._loop, self._received, self._closed = loop, received, closed
        self._listen()
        if self._out:
            loop.add_writer(self._socket, self._flush)
        loop.call_soon(self._deliver)  # frames that came together with that of `receive`

    def send(self, frame: bytes, descriptors: Sequence[int] = ()) -> None:
        """Send the frame, or queue it. If the other end is closed, it is dropped.

        `descriptors`: file descriptors for the other end, which accepts them with the first frame only (`receive`).
        """
        if self._socket.fileno() < 0:
            return
        waiting = bool(self._out)
        length = len(frame).to_bytes(_LENGTH, "big")
        if descriptors:
            assert not waiting
            with suppress(OSError):  # the worker has ended; the supervisor handles this elsewhere
                socket.send_fds(self._socket, [length], descriptors, socket.MSG_NOSIGNAL)
            length = b""
        end = len(self._out)
        try:
            self._out += length
            self._out += frame  # not in one step, because a snapshot can have tens of megabytes
        except MemoryError:
            del self._out[end:]  # a length without its frame would corrupt all later frames
            raise
        if not waiting:
            self._flush()
            if self._out and self._loop is not None:
                self._loop.add_writer(self._socket, self._flush)

    def drain(self) -> None:
        """Deliver the frames that the other end sent before it was closed."""
        if self._socket.fileno() >= 0:
            while self._read_more():
                pass
            self._deliver()

    def close(self) -> None:
        """Close this end, without a call of `closed`."""
        if self._socket.fileno() >= 0:
            if self._loop is not None:
                self._loop.remove_reader(self._socket)
                self._loop.remove_writer(self._socket)
            self._socket.close()

    def _flush(self) -> None:
        try:
            while self._out:
                with memoryview(self._out) as view:
                    sent = self._socket.send(view[:_CHUNK], socket.MSG_NOSIGNAL)
                del self._out[:sent]
        except BlockingIOError:
            return
        except OSError:
            self._out.clear()
        if self._loop is not None:
            self._loop.remove_writer(self._socket)

    def _listen(self) -> None:
        if self._loop is not None and self._socket.fileno() >= 0:
            self._loop.add_reader(self._socket, self._readable)

    def _readable(self) -> None:
        try:
            alive = self._read()
        except MemoryError:
            # The socket stays readable: without a delay, the event loop would call this again at once.
            assert self._loop is not None
            self._loop.remove_reader(self._socket)
            self._loop.call_later(_RETRY_SECONDS, self._listen)
            return
        self._deliver()
        if not alive and self._socket.fileno() >= 0:
            self.close()
            self._closed()

    def _read_more(self) -> bool:
        """Read the data that has arrived. Returns False if there was none."""
        before = len(self._in)
        return self._read() and len(self._in) > before

    def _read(self) -> bool:
        """Read the data that has arrived. Returns False if the other end is closed."""
        try:
            data = self._chunk = self._chunk or self._socket.recv(_CHUNK)
        except BlockingIOError:
            return True
        except OSError:
            return False
        self._in += data
        self._chunk = b""
        return bool(data)

    def _deliver(self) -> None:
        while (frame := self._next()) is not None:
            self._received(frame)

    def _next(self) -> bytes | None:
        if len(self._in) < _LENGTH:
            return None
        end = _LENGTH + int.from_bytes(self._in[:_LENGTH], "big")
        if len(self._in) < end:
            return None
        with memoryview(self._in) as view:
            frame = bytes(view[_LENGTH:end])
        del self._in[:end]
        return frame
