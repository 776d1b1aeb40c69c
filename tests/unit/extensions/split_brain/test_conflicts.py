"""Other machines with the addresses of a MASTER: when the daemon searches for them, and when it logs them."""

from __future__ import annotations

import asyncio
import threading
from collections.abc import Collection
from dataclasses import replace
from ipaddress import ip_address
from unittest.mock import AsyncMock, Mock

import pytest

from pyvrrp.extensions.split_brain.conflicts import FIRST_SCAN_SECONDS, RESOLVED_AFTER_SECONDS, Conflicts
from pyvrrp.extensions.split_brain.neighborhood import Pacing
from pyvrrp.model.arp_limits import ArpLimits
from pyvrrp.time_units import SECOND
from tests.unit.observe.helpers.example_status import MASTER


def test_a_machine_that_comes_and_goes_is_logged_once(monkeypatch: pytest.MonkeyPatch) -> None:
    clock, log, history = Mock(), Mock(), Mock()
    monkeypatch.setattr("pyvrrp.extensions.split_brain.conflicts.time", clock)
    conflicts = Conflicts(Mock(), history, log, Mock())

    def lines(now: float, found: dict[str, str], masters: str = "V") -> list[str]:
        log.reset_mock()
        clock.monotonic.return_value = now
        conflicts._note(found, masters)
        assert {conflict.text for conflict in conflicts.reports.get("conflicts", ())} == set(found.values())  # type: ignore[attr-defined]
        return [call.args[1] for call in log.call_args_list]

    other = {"V": "another machine"}
    assert lines(0, other) == ["(V) another machine"]
    for now in range(10, 100, 20):
        assert lines(now, {}) == lines(now + 10, other) == []
    assert lines(101 + RESOLVED_AFTER_SECONDS, {}) == ["(V) no other machine has the virtual addresses any more"]
    assert lines(110 + RESOLVED_AFTER_SECONDS, other) == ["(V) another machine"]
    assert lines(120 + RESOLVED_AFTER_SECONDS, {}, masters="") == [], "the other machine has the addresses now"
    assert lines(130 + RESOLVED_AFTER_SECONDS, other) == ["(V) another machine"]
    assert history.note.call_count == 4


A, B = "192.0.2.10", "fd00::10"


class ScannedMaster:
    """A master whose searches find what the test says."""

    def __init__(self) -> None:
        self.instance = replace(MASTER, name="V", source_address="192.0.2.1", second_master_address=None)
        self.workers = Mock(
            instances=lambda: [self.instance], read_instances=AsyncMock(side_effect=lambda: [self.instance])
        )
        self.conflicts = Conflicts(self.workers, Mock(), Mock(), Mock())
        self.conflicts._schedule_scan = Mock()
        self.conflicts._is_quiet = AsyncMock(return_value=False)

    async def scan(self, *taken: str, unasked: Collection[str] = ()) -> list[set[str]]:
        """Return the addresses in each order to announce."""
        self.conflicts._search = AsyncMock(return_value=[("V", False, "a conflict", list(taken))] if taken else [])
        self.conflicts._unasked = set(unasked)
        self.workers.send.reset_mock()
        await self.conflicts._scan()
        return [set(call.args[0].after_conflict) for call in self.workers.send.call_args_list]


async def test_each_vip_is_announced_once_after_its_conflict() -> None:
    master = ScannedMaster()
    assert await master.scan() == []
    assert await master.scan(A, B) == await master.scan(A, B) == []
    assert await master.scan(B) == [{A}]
    assert await master.scan(B) == []
    assert await master.scan() == [{B}]
    assert await master.scan() == []


async def test_a_conflict_does_not_end_because_the_search_had_no_time() -> None:
    master = ScannedMaster()
    await master.scan(A, B)
    assert await master.scan(A, unasked=[B]) == []
    assert await master.scan() == [{A, B}]


async def test_a_conflict_does_not_end_because_the_worker_sees_the_other_master() -> None:
    master = ScannedMaster()
    await master.scan(A)
    master.instance = replace(master.instance, second_master_address="192.0.2.2")
    assert await master.scan(A) == []
    assert not master.conflicts.reports
    assert await master.scan() == [{A}]


async def test_a_conflict_is_forgotten_when_the_instance_is_no_longer_master() -> None:
    master = ScannedMaster()
    await master.scan(A)
    instance, master.instance = master.instance, replace(master.instance, state="BACKUP")
    assert await master.scan() == []
    master.instance = instance
    assert await master.scan() == []


async def test_the_event_loop_continues_while_a_search_waits_for_the_network_lock(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    lock_is_free, is_quiet = threading.Event(), AsyncMock(return_value=True)

    def list_devices(_: object) -> dict[str, object]:
        assert lock_is_free.wait(10), "the event loop has not run"
        return {}

    monkeypatch.setattr("pyvrrp.kernel.devices.vmacs.LinuxVmacs.dump", list_devices)
    monkeypatch.setattr("pyvrrp.reachability.quiet_network.is_quiet", is_quiet)
    master = ScannedMaster()
    del master.conflicts._is_quiet
    asyncio.get_running_loop().call_soon(lock_is_free.set)
    assert await master.scan() == []
    is_quiet.assert_awaited_once()
    master.conflicts._search.assert_not_awaited()


def test_daemons_that_take_over_together_do_not_search_together(monkeypatch: pytest.MonkeyPatch) -> None:
    starts: list[float] = []
    monkeypatch.setattr(Conflicts, "_schedule_scan", lambda _, seconds: starts.append(seconds))
    for _ in range(250):
        Conflicts(Mock(), Mock(), Mock(), Mock()).status_changed()
    assert FIRST_SCAN_SECONDS <= min(starts) < max(starts) <= 25
    running = [sum(start <= other < start + 2.5 for other in starts) for start in starts]
    assert max(running) < 100, "a search takes 2.5 s, so 42 run together on average"


def test_searches_without_enough_time_reach_all_addresses_and_keep_the_conflict() -> None:
    places = [("eth0", ip_address(f"192.0.2.{number}")) for number in range(7)]
    pacing, searches = Pacing(ArpLimits(intervals=[SECOND, 0])), []
    for _ in range(4):
        questions = pacing.in_order(places)
        asked, unasked = questions[:3], questions[3:]
        answers = [place for place in asked if place == places[4]]
        pacing.prepare_next(questions, Mock(answers=answers, unasked=unasked))
        searches.append([places.index(place) for place in asked])
    assert searches == [[0, 1, 2], [3, 4, 5], [4, 6, 0], [4, 1, 2]]
