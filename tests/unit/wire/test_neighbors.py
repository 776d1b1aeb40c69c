"""ARP and neighbor advertisements: keepalived's bytes, and what scapy writes and reads."""

from __future__ import annotations

from ipaddress import IPv4Address, IPv6Address

import pytest
from scapy.layers.inet6 import ICMPv6ND_NA, ICMPv6NDOptDstLLAddr, IPv6
from scapy.layers.l2 import ARP, Ether

from pyvrrp.errors import WireError, WireReason
from pyvrrp.wire import neighbors
from tests.golden.helpers.pcap import frames

MAC = bytes.fromhex("02000000000a")
ADDRESS = IPv4Address("192.0.2.100")


def test_gratuitous_is_what_scapy_writes() -> None:
    everybody = "ff:ff:ff:ff:ff:ff"
    mac = "02:00:00:00:00:0a"
    written = Ether(dst=everybody, src=mac) / ARP(
        op=1, hwsrc=mac, psrc=str(ADDRESS), hwdst=everybody, pdst=str(ADDRESS)
    )
    frame = neighbors.encode_arp(neighbors.gratuitous(MAC, ADDRESS))
    assert len(frame) == 42
    assert frame == bytes(written)


def test_decode_ignores_padding() -> None:
    reply = neighbors.ArpFrame(
        destination=MAC,
        source=MAC,
        operation=neighbors.REPLY,
        sender_mac=MAC,
        sender=ADDRESS,
        target_mac=MAC,
        target=ADDRESS + 1,
    )
    assert neighbors.decode_arp(neighbors.encode_arp(reply) + bytes(18)) == reply


def test_what_is_no_arp() -> None:
    frame = bytearray(neighbors.encode_arp(neighbors.gratuitous(MAC, ADDRESS)))
    with pytest.raises(WireError) as caught:
        neighbors.decode_arp(bytes(frame[:41]))
    assert caught.value.reason is WireReason.TOO_SHORT
    for position in range(12, 20):
        wrong = frame.copy()
        wrong[position] ^= 1
        with pytest.raises(WireError) as caught:
            neighbors.decode_arp(bytes(wrong))
        assert caught.value.reason is WireReason.PROTOCOL


def test_neighbor_advertisements_are_keepaliveds_own_bytes() -> None:
    recorded = [
        frame
        for frame in frames("v3-ipv6")
        if frame[12:14] == b"\x86\xdd" and frame[20] == 58 and frame[54] == 136 and frame[6:12] == MAC
    ]
    ours = {neighbors.unsolicited(MAC, IPv6Address(frame[22:38]), router=False) for frame in recorded}
    assert ours == set(recorded)
    assert len(ours) == 2, "two addresses"


@pytest.mark.parametrize("router", [True, False])
def test_scapy_reads_a_neighbor_advertisement(router: bool) -> None:
    packet = Ether(neighbors.unsolicited(MAC, IPv6Address("2001:db8::1"), router=router))
    advertisement = packet[ICMPv6ND_NA]
    assert (packet.dst, packet[IPv6].src, packet[IPv6].dst) == ("33:33:00:00:00:01", "2001:db8::1", "ff02::1")
    assert packet[IPv6].hlim == 255
    flags = advertisement.R, advertisement.S, advertisement.O
    assert flags == (int(router), 0, 1)
    assert advertisement.tgt == "2001:db8::1"
    assert packet[ICMPv6NDOptDstLLAddr].lladdr == "02:00:00:00:00:0a"
    again = packet.copy()
    del again[ICMPv6ND_NA].cksum
    assert bytes(again) == bytes(packet)
