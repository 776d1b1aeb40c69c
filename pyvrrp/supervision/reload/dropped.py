"""Finds the VIPs, instances and virtual servers that a new error in the configuration would remove.

Like keepalived, the daemon ignores what it cannot read, so a typo can remove a VIP. But generated files can have errors
that do no harm, beside a removal on purpose. So an error counts only if it is where the file still describes the thing
that would be missing, or if it hides text.
"""

from __future__ import annotations

import re
from collections import Counter, defaultdict
from collections.abc import Iterator, Mapping
from contextlib import suppress
from difflib import get_close_matches
from ipaddress import ip_address
from typing import TYPE_CHECKING, Final, NamedTuple, TypeAlias

from pyvrrp.errors import ConfigProblem, ProblemClass, Severity
from pyvrrp.sentences import listing
from pyvrrp.supervision.configuration import format_problem

if TYPE_CHECKING:
    from pyvrrp.config.language.source import Source
    from pyvrrp.config.loaded import Loaded
    from pyvrrp.model.config import Config
    from pyvrrp.model.lvs import VirtualServer

Dropped: TypeAlias = Mapping[str, frozenset[str]]
"""The messages of the errors that have removed each virtual server."""

_VIP_LISTS: Final = ("virtual_ipaddress", "virtual_ipaddress_excluded")
_EMPTIED: Final = r".* has no real servers|`virtual_server_group .*` is empty"
"""A program that writes the file causes these errors on purpose, when the last server or address has gone."""


class Removal(NamedTuple):
    kind: str
    name: str
    """As in the metrics."""
    error: ConfigProblem


class _Row(NamedTuple):
    """A logical line of the file."""

    words: list[str]
    """With addresses in their normal form, and without prefix lengths."""
    parent: _Row | None
    errors: list[ConfigProblem]
    """Only the new ones."""
    opens_block: bool = False


_Block: TypeAlias = list[_Row]
"""A statement outside of blocks, and all lines in its block."""


def reload_refusal_for_removals(old: Loaded, new: Loaded) -> str | None:
    """Why a reload refuses `new`. None if no mistake in it removes anything."""
    found = [removal for removal in removals(old, new) if not _is_emptied(removal.error)]
    if not found:
        return None
    error = found[0].error
    names = listing([f"{kind} {name}" for kind, name, cause in found if cause is error], short=True)
    return f"a new error would remove {names}: {format_problem(error)}"


def dropped_after_reload(earlier: Dropped, old: Loaded, new: Loaded) -> Dropped:
    """Return what is missing because of errors after `new` has replaced `old`. `earlier` is the previous result."""
    errors = {problem.message for problem in new.problems}
    dropped = {name: causes & errors for name, causes in earlier.items() if causes & errors}
    return dropped | {name: frozenset({error.message}) for _, name, error in removals(old, new)}


def removals(old: Loaded, new: Loaded) -> list[Removal]:
    """What the running configuration has, and `new` lacks because of an error that the running one does not have."""
    errors = _new_errors(old, new)
    if new.source is None or not errors:
        return []
    present = {instance.name for instance in new.config.vrrp_instances}
    instances = [instance.name for instance in old.config.vrrp_instances if instance.name not in present]
    vips = _lost_vips(old.config, new.config)
    pools = _lost_pools(old.config, new.config)
    if not (instances or vips or pools):
        return []
    text = _Text(new.source, errors)
    used = Counter(map(_arguments, new.config.virtual_servers))
    causes = [
        *(("instance", name, text.cause_for_instance(name)) for name in instances),
        *(("VIP", vip, text.cause_for_vip(vip, instance)) for vip, instance in vips.items()),
        *(("virtual server", str(pool.key.endpoint or pool.key), text.cause_for_pool(pool, used)) for pool in pools),
    ]
    return [Removal(kind, name, error) for kind, name, cause in causes if (error := _choose(cause, text.hiding_error))]


def _choose(*errors: ConfigProblem | None) -> ConfigProblem | None:
    """The first of these errors. A mistake comes before an empty block, because it may have emptied that block."""
    return min(filter(None, errors), key=_is_emptied, default=None)


def _is_emptied(error: ConfigProblem) -> bool:
    return re.fullmatch(_EMPTIED, error.message) is not None


