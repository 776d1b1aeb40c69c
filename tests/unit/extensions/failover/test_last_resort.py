"""When a director in maintenance hands the VIPs over again. The clock is simulated."""

from __future__ import annotations

from dataclasses import replace
from typing import Any
from unittest.mock import AsyncMock, Mock

import pytest

from pyvrrp.extensions.failover import command as failover
from pyvrrp.extensions.failover import last_resort as failover_return
from pyvrrp.extensions.failover.drain_timeout.groups import all_groups
from pyvrrp.extensions.failover.last_resort import Backup, LastResort, Schedule, ready_backups
from pyvrrp.model.vrrp import Failover
from pyvrrp.observe.control import BadRequestError
from pyvrrp.observe.summary import summarize
from pyvrrp.supervision.reload.overrides import apply_failover
from pyvrrp.time_units import SECOND
from tests.unit.extensions.failover.drain_timeout.helpers.supervisor import (
    BACKUP,
    DRAIN,
    FAILED,
    MASTER,
    SlowDaemon,
    config,
    states,
)
from tests.unit.observe.helpers.example_status import OTHER, READY
from tests.unit.observe.helpers.samples import of

PEER = Backup(OTHER.address, 0)


@pytest.mark.parametrize(
    ("theirs", "is_ready"),
    [
        ({}, True),
        ({"priority": 1, "is_last_resort": False}, True),
        ({"priority": 1, "is_last_resort": True}, False),  # maintenance, or a failover test
        ({"problem": "it stops"}, False),
        ({"failed_trackers": FAILED}, False),
        ({"state": "MASTER"}, False),
        ({"addresses": ("192.0.2.99",)}, False),
    ],
)
def test_which_director_gets_the_vips(theirs: dict[str, Any], is_ready: bool) -> None:
    other = replace(OTHER, instances=(replace(READY, **theirs),))
    assert bool(ready_backups(all_groups(config(0)), {"a": MASTER}, [other])) is is_ready


def test_a_backup_hands_nothing_over() -> None:
    assert not ready_backups(all_groups(config(0)), {"a": BACKUP}, [OTHER])


def test_the_backup_must_serve_the_whole_sync_group() -> None:
    seen = states(MASTER, addresses=(replace(MASTER.addresses[0], address="192.0.2.11/24"),))
    assert not ready_backups(all_groups(config(0, 0, group="ab")), seen, [OTHER])


def delay(schedule: Schedule, start: int, backup: Backup = PEER, *, is_failing: bool = False) -> int | None:
    """The seconds until the handover, if this director has become master at the second `start`."""
    facts = {"master_since": start * SECOND, "is_failing": is_failing}
    return next((n for n in range(200) if schedule.is_due((start + n) * SECOND, backup, **facts)), None)


def test_a_failing_master_hands_over_earlier() -> None:
    assert delay(Schedule(), 0, is_failing=True) == 1


def test_the_delay_begins_again_when_the_backup_was_not_ready() -> None:
    schedule = Schedule()
    for second, backup in enumerate((PEER, None)):
        assert not schedule.is_due(second * SECOND, backup, master_since=0, is_failing=False)
    assert delay(schedule, 60) == 4


def test_each_return_gets_one_attempt() -> None:
    schedule = Schedule()
    schedule.handed_over(0, PEER, has_failed=True)
    assert delay(schedule, 1) is None
    assert delay(schedule, 300, PEER._replace(since=300 * SECOND)) == 4


def test_a_backup_that_fails_after_each_takeover_causes_a_backoff() -> None:
    schedule, delays = Schedule(), []
    for number, lasted in enumerate((2, 2, 2, 2, 60)):
        schedule.handed_over(1000 * number * SECOND, PEER, has_failed=False)
        delays.append(delay(schedule, 1000 * number + lasted))
    assert delays == [4, 4, 120, 120, 4]


@pytest.mark.parametrize(
    ("case", "expected"),
    [
        ("usual", ["drain", Failover.OFF, Failover.ON]),
        ("no timeout", [Failover.OFF, Failover.ON]),
        ("drain refused", ["drain", Failover.OFF, Failover.ON]),
        ("drain requested", [Failover.OFF, Failover.ON]),
        ("resumed meanwhile", ["drain", "abort"]),
        ("no takeover", ["drain", Failover.OFF, Failover.ON, "abort"]),
        ("failover test", []),
        ("restart", []),
    ],
)
async def test_the_steps_of_the_handover(case: str, expected: list[object], monkeypatch: pytest.MonkeyPatch) -> None:
    """The backup never stays master, so there is one attempt."""
    daemon, steps = SlowDaemon(MASTER, 0 if case == "no timeout" else 60, 0, 0), []
    running, link = daemon.mock.running, daemon.mock.services.link

    async def hand_over(*arguments: object, force: bool) -> Mock:
        steps.append("drain")
        if case == "drain refused":
            raise BadRequestError("the path test failed")
        if case == "resumed meanwhile":
            running.config = config(60)
        return Mock(moved_at=SECOND if case == "usual" else None)

    monkeypatch.setattr(failover_return, "monotonic", lambda: daemon.second * SECOND)
    monkeypatch.setattr(failover_return, "_POLL_SECONDS", 0)
    monkeypatch.setattr(failover, "wait_for_master", AsyncMock())
    held = running.config = apply_failover(running.config, {"a": "on"})
    running.test = Mock() if case == "failover test" else None
    running.reapply.side_effect = lambda: steps.append(running.drain_flags.apply(held).vrrp_instances[0].failover)
    link.drains.hand_over = hand_over
    link.drains.abort = lambda drain, reason: steps.append("abort")
    link.drains.snapshots = [replace(DRAIN, began=None)] if case == "drain requested" else []
    await daemon.run(LastResort(daemon.mock, link, lambda: case == "restart").run(), 20)
    assert steps == expected


def test_show_names_the_command_without_keep_connections() -> None:
    sentences = summarize(of(replace(MASTER, failover="on", sync_group="both"), connections=None))
    assert sentences[1].text.endswith("is back and does not take over, run: pyvrrp failover both.")
