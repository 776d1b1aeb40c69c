"""Answers that arrive while the process is stalled."""

from __future__ import annotations

import asyncio
import socket
import time

import pytest

from pyvrrp.checkers.waiting import Socket

LIMIT = 0.1


async def receive(*answers: bytes) -> list[bytes]:
    """Wait for two answers. The process stalls for longer than the limit, and `answers` arrive meanwhile."""
    with Socket(socket.AF_INET, socket.SOCK_DGRAM) as ours, socket.socket(type=socket.SOCK_DGRAM) as theirs:
        ours.bind(("127.0.0.1", 0))
        theirs.connect(ours.getsockname())

        def stall() -> None:
            for answer in answers:
                theirs.send(answer)
            time.sleep(2 * LIMIT)

        asyncio.get_running_loop().call_soon(stall)
        ours.limit(LIMIT)
        return [await ours.receive(10) for _ in range(2)]


async def test_an_answer_in_time_counts() -> None:
    assert await receive(b"1", b"2") == [b"1", b"2"]


async def test_a_missing_answer_ends_the_wait() -> None:
    with pytest.raises(TimeoutError):
        await receive(b"1")


async def test_an_answer_after_a_stall_counts() -> None:
    """A pause of the virtual machine also delays the answer: it arrives after the timer has run."""
    loop = asyncio.get_running_loop()
    with Socket(socket.AF_INET, socket.SOCK_DGRAM) as ours, socket.socket(type=socket.SOCK_DGRAM) as theirs:
        ours.bind(("127.0.0.1", 0))

        def stall() -> None:
            time.sleep(5 * LIMIT)
            loop.call_later(0, loop.call_soon, theirs.sendto, b"late", ours.getsockname())

        loop.call_soon(stall)
        ours.limit(LIMIT)
        assert await ours.receive(10) == b"late"


async def test_a_worker_that_is_always_late_still_times_out() -> None:
    with Socket(socket.AF_INET, socket.SOCK_DGRAM) as ours:

        def be_late() -> None:
            time.sleep(max(0, ours.end - time.monotonic()) + LIMIT)

        ours.limit(LIMIT / 10)
        waiting = asyncio.create_task(ours.receive(10))
        for _ in range(10):
            await asyncio.sleep(0)
            if waiting.done():
                break
            be_late()
        waiting.cancel()
        with pytest.raises(TimeoutError):
            await waiting
