"""Routes of other programs stay in a real kernel, and ours return with their networks."""

from __future__ import annotations

from contextlib import closing

import pytest

from pyvrrp.kernel.routes.routing import LinuxRouting
from tests.topology.helpers.inline_director import InlineDirector, block, director, host, master
from tests.topology.helpers.sample_routes import NET, NET6, OTHER, OTHER6, SRC, VIA, VIA6, routes
from tests.waiting import eventually

__all__ = ["director", "host"]
pytestmark = pytest.mark.root

CASES = [
    # Our destination, our route before and after the edit, and the route of another program.
    (NET, VIA, f"{VIA} {SRC}", f"{NET} {OTHER}"),
    (NET, VIA, f"{VIA} {SRC}", f"{NET} {VIA} proto dhcp"),
    (NET, VIA, f"{VIA} {SRC}", f"{NET} {VIA} proto 18 mtu 1300"),
    (NET, VIA, OTHER, f"{NET} {VIA} proto 18 metric 7"),
    (NET, VIA, f"{VIA} mtu 1400", f"{NET} proto 18 nexthop {VIA} nexthop {OTHER}"),
    (NET, VIA, f"{VIA} mtu 1400", f"unreachable {NET} proto 18"),
    (NET6, "dev eth0", "dev eth0 mtu 1400", f"{NET6} dev eth1"),
    (NET6, "dev eth0", VIA6, f"{NET6} {OTHER6} proto 18"),
    (NET6, "dev eth0", VIA6, f"unreachable {NET6} proto 18"),
    (NET6, VIA6, f"{VIA6} mtu 1400", f"{NET6} {OTHER6}"),
    (NET6, VIA6, OTHER6, f"{NET6} {VIA6} proto 18 metric 7"),
    (NET6, VIA6, f"nexthop {VIA6} nexthop {OTHER6}", f"{NET6} via 2001:db8::6 dev eth0"),
]


