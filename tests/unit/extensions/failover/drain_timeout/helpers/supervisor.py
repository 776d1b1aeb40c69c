"""A supervisor with a simulated clock, and its states, for tests of automatic handovers."""

from __future__ import annotations

import asyncio
from collections.abc import Coroutine
from dataclasses import replace
from typing import Any
from unittest.mock import AsyncMock, Mock

import pytest

from pyvrrp.config import load
from pyvrrp.core.drain.messages import Role
from pyvrrp.core.vrrp.snapshot import InstanceSnapshot, InstanceTracker
from pyvrrp.extensions.failover import drain_command as failover_drain
from pyvrrp.extensions.failover.drain_timeout import preemption, restart, stop
from pyvrrp.extensions.failover.drain_timeout.groups import Group
from pyvrrp.model.config import Config
from pyvrrp.observe.status import DrainSnapshot
from pyvrrp.supervision.reload.drain_flags import DrainFlags
from pyvrrp.time_units import SECOND
from tests.unit.config.helpers.files import source
from tests.unit.observe.helpers.example_status import OTHER
from tests.unit.observe.helpers.samples import ALONE

MASTER = replace(ALONE, name="a")
BACKUP = replace(MASTER, state="BACKUP", since=0, last_advert=None, preempt=True, master_priority=90)
FAILED = (InstanceTracker(kind="track_script", name="web", failure="fails"),)
LOST = (InstanceTracker(kind="track_virtual_servers", name="", failure="fails"),)
DRAIN = DrainSnapshot(
    id="0",
    name="a",
    role=Role.OLD,
    peer=OTHER.address,
    connections=1,
    began=0,
    duration=300 * SECOND,
    result=None,
    reason="",
)


def config(*timeouts: int, group: str = "") -> Config:
    """The instances a, b, c … with these timeouts. `group`: the members of the sync group G."""
    text = "vrrp_sync_group G {\ngroup {\n" + "\n".join(group) + "\n}\n}\n" if group else ""
    for number, (name, timeout) in enumerate(zip("abcd", timeouts, strict=False), 10):
        text += f"vrrp_instance {name} {{\ninterface eth0\nvirtual_router_id {number}\ndrain_timeout {timeout}\n"
        text += f"virtual_ipaddress {{\n192.0.2.{number}/24\n}}\n}}\n"
    return load(source(text)).config


def states(first: InstanceSnapshot, **second: Any) -> dict[str, InstanceSnapshot]:
    return {"a": first, "b": replace(first, name="b", **second)}


class SlowDaemon:
    """A supervisor whose drain makes progress until the second `stalls_at`, and is ready at `ready_at`."""

    def __init__(self, state: InstanceSnapshot, timeout: int, stalls_at: int, ready_at: int) -> None:
        self.second, self._ready_at = 0, ready_at
        self.mock = Mock()
        running, link = self.mock.running, self.mock.services.link
        running.config, running.test, running.reapply = config(timeout), None, AsyncMock()
        running.drain_flags = DrainFlags(running.config)
        running.workers = Mock(instances=lambda: (state,), read_instances=AsyncMock(return_value=(state,)))
        link.other_directors, link.drain_snapshots, link.directors_changed_at = (OTHER,), (), None
        self.link_changes: dict[int, dict[str, Any]] = {}
        """New attributes of the link, by second."""
        link.drains = Mock(snapshots=(), hand_over=self._prepare, take_over=self._prepare)
        link.drains.is_progressing = lambda instances: self.second < min(stalls_at, ready_at)
        link.expects_director.return_value = link.drains.is_prepared.return_value = False
        link.missing_ports = ()
        self.mock.services.run_later = asyncio.create_task

    async def _prepare(self, *arguments: object, force: bool) -> None:
        while self.second < self._ready_at:
            await asyncio.sleep(0)

    async def prepare_stop(self) -> list[Group]:
        return await stop.StopDrain(self.mock).prepare()

    async def run(self, work: Coroutine[Any, Any, Any], seconds: int) -> Any:
        """Return the result of the work, or None if it takes longer."""
        with pytest.MonkeyPatch.context() as patch:
            for module in (stop, preemption, restart, failover_drain):
                patch.setattr(module, "monotonic", lambda: self.second * SECOND)
                patch.setattr(module, "_POLL_SECONDS", 0)
            task = asyncio.create_task(work)
            for self.second in range(seconds + 1):
                self.mock.services.link.configure_mock(**self.link_changes.get(self.second, {}))
                for _ in range(12):  # enough turns of the event loop for several polls
                    await asyncio.sleep(0)
                if task.done():
                    return task.result()
            task.cancel()
            return None
