"""The frames that ask a port or ping, compared with those of scapy."""

from __future__ import annotations

from ipaddress import ip_address

import pytest
from scapy.layers.inet import ICMP, IP, TCP, UDP
from scapy.layers.inet6 import ICMPv6EchoReply, ICMPv6TimeExceeded, IPv6
from scapy.layers.l2 import Ether

from pyvrrp.wire import neighbors, probes

PAIRS = [("192.0.2.1", "192.0.2.100"), ("2001:db8::1", "2001:db8::100")]


def frames(source: str, target: str) -> list[bytes]:
    path = probes.Path(b"\2" * 6, b"\4" * 6, ip_address(source), ip_address(target))
    return [probes.tcp_frame(path, 61000, 80, 7, probes.SYN), probes.udp_frame(path, 61000, 9, b"odd")]


@pytest.mark.parametrize(("source", "target"), PAIRS)
def test_checksums_and_fields(source: str, target: str) -> None:
    for frame, layer in zip(frames(source, target), (TCP, UDP), strict=True):
        packet = Ether(frame)
        del packet[layer].chksum
        assert bytes(packet) == frame
        seen = probes.decode(frame + bytes(9))
        assert isinstance(seen, probes.Segment)
        assert (str(seen.source), str(seen.target), seen.source_port) == (source, target, 61000)
        assert (seen.sequence, seen.payload) == ((7, b"") if layer is TCP else (0, b"odd"))


@pytest.mark.parametrize(("source", "target"), PAIRS)
def test_damaged_frames_raise_nothing(source: str, target: str) -> None:
    for frame in (*frames(source, target), neighbors.question(bytes(6), ip_address(target), ip_address(source))):
        assert neighbors.decode_ownership(frame) is None
        for place in range(len(frame)):
            for byte in (b"", b"\0", b"\1", b"\x3a", b"\x88", b"\xff"):
                damaged = frame[:place] + (byte and byte + frame[place + 1 :])
                probes.decode(damaged)
                neighbors.decode_ownership(damaged)


@pytest.mark.parametrize(("source", "target"), PAIRS)
def test_pings_and_their_answers(source: str, target: str) -> None:
    path = probes.Path(b"\2" * 6, b"\4" * 6, ip_address(source), ip_address(target))
    request = probes.echo_frame(path, 0x10002, 1)
    packet = Ether(request)
    ethernet = Ether(src="04:04:04:04:04:04", dst="02:02:02:02:02:02")
    if ":" in source:
        assert packet.hlim == 1
        del packet[2].cksum
        header = ethernet / IPv6(src=target, dst=source)
        reply = header / ICMPv6EchoReply(id=1, seq=2)
        expired = header / ICMPv6TimeExceeded() / request[14:]
    else:
        assert packet.ttl == 1
        del packet[2].chksum
        header = ethernet / IP(src=target, dst=source)
        reply = header / ICMP(type="echo-reply", id=1, seq=2)
        expired = header / ICMP(type="time-exceeded") / request[14:]
    assert bytes(packet) == request
    for kind, frame in zip(probes.EchoKind, (request, bytes(reply), bytes(expired)), strict=True):
        sender = path.source if frame is request else path.target
        assert probes.decode_echo(frame) == probes.Echo(kind, 0x10002, sender)
        for length in range(len(frame)):
            assert probes.decode_echo(frame[:length]) is None
    assert [probes.decode_echo(frame) for frame in frames(source, target)] == [None, None]
