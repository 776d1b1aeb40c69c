"""The client and the real servers of the lab. Each runs as a process in its own network namespace.

traffic.py server NAME PORT          answers each connection with its name
traffic.py server NAME PORT keep     the same, and then answers each line, until the client closes the connection; the
                                     line "page" with 30 KB, and "download" with data without an end
traffic.py client ADDRESS PORT RATE [TIMEOUT]
                                     RATE new connections a second; prints "begin end name" a line, times of
                                     CLOCK_MONOTONIC in seconds, "-" for a connection without an answer
traffic.py download ADDRESS PORT     prints its own port, and the time whenever data of a download arrives
traffic.py crowd ADDRESS PORT RATE N the same, beside N connections that stay open and ask once a second; prints also
                                     "cut begin end name reason" for each that ends, and
                                     "open now oldest number slowest" four times a second: all that was asked before
                                     the time `oldest` has been answered or has failed
traffic.py load ADDRESS PORT N SECONDS
                                     as many new connections as possible, N at a time; prints how many were answered
traffic.py pages ADDRESS PORT OWN... asks for a page from each of the client's OWN addresses; prints how many have got
                                     it after 5 s
"""

from __future__ import annotations

import asyncio
import sys
import time
from contextlib import closing

TIMEOUT = 1.5
"""Seconds that the client waits for an answer by default."""
PATIENCE = 15.0
"""The same for a crowd: TCP repeats lost packets."""
EVERY = 1.0
"""Seconds between two questions on a connection that stays open."""
PAGE = 30_000
"""Bytes of an answer that needs many packets."""
PIECE = 0.1
"""Seconds between two lines of a download."""
REPORT = 0.25
"""Seconds between two lines about all connections."""


