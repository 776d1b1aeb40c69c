"""How `pyvrrp failover` uses its probes. `tests/topology/failover` has the real ones."""

from __future__ import annotations

import asyncio
from typing import Any
from unittest.mock import AsyncMock, Mock

import pytest

from pyvrrp.extensions.failover import command, handover
from pyvrrp.extensions.failover.way_back import Failure
from tests.unit.extensions.failover.drain_timeout.helpers.supervisor import config

FAILURE = Failure("serves nobody", is_back=True)


class FakeHandover:
    """A handover that lasts until `has_moved` is set, to a new master that fails one probe."""

    def __init__(self, failing: str, monkeypatch: pytest.MonkeyPatch) -> None:
        self.has_begun, self.has_moved = asyncio.Event(), asyncio.Event()
        self.tasks: list[asyncio.Task[Any]] = []
        self.daemon = Mock(running=Mock(config=config(0)), services=Mock(run_later=self._run_later))
        self.name = config(0).vrrp_instances[0].name
        self.probes = {name: AsyncMock(survey=None) for name in ("GatewayProbe", "PortProbe")}
        for name, probe in self.probes.items():
            probe.run.return_value = FAILURE if name == failing else None
            monkeypatch.setattr(handover, name, Mock(prepare=AsyncMock(return_value=probe)))
        monkeypatch.setattr(command, "run", self._move)

    def _run_later(self, work: Any) -> asyncio.Task[Any]:
        self.tasks.append(asyncio.create_task(work))
        return self.tasks[-1]

    async def _move(self, *_: object) -> dict[str, str]:
        self.has_begun.set()
        await self.has_moved.wait()
        return {"outcome": "taken over", "master": "192.0.2.2"}


@pytest.mark.parametrize("failing", ["GatewayProbe", "PortProbe"])
@pytest.mark.parametrize("force", [False, True])
async def test_only_force_keeps_the_vips_on_a_master_that_fails_a_probe(
    failing: str, force: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    site = FakeHandover(failing, monkeypatch)
    site.has_moved.set()
    result = await handover.run(site.daemon, {"name": site.name, "force": force})
    expected = {"outcome": "taken over"} if force else {"outcome": "returned", "failure": FAILURE.text}
    assert result == {"master": "192.0.2.2", **expected}


@pytest.mark.parametrize("failing", ["GatewayProbe", "PortProbe"])
async def test_ctrl_c_skips_neither_a_probe_nor_the_way_back(failing: str, monkeypatch: pytest.MonkeyPatch) -> None:
    site = FakeHandover(failing, monkeypatch)
    caller = asyncio.create_task(handover.run(site.daemon, {"name": site.name}))
    await site.has_begun.wait()
    caller.cancel()
    await asyncio.wait([caller])
    site.has_moved.set()
    await asyncio.gather(*site.tasks, return_exceptions=True)
    site.probes[failing].run.assert_awaited_once()
