from __future__ import annotations

from ipaddress import IPv4Address, IPv6Address, ip_interface
from typing import Any

import pytest

from pyvrrp.core.vrrp.authenticators import make_authenticator
from pyvrrp.core.vrrp.messages import DatagramReceived
from pyvrrp.core.vrrp.receiver import (
    Authenticator,
    Clock,
    Reason,
    ReceivedAdvert,
    Rejected,
    validate,
)
from pyvrrp.model.addresses import VirtualAddress
from pyvrrp.model.auth_hmac import Hmac, HmacKey, HmacMode
from pyvrrp.model.vrrp import VrrpInstance
from pyvrrp.net import VRRP_GROUP4, VRRP_GROUP6, Address
from pyvrrp.time_units import SECOND, Micros
from pyvrrp.wire.vrrp import AdvertV2, AdvertV3, decode_v3, encode_v2, encode_v3
from tests.unit.core.vrrp.helpers.independent import trailer

NOW = 1_700_000_000
KEY, OTHER = bytes(range(32)), b"x" * 64
PEER, OWN = IPv4Address("192.0.2.2"), IPv4Address("192.0.2.1")
ADDRESSES = (IPv4Address("192.0.2.100"),)
MESSAGE = encode_v2(AdvertV2(virtual_router_id=51, priority=150, advert_int=1, addresses=ADDRESSES))
MESSAGE3 = encode_v3(
    AdvertV3(virtual_router_id=51, priority=150, advert_int=100, addresses=ADDRESSES), PEER, VRRP_GROUP4
)


def hmac(*keys: tuple[int, bytes], **changes: Any) -> Hmac:
    made = tuple(HmacKey(number=number, value=value) for number, value in keys or ((1, KEY),))
    fields: dict[str, Any] = {"keys": made, "active_key": 1, "time_window": 5}
    return Hmac(**(fields | changes))


def instance(signing: Hmac | None = None, **changes: Any) -> VrrpInstance:
    vip = VirtualAddress(interface=ip_interface("192.0.2.100/24"), dev="eth0")
    fields: dict[str, Any] = {"name": "V", "interface": "eth0", "virtual_router_id": 51, "virtual_ipaddress": (vip,)}
    return VrrpInstance(**(fields | {"auth_hmac": signing or hmac()} | changes))


class DatedReceiver:
    """A receiver with a clock that starts at NOW."""

    def __init__(self, config: VrrpInstance | None = None, before: DatedReceiver | None = None) -> None:
        self.config = config or instance()
        self.clock = Clock()
        self.clock.offset = NOW * SECOND
        made = make_authenticator(self.config, self.clock, None if before is None else before.proof)
        assert made is not None
        self.proof: Authenticator = made

    def receive(
        self,
        seconds: int = NOW,
        counter: int = 0,
        *,
        key: bytes = KEY,
        key_id: int = 1,
        source: str = str(PEER),
        message: bytes = MESSAGE,
        at: Micros = 0,
        destination: Address = VRRP_GROUP4,
        tail: bytes | None = None,
    ) -> Reason | None:
        """The reason of the refusal; None if the packet is accepted."""
        if tail is None:
            tail = trailer(key, key_id, source, message, seconds, 0, counter)
        packet = DatagramReceived(at, "eth0", IPv4Address(source), destination, 255, message + tail)
        verdict = validate(self.config, packet, self.proof)
        return verdict.reason if isinstance(verdict, Rejected) else None


