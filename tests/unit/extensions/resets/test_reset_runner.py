"""The task of `reset_broken_connections` with a fake kernel."""

from __future__ import annotations

import asyncio
import errno
import socket
from ipaddress import ip_address
from unittest.mock import Mock

import pytest

from pyvrrp.errors import KernelError, KernelFault
from pyvrrp.extensions.link.messages import RESET_REPORT, Messages
from pyvrrp.extensions.resets import runner
from pyvrrp.extensions.resets.core.situation import Situation
from pyvrrp.extensions.resets.settings import SettingsMaker
from pyvrrp.kernel import tcp_sockets
from pyvrrp.model.config import Config
from pyvrrp.time_units import SECOND
from pyvrrp.wire.connections import Way

VIP = ip_address("192.0.2.10").packed
WAITER = Way(ip_address("10.0.0.1").packed, VIP, 40000, 5432)


def test_a_lasting_refusal_is_tried_again_only_once_a_minute(monkeypatch: pytest.MonkeyPatch) -> None:
    """Each attempt reads the ids of all sockets, and those of waiting clients stay for hours."""
    destroy = Mock(side_effect=KernelError(errno.EOPNOTSUPP, "reset TCP connections", KernelFault.OTHER, "refused"))
    monkeypatch.setattr(tcp_sockets, "destroy", destroy)
    monkeypatch.setattr(tcp_sockets, "read_waiting_clients", lambda _: [(1, WAITER, (socket.AF_INET, b""))])
    monkeypatch.setattr(runner, "Sender", Mock())
    monkeypatch.setattr(runner, "send", Mock())
    monkeypatch.setattr(runner.ResetRunner, "_read_situation", lambda _: Situation(vips=frozenset({VIP})))
    resets = runner.ResetRunner(Mock(instance="V"), Messages())
    for second in range(180):
        resets._step(second * SECOND)
    assert destroy.call_count == 3


def director(state: str) -> tuple[runner.ResetRunner, Mock]:
    """Return the task of a director in this state, and its end of the link."""
    vip = {"address": f"{ip_address(VIP)}/24", "dev": "lo"}
    instance = {"state": state, "addresses": [vip], "last_advert": None, "since": 0}
    messages = Mock()
    resets = runner.ResetRunner(Mock(instance="V"), messages)
    resets.configure(SettingsMaker(Config()).make([instance], (), is_testing=False))
    return resets, messages


@pytest.mark.parametrize(("other_state", "waits"), [("BACKUP", True), ("FAULT", False)])
async def test_a_stop_waits_only_for_a_director_that_can_take_over(
    monkeypatch: pytest.MonkeyPatch, other_state: str, waits: bool
) -> None:
    """The replica of a database is always in FAULT, so nobody has the VIP during `systemctl restart`."""
    monkeypatch.setattr(tcp_sockets, "read_waiting_clients", lambda _: [(1, WAITER, (socket.AF_INET, b""))])
    monkeypatch.setattr(runner, "dump_addresses", lambda _: [Mock(address=ip_address(VIP), index=1)])
    monkeypatch.setattr(runner, "Sender", Mock())
    monkeypatch.setattr(runner, "send", Mock())
    monkeypatch.setattr(runner, "monotonic", lambda: 100 * SECOND)
    master, link = director("MASTER")
    other, other_link = director(other_state)
    link.heard("192.0.2.2", RESET_REPORT, other_link.publish.call_args.args[0][RESET_REPORT])
    other.configure(None)
    stop = asyncio.create_task(master.stop())
    await asyncio.sleep(0)
    was_waiting = stop.cancel()
    assert was_waiting == waits
