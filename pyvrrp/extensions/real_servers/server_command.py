"""Adds real servers to virtual servers, removes them, or changes their weights: at run time, or persistently.

With `save`, the changes are also written to a file that the configuration must include. Its lines in the block
server_changes describe the desired state of a server. So a reload leads to the same result.
"""

from __future__ import annotations

import os
import stat
from codecs import BOM_UTF8
from collections.abc import Collection, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from typing import TYPE_CHECKING, Final

from pyvrrp.config.expand import SERVERS_FILE
from pyvrrp.config.language.decoding import decode_file, why_not_plain_text
from pyvrrp.config.lvs.server_changes import (
    BLOCK,
    ChangeError,
    apply_changes,
    find_changes,
    format_change,
    parse_change,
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

if TYPE_CHECKING:
    from pyvrrp.config.language.source import Line, Source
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
    changes = _changes(running.config, arguments)
    try:
        apply_changes(running.config.virtual_servers, changes)
    except ChangeError as error:
        raise BadRequestError(f"{error}. Nothing was changed") from error
    saved = _Saved(running) if arguments.get("save") else None
    if saved is not None:
        saved.add(changes)
    adds = arguments.get("action") == "add"
    before: list[tuple[VirtualServer, ...]] = []
    problems: list[str] = []

    def edit(config: Config) -> Config:
        before.append(config.virtual_servers)
        try:
            changed = apply_changes(config.virtual_servers, changes)
            return replace(config, virtual_servers=_check_first(changed, changes) if adds else changed)
        except ChangeError as error:  # a reload came in between
            problems.append(str(error))
            return config

    problems += (await running.change(edit)).problems
    if problems:
        if saved is not None:
            saved.restore()
        await running.change(lambda config: replace(config, virtual_servers=before[0]))
        raise BadRequestError(f"{'; '.join(problems)}. The change was undone")
    for change in changes:
        until = "" if saved else " until the next reload"
        what = "is removed from" if change.weight is None else f"has weight {change.weight} in"
        running.log(Level.INFO, f"pyvrrp server: {change.server} {what} {change.virtual_server}{until}")
    names = [*dict.fromkeys(change.virtual_server for change in changes)]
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
        "warnings": _zero_weight_warnings(before[0], virtuals, endpoints) if changes[0].weight == 0 else [],
    }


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


def _check_first(
    virtual_servers: tuple[VirtualServer, ...], added: tuple[ServerChange, ...]
) -> tuple[VirtualServer, ...]:
    """Give added servers no connections until an immediate check succeeds: their address may have a typo."""
    places = {(change.virtual_server, change.server) for change in added}

    def checked(server: RealServer) -> RealServer:
        checkers = (
            replace(checker, timing=replace(checker.timing, alpha=True, warmup=0)) for checker in server.checkers
        )
        return replace(server, checkers=tuple(checkers))

    def changed(virtual: VirtualServer) -> VirtualServer:
        name = str(virtual.key)
        if not any(name == service for service, _ in places):
            return virtual
        servers = (checked(real) if (name, real.endpoint) in places else real for real in virtual.real_servers)
        return replace(virtual, real_servers=RealServers(servers))

    return tuple(map(changed, virtual_servers))


def _changes(config: Config, arguments: Mapping[str, JSON]) -> tuple[ServerChange, ...]:
    """Return what the arguments ask for. Raises BadRequestError if a name is unknown."""
    action, virtual_name, weight = arguments.get("action"), arguments.get("virtual_server"), arguments.get("weight")
    server = machine_or_server_name(str(arguments.get("server")))
    virtual_name = None if virtual_name is None else str(virtual_name)
    if action == "add":
        places = new_places(config, server, virtual_name)
    else:
        places = [(virtual, real.endpoint) for virtual, real in check_server(config, server, virtual_name)]
    words = ["removed"] if action == "remove" else ["weight", str(weight)]
    try:
        return tuple(parse_change([str(endpoint), *words, str(virtual.key)]) for virtual, endpoint in places)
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
            advice = "Without --save it is possible, until the next reload"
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
