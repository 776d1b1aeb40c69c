"""Finds UDP pools whose answers IPVS does not translate."""

from __future__ import annotations

from collections.abc import Iterator

from pyvrrp.errors import ConfigProblem, Severity
from pyvrrp.model.lvs import Protocol, ServiceFlag, ServiceKey, VirtualServer
from pyvrrp.tools.diagnosis.case import Case
from pyvrrp.tools.diagnosis.pools.frontends import ONE_WAY_PORTS, Marks, likely_protocols, server_ports


def ops_with_nat(case: Case) -> Iterator[ConfigProblem]:
    """This is only a notice: a firewall rule may translate the answers, or the service may send none."""
    for pool in case.config.virtual_servers:
        if pool.flags & ServiceFlag.ONE_PACKET and ops_loses_answers(case, pool):
            message = "with `ops` and NAT, IPVS does not translate the answers of the real servers"
            effect = "clients drop the answers, unless a source NAT rule gives them the address of the VIP"
            fix = "if the service sends answers, delete `ops`, or use DR or TUN"
            yield case.problem(case.line(pool, "ops"), message, effect, fix, Severity.NOTICE)


def ops_loses_answers(case: Case, pool: VirtualServer) -> bool:
    """Whether the answers of the pool need the connection entries that `ops` leaves out."""
    if not pool.untranslated_with_ops():
        return False
    ports = server_ports(case, pool)
    if ports and ONE_WAY_PORTS.issuperset(ports):
        return False
    return any(_has_udp_answers(case, pool, key) for key in pool.services())


def _has_udp_answers(case: Case, pool: VirtualServer, key: ServiceKey) -> bool:
    if key.endpoint is not None:
        return key.protocol is Protocol.UDP and key.endpoint.port not in ONE_WAY_PORTS
    frontends = list(Marks(case).frontends(pool, key))
    if not frontends:  # `pyvrrp check` does not read the firewall
        return Protocol.UDP in likely_protocols(case, pool)
    return any(frontend.protocol is Protocol.UDP and frontend.needs_answers for frontend in frontends)
