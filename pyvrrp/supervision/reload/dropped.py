"""Finds what a new error in the configuration would remove.

Like keepalived, the daemon ignores what it cannot read, so a typo can remove a VIP. But generated files can have errors
that do no harm, beside a removal on purpose. So an error counts only if it is where the file still describes the thing
that would be missing, or if it hides text. This module knows VIPs, instances and virtual servers, and `lost_parts`
what is inside of them.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from typing import TYPE_CHECKING, Final, TypeAlias

from pyvrrp.errors import ConfigProblem, Severity
from pyvrrp.sentences import listing
from pyvrrp.supervision.configuration import format_problem
from pyvrrp.supervision.reload.lost_parts import Removal, lost_parts
from pyvrrp.supervision.reload.outline import Outline, Row, is_address, pool_arguments, resembles, with_port

if TYPE_CHECKING:
    from pyvrrp.config.loaded import Loaded
    from pyvrrp.model.config import Config
    from pyvrrp.model.lvs import VirtualServer

Dropped: TypeAlias = Mapping[str, frozenset[str]]
"""The messages of the errors that have removed each virtual server."""

_POOL: Final = "virtual server"
_VIP_LISTS: Final = ("virtual_ipaddress", "virtual_ipaddress_excluded")
_NO_ADDRESS: Final = r"(?i)[0-9]+|none|null|<nil>|<no"
"""What templates write after `real_server` for a server that has no address yet: at once its port, or such a word."""


def reload_refusal_for_removals(old: Loaded, new: Loaded) -> str | None:
    """Why a reload refuses `new`. None if no mistake in it removes anything."""
    found = [removal for removal in removals(old, new) if not removal.error.is_about_empty_block]
    if not found:
        return None
    error = found[0].error
    names = listing([f"{kind} {name}" for kind, name, cause in found if cause is error], short=True)
    return f"a new error would remove {names}: {format_problem(error)}"


def dropped_after_reload(earlier: Dropped, old: Loaded, new: Loaded) -> Dropped:
    """Return what is missing because of errors after `new` has replaced `old`. `earlier` is the previous result."""
    errors = {problem.message for problem in new.problems}
    dropped = {name: causes & errors for name, causes in earlier.items() if causes & errors}
    pools = (removal for removal in removals(old, new) if removal.kind == _POOL)
    return dropped | {name: frozenset({error.message}) for _, name, error in pools}


def removals(old: Loaded, new: Loaded) -> list[Removal]:
    """What the running configuration has, and `new` lacks because of an error that the running one does not have."""
    errors = _new_errors(old, new)
    if new.source is None or not errors:
        return []
    outline = Outline.of(new.source, errors)
    return [*_lost_blocks(old.config, new.config, outline), *lost_parts(old.config, new.config, outline)]


def _lost_blocks(old: Config, new: Config, outline: Outline) -> list[Removal]:
    present = {instance.name for instance in new.vrrp_instances}
    instances = [instance.name for instance in old.vrrp_instances if instance.name not in present]
    vips = _lost_vips(old, new)
    pools = _lost_pools(old, new)
    if not (instances or vips or pools):
        return []
    text = _Text(outline)
    used = Counter(map(pool_arguments, new.virtual_servers))
    causes = [
        *(("instance", name, text.cause_for_instance(name)) for name in instances),
        *(("VIP", vip, text.cause_for_vip(vip, instance)) for vip, instance in vips.items()),
        *((_POOL, str(pool.key.endpoint or pool.key), text.cause_for_pool(pool, used)) for pool in pools),
    ]
    return [Removal(kind, name, error) for kind, name, cause in causes if (error := _choose(cause, text.hiding_error))]


def _choose(*errors: ConfigProblem | None) -> ConfigProblem | None:
    """The first of these errors. A mistake comes before an empty block, because it may have emptied that block."""
    return min(filter(None, errors), key=lambda error: error.is_about_empty_block, default=None)


def _new_errors(old: Loaded, new: Loaded) -> list[ConfigProblem]:
    """If nothing tells the places of a repeated error apart, all of them count as new."""
    before, after = (
        [problem for problem in loaded.problems if problem.severity is Severity.ERROR] for loaded in (old, new)
    )

    def exact(error: ConfigProblem) -> tuple[str, str]:
        return error.message, error.span.text.strip()

    def without_numbers(error: ConfigProblem) -> tuple[str, str]:
        """A message can name another line, which an edit above it moves."""
        return re.sub(r"[0-9]+", "", error.message), error.span.text.strip()

    found: Iterable[ConfigProblem] = after
    for key in (exact, without_numbers):
        added = Counter(map(key, after)) - Counter(map(key, before))
        found = [error for error in found if key(error) in added]
    return list(found)


def _lost_vips(old: Config, new: Config) -> dict[str, str]:
    """Each VIP with the name of its instance."""
    present = {vip.address for instance in new.vrrp_instances for vip in instance.addresses}
    vips = ((vip.address, instance.name) for instance in old.vrrp_instances for vip in instance.addresses)
    return {str(address): name for address, name in vips if address not in present}


def _lost_pools(old: Config, new: Config) -> list[VirtualServer]:
    """Those that lose a service. With a group, a virtual server has several."""
    present = {service for pool in new.virtual_servers for service in pool.services()}
    return [pool for pool in old.virtual_servers if not present.issuperset(pool.services())]


class _Text:
    """The blocks of a file that have new errors, by the things that they describe."""

    def __init__(self, outline: Outline) -> None:
        self.hiding_error = outline.failed_command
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
        for block in outline.blocks:
            self._add(block)

    def _add(self, block: Sequence[Row]) -> None:
        errors = [error for row in block for error in row.errors]
        first = next(iter(errors), None)
        if empty := next((error for error in errors if error.is_about_empty_block), None):
            first = next((row.errors[0] for row in block[1:] if row.errors and _may_be_server(row)), empty)
        head = block[0]
        for row in block:
            if row.hides_text and (row is head or not row.is_undefined_parameter):
                self.hiding_error = self.hiding_error or row.errors[0]
            is_pool = row.may_be("virtual_server")
            if is_pool:
                self._pool_blocks[with_port(row.words[1:])] += 1
            if first is None:
                continue
            if is_pool:
                arguments = with_port(row.words[1:])
                self._pools[arguments] = _choose(self._pools.get(arguments), first) or first
            if head.words[0] == "virtual_server" and (wrong := [e for e in row.errors if e.removes == "protocol"]):
                self._protocols.setdefault(with_port(head.words[1:]), wrong[0])
            if row.may_be("vrrp_instance") and row.words[1:]:
                self._instances.setdefault(row.words[1], first)
            if row.parent is not None and row.words[0] == "real_server" and row.parent.removed_by:
                self._servers.setdefault(with_port(row.words[1:]), first)
            if head.words[0] == "virtual_server_group" and head.words[1:] and row.errors:
                self._groups.setdefault(head.words[1], row.errors[0])
            if not head.words[0].startswith(("virtual_server", "static_")):
                self._add_vips(row, first)

    def _add_vips(self, row: Row, first: ConfigProblem) -> None:
        parent = row.parent
        is_listed = parent is not None and parent.may_be(*_VIP_LISTS)
        if row.errors and (is_listed or row.may_be(*_VIP_LISTS)):
            for word in row.words:
                self._vips.setdefault(word, row.errors[0])
        if parent is not None and parent.words[0] == "vrrp_instance" and row.is_undefined_parameter:
            self._vip_lists.setdefault(parent.words[-1], row.errors[0])
        if parent is None or not is_listed:
            return
        self._vips.setdefault(row.words[0], next(iter(parent.errors), first))
        if row.errors and parent.parent is not None and not is_address(row.words[0]):
            self._vip_lists.setdefault(parent.parent.words[-1], row.errors[0])

    def cause_for_instance(self, name: str) -> ConfigProblem | None:
        return self._instances.get(name)

    def cause_for_vip(self, vip: str, instance: str) -> ConfigProblem | None:
        return self._vips.get(vip) or self._vip_lists.get(instance)

    def cause_for_pool(self, pool: VirtualServer, used: Counter[tuple[str, ...]]) -> ConfigProblem | None:
        """`used`: how many virtual servers the new configuration has, by their arguments."""
        arguments, in_group = pool_arguments(pool), self._groups.get(pool.key.group or "")
        if in_group is not None and in_group.is_about_empty_block:
            return in_group
        if self._pool_blocks[arguments] > used[arguments] and arguments in self._pools:
            return self._pools[arguments]
        if arguments in self._protocols:
            return self._protocols[arguments]
        if in_group is not None:
            return in_group
        servers = ((str(place.address), str(place.port)) for place, _ in pool.real_servers.places())
        return next((self._servers[server] for server in servers if server in self._servers), None)


def _may_be_server(row: Row) -> bool:
    """A setting that the parser does not know is no real server. Generated files can have one in each pool."""
    if row.words[0] == "real_server" and re.fullmatch(_NO_ADDRESS, "".join(row.words[1:2])):
        return False
    if row.opens_block:
        return row.may_be("real_server")
    return row.is_undefined_parameter or resembles(row.words[0], "real_server")
