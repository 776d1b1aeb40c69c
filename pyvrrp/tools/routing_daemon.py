"""Queries the local routing daemon, BIRD or FRR, about the addresses of `announce`.

`birdc` and `vtysh` run here, and not in the daemon, because they can be slow.
"""

from __future__ import annotations

import json
import os
import re
import subprocess
import time
from collections.abc import Iterator, Sequence
from contextlib import suppress
from dataclasses import replace
from typing import Any, Final

from pyvrrp.core.lvs.snapshot import AnnouncementSnapshot, RouteSnapshot
from pyvrrp.data_classes import frozen
from pyvrrp.kernel.process.processlist import process_command, process_ids, process_name
from pyvrrp.observe.selection import is_elsewhere
from pyvrrp.observe.status import Status

TIMEOUT_SECONDS: Final = 3.0
"""Timeout for all queries together, in seconds."""
_DAEMONS: Final = re.compile(r"bird|zebra|bgpd|ospfd|ospf6d")
"""Names of the processes of BIRD and FRR."""
_NEIGHBORS: Final = frozenset({"BGP", "OSPF", "RIP", "Babel"})
"""Protocols of BIRD that announce routes to other routers."""
_BIRD_OPTIONS: Final = {"-s": "-s"}
_FRR_OPTIONS: Final = {"--vty_socket": "--vty_socket", "-N": "-N", "--pathspace": "-N"}
"""Options of the daemons, and their equivalents for `birdc` and `vtysh`."""


class NoAnswerError(Exception):
    """The routing daemon did not answer. The text says why."""


@frozen
class RoutingDaemon:
    name: str
    """`BIRD` or `FRR`."""
    client: tuple[str, ...]
    """The client command."""
    processes: frozenset[str]
    """Names of its processes. `vtysh` exits at the first query for one that does not run."""


def with_routes(status: Status) -> Status:
    """The status with what the routing daemon in the network namespace of the daemon says about its addresses."""
    lvs = status.lvs
    if lvs is None or not lvs.announcements:
        return status
    running = find_routing_daemon(status.daemon.net_namespace_id)
    if running is None:
        return status
    end = time.monotonic() + TIMEOUT_SECONDS
    try:
        ask = _query_bird if running.name == "BIRD" else _query_frr
        routes = ask(running, lvs.announcements, end)
    except NoAnswerError as error:
        problem = RouteSnapshot(daemon=running.name, known=False, problem=str(error))
        routes = dict.fromkeys((announcement.address for announcement in lvs.announcements), problem)
    announcements = tuple(
        replace(announcement, route=routes.get(announcement.address)) for announcement in lvs.announcements
    )
    return replace(status, lvs=replace(lvs, announcements=announcements))


def find_routing_daemon(namespace: int) -> RoutingDaemon | None:
    """The routing daemon in this network namespace."""
    found: dict[str, list[str]] = {}
    for pid in process_ids():
        name = os.fsdecode(process_name(pid) or b"")
        with suppress(OSError):  # it has exited
            is_here = _DAEMONS.fullmatch(name) and not is_elsewhere(str(pid), namespace)
            if is_here and (command := process_command(pid)) is not None:
                found[name] = os.fsdecode(command).split("\0")[1:]
    if not found:
        return None
    if "bird" in found:
        return RoutingDaemon("BIRD", ("birdc", "-r", *_options(found["bird"], _BIRD_OPTIONS)), frozenset(found))
    words = next(iter(found.values()))
    return RoutingDaemon("FRR", ("vtysh", *_options(words, _FRR_OPTIONS)), frozenset(found))


def _options(words: Sequence[str], known: dict[str, str]) -> Iterator[str]:
    """The options of a daemon's command line that its client needs, too."""
    for at, word in enumerate(words):
        option, equals, value = word.partition("=")
        if option in known:
            yield from (known[option], value if equals else "".join(words[at + 1 : at + 2]))


