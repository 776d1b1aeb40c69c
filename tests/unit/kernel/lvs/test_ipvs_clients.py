"""Which half-open connections in IPVS show that clients get no answer."""

from __future__ import annotations

from ipaddress import IPv6Address, ip_address

import pytest

from pyvrrp.kernel.lvs import ipvs_clients
from pyvrrp.model.endpoint import Endpoint
from pyvrrp.time_units import MINUTE
from tests.unit.kernel.helpers.connection_table import fake_connections

CLIENT, DIRECTOR = 99, 1
WAITING = 3 * [("SYN_RECV", 55, CLIENT, 4000)]
"""State, seconds until it expires, client, and its port. The last packets came 5 seconds ago."""


@pytest.mark.parametrize("network", ["192.0.2.0", "2001:db8::"])
@pytest.mark.parametrize(
    ("connections", "expected"),
    [
        (WAITING, 3),
        ([*WAITING, ("ESTABLISHED", 280, CLIENT, 1)], 3),
        ([*WAITING, ("ESTABLISHED", 298, CLIENT, 1)], 0),
        ([*WAITING, ("FIN_WAIT", 10, CLIENT, 1), ("TIME_WAIT", 100, CLIENT, 2)], 3),
        ([*WAITING, ("ESTABLISHED", 10, CLIENT, 1), ("CLOSE", 9, CLIENT, 2)], 0),
        ([*WAITING, ("ESTABLISHED", 2**64 // 1000, CLIENT, 1)], 3),  # a late timer on Linux 4.18
        ([*WAITING, ("NEW_STATE", 1, CLIENT, 1)], 0),
        ([*WAITING, ("NONE", 359, CLIENT, 0)], 3),  # persistence
        ([*3 * [("SYN_RECV", 59, CLIENT, 4000)], ("ESTABLISHED", 10, CLIENT, 1)], 0),  # the answers are on their way
        (3 * [("SYN_RECV", 55, DIRECTOR, 4000)], 0),
        ([*WAITING, ("SYN_RECV", 55, DIRECTOR, 4000)], 3),
    ],
)
def test_waiting_clients(
    network: str, connections: list[tuple[str, int, int, int]], expected: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    first = ip_address(network)

    def spelled(number: int) -> str:
        address = first + number
        return address.exploded if isinstance(address, IPv6Address) else f"{int(address):08X}"

    rows = [
        ["TCP", spelled(client), f"{port:04X}", spelled(10), "0050", spelled(21), "0050", state, str(expires)]
        for state, expires, client, port in connections
    ]
    timeouts = {**ipvs_clients._FIXED_TIMEOUTS, "ESTABLISHED": 300, "FIN_WAIT": 30}
    fake_connections(monkeypatch, rows)
    monkeypatch.setattr(ipvs_clients, "_timeouts", lambda: timeouts)
    monkeypatch.setattr(ipvs_clients, "_own_addresses", lambda: {first + DIRECTOR})
    virtual = Endpoint(first + 10, 80)
    assert ipvs_clients.read_client_table().half_open() == ({(virtual, first + 21): expected} if expected else {})
    assert len(ipvs_clients.read_client_table().waiting_at(virtual)) == expected


@pytest.mark.parametrize(
    ("protocol", "client", "states", "is_served"),
    [
        ("TCP", CLIENT, ["TIME_WAIT"], True),
        ("TCP", CLIENT, ["TIME_WAIT", "SYN_RECV"], False),
        ("TCP", CLIENT, ["CLOSE"], False),
        ("TCP", DIRECTOR, ["TIME_WAIT"], False),
        ("UDP", CLIENT, ["UDP"], True),
        ("UDP", DIRECTOR, ["UDP"], False),
    ],
)
def test_served_ports(
    protocol: str, client: int, states: list[str], is_served: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    start = [protocol, f"C00002{client:02X}", "9C40", "C000020A", "0035", "0A000001", "0035"]
    fake_connections(monkeypatch, [[*start, state, "50"] for state in states])
    monkeypatch.setattr(ipvs_clients, "_timeouts", lambda: ipvs_clients._FIXED_TIMEOUTS)
    monkeypatch.setattr(ipvs_clients, "_own_addresses", lambda: {ip_address(f"192.0.2.{DIRECTOR}")})
    found = [f"{kind.name} {port}" for kind, port in ipvs_clients.read_client_table().served_ports()]
    assert found == [f"{protocol} 192.0.2.10:53"] * is_served


def test_the_own_addresses_come_from_the_kernel(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(ipvs_clients.network_lock, "LONGEST_WAIT", MINUTE)  # for a busy machine
    assert ip_address("127.0.0.1") in set(ipvs_clients._own_addresses())
