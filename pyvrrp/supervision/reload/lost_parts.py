"""Finds the trackers, authentication, real servers and checks that new errors take from blocks that stay.

An error is the cause of a loss only if it removes a statement that stands for the lost part: one with its name, or with
a typo of that name. A faulty statement with another name is a new part, beside a removal on purpose. But it is the
cause too if it was to replace the last tracker of an instance, or the last check of a server.
"""

from __future__ import annotations

import re
import unicodedata
from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator, Sequence
from itertools import dropwhile
from typing import TYPE_CHECKING, Final, NamedTuple

from pyvrrp.config.language.arguments import parse_address
from pyvrrp.config.language.mistyped_addresses import correct_address
from pyvrrp.model.checkers import BY_CLASS, BY_KEYWORD, FileCheck
from pyvrrp.model.real_server import Forwarding
from pyvrrp.model.tracked import TRACKER_KINDS, Tracker
from pyvrrp.supervision.reload.outline import Outline, Row, is_address, pool_arguments, resembles, with_port

if TYPE_CHECKING:
    from pyvrrp.errors import ConfigProblem
    from pyvrrp.model.config import Config
    from pyvrrp.model.endpoint import Endpoint
    from pyvrrp.model.lvs import VirtualServer
    from pyvrrp.model.real_server import RealServer
    from pyvrrp.model.vrrp import VrrpInstance

_TRACKER_LISTS: Final = frozenset(kind.value for kind in Tracker)
_TRACKER_FLAGS: Final = ("track_virtual_servers", "track_gateway", "track_src_ip")
"""Trackers that are one keyword. `VrrpInstance` has fields with these names."""
_DEFINITIONS: Final = (*(kind.defined_by for kind in TRACKER_KINDS.values()), "vrrp_track_file")
_AUTHENTICATION: Final = ("authentication", "auth_hmac")
"""Keywords, and fields of `VrrpInstance`."""
_CHECKS: Final = frozenset({*BY_KEYWORD, "FILE_CHECK", "BFD_CHECK"})
_LOOKALIKES: Final = str.maketrans("oli,。", "011..")


class Removal(NamedTuple):
    kind: str
    name: str
    """As in the metrics."""
    error: ConfigProblem


def lost_parts(old: Config, new: Config, outline: Outline) -> Iterator[Removal]:
    """What the instances and virtual servers of `old` lack in `new` because of the errors in the outline."""
    file = _File(outline)
    for before, after in _same_instances(old, new):
        if (before.tracked, _flags(before)) != (after.tracked, _flags(after)):
            groups = {group.name for group in old.vrrp_sync_groups if before.name in group.members}
            groups |= {group.name for group in new.vrrp_sync_groups if after.name in group.members}
            yield from _lost_trackers(before, after, groups, file)
        yield from _lost_authentication(before, after, file)
    pools = {pool.key: pool for pool in new.virtual_servers}
    for pool in old.virtual_servers:
        if pool.key in pools and pools[pool.key].real_servers != pool.real_servers:
            yield from _lost_in_pool(pool, pools[pool.key], file)


class _File:
    """The statements outside of blocks, by their arguments."""

    def __init__(self, outline: Outline) -> None:
        self.children = outline.children
        self._failed_command = outline.failed_command
        self._by_name: defaultdict[str, list[Row]] = defaultdict(list)
        self.pools: defaultdict[tuple[str, ...], list[Row]] = defaultdict(list)
        self.failed_changes: defaultdict[str, list[Row]] = defaultdict(list)
        """The lines of server_changes that have an error, by their real server."""
        self._faulty_groups: defaultdict[str, list[Row]] = defaultdict(list)
        """The sync groups whose first line has an error, by their members."""
        for head, *lines in outline.blocks:
            if head.words[0] == "virtual_server":
                self.pools[with_port(head.words[1:])].append(head)
            elif head.words[1:]:
                self._by_name[head.words[1]].append(head)
            if head.stands_for("server_changes"):
                for line in (line for line in lines if line.cause):
                    self.failed_changes[line.words[0]].append(line)
            if head.removed_by and head.may_be("vrrp_sync_group"):
                for member in (word for line in self.members([head]) for word in line.words):
                    self._faulty_groups[member].append(head)

    def members(self, groups: Iterable[Row]) -> list[Row]:
        return self.children(row for row in self.children(groups) if row.may_be("group"))

    def groups(self, names: Iterable[str], member: str) -> list[Row]:
        """The sync groups with these names, and those of this member whose name may be mistyped."""
        named = [row for name in sorted(names) for row in self.named(name, "vrrp_sync_group")]
        return named + self._faulty_groups.get(member, [])

    def named(self, name: str, *keywords: str) -> list[Row]:
        return [row for row in self._by_name.get(name, ()) if row.may_be(*keywords)]

    def hidden_text(self, rows: Iterable[Row]) -> ConfigProblem | None:
        """An error because of which lines may be missing among these."""
        return next((row.errors[0] for row in rows if row.hides_text), self._failed_command)


