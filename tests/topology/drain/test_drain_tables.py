"""What a drain reads from conntrack, the sockets and the routes of a real kernel."""

from __future__ import annotations

import socket
from collections.abc import Iterator
from contextlib import ExitStack, closing
from ipaddress import ip_address
from unittest.mock import Mock

import pytest

from pyvrrp.kernel.netfilter import conntrack
from pyvrrp.kernel.routes.route_lookups import Packet, find_entries, has_mark_rules, next_hops
from pyvrrp.kernel.sockets import tcp_sockets
from pyvrrp.wire.connections import Connection, FourTuple
from tests.topology.helpers.lab import Lab
from tests.topology.helpers.net import Host, inside

pytestmark = [pytest.mark.root, pytest.mark.normal_priority]
TIME_WAIT = 7


@pytest.fixture
def host(lab: Lab) -> Iterator[Host]:
    with inside(lab.hosts["d1"].namespace):
        yield lab.hosts["d1"]


@pytest.mark.parametrize("has_filter", [True, False], ids=["this kernel", "Linux 4.18"])
@pytest.mark.parametrize("prefix", ["192.0.2.", "2001:db8::"])
def test_only_open_connections_with_nat_are_decoded(
    host: Host, monkeypatch: pytest.MonkeyPatch, prefix: str, has_filter: bool
) -> None:
    client, vip, server, own = (ip_address(f"{prefix}{number}").packed for number in (50, 100, 21, 1))

    def connection(port: int, there: tuple[bytes, bytes], back: tuple[bytes, bytes], **changes: int) -> Connection:
        ways = FourTuple(*there, port, 80), FourTuple(*back, 80, port)
        return Connection(conntrack.TCP, 0, 0, *ways, conntrack.OPEN, (0, 0), 0)._replace(**changes)

    wanted = [
        connection(1, (client, vip), (server, client)),
        connection(2, (client, vip), (server, own)),
        connection(3, (server, client), (client, vip)),
        connection(4, (client, vip), (server, client), zone=5, zone_use=1),
    ]
    others = [
        connection(5, (client, vip), (vip, client), mark=7),
        connection(6, (client, own), (server, client)),
        connection(7, (client, vip), (server, client), protocol=socket.IPPROTO_UDP),
        *(connection(port, (client, vip), (vip, client)) for port in range(1000, 2000)),
        *(connection(port, (client, vip), (server, client), state=TIME_WAIT) for port in range(2000, 3000)),
    ]
    host.run("nft", "table inet nat { chain first { type nat hook prerouting priority -100; }; }")
    dump, parse = conntrack._dump, Mock(wraps=conntrack.parse)
    monkeypatch.setattr(conntrack, "parse", parse)
    if not has_filter:  # all these connections are assured
        monkeypatch.setattr(conntrack, "_dump", lambda sock, family, *rest: dump(sock, family, 4, 4, rest[2]))
    with closing(conntrack.Conntrack()) as table:
        assert not table.add([*wanted, *others], 600)

        def ports(**options: bool) -> list[int]:
            return sorted(found.there.source_port for found in table.read_translated({vip}, **options))

        assert ports() == [1, 2, 3, 4]
        assert parse.call_count == len(wanted)
        assert ports(with_ipvs=True) == [1, 2, 3, 4]
        assert ports(with_marked=True) == [1, 2, 3, 4, 5]


def test_an_empty_table_is_not_listed(host: Host, monkeypatch: pytest.MonkeyPatch) -> None:
    with closing(conntrack.Conntrack()) as table:
        assert table.read() == []  # it loads the module
        monkeypatch.setattr(conntrack, "_dump", lambda *_: pytest.fail("the table is listed"))
        assert list(table.read_in_parts()) == []


def test_ended_connections_are_not_read(host: Host) -> None:
    client, server = ip_address("192.0.2.50").packed, ip_address("192.0.2.21").packed
    connections = [
        Connection(
            protocol, 0, 0, FourTuple(client, server, state, 80), FourTuple(server, client, 80, state), state, (0, 0), 0
        )
        for protocol, state in ((socket.IPPROTO_UDP, 0), *((conntrack.TCP, state) for state in range(3, 9)))
    ]
    with closing(conntrack.Conntrack()) as table:
        assert not table.add(connections, 600)
        assert sorted(conntrack.parse(body).state for body in table.read()) == [0, 3, 4, 5]
        assert sum(map(len, table.read_in_parts())) == 4


@pytest.mark.parametrize("prefix", ["192.0.2.", "2001:db8::"])
def test_zones_are_decoded_for_each_direction(host: Host, prefix: str) -> None:
    client, server = (ip_address(f"{prefix}{number}").packed for number in (50, 21))
    connections = [
        Connection(
            protocol,
            5 * use,
            use,
            FourTuple(client, server, use, 80),
            FourTuple(server, client, 80, use),
            state,
            (0, 0),
            7,
        )
        for protocol, state in ((conntrack.TCP, conntrack.OPEN), (socket.IPPROTO_UDP, 0))
        for use in range(4)
    ]
    with closing(conntrack.Conntrack()) as table:
        assert not table.add(connections, 600)
        assert sorted(conntrack.parse(body)._replace(more=b"") for body in table.read()) == connections


def test_the_kernel_filters_the_sockets(host: Host) -> None:
    host.run_ip("address add 2001:db8::1 dev lo nodad", "address add 2001:db8::2 dev lo nodad")
    addresses = list(map(ip_address, ("127.0.0.2", "2001:db8::1", "127.0.0.3", "2001:db8::2")))
    with ExitStack() as stack:
        server = stack.enter_context(socket.create_server(("::", 80), family=socket.AF_INET6, dualstack_ipv6=True))
        for address in addresses:
            stack.enter_context(socket.create_connection((str(address), 80), 20, (str(address), 0)))
            stack.enter_context(server.accept()[0])
        for number in range(1, 5):
            wanted = addresses[:number]
            assert len(list(tcp_sockets._dump(wanted))) == 2 * number
            assert {found.flow.vip for found in tcp_sockets.read_tcp_sockets(wanted)} == set(wanted)
        many = [addresses[0] + number for number in range(5000)]
        assert len(tcp_sockets.read_tcp_sockets(many)) == 4


def test_a_client_without_a_route_does_not_disturb_the_other_lookups(host: Host) -> None:
    host.run_ip("route add 10.1.0.0/16 via 192.0.2.9", "route add blackhole 10.2.0.0/16")
    packets = [Packet(ip_address(address)) for address in ("10.1.0.1", "10.2.0.1", "10.3.0.1", "192.0.2.7")] * 300
    device = socket.if_nametoindex("eth0")
    assert next_hops(packets) == [(device, ip_address("192.0.2.9")), None, None, (device, None)] * 300
    assert [route and route.destination.prefixlen for route in find_entries(packets)] == [16, None, None, 24] * 300


@pytest.mark.parametrize("version", ["-4", "-6"])
def test_rules_with_marks_are_found(host: Host, version: str) -> None:
    assert not has_mark_rules()
    host.run("ip", version, "rule", "add", "fwmark", "7", "table", "300")
    assert has_mark_rules()