def test_the_trailer_has_the_documented_layout() -> None:
    d = DatedReceiver()
    for counter in (0, 1, 2):
        made = d.proof.sign(MESSAGE, OWN, VRRP_GROUP4, 1, SECOND // 2)
        assert made == MESSAGE + trailer(KEY, 1, str(OWN), MESSAGE, NOW, 1 << 15, counter)


def test_over_ipv6_the_checksum_covers_the_trailer() -> None:
    d = DatedReceiver()
    source, vip = IPv6Address("fe80::1"), IPv6Address("fe80::100")
    advert = AdvertV3(virtual_router_id=51, priority=9, advert_int=100, addresses=(vip,))
    made = d.proof.sign(encode_v3(advert, source, VRRP_GROUP6), source, VRRP_GROUP6, 1, 0)
    message, tail = made[:-28], made[-28:]
    assert tail == trailer(KEY, 1, "fe80::1", message, NOW)
    assert decode_v3(message, 6, source, VRRP_GROUP6, tail) == advert


def test_sequence_numbers_increase_after_clock_changes() -> None:
    def next_number(d: DatedReceiver) -> tuple[int, int, int]:
        tail = d.proof.sign(MESSAGE, OWN, VRRP_GROUP4, 1, 0)[-28:]
        return int.from_bytes(tail[4:8]), int.from_bytes(tail[8:10]), int.from_bytes(tail[10:12])

    d = DatedReceiver()
    assert next_number(d) == (NOW, 0, 0)
    d.clock.offset -= 3 * SECOND
    assert next_number(d) == (NOW, 0, 1), "it stays ahead within the time window"
    d.clock.offset -= 60 * SECOND
    assert next_number(d) == (NOW - 63, 0, 0), "otherwise receivers would refuse it"
    monotonic = DatedReceiver(instance(hmac(monotonic=True)))
    next_number(monotonic)
    monotonic.clock.offset -= 60 * SECOND
    assert next_number(monotonic) == (NOW, 0, 1)


@pytest.mark.parametrize(
    ("packet", "reason"),
    [
        ({}, None),
        ({"message": MESSAGE3}, Reason.VERSION),
        ({"seconds": NOW - 5}, None),
        ({"seconds": NOW + 5}, None),
        ({"seconds": NOW - 6}, Reason.HMAC_STALE),
        ({"seconds": NOW + 6}, Reason.HMAC_STALE),
        ({"key_id": 2}, Reason.HMAC_UNKNOWN_KEY),
        ({"key": OTHER}, Reason.HMAC_INVALID),
        ({"tail": b""}, Reason.HMAC_MISSING),
        ({"tail": b"\2\1" + bytes(26)}, Reason.HMAC_MALFORMED),
        ({"tail": b"\1\1\0\1" + bytes(24)}, Reason.HMAC_MALFORMED),
        ({"tail": b"\1\0" + bytes(26)}, Reason.HMAC_MALFORMED),
        ({"tail": bytes(27)}, Reason.LENGTH),
        ({"tail": bytes(29)}, Reason.LENGTH),
    ],
)
def test_reasons(packet: dict[str, Any], reason: Reason | None) -> None:
    assert DatedReceiver().receive(**packet) is reason
    assert reason is None or reason.counter is not None


def test_a_signature_is_accepted_once_and_must_be_newer() -> None:
    d = DatedReceiver()
    assert d.receive(NOW, 3) is None
    assert d.receive(NOW, 3) is Reason.DUPLICATE
    assert d.receive(NOW, 2) is Reason.HMAC_REPLAY
    assert d.receive(NOW - 1, 9) is Reason.HMAC_REPLAY
    assert d.receive(NOW, 4) is None


def test_refused_packets_do_not_change_the_replay_protection() -> None:
    d = DatedReceiver()
    assert d.receive(NOW + 4, key=OTHER) is Reason.HMAC_INVALID
    assert d.receive(NOW + 9) is Reason.HMAC_STALE
    assert d.receive(NOW) is None


def test_old_marks_expire_with_the_time_window() -> None:
    """After its clock was set back, a sender is accepted again when its last sequence number has expired."""
    d = DatedReceiver()
    assert d.receive(NOW + 4) is None
    assert d.receive(NOW + 3) is Reason.HMAC_REPLAY
    assert d.receive(NOW + 9, at=10 * SECOND) is None
    d.clock.offset -= 60 * SECOND  # both clocks were wrong
    assert d.receive(NOW - 50, at=10 * SECOND) is None


def test_monotonic_works_without_a_clock_but_refuses_lower_numbers() -> None:
    d = DatedReceiver(instance(hmac(monotonic=True)))
    assert d.receive(1000) is None
    assert d.receive(999) is Reason.HMAC_REPLAY
    assert d.receive(1001, at=3600 * SECOND) is None


def test_the_last_numbers_of_four_senders_are_kept() -> None:
    d = DatedReceiver()
    for last in (2, 3, 4, 5):
        assert d.receive(source=f"192.0.2.{last}") is None
    assert d.receive(NOW, 1, source="192.0.2.2") is None
    assert d.receive(source="192.0.2.6") is None, "the oldest one is replaced"
    assert d.receive(NOW - 1, source="192.0.2.2") is Reason.HMAC_REPLAY
    assert d.receive(NOW - 1, source="192.0.2.3") is None
    forged = d.receive(source="192.0.2.7", key=OTHER)
    assert forged is Reason.HMAC_INVALID
    assert len(d.proof.state()[1]) == 4


def test_unicast_has_a_mark_for_each_peer_and_none_for_others() -> None:
    peers = tuple(IPv4Address(f"192.0.2.{last}") for last in range(2, 9))
    d = DatedReceiver(instance(unicast_peer=peers))
    for peer in peers:
        assert d.receive(source=str(peer), destination=OWN) is None
        assert d.receive(NOW - 1, source=str(peer), destination=OWN) is Reason.HMAC_REPLAY
    assert d.receive(source="192.0.2.77", destination=OWN) is Reason.NOT_A_PEER


@pytest.mark.parametrize(
    ("mode", "signs", "unsigned"),
    [
        (HmacMode.ENFORCE, True, Reason.HMAC_MISSING),
        (HmacMode.PERMISSIVE, True, None),
        (HmacMode.RECEIVE_ONLY, False, None),
    ],
)
def test_modes(mode: HmacMode, signs: bool, unsigned: Reason | None) -> None:
    d = DatedReceiver(instance(hmac(mode=mode)))
    assert len(d.proof.sign(MESSAGE, OWN, VRRP_GROUP4, 1, 0)) - len(MESSAGE) == (28 if signs else 0)
    assert d.receive(tail=b"") is unsigned
    assert d.receive(key=OTHER) is Reason.HMAC_INVALID, "a signed packet needs a valid signature"
    assert d.receive() is None


def test_keys_change_one_director_after_the_other() -> None:
    """First both get the new key, then both sign with it. No packet is refused, and the last numbers are kept."""
    old = DatedReceiver(instance(hmac((1, KEY))))
    assert old.receive(NOW) is None
    both = DatedReceiver(instance(hmac((1, KEY), (2, OTHER))), before=old)
    assert both.receive(NOW - 1) is Reason.HMAC_REPLAY, "a reload keeps the last numbers"
    assert both.receive(NOW, 1) is None
    assert both.receive(NOW, 2, key=OTHER, key_id=2) is None
    new = DatedReceiver(instance(hmac((2, OTHER), active_key=2)), before=both)
    assert new.proof.sign(MESSAGE, OWN, VRRP_GROUP4, 1, 0)[len(MESSAGE) + 1] == 2
    assert new.receive(NOW, 3) is Reason.HMAC_UNKNOWN_KEY
    assert new.receive(NOW, 3, key=OTHER, key_id=2) is None


def test_a_new_worker_has_the_marks() -> None:
    d = DatedReceiver()
    d.receive(NOW)
    d.proof.sign(MESSAGE, OWN, VRRP_GROUP4, 1, 0)
    successor = DatedReceiver()
    successor.proof.restore(*d.proof.state())
    assert successor.receive(NOW) is Reason.HMAC_REPLAY
    assert successor.proof.sign(MESSAGE, OWN, VRRP_GROUP4, 1, 0)[-18:-16] == b"\0\1"


def test_a_clock_difference_below_the_limit_is_logged() -> None:
    d = DatedReceiver()
    packet = DatagramReceived(0, "eth0", PEER, VRRP_GROUP4, 255, MESSAGE + trailer(KEY, 1, str(PEER), MESSAGE, NOW - 3))
    verdict = validate(d.config, packet, d.proof)
    assert isinstance(verdict, ReceivedAdvert)
    assert verdict.warning == "its clock is 3 s behind ours; advertisements are refused beyond 5 s"


def test_a_director_without_auth_hmac_reports_signed_packets() -> None:
    plain = instance(auth_hmac=None)
    packet = DatagramReceived(0, "eth0", PEER, VRRP_GROUP4, 255, MESSAGE + trailer(KEY, 1, str(PEER), MESSAGE, NOW))
    verdict = validate(plain, packet)
    assert isinstance(verdict, Rejected)
    assert verdict.reason is Reason.LENGTH
    assert "auth_hmac" in verdict.detail


def test_any_changed_bit_is_detected() -> None:
    good = MESSAGE + trailer(KEY, 1, str(PEER), MESSAGE, NOW)
    for at in range(len(good)):
        payload = good[:at] + bytes((good[at] ^ 1,)) + good[at + 1 :]
        verdict = validate(
            instance(), DatagramReceived(0, "eth0", PEER, VRRP_GROUP4, 255, payload), DatedReceiver().proof
        )
        assert isinstance(verdict, Rejected), at
