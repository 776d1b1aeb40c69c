"""What the manual promises about drains, `pyvrrp server`, reloads and their undo. It shares no code with the daemon."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from copy import deepcopy
from dataclasses import dataclass, field
from enum import Enum
from itertools import permutations
from typing import NamedTuple, TypeAlias

Weights: TypeAlias = dict[str, int]
"""By real server."""
Changes: TypeAlias = dict[str, int | None]
"""None: the server is removed."""


class Command(NamedTuple):
    action: str
    server: str = ""
    pool: str | None = None
    """None: all pools that have the server."""
    weight: int | None = None
    save: bool = False
    force: bool = False

    def __str__(self) -> str:
        flags = (f"--{name}" for name in ("save", "force") if getattr(self, name))
        words = (self.action, self.server, self.weight, self.pool and f"in {self.pool}", *flags)
        return " ".join(str(word) for word in words if word not in (None, ""))


class Answer(Enum):
    DONE = "done"
    REFUSED = "refused"
    NONE = "no answer"


@dataclass
class File:
    """keepalived.conf, without the saved lines."""

    blocks: dict[str, Weights]
    scheduler: str = "wrr"
    """A setting that ends no change."""
    has_typo: bool = False


class View(NamedTuple):
    """What an operator can see. Each member is by pool."""

    schedulers: Mapping[str, str]
    weights: Mapping[str, Weights]
    """As IPVS has them: 0 for a drained server."""
    drained: Mapping[str, set[str]]
    changes: Mapping[str, Changes]


def _with(weights: Weights, changes: Changes) -> Weights:
    return {server: weight for server, weight in (weights | changes).items() if weight is not None}


def _machine(server: str) -> str:
    return server.rpartition(":")[0]


@dataclass
class ModelDirector:
    on_disk: File
    loaded: File
    lines: dict[str, Changes]
    """Those of `--save`, by pool."""
    changes: dict[str, Changes]
    drains: dict[str, frozenset[str] | None] = field(default_factory=dict)
    """The pools in which each server is drained. None: all."""
    undo: tuple[File, dict[str, Changes]] | None = None
    """The file before the last reload, and the changes that this reload has ended."""

    @classmethod
    def started_with(cls, file: File) -> ModelDirector:
        return cls(file, deepcopy(file), {pool: {} for pool in file.blocks}, {pool: {} for pool in file.blocks})

    def in_file(self, pool: str) -> Weights:
        return _with(self.loaded.blocks[pool], self.lines[pool])

    def servers(self, pool: str) -> Weights:
        return _with(self.in_file(pool), self.changes[pool])

    def is_drained(self, server: str, pool: str) -> bool:
        limits = self.drains.get(server, frozenset())
        return limits is None or pool in limits

    def view(self) -> View:
        pools = {pool: self.servers(pool) for pool in self.lines}
        drained = {pool: {server for server in pools[pool] if self.is_drained(server, pool)} for pool in pools}
        weights = {pool: pools[pool] | dict.fromkeys(drained[pool], 0) for pool in pools}
        return View(dict.fromkeys(pools, self.loaded.scheduler), weights, drained, self.changes)

    def pools_with(self, server: str, only: str | None = None) -> list[str]:
        return [pool for pool in self.lines if only in (None, pool) and server in self.servers(pool)]

    def _is_last(self, server: str, pools: Iterable[str]) -> bool:
        """Whether a pool with several servers has only this one left for new clients."""
        tables = (self.view().weights[pool] for pool in pools)
        return any(len(table) > 1 and [name for name in table if table[name]] == [server] for table in tables)

    # ---- Each of these returns whether the command succeeds. If not, the caller discards the object.

    def drain(self, command: Command) -> bool:
        server, pools = command.server, self.pools_with(command.server, command.pool)
        if not pools or (not command.force and self._is_last(server, pools)):
            return False
        limits = self.drains.get(server, frozenset())
        self.drains[server] = None if command.pool is None or limits is None else limits | {command.pool}
        return True

    def undrain(self, command: Command) -> bool:
        server, is_present = command.server, bool(self.pools_with(command.server, command.pool))
        if command.pool is None:
            return self.drains.pop(server, "") != "" or is_present
        if is_present and self.is_drained(server, command.pool):
            limits = self.drains.pop(server) or frozenset(self.pools_with(server))
            if left := limits - {command.pool}:
                self.drains[server] = left
        return is_present

    def add(self, command: Command) -> bool:
        server, pool = command.server, command.pool
        assert pool is not None
        if server in self.servers(pool):
            return False
        lowest = min(filter(None, self.servers(pool).values()), default=1)
        default = (self.loaded.blocks[pool] | self.in_file(pool)).get(server, lowest)
        return self._set(command, [pool], default if command.weight is None else command.weight)

    def weight(self, command: Command) -> bool:
        pools = self.pools_with(command.server, command.pool)
        if not pools or (not command.weight and not command.force and self._is_last(command.server, pools)):
            return False
        return self._set(command, pools, command.weight)

    remove = weight

    def _set(self, command: Command, pools: Sequence[str], weight: int | None) -> bool:
        for pool in pools:
            if command.save:
                self.lines[pool][command.server] = weight
                if self.undo is not None:
                    self.undo[1][pool].pop(command.server, None)
            self.changes[pool][command.server] = weight
            self._forget_what_the_file_has(pool)
        return all(map(self.servers, pools)) and not (command.save and self.on_disk.has_typo)

    def _forget_what_the_file_has(self, pool: str) -> None:
        file = self.in_file(pool)
        self.changes[pool] = {name: weight for name, weight in self.changes[pool].items() if weight != file.get(name)}

    def reload(self, command: Command) -> bool:
        before = self.loaded
        ended = self._use(self.on_disk)
        if self.loaded != before:
            self.undo = before, ended
        return not self.on_disk.has_typo

    restart = reload

    def previous(self, command: Command) -> bool:
        if self.undo is None:
            return False
        (file, revived), self.undo = self.undo, None
        self._use(file, revived)
        return True

    def start(self) -> None:
        """After a stop or a kill. Only a reload lets a drain follow its server."""
        drains = dict(self.drains)
        self._use(self.on_disk)
        self.drains, self.undo = drains, None

    def _use(self, file: File, revived: Mapping[str, Changes] | None = None) -> dict[str, Changes]:
        """Returns the changes that end."""
        before, ended = deepcopy(self), {}
        self.loaded = deepcopy(file)
        for pool, changes in before.changes.items():
            old, new = before.in_file(pool), self.in_file(pool)
            has_same_servers = old.keys() == new.keys()
            lasting = {name: changes[name] for name in changes if has_same_servers and old.get(name) == new.get(name)}
            ended[pool] = {name: changes[name] for name in changes if name not in lasting}
            self.changes[pool] = (revived[pool] if revived else {}) | lasting
            self._forget_what_the_file_has(pool)
            if not self.servers(pool):
                self.changes[pool], ended[pool] = {}, changes
        self._move_drains(before)
        return ended

    def _move_drains(self, before: ModelDirector) -> None:
        """A drain follows a server that leaves a pool to the ports of its machine that are new in this pool."""
        moves = [
            (pool, old, new)
            for pool in self.lines
            for old in sorted(before.servers(pool).keys() - self.servers(pool).keys())
            for new in sorted(self.servers(pool).keys() - before.servers(pool).keys())
            if before.is_drained(old, pool) and _machine(old) == _machine(new)
        ]
        for pool, old, new in moves:
            is_in_use = not all(before.is_drained(new, other) for other in before.pools_with(new))
            limits = self.drains.get(new, frozenset())
            is_everywhere = limits is None or (before.drains[old] is None and not is_in_use)
            self.drains[new] = None if is_everywhere else (limits or frozenset()) | {pool}
        for pool, old, _ in moves:
            is_gone = old in self.drains and not any(self.is_drained(old, other) for other in self.pools_with(old))
            if is_gone and (left := (self.drains.pop(old) or frozenset()) - {pool}):
                self.drains[old] = left


def after_step(before: Iterable[ModelDirector], answers: Sequence[tuple[Command, Answer]]) -> list[ModelDirector]:
    """All that a director can be after these commands, in any order. Empty if no order explains their answers."""
    found: list[ModelDirector] = []
    for order in permutations(answers):
        directors = list(before)
        for command, answer in order:
            directors = [after for director in directors for after in _after_command(director, command, answer)]
        found += directors
    return distinct(found)


def distinct(directors: Iterable[ModelDirector]) -> list[ModelDirector]:
    found: list[ModelDirector] = []
    for director in directors:
        if director not in found:
            found.append(director)
    return found


def _after_command(before: ModelDirector, command: Command, answer: Answer) -> Iterator[ModelDirector]:
    after = deepcopy(before)
    succeeds = getattr(after, command.action)(command)
    if answer is Answer.NONE or (answer is Answer.REFUSED and not succeeds):
        yield before
    if answer is Answer.REFUSED or not succeeds:
        return
    yield after
    if command.action in ("reload", "restart") and _has_same_pools(before, after):
        # Saved lines hide the edit, so it need not count as a change.
        yield ModelDirector(after.on_disk, after.loaded, after.lines, after.changes, after.drains, before.undo)
    if answer is Answer.NONE and command.save:
        # The line was written, but not the end of an earlier change. That stays if the line changes nothing.
        half = deepcopy(after)
        for pool, changes in before.changes.items():
            if before.in_file(pool) == after.in_file(pool):
                half.changes[pool] = dict(changes)
        yield half


def _has_same_pools(one: ModelDirector, other: ModelDirector) -> bool:
    has_same_servers = all(one.in_file(pool) == other.in_file(pool) for pool in one.lines)
    return has_same_servers and one.loaded.scheduler == other.loaded.scheduler
