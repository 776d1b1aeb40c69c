"""The HTTP server: requests of all kinds, and clients that take connections without using them."""

from __future__ import annotations

import asyncio
import os
import socket
import time
from collections.abc import AsyncIterator
from ipaddress import IPv6Address
from pathlib import Path

import pytest

from pyvrrp.exporters.web import http_server as web
from pyvrrp.exporters.web.http_server import (
    Request,
    Response,
    Server,
    client_key,
    is_own_name,
    open_listener,
    parse_request,
)
from pyvrrp.model.endpoint import Endpoint
from tests.waiting import eventually

LARGE = bytes(20_000_000)


async def answer(request: Request) -> Response:
    if request.path == "/bug":
        raise ZeroDivisionError
    return Response(LARGE if request.path == "/large" else request.path.encode())


class Running:
    def __init__(self) -> None:
        self.failures: list[Exception] = []
        self.paths: list[str] = []
        self.server = Server(self._answer, self.failures.append)
        self.listener = socket.create_server(("127.0.0.1", 0))
        self.port = self.listener.getsockname()[1]

    async def _answer(self, request: Request) -> Response:
        self.paths.append(request.path)
        return await answer(request)

    async def connect(self) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
        return await asyncio.open_connection("127.0.0.1", self.port)

    async def ask(self, request: str | bytes) -> bytes:
        """The complete answer, until the server closes the connection."""
        reader, writer = await self.connect()
        writer.write(request.encode() if isinstance(request, str) else request)
        try:
            return await reader.read()
        finally:
            writer.close()


@pytest.fixture
async def running() -> AsyncIterator[Running]:
    found = Running()
    serving = await found.server.start(found.listener)
    yield found
    serving.close()


@pytest.mark.parametrize(
    ("request_text", "status"),
    [
        ("GET /x HTTP/1.1\r\nHost: localhost\r\n\r\n", 200),
        ("GET /x HTTP/1.1\r\nhost: 127.0.0.1:9165\r\n\r\n", 200),
        ("GET /x HTTP/1.1\r\nHost: [::1]:9165\r\n\r\n", 200),
        ("GET /x HTTP/1.1\r\nHost: foreign.example:9165\r\n\r\n", 421),
        ("GET /x HTTP/1.1\r\nHost: localhost.foreign.example\r\n\r\n", 421),
        ("GET /x HTTP/1.1\r\nHost: localhost\r\nHost: localhost\r\n\r\n", 400),
        ("GET /x HTTP/1.1\r\nHost: localhost, foreign.example\r\n\r\n", 400),
        ("GET /x HTTP/1.1\r\nHost:\r\n\r\n", 400),
        ("GET /x HTTP/1.1\r\n\r\n", 400),
        ("GET /x HTTP/1.0\r\n\r\n", 200),
        ("\r\nGET /x HTTP/1.1\r\nHost: localhost\r\n\r\n", 200),
        ("GET http://localhost/x?b=c HTTP/1.0\r\n\r\n", 200),
        ("GET http://foreign.example/x HTTP/1.1\r\nHost: localhost\r\n\r\n", 421),
        ("POST /x HTTP/1.1\r\nHost: localhost\r\nContent-Length: 3\r\n\r\nabc", 405),
        ("GET /x\r\n\r\n", 400),
        ("GET /x HTTP/2.0\r\n\r\n", 400),
        ("GET /x HTTP/1.1\r\nno header\r\n\r\n", 400),
        ("\r\n\r\n", 400),
        ("GET /x HTTP/1.1\r\nA: " + "x" * 100_000 + "\r\n\r\n", 431),
        ("GET /bug HTTP/1.1\r\nHost: localhost\r\n\r\n", 500),
    ],
)
async def test_answers(running: Running, request_text: str, status: int) -> None:
    said = await running.ask(request_text)
    assert said.startswith(f"HTTP/1.1 {status} ".encode())
    assert said.endswith(b"/x" if status == 200 else b"\n")
    assert len(running.failures) == (status == 500)


async def test_binary_nonsense_gets_an_answer(running: Running) -> None:
    assert (await running.ask(bytes(range(256)) + b"\r\n\r\n")).startswith(b"HTTP/1.1 400 ")


async def test_head_has_the_length_but_no_body(running: Running) -> None:
    said = await running.ask("HEAD /abc HTTP/1.1\r\nHost: localhost\r\n\r\n")
    assert b"\r\nContent-Length: 4\r\n" in said
    assert said.endswith(b"\r\n\r\n")


async def test_a_large_answer_is_complete(running: Running) -> None:
    said = await running.ask("GET /large HTTP/1.1\r\nHost: localhost\r\n\r\n")
    assert said.partition(b"\r\n\r\n")[2] == LARGE


