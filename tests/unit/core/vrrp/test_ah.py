from __future__ import annotations

from ipaddress import IPv4Address, ip_interface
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
from pyvrrp.model.vrrp import Authentication, AuthType, VrrpInstance
from pyvrrp.net import IPPROTO_AH, VRRP_GROUP4, Address
from pyvrrp.wire.vrrp import AdvertV2, encode_v2
from tests.unit.core.vrrp.helpers.independent import ah_header

PEER, OWN = IPv4Address("192.0.2.2"), IPv4Address("192.0.2.1")
VIP = VirtualAddress(interface=ip_interface("192.0.2.100/24"), dev="eth0")
MESSAGE = encode_v2(
    AdvertV2(virtual_router_id=51, priority=150, auth_type=2, advert_int=1, addresses=(IPv4Address("192.0.2.100"),))
)


def instance(**changes: Any) -> VrrpInstance:
    fields: dict[str, Any] = {"name": "V", "interface": "eth0", "virtual_router_id": 51, "virtual_ipaddress": (VIP,)}
    fields["authentication"] = Authentication(type=AuthType.AH, password=b"ahpasswd")
    return VrrpInstance(**(fields | changes))


def datagram(
    sequence: int, *, password: bytes = b"ahpasswd", destination: Address = VRRP_GROUP4, header: bytes | None = None
) -> DatagramReceived:
    if header is None:
        header = ah_header(password, str(PEER), str(destination), 7, sequence, MESSAGE)
    return DatagramReceived(0, "eth0", PEER, destination, 255, header + MESSAGE, IPPROTO_AH, 7)


def ah(config: VrrpInstance | None = None) -> Authenticator:
    made = make_authenticator(config or instance(), Clock(), None)
    assert made is not None
    return made


def refused(config: VrrpInstance, packet: DatagramReceived, proof: Authenticator | None) -> Reason:
    verdict = validate(config, packet, proof)
    assert isinstance(verdict, Rejected)
    assert "ahpasswd" not in verdict.detail
    return verdict.reason


def test_signed_packets_have_the_documented_layout() -> None:
    proof = ah()
    for sequence, destination in ((1, VRRP_GROUP4), (2, PEER)):
        made = proof.sign(MESSAGE, OWN, destination, 99, 0)
        assert made == ah_header(b"ahpasswd", str(OWN), str(destination), 99, sequence, MESSAGE) + MESSAGE


def test_received_and_sent_packets_share_a_sequence_number() -> None:
    proof = ah()
    assert isinstance(validate(instance(), datagram(7), proof), ReceivedAdvert)
    assert refused(instance(), datagram(7), proof) is Reason.DUPLICATE
    assert refused(instance(), datagram(3), proof) is Reason.AH_REPLAY
    assert proof.sign(MESSAGE, OWN, VRRP_GROUP4, 1, 0)[8:12] == (8).to_bytes(4)
    proof.skip_one()
    assert proof.sign(MESSAGE, OWN, VRRP_GROUP4, 1, 0)[8:12] == (10).to_bytes(4)


def test_refused_packets_do_not_change_the_sequence_number() -> None:
    proof = ah()
    for packet in (datagram(1000, password=b"wrong"), datagram(0)):
        refused(instance(), packet, proof)
    assert proof.state() == (0, ())
    assert isinstance(validate(instance(), datagram(1), proof), ReceivedAdvert)


def test_the_sequence_number_survives_a_reload_and_a_crash() -> None:
    config = instance()
    proof = ah(config)
    validate(config, datagram(41), proof)
    other = instance(authentication=Authentication(type=AuthType.AH, password=b"new"))
    reloaded = make_authenticator(other, Clock(), proof)
    assert reloaded is not None
    assert reloaded.state() == (41, ())
    assert refused(other, datagram(42), reloaded) is Reason.AH_VALUE
    successor = ah(config)
    successor.restore(*proof.state())
    assert refused(config, datagram(41), successor) is Reason.AH_REPLAY


@pytest.mark.parametrize(
    ("packet", "reason"),
    [
        (datagram(1, password=b"wrong"), Reason.AH_VALUE),
        (datagram(1, header=bytes((112, 5)) + bytes(22)), Reason.LENGTH),
        (datagram(1, header=bytes((6, 4)) + bytes(22)), Reason.TYPE),
        (DatagramReceived(0, "eth0", PEER, VRRP_GROUP4, 255, MESSAGE), Reason.AUTH_TYPE),
        (DatagramReceived(0, "eth0", PEER, VRRP_GROUP4, 255, bytes(10), IPPROTO_AH), Reason.LENGTH),
        (DatagramReceived(0, "eth0", PEER, VRRP_GROUP4, 254, datagram(1).payload, IPPROTO_AH, 7), Reason.TTL),
    ],
)
def test_reasons(packet: DatagramReceived, reason: Reason) -> None:
    assert refused(instance(), packet, ah()) is reason
    assert reason.counter is not None


def test_a_header_of_another_sender() -> None:
    """A sender that knows the password is refused with the address of another one."""
    header = bytearray(ah_header(b"ahpasswd", str(PEER), str(VRRP_GROUP4), 7, 1, MESSAGE))
    header[4:8] = OWN.packed
    from tests.unit.core.vrrp.helpers.independent import hmac_by_hand

    ip = b"\x45\0" + (44 + len(MESSAGE)).to_bytes(2) + b"\0\7\0\0\xff\x33\0\0" + PEER.packed + VRRP_GROUP4.packed
    header[12:] = hmac_by_hand("md5", b"ahpasswd", ip + bytes(header[:12]) + bytes(12) + MESSAGE)[:12]
    assert refused(instance(), datagram(1, header=bytes(header)), ah()) is Reason.AH_SENDER


def test_a_director_without_ah_reports_it() -> None:
    plain = instance(authentication=None)
    assert refused(plain, datagram(1), None) is Reason.AUTH_TYPE


def test_any_changed_bit_is_detected() -> None:
    """The integrity check covers the message, the header and the constant parts of the IP header."""
    good = datagram(5)
    for at in range(len(good.payload)):
        payload = good.payload[:at] + bytes((good.payload[at] ^ 1,)) + good.payload[at + 1 :]
        packet = DatagramReceived(0, "eth0", PEER, VRRP_GROUP4, 255, payload, IPPROTO_AH, 7)
        assert isinstance(validate(instance(), packet, ah()), Rejected) or at in (2, 3), at  # reserved
    other_number = DatagramReceived(0, "eth0", PEER, VRRP_GROUP4, 255, good.payload, IPPROTO_AH, 8)
    assert refused(instance(), other_number, ah()) is Reason.AH_VALUE
