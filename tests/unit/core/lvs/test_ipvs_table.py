"""The operations that change one IPVS table to another."""

from __future__ import annotations

from dataclasses import replace
from ipaddress import IPv4Address

import pytest

from pyvrrp.core.lvs.ipvs_table import (
    AddDestination,
    AddService,
    Destination,
    RemoveDestination,
    RemoveService,
    Service,
    SetDestination,
    SetService,
    Table,
    plan,
    services_of,
)
from pyvrrp.model.endpoint import Endpoint
from pyvrrp.model.lvs import Protocol, ServiceFlag, ServiceKey
from pyvrrp.model.real_server import Forwarding
from tests.unit.core.lvs.helpers.samples import RS1, RS2, VIP, endpoint, real_server, virtual_server

SERVICE = Service(key=VIP, scheduler="rr")
OTHER = ServiceKey.of(endpoint("192.0.2.99:80"), Protocol.TCP)


def destination(at: Endpoint, weight: int = 1) -> Destination:
    return Destination(endpoint=at, forwarding=Forwarding.NAT, weight=weight)


def table(*destinations: Destination, service: Service = SERVICE) -> Table:
    return {service.key: (service, {destination.endpoint: destination for destination in destinations})}


def test_a_new_service_is_added_before_its_destinations() -> None:
    wanted = table(destination(RS1), destination(RS2))
    assert plan(wanted, {}, ()) == [
        AddService(SERVICE),
        AddDestination(VIP, destination(RS1)),
        AddDestination(VIP, destination(RS2)),
    ]


def test_equal_tables_need_no_operations() -> None:
    assert plan(table(destination(RS1)), table(destination(RS1)), {VIP}) == []


def test_a_service_and_a_weight_are_changed_in_place() -> None:
    changed = replace(SERVICE, scheduler="wrr")
    wanted = table(destination(RS1, 5), destination(RS2), service=changed)
    assert plan(wanted, table(destination(RS1, 1), destination(RS2)), {VIP}) == [
        SetService(changed),
        SetDestination(VIP, destination(RS1, 5)),
    ]


def test_new_destinations_are_added_before_old_ones_are_removed() -> None:
    assert plan(table(destination(RS2)), table(destination(RS1)), {VIP}) == [
        AddDestination(VIP, destination(RS2)),
        RemoveDestination(VIP, RS1),
    ]


def test_only_our_services_are_removed() -> None:
    present = {**table(destination(RS1)), OTHER: (Service(key=OTHER, scheduler="lc"), {})}
    assert plan({}, present, {VIP}) == [RemoveService(VIP)]


def test_other_destinations_in_our_services_are_removed() -> None:
    assert plan(table(destination(RS1)), table(destination(RS1), destination(RS2)), {VIP}) == [
        RemoveDestination(VIP, RS2)
    ]


def test_options_of_persistence_are_ignored_without_it() -> None:
    plain = virtual_server(real_server(RS1), flags=ServiceFlag.SCHED_1, persistence_netmask=IPv4Address("255.255.0.0"))
    assert services_of(plain)[VIP] == Service(key=VIP, scheduler="rr", flags=ServiceFlag.SCHED_1)


@pytest.mark.parametrize(
    ("written", "kept"),
    [
        (None, None),
        (IPv4Address("255.255.255.255"), None),
        (128, None),
        (IPv4Address("255.255.255.0"), IPv4Address("255.255.255.0")),
        (64, None),  # of a group's other family
    ],
)
def test_a_mask_for_single_clients_is_none(written: IPv4Address | int | None, kept: IPv4Address | int | None) -> None:
    service = services_of(virtual_server(real_server(RS1), persistence_timeout=50, persistence_netmask=written))[VIP]
    assert service == Service(key=VIP, scheduler="rr", flags=ServiceFlag.PERSISTENT, timeout=50, netmask=kept)
