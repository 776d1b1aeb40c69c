"""Adds real servers to virtual servers, removes them, or changes their weights.

The daemon keeps a change until the file changes the servers of its pool (`reload.server_overrides`). With `save`, the
change is written to a file that the configuration must include. Its lines in the block server_changes describe the
desired state of a server. So a reload leads to the same result.
"""

from __future__ import annotations

import os
import stat
from codecs import BOM_UTF8
from collections import defaultdict
from collections.abc import Collection, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from typing import TYPE_CHECKING, Final, NamedTuple

from pyvrrp.config.expand import SERVERS_FILE
from pyvrrp.config.language.decoding import decode_file, why_not_plain_text
from pyvrrp.config.lvs.server_changes import (
    BLOCK,
    ChangeError,
    apply_changes,
    find_changes,
    format_change,
    parse_change,
    place_of,
)
from pyvrrp.core.notes import Level
from pyvrrp.extensions.real_servers.lookup import check_server, machine_or_server_name
from pyvrrp.extensions.real_servers.new_servers import new_places
from pyvrrp.extensions.real_servers.pools import scheduler_warnings, without_server
from pyvrrp.kernel.config_files import expand_pattern
from pyvrrp.model.lvs import ServerChange
from pyvrrp.model.packed_servers import RealServers
from pyvrrp.observe.control import BadRequestError
from pyvrrp.runtime.files import write_file
from pyvrrp.supervision.reload.server_overrides import PoolChanges, changed_pool, checked_first, weights_of

if TYPE_CHECKING:
    from pyvrrp.config.language.source import Line, Source
    from pyvrrp.config.loaded import Loaded
    from pyvrrp.model.config import Config
    from pyvrrp.model.endpoint import Endpoint
    from pyvrrp.model.lvs import VirtualServer
    from pyvrrp.model.real_server import RealServer
    from pyvrrp.observe.codec import JSON
    from pyvrrp.supervision.reload.running_config import RunningConfig

_HEAD: Final = (
    f"# Written by `pyvrrp server` with --save. The configuration includes it: include {SERVERS_FILE}\n".encode()
)


async def run(running: RunningConfig, arguments: Mapping[str, JSON]) -> JSON:
    """The names of the changed virtual servers, the file if `save`, whether the server is drained, whether it must pass
    its checks before it gets connections, the virtual servers in which no other one takes new connections, whether
    there may be other directors, and warnings about the scheduler."""
    if running.lacks_overrides:
        raise BadRequestError(f"the disk with {running.overrides.path} does not answer yet. Nothing was changed")
    changes = _changes(running, arguments)
    is_saved, adds = bool(arguments.get("save")), arguments.get("action") == "add"
    try:
        _plan(running, running.config, changes, is_saved=is_saved, adds=adds)
    except ChangeError as error:
        raise BadRequestError(f"{error}. Nothing was changed") from error
    saved = _Saved(running) if is_saved else None
    if saved is not None:
        saved.add(changes)
    before: list[_State] = []
    problems: list[str] = []

    def edit(config: Config) -> Config:
        before.append(_State(config.virtual_servers, running.from_files, running.changed_pools))
        try:
            return _enter(running, config, _plan(running, config, changes, is_saved=is_saved, adds=adds))
        except ChangeError as error:  # a reload came in between
            problems.append(str(error))
            return config

    problems += (await running.change(edit)).problems
    if problems:
        if saved is not None:
            saved.restore()
        await running.change(lambda config: _enter(running, config, before[0]))
        raise BadRequestError(f"{'; '.join(problems)}. The change was undone")
    for change in changes:
        what = "is removed from" if change.weight is None else f"has weight {change.weight} in"
        running.log(Level.INFO, f"pyvrrp server: {change.server} {what} {change.virtual_server}")
    names = dict.fromkeys(change.virtual_server for change in changes)
    endpoints = {change.server for change in changes}
    virtuals = [virtual for virtual in running.config.virtual_servers if str(virtual.key) in names]
    servers = [real for virtual in virtuals for real in virtual.real_servers if real.endpoint in endpoints]
    return {
        "virtual_servers": [*names],
        "file": saved.path if saved else None,
        "drained": any(server.drained for server in servers),
        "checked_first": adds and any(server.checkers for server in servers),
        "alone": [] if any(change.weight for change in changes) else await without_server(running, virtuals),
        "others": bool(running.config.vrrp_instances) or any(virtual.announce for virtual in virtuals),
        "warnings": _zero_weight_warnings(before[0].virtuals, virtuals, endpoints) if changes[0].weight == 0 else [],
        "differs": any(pool.virtual_server in names for pool in running.changed_pools),
    }


