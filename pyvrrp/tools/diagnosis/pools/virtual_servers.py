"""Find virtual servers that clients do not reach, or whose connections break."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final, NamedTuple, TypeGuard

from pyvrrp.config.language.arguments import read_host
from pyvrrp.config.language.source import Line
from pyvrrp.config.language.statement import Statement, last_line
from pyvrrp.errors import ConfigProblem, Severity
from pyvrrp.model.checkers import BY_CLASS, Checker, HttpCheck, NetworkCheck, PingCheck, UdpCheck
from pyvrrp.model.lvs import Protocol, ServiceFlag, VirtualServer
from pyvrrp.model.real_server import Forwarding, RealServer
from pyvrrp.model.schedulers import WITH_FALLBACK, refuses_at_weight_zero
from pyvrrp.net import Address
from pyvrrp.sentences import listing
from pyvrrp.tools.diagnosis.case import Case

CUT: Final = "connections that routers move to another director are cut"
_HASHING: Final = frozenset({"mh", "sh", "dh", "fo"})
"""Schedulers that choose the server without regard to earlier connections."""


class Obstacle(NamedTuple):
    """A setting with which a connection is cut if a router moves it to another director.

    It is a problem if several directors have an address at the same time (`announce`), even if all have the same one.
    """

    keywords: tuple[str, ...]
    """Its keyword in `virtual_server`, with the other spellings."""
    message: str
    effect: str
    cure: str


def obstacles(server: VirtualServer) -> Iterator[Obstacle]:
    """The settings of this virtual server with which connections are cut."""
    hashes = server.scheduler in _HASHING
    if not hashes:
        message = f"scheduler {server.scheduler} can choose other servers on each director"
        yield Obstacle(("lb_algo", "lvs_sched"), message, CUT, "write `lb_algo mh` on all directors")
    if any(real.forwarding is Forwarding.NAT for real in server.real_servers):
        message = "with NAT, only the director that began a connection can translate its packets"
        yield Obstacle(("lb_kind", "lvs_method"), message, CUT, "use DR or TUN")
    by_first = not hashes or server.persistence_netmask is not None or bool(server.flags & ServiceFlag.SCHED_2)
    if server.persistence_timeout and by_first:
        message = "only one director knows the server of a persistent client"
        words = ("persistence_timeout", "persistence_granularity")
        yield Obstacle(words, message, CUT, "use `lb_algo mh` without persistence_timeout")
    if limited := [real.endpoint for real in server.real_servers if real.upper_threshold]:
        message = f"uthreshold of real server {listing(limited)}: each director counts only its own connections"
        yield Obstacle((), message, CUT, "remove uthreshold")
    inhibited = any(real.inhibit_on_failure for real in server.real_servers)
    if inhibited and server.scheduler in WITH_FALLBACK and refuses_at_weight_zero(server):
        message = f"with inhibit_on_failure, {server.scheduler} still chooses a failed server"
        fix = f"add `{server.scheduler}-fallback`"
        yield Obstacle(("inhibit_on_failure",), message, "its clients are refused", fix)


def cut_connections(case: Case) -> Iterator[ConfigProblem]:
    """What breaks connections if all directors announce the address."""
    for server in (server for server in case.config.virtual_servers if server.announce):
        for keywords, message, effect, fix in obstacles(server):
            yield case.problem(case.line(server, *keywords), f"with `announce`: {message}", effect, fix)


def announced_to_neighbors(case: Case) -> Iterator[ConfigProblem]:
    asked = {name for name, device in case.host.devices.items() if device.is_asked}
    for server in case.config.virtual_servers:
        for dev in dict.fromkeys(address.dev for address in server.announce if address.dev in asked):
            message, fix = f"`announce` on {dev}, which is connected to a network", "use `dev lo` or a dummy device"
            effect = "several directors answer when a neighbor asks for the address"
            yield case.problem(case.line(server, "announce"), message, effect, fix)


def missing_addresses(case: Case) -> Iterator[ConfigProblem]:
    """Virtual servers whose address no director has, unless a script adds it."""
    config, held = case.config, case.host.own_addresses
    if not held or not case.instances or config.master_scripts:
        return
    lists = [instance.virtual_ipaddress + instance.virtual_ipaddress_excluded for instance in case.instances]
    reachable = {*held, *(vip.address for found in (*lists, config.static_ipaddress) for vip in found)}
    for server in config.virtual_servers:
        has_address = server.key.endpoint is not None or (server.group is not None and server.group.ranges)
        if has_address and not server.announce and not server.serves(reachable):
            name = " ".join(case.block(server).words[1:])
            message = f"no vrrp_instance has the address of virtual_server {name}"
            fix = "correct the address, or write it into virtual_ipaddress"
            yield case.problem(case.line(server), message, "clients do not reach it", fix, word=1)


def lost_quorums(case: Case) -> Iterator[ConfigProblem]:
    for server in case.config.virtual_servers:
        total = sum(real.weight for real in server.real_servers)
        if 0 < server.quorum <= total < server.quorum + server.hysteresis:
            both = f"quorum {server.quorum} with hysteresis {server.hysteresis}"
            message = f"{both} is more than the sum of all weights ({total})"
            effect = "after the quorum was lost, it is never reached again"
            yield case.problem(case.line(server), message, effect, f"set hysteresis to at most {total - server.quorum}")


def real_server(case: Case, server: VirtualServer, address: Address) -> Statement:
    """The block of a real server, or else that of its virtual server."""
    block = case.block(server)
    own = (child for child in block.children if child.word == "real_server" and read_host(child.words[1])[0] == address)
    return next(own, block)


def _real_server_blocks(case: Case, server: VirtualServer) -> dict[tuple[Address | None, str], Statement]:
    """Return the blocks of the real servers by address and port. The port is empty if a block has none."""
    own = case.block(server)
    pools = [own]
    if server.key.fwmark:  # a mark can have one block for IPv4 and one for IPv6
        pools = [block for block in case.root.children if block.words[:3] == own.words[:3]]
    blocks = [child for pool in pools for child in pool.children if child.word == "real_server" and child.words[1:]]
    return {(read_host(block.words[1])[0], "".join(block.words[2:3]).lstrip("0")): block for block in reversed(blocks)}


def _check_line(block: Statement, real: RealServer, index: int) -> Line:
    """Return the line of a check. `block` is that of the real server, and `index` a position in its `checkers`."""
    keywords = [BY_CLASS[type(check)].keyword for check in real.checkers]
    keyword = keywords[index]
    lines = [child.line for child in block.children if child.word == keyword]
    if len(lines) != keywords.count(keyword):  # a block was ignored, or has several hosts
        return last_line(block, keyword)
    return lines[keywords[:index].count(keyword)]


def _accepts_silence(check: Checker) -> TypeGuard[UdpCheck]:
    return isinstance(check, UdpCheck) and check.require_reply is None


def _must_answer(real: RealServer, address: Address) -> bool:
    """Whether a check of the real server fails if the machine with this address is switched off."""
    checks = (check for check in real.checkers if isinstance(check, NetworkCheck) and not _accepts_silence(check))
    return any(check.connect.target.address == address for check in checks)


def _uselessness(check: Checker, real: RealServer) -> tuple[str, str, str, Severity] | None:
    """Return message, effect, fix and severity if the check cannot succeed or cannot fail."""
    if isinstance(check, NetworkCheck) and not (check.connect.target.port or isinstance(check, PingCheck)):
        message = f"{BY_CLASS[type(check)].keyword} has no port to connect to"
        fix = "write `connect_port` with the port of the service"
        return message, "it always fails, so the real server gets no clients", fix, Severity.WARNING
    if _accepts_silence(check):
        if _must_answer(real, check.connect.target.address):
            return None
        message = "UDP_CHECK without `require_reply` succeeds if the server does not answer"
        fix = "write a `payload` that the service answers, and `require_reply`"
        return message, "a server that is switched off counts as up", fix, Severity.NOTICE
    if isinstance(check, HttpCheck) and any(url.digest for url in check.urls):
        from pyvrrp.wire import md5

        if not md5.has_md5():
            effect = "the check never passes, and only a wrong status or no answer removes the server"
            return f"`digest` cannot be compared: {md5.MISSING}", effect, "use `regex` instead", Severity.WARNING
    return None


def useless_checks(case: Case) -> Iterator[ConfigProblem]:
    """Find checks that cannot succeed, because there is no port, and those that cannot fail."""
    for server in case.config.virtual_servers:
        found = [
            (real, index, reason)
            for real in server.real_servers
            for index, check in enumerate(real.checkers)
            if (reason := _uselessness(check, real)) is not None
        ]
        blocks = _real_server_blocks(case, server) if found else {}
        problems = []
        for real, index, reason in found:
            address, port = real.endpoint.address, str(real.endpoint.port)
            block = blocks.get((address, port)) or blocks.get((address, "")) or real_server(case, server, address)
            problems.append(case.problem(_check_line(block, real, index), *reason))
        yield from dict.fromkeys(problems)


def calls_of_one_proxy(case: Case) -> Iterator[ConfigProblem]:
    """IPVS looks at the SIP call only if it knows no connection, and for UDP, address and port are a connection."""
    for server in (server for server in case.config.virtual_servers if server.key.protocol is not Protocol.TCP):
        if server.persistence_engine == "sip" and not server.flags & ServiceFlag.ONE_PACKET:
            message = "persistence_engine sip without `ops`"
            effect = "all calls that come from one address and port, such as those of a provider, go to one real server"
            yield case.problem(
                case.line(server, "persistence_engine"), message, effect, "write `ops` in this block", minor=True
            )
    for server in case.config.virtual_servers:
        if server.persistence_engine is not None and not server.persistence_timeout:
            message = f"persistence_engine {server.persistence_engine} without persistence_timeout"
            effect = "the messages of one call can go to different real servers"
            fix = "write `persistence_timeout 120`"
            yield case.problem(case.line(server, "persistence_engine"), message, effect, fix)
