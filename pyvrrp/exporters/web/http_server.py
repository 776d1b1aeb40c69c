"""A small HTTP/1.1 server for GET requests without a body. Each connection serves one request.

Slow clients do not block others: requests and answers have timeouts. If there are too many connections, the oldest
one of the client with the most connections is closed.
"""

from __future__ import annotations

import asyncio
import os
import re
import socket
import time
from collections import Counter
from collections.abc import Awaitable, Callable, Iterable, Iterator, Mapping
from contextlib import suppress
from dataclasses import field
from functools import cached_property
from http import HTTPStatus
from ipaddress import IPv6Address, ip_address
from typing import Final

from pyvrrp.data_classes import frozen, mutable
from pyvrrp.model.endpoint import Endpoint
from pyvrrp.net import Address, is_address
from pyvrrp.runtime.waiting import wait_for_client

HEAD_LIMIT: Final = 8192
"""Maximum size of a request in bytes."""
CLIENT_LIMIT: Final = 16
"""Maximum number of connections of one client address."""
LIMIT: Final = 128
"""Maximum number of connections."""
REQUEST_TIMEOUT_SECONDS: Final = 5.0
"""Seconds that a client has for its request."""
_ANSWER_TIMEOUT_SECONDS: Final = 10.0
"""Seconds that a client has to read the answer."""
_MIN_BYTES_PER_SECOND: Final = 100_000
"""The timeout is extended by one second for this number of bytes of the answer."""
_LINGER_SECONDS: Final = 1.0
"""Seconds to wait until the client has closed the connection: a reset could destroy the answer."""
_CHUNK: Final = 1 << 16
_BACKLOG: Final = 128
_HOST: Final = re.compile(r"(\[[0-9a-fA-F:.]+\]|[\w.-]+)(?::\d*)?", re.ASCII)
"""A name or an address, and perhaps a port."""
_HOSTS_FILE: Final = "/etc/hosts"


@frozen
class Request:
    method: str
    path: str
    """Without the query."""
    headers: Mapping[str, str]
    """By name in lower case."""


class Text:
    """A long text that is made in parts each time it is read, because it would need tens of megabytes."""

    def __init__(self, make: Callable[[], Iterable[bytes]]) -> None:
        self._make = make

    @cached_property
    def _length(self) -> int:
        return sum(map(len, self._make()))

    def __len__(self) -> int:
        return self._length

    def __iter__(self) -> Iterator[bytes]:
        return iter(self._make())

    def __bytes__(self) -> bytes:
        return b"".join(self)


@frozen
class Response:
    body: bytes | Text
    content_type: str = "text/plain; charset=utf-8"
    status: HTTPStatus = HTTPStatus.OK
    headers: Mapping[str, str] = field(default_factory=dict)


Answer = Callable[[Request], Awaitable[Response]]


class RequestError(ValueError):
    """The client sent something that is not an HTTP request."""


def parse_request(head: bytes) -> Request:
    """Read the lines before the body. Raises RequestError."""
    # RFC 9112, 2.2: an empty line may come before the request.
    first, *lines = head.decode("latin-1").removeprefix("\r\n").rstrip("\r\n").split("\r\n")
    words = first.split(" ")
    if len(words) != 3 or not words[2].startswith("HTTP/1."):
        raise RequestError(first)
    method, target, version = words
    host = None
    if not target.startswith("/"):  # http://HOST/PATH, as proxies write it
        host, _, path = target.partition("://")[2].partition("/")
        target = f"/{path}"
    headers: dict[str, str] = {}
    for line in lines:
        name, colon, value = line.partition(":")
        if not colon or not name or name != name.strip():
            raise RequestError(line)
        name = name.lower()
        headers[name] = f"{headers[name]}, {value.strip()}" if name in headers else value.strip()
    if (version != "HTTP/1.0" or "host" in headers) and not _HOST.fullmatch(headers.get("host", "")):
        raise RequestError("Host")  # missing, or more than one; HTTP/1.0 did not have this header yet
    if host is not None:
        headers["host"] = host
    return Request(method, target.partition("?")[0], headers)


def parse_address(address: str) -> Address:
    """The address of a socket. Sockets for both IP versions write IPv4 addresses as IPv6 addresses."""
    found = ip_address(address.partition("%")[0])
    return (found.ipv4_mapped or found) if isinstance(found, IPv6Address) else found


def client_key(address: str) -> str:
    """The key by which connections of a client are counted: an IPv4 address, or a network of IPv6 addresses."""
    found = parse_address(address)
    return str(IPv6Address(int(found) >> 64 << 64) if isinstance(found, IPv6Address) else found)


# Web pages of others must not read the status through the browser of an operator. Their scripts can reach a loopback
# address under a name of their own (DNS rebinding). So the server answers there only to names of this machine.


def is_own_name(host: str) -> bool:
    """Whether the value of a Host header is an address, or a name that this machine has without asking a DNS server."""
    found = _HOST.fullmatch(host)
    if found is None:
        return False
    name = found[1].lower().removesuffix(".")
    if is_address(name.strip("[]")) or name in {"localhost", os.uname().nodename.lower()}:
        return True
    return name in _loopback_names()


def _loopback_names() -> set[str]:
    """The names of loopback addresses in /etc/hosts."""
    names: set[str] = set()
    with suppress(OSError), open(_HOSTS_FILE, encoding="utf-8", errors="replace") as file:
        for line in file:
            address, *others = line.partition("#")[0].lower().split() or [""]
            with suppress(ValueError):
                if ip_address(address).is_loopback:
                    names.update(others)
    return names


@mutable(eq=False)
class _Connection:
    client: str
    writer: asyncio.StreamWriter
    answering: bool = False
    """The request has arrived."""


