"""What the supervisor tells the helper about servers with weight 0."""

from __future__ import annotations

import asyncio
import json
from unittest.mock import AsyncMock, Mock

from pyvrrp.core.lvs.serving import DOUBTED, UNPROVEN
from pyvrrp.extensions.resets.weightless import WeightlessServers

POOL = [
    "TCP 192.0.2.10:80",
    "10.0.0.1:80 10.0.0.2:80 10.0.0.3:80 10.0.0.4:80",
    "0 1 1 1",
    "10.0.0.2:80",
    f"{UNPROVEN}10.0.0.3:80",
    f"{DOUBTED}10.0.0.4:80",
]


async def test_it_asks_once_after_each_change_of_the_worker() -> None:
    """The last check of the third server has failed, and the fourth one is withheld. Both are up."""
    workers, changed = Mock(runs_checks=True), Mock()
    workers.snapshot.return_value = b"first"
    workers.read_snapshot = AsyncMock(
        side_effect=[None, json.dumps({"virtual_servers": [POOL]}), '{"virtual_servers": []}']
    )
    servers = WeightlessServers(workers, changed)

    async def read() -> tuple[str, ...] | None:
        names = servers.read()
        await asyncio.sleep(0)
        return names

    assert [await read() for _ in range(4)] == [(), (), *[("10.0.0.1:80", "10.0.0.2:80")] * 2]
    assert (workers.read_snapshot.call_count, changed.call_count) == (2, 1)
    workers.snapshot.return_value = b"second"
    await read()
    assert await read() == ()


def test_without_the_worker_no_server_is_withheld() -> None:
    assert WeightlessServers(Mock(runs_checks=False), Mock()).read() is None
