"""Keeps the changes of `pyvrrp server` through reloads and restarts, until the file changes the servers of their pool.

The value of `server` in overrides.json is a list with an object for each changed pool (`PoolChanges`).
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import replace
from typing import TYPE_CHECKING, NamedTuple

from pyvrrp.config.lvs.server_changes import ChangeError, new_server, with_weight
from pyvrrp.data_classes import frozen
from pyvrrp.model.endpoint import Endpoint
from pyvrrp.model.packed_servers import RealServers
from pyvrrp.model.real_server import WEIGHT_MAX
from pyvrrp.observe.daemon_snapshot import ServerChangeSnapshot

if TYPE_CHECKING:
    from pyvrrp.model.config import Config
    from pyvrrp.model.lvs import VirtualServer
    from pyvrrp.model.real_server import RealServer
    from pyvrrp.observe.codec import JSON


@frozen
class PoolChanges:
    virtual_server: str
    """Its name in the log. A firewall mark has the same name for IPv4 and IPv6, but other servers."""
    file: Mapping[str, int]
    """The weight of each real server in the file, when the changes were made."""
    changes: Mapping[str, int | None]
    """The servers that differ from the file, each with its weight. None: it is removed."""


class Followed(NamedTuple):
    config: Config
    """With the changes that last."""
    lasting: list[PoolChanges]
    ended: list[tuple[PoolChanges, str]]
    """Each with the reason."""


def weights_of(virtual: VirtualServer) -> dict[str, int]:
    return {str(endpoint): server.weight for endpoint, server in virtual.real_servers.places()}


def read_value(value: JSON) -> list[PoolChanges]:
    """Raises ValueError if it is damaged."""
    if not isinstance(value, list):
        raise ValueError("it has no list of pools")
    pools = []
    for row in value:
        if not isinstance(row, dict) or not isinstance(name := row.get("virtual_server"), str):
            raise ValueError("a pool has no name")
        file = {server: weight for server, weight in _read_weights(row.get("file")).items() if weight is not None}
        pools.append(PoolChanges(name, file, _read_weights(row.get("changes"))))
    return pools


def _read_weights(value: JSON) -> dict[str, int | None]:
    if not isinstance(value, dict):
        raise ValueError("a pool has no real servers")
    weights: dict[str, int | None] = {}
    for server, weight in value.items():
        if weight is not None and not (isinstance(weight, int) and 0 <= weight <= WEIGHT_MAX):
            raise ValueError(f"{server} has an invalid weight")
        weights[str(Endpoint.parse(server))] = weight
    return weights


def write_value(pools: Iterable[PoolChanges]) -> JSON:
    """None if there are no changes."""
    rows: list[JSON] = [
        {"virtual_server": pool.virtual_server, "file": {**pool.file}, "changes": {**pool.changes}} for pool in pools
    ]
    return rows or None


def follow(pools: Iterable[PoolChanges], old: Config | None, new: Config) -> Followed:
    """Apply the changes to the configuration of a file. `old` is that of the file before; None at the start."""
    virtuals = list(new.virtual_servers)
    places: defaultdict[str, list[int]] = defaultdict(list)
    for place, virtual in enumerate(virtuals):
        places[str(virtual.key)].append(place)
    former = {virtual.key for virtual in (old or new).virtual_servers}
    added = [place for place, virtual in enumerate(virtuals) if virtual.key not in former]
    lasting, ended = [], []
    for pool in pools:
        # A pool stays the same if it only gets another address, port or mark.
        candidates = places.get(pool.virtual_server, added)
        same = next((place for place in candidates if weights_of(new.virtual_servers[place]) == pool.file), None)
        if same is None:
            ended.append((pool, "the file has other servers or weights now"))
            continue
        try:
            virtuals[same] = changed_pool(new.virtual_servers[same], pool.changes)
        except ChangeError as error:
            ended.append((pool, str(error)))
            continue
        if same in added:
            added.remove(same)
        lasting.append(replace(pool, virtual_server=str(virtuals[same].key)))
    return Followed(replace(new, virtual_servers=tuple(virtuals)) if lasting else new, lasting, ended)


def changed_pool(virtual: VirtualServer, changes: Mapping[str, int | None]) -> VirtualServer:
    """The pool of a file with these changes. Raises ChangeError if one is not possible."""
    servers = {str(server.endpoint): server for server in virtual.real_servers}
    for name, weight in changes.items():
        if weight is None:
            servers.pop(name, None)
        else:
            server = servers.get(name) or checked_first(new_server(virtual, Endpoint.parse(name)))
            servers[name] = with_weight(server, weight)
    if not servers:
        raise ChangeError(f"{virtual.key} needs a real server")
    return replace(virtual, real_servers=RealServers(servers.values()))


def checked_first(server: RealServer) -> RealServer:
    """Give an added server no connections until an immediate check succeeds: its address may have a typo."""
    checkers = (replace(checker, timing=replace(checker.timing, alpha=True, warmup=0)) for checker in server.checkers)
    return replace(server, checkers=tuple(checkers))


def snapshots(pools: Sequence[PoolChanges], config: Config) -> tuple[ServerChangeSnapshot, ...]:
    names = {str(virtual.key): str(virtual.key.endpoint or virtual.key) for virtual in config.virtual_servers}
    return tuple(
        ServerChangeSnapshot(
            server=server, virtual_server=names[pool.virtual_server], weight=weight, file_weight=pool.file.get(server)
        )
        for pool in pools
        for server, weight in pool.changes.items()
    )
