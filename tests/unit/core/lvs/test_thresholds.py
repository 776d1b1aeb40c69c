"""`uthreshold`, and what `show` and `doctor` make of the kernel's table: full pools, missing servers, standbys."""

from __future__ import annotations

import json
from dataclasses import replace

import pytest

from pyvrrp.core.lvs.ipvs_table import DestinationState, Dump, ServiceState, Table, plan
from pyvrrp.core.lvs.snapshot import LvsSnapshot, Traffic
from pyvrrp.model.config import Config
from pyvrrp.model.endpoint import Endpoint
from pyvrrp.model.lvs import ServiceKey, SorryServer
from pyvrrp.observe.codec import from_json
from pyvrrp.observe.control import OVERVIEW
from pyvrrp.observe.layout import Style
from pyvrrp.observe.summary import Sentence, summarize
from pyvrrp.observe.view_lvs import servers as table
from pyvrrp.reload_plan.changes import compare
from pyvrrp.reload_plan.plan import with_effects
from pyvrrp.workers.checkers.status import ReadCounters, pieces
from tests.unit.core.lvs.helpers.groups import addresses, group, served
from tests.unit.core.lvs.helpers.samples import (
    RS1,
    RS2,
    RS3,
    VIP,
    Driver,
    config,
    endpoint,
    real_server,
    virtual_server,
)
from tests.unit.observe.helpers.example_status import EXAMPLE_STATUS

A, B = real_server(RS1, upper_threshold=20), real_server(RS2, upper_threshold=20)
OTHER = replace(VIP, endpoint=endpoint("192.0.2.11:80"))
Counts = dict[tuple[ServiceKey, Endpoint], tuple[int, int]]
"""Active and inactive connections."""
FULL: Counts = {(VIP, RS1): (0, 20), (VIP, RS2): (15, 5)}


def snapshot(driver: Driver, counts: Counts, part: str = "") -> LvsSnapshot:
    def read(wanted: Table) -> Dump:
        return {
            key: (
                ServiceState(service=service, traffic=Traffic()),
                {place: DestinationState(entry, *counts.get((key, place), (0, 0))) for place, entry in pool.items()},
            )
            for key, (service, pool) in wanted.items()
        }

    return from_json(LvsSnapshot, json.loads("".join(pieces(driver.balancer, read, part))))


def lines_of(lvs: LvsSnapshot) -> list[str]:
    return ["".join(piece.text for piece in line) for line in table(lvs, lvs, 0).lines(None)]


def sentences(lvs: LvsSnapshot) -> list[Sentence]:
    return [sentence for sentence in summarize(replace(EXAMPLE_STATUS, lvs=lvs)) if "uthreshold" in sentence.text]


@pytest.mark.parametrize(
    ("configuration", "counts", "at_limit", "is_full"),
    [
        (config(virtual_server(A, B)), {(VIP, RS1): (10, 9)}, [False, False], False),
        (config(virtual_server(A, B)), {(VIP, RS1): (10, 10)}, [True, False], False),
        (config(virtual_server(A, B)), FULL, [True, True], True),
        (config(virtual_server(A, real_server(RS2))), FULL, [True, False], False),
        (config(virtual_server(A, replace(B, drained=True))), FULL, [True, False], True),
        (config(virtual_server(A, real_server(RS3, weight=0))), FULL, [True, False], True),
        (config(virtual_server(replace(A, drained=True))), FULL, [False], False),
    ],
    ids=["below", "one", "all", "one has no limit", "one is drained", "one has weight 0", "none is in use"],
)
def test_show_names_what_is_at_its_limit(
    configuration: Config, counts: Counts, at_limit: list[bool], is_full: bool
) -> None:
    lvs = snapshot(Driver(configuration), counts)
    (pool,) = lvs.virtual_servers
    assert [real.at_uthreshold for real in pool.real_servers] == at_limit
    assert pool.at_uthreshold is is_full
    assert sum("uthreshold" in line for line in lines_of(lvs)) == sum(at_limit) + is_full
    assert len(sentences(lvs)) == is_full


def test_each_service_of_a_group_has_its_own_count() -> None:
    driver = Driver(config(served(group(addresses("192.0.2.10", "192.0.2.11")), A)))
    (pool,) = snapshot(driver, {(VIP, RS1): (0, 15), (OTHER, RS1): (0, 15)}).virtual_servers
    assert (pool.at_uthreshold, pool.real_servers[0].at_uthreshold) == (False, False)
    (pool,) = snapshot(driver, {(OTHER, RS1): (0, 20)}).virtual_servers
    assert (pool.at_uthreshold, pool.real_servers[0].at_uthreshold) == (True, True)


