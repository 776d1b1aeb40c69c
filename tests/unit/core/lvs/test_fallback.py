"""The fallback flag of sh and mh is on while a command keeps a real server at weight 0, and for `announce`."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace

import pytest

from pyvrrp.config.agreement import settings_of_server
from pyvrrp.config.lvs.server_changes import apply_lines
from pyvrrp.core.lvs.ipvs_table import SetDestination, SetService
from pyvrrp.core.lvs.messages import TableRead
from pyvrrp.extensions.real_servers.pools import scheduler_warnings
from pyvrrp.model.config import Config
from pyvrrp.model.endpoint import Endpoint
from pyvrrp.model.lvs import ServerChange, ServiceFlag, ServiceKey, VirtualServer
from pyvrrp.model.schedulers import FALLBACK
from pyvrrp.net import AF_INET
from pyvrrp.reload_plan.changes import compare
from pyvrrp.supervision.reload.overrides import apply_drain
from tests.unit.config.helpers.files import loaded
from tests.unit.core.lvs.helpers.groups import addresses, group, served
from tests.unit.core.lvs.helpers.samples import NAME, RS1, RS2, RS3, VIP, Driver, config, real_server, virtual_server

SERVERS = real_server(RS1), real_server(RS2)
POOLS = {
    "address": virtual_server(*SERVERS),
    "mark": virtual_server(*SERVERS, key=ServiceKey(AF_INET, None, None, 7)),
    "group": served(group(addresses("192.0.2.1", "192.0.2.3"), marks=(7,)), *SERVERS),
}
HASHING = replace(POOLS["address"], scheduler="sh")


def drain(before: Config, server: Endpoint = RS1) -> Config:
    return apply_drain(before, {str(server): []})


def set_weight(before: Config, server: Endpoint = RS1, weight: int = 0) -> Config:
    change = ServerChange(server=server, weight=weight, virtual_server=str(before.virtual_servers[0].key))
    return replace(before, virtual_servers=apply_lines(before.virtual_servers, [change], pytest.fail)[0])


def flags(driver: Driver) -> list[int]:
    return [service.flags for service, _ in driver.balancer.wanted().values()]


@pytest.mark.parametrize("command", [drain, set_weight])
@pytest.mark.parametrize("scheduler", ["sh", "mh"])
@pytest.mark.parametrize("pool", POOLS.values(), ids=POOLS)
def test_the_flag_comes_before_weight_0_and_goes_after_it(
    pool: VirtualServer, scheduler: str, command: Callable[[Config], Config]
) -> None:
    before = config(replace(pool, scheduler=scheduler, flags=ServiceFlag.SCHED_2))
    driver, services = Driver(before, table={}), len(list(pool.services()))
    driver.reload(command(before))
    assert flags(driver) == [FALLBACK | ServiceFlag.SCHED_2] * services
    assert list(map(type, driver.operations)) == [SetService, SetDestination] * services
    driver.reload(before)
    assert flags(driver) == [ServiceFlag.SCHED_2] * services
    assert list(map(type, driver.operations)) == [SetDestination, SetService] * services


CASES = {
    "added with weight 0": (set_weight(config(HASHING), RS3), FALLBACK),
    "weight restored": (set_weight(set_weight(config(HASHING)), RS1, 2), 0),
    "one of two restored": (set_weight(drain(set_weight(config(HASHING)), RS2), RS1, 2), FALLBACK),
    "copy of a server with weight 0": (set_weight(set_weight(set_weight(config(HASHING)), RS3, 1), RS1, 1), 0),
    "flag in the file": (config(replace(HASHING, flags=FALLBACK)), FALLBACK),
    "weight 0 in the file": (config(replace(HASHING, real_servers=(*SERVERS, real_server(RS3, weight=0)))), 0),
    "rr": (drain(config(POOLS["address"])), 0),
    "dh": (drain(config(replace(HASHING, scheduler="dh"))), 0),
}


@pytest.mark.parametrize(("configuration", "expected"), CASES.values(), ids=CASES)
def test_only_commands_add_the_flag(configuration: Config, expected: int) -> None:
    assert flags(Driver(configuration, table={})) == [expected]


def test_a_saved_weight_keeps_the_flag() -> None:
    text = "virtual_server 192.0.2.10 80 {\nprotocol TCP\nlb_algo mh\nreal_server 10.0.0.1 80 {\n}\n}\n"
    saved = f"server_changes {{\n10.0.0.1:80 weight 0 {NAME}\n}}\n"
    assert flags(Driver(loaded(text + saved).config, table={})) == [FALLBACK]


@pytest.mark.parametrize("scheduler", ["sh", "mh"])
@pytest.mark.parametrize(
    ("in_pool", "in_server", "expected"),
    [
        ("announce dev lo\ninhibit_on_failure", "", FALLBACK),
        ("announce dev lo", "inhibit_on_failure", FALLBACK),
        ("announce dev lo", "weight 0", FALLBACK),
        ("announce dev lo", "", FALLBACK),  # a check can set the weight 0
        ("inhibit_on_failure", "", 0),  # as with keepalived
    ],
)
def test_an_announced_pool_avoids_servers_with_weight_0(
    scheduler: str, in_pool: str, in_server: str, expected: int
) -> None:
    servers = f"real_server 10.0.0.1 80 {{\n}}\nreal_server 10.0.0.2 80 {{\n{in_server}\n}}\n"
    text = f"virtual_server 192.0.2.10 80 {{\nprotocol TCP\nlb_kind DR\nlb_algo {scheduler}\n{in_pool}\n{servers}}}\n"
    assert flags(Driver(loaded(text).config, table={})) == [expected]


def test_a_shared_service_gets_the_flag_from_any_of_its_virtual_servers() -> None:
    second = served(group(addresses("192.0.2.10", "192.0.2.11")), real_server(RS3))
    assert flags(Driver(drain(config(HASHING, second), RS3), table={})) == [FALLBACK, 0]


def test_a_repair_restores_the_flag() -> None:
    driver = Driver(drain(config(HASHING)), table={})
    service, pool = driver.balancer.wanted()[VIP]
    driver.handle(TableRead(driver.at, {VIP: (replace(service, flags=0), pool)}))
    assert driver.operations == [SetService(replace(service, flags=FALLBACK))]


def test_a_new_worker_keeps_the_flag() -> None:
    drained = drain(config(HASHING))
    old = Driver(drained, table={}).balancer
    new = Driver(drained, table=old.wanted(), previous=old.snapshot(None))
    assert new.operations == []
    assert flags(new) == [FALLBACK]


def test_other_directors_and_reloads_see_no_changed_flag() -> None:
    changed = set_weight(config(HASHING))
    assert "sh-fallback" not in settings_of_server(changed.virtual_servers[0])
    changes, _ = compare(changed, config(HASHING))
    assert [setting.keyword for change in changes for setting in change.settings] == ["weight"]


@pytest.mark.parametrize(("scheduler", "weight", "text"), [("dh", 1, "are refused"), ("sh", 2, "move clients")])
def test_remaining_harm_gets_a_warning(scheduler: str, weight: int, text: str) -> None:
    (warning,) = scheduler_warnings([(replace(HASHING, scheduler=scheduler), RS1, weight)])
    assert text in str(warning)


@pytest.mark.parametrize(("scheduler", "weight"), [("sh", 1), ("mh", 5), ("wrr", 5)])
def test_a_harmless_drain_gets_no_warning(scheduler: str, weight: int) -> None:
    assert scheduler_warnings([(replace(HASHING, scheduler=scheduler), RS1, weight)]) == []
