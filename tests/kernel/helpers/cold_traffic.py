"""A web server that is slow after its start, and clients at a steady rate. Each runs until its input ends.

    cold_traffic.py serve NAME warm|cold
    cold_traffic.py visit VIP RATE         prints the server and the status for each client

The server only calculates how long a request would wait. So a busy machine cannot make a client time out.
"""

from __future__ import annotations

import select
import socket
import sys
import time
from contextlib import suppress

CAPACITY = 16
"""Requests that a warm server answers in a second."""
COLD_SHARE = 0.1
WARMING_SECONDS = 25
"""From its first client on, a cold server rises from COLD_SHARE to its whole capacity in this time."""
TIMEOUT_SECONDS = 2
"""Clients and health checks give up after this time. The server still does their work."""
SERVED, TIMED_OUT = 200, 504


class RequestQueue:
    def __init__(self, *, is_cold: bool) -> None:
        self._is_cold = is_cold
        self._first_client: float | None = None
        self._empty_at = 0.0

    def _capacity(self, at: float) -> float:
        if not self._is_cold or self._first_client is None:
            return CAPACITY
        warmth = min(1, (at - self._first_client) / WARMING_SECONDS)
        return CAPACITY * (COLD_SHARE + (1 - COLD_SHARE) * warmth)

    def add_client(self) -> None:
        now = time.monotonic()
        if self._first_client is None:
            self._first_client = now
        begins = max(now, self._empty_at)
        self._empty_at = begins + 1 / self._capacity(begins)

    @property
    def status(self) -> int:
        """What the last client gets, or a health check that arrives now."""
        return TIMED_OUT if self._empty_at - time.monotonic() > TIMEOUT_SECONDS else SERVED

    def answer(self, request: bytes, name: str) -> bytes:
        if request.startswith(b"GET"):  # a health check
            return f"HTTP/1.0 {self.status} Status\r\nContent-Length: 0\r\n\r\n".encode()
        self.add_client()
        return f"{name} {self.status}\n".encode()


class Pace:
    """The times of clients. After a stall, they do not come all at once."""

    def __init__(self, rate: float) -> None:
        self._interval = 1 / rate
        self._due = time.monotonic()

    def next_pause(self) -> float:
        now = time.monotonic()
        self._due = max(self._due + self._interval, now - self._interval)
        return max(0, self._due - now)


def serve(name: str, state: str) -> None:
    queue = RequestQueue(is_cold=state == "cold")
    listener = socket.create_server(("", 80))
    waiting = [sys.stdin, listener]
    while sys.stdin not in (readable := select.select(waiting, [], [])[0]):
        for ready in readable:
            if ready is listener:
                waiting.append(listener.accept()[0])
                continue
            waiting.remove(ready)
            with ready, suppress(OSError):
                if request := ready.recv(4096):
                    ready.sendall(queue.answer(request, name))


def visit(vip: str, rate: str) -> None:
    pace = Pace(int(rate))
    while not select.select([sys.stdin], [], [], pace.next_pause())[0]:
        try:
            with socket.create_connection((vip, 80), 30) as connection:
                connection.sendall(b"work\n")
                result = connection.recv(100).decode().strip() or "nobody closed"
        except OSError as error:
            result = f"nobody {type(error).__name__}"
        sys.stdout.write(f"{result}\n")
        sys.stdout.flush()


if __name__ == "__main__":
    program = {"serve": serve, "visit": visit}[sys.argv[1]]
    program(*sys.argv[2:])
