"""Creates HTTP requests for health checks and reads the responses (RFC 9112).

As in keepalived, a response has all bytes that the server sends, whatever Content-Length says.
"""

from __future__ import annotations

import re
from dataclasses import field
from typing import Final

from pyvrrp.data_classes import mutable

REQUEST_MAX: Final = 2047
"""Maximum length in bytes."""
HEADERS_MAX: Final = 4095
"""Maximum length in bytes. keepalived refuses responses with longer headers."""
INTERIM_MAX: Final = 65_536
"""Maximum size of all interim responses together, in bytes."""
SWITCHING_PROTOCOLS: Final = 101
_WITHOUT_BODY: Final = (SWITCHING_PROTOCOLS, 204, 304)
"""These responses end with their headers (RFC 9112, section 6.3)."""

_STATUS: Final = re.compile(rb"[^ \r\n]* ([0-9]{3})(?=[ \r\n])")
_END: Final = re.compile(rb"\n\r?\n")
_LENGTH: Final = re.compile(rb"^Content-Length:[ \t]*([0-9]+)", re.MULTILINE)
"""For the body, only this spelling counts, as in keepalived's genhash, which computes the digests."""
_ANY_LENGTH: Final = re.compile(_LENGTH.pattern, re.MULTILINE | re.IGNORECASE)
_CHUNKED: Final = re.compile(rb"^Transfer-Encoding:.*\bchunked[ \t]*\r?$", re.MULTILINE | re.IGNORECASE)
_HTTP2: Final = re.compile(rb"\x00..[\x04\x07]\x00{5}", re.DOTALL)
"""The header of a SETTINGS or GOAWAY frame (RFC 9113, section 4.1)."""
_CHUNK: Final = re.compile(rb"([0-9a-fA-F]+)[^\n]*\n")


def request(path: str, host: str, *, minor: int, close: bool) -> bytes:
    """Create a GET request with HTTP/1.`minor`. Raises ValueError if it is too long.

    `close` asks the server to close the connection.
    """
    lines = [f"GET {path} HTTP/1.{minor}", "User-Agent: KeepAliveClient"]
    if close:
        lines.append("Connection: close")
    lines.append(f"Host: {host}")
    made = ("\r\n".join(lines) + "\r\n\r\n").encode(errors="surrogateescape")
    if len(made) > REQUEST_MAX:
        raise ValueError(f"the request is longer than {REQUEST_MAX} bytes")
    return made


@mutable
class Response:
    """A response as far as it was received. Interim responses (100 Continue, 103 Early Hints) are dropped."""

    data: bytearray = field(default_factory=bytearray)
    body_at: int | None = None
    """Offset of the body; None while the headers are incomplete."""
    searched_from: int = 0
    """Offset from which a regex is searched: the headers if part of the body arrived together with their end, otherwise
    the body."""
    interim: bool = False
    """Whether only an interim response was received, so that the final one follows."""
    interim_size: int = 0
    """Size of the interim responses that were dropped, in bytes."""
    whole_chunks_to: int = 0
    """Offset behind the chunks that were received completely; 0 before the first."""

    def feed(self, chunk: bytes) -> bool:
        """Add received bytes. Returns False if they cannot be HTTP headers; `missing` is the reason."""
        self.data += chunk
        while self.body_at is None or (self.interim and len(self.data) > self.body_at):
            if self.body_at is not None:
                del self.data[: self.body_at]
                self.interim_size += self.body_at
                if self.interim_size > INTERIM_MAX:
                    self.body_at = None
                    return False
            end = _END.search(self.data, 0, HEADERS_MAX + 4)
            if end is None:
                self.body_at = None
                return len(self.data) <= HEADERS_MAX
            self.body_at = end.end()
            self.searched_from = 0 if len(self.data) > self.body_at else self.body_at
            self.interim = self.status // 100 == 1 and self.status != SWITCHING_PROTOCOLS
        return True

    @property
    def missing(self) -> str:
        """What was received instead of a response, if `body_at` is None."""
        if self.is_http2:
            return "HTTP/2 frames received"
        if self.interim_size > INTERIM_MAX:
            return f"more than {INTERIM_MAX} bytes of interim responses (status 1xx) received"
        if len(self.data) > HEADERS_MAX:
            return f"headers of more than {HEADERS_MAX} bytes received"
        return "no complete HTTP headers received" if self.data else "no data received"

    @property
    def is_http2(self) -> bool:
        """Whether the server has answered with frames of HTTP/2."""
        return _HTTP2.match(self.data) is not None

    @property
    def status(self) -> int:
        """The status code: three digits after the first space. 0 if there are none."""
        match = _STATUS.match(self.data)
        return int(match[1]) if match else 0

    @property
    def body(self) -> bytes:
        """The body as it was received, at most Content-Length bytes. In a chunked body it includes the lengths of the
        chunks."""
        assert self.body_at is not None
        length = self._length
        end = len(self.data) if length is None else self.body_at + length
        return bytes(self.data[self.body_at : end])

    @property
    def chunks(self) -> bytes | None:
        """The content of a chunked body; None for others."""
        return bytes(self._read_chunks()) if self._is_chunked else None

    @property
    def _is_chunked(self) -> bool:
        return self.body_at is not None and _CHUNKED.search(self.data, 0, self.body_at) is not None

    def _read_chunks(self) -> bytearray:
        """The content of a chunked body, as far as it was received."""
        assert self.body_at is not None
        found, at = bytearray(), self.body_at
        while (head := _CHUNK.match(self.data, at)) is not None:
            size = int(head[1], 16)
            if not size:
                return found
            end = min(head.end() + size, len(self.data))
            found += self.data[head.end() : end]
            at = self._next_chunk(end)
        return found

    def _next_chunk(self, end: int) -> int:
        """The offset of the chunk that follows the data which ends at `end`."""
        return end + (2 if self.data[end : end + 2] == b"\r\n" else 1)

    def _end_of_chunks(self) -> int | None:
        """The offset behind the last chunk; None if that was not received. It reads each chunk only once."""
        at = self.whole_chunks_to or self.body_at or 0
        while (head := _CHUNK.match(self.data, at, at + HEADERS_MAX)) is not None:
            size = int(head[1], 16)
            if not size:
                return head.end()
            end = head.end() + size
            if end + 2 > len(self.data):
                return None
            self.whole_chunks_to = at = self._next_chunk(end)
        return None

    @property
    def texts(self) -> tuple[bytes, ...]:
        """The texts in which a regex is searched: the response as received, and the content of a chunked body."""
        received = bytes(self.data[self.searched_from :])
        chunks = self.chunks
        if chunks is None:
            return (received,)
        return received, bytes(self.data[self.searched_from : self.body_at]) + chunks

    @property
    def complete(self) -> bool:
        """Whether the response is complete, as far as the headers define its end."""
        if self.body_at is None or self.interim:
            return False
        if self.status in _WITHOUT_BODY:
            return True
        if self._is_chunked:
            end = self._end_of_chunks()
            # An empty line ends the response. Trailers may come before it.
            return end is not None and (b"\n" + self.data[end:]).endswith((b"\n\n", b"\n\r\n"))
        length = _ANY_LENGTH.search(self.data, 0, self.body_at)
        return length is not None and len(self.data) - self.body_at >= int(length[1])

    @property
    def _length(self) -> int | None:
        match = _LENGTH.search(self.data, 0, self.body_at or 0)
        return None if match is None else int(match[1])
