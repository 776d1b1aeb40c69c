"""The entries in conntrack that let the answers to tickles pass a firewall."""

from __future__ import annotations

import errno
import socket
from unittest.mock import MagicMock, Mock

import pytest

from pyvrrp.core.kernel_tables import CONNTRACK, KernelTable
from pyvrrp.extensions.resets import sender
from pyvrrp.extensions.resets.core.schedule import Tickle
from pyvrrp.kernel.netfilter import conntrack, tables
from pyvrrp.time_units import SECOND
from pyvrrp.wire.connections import FourTuple

VIP = bytes((192, 0, 2, 10))
NEW, KNOWN, RETURNED = (FourTuple(bytes((10, 0, 0, 1)), VIP, port, 5432) for port in (40000, 40001, 40002))


def test_the_entries_come_before_the_packets_and_only_unused_own_ones_go(monkeypatch: pytest.MonkeyPatch) -> None:
    kernel = Mock(**{"add.return_value": [(1, Mock())], "send.return_value": {}})
    monkeypatch.setattr(conntrack, "Conntrack", lambda: kernel)
    monkeypatch.setattr(sender, "_open", MagicMock())
    monkeypatch.setattr(sender, "_send", kernel.send)
    tickles = sender.Sender()
    tickles.send(0, [Tickle(way, has_syn=True, is_first=True) for way in (NEW, KNOWN, RETURNED)], {VIP: "eth0"})
    assert [call[0] for call in kernel.method_calls] == ["add", "send"]
    assert [entry.there for entry in kernel.add.call_args.args[0]] == [NEW, KNOWN, RETURNED]
    for seconds, expected in ((9, []), (10, [NEW])):
        tickles.remove_entries(seconds * SECOND, {RETURNED})
        assert [entry.there for entry in kernel.remove.call_args.args[0]] == expected


@pytest.mark.parametrize(
    ("table", "reason"), [(KernelTable(CONNTRACK, 512, 512), "nf_conntrack_max"), (None, "firewall")]
)
def test_a_full_table_is_not_taken_for_the_firewall(
    monkeypatch: pytest.MonkeyPatch, table: KernelTable | None, reason: str
) -> None:
    monkeypatch.setattr(tables, "dropping_table", lambda _: table)
    sock = Mock(family=socket.AF_INET, **{"sendto.side_effect": OSError(errno.EPERM, "")})
    tickles = [Tickle(NEW, has_syn=True, is_first=True), Tickle(KNOWN, has_syn=False, is_first=False)]
    errors = sender._send(sock, tickles)
    assert reason in str(errors[NEW])
    assert sender.stopped_by_full_table(tickles, errors) == ([NEW] if table else [])
