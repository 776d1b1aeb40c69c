"""The task of `reset_broken_connections` with a fake kernel."""

from __future__ import annotations

import asyncio
import errno
import socket
from ipaddress import ip_address
from typing import Any
from unittest.mock import Mock

import pytest

from pyvrrp.errors import KernelError, KernelFault
from pyvrrp.extensions.link.director_link import PORT
from pyvrrp.extensions.link.messages import RESET_LISTS, RESET_REPORT, Messages
from pyvrrp.extensions.resets import runner
from pyvrrp.extensions.resets.core.connection_list import RECORDS
from pyvrrp.extensions.resets.core.messages import Report, decode_parts, encode_part
from pyvrrp.extensions.resets.core.situation import Situation
from pyvrrp.extensions.resets.settings import SettingsMaker
from pyvrrp.kernel.netfilter.tables import TABLE_IS_FULL
from pyvrrp.kernel.sockets import tcp_sockets
from pyvrrp.model.config import Config
from pyvrrp.time_units import SECOND
from pyvrrp.wire.connections import FourTuple
from tests.unit.extensions.peers.helpers import directors

VIP = ip_address("192.0.2.10").packed
WAITER = FourTuple(ip_address("10.0.0.1").packed, VIP, 40000, 5432)
LINK = WAITER._replace(destination_port=PORT)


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


def director(state: str, *, drained: tuple[str, ...] = (), is_testing: bool = False) -> tuple[runner.ResetRunner, Mock]:
    """Return the task of a director in this state, and its end of the link."""
    vip = {"address": f"{ip_address(VIP)}/24", "dev": "lo"}
    instance = directors.state(state=state, addresses=[vip])
    messages = Mock()
    resets = runner.ResetRunner(Mock(instance="V"), messages)
    resets.configure(SettingsMaker(Config()).make([instance], drained, is_testing=is_testing))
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


@pytest.fixture
def kernel(monkeypatch: pytest.MonkeyPatch) -> Mock:
    """It has the VIP, the socket of a client, and that of the link. The clock stands at 100 s."""
    kernel = Mock(addresses=[Mock(address=ip_address(VIP), index=1)], sockets=[WAITER, LINK])
    kernel.sender.send.return_value = {}
    monkeypatch.setattr(
        tcp_sockets, "read_waiting_clients", lambda _: [(1, way, (socket.AF_INET, way)) for way in kernel.sockets]
    )
    monkeypatch.setattr(tcp_sockets, "destroy", kernel.destroy)
    monkeypatch.setattr(runner, "dump_addresses", lambda _: kernel.addresses)
    monkeypatch.setattr(runner, "Sender", lambda: kernel.sender)
    monkeypatch.setattr(runner, "send_probes", kernel.send_probes)
    monkeypatch.setattr(runner, "send", Mock())
    monkeypatch.setattr(runner, "start_task", lambda work: work.close())
    monkeypatch.setattr(runner, "monotonic", lambda: kernel.now)
    kernel.now = 100 * SECOND
    return kernel


def run(kernel: Mock, resets: runner.ResetRunner, link: Mock, seconds: int, report: Report | None = None) -> None:
    """Let this time pass, while another director sends this report."""
    for _ in range(seconds):
        kernel.now += SECOND
        link.heard("192.0.2.2", RESET_REPORT, (report or Report()).encode(kernel.now))
        resets._step(kernel.now)


def published(link: Mock) -> dict[str, str]:
    return {topic: text for call in link.publish.call_args_list for topic, text in call.args[0].items()}


def test_the_link_is_neither_listed_nor_closed(kernel: Mock) -> None:
    kernel.addresses = []
    resets, link = director("BACKUP")
    assert decode_parts((published(link)[topic] for topic in RESET_LISTS), {VIP}) == [WAITER]
    run(kernel, resets, link, 2, Report(held=frozenset({VIP})))
    kernel.destroy.assert_called_once_with([(socket.AF_INET, WAITER)])


@pytest.mark.parametrize("plan", [{"drained": (str(ip_address(VIP)),)}, {"is_testing": True}])
def test_a_drain_and_a_test_keep_the_sockets(kernel: Mock, plan: dict[str, Any]) -> None:
    kernel.addresses = []
    resets, link = director("BACKUP", **plan)
    run(kernel, resets, link, 12, Report(held=frozenset({VIP})))
    kernel.destroy.assert_not_called()


def test_a_test_is_announced_at_once(kernel: Mock) -> None:
    _, link = director("MASTER", is_testing=True)
    assert Report.decode(published(link)[RESET_REPORT]).is_testing


def test_the_sockets_are_probed_after_a_pause(kernel: Mock) -> None:
    resets, link = director("MASTER")
    run(kernel, resets, link, 3)
    run(kernel, resets, link, 1, Report(released=frozenset({(VIP, 7)})))
    kernel.send_probes.assert_called_once_with([WAITER], {VIP: "lo"})


@pytest.mark.parametrize("has_moved", [False, True])
def test_a_vip_that_cannot_be_used_is_a_problem_unless_it_has_moved(kernel: Mock, has_moved: bool) -> None:
    def refuse(*_: object) -> dict[FourTuple, KernelError]:
        if has_moved:
            kernel.addresses = []
        return {WAITER: KernelError(errno.EADDRNOTAVAIL, "send packets", KernelFault.OTHER, "no such address")}

    kernel.sockets, kernel.sender.send.side_effect = [], refuse
    resets, link = director("MASTER")
    link.heard("192.0.2.2", RESET_LISTS[0], encode_part([RECORDS[4].pack(*WAITER)]))
    run(kernel, resets, link, 1, Report(listed=frozenset({VIP})))
    assert kernel.sender.send.called
    assert ("no such address" in resets._snapshot.problem) == (not has_moved)


def test_a_tickle_waits_for_room_in_the_conntrack_table(kernel: Mock) -> None:
    kernel.sockets = []
    kernel.sender.send.return_value = {WAITER: KernelError(TABLE_IS_FULL, "send", KernelFault.OTHER, "it is full")}
    resets, link = director("MASTER")
    link.heard("192.0.2.2", RESET_LISTS[0], encode_part([RECORDS[4].pack(*WAITER)]))
    run(kernel, resets, link, 30, Report(listed=frozenset({VIP})))
    assert resets._snapshot.told == 0
    kernel.sender.send.return_value = {}
    run(kernel, resets, link, 5, Report(listed=frozenset({VIP})))
    assert resets._snapshot.told == 1
