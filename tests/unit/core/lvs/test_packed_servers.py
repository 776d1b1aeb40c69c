"""Real servers that differ only in their endpoint share their options, and behave like single ones."""

from __future__ import annotations

import pickle
from collections.abc import Callable

import pytest

from pyvrrp.core.lvs.balancer import Balancer
from pyvrrp.core.lvs.ipvs_table import AddDestination
from pyvrrp.core.lvs.messages import Action, Started, TableRead
from pyvrrp.model.config import Config
from pyvrrp.model.endpoint import Endpoint
from pyvrrp.model.real_server import RealServer
from pyvrrp.runtime.compact_pickle import compact_pickle
from pyvrrp.time_units import SECOND
from tests.unit.core.lvs.helpers.samples import RS1, RS2, RS3, Driver, config, endpoint, tcp_check, virtual_server

IPV4 = (RS1, RS2, RS3)
IPV6 = tuple(endpoint(f"fd00::{number}@80") for number in (1, 2, 3))


def packed(configuration: Config) -> Config:
    """The configuration as a worker gets it."""
    received: Config = pickle.loads(compact_pickle(configuration))
    return received


def checked(place: Endpoint, port: int | None) -> Endpoint:
    return place if port is None else Endpoint(place.address, port)


def pool(places: tuple[Endpoint, ...], port: int | None = None, weight: int = 1, delay: int = 6) -> Config:
    """`port`: that of the checks, if they have one of their own."""
    servers = (
        RealServer(
            endpoint=place, weight=weight, checkers=(tcp_check(checked(place, port), delay_loop=delay * SECOND),)
        )
        for place in places
    )
    return config(virtual_server(*servers))


def story(places: tuple[Endpoint, ...], port: int | None, arrange: Callable[[Config], Config]) -> list[list[Action]]:
    """All actions while a server fails, reloads change all servers, and the server recovers."""
    driver = Driver(arrange(pool(places, port)), table={})
    first, second, third = places
    return [
        driver.actions,
        driver.take_down(checked(second, port)),
        driver.reload(arrange(pool(places, port, weight=5))),
        driver.reload(arrange(pool((third, second, first), port, weight=5, delay=9))),
        driver.check(checked(first, port), None),
        driver.check(checked(second, port), None),
        driver.reload(arrange(pool((second,), port))),
        driver.check(checked(second, port), None),
    ]


@pytest.mark.parametrize("places", [IPV4, IPV6], ids=["IPv4", "IPv6"])
@pytest.mark.parametrize("port", [None, 80, 8080])
def test_they_behave_like_single_ones(places: tuple[Endpoint, ...], port: int | None) -> None:
    assert story(places, port, packed) == story(places, port, lambda single: single)


@pytest.mark.parametrize("places", [IPV4, IPV6], ids=["IPv4", "IPv6"])
def test_they_are_stored_as_one(places: tuple[Endpoint, ...]) -> None:
    (single,) = pool(places).virtual_servers
    (virtual,) = packed(pool(places)).virtual_servers
    assert virtual == single
    assert len(list(virtual.real_servers.kinds())) == 1
    assert [place for place, _ in virtual.real_servers.places()] == [server.endpoint for server in virtual.real_servers]


def test_the_ipvs_table_is_written_before_the_checkers_are_created() -> None:
    driver = Driver(pool(IPV4), table={})
    assert [type(operation) for operation in driver.operations].count(AddDestination) == 3
    assert not driver.balancer._checkers
    assert driver.balancer.deadline() is not None
    assert len(driver.balancer._checkers) == 3


def test_the_first_check_does_not_wait_for_the_table() -> None:
    deadlines = set()
    for slow in (False, True):
        balancer = Balancer(seed=1)
        balancer.handle(Started(100 * SECOND, pool(IPV4), None, marking=False))
        if slow:
            balancer.handle(TableRead(130 * SECOND, {}))
        deadlines.add(balancer.deadline())
    assert len(deadlines) == 1
