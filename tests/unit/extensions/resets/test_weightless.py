"""What the supervisor tells the helper about servers with weight 0."""

from __future__ import annotations

import asyncio
import json
from unittest.mock import AsyncMock, Mock

import pytest

from pyvrrp.core.lvs.serving import DOUBTED, UNPROVEN
from pyvrrp.extensions.resets.settings import pool_settings
from pyvrrp.extensions.resets.weightless import WeightlessServers
from tests.unit.config.helpers.files import loaded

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


@pytest.mark.parametrize(
    ("method", "entry", "ports"),
    [("DR", "192.0.2.10 443", {80, 443}), ("TUN", "fwmark 7", {0, 80}), ("NAT", "192.0.2.10 443", {80})],
)
async def test_the_servers_of_a_group_have_the_ports_that_ipvs_has(method: str, entry: str, ports: set[int]) -> None:
    text = f"virtual_server_group web {{\n192.0.2.10 80\n{entry}\n}}\nvirtual_server group web {{\nprotocol TCP\n"
    text += f"lb_kind {method}\nsorry_server 10.0.0.9 80\nreal_server 10.0.0.1 80 {{\n}}\n}}\n"
    config = loaded(text).config
    report = json.dumps({"virtual_servers": [["TCP web", "10.0.0.1:80", "0"]]})
    servers = WeightlessServers(Mock(runs_checks=True, read_snapshot=AsyncMock(return_value=report)), Mock())
    servers.configure(config)
    servers.read()
    await asyncio.sleep(0)
    assert set(servers.read() or ()) == {f"10.0.0.1:{port}" for port in ports}
    assert set(pool_settings(config).sorry_servers) == {("10.0.0.9", port) for port in ports}


def test_without_the_worker_no_server_is_withheld() -> None:
    assert WeightlessServers(Mock(runs_checks=False), Mock()).read() is None
