"""Clients of a web server that keep their connections open, and wait for an answer as real ones do."""

from __future__ import annotations

import asyncio
import itertools
import socket
import struct
import threading
import time

from tests.topology.helpers.net import Host, inside

OPEN = 10
"""Number of clients that keep a connection until it breaks, and then connect again."""
TIMEOUT = 20
"""Seconds for which a client waits. After a gap of 10 s, TCP repeats a segment at about 13 s."""
_BETWEEN_REQUESTS = 0.5
_PORTS = itertools.cycle(range(10_000, 32_000))
"""Each connection gets a new port. A server can still have a connection that an earlier fault has broken, and the next
one from that port would need a second SYN."""
_TOTAL_RETRANS = struct.Struct("=100xI")
"""The field tcpi_total_retrans of struct tcp_info."""


def _has_retransmitted(connection: socket.socket) -> bool:
    (count,) = _TOTAL_RETRANS.unpack(connection.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, _TOTAL_RETRANS.size))
    return count > 0


class Clients:
    """Besides the OPEN ones, `rate` clients a second connect, send two requests and leave."""

    def __init__(self, host: Host, target: tuple[str, int], rate: int) -> None:
        self.broken = 0
        """Number of connections that were refused or reset, or have timed out."""
        self.attempts: dict[float, bool] = {}
        """For the start time of each connection: whether it has got an answer without a second SYN.

        Unlike a short timeout, this notices a lost packet, but not a busy machine."""
        self._host, self._target, self._rate = host, target, rate
        self._first_answers: list[float] = []
        self._ended_at = float("inf")
        self._thread = threading.Thread(target=lambda: asyncio.run(self._run()), daemon=True)
        self._thread.start()

    def _is_running(self) -> bool:
        return time.monotonic() < self._ended_at

    async def _run(self) -> None:
        with inside(self._host.namespace):
            async with asyncio.TaskGroup() as tasks:
                for number in itertools.takewhile(lambda _: self._is_running(), itertools.count()):
                    tasks.create_task(self._stay() if number < OPEN else self._connect(stays=False))
                    await asyncio.sleep(1 / self._rate)

    async def _stay(self) -> None:
        while self._is_running():
            await self._connect(stays=True)
            await asyncio.sleep(_BETWEEN_REQUESTS)

    async def _connect(self, *, stays: bool) -> None:
        began = time.monotonic()
        self.attempts[began] = False
        with socket.socket(type=socket.SOCK_STREAM | socket.SOCK_NONBLOCK) as connection:
            connection.bind(("", next(_PORTS)))
            try:
                async with asyncio.timeout(TIMEOUT):
                    await asyncio.get_running_loop().sock_connect(connection, self._target)
                is_first_attempt = not _has_retransmitted(connection)
                await self._ask(connection)
                self.attempts[began] = is_first_attempt
                self._first_answers.append(time.monotonic())
                while True:
                    await asyncio.sleep(_BETWEEN_REQUESTS)
                    await self._ask(connection)
                    if not (stays and self._is_running()):
                        break
            except OSError:
                self.broken += 1

    async def _ask(self, connection: socket.socket) -> None:
        connection.send(b"GET / HTTP/1.1\r\nHost: web\r\n\r\n")
        async with asyncio.timeout(TIMEOUT):
            if not await asyncio.get_running_loop().sock_recv(connection, 1000):
                raise ConnectionError

    def served(self, since: float = 0) -> int:
        """The number of connections that got their first answer."""
        return sum(at > since for at in self._first_answers)

    def lost(self, since: float, until: float) -> list[float]:
        """After `close`: the start times of the connections that have failed, or have needed a second SYN."""
        return [began for began, is_served in self.attempts.items() if since <= began < until and not is_served]

    def silence(self, since: float) -> float:
        """After `close`: the longest time in which no new connection got an answer."""
        times = since, *(at for at in self._first_answers if since < at < self._ended_at), self._ended_at
        return max(later - earlier for earlier, later in itertools.pairwise(times))

    def close(self) -> None:
        """Wait until each connection has its last answer, or is broken."""
        self._ended_at = time.monotonic()
        self._thread.join()
