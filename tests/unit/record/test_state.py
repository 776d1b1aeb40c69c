"""A recording can begin at any moment: the state machine that it holds has all attributes of the recorded one."""

from __future__ import annotations

import lzma
from pathlib import Path
from typing import Any

import pytest

from pyvrrp.core.lvs.http_schedule import HttpSchedule
from pyvrrp.core.lvs.messages import ForwardingChanged
from pyvrrp.core.lvs.script_schedule import ScriptSchedule
from pyvrrp.core.vrrp.router import Router
from pyvrrp.model.vrrp import SyncGroup
from pyvrrp.record import bfd, checkers, vrrp
from pyvrrp.time_units import SECOND
from pyvrrp.tools.replay.format_1 import handle
from pyvrrp.tools.replay.recording import Recording
from pyvrrp.tools.simulate.world import World
from tests.conformance.helpers.play import vip
from tests.property.pools.helpers.cluster import Cluster, Server, Settings
from tests.unit.core.bfd.helpers.link import connected
from tests.unit.core.lvs.helpers.announcing import OTHER_PORT, Announcing, announced
from tests.unit.core.lvs.helpers.samples import RS1, RS2, RS3, Driver, config, real_server, virtual_server
from tests.unit.record.helpers.restored import check, differences
from tests.unit.record.helpers.samples import KINDS, SECRETS
from tests.unit.tools.simulate.helpers.stage import config as vrrp_config
from tests.unit.tools.simulate.helpers.stage import instance, steps

RECORDINGS = sorted((Path(__file__).parents[1] / "released" / "recordings").iterdir())


@pytest.mark.slow
@pytest.mark.parametrize("path", RECORDINGS, ids=lambda path: path.stem)
def test_any_moment_of_a_recording(path: Path) -> None:
    with lzma.open(path) as lines:
        recording = Recording(lines)
        entries = list(recording.entries())
    machine = recording.header.machine
    for number, entry in enumerate(entries):
        if number % (len(entries) // 12 + 1) == 0:
            check(recording.header.role, machine)
        handle(machine, entry.event)


@pytest.mark.slow
@pytest.mark.parametrize("kind", KINDS)
def test_any_moment_of_an_election(kind: str) -> None:
    make, secret, _ = KINDS[kind]
    other = {"virtual_router_id": 52, **make(SECRETS[0])} if kind == "PASS" else {}
    group = (SyncGroup(name="G", members=("V", "W")),) if other else ()
    configs = {
        name: vrrp_config(
            instance(priority=priority, **make(secret)), *([instance("W", **other)] if other else []), groups=group
        )
        for name, priority in (("a", 150), ("b", 100))
    }
    link = "at 20s link a eth0 down\nat 24s link a eth0 up"
    world = World(configs, steps(f"at 5s crash a\nat 10s start a\n{link}\nat 30s partition a | b\nat 36s heal"))
    for second in range(0, 45, 2):
        world.run(second * SECOND + 1000)
        for director in world.directors.values():
            if director.router is not None:
                check("vrrp", director.router)


def test_any_moment_of_a_pool_with_announced_addresses() -> None:
    first = announced(real_server(RS1, checks=2), real_server(RS2, weight=3))
    second = announced(real_server(RS1), real_server(RS3), key=OTHER_PORT)
    driver = Announcing(config(first, second), table={})
    check("checkers", driver.balancer)
    driver.take_down(RS1)
    check("checkers", driver.balancer)
    driver.take_down(RS2)
    driver.next_check()
    check("checkers", driver.balancer)
    driver.reload(config(first))  # IPVS serves the clients of the other one for a while
    check("checkers", driver.balancer)
    driver.reload(config(virtual_server(real_server(RS1), real_server(RS2, weight=5))))
    check("checkers", driver.balancer)
    driver.wait(60)
    check("checkers", driver.balancer)


def test_any_moment_of_a_pool_that_fails_open() -> None:
    driver = Driver(config(virtual_server(real_server(RS1), real_server(RS2), fail_open=True)), table={})
    for server, error in [(RS1, "refused"), (RS2, "refused")] * 4 + [(RS1, None)]:
        driver.check(server, error)
        check("checkers", driver.balancer)


@pytest.mark.slow
def test_any_moment_of_a_failover_for_lost_virtual_servers() -> None:
    cluster = Cluster(Settings(members=2, pools=((1,), (2,))))
    first = cluster.master
    first.to_balancer(ForwardingChanged(cluster.now, {first.config.virtual_servers[0].key: "net.ipv4.ip_forward"}))
    for _ in range(20):
        cluster.run(2)
        for director in cluster.directors:
            director.set_servers(Server.REFUSES if director.is_master else Server.WORKS)
            check("vrrp", director.router)
            check("checkers", director.balancer)


def test_each_line_of_the_tables_has_a_place() -> None:
    """An attribute that exists no more needs no line."""
    hmac, ah = (Router(vrrp_config(instance(**KINDS[kind][0](SECRETS[2])))) for kind in ("HMAC version 2", "AH"))
    next(iter(ah.machines)).instance.track_pools(SECOND)
    nat = Router(vrrp_config(instance(track_gateway=True, virtual_ipaddress_excluded=(vip("10.0.0.1/24", "eth1"),))))
    group = Router(vrrp_config(instance(), groups=(SyncGroup(name="G", members=("V",)),)))
    pool = Announcing(config(announced(real_server(RS1), slow_start=SECOND, redispatch=True)), table={}).balancer
    _, bfd_end, _ = connected()
    (virtual,) = pool.virtual_servers()
    (server,) = virtual.servers.values()
    (checker,) = server.checkers
    options = checker.checker
    tables: list[tuple[Any, tuple[Any, ...]]] = [
        (vrrp.ROUTER, (hmac,)),
        (vrrp.INSTANCE, (*hmac.machines, *ah.machines, *nat.machines)),
        (vrrp.SYNC_GROUP, tuple(vars(group)["_index"].named_groups.values())),
        (checkers.BALANCER, (pool,)),
        (checkers.VIRTUAL_SERVER, (virtual,)),
        (checkers.REAL_SERVER, (server,)),
        (checkers.CHECKER, (HttpSchedule(1, options, True), ScriptSchedule(1, options, True))),
        (checkers.CHECK, (checker.shared_checks[0],)),
        (checkers.ANNOUNCEMENTS, (vars(pool)["_announcements"],)),
        (bfd.SESSIONS, (bfd_end.machine,)),
        (bfd.SESSION, tuple(vars(bfd_end.machine)["_sessions"].values())),
    ]
    for table, machines in tables:
        for value in table:
            assert any(has(machine, value.place) for machine in machines), value


def has(machine: Any, place: str) -> bool:
    for name in place.split("."):
        if not hasattr(machine, name):
            return False
        machine = getattr(machine, name)
    return True


def test_the_comparison_finds_a_difference_in_each_dictionary() -> None:
    one, other = ([{"key": value} for _ in range(50)] for value in (1, 2))
    assert len(list(differences(one, other))) == 50
