"""Find out whether the answers of real servers reach the clients.

That depends on the file that the daemon has loaded, so `--before-start` skips it: only the reload may add the gateway.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterator, Mapping
from functools import cache
from shlex import quote
from typing import Final

from pyvrrp.checkers.outcome import CannotCheck, CheckFailed
from pyvrrp.checkers.ping import check
from pyvrrp.data_classes import frozen
from pyvrrp.errors import ConfigProblem, Severity
from pyvrrp.model.checkers import CheckTiming, ConnectOptions, PingCheck
from pyvrrp.model.endpoint import Endpoint
from pyvrrp.model.lvs import Protocol
from pyvrrp.model.real_server import Forwarding
from pyvrrp.net import Address, Interface, Network
from pyvrrp.sentences import listing
from pyvrrp.time_units import SECOND
from pyvrrp.tools.diagnosis.case import Case
from pyvrrp.tools.diagnosis.findings.finding import finding
from pyvrrp.tools.diagnosis.pools.frontends import network_of
from pyvrrp.tools.diagnosis.pools.pool_nat import uses_source_nat
from pyvrrp.tools.diagnosis.pools.pool_packets import blocked_servers, nat_paths
from pyvrrp.tools.diagnosis.pools.pool_traffic import client_table, served_by, unanswered_servers, waiting_servers
from pyvrrp.workers.checkers.unanswered_clients import CONNECTIONS


def judge_answers(
    case: Case, read: Callable[[], Mapping[tuple[Endpoint, Address], int]] | None = None
) -> Iterator[ConfigProblem]:
    """The cause can only be found on the real server itself."""
    if case.before_start or not case.loaded.config.virtual_servers:
        return
    waiting = client_table(case).half_open() if read is None else read()
    if not waiting:
        return
    blocked = blocked_servers(case)
    methods: dict[Endpoint | None, dict[Address, Forwarding]] = {}
    for pool in case.loaded.config.virtual_servers:
        of_pool = {server.endpoint.address: server.forwarding for server in pool.real_servers}
        for key in pool.services():
            if key.protocol in (Protocol.TCP, None):  # the key None is for marks, and for all ports
                methods.setdefault(key.endpoint if key.endpoint and key.endpoint.port else None, {}).update(of_pool)
    found: dict[tuple[Endpoint, Forwarding], dict[str, int]] = {}
    for (virtual, real), clients in waiting.items():
        method = methods.get(virtual, methods.get(None, {})).get(real, Forwarding.NAT)
        if method is not Forwarding.NAT and real not in blocked:
            found.setdefault((virtual, method), {})[str(real)] = clients
    for (virtual, method), servers in found.items():
        if sum(servers.values()) < CONNECTIONS:
            continue
        noun = "real server" if len(servers) == 1 else "real servers"
        message = f"clients of {virtual} get no answer from the {noun} {listing(servers, short=True)}"
        device = "its device lo" if method is Forwarding.DR else "its tunnel device"
        hint = f"a real server with {method.name} needs {virtual.address} on {device}"
        if virtual.address.version == 4:
            hint += ", and a gateway that is not a director, because a director drops answers from its own VIP"
        command = f"pyvrrp doctor --real-server {quote(str(virtual))} --lb-kind {method.name}"
        where = f"the {noun} {listing(servers, short=True)}"
        yield finding("real-server-answers", message, "their requests time out", command, hint=hint, machine=where)


TRIES: Final = 2
AT_A_TIME: Final = 100


@frozen
class Probe:
    real: Address
    device: str
    source: Address
    """The address of the virtual server."""
    gateway: Address | None
    """What the real server's default route should be; None if its network lacks the VIP for that."""
    is_one_armed: bool = False
    """`source` is in the real server's network."""


def judge_return_path(case: Case) -> Iterator[ConfigProblem]:
    """Real servers with NAT whose default gateway is not the master."""
    if case.before_start or _is_gateway_disputed(case):
        return
    yield from _lost_as_master(case)
    found = list(probes(case))
    if not found:
        return
    returns = dict(zip(found, asyncio.run(_ping_all(found)), strict=True))
    lost = {probe.real for probe in found if returns[probe] is False}
    # A server can route its service and its pings differently, so the clients count more.
    served = served_by(case, lost)
    waiting = waiting_servers(case)
    if waiting:
        waiting -= blocked_servers(case)
    wrong: dict[tuple[Address | None, str, bool], list[str]] = {}
    for probe in found:
        if probe.real in lost or (returns[probe] is None and probe.real in waiting):
            command = _route_command(probe.real, probe.gateway)
            wrong.setdefault((probe.gateway, command, probe.real in served), []).append(str(probe.real))
    for (gateway, command, is_served), servers in wrong.items():
        where = f"the real server {', '.join(servers)}"
        if is_served:
            message = f"{where} has answered its latest clients, but not a ping from the VIP"
            effect, hint = "its default gateway may have changed", "run this only if new clients get no answer"
            yield finding("return-path", message, effect, command, Severity.NOTICE, hint, machine=where)
            continue
        message = f"answers to clients do not come back through this machine from {where}"
        hint = f"its default gateway must be {gateway or 'a VIP'}, unless both directors use source NAT."
        hint += " Clients in its own network need DR or source NAT"
        yield finding("return-path", message, "clients drop them", command, hint=hint, machine=where)