def _first(causes: Iterable[ConfigProblem | None]) -> ConfigProblem | None:
    return next(filter(None, causes), None)


# ---- instances


def _same_instances(old: Config, new: Config) -> Iterator[tuple[VrrpInstance, VrrpInstance]]:
    """Each instance that stays, before and after the reload. One that has got another name keeps its VIPs."""
    by_name = {instance.name: instance for instance in new.vrrp_instances}
    by_vip = {vip.address: instance for instance in new.vrrp_instances for vip in instance.addresses}
    for before in old.vrrp_instances:
        renamed = (by_vip[vip.address] for vip in before.addresses if vip.address in by_vip)
        if (after := by_name.get(before.name) or next(renamed, None)) is not None:
            yield before, after


def _flags(instance: VrrpInstance) -> list[str]:
    return [keyword for keyword in _TRACKER_FLAGS if getattr(instance, keyword)]


def _lost_trackers(before: VrrpInstance, after: VrrpInstance, groups: Iterable[str], file: _File) -> Iterator[Removal]:
    own = file.children(file.named(after.name, "vrrp_instance"))
    blocks = file.groups(groups, after.name)
    shared, members = file.children(blocks), file.members(blocks)
    outside = _first(row.cause for row in members if _has_typo_of(row, after.name))
    lines = [(line, None) for line in file.children(filter(_may_list_trackers, own))]
    lines_of_group = [(line, outside) for line in file.children(filter(_may_list_trackers, shared))]
    faulty = [
        (line, cause)
        for line, cause_of_group in (*lines, *lines_of_group)
        if (cause := line.cause or _faulty_definition(line, file) or cause_of_group) is not None
    ]
    hidden = file.hidden_text([*own, *shared, *members, *(line for line, _ in faulty)])
    kept = {(kind, tracker.name) for kind, tracker in after.tracked}
    replacement = None if kept else _first(cause for line, cause in faulty if _is_in_tracker_list(line))
    for kind, tracker in before.tracked:
        if (kind, tracker.name) not in kept:
            named = _first(cause for line, cause in faulty if _names_tracker(line, tracker.name))
            if error := named or replacement or hidden:
                yield Removal(kind.value, f"{tracker.name} of {after.name}", error)
    for keyword in _flags(before):
        if not getattr(after, keyword) and (
            error := _first(row.cause for row in own if row.stands_for(keyword)) or hidden
        ):
            yield Removal(keyword, f"of {after.name}", error)


def _may_list_trackers(row: Row) -> bool:
    return row.may_be(*_TRACKER_LISTS)


def _is_in_tracker_list(line: Row) -> bool:
    return line.parent is not None and line.parent.stands_for(*_TRACKER_LISTS)


def _faulty_definition(line: Row, file: _File) -> ConfigProblem | None:
    return _first(row.cause for row in file.named(line.words[0], *_DEFINITIONS))


def _names_tracker(line: Row, name: str) -> bool:
    """A similar name counts only in a line that has an error itself. Otherwise it is that of another tracker."""
    return name in line.words or (line.removed_by is not None and _has_typo_of(line, name))


def _has_typo_of(line: Row, name: str) -> bool:
    return any(resembles(word, name) for word in (*line.words, "".join(line.words[:2])))


def _lost_authentication(before: VrrpInstance, after: VrrpInstance, file: _File) -> Iterator[Removal]:
    had, has = ([word for word in _AUTHENTICATION if getattr(instance, word)] for instance in (before, after))
    if not had or has:
        return
    own = file.children(file.named(after.name, "vrrp_instance"))
    blocks = [row for row in own if row.stands_for(*_AUTHENTICATION)]
    inside = file.children(row for row in own if row.may_be(*_AUTHENTICATION))
    settings = [row for row in inside if row.stands_for("auth_type", "auth_pass", "active_key")]
    if error := _first(row.cause for row in (*settings, *blocks)) or file.hidden_text([*own, *inside]):
        yield Removal("the authentication", f"of {after.name}", error)


# ---- virtual servers


