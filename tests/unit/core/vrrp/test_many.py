"""Ten times as many addresses, routes, instances … cost ten times as much processor time, not a hundred times.

Each list of the configuration passes through a start, a takeover, reloads, faults, repairs and a stop.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from ipaddress import ip_interface
from typing import Any

import pytest

from pyvrrp.core.vrrp.messages import AddressRemoved, KernelRefused, Reconfigured, RoutingRemoved, StopRequested
from pyvrrp.model.addresses import VirtualAddress
from pyvrrp.model.config import Config
from pyvrrp.model.routing import Route, Rule, RuleAction
from pyvrrp.model.tracked import Tracked, TrackFile
from pyvrrp.model.vrrp import SyncGroup, VrrpInstance
from pyvrrp.observe.codec import to_json_text
from tests.conformance.helpers.play import SimulatedDirector, instance, us
from tests.linear import Life, assert_linear
from tests.unit.core.vrrp.helpers.samples import addresses, texts

pytestmark = pytest.mark.slow


def routes(number: int) -> tuple[Route, ...]:
    return tuple(Route(destination=ip_interface(text), dev="eth0") for text in texts(number))


def rules(number: int) -> tuple[Rule, ...]:
    return tuple(
        Rule(source=ip_interface(text), priority=9, action=RuleAction.TABLE, table=5) for text in texts(number)
    )


def instances(number: int, **changes: Any) -> tuple[VrrpInstance, ...]:
    """Instances with an address each, 250 on an interface."""
    return tuple(
        instance(f"V{index}", virtual_router_id=index % 250 + 1, interface=dev, virtual_ipaddress=(address,), **changes)
        for index, address in enumerate(addresses(number))
        for dev in (f"eth{index // 250}",)
    )


def one_instance(**fields: Any) -> Config:
    return Config(vrrp_instances=(instance(**fields),))


def peers(number: int) -> tuple[Any, ...]:
    return tuple(address.address for address in addresses(number))


LISTS: dict[str, Callable[[int], Config]] = {
    "virtual_ipaddress": lambda n: one_instance(virtual_ipaddress=addresses(n)),
    "virtual_ipaddress_excluded": lambda n: one_instance(virtual_ipaddress_excluded=addresses(n)),
    "virtual_routes": lambda n: one_instance(virtual_routes=routes(n)),
    "virtual_rules": lambda n: one_instance(virtual_rules=rules(n)),
    "unicast_peer": lambda n: one_instance(unicast_peer=peers(n)),
    "track_file": lambda n: Config(
        vrrp_instances=(instance(track_file=tuple(Tracked(name=f"F{index}") for index in range(n))),),
        track_files=tuple(TrackFile(name=f"F{index}", file="/") for index in range(n)),
    ),
    "static_ipaddress": lambda n: Config(vrrp_instances=(instance(),), static_ipaddress=addresses(n)),
    "static_routes": lambda n: Config(vrrp_instances=(instance(),), static_routes=routes(n)),
    "static_rules": lambda n: Config(vrrp_instances=(instance(),), static_rules=rules(n)),
    "vrrp_instance": lambda n: Config(vrrp_instances=instances(n)),
    "vrrp_instance with the same ID": lambda n: Config(
        vrrp_instances=tuple(
            instance(f"V{index}", unicast_peer=(peer,), virtual_ipaddress=(address,))
            for index, (peer, address) in enumerate(zip(peers(n), addresses(n), strict=True))
        )
    ),
    "vrrp_sync_group": lambda n: Config(
        vrrp_instances=instances(n),
        vrrp_sync_groups=tuple(
            SyncGroup(name=f"G{index}", members=(f"V{index}", f"V{index + 1}")) for index in range(0, n, 2)
        ),
    ),
    "group": lambda n: Config(
        vrrp_instances=instances(n),
        vrrp_sync_groups=(SyncGroup(name="G", members=tuple(f"V{index}" for index in range(n))),),
    ),
}


def life(config: Config) -> Life:
    """The steps of a director with this configuration, and their names."""
    director = SimulatedDirector(config)
    router, vrrp = director.router, config.vrrp_instances
    virtual = [
        (configured.name, entry)
        for configured in vrrp
        for entry in (*configured.addresses, *configured.virtual_routes, *configured.virtual_rules)
    ]
    static = [("static", e) for e in (*config.static_ipaddress, *config.static_routes, *config.static_rules)]
    entries = virtual + static
    routing = frozenset(entry for _, entry in entries if not isinstance(entry, VirtualAddress))
    better = replace(
        config, vrrp_instances=tuple(replace(configured, priority=configured.priority + 1) for configured in vrrp)
    )

    def reload(new: Config) -> Callable[[], object]:
        return lambda: director.actions(Reconfigured(director.now, new))

    yield "start", director.start
    yield "takeover", lambda: director.run(5)
    yield "snapshot", lambda: [to_json_text(snapshot) for snapshot in (*router.instances(), router.summary())]
    yield "reload without a change", reload(replace(config))
    yield "reload with another priority", reload(better)
    yield "reload that removes everything", reload(Config())
    yield "reload that adds everything", reload(config)
    yield "second takeover", lambda: director.run(10)
    yield (
        "removal of addresses by others",
        lambda: [
            director.actions(AddressRemoved(director.now, entry.dev, entry.address))
            for _, entry in entries
            if isinstance(entry, VirtualAddress)
        ],
    )
    yield "removal of routes and rules by others", lambda: director.actions(RoutingRemoved(director.now, routing))
    yield "repair", lambda: director.run(13)
    yield (
        "refusals of the kernel",
        lambda: [director.actions(KernelRefused(director.now, name, "", (entry,))) for name, entry in entries],
    )
    yield "link failure", lambda: [director.link(13, name, False) for name in director.interfaces]
    yield "recovery", lambda: [director.link(14, name, True) for name in director.interfaces]
    yield "stop", lambda: director.actions(StopRequested(us(14)))


@pytest.mark.parametrize("what", LISTS)
def test_ten_times_as_many_cost_ten_times_as_much(what: str) -> None:
    assert_linear(lambda number: life(LISTS[what](number)))


def test_sync_groups_that_take_over_one_by_one() -> None:
    """The master has spread its advertisements, so each takeover is an event of its own."""

    def takeovers(number: int) -> Life:
        config = LISTS["vrrp_sync_group"](number)
        spread = (replace(each, advert_int=us(1) + index) for index, each in enumerate(config.vrrp_instances))
        director = SimulatedDirector(replace(config, vrrp_instances=tuple(spread)))
        director.start()
        yield "takeovers", lambda: director.run(3.7)
        assert {group.state for group in director.router.summary().sync_groups} == {"MASTER"}

    assert_linear(takeovers, few=200)
