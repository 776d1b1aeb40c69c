"""Which routes are compared with the kernel after a change of this machine's networks."""

from __future__ import annotations

import asyncio
import os
from collections.abc import Iterable
from contextlib import closing
from ipaddress import ip_address, ip_interface

import pytest

from pyvrrp.kernel.process.throttle import Throttle
from pyvrrp.kernel.routes.networks import NetworkChange
from pyvrrp.model.routing import Route
from pyvrrp.net import Address
from pyvrrp.workers.vrrp import network_watch
from tests.waiting import WITHIN

PLAIN = Route(destination=ip_interface("10.1.0.0/16"), via=ip_address("192.0.2.7"))
WITH_SOURCE = Route(destination=ip_interface("10.2.0.0/16"), via=ip_address("192.0.2.8"), src=ip_address("192.0.2.1"))
DIRECT = Route(destination=ip_interface("10.3.0.0/16"), dev="eth1")
ALL = {PLAIN, WITH_SOURCE, DIRECT}
NETWORK_ADDED = NetworkChange(ip_interface("192.0.2.0/24"), is_added=True, is_local=False, device=None)
NETWORK_REMOVED = NETWORK_ADDED._replace(is_added=False)
SOURCE_REMOVED = NetworkChange(ip_interface("192.0.2.1/32"), is_added=False, is_local=True, device="eth1")


class FakeMonitor:
    """Is readable once."""

    def __init__(self, changes: list[NetworkChange], is_lost: bool) -> None:
        self._result = changes, is_lost
        self._descriptor = os.eventfd(1)

    def look_for(self, gateways: Iterable[Address]) -> None:
        self.gateways = set(gateways)

    def fileno(self) -> int:
        return self._descriptor

    def close(self) -> None:
        os.close(self._descriptor)

    def read(self) -> tuple[list[NetworkChange], bool]:
        os.eventfd_read(self._descriptor)
        return self._result


@pytest.mark.parametrize(
    ("changes", "is_lost", "compared", "retried"),
    [
        pytest.param([NETWORK_ADDED], False, {PLAIN, WITH_SOURCE}, {PLAIN, WITH_SOURCE}, id="network added"),
        pytest.param([NETWORK_REMOVED], False, {PLAIN, WITH_SOURCE}, set(), id="network removed"),
        pytest.param([NETWORK_REMOVED, SOURCE_REMOVED], False, {PLAIN, DIRECT}, set(), id="source removed"),
        pytest.param([], True, ALL, ALL, id="messages lost"),
        pytest.param([SOURCE_REMOVED], True, ALL, ALL, id="a lost message may have added the source again"),
    ],
)
async def test_affected_routes(
    monkeypatch: pytest.MonkeyPatch,
    changes: list[NetworkChange],
    is_lost: bool,
    compared: set[Route],
    retried: set[Route],
) -> None:
    monitor, report = FakeMonitor(changes, is_lost), asyncio.get_running_loop().create_future()
    monkeypatch.setattr(network_watch, "NetworkMonitor", lambda: monitor)
    monkeypatch.setattr(network_watch, "_THROTTLE", Throttle(factor=1, minimum=0, maximum=0))
    with closing(network_watch.NetworkWatch(lambda *routes: report.set_result(routes), lambda: False)) as watch:
        watch.configure(list(ALL))
        async with asyncio.timeout(WITHIN):
            affected, reachable = await report
    assert monitor.gateways == {PLAIN.via, WITH_SOURCE.via}
    assert affected == compared
    assert reachable == retried
