"""Everything that reads bytes from outside, with examples. Damaged input gives a value or a known error."""

from __future__ import annotations

import asyncio
import atexit
import io
import json
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from functools import cache
from ipaddress import IPv4Address, IPv6Address
from pathlib import Path
from random import Random
from types import SimpleNamespace

from pyvrrp.checkers import smtp
from pyvrrp.checkers.outcome import CheckFailed
from pyvrrp.errors import WireError
from pyvrrp.exporters.snmp import agentx
from pyvrrp.extensions.dhcp.core import packets as dhcp
from pyvrrp.extensions.dhcp.core.client import read_grant
from pyvrrp.kernel import netlink
from pyvrrp.kernel.netfilter import conntrack
from pyvrrp.observe.control import BadRequestError, read_request
from pyvrrp.supervision.reload.overrides_file import parse_overrides
from pyvrrp.tools.replay.recording import Recording, RecordingError
from pyvrrp.tools.sniff import captures
from pyvrrp.wire import ah, auth_hmac, bfd, connections, dns, frames, http, icmp, ip, ipvs_connections, neighbors, vrrp
from tests.fakes.dhcp import answer, packed

ROOT = Path(__file__).resolve().parents[3]
SOURCE, GROUP = IPv4Address("192.0.2.1"), IPv4Address("224.0.0.18")
SOURCE6, GROUP6 = IPv6Address("fe80::1"), IPv6Address("ff02::12")
MAC = bytes(range(6))
V2 = vrrp.encode_v2(
    vrrp.AdvertV2(
        virtual_router_id=51, priority=100, auth_type=1, advert_int=1, addresses=(SOURCE,), auth_data=b"12345678"
    )
)
V3 = vrrp.encode_v3(
    vrrp.AdvertV3(virtual_router_id=51, priority=100, advert_int=100, addresses=(SOURCE6,)), SOURCE6, GROUP6
)
IPV4 = ip.encode_ipv4_header(SOURCE, GROUP, 1, len(V2))
BALANCED = ipvs_connections.encode(b"TCP 0A010101 04D3 0A000002 0050 0A090908 1F90 ESTABLISHED 898".split(), {})


@dataclass(frozen=True)
class Decoder:
    read: Callable[[bytes], object]
    examples: tuple[bytes, ...]
    errors: tuple[type[Exception], ...] = ()


def _vrrp(data: bytes) -> None:
    for read in (
        lambda: vrrp.decode_v2(data),
        lambda: vrrp.decode_v3(data, 4, SOURCE, GROUP),
        lambda: vrrp.decode_v3(data, 6, SOURCE6, GROUP6),
        lambda: vrrp.peek(data),
    ):
        try:
            read()
        except WireError:
            continue


def _http(data: bytes) -> None:
    response = http.Response()
    for start in range(0, len(data), 50):
        if not response.feed(data[start : start + 50]):
            return
        if response.complete:
            break
    if response.body_at is not None:
        assert response.status >= 0
        assert len(response.body) + len(response.texts) > 0


@cache
def _event_loop() -> asyncio.AbstractEventLoop:
    """One for all examples, because a new one takes longer than an example."""
    loop = asyncio.new_event_loop()
    atexit.register(loop.close)
    return loop


def _smtp(data: bytes) -> None:
    """Replies until the server closes the connection."""
    stream = io.BytesIO(data)

    async def receive(most: int) -> bytes:
        return stream.read(most)

    while True:
        reply = smtp._reply(SimpleNamespace(receive=receive), "greeting", any_line=False)
        code = _event_loop().run_until_complete(reply)
        assert 0 <= code <= 999


def _copies(data: bytes) -> None:
    for record in connections.records(data)[1]:
        connections.key(record)
        if connections.is_balanced(record):
            ipvs_connections.message([record, ipvs_connections.ended(record)])
            assert len(ipvs_connections.virtual_address(record)) in (4, 16)
        else:
            conntrack._addition(connections.decode(record), 300)


