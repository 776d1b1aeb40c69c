"""After a reload, a real kernel has what a fresh start gives it, and what was not edited was never gone."""

from __future__ import annotations

import asyncio
import sys
from collections.abc import Iterator
from contextlib import closing, contextmanager
from ipaddress import ip_address
from pathlib import Path
from typing import Any

import pytest

from pyvrrp.core.vrrp.messages import (
    InterfaceChanged,
    RemoveRouting,
)
from pyvrrp.kernel.devices.addresses import LinuxAddresses
from pyvrrp.kernel.devices.rtnetlink import RTM_DELADDR
from pyvrrp.kernel.netlink import NETLINK_ROUTE, Monitor, attributes
from pyvrrp.kernel.routes.route_messages import RTM_DELROUTE, RTM_DELRULE
from pyvrrp.kernel.routes.routing import LinuxRouting
from pyvrrp.kernel.saved_settings import read_saved
from pyvrrp.workers.vrrp import resource_record
from tests.topology.helpers.inline_director import InlineDirector, block, director, host, master
from tests.waiting import eventually

__all__ = ["director", "host"]
pytestmark = pytest.mark.root


@contextmanager
def removals() -> Iterator[list[str]]:
    """Collects the addresses, the destinations of routes and the priorities of rules that the kernel removes."""
    found: list[str] = []
    with closing(Monitor(NETLINK_ROUTE, 0x10 | 0x40 | 0x80 | 0x100 | 0x400 | 1 << 18)) as monitor:
        yield found
        for kind, body in monitor.read()[0]:
            fields = attributes(body, 8 if kind == RTM_DELADDR else 12)
            if kind == RTM_DELADDR:
                found.append(f"address {ip_address(fields.get(2) or fields[1])}")
            elif kind == RTM_DELROUTE and body[5] != 2:  # RTPROT_KERNEL
                found.append(f"route {ip_address(fields[1]) if 1 in fields else 'default'}")
            elif kind == RTM_DELRULE:
                found.append(f"rule {int.from_bytes(fields[6], sys.byteorder)}")


def try_edits(director: InlineDirector, texts: list[str], may_go: set[str]) -> None:
    """Reload from the first text to each other one, and back. `may_go`: what the kernel may report as removed."""
    empty, fresh = director.kernel(), {}
    for text in texts:
        director.start(text)
        fresh[text] = director.kernel()
        director.stop()
    director.start(texts[0])
    for text in (text for other in texts[1:] for text in (other, texts[0])):
        with removals() as removed:
            director.reload(text)
        assert director.kernel() == fresh[text], text
        assert set(removed) <= may_go, text
        with removals() as removed:
            director.reload(text)
        assert removed == [], text
    director.reload(texts[-1])
    director.stop()
    assert director.kernel() == empty
    assert not [line for line in director.logs if "cannot" in line]


OPTIONS = (
    *("mtu 1400", "mtu lock 1300", "advmss 1200", "window 1000", "rtt 300ms", "rttvar 250ms", "ssthresh 8"),
    *("cwnd lock 7", "reordering 3", "hoplimit 9", "initcwnd 5", "initrwnd 6", "features ecn", "rto_min 1s"),
    *("quickack 1", "congctl reno", "fastopen_no_cookie 1", "onlink", "no_track", "add mtu 1280", "add"),
)


@pytest.mark.parametrize(
    ("route", "more"),
    [
        ("10.9.0.0/16 via 192.0.2.9 dev eth0", ("src 192.0.2.1", "scope site", "realms 5")),
        ("2001:db8:9::/64 via 2001:db8::9 dev eth0", ("src 2001:db8::1", "pref high", "expires 5000")),
    ],
)
async def test_options_of_a_route_change_in_place(director: InlineDirector, route: str, more: tuple[str, ...]) -> None:
    try_edits(director, [master(routes=(f"{route} {option}",)) for option in ("", *OPTIONS, *more)], set())


@pytest.mark.parametrize(
    ("destination", "one", "two", "three"),
    [
        ("10.9.0.0/16", "192.0.2.7", "192.0.2.8", "192.0.2.9"),
        ("2001:db8:9::/64", "2001:db8::7", "2001:db8::8", "2001:db8::9"),
    ],
)
async def test_next_hops_change(director: InlineDirector, destination: str, one: str, two: str, three: str) -> None:
    def routes(*lines: str) -> str:
        return block("static_routes", *(f"{destination} {line}" for line in lines))

    both = f"nexthop via {one} dev eth0 nexthop via {two} dev eth0"
    in_place = (both, f"{both} weight 3", f"{both} nexthop via {three} dev eth0", f"via {one}", f"mtu 1400 {both}")
    try_edits(director, [*map(routes, in_place), block("static_routes", f"blackhole {destination}")], set())
    others = (f"via {one}", f"via {two}", "dev eth1", f"via {one} metric 5", f"via {one} table 7")
    others += (f"via {one} protocol 77 no_track", f"via {one} append mtu 1400")
    several = routes(f"via {one}", f"via {one} metric 2000 mtu 1400"), routes(f"via {one} metric 2000")
    try_edits(director, [*map(routes, others), *several], {f"route {destination.partition('/')[0]}"})


