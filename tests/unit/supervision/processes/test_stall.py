"""Which advertisements show a split brain while the VRRP worker hangs. The sockets are fakes."""

from __future__ import annotations

import json
import socket
import struct
import time
from collections.abc import Callable
from dataclasses import replace
from ipaddress import IPv4Address
from typing import Any
from unittest.mock import Mock

import pytest

from pyvrrp.core.vrrp.advertiser import Advertiser, addresses_that_fit
from pyvrrp.core.vrrp.authenticators import make_authenticator
from pyvrrp.core.vrrp.receiver import Clock
from pyvrrp.model.auth_hmac import Hmac, HmacKey
from pyvrrp.model.config import Config
from pyvrrp.model.vmac import Vmac, virtual_mac
from pyvrrp.model.vrrp import Authentication, AuthType, VrrpInstance
from pyvrrp.supervision.processes import stall
from pyvrrp.wire.auth_hmac import sequence_at
from pyvrrp.wire.ip import encode_ipv4_header
from tests.conformance.helpers.play import instance, vip

OURS, OTHER, THIRD = map(IPv4Address, ("192.0.2.1", "192.0.2.2", "192.0.2.3"))
DEVICES = {2: "eth0", 3: "eth1", 4: "vrrp1.51"}
IP_PKTINFO = 8


def packet(
    sender: VrrpInstance, source: IPv4Address = OTHER, priority: int = 90, ttl: int = 255, age: int = 0
) -> bytes:
    """An IPv4 packet with the advertisement of a director that has this configuration. `age`: in seconds."""
    advertiser = Advertiser(sender)
    advertiser.configure(sender, source, addresses_that_fit(sender, 1500), make_authenticator(sender, Clock(), None))
    (sent,) = advertiser.advertisements(priority, time.time_ns() // 1000 - age * 1_000_000)
    (destination,) = sent.destinations
    header = encode_ipv4_header(
        source, destination, sent.identification, len(sent.message), ttl, protocol=sent.protocol
    )
    return header + sent.message


@pytest.fixture
def is_killed(monkeypatch: pytest.MonkeyPatch) -> Callable[..., bool]:
    """Whether a blocked worker is killed after this packet. `known`: members of its last snapshot."""

    def run(config: VrrpInstance, data: bytes, index: int = 2, **known: Any) -> bool:
        def open_socket(family: int, kind: int, protocol: int) -> Mock:
            received = data, [(socket.IPPROTO_IP, IP_PKTINFO, struct.pack("=i8x", index))], 0, ("", 0)
            waiting = [received] if protocol == data[9] else []
            return Mock(recvmsg=Mock(side_effect=waiting + [BlockingIOError] * 20))

        state = {"name": "V", "state": "MASTER", "addresses": [{"present": True}], "source_address": str(OURS)}
        snapshot = json.dumps({"instances": [state | known]}).encode()
        with monkeypatch.context() as patch:
            patch.setattr(socket, "socket", open_socket)
            silence = stall.Stall(0, [Config(vrrp_instances=(config,))], snapshot)
        monkeypatch.setattr(socket, "if_indextoname", DEVICES.__getitem__)
        monkeypatch.setattr(stall, "cpu_usage", lambda pid: (False, 0))
        *early, last = (silence.poll(is_reloading=False) for _ in range(10))
        assert not any(early)
        return last

    return run


def password(kind: AuthType, secret: bytes) -> VrrpInstance:
    return instance(authentication=Authentication(type=kind, password=secret))


def signed(key: bytes) -> VrrpInstance:
    return instance(auth_hmac=Hmac(keys=(HmacKey(number=1, value=key * 32),), active_key=1, time_window=30))


PLAIN = instance()
UNICAST = instance(unicast_peer=(OURS, OTHER), check_unicast_src=True)
TO_US = instance(unicast_peer=(OURS,))


@pytest.mark.parametrize(
    ("config", "forger"),
    [
        pytest.param(PLAIN, instance(virtual_router_id=52), id="another VRID"),
        pytest.param(PLAIN, instance(virtual_ipaddress=(vip("10.0.0.1/24"),)), id="another cluster"),
        pytest.param(instance(version=3), PLAIN, id="another version"),
        pytest.param(password(AuthType.PASS, b"right"), password(AuthType.PASS, b"wrong"), id="wrong password"),
        pytest.param(password(AuthType.PASS, b"right"), PLAIN, id="no password"),
        pytest.param(password(AuthType.AH, b"right"), password(AuthType.AH, b"wrong"), id="wrong AH"),
        pytest.param(password(AuthType.AH, b"right"), PLAIN, id="no AH"),
        pytest.param(signed(b"r"), signed(b"w"), id="wrong signature"),
        pytest.param(signed(b"r"), PLAIN, id="no signature"),
    ],
)
def test_only_a_director_with_the_same_settings_counts(is_killed, config: VrrpInstance, forger: VrrpInstance) -> None:
    assert is_killed(config, packet(config))
    assert not is_killed(config, packet(forger))


def test_a_packet_that_the_worker_would_refuse_does_not_count(is_killed) -> None:
    good = packet(PLAIN)
    assert not is_killed(PLAIN, packet(PLAIN, ttl=254))
    assert not is_killed(PLAIN, good[:-1] + b"\1"), "wrong checksum"
    assert not is_killed(PLAIN, good[:24]), "too short"
    assert not is_killed(PLAIN, good, 3), "another interface"


def test_a_director_that_stops_does_not_count(is_killed) -> None:
    assert not is_killed(PLAIN, packet(PLAIN, priority=0))


def test_only_unicast_peers_count(is_killed) -> None:
    assert is_killed(UNICAST, packet(TO_US, ttl=60))
    assert not is_killed(UNICAST, packet(TO_US, THIRD))
    assert not is_killed(UNICAST, packet(PLAIN)), "multicast"
    assert not is_killed(UNICAST, packet(replace(UNICAST, unicast_peer=(OTHER,)), OURS)), "our own"


def test_a_replayed_advertisement_does_not_count(is_killed) -> None:
    config, with_ah = signed(b"r"), password(AuthType.AH, b"right")
    assert not is_killed(config, packet(config, age=60))
    old = packet(config, age=5)
    assert not is_killed(config, old, auth_marks=[[str(OTHER), sequence_at(time.time_ns() // 1000)]])
    assert not is_killed(with_ah, packet(with_ah), auth_number=100)


def test_the_vmac_device_has_the_name_that_the_worker_gave_it(is_killed) -> None:
    config = instance(vmac=Vmac(name="vrrp.51", parent="eth0", family=4, mac=virtual_mac(51, 4)))
    assert is_killed(config, packet(PLAIN), 4, vmac="vrrp1.51")


@pytest.mark.parametrize("has_vip", [False, True])
def test_a_backup_is_killed_only_if_it_has_the_vip_of_a_crashed_worker(is_killed, has_vip: bool) -> None:
    assert is_killed(PLAIN, packet(PLAIN), state="BACKUP", addresses=[{"present": has_vip}]) is has_vip