def _is_gateway_disputed(case: Case) -> bool:
    """Whether the daemon knows of a second master, or is cut off. Answers then get lost despite the right route."""
    if case.status is None:
        return False
    if case.status.conflicts or case.status.unheard_masters:
        return True
    if any(instance.second_master for instance in case.snapshots):
        return True
    return any(instance.track_gateway and instance.track_gateway.is_cut_off for instance in case.snapshots)


def _lost_as_master(case: Case) -> Iterator[ConfigProblem]:
    """A backup cannot ping from the VIP. But after a failover test, its counters show whether answers came back."""
    silent, lvs = unanswered_servers(case), case.status and case.status.lvs
    was_master = any(instance.stats.become_master for instance in case.snapshots)
    if not silent or not was_master or (lvs and lvs.disabled_forwarding):
        return
    silent -= blocked_servers(case)
    own, vips = case.host.own_addresses, case.config.vips
    by_network: dict[tuple[Network | None, bool], dict[Address, None]] = {}
    for path in nat_paths(case):
        server = path.server.endpoint.address
        if server in silent and path.frontend.address not in own and not uses_source_nat(case, path):
            network = network_of(case, server)
            is_one_armed = network is not None and path.frontend.address in network
            by_network.setdefault((network, is_one_armed), {})[server] = None
    for (network, is_one_armed), servers in by_network.items():
        gateway = min((vip for vip in vips if network and vip in network), key=int, default=None)
        where = f"the real server {listing(servers, short=True)}"
        message = f"while this machine was master, answers to clients did not come back through it from {where}"
        hint = f"its default gateway must be {gateway or 'a VIP'}, not the own address of a director,"
        hint += " unless both directors use source NAT"
        if is_one_armed:
            hint += ". If it is, the clients were in its own network, and need DR or source NAT"
        command = _route_command(next(iter(servers)), gateway)
        effect = "a failover stops the service"
        yield finding("return-path", message, effect, command, hint=hint, machine=where, is_guess=is_one_armed)


def _route_command(server: Address, gateway: Address | None) -> str:
    """The command that sets the default route of a real server. Without a gateway, it only shows that route."""
    action = "show default" if gateway is None else f"replace default via {gateway}"
    return f"ip {'-6 ' if server.version == 6 else ''}route {action}"


def probes(case: Case) -> Iterator[Probe]:
    """Yields one for each real server in a network of this machine that needs it as its gateway, if it is master."""
    host, own, virtual_addresses = case.host, case.host.own_addresses, case.config.vips
    seen = set()

    @cache
    def gateway_in(held: Interface) -> Address | None:
        """After a failover, only a VIP is still on the master. It can be a /32, on a VMAC device, or not loaded yet."""
        if not virtual_addresses:  # a single director
            return held.ip
        in_network = {vip for vip in virtual_addresses if vip in held.network}
        return min(in_network & own or in_network, key=int, default=None)

    for path in nat_paths(case):
        source, address = path.frontend.address, path.server.endpoint.address
        route = host.routes.get(address)
        if source not in own or address in seen or uses_source_nat(case, path):
            continue
        device = None if route is None or route.gateway is not None else host.devices.get(route.device)
        near = [] if device is None else [held for held in device.addresses if address in held.network]
        if device is None or not near:
            continue
        seen.add(address)
        gateway = gateway_in(near[0])
        yield Probe(address, device.name, source, gateway, any(source in held.network for held in near))


async def _ping_all(found: list[Probe]) -> list[bool | None]:
    slots = asyncio.Semaphore(AT_A_TIME)

    async def returns(probe: Probe) -> bool | None:
        """Whether the server answers an address in another network; None if a ping cannot show that."""
        async with slots:
            if probe.is_one_armed or not await _answers(probe, None):
                return None
            return await _answers(probe, probe.source)

    return await asyncio.gather(*map(returns, found))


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
