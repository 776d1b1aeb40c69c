"""A TCP connection between two directors with `keep_connections`: who may use it, and its frames.

The master sends 8 bytes that name the protocol, and 16 random ones. The other director answers with the number of its
key for `auth_hmac` (0: none), a byte that says whether it was MASTER before, 8 random bytes, `_MARK`, and an HMAC of
both. The master sends the number of the key with which it signs all frames (0: it signs none). So each side knows that
the other one has the key, and nobody else can send a frame.
Without a common key, the other director must connect from a privileged port: only root can send advertisements too.

A frame has its length (4 bytes, big-endian), its content (`wire.connections`), and its signature. After the first one,
`_MESSAGES`, both directors can send messages (`messages`) at any time.

To send other data to the other directors, call `ConnectionsProcess.publish` in the supervisor with texts by topic,
and put a function for the messages of this topic into `ConnectionsProcess.listeners`. This file does not change for it.
"""

from __future__ import annotations

import asyncio
import hmac
import os
from contextlib import suppress
from hashlib import sha256
from time import monotonic
from typing import Final

from pyvrrp.extensions.link.helper_settings import Keys
from pyvrrp.extensions.link.messages import Messages
from pyvrrp.wire.connections import Kind, message, read_message

PORT: Final = 3780
_PROTOCOL: Final = b"pyvrrp 1"
_RANDOM: Final = 16
_SIGNATURE: Final = sha256().digest_size
_LENGTH: Final = 4
_MAX_FRAME_BYTES: Final = (1 << 20) - 1
"""Maximum length of a frame in bytes."""
_MARK: Final = b"bigmore"
"""Ends the random bytes of a backup. A master of 0.16.0 refuses a backup without it. We only send it."""
_OTHER_VERSION: Final = "it has another version of pyvrrp; use the same one on all directors"
_MESSAGES: Final = bytes((Kind.MESSAGE,))
_MESSAGE_INTERVAL_SECONDS: Final = 0.01
"""Rate limit: minimum seconds per message, so that a peer cannot keep this director busy."""
_RATE: Final = 1_000_000
"""Rate limit for long messages, in bytes per second."""
_BURST_SECONDS: Final = 10.0
"""A backup reads the messages of this many seconds at once, because connections wait behind them."""
UNREAD: Final = 16 << 20
"""Bytes that the other director may not have received yet. If there are more, they must connect again."""
HANDSHAKE_TIMEOUT_SECONDS: Final = 5.0
"""Timeout for the mutual authentication."""

FIRST_FREE_PORT: Final = 1024
"""Smaller numbers are for root."""
_UNPRIVILEGED: Final = (
    f"it has neither a key of auth_hmac nor a source port below {FIRST_FREE_PORT}."
    " If it is a director, it needs pyvrrp 0.16 or newer, and CAP_NET_BIND_SERVICE"
)
PEER_TIMEOUT_SECONDS: Final = 15.0
"""Seconds after which a director that does not answer has failed. The kernel would wait for 15 minutes, and keep the
network namespace of a stopped container this long."""


class RefusedError(Exception):
    """The other director may not send or get connections. The message is the reason."""


class _Signatures:
    """Signs or verifies the frames in one direction."""

    def __init__(self, secret: bytes = b"") -> None:
        """`secret`: the key of this connection and direction; empty: frames are not signed."""
        self._secret = secret
        self._number = 0
        """Number of frames so far, so that none can be left out or repeated."""

    def next(self, frame: bytes) -> bytes:
        self._number += 1
        return hmac.digest(self._secret, self._number.to_bytes(8, "big") + frame, "sha256") if self._secret else b""


