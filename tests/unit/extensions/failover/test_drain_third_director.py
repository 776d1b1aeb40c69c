"""What a drain decides if there is a third director. The clock is simulated."""

from __future__ import annotations

import json
from dataclasses import replace
from types import ModuleType
from typing import Any
from unittest.mock import Mock

import pytest

from pyvrrp.extensions.failover import drain_command as failover_drain
from pyvrrp.extensions.failover_test import testing as failover_tests
from pyvrrp.extensions.keep_connections import follower
from pyvrrp.observe.control import BadRequestError
from pyvrrp.observe.others import ClosedPort
from pyvrrp.observe.status import ConnectionsSnapshot
from pyvrrp.time_units import SECOND
from tests.unit.extensions.failover.drain_timeout.helpers.supervisor import DRAIN, FAILED, MASTER, SlowDaemon
from tests.unit.observe.helpers.example_status import OTHER, READY

THIRD = "192.0.2.3"
CLOSED = ClosedPort(instance="a", address="192.0.2.10", protocol="tcp", port=80, program="nginx", master=OTHER.address)


@pytest.mark.parametrize("was_master", [True, False])
def test_a_master_expects_a_director_for_15_seconds(was_master: bool, monkeypatch: pytest.MonkeyPatch) -> None:
    """A former backup knows the third director only through the former master."""
    pair = Mock(listeners={}, others=[] if was_master else [OTHER, replace(OTHER, address=THIRD)])
    monkeypatch.setattr(follower, "Pair", lambda *_: pair)
    link = follower.ConnectionsProcess(Mock(), Mock(), Mock())

    def expects(second: int, *directors: str, is_master: bool = True) -> bool:
        monkeypatch.setattr(follower, "monotonic", lambda: second * SECOND)
        link._is_master = is_master
        link.reported(
            ConnectionsSnapshot(instance="a", copied=0, sent=is_master, directors=directors, at=0, problem="")
        )
        return link.expects_director(second * SECOND)

    assert not expects(0, OTHER.address, *[THIRD] * was_master, is_master=was_master)
    assert expects(1, OTHER.address)
    pair.others = [OTHER, replace(OTHER, address=THIRD, is_there=False)]
    assert expects(15, OTHER.address)
    assert not expects(16, OTHER.address)


def test_a_master_expects_a_director_that_has_just_introduced_itself() -> None:
    """`pyvrrp show` may already say that it would take over."""
    link = follower.ConnectionsProcess(Mock(), Mock(), Mock())
    link._is_master = True
    link._received(follower.HEARD, json.dumps((THIRD, follower.DIRECTOR, "{}")))
    assert link.expects_director(follower.monotonic())


@pytest.mark.parametrize("returns_at", [2, 99])
@pytest.mark.parametrize("cause", ["stop", "command", "preemption"])
async def test_who_waits_for_a_director_that_restarts(cause: str, returns_at: int) -> None:
    daemon = SlowDaemon(MASTER, 60, 99, 0)
    daemon.link_changes = {second: {"expects_director.return_value": not second} for second in (0, returns_at)}
    instances = daemon.mock.running.config.vrrp_instances
    if cause == "stop":
        work = daemon.prepare_stop()
    else:
        work = failover_drain.connected_drains(daemon.mock, instances, wait_for_all=cause == "command")
    assert await daemon.run(work, 99)
    assert daemon.second == (0 if cause == "preemption" else min(returns_at, 4))


@pytest.mark.parametrize("command", [failover_drain, failover_tests], ids=["drain", "test"])
async def test_each_command_waits_for_a_director_that_restarts(
    command: ModuleType, monkeypatch: pytest.MonkeyPatch
) -> None:
    daemon = SlowDaemon(MASTER, 60, 99, 0)
    daemon.link_changes[0] = {"expects_director.return_value": True}
    daemon.link_changes[2] = {"expects_director.return_value": False}
    next_step = Mock(side_effect=BadRequestError("the wait is over"))
    daemon.mock.services.link.drains.hand_over = next_step
    monkeypatch.setattr(failover_drain, "check_way_back", next_step)
    with pytest.raises(BadRequestError, match="the wait is over"):
        await daemon.run(command.run(daemon.mock, {"name": "a", "drain": 60 * SECOND, "allow-database": True}), 99)
    assert daemon.second == 2


@pytest.mark.slow
@pytest.mark.parametrize(
    ("change", "ends_at", "reason", "drains"),
    [
        ({"drains.broken_by_handover.return_value": []}, 20, "", True),
        ({}, 60, "drain_timeout is over", True),
        ({"missing_ports": [CLOSED]}, 20, "TCP port 80 of 192.0.2.10 is closed here", True),
        ({"missing_ports": [replace(CLOSED, master=THIRD)]}, 60, "drain_timeout is over", True),
        ({"state": replace(MASTER, trackers=FAILED)}, 20, "track_script web fails here", True),
        ({"state": replace(MASTER, state="FAULT")}, 20, "", False),
        ({"other_directors": [replace(OTHER, instances=(replace(READY, problem="it stops"),))]}, 20, "", False),
    ],
)
async def test_how_long_a_stop_waits_for_an_earlier_drain(
    change: dict[str, Any], ends_at: int, reason: str, drains: bool
) -> None:
    daemon, earlier = SlowDaemon(MASTER, 60, 99, 0), [DRAIN]
    link = daemon.mock.services.link
    link.state, link.drains.broken_by_handover.return_value = MASTER, earlier
    link.drain_snapshots = [replace(DRAIN, role="new master")]
    link.drains.abort.side_effect = lambda drain, _: earlier.remove(drain)
    daemon.mock.running.workers.instances = lambda: (link.state,)
    daemon.link_changes[20] = change
    assert bool(await daemon.run(daemon.prepare_stop(), 99)) is drains
    assert daemon.second == ends_at
    reasons = [call.args[1] for call in link.drains.abort.call_args_list]
    assert reasons == ([f"the stop waits no longer: {reason}"] if reason else [])
    assert daemon.mock.service_manager.extend_timeout.call_count > ends_at
