"""Compare the virtual servers of directors.

With VRRP, one director at a time has the address of a virtual server, and differences matter after a failover. An
address can also be on several directors at once, and routers distribute the connections (ECMP). When the set of
directors changes, routers move connections to directors that do not know them. Such a connection survives only if
each director chooses the same server for it.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from pyvrrp.config.agreement import Settings, compare_settings, settings_of_server
from pyvrrp.errors import ConfigProblem, Severity, Span
from pyvrrp.model.checkers import BY_CLASS
from pyvrrp.model.lvs import VirtualServer
from pyvrrp.model.real_server import RealServer
from pyvrrp.sentences import listing
from pyvrrp.tools.compare.difference import difference
from pyvrrp.tools.diagnosis.case import Case
from pyvrrp.tools.diagnosis.pools.virtual_servers import CUT, obstacles

_AFTER_FAILOVER: Final = "the service changes after a failover"
_OTHER_SERVERS: Final = f"the directors choose different servers, and {CUT}"
_NO_CHOICE: Final = frozenset({"protocol", "quorum", "hysteresis", "sorry_server"})
"""Keywords that do not decide which real server a client gets."""
_ORDERED: Final = frozenset({"mh", "sh"})
"""Schedulers whose choice depends on the order of the real servers."""


def compare_virtual_servers(left: Case, right: Case) -> Iterator[ConfigProblem]:
    """The differences between the virtual servers of two directors."""
    theirs = {str(server.key): server for server in right.config.virtual_servers}
    together = False
    for server in left.config.virtual_servers:
        other = theirs.pop(str(server.key), None)
        here = left.place(server)
        if other is None:
            yield _missing(server, here, right)
            continue
        there = right.place(other)
        active = is_on_all(server, left) and is_on_all(other, right)
        together = together or active
        if bool(server.announce) != bool(other.announce):
            text = f"virtual server {server.key}: announce only {'here' if server.announce else 'there'}"
            effect = f"without it, IPVS drops packets of moved connections (net.ipv4.vs.sloppy_tcp): {CUT}"
            yield difference(here, there, Severity.WARNING, text, effect)
        found = sorted(compare_settings(_settings(server), _settings(other))) if server != other else []
        for text in (*found, *(_on_all(server, other) if active else ())):
            effect = _OTHER_SERVERS if active else _AFTER_FAILOVER
            if active and text.split()[0] in _NO_CHOICE:
                effect = "the service depends on the director"
            yield difference(here, there, Severity.WARNING, f"virtual server {server.key}: {text}", effect)
    for other in theirs.values():
        yield _missing(other, right.place(other), left)
    if together:
        effect = (
            "the directors do not receive each other's connections; those older than a change of servers can be cut"
        )
        here, there = (side.place("global_defs", "lvs_sync_daemon") for side in (left, right))
        for text in compare_settings(_channel(left), _channel(right)):
            yield difference(here, there, Severity.WARNING, text, effect)


def problems_on_all(director: Case) -> Iterator[ConfigProblem]:
    """Settings with which connections cannot move between directors, even if all directors have the same ones."""
    for server in director.config.virtual_servers:
        if not is_on_all(server, director):
            continue
        for keywords, message, effect, fix in obstacles(server):
            message = f"virtual server {server.key}: {message}"
            yield ConfigProblem(director.place(server, *keywords), Severity.WARNING, message, effect, fix)


def is_on_all(server: VirtualServer, director: Case) -> bool:
    """Whether all directors have the address of the virtual server at the same time: no VRRP instance moves it."""
    return bool(server.announce) or not director.config.vrrp_instances


def _missing(server: VirtualServer, here: Span, director: Case) -> ConfigProblem:
    message = f"virtual server {server.key} is missing in {director.source.name}"
    effect = "after a failover this service does not exist"
    if not director.config.vrrp_instances:
        effect = "this director does not serve it"
    return difference(here, Span(director.source.name, 0), Severity.ERROR, message, effect)


def _settings(server: VirtualServer) -> Settings:
    """The settings that must be equal."""
    entries = () if server.group is None else (*server.group.ranges, *server.group.marks)
    return {**settings_of_server(server), **{f"{entry} in the group": "" for entry in entries}}


def _on_all(left: VirtualServer, right: VirtualServer) -> Iterator[str]:
    """More differences that make active-active directors choose different servers."""
    ours, theirs = ({server.endpoint: server for server in virtual.real_servers} for virtual in (left, right))
    common = [endpoint for endpoint in ours if endpoint in theirs]
    for endpoint in common:
        a, b = _checks(ours[endpoint]), _checks(theirs[endpoint])
        if a != b:
            yield f"real_server {endpoint} is checked with {a} here and {b} there"
    their_order = [endpoint for endpoint in theirs if endpoint in ours]
    if left.scheduler == right.scheduler in _ORDERED and common != their_order:
        share = "some" if left.scheduler == "mh" else "most"
        yield f"the real servers are in another order, which matters for {share} connections with {left.scheduler}"


def _checks(server: RealServer) -> str:
    keywords = [BY_CLASS[type(checker)].keyword for checker in server.checkers]
    return listing(keywords) if keywords else "no checker"


def _channel(director: Case) -> Settings:
    """The settings of its synchronization daemon that must be equal."""
    ipvs = director.config.global_defs.ipvs
    if ipvs is None or ipvs.lvs_sync_daemon is None:
        return {}
    found = ((word, getattr(ipvs.lvs_sync_daemon, word)) for word in ("id", "port", "group"))
    return {"lvs_sync_daemon": " ".join(f"{word} {value}" for word, value in found if value is not None) or "default"}
