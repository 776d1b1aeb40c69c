"""A backup of `keep_connections` with a simulated link, kernel and clock."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from unittest.mock import AsyncMock, Mock

import pytest

from pyvrrp.extensions.connection_copies import backup
from pyvrrp.wire.connections import Kind, key
from tests.unit.extensions.connection_copies.helpers.simulated_ipvs import BackupTable

PARTIAL, COMPLETE = bytes((Kind.PARTIAL,)), bytes((Kind.COMPLETE,))


class Follower:
    """A backup that receives one frame in each second."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch, copies: Iterable[bytes]) -> None:
        self.now = 0
        self.written: dict[bytes, list[int]] = {}
        """When IPVS has got each record."""
        self.states = []
        self.kernel = BackupTable()
        self.can_list = False
        self._link = Mock(unread=0, peer="127.0.0.1", introduce=AsyncMock(), receive=self._receive)
        monkeypatch.setattr(backup, "monotonic", lambda: self.now)
        monkeypatch.setattr(backup, "start_task", lambda work: work.close())
        monkeypatch.setattr(backup, "connect", AsyncMock(return_value=self._link))
        self.receiver = Mock(add=self._write)
        monkeypatch.setattr(backup, "ipvs_connections", Mock(Receiver=lambda: self.receiver, is_empty=bool))
        backup.ipvs_connections.templates = lambda _: self.kernel.records(self.now) if self.can_list else []
        self.used_marks: set[bytes] = set()
        backup.ipvs_connections.used_marks = lambda: self.used_marks
        place = Mock(
            is_balancer=True, dhcp_address=None, virtual_addresses=(), devices=(), held_addresses=(), binding_pools=()
        )
        conntrack = Mock(add=lambda *_: [], replace=lambda *_: [], keep=lambda *_: [])
        self.copies = {key(copy): copy for copy in copies}
        self._role = backup.Backup(place, conntrack, self.copies, Mock(state=self.states.append))

    async def follow(self, *sent: bytes) -> None:
        self._frames: Iterator[bytes] = iter(sent)
        with pytest.raises(EOFError):
            await self._role._follow("127.0.0.1")

    async def _receive(self) -> bytes:
        self.now += 1
        for frame in self._frames:
            return frame
        raise EOFError

    def _write(self, found: list[bytes]) -> None:
        self.kernel.add(found, self.now)
        for copy in found:
            self.written.setdefault(copy, []).append(self.now)
