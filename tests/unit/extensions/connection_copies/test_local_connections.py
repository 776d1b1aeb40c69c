"""Connections that end on the master itself are never copied, and cost it no memory."""

from __future__ import annotations

import tracemalloc
from collections.abc import Callable, Iterator
from ipaddress import ip_address
from unittest.mock import Mock

import pytest

from pyvrrp.extensions.connection_copies import master
from pyvrrp.extensions.connection_copies.moving import OwnAddresses
from pyvrrp.kernel.netfilter import conntrack
from pyvrrp.wire.connections import Connection, FourTuple, decode
from tests.unit.kernel.helpers.samples import ESTABLISHED, STATUS, TIMEOUT

PORT = 54321
"""The client's port in `entry`."""
HOSTS = {"director": 1, "vip": 10, "container": 17, "server": 21, "client": 100}


def address(host: str, version: int = 4) -> bytes:
    return ip_address(f"192.0.2.{HOSTS[host]}" if version == 4 else f"2001:db8::{HOSTS[host]}").packed


def own_addresses(version: int = 4) -> OwnAddresses:
    director, vip, container = (address(host, version) for host in ("director", "vip", "container"))
    return OwnAddresses(frozenset({director, vip}), frozenset({vip}), {container})


def entry(source: str, destination: str, answering: str, version: int = 4) -> bytes:
    """A TCP connection in the kernel's format. If `answering` is not its destination, NAT has changed that."""
    there = FourTuple(address(source, version), address(destination, version), PORT, 80)
    back = FourTuple(address(answering, version), there.source, 80, PORT)
    connection = Connection(conntrack.TCP, 0, 0, there, back, conntrack.OPEN, (0, 0), 0)
    ways = conntrack._identity(connection) + conntrack._flow(conntrack._BACK, connection, back)
    return ways + bytes.fromhex(STATUS + TIMEOUT + ESTABLISHED)


def master_of(parts: Callable[[], Iterator[list[bytes]]], monkeypatch: pytest.MonkeyPatch) -> master.Master:
    monkeypatch.setattr(master, "start_task", lambda work: work.close())
    return master.Master(Mock(is_balancer=False), Mock(read_in_parts=parts), Mock())


@pytest.mark.parametrize("version", [4, 6])
@pytest.mark.parametrize(
    "hosts",
    [
        ("client", "vip", "vip"),
        ("client", "director", "director"),
        ("director", "server", "server"),
        ("client", "server", "director"),
        ("client", "vip", "container"),
    ],
    ids=["web server", "own address", "proxy", "redirect", "published port"],
)
async def test_local_connections_need_no_memory(
    hosts: tuple[str, str, str], version: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    body, count = entry(*hosts, version), 500

    def parts() -> Iterator[list[bytes]]:
        for port in range(count):
            yield [body.replace(PORT.to_bytes(2), port.to_bytes(2))]
        yield [entry("client", "vip", "server", version)]

    monkeypatch.setattr(OwnAddresses, "read", lambda place: own_addresses(version))
    role = master_of(parts, monkeypatch)
    tracemalloc.start()
    try:
        _, present = await role._poll()
        _, peak = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert [decode(record).back.source for record in present] == [address("server", version)]
    assert peak < count * len(body) // 2, "it does not even collect them during a poll"


async def test_a_connection_is_copied_only_while_this_machine_has_neither_of_its_ends(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    role = master_of(lambda: iter([[entry("client", "server", "server")]]), monkeypatch)

    async def ended_and_present(*here: str) -> list[int]:
        own = OwnAddresses(frozenset(map(address, here)), frozenset())
        monkeypatch.setattr(OwnAddresses, "read", lambda place: own)
        return [len(records) for records in await role._poll()]

    assert await ended_and_present("director") == [0, 1]
    assert await ended_and_present("director", "server") == [1, 0]
    assert await ended_and_present("director", "server") == [0, 0]
    assert await ended_and_present("director") == [0, 1]
