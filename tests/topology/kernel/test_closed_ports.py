"""Whether a port of this machine is closed, judged without a connection. A real connection confirms each verdict."""

from __future__ import annotations

import socket
from collections.abc import Iterator
from contextlib import ExitStack
from ipaddress import ip_address
from itertools import count

import pytest

from pyvrrp.kernel.netfilter import nat_rules
from pyvrrp.kernel.sockets import closed_ports
from pyvrrp.kernel.user_scripts.blocked_scripts import explain_missing_port
from pyvrrp.time_units import SECOND
from tests.topology.helpers.lab import Lab
from tests.topology.helpers.net import Host, inside

pytestmark = pytest.mark.root

OWN, CONTAINER = "192.0.2.1", "192.0.2.2"
TO_CONTAINER = f"meta l4proto tcp dnat ip to {CONTAINER}:8080"


@pytest.fixture
def director(lab: Lab, monkeypatch: pytest.MonkeyPatch) -> Iterator[Host]:
    """d2 plays a container with a service on port 8080."""
    times = count(id(lab), SECOND)
    monkeypatch.setattr(closed_ports, "monotonic", lambda: next(times))
    closed_ports._is_closed.cache_clear()
    closed_ports._read_sockets.cache_clear()
    lab.hosts["d1"].run_ip("address add fd00::1/64 dev eth0 nodad")
    with ExitStack() as stack:
        listen(stack, lab.hosts["d2"], CONTAINER, 8080)
        yield lab.hosts["d1"]


def listen(stack: ExitStack, host: Host, address: str, port: int) -> None:
    family = socket.AF_INET6 if ":" in address else socket.AF_INET
    with inside(host.namespace):
        stack.enter_context(socket.create_server((address, port), family=family))


def is_closed(host: Host, address: str, port: int, protocol: str = "tcp") -> bool:
    with inside(host.namespace):
        return closed_ports.is_closed(protocol, ip_address(address), port)


def is_refused(host: Host, address: str, port: int) -> bool:
    with inside(host.namespace):
        try:
            socket.create_connection((address, port), timeout=30).close()
        except ConnectionRefusedError:
            return True
    return False


@pytest.mark.parametrize(
    ("listener", "address", "expected"),
    [
        ("0.0.0.0", "127.0.0.1", False),
        ("0.0.0.0", OWN, False),
        ("0.0.0.0", "fd00::1", True),
        ("127.0.0.1", OWN, True),
        (OWN, "127.0.0.1", True),
        ("::", "fd00::1", False),
        ("::", OWN, True),
        ("fd00::1", "::1", True),
    ],
)
def test_a_listener_counts_for_its_addresses(director: Host, listener: str, address: str, expected: bool) -> None:
    with ExitStack() as stack:
        listen(stack, director, listener, 80)
        assert is_closed(director, address, 80) is is_refused(director, address, 80) is expected
        assert is_closed(director, address, 80, "udp")
        assert is_closed(director, address, 81)
    assert is_closed(director, address, 80)


def test_localhost_has_two_addresses_and_other_machines_are_unknown(director: Host) -> None:
    with ExitStack() as stack:
        listen(stack, director, "127.0.0.1", 80)
        assert not is_closed(director, "::1", 80)
    assert not is_closed(director, CONTAINER, 81)
    assert not is_closed(director, "198.18.0.1", 81), "it has no route"


def nat_table(rules: str, hook: str = "output", chains: str = "") -> str:
    return f"table inet nat {{ {chains} chain base {{ type nat hook {hook} priority -100; {rules}; }}; }}"


@pytest.mark.parametrize(
    ("table", "open_ports"),
    [
        (nat_table(f"tcp dport 80 {TO_CONTAINER}"), [80]),
        (nat_table(f"tcp dport 80-81 {TO_CONTAINER}"), [80, 81]),
        (nat_table(f"tcp dport != 80-81 {TO_CONTAINER}"), [79, 82]),
        (nat_table(f"tcp dport > 80 {TO_CONTAINER}"), [81, 82]),
        (nat_table(f"tcp dport {{ 79, 80, 81, 82 }} {TO_CONTAINER}"), [79, 80, 81, 82]),
        (nat_table(f"ip daddr {OWN} {TO_CONTAINER}"), [79, 80, 81, 82]),
        (nat_table("tcp dport 81 jump web", chains=f"chain web {{ {TO_CONTAINER}; }};"), [81]),
        (nat_table("tcp dport vmap { 82 : goto web }", chains=f"chain web {{ tcp dport 82 {TO_CONTAINER}; }};"), [82]),
        (nat_table(f"tcp dport 80 {TO_CONTAINER}", hook="prerouting"), []),
        (nat_table("counter", chains=f"chain unused {{ {TO_CONTAINER}; }};"), []),
    ],
    ids=["port", "range", "other ports", "higher ports", "set", "address", "jump", "map", "prerouting", "unused"],
)
def test_dnat_opens_a_port(director: Host, table: str, open_ports: list[int]) -> None:
    director.run("nft", table)
    for has_closed in (is_closed, is_refused):
        assert [port for port in range(79, 83) if not has_closed(director, OWN, port)] == open_ports, has_closed


@pytest.mark.parametrize(("program", "address"), [("iptables-nft", OWN), ("ip6tables-nft", "fd00::1")])
def test_iptables_opens_a_port_as_for_docker(director: Host, program: str, address: str) -> None:
    for rule in ("-N PORTS", "-A OUTPUT -j PORTS", "-A PORTS -p tcp --dport 80:81 -j REDIRECT --to-ports 8000"):
        director.run(program, "-t", "nat", *rule.split())
    with ExitStack() as stack:
        listen(stack, director, "::" if ":" in address else "0.0.0.0", 8000)
        for has_closed in (is_closed, is_refused):
            assert [port for port in range(79, 83) if not has_closed(director, address, port)] == [80, 81]


def test_too_many_rules_leave_a_doubt(director: Host, monkeypatch: pytest.MonkeyPatch) -> None:
    director.run("nft", nat_table("; ".join(f"tcp dport {port} {TO_CONTAINER}" for port in (1, 2, 3))))
    assert is_closed(director, OWN, 80)
    monkeypatch.setattr(nat_rules, "_MAX_RULES", 2)
    assert not is_closed(director, OWN, 80)


@pytest.mark.parametrize(
    "message",
    [
        "Could not connect to Redis at 127.0.0.1:6379: Cannot assign requested address",
        "Could not connect to Redis at ::1:6379: Cannot assign requested address",
        'psql: error: connection to server at "localhost" (127.0.0.1), port 6379 failed: Cannot assign requested',
        "ERROR 2003 (HY000): Can't connect to MySQL server on 'localhost:6379' (99)",
        f"Patroni is down: curl: (7) Failed to connect to {OWN} port 6379 after 0 ms",
        "bash: line 1: /dev/tcp/127.0.0.1/6379: Cannot assign requested address",
    ],
)
def test_a_lack_of_ports_excuses_only_a_service_that_listens(director: Host, message: str) -> None:
    def is_excused() -> bool:
        with inside(director.namespace):
            return explain_missing_port(message) is not None

    director.set_sysctls("net.ipv4.ip_local_port_range=40000 40000")
    with ExitStack() as stack:
        listen(stack, director, "0.0.0.0", 40000)
        assert not is_excused()
        listen(stack, director, "0.0.0.0", 6379)
        assert is_excused()
