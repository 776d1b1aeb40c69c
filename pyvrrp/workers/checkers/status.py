"""Writes the snapshot of the balancer as JSON, in pieces of a few dozen real servers.

Writing tens of thousands of checkers takes a second, so the worker handles its checks between two pieces. Therefore the
states and counters of different virtual servers are not from exactly the same time.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Collection, Generator, Iterable, Iterator, Mapping
from contextlib import suppress
from dataclasses import replace
from ipaddress import ip_address
from itertools import islice
from typing import Final

from pyvrrp.core.failed_scripts import FailedScript
from pyvrrp.core.lvs.balancer import Balancer
from pyvrrp.core.lvs.ipvs_table import DestinationState, Dump, ServiceState, Table, has_full_service
from pyvrrp.core.lvs.pool_health import health_of
from pyvrrp.core.lvs.serving import DOUBTED, UNCHECKED, UNPROVEN
from pyvrrp.core.lvs.snapshot import LvsSnapshot, RealServerSnapshot, ServerTotals
from pyvrrp.core.lvs.virtual_server import VirtualServerState
from pyvrrp.core.lvs.virtual_server_status import (
    health_report,
    pool_metrics,
    server_snapshots,
    take_snapshot,
    take_summary,
)
from pyvrrp.kernel.timer import monotonic
from pyvrrp.model.endpoint import Endpoint
from pyvrrp.model.lvs import ServiceKey
from pyvrrp.model.tracked_pools import Health
from pyvrrp.net import Address
from pyvrrp.observe.codec import to_json_chunks, to_json_text
from pyvrrp.observe.control import DIFFERENCES, HEALTH, METRICS, OVERVIEW, POOL_HEALTH, SERVICES, name_in
from pyvrrp.workers.checkers.unanswered_clients import Judge

_STEP: Final = 32
"""Maximum number of real servers that are written, and of services that are read, at a time."""
_BATCH_SIZE: Final = 4
"""Number of virtual servers whose services are read together."""

ReadCounters = Callable[[Table], Dump | None]
"""Reads the entries of these services from IPVS (`LinuxIpvs.dump`); None if that fails."""


MANY: Final = 100
"""An overview is complete up to this number of virtual and real servers."""
_SHOWN: Final = 20
"""Maximum number of virtual servers in a truncated overview. Those without quorum come first."""


def pieces(
    balancer: Balancer,
    read: ReadCounters,
    part: str = "",
    unanswered: Collection[ServiceKey] = (),
    disabled_forwarding: tuple[str, ...] = (),
    failed_scripts: tuple[FailedScript, ...] = (),
    judge: Judge = lambda dump, at: iter([dump]),
    *,
    is_handover: bool = False,
) -> Iterator[str]:
    """The `LvsSnapshot`, or this part of it (`observe.control`), as `codec.to_json_chunks` returns it.

    `unanswered`: services without answers to clients. `judge` marks such services in the counters.
    `is_handover`: with the arguments of scripts, by which the next worker finds the state of each check.
    """
    summary, chosen = balancer.summary(), None
    if part == OVERVIEW and _size(balancer) > MANY:
        summary, chosen = yield from _overview(balancer, read, unanswered)
    summary = replace(summary, disabled_forwarding=disabled_forwarding, failed_scripts=failed_scripts)
    if not part:
        summary = replace(summary, ipvs_services=balancer.ipvs_services())
    if part == HEALTH:
        reports = ([*health_report(virtual), *_remarks(virtual)] for virtual in balancer.virtual_servers())
        health = ((json.dumps(report),) for report in reports)
        yield from to_json_chunks(summary, virtual_servers=health)
        return
    name = name_in(part)
    place = None if name is None else _place(name)

    def is_wanted(virtual: VirtualServerState) -> bool:
        return name in (None, virtual.name) or (place is not None and virtual.has_server(place))

    parts = _virtual_servers(balancer, chosen, is_wanted, read, judge, part, is_handover)
    yield from to_json_chunks(summary, **{"metrics" if part == METRICS else "virtual_servers": parts})


def pool_health(balancer: Balancer, unforwarded: Collection[ServiceKey]) -> Iterator[str]:
    """The part POOL_HEALTH. `unforwarded`: the virtual servers with NAT for which forwarding is off."""
    found = {}
    for virtual in balancer.virtual_servers():
        found[virtual.name] = Health.LOST if virtual.key in unforwarded else health_of(virtual)
        yield ""
    yield json.dumps({POOL_HEALTH: found})


def _virtual_servers(
    balancer: Balancer,
    chosen: list[ServiceKey] | None,
    is_wanted: Callable[[VirtualServerState], bool],
    read: ReadCounters,
    judge: Judge,
    part: str,
    is_handover: bool,
) -> Iterator[Iterable[str]]:
    """The pieces of each wanted virtual server. `chosen`: the keys among which they are; None: all."""
    virtuals = balancer.virtual_servers(chosen)
    while batch := list(islice(virtuals, _BATCH_SIZE)):
        batch = [virtual for virtual in batch if is_wanted(virtual)]
        # One may be removed before its counters are read, so its wanted entries are needed first.
        wanted = {key: balancer.entry(key) for virtual in batch for key in virtual.services}
        found: dict[ServiceKey, tuple[ServiceState, Mapping[Endpoint, DestinationState]]] = {}
        kernel: Dump | None = found
        yield ("",)
        entries = iter(wanted.items())
        while step := dict(islice(entries, _STEP)):
            if (counters := read(step)) is None:
                kernel = None
                break
            for judged in judge(counters, monotonic()):
                found |= judged
                yield ("",)
        for virtual in batch:
            yield _for_handover(virtual, kernel, wanted) if is_handover else _virtual(virtual, kernel, wanted, part)


def _remarks(virtual: VirtualServerState) -> Iterator[str]:
    """The real servers whose weight is 0, perhaps because of a check, and the `DOUBTED`, `UNPROVEN`, `UNCHECKED` ones.

    Other directors do not get them.
    """
    if virtual.withholding is not None:
        yield from (f"{DOUBTED}{endpoint}" for endpoint in virtual.withholding.doubts)
    for endpoint, server in virtual.servers.items():
        if not server.weight:
            yield str(endpoint)
        elif server.alive:
            for check in server.checkers:
                if not check.checked or check.failures:
                    yield f"{UNPROVEN}{endpoint}"
                    break
        elif not any(check.has_failed for check in server.checkers) and all(
            check.up for check in server.tracked_checks
        ):
            yield f"{UNCHECKED}{endpoint}"


def _size(balancer: Balancer) -> int:
    """Number of virtual and real servers."""
    return sum(1 + len(virtual.servers) for virtual in balancer.virtual_servers())


def _place(name: str) -> Endpoint | Address | None:
    """The address, with the port if there is one, that a name stands for."""
    try:
        return ip_address(name)
    except ValueError:
        with suppress(ValueError):
            return Endpoint.parse(name)
        return None


def _overview(
    balancer: Balancer, read: ReadCounters, unanswered: Collection[ServiceKey]
) -> Generator[str, None, tuple[LvsSnapshot, list[ServiceKey]]]:
    """The summary with the numbers of all servers, and the virtual servers with a problem."""
    without_quorum: list[ServiceKey] = []
    full: list[ServiceKey] = []
    broken: list[ServiceKey] = []
    others: list[ServiceKey] = []
    troubled = {*balancer.troubled_services, *unanswered}
    virtual_servers = real_servers = real_servers_up = 0
    for virtual in balancer.virtual_servers():
        virtual_servers += 1
        real_servers += len(virtual.servers)
        real_servers_up += sum(server.alive for server in virtual.servers.values())
        if not virtual.quorum_up:
            without_quorum.append(virtual.key)
        elif virtual.has_thresholds and len(full) < _SHOWN and (yield from _is_full(balancer, virtual, read)):
            full.append(virtual.key)
        elif not troubled.isdisjoint(virtual.services):
            broken.append(virtual.key)
        elif len(others) < _SHOWN and not virtual.is_well:
            others.append(virtual.key)
        yield ""
    totals = ServerTotals(
        virtual_servers=virtual_servers,
        virtual_servers_up=virtual_servers - len(without_quorum),
        real_servers=real_servers,
        real_servers_up=real_servers_up,
    )
    return replace(balancer.summary(), totals=totals), [*without_quorum, *full, *broken, *others][:_SHOWN]


def _is_full(balancer: Balancer, virtual: VirtualServerState, read: ReadCounters) -> Generator[str, None, bool]:
    """Whether `uthreshold` refuses its new clients. Only the counters of the kernel tell that."""
    entries = iter([(key, balancer.entry(key)) for key in virtual.services])
    while step := dict(islice(entries, _STEP)):
        if has_full_service(read(step) or {}):
            return True
        yield ""
    return False


def _for_handover(virtual: VirtualServerState, kernel: Dump | None, wanted: Table) -> Iterator[str]:
    with_scripts = {
        str(endpoint): server.checkers
        for endpoint, server in virtual.servers.items()
        if any(schedule.endpoint is None for schedule in server.checkers)
    }

    def with_arguments(server: RealServerSnapshot) -> RealServerSnapshot:
        if server.sorry or (schedules := with_scripts.get(server.address)) is None:
            return server
        checkers = [replace(schedule.snapshot(), target=schedule.handover_target) for schedule in schedules]
        return replace(server, checkers=(*checkers, *server.checkers[len(checkers) :]))

    if not with_scripts:
        return _virtual(virtual, kernel, wanted, "")
    servers = ((to_json_text(with_arguments(server)),) for server in server_snapshots(virtual, kernel))
    return to_json_chunks(take_summary(virtual, kernel, wanted), real_servers=servers)


def _virtual(virtual: VirtualServerState, kernel: Dump | None, wanted: Table, part: str) -> Iterator[str]:
    if part == METRICS:
        yield to_json_text(pool_metrics(virtual, kernel, wanted))
        return
    if part in (DIFFERENCES, SERVICES):
        snapshot = take_summary(virtual, kernel, wanted)
        if part != DIFFERENCES or snapshot.drift:
            yield to_json_text(snapshot)
        return
    if len(virtual.servers) <= _STEP:
        yield to_json_text(take_snapshot(virtual, kernel, wanted))
        return
    servers = ((to_json_text(server),) for server in server_snapshots(virtual, kernel))
    yield from to_json_chunks(take_summary(virtual, kernel, wanted), real_servers=servers)
