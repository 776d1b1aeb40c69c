"""Runs HTTP_GET and SSL_GET once before the start, and shows why they fail in a running daemon.

No other kind of check runs: a script may change something, and a database counts connections without a login.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import closing
from dataclasses import replace
from functools import cache
from itertools import zip_longest
from shlex import quote
from typing import Final, NoReturn

from pyvrrp.checkers.outcome import CannotCheck, CheckFailed, Outcome, Unavailable, WrongAnswer
from pyvrrp.checkers.runner import run_check
from pyvrrp.config.lvs.blocks import service_name
from pyvrrp.core.lvs.ipvs_table import Table
from pyvrrp.data_classes import frozen
from pyvrrp.errors import ConfigProblem, KernelError, Severity
from pyvrrp.kernel.lvs.ipvs import LinuxIpvs
from pyvrrp.model.checkers import HttpCheck
from pyvrrp.model.endpoint import Endpoint
from pyvrrp.model.lvs import VirtualServer
from pyvrrp.model.real_server import RealServer
from pyvrrp.sentences import listing
from pyvrrp.tools.diagnosis.case import Case
from pyvrrp.tools.diagnosis.findings.evidence import Finding
from pyvrrp.tools.diagnosis.findings.finding import finding
from pyvrrp.tools.diagnosis.neighbors.asking import other_master
from pyvrrp.tools.probe import AT_A_TIME, single_requests

BEGIN_SECONDS: Final = 5.0
"""No check begins later than this."""
CHECK_SECONDS: Final = 6.0
"""Maximum time for one check. It is a little more than the default of connect_timeout."""
_SAMPLE: Final = 10
"""If there was no time for all servers of a pool, this many stand for the others."""
_MAX_REASONS: Final = 3
"""A finding names at most this many different reasons."""
_WEB_CHECKS: Final = ("HTTP_GET", "SSL_GET")


@frozen
class WebChecks:
    """The results of the checks that have run."""

    outcomes: Mapping[HttpCheck, Outcome]

    def failure(self, server: RealServer) -> CheckFailed | None:
        """Why the server would be down. A wrong answer comes first, because it does not end by itself."""
        outcomes = map(self.outcomes.get, _requests(server))
        failures = [outcome for outcome in outcomes if isinstance(outcome, CheckFailed)]
        return max(failures, key=_is_wrong, default=None)

    def was_left_out(self, server: RealServer) -> bool:
        """Whether the time was over before all checks of the server had begun."""
        return any(request not in self.outcomes for request in _requests(server))

    def obstacle(self, server: RealServer) -> str:
        """Why a check of the server has no result; empty if all have one."""
        if self.was_left_out(server):
            return f"doctor begins checks only for {BEGIN_SECONDS:g} s"
        outcomes = (self.outcomes[request] for request in _requests(server))
        return next((str(outcome) for outcome in outcomes if isinstance(outcome, CannotCheck)), "")


def _requests(server: RealServer) -> list[HttpCheck]:
    checkers = (checker for checker in server.checkers if isinstance(checker, HttpCheck))
    return [request for checker in checkers for request in single_requests(checker)]


def _is_wrong(failure: CheckFailed | None) -> bool:
    """Whether the server works, but does not answer as the check requires."""
    return isinstance(failure, WrongAnswer) and not isinstance(failure, Unavailable)


def _servers_in_use(pool: VirtualServer) -> list[RealServer]:
    return [server for server in pool.real_servers if server.weight and not server.drained]


def run(case: Case) -> WebChecks:
    """Run each web check of the configuration once. The pools take turns, so that a large one crowds out no other."""
    rounds = zip_longest(*map(_servers_in_use, case.config.virtual_servers))
    requests = (request for servers in rounds for server in servers if server for request in _requests(server))
    return WebChecks(asyncio.run(_run_all(requests)))


async def _run_all(requests: Iterator[HttpCheck]) -> dict[HttpCheck, Outcome]:
    outcomes: dict[HttpCheck, Outcome] = {}
    deadline = time.monotonic() + BEGIN_SECONDS

    async def work() -> None:
        for request in requests:
            if request in outcomes:  # another pool has the same check
                continue
            if time.monotonic() > deadline:
                return
            outcomes[request] = CannotCheck(f"the check takes more than {CHECK_SECONDS:g} s")
            try:
                async with asyncio.timeout(CHECK_SECONDS):
                    outcomes[request] = await run_check(request, _refuse_script)
            except TimeoutError:
                continue

    await asyncio.gather(*(work() for _ in range(AT_A_TIME)))
    return outcomes


def _refuse_script(*_arguments: object, **_options: object) -> NoReturn:
    raise CannotCheck("doctor runs no scripts")


def failing_pools(case: Case, checks: WebChecks) -> Iterator[ConfigProblem]:
    """Finds the pools with servers that would be down after the start."""
    table = cache(lambda: _read_table() if case.host.ipvs else {})
    for pool in case.config.virtual_servers:
        servers = _servers_in_use(pool)
        failures = {server.endpoint: failure for server in servers if (failure := checks.failure(server))}
        if not failures:
            continue
        name, command = service_name(pool), f"pyvrrp probe {quote(case.file)}"
        reasons = _describe({endpoint: str(failure) for endpoint, failure in failures.items()})
        tested = [server for server in servers if server.endpoint in failures or not checks.was_left_out(server)]
        are_all_wrong = all(_is_wrong(failures.get(server.endpoint)) for server in tested)
        if not are_all_wrong or len(tested) < min(len(servers), _SAMPLE):
            message = f"the health check of the virtual server {name} fails for {len(failures)} of {len(servers)}"
            message += " real servers"
            effect = "they count as down until it passes"
            yield finding("health-check", message, effect, command, Severity.NOTICE, reasons)
            continue
        which = "all real servers" if len(tested) == len(servers) else f"all {len(tested)} tested real servers"
        message = f"{which} of the virtual server {name} answer, but fail their health check"
        if excuse := _why_start_is_harmless(case, pool, table):
            yield finding("health-check", message, excuse, command, Severity.NOTICE, reasons)
        else:
            yield finding("health-check", message, "after the start, no client would be served", command, hint=reasons)


def _read_table() -> Table:
    """The virtual servers that keepalived or pyvrrpd has now; empty if they cannot be read."""
    try:
        with closing(LinuxIpvs()) as ipvs:
            return ipvs.table()
    except KernelError:
        return {}


def _why_start_is_harmless(case: Case, pool: VirtualServer, table: Callable[[], Table]) -> str:
    """Why clients lose nothing although all servers of the pool would be down; empty if they do."""
    if pool.fail_open:
        return "only fail_open would send clients to them"
    if pool.sorry_server is not None:
        return "clients would get the sorry server"
    if pool.announce:
        return "this director would not announce its address"
    # The addresses of a firewall mark are not in the file, so it can belong to any instance.
    own = [instance for instance in case.instances if pool.serves([vip.address for vip in instance.addresses])]
    masters = [other_master(case, instance) for instance in own or case.instances]
    if masters and all(masters):
        return f"{masters[0]} has the VIP now, but this director would serve no client after a takeover"
    present = [table()[key] for key in pool.services() if key in table()]
    if any(server.weight for _, servers in present for server in servers.values()):
        return ""
    if present or not case.mastered.keys().isdisjoint(instance.name for instance in own):
        return "it is already out of service, so the start changes nothing"
    return ""


def untested(case: Case, checks: WebChecks) -> Iterator[str]:
    """Says which servers have a check without a result."""
    servers: dict[str, list[Endpoint]] = {}
    for pool in case.config.virtual_servers:
        for server in _servers_in_use(pool):
            if obstacle := checks.obstacle(server):
                servers.setdefault(obstacle, []).append(server.endpoint)
    for obstacle, endpoints in list(servers.items())[:_MAX_REASONS]:
        names = listing(endpoints, short=True)
        yield f"The health check of {names} was not tested: {obstacle}. To run all checks, use pyvrrp probe."


def with_reasons(case: Case, findings: Iterable[ConfigProblem]) -> Iterator[ConfigProblem]:
    """Add the errors of the daemon's web checks, which name their cure, to its findings about servers that are down."""
    pools = () if case.status is None else case.status.virtual_servers
    for found in findings:
        down = found.down_servers if isinstance(found, Finding) else frozenset()
        reasons = {}
        for pool in pools if down else ():
            for server in pool.real_servers:
                checks = (check for check in server.checkers if check.kind in _WEB_CHECKS and not check.up)
                error = next((check.last_error for check in checks if check.last_error), None)
                if error and (pool.address in down or server.address in down):
                    reasons[server.address] = error
        yield replace(found, suggestion=f"{_describe(reasons)}; {found.suggestion}") if reasons else found


def _describe(reasons: Mapping[Endpoint, str] | Mapping[str, str]) -> str:
    """Name the servers and the reasons for which they fail. Servers with the same reason share it."""
    servers: dict[str, list[object]] = {}
    for server, reason in reasons.items():
        servers.setdefault(reason, []).append(server)
    commonest = sorted(servers, key=lambda reason: -len(servers[reason]))[:_MAX_REASONS]
    return "; ".join(f"{listing(servers[reason], short=True)}: {reason}" for reason in commonest)
