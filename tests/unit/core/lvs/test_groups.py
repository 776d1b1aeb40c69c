"""Virtual servers of a group: one service in IPVS for each address and mark, all with the same pool."""

from __future__ import annotations

from dataclasses import replace
from ipaddress import IPv4Address, ip_address

from pyvrrp.core.lvs.ipvs_table import AddDestination, AddService, RemoveDestination, RemoveService, SetService
from pyvrrp.core.lvs.messages import AddressesChanged, StartCheck, TableRead, TimePassed, TrackedValueChanged
from pyvrrp.model.checkers import FileCheck
from pyvrrp.model.lvs import Protocol, ServiceKey
from pyvrrp.model.real_server import Forwarding, RealServer
from pyvrrp.model.tracked import TrackFile
from pyvrrp.net import AF_INET
from pyvrrp.time_units import SECOND
from tests.fakes.ipvs import FakeIpvs
from tests.unit.core.lvs.helpers.groups import addresses, group, served
from tests.unit.core.lvs.helpers.samples import (
    RS1,
    RS2,
    SORRY,
    VIP,
    Driver,
    config,
    endpoint,
    real_server,
    virtual_server,
)

MARK = ServiceKey(AF_INET, None, None, 7)


def tcp(address: str, port: int = 80) -> ServiceKey:
    return ServiceKey.of(endpoint(f"{address}:{port}"), Protocol.TCP)


def test_each_entry_is_a_service_with_all_real_servers() -> None:
    driver = Driver(
        config(served(group(addresses("192.0.2.10", "192.0.2.11"), marks=(7,)), real_server(RS1))), table={}
    )
    wanted = driver.balancer.wanted()
    assert list(wanted) == [tcp("192.0.2.10"), tcp("192.0.2.11"), MARK]
    assert [list(pool) for _, pool in wanted.values()] == [[RS1], [RS1], [RS1]]
    (virtual,) = driver.balancer.snapshot(None).virtual_servers
    assert virtual.services == ("TCP 192.0.2.10:80", "TCP 192.0.2.11:80", "FWM 7")


def test_with_dr_and_tun_a_server_has_the_port_of_each_service() -> None:
    tunnel = RealServer(endpoint=RS1, forwarding=Forwarding.TUN)
    nat = RealServer(endpoint=RS2)
    ranges = group(addresses("192.0.2.10", "192.0.2.10", 80), addresses("192.0.2.10", "192.0.2.10", 443), marks=(7,))
    driver = Driver(config(served(ranges, tunnel, nat)), table={})
    ports = [[str(at) for at in pool] for _, pool in driver.balancer.wanted().values()]
    assert ports == [["10.0.0.1:80", "10.0.0.2:80"], ["10.0.0.1:443", "10.0.0.2:80"], ["10.0.0.1:0", "10.0.0.2:80"]]


def test_a_failed_server_is_removed_from_all_services() -> None:
    ranges = group(addresses("192.0.2.10", "192.0.2.12"))
    driver = Driver(config(served(ranges, real_server(RS1), sorry_server=SORRY)), table={})
    driver.take_down(RS1)
    keys = [tcp(f"192.0.2.{n}") for n in (10, 11, 12)]
    assert [op.key for op in driver.operations if isinstance(op, RemoveDestination)] == keys
    assert [op.key for op in driver.operations if isinstance(op, AddDestination)] == keys


def test_a_reload_only_adds_and_removes_changed_services() -> None:
    before = group(addresses("192.0.2.1", "192.0.2.3"))
    after = group(addresses("192.0.2.2", "192.0.2.4"))
    driver = Driver(config(served(before, real_server(RS1))), table={})
    driver.reload(config(served(after, real_server(RS1))))
    kept = [op for op in driver.operations if not isinstance(op, (AddDestination, AddService))]
    assert kept == [RemoveService(tcp("192.0.2.1"))]
    assert [op.service.key for op in driver.operations if isinstance(op, AddService)] == [tcp("192.0.2.4")]


def test_a_service_of_two_virtual_servers_has_the_servers_of_both() -> None:
    tcps = served(group(addresses("192.0.2.10", "192.0.2.10"), marks=(7,)), real_server(RS1))
    udps = served(
        group(addresses("192.0.2.10", "192.0.2.10"), marks=(7,)),
        real_server(RS2),
        protocol=Protocol.UDP,
        ordinal=1,
    )
    driver = Driver(config(tcps, udps), table={})
    assert list(driver.balancer.wanted()[MARK][1]) == [RS1, RS2]
    driver.take_down(RS2)
    assert RemoveDestination(MARK, RS2) in driver.operations
    assert list(driver.balancer.wanted()[MARK][1]) == [RS1]
    driver.reload(config(udps))
    assert RemoveService(MARK) not in driver.operations
    assert RemoveDestination(MARK, RS1) in driver.operations
    driver.reload(config(virtual_server(real_server(RS1))))
    assert RemoveService(MARK) in driver.operations


