"""A client that connects to the VIP ten times a second. It keeps some connections open, so that drains have work."""

from __future__ import annotations

import socket
import threading
import time
from collections.abc import Callable
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import suppress
from itertools import takewhile

from tests.chaos.maintenance.outages import Attempt, Situation
from tests.chaos.maintenance.proxy import PORT
from tests.chaos.maintenance.settings import Settings
from tests.topology.helpers.net import Host, inside

INTERVAL = 0.1
TIMEOUT = 0.9
"""Shorter than the second after which TCP repeats a SYN, so that each attempt tests one moment."""


class Client:
    def __init__(self, host: Host, settings: Settings, situation: Callable[[], Situation]) -> None:
        self._host, self._vip, self._situation = host, settings.vip, situation
        self._idle_timeout = settings.idle_timeout
        self.keeps_connections = True
        self._kept: dict[str, socket.socket] = {}
        """The long connection to each director."""
        self._attempts: list[tuple[float, Situation, Future[str | None]]] = []
        self._is_closed = threading.Event()
        self._pool = ThreadPoolExecutor(40)
        self._loop = self._pool.submit(self._run)

    def close(self) -> None:
        self._is_closed.set()
        try:
            self._loop.result()
        finally:
            self._pool.shutdown()

    def attempts(self) -> list[Attempt]:
        """All attempts in their order, up to the first one that has no result yet."""
        finished = takewhile(lambda attempt: attempt[2].done(), self._attempts)
        return [Attempt(at, situation, server.result()) for at, situation, server in finished]

    def _run(self) -> None:
        with inside(self._host.namespace):
            while not self._is_closed.wait(INTERVAL):
                sock = socket.socket(socket.AF_INET6 if ":" in self._vip else socket.AF_INET)
                result = Future[str | None]()
                self._attempts.append((time.monotonic(), self._situation(), result))
                self._pool.submit(self._connect, sock, result)

    def _connect(self, sock: socket.socket, result: Future[str | None]) -> None:
        with sock:
            server = None
            with suppress(OSError):
                sock.settimeout(TIMEOUT)
                sock.connect((self._vip, PORT))
                if (name := sock.recv(2)) and _echoes(sock):
                    server = name.decode()
            result.set_result(server)
            if server is not None and self._kept.setdefault(server, sock) is sock:
                with suppress(OSError):
                    sock.settimeout(self._idle_timeout)
                    while self.keeps_connections and _echoes(sock) and not self._is_closed.wait(0.5):
                        pass
                del self._kept[server]


def _echoes(sock: socket.socket) -> bool:
    sock.send(b"x")
    return sock.recv(1) == b"x"