def _dhcp(data: bytes) -> None:
    """The answer of a server, which also goes to other directors."""
    answer = dhcp.decode(data)
    if answer.lease is not None:
        assert answer.lease.renewal < answer.lease.rebinding <= answer.lease.seconds
        assert answer.lease.router is None or int(answer.lease.router)


def _recording(data: bytes) -> None:
    for _ in Recording(data.splitlines(keepends=True)).entries():
        pass


def _overrides(data: bytes) -> None:
    readable = {name: value for name, value in parse_overrides(data)[0].items() if value is not None}
    assert parse_overrides(json.dumps(readable).encode())[1] is None, "what is written again is not damaged"


def _capture(data: bytes) -> None:
    for frame in captures.read(data):
        frames.decode(frame.data)


def _frame(version: int, payload: bytes) -> bytes:
    kind = {4: b"\x08\x00", 6: b"\x86\xdd"}[version]
    return MAC + MAC + kind + payload


def _recordings() -> Iterator[bytes]:
    for file in sorted((ROOT / "tests/conformance/recordings").glob("*.jsonl")):
        yield b"".join(file.read_bytes().splitlines(keepends=True)[:3])


PCAP = (
    b"\xd4\xc3\xb2\xa1\x02\x00\x04\x00"
    + bytes(8)
    + b"\xff\xff\x00\x00\x01\x00\x00\x00"
    + bytes(8)
    + 2 * len(_frame(4, IPV4 + V2)).to_bytes(4, "little")
    + _frame(4, IPV4 + V2)
)
VARBIND = agentx.VarBind((1, 3, 6, 1), agentx.Value(agentx.Type.OCTET_STRING, b"text"))
DECODERS = {
    "vrrp": Decoder(_vrrp, (V2, V3)),
    "ah": Decoder(
        ah.decode_ah,
        (ah.encode_ah(ah.AuthenticationHeader(spi=1, sequence=2, icv=bytes(12))) + V2,),
        (WireError,),
    ),
    "auth_hmac": Decoder(
        auth_hmac.decode_trailer,
        (auth_hmac.encode_trailer(auth_hmac.Trailer(key_id=1, sequence=1 << 40)),),
        (WireError,),
    ),
    "ipv4": Decoder(ip.decode_ipv4, (IPV4 + V2,), (WireError,)),
    "arp": Decoder(neighbors.decode_arp, (neighbors.encode_arp(neighbors.gratuitous(MAC, SOURCE)),), (WireError,)),
    "frames": Decoder(
        frames.decode,
        (
            _frame(4, IPV4 + V2),
            neighbors.encode_arp(neighbors.gratuitous(MAC, SOURCE)),
            _frame(6, neighbors.unsolicited(MAC, SOURCE6, router=True)),
        ),
    ),
    "captures": Decoder(_capture, (PCAP,), (captures.CaptureError,)),
    "bfd": Decoder(bfd.decode, (bytes.fromhex("20c003180000000100000002000f4240000f424000000000"),), (WireError,)),
    "connections": Decoder(
        _copies,
        tuple(
            frame
            for way in (
                connections.FourTuple(bytes(4), SOURCE.packed, 1, 2),
                connections.FourTuple(bytes(16), SOURCE6.packed, 1, 2),
            )
            for connection in (connections.Connection(6, 0, 0, way, way, 3, (0, 0), 7),)
            for frame in connections.frames(connections.Kind.PRESENT, [connections.encode(connection), BALANCED] * 2)
        ),
        (WireError,),
    ),
    "ipvs_reports": Decoder(ipvs_connections.read_reports, (ipvs_connections.message([BALANCED] * 3),), (WireError,)),
    "dhcp": Decoder(
        _dhcp,
        (
            answer(
                dhcp.Kind.ACK, 1, {3: packed("192.0.2.1"), 26: b"\x05\xdc", 52: b"\3"}, file=b"\x01\x04\xff\xff\xff\0"
            ),
            answer(
                dhcp.Kind.OFFER, 1, {121: bytes((24, 10, 0, 0)) + packed("192.0.2.1") + bytes(1) + packed("192.0.2.1")}
            ),
            answer(dhcp.Kind.NAK, 1),
        ),
        (WireError,),
    ),
    "dhcp lease": Decoder(
        lambda data: read_grant(data.decode(errors="replace"), 1.0, MAC),
        (f"30 {answer(dhcp.Kind.ACK, 1, mac=MAC).hex()}".encode(),),
        (ValueError,),
    ),
    "dhcp packet": Decoder(dhcp.decode_packet, (dhcp.encode_packet(answer(dhcp.Kind.ACK, 1), SOURCE),), (WireError,)),
    "agentx": Decoder(
        agentx.decode,
        (
            agentx.encode(agentx.Message(kind=agentx.Kind.NOTIFY, varbinds=(VARBIND, VARBIND))),
            agentx.encode(
                agentx.Message(kind=agentx.Kind.GET_NEXT, ranges=(agentx.SearchRange((1, 3), True, (1, 4)),))
            ),
        ),
        (WireError,),
    ),
    "dns": Decoder(lambda data: dns.rcode(data, 1), (dns.query(1, "example.org", "A"),)),
    "icmp": Decoder(lambda data: (icmp.echo_reply(4, data), icmp.echo_reply(6, data)), (b"\0\0\0\0\0\1\0\1text",)),
    "http": Decoder(
        _http,
        (
            b"HTTP/1.1 200 OK\r\nContent-Length: 5\r\n\r\nhello",
            b"HTTP/1.1 100 Continue\r\n\r\nHTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n3\r\nhey\r\n0\r\n\r\n",
        ),
    ),
    "smtp": Decoder(_smtp, (b"220 mail.example.org\r\n", b"250-mail.example.org\r\n250 SIZE\r\n"), (CheckFailed,)),
    "netlink": Decoder(
        lambda data: (netlink.attributes(data), list(netlink._messages(memoryview(data)))),
        (netlink.attribute(1, b"text") + netlink.attribute(2, b"\0\0"), netlink.HEADER.pack(20, 2, 0, 1, 0) + bytes(4)),
    ),
    "control": Decoder(
        read_request,
        (
            b'{"version": 1, "request": "picture"}',
            b'{"version": 1, "request": "command", "name": "reload", "arguments": {}}',
            b'{"version": 1, "request": "record", "role": "vrrp", "wish": {"path": "/tmp/x", "secrets": false}}',
        ),
        (BadRequestError,),
    ),
    "recording": Decoder(_recording, tuple(_recordings()), (RecordingError,)),
    "overrides": Decoder(_overrides, (b'{"failover": {"VI_1": "on"}, "drain": {"10.0.0.1:80": []}}',)),
}

