"""When a director lets another one take over because its DHCP client does not work."""

from __future__ import annotations

from collections.abc import Iterator
from unittest.mock import patch

import pytest

from pyvrrp.core.vrrp.messages import DhcpClientChanged
from pyvrrp.extensions.dhcp.watchdog import Watchdog
from pyvrrp.kernel.devices.expiring_addresses import LIFETIME
from pyvrrp.model.vrrp import State
from tests.conformance.helpers.play import master, us


class TickingWatchdog:
    def __init__(self) -> None:
        self.reports: list[bool] = []
        self.watchdog = Watchdog(self.reports.append)

    def wait(self, seconds: int, *, works: bool) -> list[bool]:
        """The reports in this time."""
        self.reports.clear()
        for _ in range(seconds):
            if works:
                self.watchdog.reset()
            self.watchdog._tick()
        return self.reports


@pytest.fixture
def bed() -> Iterator[TickingWatchdog]:
    with patch("asyncio.get_running_loop"):
        yield TickingWatchdog()


def test_it_expires_before_the_address_and_recovers_slowly(bed: TickingWatchdog) -> None:
    assert bed.wait(100, works=True) == []
    assert bed.wait(4, works=False) == [], "a single crash is no reason"
    assert bed.wait(LIFETIME - 7, works=False)[-1:] == [True]
    assert bed.wait(100, works=True) == [True] * 29 + [False]


def test_a_process_that_never_starts(bed: TickingWatchdog) -> None:
    assert bed.wait(15, works=False) == [True]
    bed.watchdog.close()
    assert bed.reports == [True, False]


def test_a_director_alone_gives_up_once_and_gets_its_priority_back() -> None:
    d = master()
    (machine,) = d.router.machines
    priority = machine.instance.priority
    d.do(DhcpClientChanged(us(61), "V"))
    assert (machine.state, machine.instance.priority) == (State.BACKUP, 1)
    d.run(80)
    d.do(DhcpClientChanged(us(80), "V"))
    assert (machine.state, machine.instance.priority) == (State.MASTER, 1)
    d.do(DhcpClientChanged(us(80), None))
    assert (machine.state, machine.instance.priority) == (State.MASTER, priority)
