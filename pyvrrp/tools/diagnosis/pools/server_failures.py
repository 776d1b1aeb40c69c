"""Finds settings with which clients are refused, or wait for long, when real servers are out of service."""

from __future__ import annotations

from collections.abc import Iterator
from math import ceil

from pyvrrp.config.lvs.check_times import failure_time
from pyvrrp.core.vrrp.timing import master_down_interval
from pyvrrp.errors import ConfigProblem, Severity
from pyvrrp.model.checkers import NetworkCheck
from pyvrrp.model.lvs import VirtualServer
from pyvrrp.model.real_server import Forwarding, RealServer
from pyvrrp.model.redispatch import (
    PROBE_INTERVAL,
    PROBES_PER_SECOND,
    client_target,
    count_probed_servers,
    is_probed,
    probe_interval,
    why_not_withholding,
)
from pyvrrp.model.schedulers import WITH_FALLBACK, forced_flags, refuses_at_weight_zero
from pyvrrp.model.tracked_pools import KEYWORD
from pyvrrp.sentences import listing
from pyvrrp.time_units import MINUTE, SECOND, Micros, format_seconds
from pyvrrp.tools.diagnosis.case import Case


def refused_clients(case: Case) -> Iterator[ConfigProblem]:
    """Finds hashing schedulers that choose a server with weight 0."""
    for virtual in filter(refuses_at_weight_zero, case.config.virtual_servers):
        scheduler = virtual.scheduler
        for setting, message in _zero_weights(virtual):
            if scheduler in WITH_FALLBACK:
                fix = f"add `{scheduler}-fallback` after `lb_algo {scheduler}`"
            else:
                fix = f"{scheduler} has no fallback flag: delete `{setting}`, or use another scheduler"
            effect = "its clients are refused, although another server works"
            # Until a server fails, inhibit_on_failure is harmless. mh skips a server that has never had a weight.
            is_latent = setting == "inhibit_on_failure" or scheduler == "mh"
            yield case.problem(case.line(virtual, setting), message, effect, fix, minor=is_latent)


def _zero_weights(virtual: VirtualServer) -> Iterator[tuple[str, str]]:
    """Yields each setting that leaves a server in IPVS with weight 0, and a message about it."""
    scheduler, sorry, servers = virtual.scheduler, virtual.sorry_server, list(virtual.real_servers.kinds())
    if len(virtual.real_servers) < 2 and sorry is None:
        return
    if any(real.inhibit_on_failure and (real.checkers or real.tracked_checks) for real in servers):
        yield "inhibit_on_failure", f"with inhibit_on_failure, {scheduler} still chooses a failed server"
    if sorry and sorry.inhibit and all(place != sorry.endpoint for place, _ in virtual.real_servers.places()):
        message = f"with sorry_server_inhibit, {scheduler} can choose the sorry server while it has weight 0"
        yield "sorry_server_inhibit", message
    unused = [place for place, real in virtual.real_servers.places() if not (real.weight or real.tracked_checks)]
    if 0 < len(unused) < len(virtual.real_servers) and not forced_flags(scheduler, virtual):
        yield "weight 0", f"{scheduler} can choose a server with weight 0: {listing(unused, short=True)}"


def checks_from_the_vip(case: Case) -> Iterator[ConfigProblem]:
    """Finds IPv6 VIPs that Linux chooses as the source of health checks. Among equal addresses, it takes the newest."""
    pools = case.config.virtual_servers
    direct = [virtual for virtual in pools if any(map(_has_unbound_check, virtual.real_servers.kinds()))]
    preferred = [
        (instance, vip.interface)
        for instance in case.instances
        for vip in instance.addresses
        if direct and vip.interface.version == 6 and vip.preferred_lft != 0
    ]
    for instance, vip in preferred:
        places = (place for virtual in direct if virtual.serves([vip.ip]) for place in virtual.real_servers.places())
        if any(endpoint.address in vip.network and _has_unbound_check(real) for endpoint, real in places):
            message = f"the master can send its health checks from the VIP {vip.ip}"
            effect = "a real server that has this address, as DR and TUN need, cannot answer them, and counts as down"
            fix = "write `preferred_lft 0` after the address"
            yield case.problem(case.line_of_address(instance, vip.ip), message, effect, fix, Severity.NOTICE)


