"""When `pyvrrp failover --test` must not begin, and what it concludes from the state of an instance."""

from __future__ import annotations

import asyncio
from dataclasses import replace
from typing import Any
from unittest.mock import AsyncMock, Mock

import pytest

from pyvrrp.config import load
from pyvrrp.extensions.failover_test import testing as failover_tests
from pyvrrp.observe.control import BadRequestError
from pyvrrp.observe.failover_report import MAX_TIMEOUT
from tests.unit.config.helpers.files import source
from tests.unit.observe.helpers.example_status import MASTER
from tests.unit.tools.diagnosis.helpers.hosts import web

HEALTHY = replace(MASTER, name="web")


@pytest.fixture
def daemon(monkeypatch: pytest.MonkeyPatch) -> Mock:
    monkeypatch.setattr(failover_tests, "FailoverTest", Mock(side_effect=BadRequestError("the test begins")))
    running = Mock(config=load(source(web())).config, test=None, overrides=Mock(values={}))
    running.workers.read_instances = AsyncMock(return_value=(HEALTHY,))
    return Mock(["running", "services"], running=running, services=Mock(["link"], link=None))


async def answer(daemon: Mock, **arguments: Any) -> str:
    with pytest.raises(BadRequestError) as raised:
        await failover_tests.run(daemon, {"name": "web", **arguments})
    return str(raised.value)


@pytest.mark.parametrize(
    ("change", "expected"),
    [
        ({}, "the test begins"),
        ({"name": "other"}, "does not answer"),
        ({"state": "BACKUP", "master_address": "192.0.2.2"}, "BACKUP here. Run the test on the master, 192.0.2.2"),
        ({"state": "FAULT"}, "web is FAULT here"),
        ({"second_master_address": "192.0.2.2"}, "192.0.2.2 is master of web too"),
        ({"gives_way": "the DHCP client failed"}, "could not take the addresses back"),
        ({"priority": 255, "master_address": MASTER.addresses[0].ip}, "which it would lose"),
        ({"priority": 255}, "the test begins"),
    ],
)
async def test_states(daemon: Mock, change: dict[str, Any], expected: str) -> None:
    daemon.running.workers.read_instances.return_value = (replace(HEALTHY, **change),)
    assert expected in await answer(daemon)


@pytest.mark.parametrize(
    ("arguments", "expected"),
    [
        ({"timeout": 0}, "the test begins"),
        ({"timeout": MAX_TIMEOUT}, "the test begins"),
        ({"timeout": MAX_TIMEOUT + 1}, "600 s at most"),
        ({"timeout": -1}, "600 s at most"),
        ({"drain": 0}, "the duration of a drain"),
        ({"ports": ["http"]}, "is not a port"),
        ({"ports": ["192.0.2.10:80"]}, "the test begins"),
        ({"ports": ["192.0.2.99:80"]}, "192.0.2.99 is not a virtual address of web"),
    ],
)
async def test_arguments(daemon: Mock, arguments: dict[str, Any], expected: str) -> None:
    assert expected in await answer(daemon, **arguments)


async def test_other_commands(daemon: Mock) -> None:
    daemon.running.overrides.values = {"failover": {"web": "on"}}
    assert "End it first: pyvrrp resume web" in await answer(daemon)
    daemon.running.test = Mock()
    assert "is still running" in await answer(daemon)


@pytest.mark.parametrize(
    ("state", "other_priority", "preempt", "stays"),
    [
        ("BACKUP", 99, True, False),
        ("BACKUP", 100, True, True),
        ("BACKUP", 99, False, True),
        ("FAULT", 99, True, True),
        ("MASTER", 100, False, False),
    ],
)
def test_whether_the_vips_stay_on_the_other_director(
    state: str, other_priority: int, preempt: bool, stays: bool
) -> None:
    instance = replace(HEALTHY, state=state, effective_priority=100, master_priority=other_priority, preempt=preempt)
    assert failover_tests._stays_backup(instance) is stays


async def test_a_test_is_announced_before_it_hands_over(daemon: Mock, monkeypatch: pytest.MonkeyPatch) -> None:
    """Otherwise the new master would reset the connections."""
    announced = []

    async def hand_over() -> int:
        return len(announced)

    monkeypatch.setattr(failover_tests, "FailoverTest", lambda *_, **__: Mock(task=asyncio.create_task(hand_over())))
    daemon.services.status_changed = lambda: announced.append(daemon.running.test)
    assert await failover_tests.run(daemon, {"name": "web"}) == 1
    assert announced == [daemon.running.test]
