"""The client of the lab."""

import asyncio
from unittest.mock import AsyncMock, Mock

import pytest

from examples.lab import traffic
from tests.waiting import eventually


async def test_the_client_closes_a_connection_without_an_answer(monkeypatch: pytest.MonkeyPatch) -> None:
    """Otherwise `pyvrrp drain --wait` waits for it."""
    writer = Mock()
    monkeypatch.setattr(asyncio, "open_connection", AsyncMock(return_value=(asyncio.StreamReader(), writer)))
    async with asyncio.TaskGroup() as tasks:
        client = tasks.create_task(traffic.client("192.0.2.10", 80, rate=1, patience=0.01))
        await eventually(lambda: writer.close.called)
        client.cancel()


@pytest.mark.parametrize(
    "program",
    [
        lambda: traffic.Kept("192.0.2.10", 80).run(0),
        lambda: traffic.load("192.0.2.10", 80, 1, 600),
        lambda: traffic.pages("192.0.2.10", 80, ["192.0.2.99"]),
    ],
    ids=["kept", "load", "pages"],
)
async def test_each_program_closes_a_connection_that_fails(program, monkeypatch: pytest.MonkeyPatch) -> None:
    async def readline() -> bytes:
        await asyncio.sleep(0.01)
        raise TimeoutError

    writer = Mock()
    monkeypatch.setattr(asyncio, "open_connection", AsyncMock(return_value=(Mock(readline=readline), writer)))
    async with asyncio.TaskGroup() as tasks:
        running = tasks.create_task(program())
        await eventually(lambda: writer.close.called)
        running.cancel()