class Server:
    """Answers the requests that arrive at a listening socket."""

    def __init__(self, answer: Answer, failed: Callable[[Exception], None]) -> None:
        """`failed` gets unexpected exceptions of `answer`."""
        self._answer = answer
        self._failed = failed
        self._connections: dict[_Connection, asyncio.Task[None]] = {}
        """Oldest first."""

    @property
    def connections(self) -> int:
        return len(self._connections)

    async def start(self, listener: socket.socket) -> asyncio.Server:
        return await asyncio.start_server(self._connected, sock=listener, limit=HEAD_LIMIT)

    def _connected(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        peer = writer.get_extra_info("peername")
        if not peer:  # it has gone already
            writer.close()
            return
        client = client_key(peer[0])
        self._evict(client)
        connection = _Connection(client, writer)
        task = asyncio.get_running_loop().create_task(self._serve(connection, reader))
        self._connections[connection] = task

    def _evict(self, client: str) -> None:
        """Close a connection if there are too many: an idle one if possible, of this client or of the busiest one."""
        counts = Counter(connection.client for connection in self._connections)
        if counts[client] < CLIENT_LIMIT:
            if len(self._connections) < LIMIT:
                return
            ((client, _),) = counts.most_common(1)
        oldest = min(
            (connection for connection in self._connections if connection.client == client),
            key=lambda connection: connection.answering,
        )
        self._connections.pop(oldest).cancel()
        oldest.writer.transport.abort()

    async def _serve(self, connection: _Connection, reader: asyncio.StreamReader) -> None:
        writer = connection.writer
        try:
            request, response = await wait_for_client(self._read(reader), REQUEST_TIMEOUT_SECONDS)
            connection.answering = True
            if request is not None:
                response = await self.respond(request, parse_address(writer.get_extra_info("sockname")[0]))
            with_body = request is None or request.method != "HEAD"
            timeout = _ANSWER_TIMEOUT_SECONDS + len(response.body) / _MIN_BYTES_PER_SECOND
            await wait_for_client(_write(writer, response, with_body=with_body), timeout)
            async with asyncio.timeout(_LINGER_SECONDS):
                while await reader.read(_CHUNK):
                    pass
        except (OSError, TimeoutError, asyncio.IncompleteReadError):  # the client has gone, or is too slow
            pass
        finally:
            self._connections.pop(connection, None)
            writer.transport.abort()

    async def _read(self, reader: asyncio.StreamReader) -> tuple[Request | None, Response]:
        """The request, or None and the answer to something else."""
        try:
            return parse_request(await reader.readuntil(b"\r\n\r\n")), Response(b"")
        except asyncio.LimitOverrunError:
            return None, error_response(HTTPStatus.REQUEST_HEADER_FIELDS_TOO_LARGE)
        except RequestError:
            return None, error_response(HTTPStatus.BAD_REQUEST)

    async def respond(self, request: Request, local: Address) -> Response:
        """`local`: the address that the client has connected to."""
        host = request.headers.get("host")
        try:
            if host is not None and local.is_loopback and not is_own_name(host):
                fix = f"{host} is not a name of this machine: use localhost or an IP address\n"
                return Response(fix.encode(), status=HTTPStatus.MISDIRECTED_REQUEST)
            if request.method not in ("GET", "HEAD"):
                return error_response(HTTPStatus.METHOD_NOT_ALLOWED, {"Allow": "GET, HEAD"})
            return await self._answer(request)
        except Exception as error:
            self._failed(error)
            return error_response(HTTPStatus.INTERNAL_SERVER_ERROR)


def error_response(status: HTTPStatus, headers: Mapping[str, str] | None = None) -> Response:
    return Response(f"{status.value} {status.phrase}\n".encode(), status=status, headers=headers or {})


async def _write(writer: asyncio.StreamWriter, response: Response, *, with_body: bool) -> None:
    """Write the answer in parts, so that a slow client needs no copy of its own in memory."""
    headers = {
        "Date": time.strftime("%a, %d %b %Y %H:%M:%S GMT", time.gmtime()),
        "Content-Type": response.content_type,
        "Content-Length": str(len(response.body)),
        "Connection": "close",
        "Cache-Control": "no-store",
        "X-Content-Type-Options": "nosniff",
        **response.headers,
    }
    lines = [f"HTTP/1.1 {response.status.value} {response.status.phrase}", *map(": ".join, headers.items()), "", ""]
    writer.transport.set_write_buffer_limits(0)
    writer.write("\r\n".join(lines).encode("latin-1"))
    body = response.body if with_body else b""
    parts = (body,) if isinstance(body, bytes) else body
    for part in parts:
        rest = memoryview(part)
        while rest:
            writer.write(rest[:_CHUNK])
            await writer.drain()
            rest = rest[_CHUNK:]
    await writer.drain()
    with suppress(OSError):  # the client has closed the connection already
        writer.write_eof()


def open_listener(endpoint: Endpoint) -> socket.socket:
    """Return a listening socket. ``[::]`` takes IPv4 connections too. Raises OSError."""
    if endpoint.address.version == 4:
        return socket.create_server((str(endpoint.address), endpoint.port), backlog=_BACKLOG)
    if not endpoint.address.is_unspecified:
        return socket.create_server((str(endpoint.address), endpoint.port), family=socket.AF_INET6, backlog=_BACKLOG)
    if not socket.has_dualstack_ipv6():
        return socket.create_server(("", endpoint.port), backlog=_BACKLOG)
    return socket.create_server(("", endpoint.port), family=socket.AF_INET6, backlog=_BACKLOG, dualstack_ipv6=True)
