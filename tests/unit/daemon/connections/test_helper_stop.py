"""The order in which the helper of `keep_connections` ends its work."""

from __future__ import annotations

from collections.abc import AsyncIterator
from unittest.mock import Mock, create_autospec

import pytest

from pyvrrp.daemon.connections import dhcp, program
from pyvrrp.daemon.connections.master import Master
from pyvrrp.daemon.connections.place import DirectorPlace, Keys, ResetSettings
from pyvrrp.daemon.connections.resets import runner
from pyvrrp.kernel import uplink
from pyvrrp.model.dhcp import DhcpAddress
from pyvrrp.observe.codec import to_json_text

PLACE = DirectorPlace(
    instance="V",
    is_master=True,
    interface="eth0",
    own_address="0.0.0.0",
    master_address=None,
    peers=(),
    keys=Keys(),
    is_balancer=False,
    virtual_addresses=(),
    dhcp_address=DhcpAddress("eth1", "52:54:00:12:34:56"),
    resets=ResetSettings(),
)


async def test_the_copies_and_the_address_do_not_wait_for_the_resets(monkeypatch: pytest.MonkeyPatch) -> None:
    """The resets wait for the takeover. A copy that arrived after it would come too late for the next packet."""
    steps: list[str] = []

    class NotingMaster(Master):
        def __init__(self, *_: object) -> None:
            pass

        async def send_last_changes(self) -> None:
            steps.append("send the last copies")

        async def stop(self, *, taken_over: bool) -> dict[bytes, bytes]:
            steps.append("close the links")
            return {}

    async def frames() -> AsyncIterator[bytes]:
        yield to_json_text(PLACE).encode()

    internet, resets = create_autospec(dhcp.Internet), create_autospec(runner.ResetRunner)
    internet.return_value.remove.side_effect = lambda: steps.append("give up the address")
    resets.return_value.stop.side_effect = lambda: steps.append("wait for the next master")
    for name in ("SavedSettings", "become_nobody", "Conntrack", "stop_daemon", "stop_stream"):
        monkeypatch.setattr(program, name, Mock())
    monkeypatch.setattr(program, "frames", frames)
    monkeypatch.setattr(program, "Master", NotingMaster)
    monkeypatch.setattr(uplink, "restore", Mock())
    monkeypatch.setattr(dhcp, "Internet", internet)
    monkeypatch.setattr(runner, "ResetRunner", resets)
    await program._main()
    assert steps == ["send the last copies", "give up the address", "wait for the next master", "close the links"]