def _new_errors(old: Loaded, new: Loaded) -> list[ConfigProblem]:
    """An edit above an old error changes its line numbers. If an error is repeated, all its places count as new."""

    def errors(loaded: Loaded) -> list[ConfigProblem]:
        return [problem for problem in loaded.problems if problem.severity is Severity.ERROR]

    def key(problem: ConfigProblem) -> tuple[str, str]:
        return re.sub(r"\bline \d+", "line", problem.message), problem.span.text.strip()

    added = Counter(map(key, errors(new))) - Counter(map(key, errors(old)))
    return [problem for problem in errors(new) if key(problem) in added]


def _lost_vips(old: Config, new: Config) -> dict[str, str]:
    """Each VIP with the name of its instance."""
    present = {vip.address for instance in new.vrrp_instances for vip in instance.addresses}
    vips = ((vip.address, instance.name) for instance in old.vrrp_instances for vip in instance.addresses)
    return {str(address): name for address, name in vips if address not in present}


def _lost_pools(old: Config, new: Config) -> list[VirtualServer]:
    """Those that lose a service. With a group, a virtual server has several."""
    present = {service for pool in new.virtual_servers for service in pool.services()}
    return [pool for pool in old.virtual_servers if not present.issuperset(pool.services())]


def _arguments(pool: VirtualServer) -> tuple[str, ...]:
    """The words after `virtual_server`. Pools for TCP and UDP can have the same."""
    key = pool.key
    if key.group is not None:
        return "group", key.group
    if key.endpoint is None:
        return "fwmark", str(key.fwmark)
    return str(key.endpoint.address), str(key.endpoint.port)


class _Text:
    """The blocks of a file that have new errors, by the things that they describe."""

    def __init__(self, source: Source, errors: list[ConfigProblem]) -> None:
        self.hiding_error: ConfigProblem | None = None
        """An error because of which text is missing, so that it may have removed anything."""
        self._instances: dict[str, ConfigProblem] = {}
        self._vips: dict[str, ConfigProblem] = {}
        self._vip_lists: dict[str, ConfigProblem] = {}
        """By instance: an error in a line that may have been any of its VIPs."""
        self._pools: dict[tuple[str, ...], ConfigProblem] = {}
        self._pool_blocks: Counter[tuple[str, ...]] = Counter()
        """How many blocks have these arguments, with or without errors."""
        self._protocols: dict[tuple[str, ...], ConfigProblem] = {}
        """The errors with which a block becomes a virtual server for another protocol."""
        self._servers: dict[tuple[str, ...], ConfigProblem] = {}
        """The real servers in blocks whose first line is mistyped."""
        self._groups: dict[str, ConfigProblem] = {}
        by_place: defaultdict[tuple[str, int], list[ConfigProblem]] = defaultdict(list)
        for error in errors:
            by_place[error.span.file, error.span.line].append(error)
        shown: set[int] = set()
        for block in _blocks(source, by_place):
            shown.update(id(error) for row in block for error in row.errors)
            self._add(block)
        for error in errors:
            is_command = error.span.text.lstrip().startswith(("$", "~")) and id(error) not in shown
            if is_command or _is_mistyped_include(error):
                self.hiding_error = self.hiding_error or error

    def _add(self, block: _Block) -> None:
        errors = [error for row in block for error in row.errors]
        first = next(iter(errors), None)
        if empty := next(filter(_is_emptied, errors), None):
            first = next((row.errors[0] for row in block[1:] if row.errors and _may_be_server(row)), empty)
        head = block[0]
        if _is_undefined_parameter(head):
            self.hiding_error = self.hiding_error or head.errors[0]
        for row in block:
            is_pool = _may_be(row, "virtual_server")
            if is_pool:
                self._pool_blocks[_with_port(row.words[1:])] += 1
            if first is None:
                continue
            if is_pool:
                arguments = _with_port(row.words[1:])
                self._pools[arguments] = _choose(self._pools.get(arguments), first) or first
            if head.words[0] == "virtual_server" and (wrong := [e for e in row.errors if "protocol" in e.message]):
                self._protocols.setdefault(_with_port(head.words[1:]), wrong[0])
            if _may_be(row, "vrrp_instance") and row.words[1:]:
                self._instances.setdefault(row.words[1], first)
            if row.parent is not None and row.words[0] == "real_server" and _is_mistyped(row.parent):
                self._servers.setdefault(_with_port(row.words[1:]), first)
            if head.words[0] == "virtual_server_group" and head.words[1:] and row.errors:
                self._groups.setdefault(head.words[1], row.errors[0])
            if not head.words[0].startswith(("virtual_server", "static_")):
                self._add_vips(row, first)

    def _add_vips(self, row: _Row, first: ConfigProblem) -> None:
        parent = row.parent
        is_listed = parent is not None and _may_be(parent, *_VIP_LISTS)
        if row.errors and (is_listed or _may_be(row, *_VIP_LISTS)):
            for word in row.words:
                self._vips.setdefault(word, row.errors[0])
        if parent is not None and parent.words[0] == "vrrp_instance" and _is_undefined_parameter(row):
            self._vip_lists.setdefault(parent.words[-1], row.errors[0])
        if parent is None or not is_listed:
            return
        self._vips.setdefault(row.words[0], next(iter(parent.errors), first))
        if row.errors and parent.parent is not None and not _is_address(row.words[0]):
            self._vip_lists.setdefault(parent.parent.words[-1], row.errors[0])

    def cause_for_instance(self, name: str) -> ConfigProblem | None:
        return self._instances.get(name)

    def cause_for_vip(self, vip: str, instance: str) -> ConfigProblem | None:
        return self._vips.get(vip) or self._vip_lists.get(instance)

    def cause_for_pool(self, pool: VirtualServer, used: Counter[tuple[str, ...]]) -> ConfigProblem | None:
        """`used`: how many virtual servers the new configuration has, by their arguments."""
        arguments, in_group = _arguments(pool), self._groups.get(pool.key.group or "")
        if in_group is not None and _is_emptied(in_group):
            return in_group
        if self._pool_blocks[arguments] > used[arguments] and arguments in self._pools:
            return self._pools[arguments]
        if arguments in self._protocols:
            return self._protocols[arguments]
        if in_group is not None:
            return in_group
        servers = ((str(place.address), str(place.port)) for place, _ in pool.real_servers.places())
        return next((self._servers[server] for server in servers if server in self._servers), None)


