"""The causes that a failed step of a drain reports, its VMAC filter, and how long its child processes may take."""

from __future__ import annotations

import asyncio
import errno
import signal
import time
from ipaddress import ip_address
from unittest.mock import AsyncMock, MagicMock

import pytest

from pyvrrp.core.drain.machines import NewMaster, OldMaster, Phase, Terms
from pyvrrp.core.drain.messages import Result, Service
from pyvrrp.core.drain.rules import sample_table
from pyvrrp.extensions.director_drain import records
from pyvrrp.extensions.director_drain.network import Link, Network
from pyvrrp.kernel.errors import kernel_error
from pyvrrp.observe.control import BadRequestError
from pyvrrp.time_units import SECOND

TERMS = Terms(id="0" * 16, name="web", addresses=frozenset(), timeout=SECOND, duration=SECOND)


@pytest.mark.parametrize(
    ("error", "reason"),
    [
        (asyncio.CancelledError(), "the preparation was canceled"),
        (KeyError("eth0"), "pyvrrp had an unexpected error: KeyError('eth0')"),
    ],
)
def test_a_failed_step_names_its_error(error: BaseException, reason: str) -> None:
    drain = OldMaster(0, TERMS)
    with pytest.raises(type(error)), records.Records(MagicMock(), MagicMock()).aborting(drain):
        raise error
    assert drain.reason == reason


async def test_a_failed_renewal_logs_the_error_of_nftables(monkeypatch: pytest.MonkeyPatch) -> None:
    error = kernel_error(errno.ENOMEM, "change the nftables rules")
    monkeypatch.setattr(records.KernelChanges, "run", MagicMock(side_effect=error))
    monkeypatch.setattr(records.Records, "load", AsyncMock())
    log, drain = MagicMock(), NewMaster(0, TERMS)
    all_records = records.Records(log, MagicMock())
    all_records.add(drain)
    all_records.of(drain).table = sample_table()
    all_records.reconcile((), renew=True)
    assert log.call_args.args[1].endswith(f"again, because it could not be renewed: {error}")


@pytest.mark.parametrize("vip", ["192.0.2.10", "2001:db8::10"])
def test_only_a_backup_filters_the_virtual_mac_address(vip: str, monkeypatch: pytest.MonkeyPatch) -> None:
    kernel, drain = MagicMock(), OldMaster(0, TERMS)
    monkeypatch.setattr(records, "KernelChanges", lambda: kernel)
    drain.phase = Phase.ACTIVE
    all_records = records.Records(MagicMock(), MagicMock())
    all_records.add(drain)
    link = Link(device="eth0", virtual_mac="00:00:5e:00:01:33")
    all_records.of(drain).network = Network(links={ip_address(vip): link})
    all_records.reconcile((), [vip], renew=False)
    assert len(kernel.filter_vmacs.call_args.args[0]) == 1
    all_records.reconcile([vip], renew=False)  # this director is master again
    assert not kernel.filter_vmacs.call_args.args[0]


async def test_a_blocked_child_times_out(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(records, "ANSWER_TIMEOUT", SECOND // 20)
    with pytest.raises(BadRequestError, match="was blocked"):
        await records.read_in_child(OldMaster(0, TERMS), signal.pause)


async def test_a_busy_child_has_more_time(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(records, "ANSWER_TIMEOUT", SECOND // 50)
    monkeypatch.setattr(records.Call, "is_busy", True)
    assert await records.read_in_child(OldMaster(0, TERMS), lambda: time.sleep(0.1) or "done") == "done"


async def test_a_child_ends_with_its_drain() -> None:
    drain = OldMaster(0, TERMS)
    asyncio.get_running_loop().call_soon(drain.end, 0, Result.ABORTED, "the daemon stops")
    with pytest.raises(BadRequestError, match="the daemon stops"):
        await records.read_in_child(drain, signal.pause)


def test_the_backup_disconnects_before_the_offer() -> None:
    drain, service = OldMaster(0, TERMS), Service(address="192.0.2.10", mac="02:00:00:00:00:01", ports=(80,))
    drain.offer(0, [service], (), senders=(), backups=(), successor=None)
    drain.update(0, is_master=True)
    assert drain.reason == "the other director is no longer connected"
