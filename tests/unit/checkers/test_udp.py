"""UDP_CHECK against real sockets on loopback."""

from __future__ import annotations

import asyncio
import contextlib
import socket
import time
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import replace
from ipaddress import ip_address
from typing import Any

import asyncio_dgram
import pytest

from pyvrrp.checkers import udp
from pyvrrp.checkers.outcome import CannotCheck, CheckFailed
from pyvrrp.model.checkers import CheckTiming, ConnectOptions, UdpCheck
from pyvrrp.model.endpoint import Endpoint
from pyvrrp.time_units import MILLISECOND, SECOND
from tests.unit.helpers.ports import closed_udp_port


def checker(port: int, host: str = "127.0.0.1", *, timeout: int = 200 * MILLISECOND, **options: Any) -> UdpCheck:
    target = Endpoint(ip_address(host), port)
    connect = ConnectOptions(target=target, connect_timeout=timeout)
    return replace(UdpCheck(timing=CheckTiming(), connect=connect), **options)


@contextmanager
def bound(host: str = "127.0.0.1") -> Iterator[socket.socket]:
    with socket.socket(socket.AF_INET6 if ":" in host else socket.AF_INET, socket.SOCK_DGRAM) as made:
        made.setblocking(False)
        made.bind((host, 0))
        yield made


@contextmanager
def answering(reply: bytes) -> Iterator[tuple[int, list[bytes]]]:
    """The port of the server, and the received datagrams."""
    asked: list[bytes] = []
    loop = asyncio.get_running_loop()
    with bound() as server:

        def read() -> None:
            data, peer = server.recvfrom(4096)
            asked.append(data)
            server.sendto(reply, peer)

        loop.add_reader(server, read)
        try:
            yield server.getsockname()[1], asked
        finally:
            loop.remove_reader(server)


async def test_no_reply_is_a_success_by_default() -> None:
    with bound() as server:
        await udp.check(checker(server.getsockname()[1]))
        assert server.recv(100) == b"keepalived check - keepalived ch", "as captured from keepalived 2.2.7"


@pytest.mark.parametrize("host", ["127.0.0.1", "::1"])
async def test_a_closed_port_is_a_failure_at_once(host: str) -> None:
    with closed_udp_port(host) as port, pytest.raises(CheckFailed, match=r"^connection refused$"):
        async with asyncio.timeout(10):
            await udp.check(checker(port, host, timeout=60 * SECOND))


@pytest.mark.parametrize("options", [{}, {"require_reply": b""}])
async def test_a_refusal_in_time_counts_even_if_it_is_read_late(
    monkeypatch: pytest.MonkeyPatch, options: dict[str, Any]
) -> None:
    """The process may be stalled for longer than connect_timeout, after the datagram was sent."""
    send = asyncio_dgram.aio.DatagramClient.send

    async def send_and_stall(stream: Any, data: bytes) -> None:
        await send(stream, data)
        time.sleep(0.3)  # noqa: ASYNC251  # it must block the event loop

    monkeypatch.setattr(asyncio_dgram.aio.DatagramClient, "send", send_and_stall)
    with closed_udp_port() as port, pytest.raises(CheckFailed, match=r"^connection refused$"):
        await udp.check(checker(port, **options))


async def test_no_reply_is_a_failure_with_require_reply() -> None:
    with bound() as server, pytest.raises(CheckFailed, match=r"^no answer in 0\.2 s$"):
        await udp.check(checker(server.getsockname()[1], require_reply=b""))


async def test_the_payload_is_sent_and_any_reply_is_valid() -> None:
    with answering(b"pong") as (port, asked):
        check = checker(port, timeout=60 * SECOND, payload=b"ping", require_reply=b"")
        async with asyncio.timeout(10):
            await udp.check(check)
    assert asked == [b"ping"]


@pytest.mark.parametrize(
    ("reply", "options", "words"),
    [
        (b"pong", {"require_reply": b"pong"}, None),
        (b"pong and more", {"require_reply": b"pong"}, None),
        (b"ping", {"require_reply": b"pong"}, "does not match require_reply"),
        # Like keepalived, it compares only as many bytes as the reply has.
        (b"po", {"require_reply": b"pong"}, None),
        (b"ping", {"require_reply": b"pong", "reply_mask": b"\xff\x00\xff\xff"}, None),
        (b"pink", {"require_reply": b"pong", "reply_mask": b"\xff\x00\xff\xff"}, "does not match require_reply"),
        (b"po", {"require_reply": b"pong", "min_reply_length": 3}, "reply of 2 bytes, not 3 to 255"),
        (b"pong", {"require_reply": b"pong", "min_reply_length": 4, "max_reply_length": 4}, None),
        (b"pong!", {"require_reply": b"pong", "max_reply_length": 4}, "reply of 5 bytes, not 0 to 4"),
        # Lengths count only together with content.
        (b"x" * 300, {"require_reply": b""}, None),
        (b"x" * 300, {}, None),
    ],
)
async def test_require_reply(reply: bytes, options: dict[str, Any], words: str | None) -> None:
    with answering(reply) as (port, _):
        check = checker(port, timeout=60 * SECOND if options else 200 * MILLISECOND, **options)
        with contextlib.nullcontext() if words is None else pytest.raises(CheckFailed, match=words):
            await udp.check(check)


async def test_a_check_that_cannot_be_made_is_no_verdict() -> None:
    check = checker(9)
    misbound = replace(check, connect=replace(check.connect, bindto=Endpoint(ip_address("192.0.2.1"), 0)))
    with pytest.raises(CannotCheck, match=r"cannot bind to 192\.0\.2\.1:0"):
        await udp.check(misbound)