class _State(NamedTuple):
    """All that a command changes."""

    virtuals: tuple[VirtualServer, ...]
    from_files: Loaded
    changed_pools: Sequence[PoolChanges]


def _enter(running: RunningConfig, config: Config, state: _State) -> Config:
    running.from_files = state.from_files
    running.save_changed_pools(state.changed_pools)
    return replace(config, virtual_servers=state.virtuals)


def _plan(
    running: RunningConfig, config: Config, changes: Sequence[ServerChange], *, is_saved: bool, adds: bool
) -> _State:
    """Return the state after the changes. Raises ChangeError if one is not possible."""
    from_files = running.from_files
    file_before = from_files.config.virtual_servers
    file_after = apply_changes(file_before, changes) if is_saved else file_before
    virtuals = list(config.virtual_servers)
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
    if is_saved:
        from_files = replace(from_files, config=replace(from_files.config, virtual_servers=file_after))
    return _State(tuple(virtuals), from_files, [pool for namesakes in pools.values() for pool in namesakes])


def _by_pool(virtuals: Sequence[VirtualServer], changes: Sequence[ServerChange]) -> dict[int, list[ServerChange]]:
    """The changes, by the index of their virtual server. Raises ChangeError."""
    by_name: defaultdict[str, list[int]] = defaultdict(list)
    for place, virtual in enumerate(virtuals):
        by_name[str(virtual.key)].append(place)
    found: dict[int, list[ServerChange]] = {}
    for change in changes:
        places = by_name[change.virtual_server]
        found.setdefault(places[place_of((virtuals[place] for place in places), change)], []).append(change)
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


def _changes(running: RunningConfig, arguments: Mapping[str, JSON]) -> tuple[ServerChange, ...]:
    """Return what the arguments ask for. Raises BadRequestError if a name is unknown."""
    config = running.config
    action, virtual_name, weight = arguments.get("action"), arguments.get("virtual_server"), arguments.get("weight")
    server = machine_or_server_name(str(arguments.get("server")))
    virtual_name = None if virtual_name is None else str(virtual_name)
    if action == "add":
        places = new_places(config, server, virtual_name)
    else:
        places = [(virtual, real.endpoint) for virtual, real in check_server(config, server, virtual_name)]
    in_file = {virtual.key: virtual for virtual in running.from_files.config.virtual_servers}

    def words(virtual: VirtualServer, server: Endpoint) -> list[str]:
        if action == "remove":
            return ["removed"]
        if weight is None:  # `add` then undoes a `remove` completely
            return ["weight", str(weights_of(in_file.get(virtual.key, virtual)).get(str(server), 1))]
        return ["weight", str(weight)]

    try:
        return tuple(parse_change([str(place), *words(virtual, place), str(virtual.key)]) for virtual, place in places)
    except ChangeError as error:
        raise BadRequestError(str(error)) from error