def test_the_first_lines_and_doctor_name_a_full_pool_among_many() -> None:
    others = [virtual_server(A, B, key=replace(VIP, endpoint=endpoint(f"192.0.2.11:{port}"))) for port in range(1, 50)]
    lvs = snapshot(Driver(config(*others, virtual_server(A, B))), FULL, OVERVIEW)
    (sentence,) = sentences(lvs)
    assert len(lvs.virtual_servers) == 1
    assert sentence.text == "IPVS refuses new clients of 192.0.2.10:80: all servers in use have reached uthreshold."
    assert (sentence.style, sentence.check, sentence.command) == (Style.BAD, "uthreshold", "pyvrrp show lvs")


def test_the_connections_of_a_standby_count_once() -> None:
    standby = real_server(RS3, weight=0)
    driver = Driver(config(virtual_server(real_server(RS1), standby, sorry_server=SorryServer(endpoint=RS3))))
    driver.take_down(RS1)
    row = next(line for line in lines_of(snapshot(driver, {(VIP, RS3): (3, 20)})) if line.startswith("TCP"))
    assert row.split()[5:7] == ["3", "20"]


def test_the_plan_of_a_reload_counts_them_once_too() -> None:
    before = config(
        virtual_server(real_server(RS1), real_server(RS3, weight=0), sorry_server=SorryServer(endpoint=RS3))
    )
    driver = Driver(before)
    driver.take_down(RS1)
    status = replace(EXAMPLE_STATUS, lvs=snapshot(driver, {(VIP, RS3): (3, 20)}))
    changes = with_effects(compare(before, config())[0], status)
    assert {change.effect for change in changes} - {None} == {"3 active connections are interrupted"}


@pytest.mark.parametrize(
    ("before", "after", "sent"),
    [
        ((20, 0), (25, 10), [(0, 0), (25, 10)]),
        ((20, 0), (15, 0), [(15, 0)]),
        ((0, 0), (25, 0), [(25, 0)]),
        ((20, 0), (25, 30), [(25, 30)]),
    ],
    ids=["raised", "lowered", "added", "refused by the kernel"],
)
def test_a_raised_threshold_makes_the_kernel_forget_that_the_server_was_full(before, after, sent) -> None:
    def table_with(upper: int, lower: int) -> Table:
        server = real_server(RS1, upper_threshold=upper, lower_threshold=lower)
        return {VIP: Driver(config(virtual_server(server))).balancer.entry(VIP)}

    destinations = [operation.destination for operation in plan(table_with(*after), table_with(*before), ())]
    assert [(each.upper_threshold, each.lower_threshold) for each in destinations] == sent


def first_lines(driver: Driver, read: ReadCounters) -> list[str]:
    lvs = from_json(LvsSnapshot, json.loads("".join(pieces(driver.balancer, read))))
    return [sentence.text for sentence in summarize(replace(EXAMPLE_STATUS, lvs=lvs))]


@pytest.mark.parametrize("refused", ["server", "service"])
def test_show_does_not_call_a_server_up_that_the_kernel_lacks(refused: str) -> None:
    def read(wanted: Table) -> Dump:
        service, pool = wanted[VIP]
        entry = ServiceState(service=service, traffic=Traffic()), {RS2: DestinationState(pool[RS2])}
        return {VIP: entry} if refused == "server" else {}

    lines = first_lines(Driver(config(virtual_server(A, B)), table={}), read)
    name = RS1 if refused == "server" else "TCP 192.0.2.10:80"
    assert lines[0] == f"The kernel's IPVS table lacks {name}, so no client is sent there. The log has the reason."
    assert not [line for line in lines if " up" in line]


def test_show_says_that_the_sorry_server_serves() -> None:
    driver = Driver(config(virtual_server(real_server(RS1), sorry_server=SorryServer(endpoint=RS3))), table={})
    sentence = f"The sorry server {RS3} gets the new clients."
    assert sentence not in [each.text for each in summarize(replace(EXAMPLE_STATUS, lvs=snapshot(driver, {})))]
    driver.take_down(RS1)
    assert sentence in [each.text for each in summarize(replace(EXAMPLE_STATUS, lvs=snapshot(driver, {})))]