async def test_options_of_a_rule_change(director: InlineDirector) -> None:
    options = ("", "not", "from 10.3.0.0/16", "to 10.4.0.0/16", "tos 8", "fwmark 5", "fwmark 5/7", "iif eth0")
    options += ("oif eth1", "suppress_prefixlength 0", "suppress_ifgroup 5", "uidrange 0-9", "ipproto tcp")
    options += ("sport 10-19", "dport 80", "tunnel-id 7", "protocol 77 no_track", "from 2001:db8::/32", "from all")
    rules = [(f"table 7 preference 9 {option}", "table 8 preference 10") for option in options]
    try_edits(director, [master(rules=lines) for lines in rules], {"rule 9"})


async def test_routes_stay_while_the_only_address_of_their_device_changes(director: InlineDirector) -> None:
    """They belong to the instance, to another one, to static_routes, and to another program."""

    def text(address: str) -> str:
        own = master(f"{address} dev eth1", routes=("default via 203.0.113.1 dev eth1",))
        other = master(routes=("10.8.0.0/16 via 203.0.113.1",), vrid=2, more="priority 50")
        return own + other + block("static_routes", "10.7.0.0/16 dev eth1")

    edits = (
        "2/29",
        "2/28",
        "3/29",
        "2/29 label eth1:a",
        "2/29 brd +",
        "2/29 scope site",
        "3/29 scope site",
        "2/29 home",
    )
    director.start(text("203.0.113.2/29"))
    director.host.run("ip", "route", "add", "10.6.0.0/16", "via", "203.0.113.1")
    for edit in edits:
        director.reload(text(f"203.0.113.{edit}"))
        assert "10.6.0.0/16" in director.host.run("ip", "route"), edit
    director.stop()
    texts = [text(f"203.0.113.{edit}") for edit in edits]
    try_edits(director, texts, {"address 203.0.113.2", "address 203.0.113.3"})


async def test_secondary_addresses_and_their_routes_stay(director: InlineDirector) -> None:
    other = master(
        "203.0.113.9/24 dev eth1", routes=("10.8.0.0/16 dev eth1 src 203.0.113.9",), vrid=2, more="priority 50"
    )
    edits = ("203.0.113.2/24", "203.0.113.2/24 label eth1:a", "203.0.113.2/25", "203.0.113.2 peer 10.1.1.1")
    for edit in edits[1:]:
        try_edits(director, [master(f"{vip} dev eth1") + other for vip in (edits[0], edit)], {"address 203.0.113.2"})
    try_edits(director, [master("203.0.113.2/24 dev eth1") + other, master() + other], {"address 203.0.113.2"})
    assert director.host.run("sysctl", "-n", "net.ipv4.conf.eth1.promote_secondaries").strip() == "0"


async def test_options_of_an_ipv6_address_change(director: InlineDirector) -> None:
    def text(edit: str) -> str:
        return master(f"2001:db8:1::2{edit} dev eth1", routes=("2001:db8:9::/64 dev eth1 src 2001:db8:1::2",))

    try_edits(director, list(map(text, ("/64", "/64 home", "/64 noprefixroute", "/64 preferred_lft 5000"))), set())
    try_edits(director, list(map(text, ("/64", "/80", "", " peer 2001:db8:1::3"))), {"address 2001:db8:1::2"})


async def test_a_route_follows_its_gateway_to_another_device(director: InlineDirector) -> None:
    director.host.run("ip", "addr", "add", "10.1.1.1/24", "dev", "eth1")
    texts = [master(f"203.0.113.2/24 dev {dev}", routes=("default via 203.0.113.1",)) for dev in ("eth1", "eth2")]
    try_edits(director, texts, {"address 203.0.113.2"})


async def test_resources_move_between_owners_without_a_gap(director: InlineDirector) -> None:
    address, route, rule = "203.0.113.2/29 dev eth1", "default via 203.0.113.1 dev eth1", "table 7 preference 9"
    static = block("static_ipaddress", address) + block("static_routes", route) + block("static_rules", rule)
    first, second = (master(address, routes=(route,), rules=(rule,), vrid=vrid) for vrid in (1, 2))
    texts = [static + master() + master(vrid=2), first + master(vrid=2), master() + second]
    try_edits(director, texts, set())
    try_edits(director, texts[1:], set())


