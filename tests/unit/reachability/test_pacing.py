"""When a question gets its turn. The clock is simulated, and the tests supply the frames."""

from __future__ import annotations

import asyncio
from dataclasses import replace
from ipaddress import IPv4Address, IPv6Address
from unittest.mock import Mock

import pytest

from pyvrrp.model.arp_limits import NO_LIMITS, ArpLimits
from pyvrrp.reachability import pacing
from pyvrrp.reachability.pacing import ASKING_SECONDS, ArpPace
from pyvrrp.reachability.turns import Turns
from pyvrrp.time_units import SECOND
from pyvrrp.wire import neighbors

MAC = bytes.fromhex("020000000002")
VIP, VIP_6, STRANGER = IPv4Address("192.0.2.10"), IPv6Address("fd00::10"), IPv4Address("192.0.2.77")
INSTANCES = {str(VIP): "web", str(VIP_6): "web", "192.0.2.11": "web", "192.0.2.12": "mail"}
LIMITS = ArpLimits(intervals=[SECOND, SECOND], parents={"vrrp.5": "eth0"}, vips=INSTANCES)
ANNOUNCEMENT = neighbors.encode_arp(neighbors.gratuitous(MAC, VIP))


@pytest.fixture(autouse=True)
def clock(monkeypatch: pytest.MonkeyPatch) -> Mock:
    made = Mock(now=0.0)
    made.monotonic = lambda: made.now
    monkeypatch.setattr(pacing, "time", made)
    monkeypatch.setattr("pyvrrp.reachability.turns.time", made)
    monkeypatch.setattr(pacing, "_listen", lambda: None)
    return made


def turns(pace: ArpPace, clock: Mock, device: str = "eth0", version: int = 4, packets: int = 1) -> list[int]:
    """The seconds in which it gets a turn, of the next eight."""
    found = []
    for _ in range(8):
        clock.now += 1
        if not pace.take_turn(device, version, packets):
            found.append(clock.now)
    return found


def test_without_a_limit_nothing_waits() -> None:
    pace = ArpPace(NO_LIMITS)
    assert [pace.take_turn("eth0", 4) for _ in range(3)] == [0, 0, 0]


def test_questions_use_half_of_the_limit(clock: Mock) -> None:
    assert turns(ArpPace(LIMITS), clock) == [2, 4, 6, 8]


def test_a_turn_covers_the_repeats_of_the_kernel(clock: Mock) -> None:
    assert turns(ArpPace(LIMITS), clock, packets=3) == [2, 8]


@pytest.mark.parametrize(
    ("frame", "is_own", "version", "counts"),
    [
        (ANNOUNCEMENT, True, 4, True),
        (ANNOUNCEMENT, False, 4, True),
        (neighbors.question(MAC, VIP), False, 4, True),
        (neighbors.question(MAC, STRANGER), True, 4, True),
        (neighbors.question(MAC, STRANGER), False, 4, False),
        (ANNOUNCEMENT, True, 6, False),
        (neighbors.unsolicited(MAC, VIP_6, router=False), False, 6, True),
        (neighbors.question(MAC, VIP_6), False, 6, True),
        (ANNOUNCEMENT[:20], False, 4, False),
    ],
)
def test_packets_of_both_directors_count(clock: Mock, frame: bytes, is_own: bool, version: int, counts: bool) -> None:
    pace = ArpPace(LIMITS)
    clock.now = 10
    pace.note("eth0", frame, is_own=is_own)
    assert turns(pace, clock, version=version)[0] == (12 if counts else 11)


@pytest.mark.parametrize(("device", "is_shared"), [("vrrp.5", True), ("eth1", True), ("eth2", False)])
def test_a_vmac_and_a_group_share_the_limit(clock: Mock, device: str, is_shared: bool) -> None:
    pace = ArpPace(replace(LIMITS, group_intervals=[[SECOND, 0]], groups={"eth0": 0, "eth1": 0}))
    clock.now = 10
    assert not pace.take_turn("eth0", 4)
    assert bool(pace.take_turn(device, 4)) == is_shared


def test_only_an_announcement_of_another_machine_names_the_owner() -> None:
    pace = ArpPace(LIMITS)
    pace.note("eth0", ANNOUNCEMENT, is_own=True)
    pace.note("eth0", neighbors.question(MAC, STRANGER, VIP), is_own=False)
    assert pace.announcer("eth0", VIP) is None
    pace.note("eth0", ANNOUNCEMENT, is_own=False)
    assert pace.announcer("vrrp.5", VIP) == MAC


def test_an_announcement_names_the_owner_of_the_whole_instance() -> None:
    pace = ArpPace(LIMITS)
    pace.note("eth0", ANNOUNCEMENT, is_own=False)
    assert pace.announcer("eth0", IPv4Address("192.0.2.11")) == MAC
    assert pace.announcer("eth0", IPv4Address("192.0.2.12")) is None
    assert pace.announcer("eth1", IPv4Address("192.0.2.11")) is None


@pytest.mark.parametrize("lateness", [0, 0.02, 0.5])
async def test_a_busy_machine_does_not_wait_longer_for_a_turn(
    clock: Mock, monkeypatch: pytest.MonkeyPatch, lateness: float
) -> None:
    """Meanwhile, a failover test keeps the VIPs on the other director."""
    waiting = Turns(LIMITS)

    async def sleep_during_announcements(seconds: float) -> None:
        clock.now += seconds + lateness
        waiting.pace.note("eth0", ANNOUNCEMENT, is_own=False)

    monkeypatch.setattr("asyncio.sleep", sleep_during_announcements)
    assert not await waiting.wait("eth0", VIP)
    assert clock.now == pytest.approx(ASKING_SECONDS, abs=lateness + 0.02)


async def test_a_retry_goes_first_and_has_its_own_time(clock: Mock, monkeypatch: pytest.MonkeyPatch) -> None:
    waiting, order, real_sleep = Turns(LIMITS), [], asyncio.sleep

    async def sleep(seconds: float) -> None:
        clock.now += seconds
        await real_sleep(0)

    async def ask(name: str, attempts: int) -> None:
        for attempt in range(attempts):
            if not await waiting.wait("eth0", VIP, attempt=attempt):
                return
            order.append(name)

    monkeypatch.setattr("asyncio.sleep", sleep)
    await asyncio.gather(ask("silent", 3), ask("other", 1))
    assert order == ["silent"] * 3
    assert clock.now > ASKING_SECONDS