_NUMBERS = (
    b"\0",
    b"\xff",
    b"\x7f",
    b"\x80",
    b"\0\0",
    b"\xff\xff",
    b"\0\0\0\0",
    b"\xff\xff\xff\xff",
    b"\x7f\xff\xff\xff",
)
_WORDS = (
    b"null",
    b"[]",
    b"{}",
    b'""',
    b"-1",
    b"1e999",
    b"99999999999999999999",
    b'"\\ud800"',
    b"[" * 3000,
    b"NaN",
    b"true",
)


def damaged(example: bytes, others: tuple[bytes, ...], random: Random) -> bytes:
    """Change the example in up to four places."""
    data = bytearray(example)
    for _ in range(random.randint(1, 4)):
        start = random.randrange(len(data) + 1)
        end = min(len(data), start + random.choice((1, 1, 2, 4, 16, 100)))
        match random.randrange(6):
            case 0:
                data[start:end] = random.randbytes(end - start)
            case 1:
                del data[start:end]
            case 2:
                data[start:start] = data[start:end] * random.choice((1, 2, 50))
            case 3:
                data[start:end] = random.choice(_NUMBERS)
            case 4:
                data[start:end] = random.choice(_WORDS)
            case 5:
                other = random.choice(others)
                data[start:] = other[random.randrange(len(other) + 1) :]
    return bytes(data)


def try_one(decoder: Decoder, data: bytes) -> None:
    """Any other exception is a fault of the decoder."""
    try:
        decoder.read(data)
    except decoder.errors:
        return