def _lost_in_pool(before: VirtualServer, after: VirtualServer, file: _File) -> Iterator[Removal]:
    rows = file.children(file.pools.get(pool_arguments(after), ()))
    written = _WrittenServers(rows)
    hidden = file.hidden_text(rows) or written.undefined_address
    kept = dict(after.real_servers.places())
    pool = str(after.key.endpoint or after.key)
    for endpoint, server in before.real_servers.places():
        if endpoint not in kept:
            changes = file.failed_changes.get(str(endpoint), ())
            error = (
                _first(row.cause for row in written.at(endpoint, server))
                or written.typo_of(endpoint)
                or _first(row.cause for row in changes if " ".join(row.words).endswith(f" {after.key}"))
                or hidden
            )
            if error is not None:
                yield Removal("real server", f"{endpoint} of {pool}", error)
        elif lost := _checks(server) - (left := _checks(kept[endpoint])):
            inside = file.children(written.at(endpoint, server))
            for keyword in lost:
                if error := _faulty_check(inside, keyword, is_last=not left) or file.hidden_text(inside):
                    yield Removal(keyword, f"of {endpoint}", error)


def _checks(server: RealServer) -> Counter[str]:
    tracked = ("FILE_CHECK" if isinstance(check, FileCheck) else "BFD_CHECK" for check in server.tracked_checks)
    return Counter((*(BY_CLASS[type(checker)].keyword for checker in server.checkers), *tracked))


def _faulty_check(inside: Sequence[Row], keyword: str, *, is_last: bool) -> ConfigProblem | None:
    """`is_last`: the server has no check left."""
    checks = [row for row in inside if row.opens_block and row.may_be(*_CHECKS)]
    return _first(row.cause for row in checks if is_last or row.meant in (keyword, ""))


class _WrittenServers:
    """The lines of a virtual server that stand for real servers."""

    def __init__(self, rows: Iterable[Row]) -> None:
        self.undefined_address: ConfigProblem | None = None
        """The error of an address that is an undefined parameter. It may have been any server."""
        self._by_address: defaultdict[str, list[tuple[str, Row]]] = defaultdict(list)
        """With their ports."""
        self._typos: dict[str, ConfigProblem] = {}
        """The errors of the words that are no address, by their `_spellings`."""
        for row in rows:
            if row.meant in ("real_server", "") or (row.is_unknown and row.opens_block):
                self._add(row)

    def _add(self, row: Row) -> None:
        words = row.words[1:]
        if row.is_unknown:  # the keyword, or the space after it, may be missing
            words = [word.removeprefix("real_server") for word in row.words]
            words = list(dropwhile(lambda word: correct_address(word) is None, words))
        if not words:
            return
        word, port = with_port(words)
        host, _, suffix = word.rpartition(":")
        if not is_address(word) and suffix.isdigit() and is_address(host.strip("[]")):
            word, port = host, suffix
        if (address := correct_address(word)) is not None:
            self._by_address[str(parse_address(address))].append((port, row))
        elif (cause := row.cause) is None:
            return
        elif "$" in word:
            self.undefined_address = self.undefined_address or cause
        else:
            for spelling in _spellings(word) | {_plain("".join(words[:2]))}:
                self._typos.setdefault(spelling, cause)

    def at(self, endpoint: Endpoint, server: RealServer) -> list[Row]:
        """The lines with the address of this server, unless they have the port of another one."""
        found = self._by_address.get(str(endpoint.address), ())
        return [
            row for port, row in found if server.forwarding is not Forwarding.NAT or not _is_other(port, endpoint.port)
        ]

    def typo_of(self, endpoint: Endpoint) -> ConfigProblem | None:
        """The error of a word that differs from this address in one character."""
        if not self._typos:
            return None
        spellings = _spellings(str(endpoint.address)) | {_plain(f"{endpoint.address}{endpoint.port}")}
        return _first(map(self._typos.get, sorted(spellings)))


def _is_other(written: str, port: int) -> bool:
    """Whether the word is a valid port, but not this one."""
    return re.fullmatch("[0-9]{1,5}", written) is not None and int(written) <= 65535 and int(written) not in (0, port)


def _plain(word: str) -> str:
    """An address without what can be written in several ways, and without characters that only look right."""
    text = re.sub(r"[^\w.:]", "", unicodedata.normalize("NFKC", word).lower().translate(_LOOKALIKES))
    return ":".join(filter(None, (group.lstrip("0") for group in text.split(":"))))


def _spellings(word: str) -> set[str]:
    """Two words have one in common if a character was added, left out, replaced or moved."""
    text = _plain(word)[:64]
    return {text, *(text[:at] + text[at + 1 :] for at in range(len(text)))}
