"""Functions to make a single check, and to start a server for it."""

from __future__ import annotations

import asyncio
import ssl
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager, suppress
from dataclasses import replace

from pyvrrp.checkers import runner
from pyvrrp.checkers.outcome import Passed
from pyvrrp.kernel.user_scripts import processes
from pyvrrp.kernel.user_scripts.processes import Process
from pyvrrp.model.checkers import Checker, HttpCheck
from pyvrrp.model.scripts import Command


@asynccontextmanager
async def listening(
    serve: Callable[[asyncio.StreamReader, asyncio.StreamWriter], Awaitable[None]], tls: ssl.SSLContext | None = None
) -> AsyncIterator[int]:
    """The port of a server on loopback. At the end, all connections are closed."""

    async def talk(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with suppress(OSError, asyncio.IncompleteReadError):
            await serve(reader, writer)
        writer.close()
        with suppress(OSError):
            await writer.wait_closed()

    server = await asyncio.start_server(talk, "127.0.0.1", 0, ssl=tls)
    try:
        yield server.sockets[0].getsockname()[1]
    finally:
        # In Python 3.11, `wait_closed` does not wait, and a connection that was just accepted stays open. Each
        # connection becomes a task a few steps of the loop later.
        for _ in range(5):
            await asyncio.sleep(0)
            while others := asyncio.all_tasks() - {asyncio.current_task()}:
                await asyncio.wait(others)
        server.close()


def spawn(command: Command) -> Process:
    return processes.start(command, None)


async def run_check(checker: Checker) -> Passed:
    """Make the check, with all of its URLs. Raises CheckFailed or CannotCheck."""
    if isinstance(checker, HttpCheck):
        checks: list[Checker] = [replace(checker, urls=(url,)) for url in checker.urls]
    else:
        checks = [checker]
    outcome = Passed()
    for check in checks:
        answer = await runner.run_check(check, spawn)
        if isinstance(answer, Exception):
            raise answer
        outcome = answer
    return outcome
