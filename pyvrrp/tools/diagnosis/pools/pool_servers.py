"""Names the real servers with DR or TUN that pass their health checks, but do not serve the VIP."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import field, replace
from functools import cache
from shlex import quote
from typing import Final, NamedTuple

from pyvrrp.core.lvs.snapshot import RealServerSnapshot, VirtualServerSnapshot
from pyvrrp.data_classes import mutable
from pyvrrp.errors import ConfigProblem, Severity
from pyvrrp.model.arp_limits import ArpLimits
from pyvrrp.model.endpoint import Endpoint
from pyvrrp.model.real_server import Forwarding, RealServer
from pyvrrp.net import Address, Interface
from pyvrrp.observe.control import ControlError
from pyvrrp.observe.selection import find_daemon
from pyvrrp.observe.status import Status
from pyvrrp.reachability import real_servers
from pyvrrp.reachability.answers import Port, Result, VipPort
from pyvrrp.reachability.real_servers import Answers, Question
from pyvrrp.sentences import listing
from pyvrrp.tools.diagnosis.case import Case
from pyvrrp.tools.diagnosis.findings.finding import finding
from pyvrrp.tools.diagnosis.neighbors.asking import Seen, other_master
from pyvrrp.tools.diagnosis.pools import answer_route
from pyvrrp.tools.diagnosis.pools.answer_route import drops_answers
from pyvrrp.tools.diagnosis.pools.frontends import Frontend, all_frontends
from pyvrrp.tools.diagnosis.pools.pool_traffic import client_table

CHECK: Final = "real-server-answers"
_MAX_QUESTIONS: Final = 20_000
"""A group of addresses multiplies the servers of a pool. There is no time for more questions."""
_FAULTS: Final = {
    Result.REFUSED: ("refuses requests to", "refuse requests to"),
    Result.SILENT: ("does not answer on", "do not answer on"),
    Result.OTHER_ADDRESS: ("answers from another address than", "answer from another address than"),
}
"""The verb for one server with this result, and that for several."""


@mutable
class Survey:
    """What the real servers have answered."""

    findings: list[ConfigProblem] = field(default_factory=list)
    broken: set[VipPort] = field(default_factory=set)
    """The ports for which a server is known to fail."""
    not_tested: list[str] = field(default_factory=list)


class _Group(NamedTuple):
    """Servers that get their packets in the same way.

    Without a router, the network is not the cause for the others if one answers.
    """

    vip: Address
    port: Port
    method: Forwarding
    router: Address | None


def ask(case: Case, named: Sequence[Port] = ()) -> Survey:
    """Ask the servers that get clients from the running daemon. `named`: only for these ports."""
    questions: list[Question] = []
    not_tested = []
    for question in _questions(case, named):
        if len(questions) == _MAX_QUESTIONS:
            not_tested.append(f"Only the first {_MAX_QUESTIONS} ports of real servers were tested.")
            break
        questions.append(question)
    if not questions:
        return Survey()
    try:
        answers = real_servers.ask(questions, ArpLimits.of(case.config))
        detours = _find_detours(case, answers)
    except OSError as error:
        return Survey(not_tested=[f"Whether each real server serves the VIP was not tested: {error.strerror}."])
    survey = judge(case, answers)
    survey.not_tested += not_tested
    for (vip, gateway), asked in detours.items():
        survey.findings.append(_detour_finding(vip, gateway, {question.server for question in asked}))
        survey.broken.update((vip, question.port) for question in asked)
    return survey


def _find_detours(case: Case, answers: Answers) -> dict[tuple[Address, Address], list[Question]]:
    """Find the servers with DR that send their answers to this master, which drops them. Raises OSError.

    A server may do that if a VIP is in its network, as the gateway for NAT. It is asked again, from this machine's
    address in another network. The keys are the VIP of the service, and that gateway.
    """
    sources = _sources(case)
    own = [held for name, addresses in sources.items() if case.host.devices[name].is_asked for held in addresses]
    gateways: dict[Question, Address] = {}
    for question, answer in answers.ports.items():
        is_served = answer.result is Result.ANSWERED and question.tunnel is None
        if not is_served or not drops_answers(case, question.vip, question.device):
            continue
        near = next(held.network for held in sources[question.device] if held.ip == question.source)
        far = next((held.ip for held in own if held.version == 4 and question.vip in held.network), None)
        if far is None or far in near:
            continue
        if gateway := min((vip for vip in case.config.vips if vip in near), key=int, default=None):
            gateways[replace(question, source=far)] = gateway
    detours: dict[tuple[Address, Address], list[Question]] = {}
    if gateways:
        again = real_servers.ask(list(gateways), ArpLimits.of(case.config))
        for question, answer in again.ports.items():
            if answer.result is Result.ANSWERED and answer.mac in answers.macs[question.server]:
                detours.setdefault((question.vip, gateways[question]), []).append(question)
    return detours


def _detour_finding(vip: Address, gateway: Address, servers: Collection[Address]) -> ConfigProblem:
    where = f"the real server{'s' if len(servers) > 1 else ''} {listing(sorted(servers, key=int), short=True)}"
    message = f"this director is the gateway of {where}, but with DR, it drops answers from its own address {vip}"
    effect = "clients that are sent there are not served"
    command, hint = answer_route.route_command(vip), answer_route.advice(gateway)
    return finding(answer_route.CHECK, message, effect, command, hint=hint, machine=where)


def _questions(case: Case, named: Sequence[Port]) -> Iterator[Question]:
    if case.status is None or all(real.forwarding is Forwarding.NAT for real in case.real_servers):
        return
    pools = _pools(case.status)
    in_use = {pool.name: {real.address for real in pool.real_servers if _gets_clients(real)} for pool in pools}
    own, masters = case.host.own_addresses, {other_master(case, instance) for instance in case.instances}
    sources = _sources(case)
    for frontend in all_frontends(case):
        port = _port(frontend)
        if port is None or (named and port not in named):
            continue
        servers, up = frontend.pool.real_servers, in_use.get(str(frontend.pool.key), ())
        # If directors are real servers too, the IPVS table of another one may forward the packet.
        port = replace(port, is_virtual_server=any(real.endpoint.address in own for real in servers))
        for real in servers:
            address = real.endpoint.address
            is_director = address in own or str(address) in masters
            if real.forwarding is Forwarding.NAT or is_director or str(real.endpoint) not in up:
                continue
            if (question := _question(case, real, frontend.address, port, sources)) is not None:
                yield question


def _pools(status: Status) -> Iterable[VirtualServerSnapshot]:
    """The pools whose checks run. The overview of a large site has only those with a problem."""
    lvs = status.lvs
    if lvs is not None and lvs.totals is not None:
        with suppress(ControlError):
            lvs = find_daemon(like=status.daemon).status.lvs
    return () if lvs is None else (pool for pool in lvs.virtual_servers if pool.name not in lvs.suspended)


def _gets_clients(server: RealServerSnapshot) -> bool:
    """Whether it is in use, and no check is about to remove it."""
    passes_checks = server.alive and all(check.last_error is None for check in server.checkers)
    has_weight = server.weight > 0 and not server.drained and server.withheld_since is None
    return passes_checks and has_weight and not server.sorry


def _port(frontend: Frontend) -> Port | None:
    """The port on which the servers must answer; None if it is not known, or cannot be tested."""
    is_known = frontend.can_be_tested if frontend.key.fwmark else len(frontend.ports) == 1
    port = Port(frontend.ports[0], frontend.protocol.name.lower())
    return port if is_known and port.has_request else None


def _sources(case: Case) -> dict[str, list[Interface]]:
    """The addresses of each device, without the VIPs."""
    vips, devices = case.config.vips, case.host.devices
    return {name: [held for held in device.addresses if held.ip not in vips] for name, device in devices.items()}


def _question(
    case: Case, real: RealServer, vip: Address, port: Port, sources: Mapping[str, Sequence[Interface]]
) -> Question | None:
    """None if the server has no suitable route, which another examination reports."""
    server, is_direct = real.endpoint.address, real.forwarding is Forwarding.DR
    route = case.host.routes.get(server)
    if route is None or (is_direct and route.gateway is not None):
        return None
    source = real_servers.choose_source(sources.get(route.device, ()), server, vip, is_direct=is_direct)
    if source is None:
        return None
    tunnel = None if is_direct else real.tunnel or real_servers.IPIP
    return Question(server=server, vip=vip, port=port, device=route.device, source=source, tunnel=tunnel)


def judge(case: Case, answers: Answers) -> Survey:
    """Decide what the answers mean. A server that does not answer this machine may still answer the clients."""
    groups: dict[_Group, dict[Result, list[Address]]] = {}
    untested: dict[str, list[Address]] = {}
    all_macs = {mac for macs in answers.macs.values() for mac in macs}
    for question, answer in answers.ports.items():
        result, server = answer.result, question.server
        if result is Result.NOT_ASKED:
            untested.setdefault(answer.detail, []).append(server)
            continue
        if _came_from_other_server(question, answers, all_macs):
            result = Result.SILENT
        method = Forwarding.DR if question.tunnel is None else Forwarding.TUN
        route = case.host.routes[server]
        group = _Group(question.vip, question.port, method, None if route is None else route.gateway)
        groups.setdefault(group, {}).setdefault(result, []).append(server)
    survey = Survey()
    answering = {server for results in groups.values() for server in results.get(Result.ANSWERED, ())}
    only_for_clients = cache(lambda: client_table(case).answering_servers() - answering)
    for group, results in groups.items():
        has_answer = Result.ANSWERED in results
        for result in filter(results.__contains__, _FAULTS):
            servers = results[result]
            if not has_answer:  # their firewalls may admit only the clients
                servers = [server for server in servers if server not in only_for_clients()]
            is_certain = has_answer or result is not Result.SILENT
            if servers and result is Result.SILENT and group.router is not None:
                reason = "no answer came, but a router may drop answers from the VIP to this machine"
                untested.setdefault(reason, []).extend(servers)
            elif servers:
                survey.findings.append(_finding(group, result, servers, is_certain=is_certain))
                if is_certain:
                    survey.broken.add((group.vip, group.port))
    survey.not_tested += _describe_untested(untested)
    return survey


def _came_from_other_server(question: Question, answers: Answers, all_macs: Collection[bytes]) -> bool:
    """A server that lacks the VIP and forwards packets sends ours to the master, which may choose a working server."""
    mac = answers.ports[question].mac
    if question.tunnel is not None or question.port.is_virtual_server or mac is None:
        return False
    return mac in all_macs and mac not in answers.macs[question.server]


def _finding(group: _Group, result: Result, servers: Sequence[Address], *, is_certain: bool) -> ConfigProblem:
    service, names = Endpoint(group.vip, group.port.number), listing(sorted(servers, key=int))
    for_one, for_several = _FAULTS[result]
    if len(servers) == 1:
        where = f"the real server {names}"
        message = f"{where} is up, but {for_one} {service}"
    else:
        where = f"the real servers {listing(servers, short=True)}"
        message = f"the real servers {names} are up, but {for_several} {service}"
    if result is Result.SILENT:
        device = "its device lo" if group.method is Forwarding.DR else "its tunnel device"
        hint = f"a real server with {group.method.name} needs {group.vip} on {device}"
    else:
        hint = f"the service must listen on {group.vip} too, and the server's firewall must accept that address"
    effect = "clients that are sent there are not served"
    if not is_certain:
        effect = "clients may get no answer either"
        hint += ". This is right if its firewall opens the port to some clients only"
    command = _server_command(service, group.method)
    return finding(CHECK, message, effect, command, hint=hint, machine=where, is_guess=not is_certain)


def _server_command(service: Endpoint, method: Forwarding) -> str:
    return f"pyvrrp doctor --real-server {quote(str(service))} --lb-kind {method.name}"


def _describe_untested(untested: Mapping[str, Sequence[Address]]) -> Iterator[str]:
    for reason, servers in untested.items():
        yield f"It was not tested whether the VIP is served by {listing(servers, short=True)}: {reason}."


def without_explained(seen: Seen, survey: Survey) -> Seen:
    """Leave out the ports with a broken server. The master's answer on them depends on the server that it chooses."""
    answers = (
        replace(vip, ports=tuple(port for port in vip.ports if (vip.vip.address.ip, port.port) not in survey.broken))
        if vip.macs != ()  # otherwise only its ports show whether the VIP is reachable
        else vip
        for vip in seen.answers
    )
    return replace(seen, answers=tuple(answers))


def add_findings(found: Sequence[ConfigProblem], survey: Survey) -> list[ConfigProblem]:
    """Add the findings of the survey. They replace those about waiting clients, which show the same fault."""
    certain = {new.command for new in survey.findings if new.severity is not Severity.NOTICE}
    if any(new.check == answer_route.CHECK for new in survey.findings):
        certain |= {_server_command(Endpoint(vip, port.number), Forwarding.DR) for vip, port in survey.broken}
    kept = [old for old in found if old.check != CHECK or old.command not in certain]
    known = {old.command for old in kept if old.check == CHECK}
    return [*kept, *(new for new in survey.findings if new.command not in known)]
