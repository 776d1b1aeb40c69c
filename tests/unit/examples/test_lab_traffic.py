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
