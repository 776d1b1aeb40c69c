"""nftables_ipvs: the addresses of a group get one mark, and IPVS one service for it."""

from __future__ import annotations

from dataclasses import replace
from ipaddress import ip_address

import pytest

from pyvrrp.core.lvs.ipvs_table import RemoveService
from pyvrrp.core.lvs.messages import AddressesChanged, MarkPackets, Reconfigured, StopRequested, TimePassed
from pyvrrp.core.lvs.nftables_marks import MarkAllocator, MarkRule, MarkTable, mark_table, ruleset
from pyvrrp.core.lvs.snapshot import LvsSnapshot
from pyvrrp.model.config import Config
from pyvrrp.model.globals import Firewall
from pyvrrp.model.lvs import Protocol, ServiceKey, VirtualServer
from pyvrrp.net import AF_INET, AF_INET6
from tests.fakes.ipvs import FakeIpvs
from tests.unit.core.lvs.helpers.groups import addresses, group, served
from tests.unit.core.lvs.helpers.samples import RS1, RS2, Driver, config, real_server, virtual_server

FIREWALL = Firewall(nftables_ipvs="keepalived_ipvs")
PAIR = addresses("192.0.2.10", "192.0.2.11")
SIX = addresses("2001:db8::1", "2001:db8::1")


def mark(number: int, family: int = AF_INET) -> ServiceKey:
    return ServiceKey(family, None, None, number)


def played(*virtuals: VirtualServer, previous: LvsSnapshot | None = None) -> Driver:
    """A driver that can set marks."""
    return Driver(marking(*virtuals), table={}, previous=previous, marking=True)


def marking(*virtuals: VirtualServer) -> Config:
    return config(*virtuals, firewall=FIREWALL)


def reload(driver: Driver, configuration: Config, *, able: bool = True) -> None:
    driver.handle(Reconfigured(driver.at, configuration, marking=able))


def tables(driver: Driver) -> list[MarkTable]:
    return [action.table for action in driver.actions if isinstance(action, MarkPackets)]


def test_a_group_is_one_service_for_each_ip_version() -> None:
    driver = played(served(group(PAIR, SIX), real_server(RS1)))
    assert list(driver.balancer.wanted()) == [mark(1000), mark(1000, AF_INET6)]
    assert tables(driver) == [
        MarkTable(entries=(MarkRule(Protocol.TCP, PAIR, 1000), MarkRule(Protocol.TCP, SIX, 1000))),
    ]
    (virtual,) = driver.balancer.snapshot(None).virtual_servers
    assert virtual.services == ("FWM 1000 for 2 addresses", "FWM 1000 inet6 for 1 addresses")


def test_each_group_and_protocol_has_an_unused_mark() -> None:
    one, two = group(PAIR), group(addresses("192.0.2.20", "192.0.2.21"), name="H")
    udp = served(one, real_server(RS1), protocol=Protocol.UDP)
    marked = replace(one, ranges=(), marks=group(marks=(1001,)).marks, name="M")
    virtuals = [
        served(one, real_server(RS1)),
        served(one, real_server(RS2), ordinal=1),
        replace(udp, key=replace(udp.key, ordinal=2)),
        served(two, real_server(RS1)),
        served(marked, real_server(RS1)),
    ]
    given = MarkAllocator({}).apply(virtuals, FIREWALL)
    assert [virtual.group and virtual.group.mark for virtual in given] == [1000, 1000, 1002, 1003, 0]


def test_a_group_gives_up_a_mark_that_a_new_virtual_server_uses() -> None:
    allocator = MarkAllocator({("G", Protocol.TCP): 1000, ("H", Protocol.TCP): 1001})
    virtuals = [served(group(PAIR, name=name), real_server(RS1)) for name in "GH"]
    given = allocator.apply([*virtuals, virtual_server(real_server(RS2), key=mark(1000))], FIREWALL)
    assert [virtual.group and virtual.group.mark for virtual in given] == [1002, 1001, None]


def test_marks_stay_the_same_in_reloads_and_new_workers() -> None:
    first, second = served(group(PAIR), real_server(RS1)), served(group(SIX, name="H"), real_server(RS2))
    driver = played(first, second)
    reported = driver.balancer.snapshot(None)
    assert reported.marks == (("G", "TCP", 1000), ("H", "TCP", 1001))
    shifted = served(group(addresses("2001:db8::2", "2001:db8::3"), name="H"), real_server(RS2))
    reload(driver, marking(shifted))
    assert list(driver.balancer.wanted()) == [mark(1001, AF_INET6)]
    assert [op.key for op in driver.operations if isinstance(op, RemoveService)] == [mark(1000)]
    assert [entry.mark for table in tables(driver) for entry in table.entries] == [1001]
    heir = played(shifted, first, previous=reported)
    assert list(heir.balancer.wanted()) == [mark(1001, AF_INET6), mark(1000)]