async def server(name: str, port: int, *, keep: bool = False) -> None:
    async def answer(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        try:
            writer.write(name.encode() + b"\n")
            while keep and (line := await reader.readline()):
                while line == b"download\n":
                    writer.write(b".\n")
                    await writer.drain()
                    await asyncio.sleep(PIECE)
                writer.write((name.encode() if line != b"page\n" else b"." * PAGE) + b"\n")
        except OSError:
            pass
        finally:
            writer.close()

    async with await asyncio.start_server(answer, "0.0.0.0", port, backlog=1000) as listener:
        await listener.serve_forever()


async def client(
    address: str, port: int, rate: float, patience: float = TIMEOUT, pending: set[float] | None = None
) -> None:
    """Make new connections. `pending` gets the times of those without an answer yet."""
    waiting = set() if pending is None else pending

    async def one() -> None:
        begin = time.monotonic()
        waiting.add(begin)
        name = "-"
        try:
            async with asyncio.timeout(patience):
                reader, writer = await asyncio.open_connection(address, port)
                with closing(writer):  # also after a timeout, or IPVS would count it as active
                    name = (await reader.readline()).decode().strip() or "-"
        except (OSError, TimeoutError):
            pass
        waiting.discard(begin)
        print(f"{begin:.4f} {time.monotonic():.4f} {name}", flush=True)

    due = time.monotonic()
    async with asyncio.TaskGroup() as requests:
        while True:
            requests.create_task(one())
            due += 1 / rate
            await asyncio.sleep(max(0.0, due - time.monotonic()))


async def download(address: str, port: int) -> None:
    reader, writer = await asyncio.open_connection(address, port)
    print(writer.get_extra_info("sockname")[1], flush=True)
    writer.write(b"download\n")
    while await reader.readline():
        print(f"{time.monotonic():.4f}", flush=True)


class Kept:
    """A connection that stays open. It is opened again if it ends."""

    def __init__(self, address: str, port: int) -> None:
        self.at = address, port
        self.asked = float("inf")
        """When the last answered question was asked; infinite while there is no connection."""
        self.slowest = 0.0
        """Seconds that the slowest answer since the last report took."""

    async def run(self, delay: float) -> None:
        await asyncio.sleep(delay)
        while True:
            begin = time.monotonic()
            name, reason = "-", "closed"
            try:
                async with asyncio.timeout(PATIENCE) as greeting:
                    reader, writer = await asyncio.open_connection(*self.at)
                    with closing(writer):
                        name = (await reader.readline()).decode().strip() or "-"
                        greeting.reschedule(None)  # each question has its own timeout
                        while await self.ask(reader, writer, name):  # noqa: ASYNC110
                            await asyncio.sleep(EVERY)
            except TimeoutError:
                reason = "timeout"
            except OSError as error:
                reason = type(error).__name__
            self.asked = float("inf")
            print(f"cut {begin:.4f} {time.monotonic():.4f} {name} {reason}", flush=True)
            await asyncio.sleep(EVERY)

    async def ask(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter, name: str) -> bool:
        asked = time.monotonic()
        writer.write(b"\n")
        async with asyncio.timeout(PATIENCE):
            answer = await reader.readline()
        self.slowest = max(self.slowest, time.monotonic() - asked)
        self.asked = asked
        return answer.decode().strip() == name


async def crowd(address: str, port: int, rate: float, number: int) -> None:
    pending: set[float] = set()
    kept = [Kept(address, port) for _ in range(number)]
    async with asyncio.TaskGroup() as tasks:
        tasks.create_task(client(address, port, rate, PATIENCE, pending))
        for at, connection in enumerate(kept):
            tasks.create_task(connection.run(EVERY * at / number))
        while True:
            await asyncio.sleep(REPORT)
            now = time.monotonic()
            oldest = min(now, *pending, *(connection.asked for connection in kept))
            open_ = sum(connection.asked < now for connection in kept)
            slowest = max(connection.slowest for connection in kept)
            for connection in kept:
                connection.slowest = 0.0
            print(f"open {now:.4f} {oldest:.4f} {open_} {slowest:.4f}", flush=True)


async def load(address: str, port: int, number: int, length: float) -> int:
    """Returns the number of answered connections."""
    answered = 0
    end = time.monotonic() + length

    async def repeat() -> None:
        nonlocal answered
        while time.monotonic() < end:
            try:
                reader, writer = await asyncio.open_connection(address, port)
                with closing(writer):
                    if await reader.readline() and time.monotonic() < end:
                        answered += 1
            except OSError:
                pass

    async with asyncio.TaskGroup() as tasks:
        for _ in range(number):
            tasks.create_task(repeat())
    return answered


async def pages(address: str, port: int, own: list[str]) -> int:
    """Returns the number of complete answers."""

    async def one(source: str) -> bool:
        try:
            async with asyncio.timeout(5):
                reader, writer = await asyncio.open_connection(address, port, local_addr=(source, 0))
                with closing(writer):
                    writer.write(b"page\n")
                    await reader.readline()
                    return len(await reader.readline()) > PAGE
        except (OSError, TimeoutError):
            return False

    return sum(await asyncio.gather(*map(one, own)))


if __name__ == "__main__":
    try:
        match sys.argv[1:]:
            case ["server", name, port]:
                asyncio.run(server(name, int(port)))
            case ["server", name, port, "keep"]:
                asyncio.run(server(name, int(port), keep=True))
            case ["client", address, port, rate, *timeout]:
                asyncio.run(client(address, int(port), float(rate), *map(float, timeout)))
            case ["download", address, port]:
                asyncio.run(download(address, int(port)))
            case ["crowd", address, port, rate, number]:
                asyncio.run(crowd(address, int(port), float(rate), int(number)))
            case ["load", address, port, number, seconds]:
                print(asyncio.run(load(address, int(port), int(number), float(seconds))))
            case ["pages", address, port, *own]:
                print(asyncio.run(pages(address, int(port), own)))
            case _:
                sys.exit(__doc__)
    except (KeyboardInterrupt, BrokenPipeError):
        pass
