"""Find out whether the answers of real servers reach the clients."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass
from shlex import quote
from typing import Final

from pyvrrp.checkers.outcome import CannotCheck, CheckFailed
from pyvrrp.checkers.ping import check
from pyvrrp.daemon.checkers.unanswered_clients import CONNECTIONS
from pyvrrp.errors import ConfigProblem
from pyvrrp.kernel.ipvs_clients import half_open_connections
from pyvrrp.model.checkers import CheckTiming, ConnectOptions, PingCheck
from pyvrrp.model.endpoint import Endpoint
from pyvrrp.model.real_server import Forwarding
from pyvrrp.net import Address
from pyvrrp.sentences import listing
from pyvrrp.tools.diagnosis.case import Case
from pyvrrp.tools.diagnosis.finding import finding
from pyvrrp.units import SECOND


def judge_answers(
    case: Case, read: Callable[[], Mapping[tuple[Endpoint, Address], int]] = half_open_connections
) -> Iterator[ConfigProblem]:
    """The cause can only be found on the real server itself."""
    methods: dict[tuple[Endpoint | None, Address], Forwarding] = {}
    for service in case.loaded.config.virtual_servers:
        for real_server in service.real_servers:
            methods[service.key.endpoint, real_server.endpoint.address] = real_server.forwarding
    found: dict[tuple[Endpoint, Forwarding], dict[str, int]] = {}
    for (virtual, real), clients in read().items():
        method = methods.get((virtual, real), methods.get((None, real), Forwarding.NAT))  # None: a group or a mark
        if method is not Forwarding.NAT:
            found.setdefault((virtual, method), {})[str(real)] = clients
    for (virtual, method), servers in found.items():
        if sum(servers.values()) < CONNECTIONS:
            continue
        noun = "real server" if len(servers) == 1 else "real servers"
        message = f"clients of {virtual} get no answer from the {noun} {listing(servers, short=True)}"
        hint = f"a real server with {method.name} needs {virtual.address} on its device lo"
        command = f"pyvrrp doctor --real-server {quote(str(virtual))} --lb-kind {method.name}"
        where = f"the {noun} {listing(servers, short=True)}"
        yield finding("real-server-answers", message, "their requests time out", command, hint=hint, machine=where)


TRIES: Final = 2
AT_A_TIME: Final = 100


@dataclass(frozen=True, slots=True)
class Probe:
    real: Address
    device: str
    source: Address
    """The address of the virtual server."""
    gateway: Address
    """What the real server's default route should be."""
    is_one_armed: bool = False
    """`source` is in the real server's network."""


def judge_return_path(case: Case) -> Iterator[ConfigProblem]:
    """Real servers with NAT whose default gateway is not the master."""
    found = list(probes(case))
    if not found:
        return
    wrong: dict[Address, list[str]] = {}
    waiting = {real for (_, real), clients in half_open_connections().items() if clients >= CONNECTIONS}
    waiting |= _unanswered(case)
    for probe, lost in zip(found, asyncio.run(_all_lost(found)), strict=True):
        # A server answers a ping from its own network without a gateway. Then only the clients show the fault.
        if lost or (probe.is_one_armed and probe.real in waiting):
            wrong.setdefault(probe.gateway, []).append(str(probe.real))
    for gateway, servers in wrong.items():
        message = f"answers to clients do not come back through this machine from the real server {', '.join(servers)}"
        command = f"ip {'-6 ' if gateway.version == 6 else ''}route replace default via {gateway}"
        where = f"the real server {', '.join(servers)}"
        hint = f"its default gateway must be {gateway}. Clients in its own network need DR instead of NAT"
        yield finding("return-path", message, "clients drop them", command, hint=hint, machine=where)


def _unanswered(case: Case) -> set[Address]:
    """The real servers of the virtual servers whose clients get no answer, as the daemon has noticed."""
    shown = () if case.status is None else case.status.virtual_servers
    names = {server.address for server in shown if server.unanswered is not None}
    servers = (server for server in case.config.virtual_servers if str(server.key.endpoint) in names)
    return {real.endpoint.address for server in servers for real in server.real_servers}


def probes(case: Case) -> Iterator[Probe]:
    """One for each real server in a network of this machine, if this machine is master."""
    host = case.host
    virtual_addresses = case.config.vips
    seen = set()
    for virtual in case.loaded.config.virtual_servers:
        source = None if virtual.key.endpoint is None else virtual.key.endpoint.address
        for real in virtual.real_servers:
            address = real.endpoint.address
            route = host.routes.get(address)
            if source not in host.own_addresses or real.forwarding is not Forwarding.NAT or address in seen:
                continue
            device = None if route is None or route.gateway is not None else host.devices.get(route.device)
            near = [] if device is None else [held for held in device.addresses if address in held.network]
            if device is None or not near or device.loopback:
                continue
            seen.add(address)
            # After a failover, only a virtual address is still on the master.
            gateway = min((held.ip for held in near), key=lambda ip: ip not in virtual_addresses)
            yield Probe(address, device.name, source, gateway, any(source in held.network for held in near))


async def _all_lost(found: list[Probe]) -> list[bool]:
    slots = asyncio.Semaphore(AT_A_TIME)

    async def lost(probe: Probe) -> bool:
        """Whether only requests from an address of the same network are answered."""
        async with slots:
            return not probe.is_one_armed and await _answers(probe, None) and not await _answers(probe, probe.source)

    return await asyncio.gather(*map(lost, found))


async def _answers(probe: Probe, source: Address | None) -> bool:
    bindto = None if source is None else Endpoint(source, 0)
    options = ConnectOptions(
        target=Endpoint(probe.real, 0), bindto=bindto, bind_if=probe.device, connect_timeout=SECOND
    )
    for _ in range(TRIES):
        try:
            await check(PingCheck(timing=CheckTiming(), connect=options))
        except CheckFailed:
            continue
        except CannotCheck:  # without root privileges
            break
        return True
    return False
