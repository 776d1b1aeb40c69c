"""Adds real servers to virtual servers, removes them, or changes their weights.

The daemon keeps a change until the file changes that server or its pool (`reload.server_overrides`). With `save`, the
change becomes a part of the files (`saved_servers`).

A command reads, decides, writes and, after a failure, undoes in one turn. No reload or other change comes in between.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Mapping, Sequence
from dataclasses import replace
from functools import partial
from typing import TYPE_CHECKING, NamedTuple, NoReturn

from pyvrrp.config.lvs.server_changes import ChangeError, PoolIndex, parse_change
from pyvrrp.core.lvs.drain_orders import Protection
from pyvrrp.core.notes import Level
from pyvrrp.extensions.real_servers.drains import NotNowError
from pyvrrp.extensions.real_servers.last_server import after_first_checks, read_health_for, refuse_last
from pyvrrp.extensions.real_servers.lookup import check_server, machine_or_server_name
from pyvrrp.extensions.real_servers.new_servers import default_weights, new_places
from pyvrrp.extensions.real_servers.pools import scheduler_warnings, unserved_pools
from pyvrrp.extensions.real_servers.saved_servers import SavedServers
from pyvrrp.model.packed_servers import RealServers
from pyvrrp.observe.control import BadRequestError
from pyvrrp.supervision.reload.server_overrides import (
    PoolChanges,
    changed_pool,
    checked_first,
    weights_of,
    with_saved_lines,
)

if TYPE_CHECKING:
    from pyvrrp.config.loaded import Loaded
    from pyvrrp.model.endpoint import Endpoint
    from pyvrrp.model.lvs import ServerChange, VirtualServer
    from pyvrrp.model.real_server import RealServer
    from pyvrrp.observe.codec import JSON
    from pyvrrp.supervision.reload.running_config import RunningConfig


class _Request(NamedTuple):
    action: str
    server: str
    """A real server, or a machine."""
    virtual_name: str | None
    weight: int | None
    """None for `remove`, and for `add` with the default weight."""
    is_saved: bool
    is_forced: bool

    @classmethod
    def read(cls, arguments: Mapping[str, JSON]) -> _Request:
        """Raises BadRequestError if the server is no address."""
        action, virtual_name, weight = arguments["action"], arguments.get("virtual_server"), arguments.get("weight")
        return cls(
            action=str(action),
            server=machine_or_server_name(str(arguments["server"])),
            virtual_name=None if virtual_name is None else str(virtual_name),
            weight=weight if isinstance(weight, int) and action != "remove" else None,
            is_saved=bool(arguments.get("save")),
            is_forced=bool(arguments.get("force")),
        )

    @property
    def takes_out(self) -> bool:
        """Whether the server gets no new connections afterwards."""
        return self.action == "remove" or self.weight == 0


async def run(running: RunningConfig, arguments: Mapping[str, JSON]) -> JSON:
    """Return the members of `api.ServerResult`, and `differs`: whether a changed pool differs from the file."""
    try:
        return await _run(running, _Request.read(arguments))
    except BadRequestError as error:  # a notify script shows its output to nobody
        running.log(Level.WARNING, f"pyvrrp server {arguments['action']} {arguments['server']}: refused: {error}")
        raise


async def _run(running: RunningConfig, request: _Request) -> JSON:
    try:
        return await after_first_checks(lambda wait: running.in_turn(partial(_run_in_turn, running, request, wait)))
    except ChangeError as error:
        raise BadRequestError(f"{error}. Nothing was changed") from error
    except NotNowError as error:
        what = f"remove {request.server}" if request.action == "remove" else f"give {request.server} weight 0"
        advice = "Add, repair or undrain another server first. To leave the clients without a server, add --force"
        raise BadRequestError(f"cannot {what}: {error}. Nothing was changed. {advice}") from error


async def _run_in_turn(running: RunningConfig, request: _Request, may_wait: bool) -> JSON:
    running.require_overrides()
    adds = request.action == "add"
    places = _places(running, request)
    weights: Sequence[int | None] = [request.weight] * len(places)
    warnings: list[JSON] = []
    if adds and request.weight is None:
        weights, warnings = await default_weights(running, places)
    changes = tuple(_change(*place, weight) for place, weight in zip(places, weights, strict=True))
    before, state = running.pools, _plan(running, changes, is_saved=request.is_saved, adds=adds)
    health = await read_health_for(running, request.server, request.virtual_name) if request.takes_out else None
    if health is not None and not (adds or request.is_forced):
        # A drain does not wait for a turn, so nothing may be awaited between this decision and the change.
        refuse_last(
            running, health, request.server, request.virtual_name, None, Protection.KNOWN_LAST, may_wait=may_wait
        )
    file = await _apply(running, state, changes, is_saved=request.is_saved)
    weight_in = {change.virtual_server: change.weight for change in changes}
    endpoints = {change.server for change in changes}
    virtuals = [virtual for virtual in running.config.virtual_servers if str(virtual.key) in weight_in]
    servers = [real for virtual in virtuals for place, real in virtual.real_servers.places() if place in endpoints]
    return {
        "virtual_servers": [*weight_in],
        "weights": [weight for weight in weight_in.values() if weight is not None],
        "file": file,
        "drained": any(server.drained for server in servers),
        "checked_first": adds and any(server.checkers for server in servers),
        "alone": [] if health is None else unserved_pools(health, virtuals),
        "others": bool(running.config.vrrp_instances) or any(virtual.announce for virtual in virtuals),
        "warnings": _zero_weight_warnings(before, virtuals, endpoints) if request.weight == 0 else warnings,
        "differs": any(pool.virtual_server in weight_in for pool in running.changed_pools),
    }


class _State(NamedTuple):
    """All that a command changes."""

    virtuals: tuple[VirtualServer, ...]
    changed_pools: Sequence[PoolChanges]
    from_files: Loaded


async def _apply(
    running: RunningConfig, state: _State, changes: tuple[ServerChange, ...], *, is_saved: bool
) -> str | None:
    """Return the path of the file that has the changes, if they are saved. Raises BadRequestError."""
    saved = SavedServers(running) if is_saved else None
    if saved is not None:
        saved.add(changes)
    if problems := await running.change_servers(*state, changes if is_saved else ()):
        if saved is not None:
            saved.restore()
        raise BadRequestError(f"{'; '.join(problems)}. The change was undone")
    for change in changes:
        what = "is removed from" if change.weight is None else f"has weight {change.weight} in"
        running.log(Level.INFO, f"pyvrrp server: {change.server} {what} {change.virtual_server}")
    return None if saved is None else saved.path


def _plan(running: RunningConfig, changes: Sequence[ServerChange], *, is_saved: bool, adds: bool) -> _State:
    """Return the state after the changes. Raises ChangeError if one is not possible."""
    from_files = with_saved_lines(running.from_files, changes, _refuse) if is_saved else running.from_files
    file_before, file_after = running.from_files.config.virtual_servers, from_files.config.virtual_servers
    virtuals = list(running.pools)
    pools: defaultdict[str, list[PoolChanges]] = defaultdict(list)
    for pool in running.changed_pools:
        pools[pool.virtual_server].append(pool)
    for place, own in _by_pool(file_before, changes).items():
        namesakes = pools[own[0].virtual_server]
        earlier = next((pool for pool in namesakes if pool.file == weights_of(file_before[place])), None)
        weights = weights_of(file_after[place])
        wanted = {**(earlier.changes if earlier else {}), **{str(change.server): change.weight for change in own}}
        differences = {server: weight for server, weight in wanted.items() if weight != weights.get(server)}
        if all(wanted.get(server, 1) is None for server in (*weights, *wanted)):
            raise ChangeError(f"{own[-1].server} is the last real server of {virtuals[place].key}, which needs one")
        after = changed_pool(file_after[place], differences)
        virtuals[place] = _with_servers(virtuals[place], after, own, adds=adds)
        if earlier is not None:
            namesakes.remove(earlier)
        if differences:
            namesakes.append(PoolChanges(str(after.key), weights, differences))
    return _State(tuple(virtuals), [pool for namesakes in pools.values() for pool in namesakes], from_files)


def _refuse(change: ServerChange, error: ChangeError) -> NoReturn:
    raise error


def _by_pool(virtuals: Sequence[VirtualServer], changes: Sequence[ServerChange]) -> dict[int, list[ServerChange]]:
    """The changes, by the index of their virtual server. Raises ChangeError."""
    index = PoolIndex(virtuals)
    found: dict[int, list[ServerChange]] = {}
    for change in changes:
        found.setdefault(index.place_of(change), []).append(change)
    return found


def _with_servers(
    running: VirtualServer, after: VirtualServer, changes: Sequence[ServerChange], *, adds: bool
) -> VirtualServer:
    """The running pool with the servers of `after`. Those that the command does not name keep what SNMP has set."""
    named = {change.server for change in changes}
    present = {server.endpoint: server for server in running.real_servers}

    def choose(server: RealServer) -> RealServer:
        if server.endpoint not in named:
            return present.get(server.endpoint, server)
        if adds or server.endpoint not in present:
            return checked_first(server)
        return replace(present[server.endpoint], weight=server.weight, zeroed_by_command=server.zeroed_by_command)

    return replace(running, real_servers=RealServers(map(choose, after.real_servers)))


def _zero_weight_warnings(
    before: Sequence[VirtualServer], changed: Sequence[VirtualServer], servers: Collection[Endpoint]
) -> list[JSON]:
    """The warnings for servers that now have weight 0 in the `changed` virtual servers."""
    weights = {
        (old.key, place): real.weight for old in before for place, real in old.real_servers.places() if place in servers
    }
    return scheduler_warnings(
        (virtual, place, weights.get((virtual.key, place), 0))
        for virtual in changed
        for place, _ in virtual.real_servers.places()
        if place in servers
    )


def _places(running: RunningConfig, request: _Request) -> list[tuple[VirtualServer, Endpoint]]:
    """Return the real servers that the command means, with their pools. Raises BadRequestError."""
    if request.action == "add":
        return new_places(running.config, request.server, request.virtual_name)
    found = check_server(running.config, request.server, request.virtual_name)
    return [(virtual, real.endpoint) for virtual, real in found]


def _change(virtual: VirtualServer, server: Endpoint, weight: int | None) -> ServerChange:
    """Raises ChangeError if the weight is not valid."""
    what = ["removed"] if weight is None else ["weight", str(weight)]
    return parse_change([str(server), *what, str(virtual.key)])