def _has_unbound_check(real: RealServer) -> bool:
    """Whether it is an IPv6 server with DR or TUN, and the kernel chooses the source address of one of its checks."""
    if real.forwarding is Forwarding.NAT or real.endpoint.address.version != 6:
        return False
    return any(isinstance(check, NetworkCheck) and check.connect.bindto is None for check in real.checkers)


def useless_redispatch(case: Case) -> Iterator[ConfigProblem]:
    """Finds pools whose real servers are not probed, although they have `redispatch`."""
    for virtual in case.config.virtual_servers:
        if not virtual.redispatch:
            continue
        line, effect = case.line(virtual, "redispatch"), "a failed server gets clients until its checks take it out"
        if (reason := why_not_withholding(virtual)) is not None:
            message = f"redispatch has no effect, because {reason}"
            if len(virtual.real_servers) < 2:  # `pyvrrp server` can remove all others for a while
                yield case.problem(line, message, effect, "add a real server, or delete this line", Severity.NOTICE)
            else:
                yield case.problem(line, message, effect, "delete this line", minor=True)
        elif any(client_target(virtual, real) is None for real in virtual.real_servers.kinds()):
            message = "redispatch does not probe a real server whose clients arrive at several ports"
            yield case.problem(line, message, effect, "write one virtual server for each port", minor=True)


def slow_redispatch(case: Case) -> Iterator[ConfigProblem]:
    """Yields one notice if the limit for all probes makes their interval longer."""
    servers = count_probed_servers(case.config.virtual_servers)
    if (interval := probe_interval(servers)) <= PROBE_INTERVAL:
        return
    message = (
        f"redispatch probes each of {servers} real servers only every {format_seconds(interval)} s instead of"
        f" {format_seconds(PROBE_INTERVAL)} s, because all pools share {PROBES_PER_SECOND} probes a second"
    )
    effect = "a failed server gets new clients for longer"
    fix = "keep redispatch only in the pools that need it most"
    first = next(filter(is_probed, case.config.virtual_servers))
    yield case.problem(case.line(first, "redispatch"), message, effect, fix, Severity.NOTICE)


def slow_pool_tracking(case: Case) -> Iterator[ConfigProblem]:
    """Finds instances whose VIPs can stay for more than a minute on a master that has lost its real servers."""
    if not case.config.tracked_pools:
        return
    instances = {instance.name: instance for instance in case.instances}
    loss_times: dict[str, Micros] = {}
    for virtual in case.config.virtual_servers:  # a firewall mark has the same name for IPv4 and IPv6
        name = str(virtual.key)
        loss_times[name] = max(loss_times.get(name, 0), _loss_time(virtual))
    for pools in case.config.tracked_pools:
        members = [instances[name] for name in pools.instances]
        election = max(
            master_down_interval(member.version, member.priority, member.advert_int, member.down_timer_adverts)
            for member in members
        )
        total = max(loss_times[name] for name in pools.virtual_servers) + pools.hold + election
        if total > MINUTE:
            owner = next(member for member in members if member.track_virtual_servers)
            message = f"{KEYWORD} needs up to {ceil(total / SECOND)} s to move the VIPs of {owner.name}"
            effect = "if the master loses its real servers, clients are not served for this time"
            fix = "lower `delay_loop`, the timeout or `retry` of the slowest health check"
            yield case.problem(case.line(owner, KEYWORD), message, effect, fix, Severity.NOTICE)


def _loss_time(virtual: VirtualServer) -> Micros:
    """The longest time until all real servers count as down if none answers. The quickest check of each decides."""
    return max((min(map(failure_time, real.checkers), default=0) for real in virtual.real_servers.kinds()), default=0)
