"""A web server and its clients. Each runs until its input ends.

    web_traffic.py serve NAME STATUS    answer each request with this status, and the name as the page
    web_traffic.py visit VIP            open short and longer connections all the time
    web_traffic.py hold VIP NAME        keep one connection to this server busy

Clients never retry. They print a `Visit` for each connection, as a line of JSON.
"""

from __future__ import annotations

import json
import os
import select
import socket
import sys
import time
from collections.abc import Iterable, Iterator
from contextlib import suppress
from threading import Thread
from typing import NamedTuple

PAUSE_SECONDS = 0.2
"""Between two new connections, and between two requests of one connection."""
LONGER_EVERY = 5
"""Every fifth connection is a longer one. With an odd number, both servers get some."""
LONGER_PAUSES = (2, *[PAUSE_SECONDS] * 8)
"""The first pause leaves time for the copy, which a busy master can send only after the handover."""
TIMEOUT_SECONDS = 30


class Visit(NamedTuple):
    began: float
    server: str
    answers: int
    error: str


def until_input_ends() -> Iterator[None]:
    while not select.select([sys.stdin], [], [], PAUSE_SECONDS)[0]:
        yield


def answer(connection: socket.socket, name: str, status: str) -> None:
    page = f"HTTP/1.1 {status} Status\r\nContent-Length: {len(name)}\r\n\r\n{name}".encode()
    with connection, suppress(OSError):
        while request := connection.recv(4096):
            connection.sendall(page)
            if b"keep-alive" not in request:  # a health check
                return


def serve(name: str, status: str) -> None:
    """The end of the process cuts all open connections."""
    listener = socket.create_server(("", 80))
    while sys.stdin not in select.select([sys.stdin, listener], [], [])[0]:
        connection, _ = listener.accept()
        Thread(target=answer, args=(connection, name, status), daemon=True).start()


def ask(connection: socket.socket) -> str:
    """Send a request, and return the name of the server."""
    connection.sendall(b"GET / HTTP/1.1\r\nHost: shop\r\nConnection: keep-alive\r\n\r\n")
    page = connection.recv(4096).decode()
    if not page.startswith("HTTP/1.1 200"):
        raise ConnectionError(f"the answer is {page!r}")
    return page.split()[-1]


def connect(vip: str, pauses: Iterable[None], wanted: str | None = None) -> Visit:
    """Send one request, and another after each pause. Leave at once if the server is not the wanted one."""
    began = time.monotonic()
    server = error = ""
    answers = 0
    try:
        with socket.create_connection((vip, 80), TIMEOUT_SECONDS) as connection:
            server = ask(connection)
            answers = 1
            if wanted in (None, server):
                for _ in pauses:
                    ask(connection)
                    answers += 1
    except OSError as failure:
        error = repr(failure)
    result = Visit(began, server, answers, error)
    os.write(sys.stdout.fileno(), f"{json.dumps(result)}\n".encode())  # threads must not mix their lines
    return result


def visit(vip: str) -> None:
    for number, _ in enumerate(until_input_ends()):
        seconds = LONGER_PAUSES if number % LONGER_EVERY == 0 else ()
        Thread(target=connect, args=(vip, map(time.sleep, seconds))).start()


def hold(vip: str, name: str) -> None:
    for _ in until_input_ends():
        if connect(vip, until_input_ends(), name).server == name:
            return


if __name__ == "__main__":
    program = {"serve": serve, "visit": visit, "hold": hold}[sys.argv[1]]
    program(*sys.argv[2:])