class DirectorLink:
    def __init__(
        self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter, messages: Messages | None = None
    ) -> None:
        self._reader = reader
        self._writer = writer
        self._messages = messages or Messages()
        self.is_master = False
        """Whether this side is the master."""
        self._throttled_until = 0.0
        """When the next message may be read."""
        self.is_known = False
        """Whether the other director proves that it has a key."""
        self._sent = _Signatures()
        self._received = _Signatures()
        self.was_master = False
        """Whether the other director has forwarded packets, perhaps at the same time as this one."""
        address = writer.get_extra_info("peername") or ("an unknown address", FIRST_FREE_PORT)
        self.peer: str = address[0].partition("%")[0]
        self.is_root = address[1] < FIRST_FREE_PORT
        """Whether only the other machine's root can have connected. That user could also send advertisements."""

    async def admit(self, keys: Keys) -> None:
        """As master, let the other director prove that it has a key, or is root. Raises RefusedError."""
        if not (keys.values or self.is_root):
            raise RefusedError(_UNPRIVILEGED)
        mine = os.urandom(_RANDOM)
        self._writer.write(_PROTOCOL + mine)
        answer = await self._reader.readexactly(1 + _RANDOM + _SIGNATURE)
        number, both = answer[0], mine + answer[1 : 1 + _RANDOM]
        self.was_master = bool(answer[1])
        value = dict(keys.values).get(number)
        self.is_known = value is not None and hmac.compare_digest(answer[1 + _RANDOM :], _proof(value, both))
        if value is not None and self.is_known:
            self._sent, self._received = (_Signatures(secret) for secret in _secrets(value, both))
        elif value is not None or keys.required:
            raise RefusedError(f"it does not have our key {keys.active} of auth_hmac")
        elif not self.is_root:
            raise RefusedError(_UNPRIVILEGED)
        self._writer.write(bytes((number if self.is_known else 0,)))
        self.is_master = True
        self.send(_MESSAGES)
        self._messages.join(self)

    async def introduce(self, keys: Keys, *, was_master: bool = False) -> None:
        """Prove to the master that this director has a key. Raises RefusedError."""
        greeting = await self._reader.readexactly(len(_PROTOCOL) + _RANDOM)
        if not greeting.startswith(_PROTOCOL):
            raise RefusedError(_OTHER_VERSION)
        mine = bytes((was_master,)) + os.urandom(_RANDOM - 1 - len(_MARK)) + _MARK
        value, both = dict(keys.values).get(keys.active, b""), greeting[len(_PROTOCOL) :] + mine
        self._writer.write(bytes((keys.active,)) + mine + _proof(value, both))
        self.is_known = await self._reader.readexactly(1) != b"\0" and bool(value)
        if self.is_known:
            self._received, self._sent = (_Signatures(secret) for secret in _secrets(value, both))
        elif keys.required:
            raise RefusedError(f"it does not have our key {keys.active} of auth_hmac")

    def send(self, frame: bytes) -> None:
        if not self._writer.is_closing():  # asyncio would log each frame for a lost connection
            self._writer.write(len(frame).to_bytes(_LENGTH, "big") + frame + self._sent.next(frame))

    def publish(self, texts: dict[str, str]) -> None:
        for topic, text in texts.items():
            self.send(message(topic, text))

    async def receive(self) -> bytes:
        """Return the next frame about connections. Messages before it are handled.

        Raises RefusedError if the other director has not sent it.
        """
        while True:
            frame = await self._receive()
            if frame == _MESSAGES:
                self._messages.join(self)
            elif frame[0] == Kind.MESSAGE:
                self._messages.receive(self, *read_message(frame))
                now = monotonic()
                self._throttled_until = max(self._throttled_until, now) + _MESSAGE_INTERVAL_SECONDS + len(frame) / _RATE
                await asyncio.sleep(self._throttled_until - now - (0 if self.is_master else _BURST_SECONDS))
            else:
                return frame

    async def _receive(self) -> bytes:
        length = int.from_bytes(await self._reader.readexactly(_LENGTH), "big")
        if not 0 < length <= _MAX_FRAME_BYTES:
            raise RefusedError(f"it has sent a frame of {length} bytes")
        frame = await self._reader.readexactly(length)
        signature = self._received.next(frame)
        if signature and not hmac.compare_digest(await self._reader.readexactly(_SIGNATURE), signature):
            raise RefusedError("a frame has a wrong signature")
        return frame

    @property
    def unread(self) -> int:
        """Bytes that the other director has not received yet."""
        return self._writer.transport.get_write_buffer_size()

    async def drain(self) -> None:
        """Wait until the other director has received all frames."""
        self._writer.transport.set_write_buffer_limits(0)
        with suppress(OSError):
            await self._writer.drain()

    def close(self) -> None:
        self._messages.leave(self)
        self._writer.close()

    def abort(self) -> None:
        self._messages.leave(self)
        self._writer.transport.abort()


def _proof(key: bytes, both: bytes) -> bytes:
    return hmac.digest(key, b"keep_connections: a backup" + both, "sha256")


def _secrets(key: bytes, both: bytes) -> tuple[bytes, bytes]:
    """The keys for the frames of the master, and for those of the backup."""
    master, backup = (
        hmac.digest(key, b"keep_connections: " + name + both, "sha256") for name in (b"frames", b"messages")
    )
    return master, backup