def test_a_tracked_file_removes_no_server_that_another_virtual_server_uses() -> None:
    ranges = group(marks=(7,))
    tracking = replace(real_server(RS1), tracked_checks=(FileCheck(track_file="load", weight=0),))
    both = config(served(ranges, tracking, real_server(RS2)), served(ranges, real_server(RS1), ordinal=1))
    driver = Driver(replace(both, track_files=(TrackFile(name="load", file="/run/load"),)), table={})
    driver.handle(TrackedValueChanged(driver.at, "/run/load", 1))
    assert "Removing service [10.0.0.1]:tcp:80 from VS [G]:0" in driver.logs
    assert driver.operations == []


def test_servers_that_differ_only_in_ports_are_one_destination_with_dr() -> None:
    one = real_server(endpoint("10.0.0.1:80"), forwarding=Forwarding.DR)
    other = real_server(endpoint("10.0.0.1:81"), forwarding=Forwarding.DR)
    driver = Driver(config(served(group(addresses("192.0.2.10", "192.0.2.10")), one, other)), table={})
    driver.take_down(endpoint("10.0.0.1:80"))
    assert not any(isinstance(op, RemoveDestination) for op in driver.operations)
    driver.take_down(endpoint("10.0.0.1:81"))
    assert RemoveDestination(tcp("192.0.2.10"), RS1) in driver.operations


def test_a_changed_scheduler_is_changed_in_every_service() -> None:
    ranges = group(addresses("192.0.2.10", "192.0.2.11"))
    driver = Driver(config(served(ranges, real_server(RS1))), table={})
    changed = served(ranges, real_server(RS1), persistence_timeout=60, persistence_netmask=IPv4Address("255.255.0.0"))
    driver.reload(config(changed))
    assert [type(op) for op in driver.operations] == [SetService, SetService]


def test_the_counters_of_all_services_are_added_up() -> None:
    ranges = group(addresses("192.0.2.10", "192.0.2.11"))
    driver = Driver(config(served(ranges, real_server(RS1))), table={})
    kernel = FakeIpvs()
    kernel.apply(driver.operations)
    (virtual,) = driver.balancer.snapshot(kernel.dump(kernel.services)).virtual_servers
    assert virtual.in_kernel
    assert virtual.drift == ()
    del kernel.services[tcp("192.0.2.11")]
    (virtual,) = driver.balancer.snapshot(kernel.dump(kernel.services)).virtual_servers
    assert not virtual.in_kernel
    assert [str(difference) for difference in virtual.drift] == ["TCP 192.0.2.11:80 (rr) is missing"]


def test_ha_suspend_waits_for_an_address_of_the_group() -> None:
    ranges = group(addresses("192.0.2.10", "192.0.2.11"))
    driver = Driver(config(served(ranges, real_server(RS1), ha_suspend=True)), table={})
    driver.handle(AddressesChanged(driver.at, (ip_address("192.0.2.99"),)))
    for _ in range(3):
        driver.at = max(driver.at, driver.balancer.deadline() or 0)
        assert not any(isinstance(action, StartCheck) for action in driver.handle(TimePassed(driver.at)))
    driver.handle(AddressesChanged(driver.at, (ip_address("192.0.2.11"),)))
    assert driver.logs == ["Activating healthchecker for service [10.0.0.1]:tcp:80 for VS [G]:0"]
    arrived = driver.at
    driver.next_check()
    assert driver.at <= arrived + 4 * SECOND, "warmup, not delay_loop"
    driver.handle(AddressesChanged(driver.at, ()))
    assert driver.logs == ["Suspending healthchecker for service [10.0.0.1]:tcp:80 for VS [G]:0"]


def test_a_virtual_server_and_a_group_can_have_the_same_address() -> None:
    plain = virtual_server(real_server(RS1))
    grouped = served(group(addresses("192.0.2.10", "192.0.2.10")), real_server(RS2))
    driver = Driver(config(plain, grouped), table={})
    driver.handle(TableRead(driver.at, driver.balancer.wanted()))
    assert driver.actions == []
    assert list(driver.balancer.wanted()[VIP][1]) == [RS1, RS2]
