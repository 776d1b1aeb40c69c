"""Connections of IPVS, from the kernel's table to the datagram for another kernel."""

from __future__ import annotations

import struct

import pytest

from pyvrrp.wire import connections
from pyvrrp.wire.ipvs_connections import (
    Services,
    encode,
    ended,
    key,
    message,
    read_reports,
    taken_over,
    timeout,
    uncertain,
    virtual_address,
    without_new_connections,
)

REAL = bytes((10, 9, 9, 8))
TCP = b"TCP 0A010101 04D3 0A000002 0050 0A090908 1F90 ESTABLISHED     898"
IPV6 = (
    b"UDP fd77:0000:0000:0000:0000:0000:0000:0100 04D3 fd77:0000:0000:0000:0000:0000:0000:0001 0035"
    b" fd71:0000:0000:0000:0000:0000:0000:0011 0035 UDP             298"
)
TEMPLATE = b"IP  0A010101 0000 00000007 0000 0A090908 0000 NONE            298"


def test_a_datagram_has_the_format_of_the_kernel() -> None:
    records = [encode(line.split(), {REAL: 3}, 300) for line in (TCP, IPV6, TEMPLATE)]
    datagram = message(records)
    assert struct.unpack("!BBHBbH", datagram[:8]) == (0, 0, len(datagram), 3, 1, 0)
    first, second, third = datagram[8:44], datagram[44:116], datagram[116:]
    ipv4, ipv6 = "!BBHIHHHHII4s4s4s", "!BBHIHHHHII16s16s16s"
    client, virtual = bytes((10, 1, 1, 1)), bytes((10, 0, 0, 2))
    assert struct.unpack(ipv4, first) == (0, 6, 36, 3, 1, 1235, 80, 8080, 0, 898, client, virtual, REAL)
    assert struct.unpack(ipv6, second)[:10] == (1, 17, 72, 0, 0, 1235, 53, 53, 0, 300)
    assert struct.unpack(ipv4, third) == (0, 0, 36, 0x1003, 0, 0, 0, 0, 7, 300, client, bytes((0, 0, 0, 7)), REAL)


@pytest.mark.parametrize("state", [b"SYN_RECV", b"FIN_WAIT", b"TIME_WAIT", b"CLOSE"])
def test_connections_that_begin_or_end_are_not_copied(state: bytes) -> None:
    assert encode(TCP.replace(b"ESTABLISHED", state).split(), {}) == b""


def test_an_uncertain_connection_is_inactive_and_can_be_copied_again() -> None:
    record, changed = encode(TCP.split(), {}), uncertain(TCP.split())
    assert struct.unpack("!BBHIHHHHII4s4s4s", message([changed])[8:])[3:5] == (0x100, 0)
    assert key(changed) == key(record)
    assert encode(TCP.replace(b"ESTABLISHED", b"NONE").split(), {}) == record
    assert uncertain(TEMPLATE.split()) == uncertain(TCP.replace(b"ESTABLISHED", b"CLOSE").split()) == b""


def test_the_virtual_address_of_a_record() -> None:
    assert virtual_address(encode(TCP.split(), {})) == bytes((10, 0, 0, 2))
    assert virtual_address(encode(IPV6.split(), {})) == bytes.fromhex("fd77" + 13 * "00" + "01")


def test_an_ended_connection_has_the_same_key() -> None:
    for line in (TCP, IPV6):
        record = encode(line.split(), {})
        assert ended(record) != record
        assert len(ended(record)) == len(record)
        assert key(ended(record)) == key(record) == connections.key(record)
        assert connections.records(next(connections.frames(connections.Kind.ENDED, [record])))[1] == [record]


@pytest.mark.parametrize(
    ("line", "seconds"),
    [
        (TEMPLATE, 600),
        (b"IP  fd77:0000:0000:0000:0000:0000:0000:0100 0000 0000:0007:0000:0000:0000:0000:0000:0000 0000", 600),
        (b"TCP 0A010101 0000 0A000002 0050 0A090908 1F90", 3600),
        (b"TCP 0A010101 0000 0A000002 0000 0A090908 0000", 7200),
        (b"UDP 0A010101 0000 0A000002 0050 0A090908 1F90", 0),
        (TCP, 0),
    ],
)
def test_a_client_stays_with_its_server_for_the_whole_persistence_timeout(line: bytes, seconds: int) -> None:
    virtual = bytes((10, 0, 0, 2))
    services = Services({}, {(0, b"\0\0\0\x07", 0): 600, (6, virtual, 80): 3600, (6, virtual, 21): 7200})
    assert services.lasting(line.split()) == seconds


def test_the_mark_of_an_ipv6_service() -> None:
    client, server = "fd77:0000:0000:0000:0000:0000:0000:0100", "fd71:0000:0000:0000:0000:0000:0000:0011"
    line = f"IP {client} 0000 0000:0007:0000:0000:0000:0000:0000:0000 0000 {server} 0000 NONE 298"
    record = encode(line.encode().split(), {})
    assert struct.unpack("!BBHIHHHHII", message([record], 5)[8:32])[8] == 7
    assert message([record], 5)[1] == 5


def test_reports_have_the_records_of_the_table() -> None:
    records = [encode(line.split(), {REAL: 3}) for line in (TCP, IPV6, TEMPLATE)]
    assert read_reports(message(records)) == [(record, True, timeout(record)) for record in records]


def test_the_options_of_a_report_are_skipped() -> None:
    """The FTP helper adds 26 bytes of sequence numbers."""
    record = encode(TCP.split(), {})
    with_options = record[:3] + struct.pack("!HI", 36 + 26, 0x600) + record[9:] + bytes((1, 24)) + bytes(24 + 2)
    assert read_reports(message([with_options, record])) == 2 * [(record, True, 898)]


@pytest.mark.parametrize("line", [TEMPLATE + b" sip call-1", b"TCP 0A010101 0000 0A000002 FFFF 0A090908 FFFF NONE 9"])
def test_templates_that_a_backup_cannot_use_are_not_copied(line: bytes) -> None:
    assert encode(line.split(), {}) == b""


def test_the_updates_after_a_takeover() -> None:
    services = Services({}, {(0, b"\0\0\0\x07", 0): 12})
    assert timeout(taken_over(encode(TEMPLATE.split(), {}), services)) == 12
    assert taken_over(encode(TCP.split(), {}), services) == uncertain(TCP.split())


def test_a_takeover_leaves_out_only_new_tcp_connections() -> None:
    connection, template = encode(TCP.split(), {}), encode(TEMPLATE.split(), {})
    seconds = timeout(connection)
    assert list(without_new_connections([connection], [], seconds + 1)) == []
    assert list(without_new_connections([connection], [connection], seconds + 1)) == [connection]
    assert list(without_new_connections([connection], [], seconds + 2)) == [connection], "it may have ended elsewhere"
    assert list(without_new_connections([connection], [], seconds - 1)) == [connection], "only a copy lasts longer"
    assert list(without_new_connections([template], [], timeout(template))) == [template]
