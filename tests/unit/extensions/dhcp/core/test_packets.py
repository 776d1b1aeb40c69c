"""Messages between a DHCP client and a server."""

from __future__ import annotations

from ipaddress import IPv4Address, IPv4Interface, IPv4Network

import pytest

from pyvrrp.errors import WireError
from pyvrrp.extensions.dhcp.core import packets as dhcp
from pyvrrp.extensions.dhcp.core.packets import Kind, Option
from pyvrrp.wire import checksum, ip
from tests.fakes.dhcp import ADDRESS, MAC, SERVER, answer, packed

DEFAULT = IPv4Network("0.0.0.0/0")


def lease(options: dict[int, bytes], **more: bytes) -> dhcp.Lease:
    found = dhcp.decode(answer(Kind.ACK, 7, options, **more)).lease
    assert found is not None
    return found


def test_a_request_is_a_packet_to_all_servers() -> None:
    message = dhcp.encode(Kind.REQUEST, 7, MAC, seconds=3, wanted=ADDRESS, server=SERVER, identifier=b"me")
    assert len(message) >= 300
    assert message[28:34] == MAC
    assert bytes((Option.WANTED, 4)) + ADDRESS.packed in message
    assert bytes((Option.CLIENT, 2)) + b"me" in message
    packet = dhcp.encode_packet(message, dhcp.NOBODY)
    datagram = ip.decode_ipv4(packet)
    assert (datagram.source, datagram.destination) == (dhcp.NOBODY, dhcp.ANYBODY)
    assert checksum.verify(packet[:20])
    pseudo = checksum.pseudo_header4(datagram.source, datagram.destination, 17, len(datagram.payload))
    assert checksum.verify(pseudo + datagram.payload)
    assert datagram.payload[8:] == message


def test_a_lease_with_defaults() -> None:
    found = lease({Option.MASK: packed("255.255.255.0"), Option.ROUTER: packed("203.0.113.1", "203.0.113.2")})
    assert found.address == IPv4Interface("203.0.113.57/24")
    assert (found.seconds, found.renewal, found.rebinding) == (3600, 1800, 3150)
    assert found.routes == ((DEFAULT, IPv4Address("203.0.113.1")),)
    assert found.router == IPv4Address("203.0.113.1")


def test_answers_of_frugal_servers() -> None:
    """They do not name themselves, or say no time. BusyBox accepts both."""
    message = answer(Kind.ACK, 7)
    for option in (bytes((Option.SERVER, 4)) + SERVER.packed, bytes((Option.LEASE_TIME, 4, 0, 0, 14, 16))):
        assert option in message
        message = message.replace(option, b"")
    found = dhcp.decode(message).lease
    assert found is not None
    assert (found.server, found.seconds) == (dhcp.NOBODY, 3600)


def test_an_address_without_a_mask_is_alone_in_its_network() -> None:
    assert lease({}).address == IPv4Interface("203.0.113.57/32")


def test_classless_routes_replace_the_router() -> None:
    """RFC 3442. A router outside of the network of the address has a route of its own."""
    text = bytes((32, 10, 0, 0, 1)) + bytes(4) + bytes((0, 10, 0, 0, 1, 12, 172, 16, 10, 0, 0, 2))
    parts = {Option.ROUTES: text, Option.ROUTER: packed("203.0.113.9")}
    found = lease(parts)
    assert found.routes == (
        (IPv4Network("10.0.0.1/32"), None),
        (DEFAULT, IPv4Address("10.0.0.1")),
        (IPv4Network("172.16.0.0/12"), IPv4Address("10.0.0.2")),
    )
    assert found.router == IPv4Address("10.0.0.1")


@pytest.mark.parametrize(
    ("renewal", "rebinding", "expected"),
    [(100, 200, (100, 200)), (200, 100, (1800, 3150)), (0, 200, (1800, 3150)), (100, 3600, (1800, 3150))],
)
def test_impossible_times_are_replaced(renewal: int, rebinding: int, expected: tuple[int, int]) -> None:
    found = lease({Option.RENEWAL: renewal.to_bytes(4, "big"), Option.REBINDING: rebinding.to_bytes(4, "big")})
    assert (found.renewal, found.rebinding) == expected


@pytest.mark.parametrize(("mtu", "expected"), [(1492, 1492), (576, None), (0, None), (65535, None)])
def test_the_mtu_of_a_server_that_nobody_has_configured_is_ignored(mtu: int, expected: int | None) -> None:
    assert lease({Option.MTU: mtu.to_bytes(2, "big")}).mtu == expected


def test_options_continue_in_other_fields() -> None:
    """Option 52, and the two parts of a long option (RFC 3396)."""
    first, second = (bytes((Option.ROUTER, 2)) + part for part in (b"\xcb\x00", b"\x71\x01"))
    found = lease({Option.OVERLOAD: b"\3"}, file=first + b"\xff", name=second + b"\xff")
    assert found.router == IPv4Address("203.0.113.1")


def test_a_refusal_has_no_lease() -> None:
    found = dhcp.decode(answer(Kind.NAK, 7))
    assert (found.kind, found.number, found.mac, found.server, found.lease) == (Kind.NAK, 7, MAC, SERVER, None)


@pytest.mark.parametrize(
    "message",
    [
        b"",
        answer(Kind.ACK, 7)[:100],
        dhcp.encode(Kind.DISCOVER, 7, MAC),
        answer(Kind.ACK, 7, {Option.SERVER: b"\1"}),
        answer(Kind.ACK, 7, {Option.LEASE_TIME: bytes(4)}),
        answer(Kind.ACK, 7, {Option.MASK: packed("255.0.255.0")}),
        answer(Kind.ACK, 7, {Option.ROUTES: bytes((33, 1, 2, 3, 4, 5, 6, 7, 8, 9))}),
        answer(Kind.ACK, 7, address=IPv4Address("224.0.0.1")),
        answer(Kind.ACK, 7, address=dhcp.NOBODY),
    ],
)
def test_damaged_messages_are_refused(message: bytes) -> None:
    with pytest.raises(WireError):
        dhcp.decode(message)


def test_other_packets_are_refused() -> None:
    to_server = dhcp.encode_packet(dhcp.encode(Kind.DISCOVER, 7, MAC), dhcp.NOBODY)
    for packet in (b"", to_server, to_server[:24]):
        with pytest.raises(WireError):
            dhcp.decode_packet(packet)
