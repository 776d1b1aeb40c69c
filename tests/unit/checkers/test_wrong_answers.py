"""A failed check says whether the server has answered, for `fail_open`."""

from __future__ import annotations

import asyncio

import pytest

from pyvrrp.checkers.outcome import CheckFailed, WrongAnswer
from pyvrrp.checkers.runner import run_check
from pyvrrp.model.checkers import CheckTiming, ConnectOptions, HttpCheck, SmtpCheck, SslCheck, Url
from pyvrrp.model.endpoint import Endpoint


@pytest.mark.parametrize("kind", [HttpCheck, SslCheck, SmtpCheck])
@pytest.mark.parametrize("answer", [b"", b"HTTP/1.0 404 Not Found\r\n\r\n", b"554 no service\r\n"])
async def test_only_a_server_that_sends_something_has_answered(kind: type, answer: bytes) -> None:
    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        if kind is not SmtpCheck:
            await reader.read(4096)
        writer.write(answer)
        writer.close()

    async with await asyncio.start_server(serve, "127.0.0.1", 0) as server:
        target = Endpoint.parse(f"127.0.0.1:{server.sockets[0].getsockname()[1]}")
        options = {"helo_name": "test"} if kind is SmtpCheck else {"urls": (Url(path="/"),)}
        outcome = await run_check(kind(timing=CheckTiming(), connect=ConnectOptions(target=target), **options), None)
    assert type(outcome) is (WrongAnswer if answer else CheckFailed)