def test_without_nftables_each_address_is_a_service() -> None:
    driver = played(served(group(PAIR), real_server(RS1)))
    reload(driver, marking(served(group(PAIR), real_server(RS1))), able=False)
    assert [str(key) for key in driver.balancer.wanted()] == ["[192.0.2.10]:tcp:80", "[192.0.2.11]:tcp:80"]
    assert tables(driver) == [MarkTable()]
    reload(driver, marking(served(group(PAIR), real_server(RS1))), able=False)
    assert tables(driver) == []


def test_a_new_worker_without_marks_removes_the_table() -> None:
    reported = played(served(group(PAIR), real_server(RS1))).balancer.snapshot(None)
    driver = Driver(config(served(group(PAIR), real_server(RS1))), table={}, previous=reported)
    assert tables(driver) == [MarkTable()]


@pytest.mark.parametrize("release", [True, False])
def test_a_stop_removes_the_table(release: bool) -> None:
    driver = played(served(group(PAIR), real_server(RS1)))
    driver.handle(StopRequested(driver.at, release=release))
    assert tables(driver) == ([MarkTable()] if release else [])


def test_an_unchanged_reload_does_not_change_the_table() -> None:
    driver = played(served(group(PAIR), real_server(RS1)))
    reload(driver, marking(served(group(PAIR), real_server(RS1))))
    assert tables(driver) == []


def test_ha_suspend_uses_the_addresses() -> None:
    driver = played(served(group(PAIR), real_server(RS1), ha_suspend=True))
    driver.handle(AddressesChanged(driver.at, (ip_address("192.0.2.12"),)))
    deadline = driver.balancer.deadline()
    assert deadline is not None
    assert driver.handle(TimePassed(deadline)) == []
    driver.handle(AddressesChanged(driver.at, (ip_address("192.0.2.11"),)))
    assert driver.logs == ["Activating healthchecker for service [10.0.0.1]:tcp:80 for VS [G]:0"]


def test_an_address_in_several_groups_belongs_to_the_first() -> None:
    wide = served(group(addresses("192.0.2.10", "192.0.2.20")), real_server(RS1))
    inside = served(group(addresses("192.0.2.12", "192.0.2.12"), name="H"), real_server(RS1))
    other = served(group(addresses("192.0.2.12", "192.0.2.12", 443), name="I"), real_server(RS1))
    every = served(group(addresses("192.0.2.8", "192.0.2.30"), name="J"), real_server(RS1))
    marked = MarkAllocator({}).apply([inside, wide, other, every], FIREWALL)
    reported = [(str(entry.range), entry.mark) for entry in mark_table(marked, FIREWALL).entries]
    assert reported == [
        ("192.0.2.12 80", 1000),
        ("192.0.2.10-192.0.2.11 80", 1001),
        ("192.0.2.13-192.0.2.20 80", 1001),
        ("192.0.2.12 443", 1002),
        ("192.0.2.8-192.0.2.9 80", 1003),
        ("192.0.2.21-192.0.2.30 80", 1003),
    ]


def test_the_ruleset() -> None:
    table = MarkTable(
        name="own",
        priority=-5,
        entries=(
            MarkRule(Protocol.TCP, PAIR, 1000),
            MarkRule(Protocol.TCP, addresses("192.0.2.5", "192.0.2.5", 0), 1001),
            MarkRule(Protocol.UDP, SIX, 1002),
        ),
    )
    assert table.families == [4, 6]
    pair = "flags interval; elements = { 192.0.2.10-192.0.2.11 . 80 : 1000 };"
    assert ruleset(table, 4).splitlines() == [
        "add table ip own",
        "delete table ip own",
        "table ip own {",
        f"\tmap tcp_map {{ type ipv4_addr . inet_service : mark; {pair} }}",
        "\tmap tcp_any_map { type ipv4_addr : mark; flags interval; elements = { 192.0.2.5 : 1001 }; }",
        "\tchain in {",
        "\t\ttype filter hook input priority -5; policy accept;",
        "\t\tmeta l4proto tcp meta mark set ip daddr . tcp dport map @tcp_map counter return",
        "\t\tmeta l4proto tcp meta mark set ip daddr map @tcp_any_map counter return",
        "\t}",
        "}",
    ]
    assert "ip6 daddr . udp dport map @udp_map" in ruleset(table, 6)


def test_each_change_of_the_table_is_applied() -> None:
    """Through a table that refuses what IPVS would."""
    ipvs = FakeIpvs()
    driver = played(served(group(PAIR), real_server(RS1)))
    assert ipvs.apply(driver.operations) == []
    assert list(ipvs.services) == [mark(1000)]
