"""Pauses of repeated work depend on its CPU time, so a stall does not lengthen them."""

from __future__ import annotations

import asyncio
import subprocess
import sys
import time
from collections.abc import Callable
from unittest.mock import AsyncMock, Mock

import pytest

from pyvrrp.exporters.snmp import agent
from pyvrrp.exporters.web.program import Service
from pyvrrp.extensions.peers.pair import Pair
from pyvrrp.kernel.process.throttle import CpuTimer, Throttle
from pyvrrp.observe.control import METRICS, ControlError, status_line
from tests.unit.observe.helpers.example_status import EXAMPLE_STATUS

BUSY = "import time\ninput()\nend = time.process_time() + 0.2\nwhile time.process_time() < end: pass\nprint()\ninput()"


@pytest.fixture
def stall(monkeypatch: pytest.MonkeyPatch) -> Callable[[], None]:
    """A function that advances the monotonic clock by a minute."""
    real, offset = time.monotonic, [0.0]
    monkeypatch.setattr(time, "monotonic", lambda: real() + offset[0])

    def advance() -> None:
        offset[0] += 60

    return advance


@pytest.mark.parametrize(("cpu_seconds", "pause"), [(0, 1), (0.5, 5), (100, 15)])
def test_a_pause_has_both_limits(cpu_seconds: float, pause: float) -> None:
    assert Throttle(factor=10, minimum=1, maximum=15).pause(cpu_seconds) == pause


@pytest.mark.slow
def test_the_work_of_another_process_counts_until_it_has_ended() -> None:
    with subprocess.Popen([sys.executable, "-uISc", BUSY], stdin=subprocess.PIPE, stdout=subprocess.PIPE) as child:
        timer = CpuTimer([child.pid])
        child.stdin.write(b"\n")
        child.stdin.flush()
        child.stdout.readline()
        with_child = timer.seconds()
        child.communicate(b"\n")
    assert with_child >= 0.2
    assert 0 <= timer.seconds() < with_child


async def test_metrics_are_not_cached_longer_after_a_stall(stall: Callable[[], None]) -> None:
    def answer(part: str) -> None:
        stall()
        asyncio.get_running_loop().call_soon(service.received, status_line(EXAMPLE_STATUS))

    service = Service(answer)
    assert (await service._read("/metrics", METRICS))._max_age < 15


async def test_snmp_does_not_wait_longer_after_a_stall(
    stall: Callable[[], None], monkeypatch: pytest.MonkeyPatch
) -> None:
    def read_status(path: str, timeout: float) -> None:
        stall()
        raise ControlError

    monkeypatch.setattr(agent, "read_status", read_status)
    snmp = agent.Agent()
    snmp._settings = Mock()
    await snmp._read()
    assert snmp._interval < 30


async def test_other_directors_do_not_wait_longer_after_a_stall(stall: Callable[[], None]) -> None:
    pair = Pair(Mock(), Mock(), Mock(), Mock())
    pair._due = {AsyncMock(side_effect=stall)}
    await pair._run()
    assert pair._throttled_until - time.monotonic() < 20