async def test_an_instance_removes_its_own_route_and_not_a_similar_one(director: InlineDirector) -> None:
    route = "10.9.0.0/16 via 192.0.2.9 dev eth0"
    first = master(routes=(route,), more="priority 200\ntrack_interface {\neth2\n}")
    director.start(first + master(routes=(f"{route} mtu 1400", f"{route} metric 5"), vrid=2))
    for _ in range(2):  # the second time, its route is missing already
        director.performer.perform(director.router.handle(InterfaceChanged(director.now, "eth2", None)), print)
        director.performer.perform(
            [RemoveRouting("V1", director.router.config.vrrp_instances[0].virtual_routes)], print
        )
        lines = director.host.run("ip", "route", "show", "10.9.0.0/16").splitlines()
        assert [line.split()[-2:] for line in lines] == [["mtu", "1400"], ["metric", "5"]]


@pytest.mark.parametrize("others", [0, 150], ids=["at once", "in steps"])
async def test_an_unchanged_reload_repairs_what_differs(director: InlineDirector, others: int) -> None:
    routes = (
        "10.9.0.0/16 via 192.0.2.9 mtu 1400",
        "10.8.0.0/16 dev eth1 no_track",
        "2001:db8:9::/64 dev eth0 mtu 1400",
    )
    text = master("203.0.113.2/29 dev eth1 label eth1:a", routes=routes, rules=("table 7 preference 9",))
    text += block("static_routes", *(f"10.7.{number}.0/24 dev eth0" for number in range(others)))
    director.start(text)
    director.host.run("ip", "route", "append", "10.9.0.0/16", "via", "192.0.2.8")
    before = director.kernel()
    damage = (
        "ip route change 10.9.0.0/16 via 192.0.2.9 mtu 1300 proto 18",
        "ip route change 2001:db8:9::/64 dev eth0 proto 18",
        "ip addr flush dev eth1",
        "ip rule del preference 9",
    )
    director.host.run("sh", "-ec", "\n".join(damage))
    director.reload(text)
    await eventually(lambda: director.kernel() == before)


@pytest.mark.parametrize(("address", "route"), [("10.1.1.1", "10.9.0.0/16"), ("2001:db8:1::1", "2001:db8:9::/64")])
async def test_no_other_program_is_blamed_for_a_route_that_lost_its_source(
    director: InlineDirector, address: str, route: str
) -> None:
    other = master(routes=(f"{route} dev eth0 src {address}",), vrid=2, more="priority 50")
    director.start(master(address) + other)
    director.reload(master() + other)
    await asyncio.sleep(0)  # one round of the event loop reads the kernel's messages
    await asyncio.sleep(0)
    assert not any(route in line for line in director.kernel())
    assert [line for line in director.logs if route in line and f"(V2) cannot add route {route}" not in line] == []
    assert any(route in line for line in director.logs)
    director.reload(master(address) + other)
    assert any(route in line and f"src {address}" in line for line in director.kernel())


async def test_the_kernel_is_named_if_it_removes_a_route_with_the_address_of_another_instance(
    director: InlineDirector,
) -> None:
    first = master("10.1.1.1", more="priority 200\ntrack_interface {\neth2\n}")
    director.start(first + master(routes=("10.9.0.0/16 dev eth0 src 10.1.1.1",), vrid=2))
    director.do(InterfaceChanged(director.now, "eth2", None))
    director.performer._get_routing().read()
    assert not [line for line in director.logs if "another program" in line]


async def test_resources_are_recorded_before_the_kernel_gets_them(
    director: InlineDirector, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Otherwise, nothing would remove them after a kill."""
    recorded = []

    def after_reading(add: Any) -> Any:
        def read_and_add(self: object, resources: Any) -> Any:
            recorded.append([text.split()[0] for text in read_saved(resource_record.SUFFIX, str(tmp_path)).values()])
            return add(self, resources)

        return read_and_add

    for kernel in (LinuxAddresses, LinuxRouting):
        monkeypatch.setattr(kernel, "add", after_reading(kernel.add))
    director.start(master(routes=("10.9.0.0/16 dev eth0",), rules=("table 7 preference 9",)))
    assert recorded == [["192.0.2.101/32"], ["192.0.2.101/32", "route", "rule"]], "no VIP waits for the routes"


async def test_the_record_of_the_last_worker_does_not_remove_an_edited_route(director: InlineDirector) -> None:
    """A reload that needs more privileges replaces the worker, and the old one ends after the reload."""
    routes = ("10.9.0.0/16 dev eth0", "2001:db8:9::/64 dev eth0")
    director.start(master(routes=routes))
    former = director.performer._record
    director.start(master(routes=routes))
    director.reload(master(routes=tuple(f"{route} mtu 1400" for route in routes)))
    assert former is not None
    former._saved.release()
    with removals() as removed:
        director.performer._remove_leftovers(1.0)
    assert removed == []