class _Saved:
    """The file with the saved changes. People write into it too, so all other lines stay as they are."""

    def __init__(self, running: RunningConfig) -> None:
        self._running = running
        self._config_file = os.path.abspath(running.file)
        self.path = os.path.join(os.path.dirname(self._config_file), SERVERS_FILE)
        try:
            with open(self.path, "rb") as file:
                self._before: bytes | None = file.read()
        except FileNotFoundError:
            self._before = None
        except OSError as error:
            raise BadRequestError(f"cannot read {self.path}: {error.strerror}; nothing was changed") from error

    def add(self, changes: tuple[ServerChange, ...]) -> None:
        """Write the changes, and check that a reload would use them.

        Raises BadRequestError if it would not. The file is then as before.
        """
        data = self._with(changes)
        try:
            self._write(data)
        except OSError as error:
            advice = "Without --save, the command needs no such file"
            text = f"cannot write {self.path}: {error.strerror}; nothing was changed. {advice}"
            raise BadRequestError(text) from error
        try:
            new, refusal = self._running.read_new()
        except BaseException:
            self.restore()
            raise
        if refusal is not None:
            self.restore()
            raise BadRequestError(f"a reload would be refused: {refusal}. Nothing was changed")
        if not set(changes) <= set(new.config.server_changes):
            self.restore()
            raise BadRequestError(
                f"{self._config_file} does not include {SERVERS_FILE}, so nothing was changed. Add this line at its"
                f" end, and run the command again: include {SERVERS_FILE}"
            )

    def _with(self, changes: tuple[ServerChange, ...]) -> bytes:
        """Return the content of the file with these changes. Raises BadRequestError if a line is in the way."""
        before = self._before or _HEAD
        mark = BOM_UTF8 if before.startswith(BOM_UTF8) else b""
        text = decode_file(before)
        if why := why_not_plain_text(text):
            raise BadRequestError(
                f"{self.path} cannot be read: {why}. Nothing was changed. Save it as UTF-8, with the line ends of"
                " Linux, and run the command again"
            )
        lines = text.split("\n")
        source = expand_pattern(self._config_file, self._running.config_id)
        known: dict[tuple[Endpoint, str], Line] = {}
        last: Line | None = None
        """The last line of this file that another one can follow."""
        for change, line in find_changes(source):
            known[change.server, change.virtual_server] = line
            if self._has(source, line, lines) and "}" not in line.raw[line.column + len(line.text) - 1 :]:
                last = line
        added = []
        for change in changes:
            old = known.get((change.server, change.virtual_server))
            if old is None:
                added.append(format_change(change))
            elif self._has(source, old, lines):
                text, begin = lines[old.number - 1], old.column - 1
                lines[old.number - 1] = text[:begin] + format_change(change) + text[begin + len(old.text) :]
            else:
                place = f"{source.places[old.place].file}:{old.number}"
                raise BadRequestError(
                    f"{place} has a setting for {change.server}, so nothing was changed. Change or delete that line"
                )
        if last is not None:
            indent, end = last.raw[: last.column - 1], "\r" if last.raw.endswith("\r") else ""
            lines[last.number : last.number] = [f"{indent}{line}{end}" for line in added]
        elif added:
            if lines[-1]:  # no final newline
                lines.append("")
            lines[-1:] = [f"{BLOCK} {{", *(f"    {line}" for line in added), "}", ""]
        return mark + _encode(lines)

    def _has(self, source: Source, line: Line, lines: list[str]) -> bool:
        """Whether the file, which consists of `lines`, has this line as it is, and not a parameter that makes it."""
        place = os.path.realpath(source.places[line.place].file)
        return (
            place == os.path.realpath(self.path)
            and line.column > 0
            and lines[line.number - 1].startswith(line.text, line.column - 1)
        )

    def _write(self, data: bytes) -> None:
        """Replace the content. The file keeps its owner and mode, and a link to it stays."""
        path = os.path.realpath(self.path)
        status = None if self._before is None else os.stat(path)
        write_file(path, data)
        if status is not None:
            os.chown(path, status.st_uid, status.st_gid)
            os.chmod(path, stat.S_IMODE(status.st_mode))

    def restore(self) -> None:
        """Give the file its former content."""
        with suppress(OSError):
            if self._before is None:
                os.unlink(self.path)
            else:
                self._write(self._before)


def _encode(lines: list[str]) -> bytes:
    return "\n".join(lines).encode("utf-8", "surrogateescape")
