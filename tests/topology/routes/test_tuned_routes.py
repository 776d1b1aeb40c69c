"""Virtual routes whose options a script has changed with `ip route change`."""

from __future__ import annotations

import pytest

from pyvrrp.kernel.saved_settings import read_saved
from pyvrrp.workers.vrrp.resource_record import SUFFIX
from tests.topology.helpers.daemons import OURS, crash, pyvrrp
from tests.topology.helpers.inline_director import InlineDirector, director, host, master
from tests.topology.helpers.lab import Lab, instance
from tests.topology.helpers.net import inside
from tests.topology.helpers.sample_routes import NET, NET6, OTHER, SRC, VIA, VIA6, routes, try_each_repair
from tests.waiting import eventually

__all__ = ["director", "host"]
pytestmark = pytest.mark.root

CASES = [
    # The destination, the configured route, and the tuned one.
    (NET, VIA, f"{VIA} {SRC}"),
    (NET, f"{VIA} {SRC} mtu 1400", f"{VIA} initcwnd 20"),
    (NET, "via 192.0.2.7 no_track", f"{VIA} {SRC} initcwnd 20"),
    (NET, f"{VIA} metric 5 add", f"{VIA} metric 5 {SRC}"),
    (NET, "dev eth0", f"dev eth0 {SRC}"),
    (NET, f"nexthop {VIA} nexthop {OTHER}", f"{SRC} nexthop {VIA} nexthop {OTHER}"),
    (NET6, VIA6, f"{VIA6} src 2001:db8::1 initcwnd 20"),
]


@pytest.mark.parametrize("is_read", [False, True], ids=["message waits", "message was read"])
@pytest.mark.parametrize("then", ["stop", "reload", "reload without it"])
async def test_a_tuned_route_is_ours(director: InlineDirector, then: str, is_read: bool) -> None:
    for to, configured, tuned in CASES:
        director.start(text := master(routes=(f"{to} {configured}",)))
        before = routes(director, to)
        director.host.run_ip(f"route change {to} proto 18 {tuned}")
        if is_read:
            director.performer._read_routing()
        if then != "stop":
            director.reload(text if then == "reload" else master())
            assert routes(director, to) == (before if then == "reload" else []), configured
        director.stop()
        assert routes(director, to) == [], configured


@pytest.mark.parametrize("command", [f"change {NET} {VIA} {SRC} proto 18", f"del {NET}"], ids=["tuned", "deleted"])
async def test_a_similar_route_that_was_beside_ours_stays(director: InlineDirector, command: str) -> None:
    director.host.run_ip(f"route add {NET} {VIA} proto 18 mtu 1300")
    director.start(master(routes=(f"{NET} {VIA} no_track",)))
    director.host.run_ip(f"route {command}")
    director.stop()
    assert routes(director) == [f"{VIA} mtu 1300"]


async def test_a_similar_route_that_kept_ours_out_stays(director: InlineDirector) -> None:
    director.host.run_ip(f"route add {NET} {VIA} proto 18 mtu 1300")
    director.start(master(routes=(f"{NET} {VIA} add",)))
    director.host.run_ip(f"route change {NET} {VIA} proto 18 mtu 1200")
    director.stop()
    assert routes(director) == [f"{VIA} mtu 1200"]


async def test_repairs_keep_a_tuned_route_until_the_kernel_drops_it(director: InlineDirector) -> None:
    run, address, via = director.host.run_ip, "203.0.113.2/24 dev eth1", "via 203.0.113.1"
    run(f"address add {address}")
    director.start(master(routes=(f"{NET} {via}",)))
    run(f"route change {NET} {via} {SRC} proto 18", "route add 203.0.113.1 dev eth1")
    run(f"route append {NET} {OTHER}", f"route del {NET} {OTHER}")
    await try_each_repair(director)
    assert routes(director) == [f"{via} dev eth1 {SRC}"]
    run(f"address del {address}", f"address add {address}")
    await eventually(lambda: routes(director) == [f"{via} dev eth1"])


async def test_repairs_keep_a_tuned_ipv6_route(director: InlineDirector) -> None:
    director.start(master(routes=(f"{NET6} via 2001:db8::7",)))
    for command in (f"route change {NET6} {VIA6} proto 18 initcwnd 20", "route add 2001:db8::7 dev eth2"):
        director.host.run_ip(command)
        await try_each_repair(director)
    assert routes(director, NET6) == [f"{VIA6} metric 1024 initcwnd 20 pref medium"]


def test_a_tuned_route_is_not_left_behind_by_a_restart_a_crash_or_a_failover(lab: Lab) -> None:
    host, foreign = lab.hosts["d1"], f"{NET} {VIA} proto keepalived mtu 1300"
    host.run_ip(f"route add {foreign}")
    lab.start("d1", OURS, instance(more=f"virtual_routes {{\n{NET} {VIA}\n}}"))
    daemon = lab.daemons["d1"]

    def kernel() -> list[str]:
        return [line.strip() for line in host.run("ip", "route", "show", NET).splitlines()]

    def tune() -> None:
        lab.until(lambda: kernel() == [f"{NET} {VIA} proto keepalived", foreign], what="the route is as configured")
        host.run_ip(f"route change {NET} {VIA} proto 18 src {lab.address('d1')} initcwnd 20")

    def saved_routes() -> int:
        with inside(host.namespace):
            return sum(NET in text for text in read_saved(SUFFIX).values())

    tune()
    lab.until(lambda: saved_routes() == 2, what="the worker has seen the change")
    crash(daemon.vrrp_worker())
    tune()
    assert pyvrrp("restart", "--socket", daemon.socket).returncode == 0
    tune()
    lab.start("d2", OURS, instance(priority=200))
    lab.until(lambda: kernel() == [foreign], what="the backup has only the route of the other program")
