"""Which advertisements show a split brain while the VRRP worker hangs. The sockets are fakes."""

from __future__ import annotations

import json
import socket
from ipaddress import IPv4Address
from unittest.mock import Mock

import pytest

from pyvrrp.daemon.processes import stall
from pyvrrp.model.config import Config
from pyvrrp.net import IPPROTO_VRRP
from pyvrrp.wire.vrrp import AdvertV2, encode_v2
from tests.conformance.play import instance

IP_HEADER = b"\x45" + bytes(19)


@pytest.mark.parametrize(
    ("state", "has_vip", "advert", "is_killed"),
    [
        pytest.param("MASTER", True, {}, True, id="another director took over"),
        pytest.param("MASTER", True, {"priority": 0}, False, id="the other director stops"),
        pytest.param("MASTER", True, {"virtual_router_id": 52}, False, id="another VRID"),
        pytest.param("MASTER", True, {"addresses": (IPv4Address("10.0.0.1"),)}, False, id="same VRID, other network"),
        pytest.param("BACKUP", False, {}, False, id="a backup"),
        pytest.param("BACKUP", True, {}, True, id="a backup with the VIP of a crashed worker"),
    ],
)
def test_a_blocked_worker_is_killed_only_in_a_split_brain(
    monkeypatch: pytest.MonkeyPatch, state: str, has_vip: bool, advert: dict[str, object], is_killed: bool
) -> None:
    fields = {"virtual_router_id": 51, "priority": 90, "advert_int": 1, "addresses": (IPv4Address("192.0.2.100"),)}
    packet = IP_HEADER + encode_v2(AdvertV2(**fields | advert))

    def open_socket(family: int, kind: int, protocol: int) -> Mock:
        waiting = [packet] if protocol == IPPROTO_VRRP else []
        return Mock(family=family, proto=protocol, recv=Mock(side_effect=waiting + [BlockingIOError] * 20))

    snapshot = {"instances": [{"name": "V", "state": state, "addresses": [{"present": has_vip}]}]}
    with monkeypatch.context() as patch:
        patch.setattr(socket, "socket", open_socket)
        silence = stall.Stall(0, [Config(vrrp_instances=(instance(),))], json.dumps(snapshot).encode())
    monkeypatch.setattr(stall, "cpu_usage", lambda pid: (False, 0))
    assert [silence.poll(is_reloading=False) for _ in range(10)] == [False] * 9 + [is_killed]
