"""A master with many connections stays responsive while it polls them. The clock is simulated."""

from __future__ import annotations

import asyncio
from itertools import count
from unittest.mock import Mock

import pytest

from pyvrrp.extensions.connection_copies import master
from pyvrrp.extensions.connection_copies.moving import OwnAddresses
from pyvrrp.kernel.netfilter.conntrack import parse
from tests.unit.kernel.helpers.samples import ESTABLISHED, STATUS, TIMEOUT, WAYS


@pytest.mark.parametrize("kind", ["new", "known", "ended", "local"])
async def test_other_tasks_run_during_a_poll(kind: str, monkeypatch: pytest.MonkeyPatch) -> None:
    body = bytes.fromhex(WAYS + STATUS + TIMEOUT + ESTABLISHED)
    bodies = [body.replace(b"\x18\x7f", port.to_bytes(2, "big")) for port in range(200)]
    monkeypatch.setattr(master, "monotonic", count(0, 0.01).__next__)  # so each connection takes at least 10 ms
    monkeypatch.setattr(master, "start_task", lambda work: work.close())
    own = OwnAddresses(frozenset({parse(body).back.source} if kind == "local" else ()), frozenset())
    monkeypatch.setattr(OwnAddresses, "read", lambda place: own)
    parts = [[] if kind == "ended" else [body] for body in bodies]
    role = master.Master(Mock(is_balancer=False), Mock(read_in_parts=lambda: parts), Mock())
    if kind == "known":
        await role._poll()
    backup = Mock(unread=0)
    role._directors[backup] = master.Feed(backup, [], role._balanced)
    poll, turns = asyncio.create_task(role._poll()), 0
    while not poll.done():
        await asyncio.sleep(0)
        turns += 1
    await poll
    assert turns >= 20
    assert 2 <= backup.send.call_count <= 10, "one heartbeat in a second"
