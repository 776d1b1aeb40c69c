"""Servers that `pyvrrp drain` keeps new connections away from."""

from __future__ import annotations

import socket
from dataclasses import replace

import pytest

from pyvrrp.core.lvs.ipvs_table import SetDestination, SetService
from pyvrrp.core.lvs.messages import IpvsRefused, Refusal, TableRead
from pyvrrp.extensions.real_servers.lookup import server_name
from pyvrrp.model.config import Config
from pyvrrp.model.lvs import Protocol, ServiceKey
from pyvrrp.observe.control import BadRequestError
from pyvrrp.supervision.reload.overrides import apply_drain, renamed_drains
from tests.unit.core.lvs.helpers.samples import (
    NAME,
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

SERVERS = (real_server(RS1, weight=2), real_server(RS2))
ALL: list[str] = []


def drained(before: Config, *servers: str) -> Config:
    return apply_drain(before, dict.fromkeys(servers, ALL))


def test_it_keeps_its_place_with_weight_0_and_counts_for_the_quorum() -> None:
    before = config(virtual_server(*SERVERS, quorum=3, sorry_server=SORRY))
    driver = Driver(before, table={})
    driver.reload(drained(before, "10.0.0.1:80"))
    assert [type(operation) for operation in driver.operations] == [SetDestination]
    assert driver.weights == {"10.0.0.1:80": 0, "10.0.0.2:80": 1}
    assert driver.logs == [f"Draining: no new connections for service [10.0.0.1]:tcp:80 of VS {NAME}"]
    (service,) = driver.balancer.snapshot(None).virtual_servers
    assert [(server.weight, server.drained) for server in service.real_servers[:2]] == [(0, True), (1, False)]

    driver.reload(before)
    assert driver.logs == [f"Draining: new connections again for service [10.0.0.1]:tcp:80 of VS {NAME}"]
    assert driver.weights == {"10.0.0.1:80": 2, "10.0.0.2:80": 1}


def test_if_no_other_server_is_left_the_sorry_server_helps_and_no_connection_is_cut() -> None:
    before = config(virtual_server(*SERVERS, sorry_server=SORRY))
    driver = Driver(drained(before, "10.0.0.1:80"), table={})
    assert driver.weights == {"10.0.0.1:80": 0, "10.0.0.2:80": 1}
    driver.take_down(RS2)
    assert driver.weights == {"10.0.0.1:80": 0, "10.0.0.9:80": 1}
    driver.check(RS2, None)
    assert driver.weights == {"10.0.0.1:80": 0, "10.0.0.2:80": 1}
    driver.reload(drained(before, "10.0.0.1:80", "10.0.0.2:80"))
    assert driver.weights == {"10.0.0.1:80": 0, "10.0.0.2:80": 0, "10.0.0.9:80": 1}
    driver.take_down(RS1)
    assert driver.weights == {"10.0.0.2:80": 0, "10.0.0.9:80": 1}


@pytest.mark.parametrize(
    ("limits", "expected"),
    [
        ([], [True, True]),
        (["192.0.2.10"], [True, False]),
        (["192.0.2.10:80"], [True, False]),
        (["[192.0.2.10]:tcp:80"], [True, False]),
        (["192.0.2.10", "192.0.2.11"], [True, True]),
        (["192.0.2.10:81"], [False, False]),
    ],
)
def test_only_in_some_virtual_servers(limits: list[str], expected: list[bool]) -> None:
    other = replace(VIP, endpoint=endpoint("192.0.2.11:80"))
    before = config(virtual_server(*SERVERS), virtual_server(*SERVERS, key=other))
    after = apply_drain(before, {"10.0.0.1:80": limits, "10.0.0.77:80": []})
    assert [virtual.real_servers[0].drained for virtual in after.virtual_servers] == expected
    assert not any(virtual.real_servers[1].drained for virtual in after.virtual_servers)


@pytest.mark.parametrize("limits", [[], ["192.0.2.10"]])
@pytest.mark.parametrize(
    ("key", "server"),
    [
        (ServiceKey(socket.AF_INET, None, None, 7), "10.0.0.1:0"),
        (replace(VIP, endpoint=endpoint("192.0.2.10:81")), "10.0.0.1:81"),
        (replace(VIP, endpoint=endpoint("192.0.2.99:80")), "10.0.0.1:80"),
        (replace(VIP, protocol=Protocol.UDP), "10.0.0.1:80"),
        (VIP, "10.0.0.1:8080"),
    ],
    ids=["mark", "port", "address", "protocol", "port of the servers"],
)
def test_it_stays_drained_when_its_virtual_server_changes(key: ServiceKey, server: str, limits: list[str]) -> None:
    port = endpoint(server).port
    moved = tuple(replace(real, endpoint=replace(real.endpoint, port=port)) for real in SERVERS)
    other = virtual_server(real_server(endpoint("10.0.0.1:25")), key=replace(VIP, endpoint=endpoint("192.0.2.10:25")))
    old, new = config(virtual_server(*SERVERS)), config(virtual_server(*moved, key=key), other)
    value = renamed_drains({"10.0.0.1:80": limits}, old, new)
    found = apply_drain(new, value)
    assert [[real.drained for real in each.real_servers] for each in found.virtual_servers] == [[True, False], [False]]
    back = apply_drain(old, renamed_drains(value, new, old))
    assert [real.drained for real in back.virtual_servers[0].real_servers] == [True, False]


@pytest.mark.parametrize(
    ("text", "name"),
    [
        ("10.0.0.1:80", "10.0.0.1:80"),
        ("[2001:DB8:0::1]:80", "[2001:db8::1]:80"),
        ("2001:db8::1:80", None),
        ("10.0.0.1", None),
        ("[10.0.0.1]:80", None),
        ("web:80", None),
        ("10.0.0.1:http", None),
        ("", None),
    ],
)
def test_names_of_servers(text: str, name: str | None) -> None:
    if name is not None:
        assert server_name(text) == name
        return
    with pytest.raises(BadRequestError, match="is not an address and a port"):
        server_name(text)


def test_a_weight_set_by_hand_is_undone_with_advice_even_if_ipvs_refuses_something_else() -> None:
    driver = Driver(config(virtual_server(*SERVERS)), table={})
    service, pool = driver.balancer.wanted()[VIP]
    driver.handle(
        IpvsRefused(driver.at, (Refusal(SetService(replace(service, scheduler="odd")), "no such scheduler"),))
    )
    by_hand = {**pool, RS1: replace(pool[RS1], weight=0)}
    driver.handle(TableRead(driver.at, {VIP: (service, by_hand)}))
    assert driver.operations == [SetDestination(VIP, pool[RS1])]
    assert driver.logs[0].endswith("Use instead: pyvrrp drain 10.0.0.1:80 --from 192.0.2.10:80")
