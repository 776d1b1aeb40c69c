"""The task of `reset_broken_connections` with a kernel that refuses to close sockets."""

from __future__ import annotations

import errno
import socket
from ipaddress import ip_address
from unittest.mock import Mock

import pytest

from pyvrrp.core.resets.situation import Situation
from pyvrrp.daemon.connections.messages import Messages
from pyvrrp.daemon.connections.resets import runner
from pyvrrp.errors import KernelError, KernelFault
from pyvrrp.kernel import tcp_sockets
from pyvrrp.units import SECOND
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
