"""Paths, states and signals of the objects on D-Bus. tests/topology/observe/test_dbus.py has a real bus."""

from __future__ import annotations

import asyncio
from dataclasses import replace
from pathlib import Path
from unittest.mock import AsyncMock, Mock

import pytest

from pyvrrp.core.vrrp.snapshot import InstanceSnapshot
from pyvrrp.exporters import dbus
from pyvrrp.exporters.dbus import (
    Actions,
    DbusService,
    InstanceObject,
    instance_path,
    root_path,
)
from pyvrrp.model.config import Config
from tests.garbage import leaves_no_garbage
from tests.unit.daemon.helpers.samples import VRRP_INSTANCE
from tests.unit.observe.helpers.example_status import MASTER
from tests.waiting import eventually


def after_changes(*states: str) -> InstanceSnapshot:
    transitions = tuple(replace(MASTER.transitions[0], at=at, new=state) for at, state in enumerate(states))
    return replace(MASTER, state=states[-1], transitions=transitions)


@pytest.fixture
def signals(monkeypatch: pytest.MonkeyPatch) -> list[int]:
    """The states that were signalled."""
    seen: list[int] = []
    monkeypatch.setattr(InstanceObject, "status_changed", lambda one: seen.append(one.state[0]))
    return seen


def test_paths() -> None:
    assert root_path(None, None) == "/org/keepalived/Vrrp1"
    assert root_path("blue-1", "a.b") == "/org/keepalived/Vrrp1/blue_1/a_b"
    family = VRRP_INSTANCE.family
    place = f"{VRRP_INSTANCE.virtual_router_id}/IPv{family}"
    assert instance_path("", replace(VRRP_INSTANCE, interface="eth0.1"), "none") == f"/Instance/eth0_1/{place}"
    assert instance_path("", replace(VRRP_INSTANCE, interface=""), "no-one") == f"/Instance/no_one/{place}"


def test_each_change_is_signalled_once(signals: list[int]) -> None:
    one = InstanceObject(VRRP_INSTANCE, Actions(None, None, None))  # type: ignore[arg-type]
    one.begin(after_changes("BACKUP"))
    for states in (("BACKUP",), ("BACKUP", "MASTER", "FAULT"), ("BACKUP", "MASTER", "FAULT", "BACKUP")):
        one.follow(after_changes(*states))
    assert signals == [2, 3, 1]
    assert one.state == [1, "Backup"]


async def test_the_service_tries_again_after_an_unexpected_error(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(dbus, "_RETRY_SECONDS", 0)
    service = DbusService(Mock(), None, Mock(), Mock(), Mock())
    serve = AsyncMock(side_effect=[ZeroDivisionError, asyncio.CancelledError])
    monkeypatch.setattr(service, "_serve", serve)
    with pytest.raises(asyncio.CancelledError):
        await service._run("org.example.vrrp")
    assert serve.call_count == 2


async def test_a_failed_connection_leaves_no_reference_cycle(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """A reload would freeze that garbage, and the main process would grow."""
    monkeypatch.setenv("DBUS_SYSTEM_BUS_ADDRESS", f"unix:path={tmp_path}/missing")
    log = Mock()
    service = DbusService(log, None, Mock(), Mock(), Mock())
    service.configure(Config())
    with leaves_no_garbage():
        attempts = asyncio.create_task(service._run("org.example.vrrp"))
        await eventually(lambda: log.called)
    attempts.cancel()
    assert "cannot connect to the system bus" in log.call_args.args[1]
