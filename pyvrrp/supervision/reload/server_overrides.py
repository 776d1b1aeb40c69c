"""Keeps the changes of `pyvrrp server` through reloads and restarts.

A new weight in the file ends the change of that server. A server more or less ends all changes of its pool.

The value of `server` in overrides.json is a list with an object for each changed pool (`PoolChanges`).
"""

from __future__ import annotations

from collections import defaultdict, deque
from collections.abc import Callable, Hashable, Iterable, Mapping, Sequence
from dataclasses import replace
from functools import cached_property
from typing import TYPE_CHECKING, Final, NamedTuple, TypeAlias

from pyvrrp.config.lvs.server_changes import ChangeError, PoolEditor, apply_lines
from pyvrrp.data_classes import frozen
from pyvrrp.model.endpoint import Endpoint
from pyvrrp.model.real_server import WEIGHT_MAX
from pyvrrp.observe.daemon_snapshot import ServerChangeSnapshot

if TYPE_CHECKING:
    from pyvrrp.config.loaded import Loaded
    from pyvrrp.model.config import Config
    from pyvrrp.model.lvs import ServerChange, VirtualServer
    from pyvrrp.model.real_server import RealServer
    from pyvrrp.observe.codec import JSON

_OTHER_SERVERS: Final = "the file has other servers in this pool now"
_OTHER_WEIGHT: Final = "the file has another weight for this server now"
_NO_POOL: Final = "the file no longer has this pool"


@frozen
class PoolChanges:
    virtual_server: str
    """Its name in the log. A firewall mark has the same name for IPv4 and IPv6, but other servers."""
    file: Mapping[str, int]
    """The weight of each real server in the file, when the changes were made."""
    changes: Mapping[str, int | None]
    """The servers that differ from the file, each with its weight. None: it is removed."""


Ended: TypeAlias = tuple[PoolChanges, str]
"""Some or all changes of a pool, and why they have ended."""


class Followed(NamedTuple):
    config: Config
    """With the changes that last."""
    lasting: list[PoolChanges]
    ended: list[Ended]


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


def is_readable(row: JSON) -> bool:
    """Whether an element of the list is undamaged."""
    try:
        read_value([row])
    except ValueError:
        return False
    return True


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


def follow(pools: Iterable[PoolChanges], old: Config, new: Config) -> Followed:
    """Apply the changes to the configuration of a file. `old` is that of the file before; at the start, `new` itself.

    Of two changes of the same server, the later one counts.
    """
    finder = _PoolFinder(old, new)
    found: dict[int, PoolChanges] = {}
    ended: list[Ended] = []
    for pool in pools:
        place = finder.find(pool)
        if place is None:
            ended.append((pool, _OTHER_SERVERS if pool.virtual_server in finder.places else _NO_POOL))
            continue
        weights = weights_of(new.virtual_servers[place])
        changes = {**found[place].changes} if place in found else {}
        edited: dict[str, int | None] = {}
        for server, weight in pool.changes.items():
            (changes if weights.get(server) == pool.file.get(server) else edited)[server] = weight
        if edited:
            ended.append((replace(pool, changes=edited), _OTHER_WEIGHT))
        if changes:
            found[place] = PoolChanges(str(new.virtual_servers[place].key), weights, changes)
    virtuals, lasting = list(new.virtual_servers), []
    for place, pool in found.items():
        try:
            virtuals[place] = changed_pool(virtuals[place], pool.changes)
        except ChangeError as error:
            ended.append((pool, str(error)))
        else:
            lasting.append(pool)
    return Followed(replace(new, virtual_servers=tuple(virtuals)) if lasting else new, lasting, ended)


class _PoolFinder:
    """Finds the pools of a new file that have the same servers as before."""

    def __init__(self, old: Config, new: Config) -> None:
        self._old, self._virtuals = old, new.virtual_servers
        self.places: dict[str, list[int]] = {}
        """By name."""
        for place, virtual in enumerate(self._virtuals):
            self.places.setdefault(str(virtual.key), []).append(place)
        self._saved: defaultdict[str, set[str]] = defaultdict(set)
        """The servers of `--save`, which are no edit of the file. The daemon may have been killed after it had written
        the line, and before it had written overrides.json."""
        for line in set(old.server_changes).intersection(new.server_changes):
            self._saved[line.virtual_server].add(str(line.server))
        self._taken: set[int] = set()

    def find(self, pool: PoolChanges) -> int | None:
        """Return the index of its virtual server."""
        if pool.virtual_server not in self.places:
            return self._find_renamed(pool)
        for place in self.places[pool.virtual_server]:
            if weights_of(self._virtuals[place]).keys() ^ pool.file.keys() <= self._saved[pool.virtual_server]:
                return place
        return None

    def _find_renamed(self, pool: PoolChanges) -> int | None:
        """A pool stays the same if it only gets another address, port or mark."""
        for likeness in _likenesses(pool.file):
            candidates = self._added[likeness]
            while candidates:
                if (place := candidates.popleft()) not in self._taken:
                    self._taken.add(place)
                    return place
        return None

    @cached_property
    def _added(self) -> defaultdict[Hashable, deque[int]]:
        former = {virtual.key for virtual in self._old.virtual_servers}
        added: defaultdict[Hashable, deque[int]] = defaultdict(deque)
        for place, virtual in enumerate(self._virtuals):
            if virtual.key not in former:
                for likeness in _likenesses(weights_of(virtual)):
                    added[likeness].append(place)
        return added


def _likenesses(weights: Mapping[str, int]) -> tuple[Hashable, Hashable]:
    """What shows that two pools are the same: first their servers and weights, and then their servers alone."""
    return frozenset(weights.items()), frozenset(weights)


def changed_pool(virtual: VirtualServer, changes: Mapping[str, int | None]) -> VirtualServer:
    """The pool of a file with these changes. Raises ChangeError if one is not possible."""
    editor = PoolEditor(virtual)
    for name, weight in sorted(changes.items(), key=lambda change: change[1] is None):  # a pool always needs a server
        endpoint = Endpoint.parse(name)
        is_added = weight is not None and endpoint not in editor.servers
        editor.change(endpoint, weight)
        if is_added:
            editor.servers[endpoint] = checked_first(editor.servers[endpoint])
    return editor.pool()


def with_saved_lines(
    files: Loaded, changes: Iterable[ServerChange], failed: Callable[[ServerChange, ChangeError], None]
) -> Loaded:
    """What the files contain after `--save` has written these lines. For `failed`, see `apply_lines`."""
    lines = {(line.server, line.virtual_server): line for line in files.config.server_changes}
    for change in changes:
        if change.weight is None:  # it comes last, so that an error is about this line
            lines.pop((change.server, change.virtual_server), None)
        lines[change.server, change.virtual_server] = change
    virtuals, applied = apply_lines(files.unchanged_pools, lines.values(), failed)
    config = replace(files.config, virtual_servers=virtuals, server_changes=applied)
    return replace(files, config=config, block_pools=files.unchanged_pools)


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
