"""A master that stops removes its real servers. With expire_nodest_conn, the backup must still keep its copies."""

from __future__ import annotations

from unittest.mock import AsyncMock, Mock

import pytest

from pyvrrp.daemon.connections import master
from pyvrrp.wire.ipvs_connections import Services


@pytest.mark.parametrize("prefix", ["0A0000", "fd00:0000:0000:0000:0000:0000:0000:00"])
@pytest.mark.parametrize(
    ("sysctl", "is_removed", "ended"), [("1", True, [0, 0, 1]), ("1", False, [1, 0, 0]), ("0", True, [1, 0, 0])]
)
async def test_when_the_backup_learns_that_a_connection_has_ended(
    monkeypatch: pytest.MonkeyPatch, prefix: str, sysctl: str, is_removed: bool, ended: list[int]
) -> None:
    lines = [f"TCP {prefix}63 2710 {prefix}01 0050 {prefix}15 0050 ESTABLISHED 899".encode()]
    servers = {bytes.fromhex(f"{prefix}15".replace(":", "")): 0}
    clock = Mock(return_value=100.0)
    monkeypatch.setattr(master, "monotonic", clock)
    monkeypatch.setattr(master, "ipvs_connections", Mock(read=lambda: lines, services=lambda: Services(servers)))
    monkeypatch.setattr(master, "OwnAddresses", Mock())
    monkeypatch.setattr(master.LinuxSysctls, "read", lambda _self, _path: sysctl)
    monkeypatch.setattr(master.Master, "_run", AsyncMock())
    role = master.Master(Mock(is_balancer=True), Mock(read_in_parts=list), Mock())
    await role._poll()
    lines.clear()
    if is_removed:
        servers.clear()
    counts = []
    for now in (101.0, 120.0, 140.0):
        clock.return_value = now
        counts.append(len((await role._poll())[0]))
    await role.stop(taken_over=False)
    assert counts == ended