async def test_connections_of_a_client_are_limited(running: Running) -> None:
    idle = [await running.connect() for _ in range(web.CLIENT_LIMIT)]
    assert (await running.ask("GET /x HTTP/1.1\r\nHost: localhost\r\n\r\n")).endswith(b"/x")
    assert await idle[0][0].read() == b""  # the oldest one was closed
    for _, writer in idle:
        writer.close()


async def test_the_client_with_most_connections_loses_one(running: Running, monkeypatch: pytest.MonkeyPatch) -> None:
    """One client uses all connections. Another client is served nevertheless."""
    monkeypatch.setattr(web, "LIMIT", 5)
    monkeypatch.setattr(web, "client_key", lambda address: next(clients))
    clients = iter(["good", *["bad"] * 8])
    good = await running.connect()
    bad = [await running.connect() for _ in range(8)]
    assert await bad[0][0].read() == b""
    good[1].write(b"GET /x HTTP/1.1\r\nHost: localhost\r\n\r\n")
    assert (await good[0].read()).endswith(b"/x")
    for _, writer in [good, *bad]:
        writer.close()


async def test_slow_clients_are_disconnected(running: Running, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(web, "REQUEST_TIMEOUT_SECONDS", 0.1)
    monkeypatch.setattr(web, "_ANSWER_TIMEOUT_SECONDS", 0.1)
    monkeypatch.setattr(web, "_MIN_BYTES_PER_SECOND", 1e12)
    silent = await running.connect()
    assert await silent[0].read() == b""
    silent[1].close()
    monkeypatch.setattr(web, "REQUEST_TIMEOUT_SECONDS", 600)
    _reader, writer = await running.connect()  # it does not read its answer
    writer.write(b"GET /large HTTP/1.1\r\nHost: localhost\r\n\r\n")
    await eventually(lambda: running.paths == ["/large"])
    await eventually(lambda: running.server.connections == 0)
    writer.close()


async def test_a_stall_of_the_server_does_not_count_against_the_client(
    running: Running, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The client shares the event loop with the server, so it is never slower than the server."""

    def stall() -> None:
        time.sleep(0.6)

    monkeypatch.setattr(web, "REQUEST_TIMEOUT_SECONDS", 0.5)
    monkeypatch.setattr(web, "_ANSWER_TIMEOUT_SECONDS", 0.5)
    monkeypatch.setattr(web, "_MIN_BYTES_PER_SECOND", 1e12)
    monkeypatch.setattr("pyvrrp.runtime.waiting._STEP_SECONDS", 0.0005)
    reader, writer = await running.connect()
    await eventually(lambda: running.server.connections == 1)
    await asyncio.sleep(0.01)
    stall()  # before the request
    await asyncio.sleep(0.01)
    writer.write(b"GET /large HTTP/1.1\r\nHost: localhost\r\n\r\n")
    await reader.readuntil(b"\r\n\r\n")
    stall()  # in the middle of the answer
    body = await reader.read()
    writer.close()
    assert len(body) == len(LARGE)


def test_one_network_of_ipv6_addresses_is_one_client() -> None:
    assert client_key("2001:db8::1") == client_key("2001:db8::ffff:1") != client_key("2001:db8:0:1::1")
    assert client_key("::ffff:192.0.2.1") == client_key("192.0.2.1") != client_key("192.0.2.2")
    assert client_key("fe80::1%eth0") == "fe80::"


def test_repeated_headers_are_joined() -> None:
    request = parse_request(b"GET / HTTP/1.1\r\nHost: a\r\nAccept: a\r\nACCEPT:  b \r\n\r\n")
    assert request == Request("GET", "/", {"host": "a", "accept": "a, b"})


def test_names_of_this_machine(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    """A machine often has its name on a loopback address, and Prometheus on the same machine may use it."""
    hosts = tmp_path / "hosts"
    hosts.write_text("127.0.1.1 Director1.example.org d1 # d2\n192.0.2.7 web.example.org\n::1 ip6-localhost\nx y\n")
    monkeypatch.setattr(web, "_HOSTS_FILE", str(hosts))
    own = "director1.example.org:9165", "d1", "ip6-localhost", "LOCALHOST.", os.uname().nodename, "192.0.2.7"
    assert all(map(is_own_name, own))
    assert not any(map(is_own_name, ("d2", "web.example.org", "y", "a b", "", "[d1]")))


async def test_other_addresses_have_names_in_dns(running: Running) -> None:
    """Only loopback addresses are reached by nobody but this machine, so only they need no other name."""
    request = Request("GET", "/x", {"host": "director1.example.org"})
    assert (await running.server.respond(request, IPv6Address("2001:db8::1"))).status == 200
    assert (await running.server.respond(request, IPv6Address("::1"))).status == 421


def test_the_address_for_everything_takes_both_ip_versions() -> None:
    if not socket.has_dualstack_ipv6():
        pytest.skip("this machine has no IPv6")
    with open_listener(Endpoint(IPv6Address("::"), 0)) as listener:
        for host in ("127.0.0.1", "::1"):
            socket.create_connection((host, listener.getsockname()[1])).close()
