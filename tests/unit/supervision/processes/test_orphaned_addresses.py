"""Which addresses the supervisor removes after a crash of the VRRP worker."""

from __future__ import annotations

import asyncio
from unittest.mock import Mock

from pyvrrp.kernel.timer import monotonic
from pyvrrp.model.config import Config
from pyvrrp.supervision.processes.orphaned_addresses import OrphanedAddresses
from tests.conformance.helpers.play import instance, us, vip
from tests.waiting import eventually


async def test_static_addresses_and_those_of_a_slower_instance_stay() -> None:
    """No other director takes them over yet, so nobody would have them."""
    exclusive, shared, static = (vip(f"192.0.2.{number}/24") for number in (100, 101, 102))
    fast = instance("fast", version=3, advert_int=us(0.01), virtual_ipaddress=(exclusive, shared, static))
    slow = instance("slow", virtual_router_id=52, advert_int=us(255), virtual_ipaddress=(shared,))
    config = Config(vrrp_instances=(fast, slow), static_ipaddress=(static,))
    cleanup, released = Mock(), list[str]()
    orphans = OrphanedAddresses(cleanup, released.extend)
    orphans.worker_died(asyncio.get_running_loop(), monotonic(), (config,), None)
    await eventually(lambda: released)
    orphans.worker_ready()
    assert released == ["fast"]
    assert [address for call in cleanup.remove_resources.mock_calls for address in call.args[0]] == [exclusive]
