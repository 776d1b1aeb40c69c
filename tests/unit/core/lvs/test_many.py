"""Ten times as many servers cost ten times as much processor time, not a hundred times."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from ipaddress import ip_interface

import pytest

from pyvrrp.core.lvs.ipvs_table import AddDestination
from pyvrrp.core.lvs.messages import (
    AddressesChanged,
    CheckFinished,
    IpvsRefused,
    PortState,
    Refusal,
    StartCheck,
    StopRequested,
    TableRead,
    TimePassed,
)
from pyvrrp.model.config import Config
from pyvrrp.model.endpoint import Endpoint
from pyvrrp.model.lvs import AddressRange, AnnouncedAddress, Protocol, ServiceKey, VirtualServerGroup
from pyvrrp.model.packed_servers import RealServers
from pyvrrp.model.real_server import RealServer
from pyvrrp.observe.codec import to_json_text
from pyvrrp.time_units import SECOND
from tests.linear import FEW, Life, assert_linear
from tests.unit.core.lvs.helpers.samples import SORRY, Driver, config, endpoint, real_server, target_of, virtual_server

pytestmark = pytest.mark.slow
WARM = real_server(endpoint("10.9.0.1:80"), checks=0)
"""It never fails, so the others get a slow start."""


def places(number: int, net: int = 10) -> list[Endpoint]:
    return [endpoint(f"{net}.0.{index // 250}.{index % 250 + 1}:80") for index in range(number)]


def servers(number: int, **options: object) -> tuple[RealServer, ...]:
    return tuple(real_server(place, **options) for place in places(number))  # type: ignore[arg-type]


def shared(number: int) -> Config:
    """Two virtual servers of the same group with this number of addresses."""
    ranges = tuple(AddressRange(place.address, place.address, 80) for place in places(number, 11))
    group = VirtualServerGroup(name="G", ranges=ranges)
    keys = (ServiceKey(0, Protocol.TCP, None, group="G", ordinal=ordinal) for ordinal in range(2))
    return config(*(virtual_server(*servers(2), key=key, group=group) for key in keys))


def announced(number: int) -> Config:
    before = pools(number)
    return replace(
        before,
        virtual_servers=tuple(
            replace(server, announce=(AnnouncedAddress(ip_interface(f"{server.key.endpoint.address}/32"), "lo"),))
            for server in before.virtual_servers
            if server.key.endpoint is not None
        ),
    )


def pools(number: int, *more: RealServer, **options: object) -> Config:
    """Virtual servers with two real servers each."""
    keys = (ServiceKey.of(place, Protocol.TCP) for place in places(number, 11))
    return config(*(virtual_server(*servers(2), *more, key=key, **options) for key in keys))


LISTS: dict[str, Callable[[int], Config]] = {
    "real_server": lambda n: config(virtual_server(*servers(n))),
    "real_server with inhibit_on_failure": lambda n: config(virtual_server(*servers(n, inhibit_on_failure=True))),
    "real_server and a sorry server": lambda n: config(virtual_server(*servers(n), quorum=n, sorry_server=SORRY)),
    "real_server with slow_start": lambda n: config(virtual_server(WARM, *servers(n), slow_start=10 * SECOND)),
    "real_server with redispatch": lambda n: config(virtual_server(*servers(n), redispatch=True)),
    "virtual_server": pools,
    "virtual_server with redispatch": lambda n: pools(n, redispatch=True),
    "virtual_server with slow_start": lambda n: pools(n, WARM, slow_start=10 * SECOND),
    "virtual_server with ha_suspend": lambda n: pools(n, ha_suspend=True),
    "virtual_server with announce": announced,
    "virtual_server_group": shared,
    "virtual_server with a sorry server": lambda n: pools(n, sorry_server=SORRY),
}


def life(before: Config) -> Life:
    driver = Driver(config())
    balancer = driver.balancer
    heavy = replace(
        before,
        virtual_servers=tuple(
            replace(service, real_servers=RealServers(replace(server, weight=2) for server in service.real_servers))
            for service in before.virtual_servers
        ),
    )

    def check(error: str | None, seconds: int = 15) -> None:
        """Let all checks have this result for a while."""
        end = driver.at + seconds * SECOND
        while (due := balancer.deadline()) is not None and due < end:
            driver.at = max(driver.at, due)
            started = [action for action in driver.handle(TimePassed(driver.at)) if isinstance(action, StartCheck)]
            for check in started:
                assert target_of(check)
                port = (PortState.SILENT if check.id % 3 else PortState.REFUSES) if error else None
                driver.handle(CheckFinished(driver.at, check.id, error, port=port))
        driver.at = end

    def refuse() -> None:
        refusals = tuple(
            Refusal(AddDestination(key, destination), "no")
            for key, (_, pool) in balancer.wanted().items()
            for destination in pool.values()
        )
        driver.handle(IpvsRefused(driver.at, refusals))
        driver.handle(TableRead(driver.at, {}))

    own = tuple(service.key.endpoint.address for service in before.virtual_servers if service.key.endpoint is not None)
    yield "start", lambda: driver.reload(before)
    if before.virtual_servers[0].ha_suspend:
        yield "addresses arrive", lambda: driver.handle(AddressesChanged(driver.at, own, {"lo": own}))
    yield "table", lambda: driver.handle(TableRead(driver.at, {}))
    yield "first checks", lambda: check(None)
    yield "failures", lambda: check("refused")
    yield "recovery", lambda: check(None)
    yield "snapshot", lambda: to_json_text(balancer.snapshot(None))
    if before.virtual_servers[0].ha_suspend:
        yield "addresses leave", lambda: driver.handle(AddressesChanged(driver.at, own[:1], {"lo": own[:1]}))
    yield "reload without a change", lambda: driver.reload(replace(before))
    yield "reload with other weights", lambda: driver.reload(heavy)
    yield "reload that removes everything", lambda: driver.reload(config())
    yield "reload that adds everything", lambda: driver.reload(before)
    yield "refusals of the kernel", refuse
    yield "stop", lambda: driver.handle(StopRequested(driver.at, release=True))


@pytest.mark.parametrize("what", LISTS)
def test_ten_times_as_many_cost_ten_times_as_much(what: str) -> None:
    few = 20 if what.endswith("announce") else FEW  # each change is an action with all addresses
    assert_linear(lambda number: life(LISTS[what](number)), few)