def _blocks(source: Source, errors: Mapping[tuple[str, int], list[ConfigProblem]]) -> Iterator[_Block]:
    """Split the text by its braces. The parser's tree would lack the ignored lines."""
    block: _Block = []
    open_rows: list[_Row] = []
    for line in source.lines:
        if line.text == "{":
            block[-1:] = [row._replace(opens_block=True) for row in block[-1:]]
            open_rows += block[-1:]
        elif line.text == "}":
            del open_rows[-1:]
        elif words := line.text.replace('"', " ").split():
            if block and not open_rows:
                yield block
                block = []
            found = errors.get((source.places[line.place].file, line.number), [])
            block.append(_Row([_normal(word) for word in words], open_rows[-1] if open_rows else None, found))
    if block:
        yield block


def _may_be(row: _Row, *keywords: str) -> bool:
    """Whether the line has one of these keywords, or a word that the parser does not know in this place."""
    return row.words[0] in keywords or any(map(_is_unknown_keyword, row.errors))


def _may_be_server(row: _Row) -> bool:
    """A setting that the parser does not know is no real server. Generated files can have one in each pool."""
    if row.opens_block:
        return _may_be(row, "real_server")
    return _is_undefined_parameter(row) or _resembles(row.words[0], "real_server")


def _is_undefined_parameter(row: _Row) -> bool:
    """Such a line may stand for any text. A mistyped definition does not."""
    return bool(row.errors) and row.words[0].startswith("$") and "=" not in row.words[0]


def _is_unknown_keyword(error: ConfigProblem) -> bool:
    return error.kind is ProblemClass.UNKNOWN_KEYWORD


def _is_mistyped_include(error: ConfigProblem) -> bool:
    return _is_unknown_keyword(error) and _resembles("".join(error.span.text.split()[:1]), "include")


def _resembles(word: str, keyword: str) -> bool:
    return bool(get_close_matches(word.lower(), [keyword], cutoff=0.75))


def _is_mistyped(pool: _Row) -> bool:
    """Whether the first line of this virtual server has an error in its own words, and not a missing setting."""
    return any(_is_unknown_keyword(error) or error.effect.endswith("is ignored") for error in pool.errors)


def _with_port(words: list[str]) -> tuple[str, ...]:
    """The first two words. An address without a port has port 0."""
    return (*words, "0")[:2]


def _normal(word: str) -> str:
    address = word.partition("/")[0]
    if ":" in address:
        with suppress(ValueError):
            return str(ip_address(address))
    return address or word


def _is_address(word: str) -> bool:
    try:
        ip_address(word)
    except ValueError:
        return False
    return True
