"""Advice on the sysctls with which IPVS moves the clients of a failed real server to another one.

expire_nodest_conn has two effects, on all virtual servers of a director. IPVS schedules a repeated SYN again if its
server has weight 0, which helps pools with inhibit_on_failure. IPVS also forgets the connections of a server that is
removed from its table, which helps UDP clients, but breaks TCP connections that could have continued.
The first effect also hits the transfers of FTP sessions with NAT, whose entries exist before their SYN arrives.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from functools import cache
from typing import Final

from pyvrrp.config.lvs.blocks import service_name
from pyvrrp.core.lvs.failed_servers import GONE, WITHOUT_WEIGHT, staying_clients
from pyvrrp.errors import ConfigProblem, Severity
from pyvrrp.model.ftp import FTP_PORT, client_ports, has_translated_transfers
from pyvrrp.model.lvs import Protocol, VirtualServer
from pyvrrp.model.redispatch import is_probed
from pyvrrp.sentences import listing
from pyvrrp.tools.diagnosis.case import Case
from pyvrrp.tools.diagnosis.findings.finding import SYSCTL_FILE, edit, finding, set_sysctls
from pyvrrp.tools.diagnosis.host.saved_settings import lost_at_boot
from pyvrrp.tools.diagnosis.pools.frontends import Marks, server_ports
from pyvrrp.tools.diagnosis.pools.pool_udp import ops_loses_answers

_CHECK: Final = "expire-nodest-conn"
_COST_FOR_DRAINS: Final = ". With expire_quiescent_template, `pyvrrp drain` also moves persistent sessions at once"


def dead_servers(case: Case) -> Iterator[ConfigProblem]:
    """Find UDP clients and persistent clients that stay with a real server that has failed."""
    if not case.host.devices:
        return
    effect = "their packets are lost, although another server works"
    marks = Marks(case)
    cost_for_tcp = cache(lambda: _cost_for_tcp(case, marks))
    for server in case.config.virtual_servers:
        has_udp_mark = _has_udp_mark(marks, server)
        for message, setting in staying_clients(server, has_udp_mark=has_udp_mark):
            line = case.line(server, "persistence_timeout" if setting == WITHOUT_WEIGHT else "protocol")
            if line is case.line(server) and not has_udp_mark:
                continue  # it is UDP only because the protocol is missing, which is an error
            if setting is None:
                yield case.problem(line, message, effect, "delete inhibit_on_failure")
            elif not case.host.sysctls.get(setting):
                cost = cost_for_tcp() if setting == GONE else _COST_FOR_DRAINS
                yield case.problem(line, message, effect + cost, _enable_command(case, setting))


def tcp_expiry(case: Case) -> Iterator[ConfigProblem]:
    """Yield a notice if expire_nodest_conn is off although it would help TCP clients, or on although it harms them."""
    ipvs = case.config.global_defs.ipvs
    if ipvs is not None and ipvs.net_namespace_ipvs is not None:  # that namespace has its own sysctls
        return
    marks = Marks(case)
    pools = _tcp_pools(case, marks)
    effect = "clients that connect just after a real server has lost power time out, although another server works"
    if case.host.sysctls.get(GONE):
        yield from _harm_at_failover(case, marks, pools)
        yield from _harm_at_failed_check(case, pools)
        yield from _harm_at_drain(case, marks, pools)
        if _helps(case, pools):
            yield from lost_at_boot(case, GONE, f"after a reboot, {effect}")
    elif _helps(case, pools):
        hint = "with this setting, IPVS sends their repeated SYN to another server"
        if case.host.sysctls.get("net/ipv4/vs/conn_reuse_mode") == 0:
            hint += ". Some versions of Linux 4 and 5 do not do that while conn_reuse_mode is 0, as it is here"
        yield finding(_CHECK, "expire_nodest_conn is off", effect, _enable_command(case, GONE), Severity.NOTICE, hint)
    elif not _served_locally(case, pools) and not _ftp_with_nat(case, pools):
        yield from _missing_for_redispatch(case, pools, effect)


def _missing_for_redispatch(case: Case, pools: Sequence[VirtualServer], effect: str) -> Iterator[ConfigProblem]:
    """`redispatch` needs the setting for clients that already wait, but it would harm some of these pools."""
    probed, harmed = list(filter(is_probed, pools)), _without_inhibit(pools)
    if probed and harmed:
        message = f"expire_nodest_conn is off, but redispatch in {_names(probed)} needs it"
        hint = (
            f"first add inhibit_on_failure to {_names(harmed)}, and run pyvrrp doctor again."
            " Otherwise the setting breaks the open TCP connections of a server whenever its health check fails"
        )
        place = case.place(harmed[0])
        yield finding(_CHECK, message, effect, edit(place.file, place.line), Severity.NOTICE, hint)


def _helps(case: Case, pools: Sequence[VirtualServer]) -> bool:
    """Whether a repeated SYN could go to another server, and expire_nodest_conn would harm none of these pools."""
    return (
        any(len(pool.real_servers) > 1 or pool.sorry_server is not None for pool in pools)
        and all(real.inhibit_on_failure for pool in pools for real in pool.real_servers.kinds())
        and not _served_locally(case, pools)
        and not _ftp_with_nat(case, pools)
    )


def _harm_at_failover(case: Case, marks: Marks, pools: Sequence[VirtualServer]) -> Iterator[ConfigProblem]:
    if not (harmed := _reduced_on_backup(case, pools)):
        return
    message = f"expire_nodest_conn is on, and this director is also a real server of {_names(harmed)}"
    effect = "TCP connections to the other real servers can break at a failover"
    yield _advise_to_turn_off(case, marks, message, effect)


def _harm_at_drain(case: Case, marks: Marks, pools: Sequence[VirtualServer]) -> Iterator[ConfigProblem]:
    if harmed := _ftp_with_nat(case, pools):
        message = f"expire_nodest_conn is on, and there is FTP with NAT in {_names(harmed)}"
        effect = "IPVS refuses the transfers of a drained server's open sessions, so `pyvrrp drain` needs --force"
        yield _advise_to_turn_off(case, marks, message, effect)


def _advise_to_turn_off(case: Case, marks: Marks, message: str, effect: str) -> ConfigProblem:
    command, hint = set_sysctls((GONE, 0)), None
    saved = case.host.saved_sysctls() if case.host.saved_sysctls is not None else ()
    files = [entry.file for entry in saved if entry.pattern == GONE and entry.value != "0"]
    if _udp_pools_that_need_expiry(case, marks):
        command = edit(case.file)
        hint = "UDP clients need the setting"
        if _can_use_ops(case, marks):
            hint += ". If each request is one datagram, add `ops` to the UDP virtual servers"
            hint += ", and run pyvrrp doctor again"
    elif files and files[-1] != SYSCTL_FILE:
        hint = f"also remove the setting from {files[-1]}"
    return finding(_CHECK, message, effect, command, Severity.NOTICE, hint)


def _harm_at_failed_check(case: Case, pools: Sequence[VirtualServer]) -> Iterator[ConfigProblem]:
    if harmed := _without_inhibit(pools):
        message = f"expire_nodest_conn is on, and inhibit_on_failure is missing in {_names(harmed)}"
        effect = "a failed health check breaks the open TCP connections of a server, even if the server still works"
        hint = 'add inhibit_on_failure, unless the connections must break, as with a check such as "is primary"'
        place = case.place(harmed[0])
        yield finding(_CHECK, message, effect, edit(place.file, place.line), Severity.NOTICE, hint)


def _cost_for_tcp(case: Case, marks: Marks) -> str:
    """Return sentences to append to the advice for UDP, about the TCP pools that expire_nodest_conn would harm."""
    pools, text = _tcp_pools(case, marks), ""
    if harmed := _without_inhibit(pools):
        text += (
            f". First add inhibit_on_failure to {_names(harmed)}. Otherwise expire_nodest_conn breaks the open TCP"
            " connections of a server whenever its health check fails"
        )
    if harmed := _ftp_with_nat(case, pools):
        text += f". With expire_nodest_conn, a drain breaks the transfers of open FTP sessions in {_names(harmed)}"
    if harmed := _reduced_on_backup(case, pools):
        text += (
            f". With expire_nodest_conn, TCP connections to {_names(harmed)} can break at a failover, because this"
            " director is also a real server"
        )
        if _can_use_ops(case, marks):
            text += ". If each UDP request is one datagram, write `ops` instead"
    return text


def _udp_pools_that_need_expiry(case: Case, marks: Marks) -> list[VirtualServer]:
    pools = []
    for pool in case.config.virtual_servers:
        staying = staying_clients(pool, has_udp_mark=_has_udp_mark(marks, pool))
        if any(clients.setting == GONE for clients in staying):
            pools.append(pool)
    return pools


def _can_use_ops(case: Case, marks: Marks) -> bool:
    """Whether `ops` could replace expire_nodest_conn in all UDP pools."""
    return not any(ops_loses_answers(case, pool) for pool in _udp_pools_that_need_expiry(case, marks))


def _tcp_pools(case: Case, marks: Marks) -> list[VirtualServer]:
    """Return all virtual servers except those for UDP. IPVS treats SCTP like TCP, and a firewall mark can carry TCP."""
    return [pool for pool in case.config.virtual_servers if not _is_udp(case, marks, pool)]


def _is_udp(case: Case, marks: Marks, pool: VirtualServer) -> bool:
    if pool.key.fwmark and not marks.rules(pool.key):
        return _has_udp_line(case, pool)  # IPVS ignores that line, but it shows the intent
    return pool.key.protocol is Protocol.UDP or _has_udp_mark(marks, pool)


def _has_udp_mark(marks: Marks, pool: VirtualServer) -> bool:
    """One rule for UDP is not enough: with HTTP/3, the same mark also carries TCP."""
    if not pool.key.fwmark and not (pool.group is not None and pool.group.marks):
        return False
    return all(key.fwmark and marks.is_only_udp(key) for key in pool.services())


def _has_udp_line(case: Case, pool: VirtualServer) -> bool:
    return any(tuple(child.words[:2]) == ("protocol", "UDP") for child in case.block(pool).children)


def _without_inhibit(pools: Sequence[VirtualServer]) -> list[VirtualServer]:
    """Return the pools in which a failed health check removes a server from IPVS."""
    return [
        pool
        for pool in pools
        if any(
            (real.checkers or real.tracked_checks) and not real.inhibit_on_failure for real in pool.real_servers.kinds()
        )
    ]


def _ftp_with_nat(case: Case, pools: Sequence[VirtualServer]) -> list[VirtualServer]:
    """Return the pools that need the module ip_vs_ftp. Its option can name another port of the VIP."""
    return [
        pool
        for pool in pools
        if has_translated_transfers(pool, client_ports(pool) if FTP_PORT in server_ports(case, pool) else [FTP_PORT])
    ]


def _served_locally(case: Case, pools: Sequence[VirtualServer]) -> list[VirtualServer]:
    """Return the pools of which this machine is a real server."""
    own = case.host.own_addresses
    return [pool for pool in pools if any(endpoint.address in own for endpoint, _ in pool.real_servers.places())]


def _reduced_on_backup(case: Case, pools: Sequence[VirtualServer]) -> list[VirtualServer]:
    """Return the pools from which this machine removes all servers but itself when it becomes backup."""
    from pyvrrp.core.lvs.virtual_server import could_balance_twice

    return [pool for pool in _served_locally(case, pools) if could_balance_twice(pool)]


def _names(pools: Sequence[VirtualServer]) -> str:
    return listing([service_name(pool) for pool in pools], short=True)


def _enable_command(case: Case, setting: str) -> str:
    """The sysctl exists only while ip_vs is loaded. At boot, our file in modules-load.d loads it early enough."""
    load = "modprobe ip_vs && " if case.host.sysctls.get(setting) is None else ""
    return f"{load}{set_sysctls((setting, 1))}"