@pytest.mark.parametrize("others", [0, 4000], ids=["small table", "large table"])
@pytest.mark.parametrize("when", ["before", "prepend", "append"])
async def test_the_route_of_another_program_stays(director: InlineDirector, when: str, others: int) -> None:
    run = director.host.run_ip
    run(*(f"route add 10.20.{n // 256}.{n % 256} {VIA}" for n in range(others)))
    run(*(f"route add 2001:db8:20::{n} {VIA6}" for n in range(others // 2)))
    for to, old, new, foreign in CASES:
        run(f"route add {foreign}")
        alone = routes(director, to)
        if when != "before":
            run(f"route del {foreign}")
        director.start(master(routes=(f"{to} {old}",)))
        if when != "before":
            run(f"route {when} {foreign}")
        for line in (new, old, new):
            director.reload(master(routes=(f"{to} {line}",)))
            wanted = director.router.config.vrrp_instances[0].virtual_routes
            assert director.performer._get_routing().present(wanted) or (others and to == NET6), foreign
        director.stop()
        assert routes(director, to) == alone, foreign
        run(f"route del {foreign}")
    assert not [line for line in director.logs if "cannot" in line]


@pytest.mark.parametrize("order", ["prepend", "append"])
async def test_an_edit_of_options_keeps_the_order(director: InlineDirector, order: str) -> None:
    director.start(master(routes=(f"{NET} {VIA}",)))
    director.host.run_ip(f"route {order} {NET} {OTHER}")
    director.reload(master(routes=(f"{NET} {VIA} {SRC}",)))
    assert routes(director) == [OTHER, f"{VIA} {SRC}"][:: 1 if order == "prepend" else -1]


@pytest.mark.parametrize("is_read", [False, True], ids=["message waits", "message was read"])
async def test_a_failover_notices_a_similar_route_that_came_after_the_start(
    director: InlineDirector, is_read: bool
) -> None:
    director.start(master(routes=(f"{NET} {VIA}",)))
    director.host.run_ip(f"route prepend {NET} {VIA} proto 18 mtu 1300")
    if is_read:
        director.performer._get_routing().read()
    director.stop()
    assert routes(director) == [f"{VIA} mtu 1300"]


async def test_a_route_that_cannot_be_told_apart_goes_after_the_other_one(director: InlineDirector) -> None:
    director.start(master(routes=(f"{NET} {VIA}",)))
    director.host.run_ip(f"route prepend {NET} {VIA} {SRC} proto 18")
    director.reload(master())
    assert routes(director) == [f"{VIA} {SRC}", VIA]
    assert any("would remove a similar route of another program" in line for line in director.logs)
    director.host.run_ip(f"route del {NET} {SRC}")
    await eventually(lambda: routes(director) == [])


@pytest.mark.parametrize(("to", "via"), [(NET, VIA), (NET6, VIA6)])
async def test_the_record_of_a_killed_worker_removes_only_its_route(
    director: InlineDirector, to: str, via: str
) -> None:
    director.start(master(routes=(f"{to} {via}",)))
    director.host.run_ip(f"route add {to} {via} proto 18 metric 7")
    with closing(LinuxRouting()) as routing:
        saved = [routing.removal(route) for route in director.router.config.vrrp_instances[0].virtual_routes]
        assert [routing.remove_saved(saved) for _ in range(2)] == [[True], [False]]
    assert ["metric 7" in line for line in routes(director, to)] == [True]


@pytest.mark.parametrize("is_static", [False, True], ids=["virtual", "static"])
@pytest.mark.parametrize("way", ["via 203.0.113.1 dev eth1", "via 203.0.113.1 no_track", "dev eth0 src 203.0.113.2"])
async def test_a_route_returns_with_its_network(director: InlineDirector, way: str, is_static: bool) -> None:
    add, remove = (f"address {verb} 203.0.113.2/24 dev eth1" for verb in ("add", "del"))
    director.start(block("static_routes", f"{NET} {way}") if is_static else master(routes=(f"{NET} {way}",)))

    def is_shown() -> bool:
        snapshot = director.router.snapshot()
        return (snapshot.static or snapshot.instances[0].routing)[0].present

    for commands in ([add], [remove, add]):
        director.host.run_ip(*commands)
        await eventually(lambda: routes(director) and is_shown())
    if "src" not in way:  # without timers, this master repairs a reported removal only once
        director.host.run_ip(remove)
        await eventually(lambda: not is_shown())
        director.host.run_ip(add)
        await eventually(lambda: routes(director) and is_shown())


async def test_an_ipv6_route_gets_its_source_address_back(director: InlineDirector) -> None:
    director.start(master(routes=(f"{NET6} {VIA6} src 2001:db8::1",)))
    director.host.run_ip("address del 2001:db8::1/64 dev eth0", "address add 2001:db8::1/64 dev eth0 nodad")
    await eventually(lambda: "src" in str(routes(director, NET6)))


async def test_a_change_of_the_network_does_not_undo_what_a_script_did(director: InlineDirector) -> None:
    witness = "10.7.0.0/16"
    director.host.run_ip("address add 203.0.113.2/24 dev eth1")
    director.start(master(routes=(f"{NET} {VIA}", f"10.8.0.0/16 {VIA} no_track", f"{witness} dev eth1")))
    director.host.run_ip(f"route replace {NET} {OTHER}", "route del 10.8.0.0/16")
    director.host.run_ip("address add 192.0.2.2/25 dev eth0", "address del 203.0.113.2/24 dev eth1")
    await eventually(lambda: routes(director, witness))
    assert (routes(director), routes(director, "10.8.0.0/16")) == ([OTHER], [])


@pytest.mark.parametrize("has_foreign", [False, True], ids=["alone", "behind another"])
@pytest.mark.parametrize(("to", "gateway", "other"), [(NET, "203.0.113.1", OTHER), (NET6, "2001:db8:1::1", OTHER6)])
async def test_a_route_without_a_device_follows_its_gateway(
    director: InlineDirector, to: str, gateway: str, other: str, has_foreign: bool
) -> None:
    def text(device: str) -> str:
        return master(routes=(f"{gateway} dev {device} {'scope link' * (to == NET)} metric 9", f"{to} via {gateway}"))

    def devices() -> list[str]:
        return sorted(word for line in routes(director, to) for word in line.split() if word.startswith("eth"))

    director.start(text("eth1"))
    if has_foreign:
        director.host.run_ip(f"route prepend {to} {other}")
    director.reload(text("eth2"))
    assert devices() == ["eth0"] * has_foreign + ["eth2"]
    director.host.run_ip(f"route add {gateway} dev eth1 metric 1")
    await eventually(lambda: devices() == ["eth0"] * has_foreign + ["eth1"])
    director.stop()
    assert devices() == ["eth0"] * has_foreign