def _run(running: RoutingDaemon, end: float, *arguments: str) -> str:
    """Return the output of the client. Raises NoAnswerError."""
    command = [*running.client, *arguments]
    name = command[0]
    try:
        done = subprocess.run(
            command,
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            errors="replace",
            timeout=max(0.1, end - time.monotonic()),
            check=False,
        )
    except subprocess.TimeoutExpired as error:
        raise NoAnswerError(f"{name} has not answered for {TIMEOUT_SECONDS:g} s") from error
    except OSError as error:
        raise NoAnswerError(f"{name}: {error.strerror}") from error
    lines = (done.stderr or done.stdout).strip().splitlines()
    if done.returncode and "No valid tables" not in done.stdout:
        raise NoAnswerError(f"{name}: {lines[-1] if lines else f'exit status {done.returncode}'}")
    return done.stdout


def _query_bird(
    running: RoutingDaemon, announcements: Sequence[AnnouncementSnapshot], end: float
) -> dict[str, RouteSnapshot]:
    rows = [line.split() for line in _run(running, end, "show", "protocols").splitlines()]
    protocols = [row[0] for row in rows if len(row) > 3 and row[1] in _NEIGHBORS and row[3] == "up"]
    known: set[str] = set()
    sent: dict[str, list[str]] = {}
    for version in (4, 6):
        networks = [
            announcement.network for announcement in announcements if (":" in announcement.network) == (version == 6)
        ]
        if not networks:
            continue
        where = f"where net ~ [ {', '.join(networks)} ]"
        known.update(_networks(_run(running, end, f"show route table all {where}")))
        for protocol in protocols:
            for network in _networks(_run(running, end, f"show route export {protocol} {where}")):
                sent.setdefault(network, []).append(protocol)
    return {
        announcement.address: RouteSnapshot(
            daemon="BIRD", known=announcement.network in known, sent=tuple(sent.get(announcement.network, ()))
        )
        for announcement in announcements
    }


def _networks(output: str) -> Iterator[str]:
    """The networks in a list of routes."""
    for line in output.splitlines():
        word = line.partition(" ")[0]
        if "/" in word:
            yield word


def _query_frr(
    running: RoutingDaemon, announcements: Sequence[AnnouncementSnapshot], end: float
) -> dict[str, RouteSnapshot]:
    questions: list[str] = []
    for network in dict.fromkeys(announcement.network for announcement in announcements):
        kind, ip = ("ipv6", "ipv6") if ":" in network else ("ipv4", "ip")
        questions += ["-c", f"show {ip} route {network} json"]
        if "bgpd" in running.processes:
            questions += ["-c", f"show bgp {kind} unicast {network} json"]
        if "ospfd" in running.processes and kind == "ipv4":
            host = network.partition("/")[0]
            questions += ["-c", f"show ip ospf database external {host} self-originate json"]
    if "ospf6d" in running.processes:
        questions += ["-c", "show ipv6 ospf6 database as-external self-originated json"]
    known: set[str] = set()
    sent: dict[str, list[str]] = {}
    for answer in _documents(_run(running, end, *questions)):
        # With add-path, a neighbor may get several paths, and each path has its own list of neighbors.
        peers = dict.fromkeys(
            peer for path in (answer, *answer.get("paths", ())) for peer in path.get("advertisedTo", ())
        )
        if peers:
            sent.setdefault(answer["prefix"], []).extend(f"BGP to {peer}" for peer in peers)
        for state in answer.get("asExternalLinkStates", ()):
            sent.setdefault(f"{state['linkStateId']}/{state['networkMask']}", []).append("OSPF")
        for database in answer.get("asScopedLinkStateDb", ()):
            for state in database["lsa"]:
                sent.setdefault(state["payload"], []).append("OSPF")
        known.update(network for network, routes in answer.items() if "/" in network and routes)
    return {
        announcement.address: RouteSnapshot(
            daemon="FRR", known=announcement.network in known, sent=tuple(sent.get(announcement.network, ()))
        )
        for announcement in announcements
    }


def _documents(text: str) -> Iterator[dict[str, Any]]:
    """The JSON objects in the output of several commands. Those of daemons that do not run have other output."""
    decoder, at = json.JSONDecoder(), 0
    while (at := text.find("{", at)) >= 0:
        try:
            found, at = decoder.raw_decode(text, at)
        except ValueError:
            at += 1
        else:
            if isinstance(found, dict):
                yield found
