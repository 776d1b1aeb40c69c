"""Compares two configurations for `pyvrrp reload`: which blocks are added, removed and changed."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Callable, Hashable, Iterable, Iterator
from dataclasses import MISSING, fields, is_dataclass, replace
from enum import Enum
from typing import Any, Final, TypeAlias, TypeVar

from pyvrrp.config.effective_values import FIELDS
from pyvrrp.config.secret_fields import secret_fields
from pyvrrp.core.lvs.check_schedule import identity
from pyvrrp.core.vrrp.index import instances_by_key
from pyvrrp.model.addresses import VirtualAddress
from pyvrrp.model.checkers import BY_CLASS, BfdCheck, Checker, FileCheck, MiscCheck, TrackedCheckConfig
from pyvrrp.model.config import Config
from pyvrrp.model.lvs import ServiceKey, VirtualServer
from pyvrrp.model.real_server import Forwarding, RealServer
from pyvrrp.model.scripts import Command, ScriptRules
from pyvrrp.model.tracked import TRACKER_KINDS, Tracked, Tracker
from pyvrrp.model.vrrp import VrrpInstance
from pyvrrp.reload_plan.plan import SAFE_ORDER, Change, How, Kept, Setting, check_name
from pyvrrp.reload_plan.risks import RiskFinder
from pyvrrp.site.down_timer import DownTimer
from pyvrrp.time_units import format_seconds
from pyvrrp.url_passwords import hide_query, hide_url_passwords

_KEYWORDS: Final = {
    **{field: keyword for keyword, field in FIELDS.items()},
    "authentication.type": "auth_type",
    "ipvs.lvs_timeouts.tcp": "lvs_timeouts tcp",
    "ipvs.lvs_timeouts.tcpfin": "lvs_timeouts tcpfin",
    "ipvs.lvs_timeouts.udp": "lvs_timeouts udp",
    "connect.timeout": "connect_timeout",
    "vmac": "use_vmac",
    "vmac.name": "use_vmac",
    "forwarding": "lvs_method",
}
"""The keywords of fields that are not named after them."""
_BLOCKS: Final = {
    "vrrp_sync_groups": "vrrp_sync_group",
    "virtual_server_groups": "virtual_server_group",
    **{kind.definitions: kind.defined_by for kind in TRACKER_KINDS.values()},
    "garp_groups": "garp_group",
    "track_groups": "track_group",
    "interface_up_down_delays": "interface_up_down_delays",
    "linkbeat_interfaces": "linkbeat_interfaces",
    "static_ipaddress": "static_ipaddress",
    "static_routes": "static_routes",
    "static_rules": "static_rules",
}
"""The other fields of a `Config`, and the keywords of what is in them."""
_ELSEWHERE: Final[dict[type, frozenset[str]]] = {
    VrrpInstance: frozenset(
        {"virtual_ipaddress", "virtual_ipaddress_excluded", "virtual_routes", "virtual_rules"}
        | {"static_devices", "address_vmacs"}
    ),
    VirtualServer: frozenset({"key", "group", "real_servers", "vrrp_dev"}),
    RealServer: frozenset({"endpoint", "checkers", "tracked_checks", "zeroed_by_command"}),
}
"""Fields whose content is compared as blocks of its own, or follows from other keywords."""
_DROPPED_ANSWERS: Final = "if a director is still the gateway of the real servers, it drops their answers"
"""Only with IPv4."""
_WRONG_NEXT_HOP: Final = 'while connections with NAT are open, new clients can get "No route to host"'
"""IPVS keeps one route for each server. If a packet with NAT looks it up, DR then asks ARP for the VIP."""
_PREPARE_ROUTES: Final = SAFE_ORDER + "first add the routes in docs/add-a-service.md"

T = TypeVar("T")
_Check: TypeAlias = Checker | TrackedCheckConfig


def compare(old: Config, new: Config) -> tuple[tuple[Change, ...], tuple[Kept, ...]]:
    """The changes from `old` to `new`, each block before those in it, and the numbers of blocks that stay."""
    kept: Counter[str] = Counter()
    changes = [*_instances(old, new, kept), *_virtual_servers(old, new, kept)]
    for field, keyword in _BLOCKS.items():
        changes += _simple_blocks(keyword, getattr(old, field), getattr(new, field), kept)
    if settings := tuple(_settings(old.global_defs, new.global_defs)):
        changes.append(Change(what="global_defs", name="", how=How.CHANGED, settings=settings))
    return tuple(changes), tuple(Kept(what=what, number=number) for what, number in kept.items())


def find_untested(old: Config, new: Config, changes: Iterable[Change]) -> tuple[str, ...]:
    """The names of the trackers and health checks that `new` adds or changes."""
    known = set(_trackers(old))
    names = [name for name, *definition in _trackers(new) if (name, *definition) not in known]
    for change in changes:
        if len(change.within) == 2 and change.how is not How.REMOVED:  # only checks are in two blocks
            virtual_server, real_server = change.within
            names.append(check_name(change.what, real_server, virtual_server))
    names += _checks_with_another_user(old.global_defs.scripts, new)
    return tuple(dict.fromkeys(names))


def _checks_with_another_user(old_rules: ScriptRules | None, new: Config) -> Iterator[str]:
    """The names of the MISC_CHECKs that global_defs changes, although their own blocks may be the same."""
    rules = new.global_defs.scripts
    if rules == old_rules:
        return
    for virtual in new.virtual_servers:
        for server in virtual.real_servers:
            commands = (check.command for check in server.checkers if isinstance(check, MiscCheck))
            if any(command.effective(rules) != command.effective(old_rules) for command in commands):
                yield check_name("MISC_CHECK", str(server.endpoint), _service_name(virtual.key))


def _trackers(config: Config) -> Iterator[tuple[str, str, Tracked, Hashable]]:
    """For each tracker of each instance: its name, the instance, the line that tracks it, and its block."""
    blocks = {
        (kind, block.name): block
        for kind, about in TRACKER_KINDS.items()
        for block in getattr(config, about.definitions)
    }
    rules = config.global_defs.scripts
    for script in config.vrrp_scripts:
        blocks[Tracker.SCRIPT, script.name] = replace(script, script=script.script.effective(rules))
    for instance in config.vrrp_instances:
        for kind, track in instance.tracked:
            yield f"{kind.value} {track.name}", instance.name, track, blocks.get((kind, track.name))


def _pairs(old: Iterable[T], new: Iterable[T], key: Callable[[T], Hashable]) -> Iterator[tuple[T | None, T | None]]:
    """Pairs of an old and a new value with the same key, in the order of `new`. Other old values come last."""
    before: defaultdict[Hashable, list[T]] = defaultdict(list)
    for entry in old:
        before[key(entry)].append(entry)
    for entry in new:
        same = before[key(entry)]
        yield (same.pop(0) if same else None), entry
    for rest in before.values():
        yield from ((entry, None) for entry in rest)


def _block(
    what: str,
    name: str,
    old: object,
    new: object,
    kept: Counter[str],
    *,
    within: tuple[str, ...] = (),
    inner: Iterable[Change] = (),
    restarts: bool = False,
    counted_as: str | None = None,
) -> list[Change]:
    """The change of one block and those of the blocks in it. None for `old` or `new`: the block is not there."""
    inner = list(inner)
    settings: tuple[Setting, ...] = ()
    if old is None:
        how = How.ADDED
    elif new is None:
        how = How.REMOVED
    else:
        how = How.CHANGED
        settings = tuple(_settings(old, new)) if old != new else ()
        if not (settings or inner or restarts):
            kept[counted_as or what] += 1
            return []
    return [Change(what=what, name=name, within=within, how=how, settings=settings, restarts=restarts), *inner]


def _simple_blocks(
    what: str,
    old: Iterable[Any],
    new: Iterable[Any],
    kept: Counter[str],
    within: tuple[str, ...] = (),
    counted_as: str | None = None,
) -> Iterator[Change]:
    """Compare blocks or lines that have no blocks in them."""
    for before, after in _pairs(old, new, _name):
        name = _name(after if before is None else before)
        yield from _block(what, name, before, after, kept, within=within, counted_as=counted_as)


def _instances(old: Config, new: Config, kept: Counter[str]) -> Iterator[Change]:
    risks = RiskFinder(old, new)
    for before, after, restarts in _instance_pairs(old, new):
        name = (after if before is None else before).name  # type: ignore[union-attr]
        inner: list[Change] = []
        for keyword, counted_as in (
            ("virtual_ipaddress", "address"),
            ("virtual_ipaddress_excluded", "address"),
            ("virtual_routes", "route"),
            ("virtual_rules", "rule"),
        ):
            lines, new_lines = getattr(before, keyword, ()), getattr(after, keyword, ())
            inner += _simple_blocks(keyword, lines, new_lines, kept, (name,), counted_as)
        changes = _block("vrrp_instance", name, before, after, kept, inner=inner, restarts=restarts)
        if changes and after is not None:
            changes[0] = replace(
                changes[0],
                risks=risks.find(before, after),
                old_timer=None if before is None else DownTimer.of(before),
                new_timer=DownTimer.of(after),
            )
        yield from changes


def _instance_pairs(old: Config, new: Config) -> Iterator[tuple[VrrpInstance | None, VrrpInstance | None, bool]]:
    """Pairs of instances as the router finds them, and then those of the same name. True for these: they restart."""
    before = instances_by_key(old)
    after = instances_by_key(new, before)
    ended = {instance.name: instance for key, instance in before.items() if key not in after}
    for key, instance in after.items():
        former = before.get(key) or ended.pop(instance.name, None)
        yield former, instance, former is not None and key not in before
    yield from ((instance, None, False) for instance in ended.values())


def _virtual_servers(old: Config, new: Config, kept: Counter[str]) -> Iterator[Change]:
    for before, after in _pairs(old.virtual_servers, new.virtual_servers, lambda virtual: virtual.key):
        name = _service_name((after if before is None else before).key)  # type: ignore[union-attr]
        servers, new_servers = getattr(before, "real_servers", ()), getattr(after, "real_servers", ())
        inner = [
            change
            for pair in _pairs(servers, new_servers, lambda server: server.endpoint)
            for change in _real_server(name, *pair, kept)
        ]
        changes = _block("virtual_server", name, before, after, kept, inner=inner)
        if changes and (warnings := list(_warnings_of_leaving_nat(servers, new_servers))):
            lines = (*warnings, _PREPARE_ROUTES)
            changes[0] = replace(changes[0], effect="; ".join(lines), effect_lines=lines)
        yield from changes


def _warnings_of_leaving_nat(old: Iterable[RealServer], new: Iterable[RealServer]) -> Iterator[str]:
    """What can go wrong for the machines that change from NAT to DR or TUN."""
    with_nat = {server.endpoint.address for server in old if server.forwarding is Forwarding.NAT}
    without_nat = (server for server in new if server.forwarding is not Forwarding.NAT)
    moved = [server for server in without_nat if server.endpoint.address in with_nat]
    if any(server.endpoint.address.version == 4 for server in moved):
        yield _DROPPED_ANSWERS
    if any(server.forwarding is Forwarding.DR for server in moved):
        yield _WRONG_NEXT_HOP


def _service_name(key: ServiceKey) -> str:
    """The name in `pyvrrp show`."""
    address = str(key if key.endpoint is None else key.endpoint)
    return address if key.protocol is None else f"{key.protocol.name} {address}"


def _real_server(virtual: str, old: RealServer | None, new: RealServer | None, kept: Counter[str]) -> list[Change]:
    name = str((new if old is None else old).endpoint)  # type: ignore[union-attr]
    checks, new_checks = ((*server.checkers, *server.tracked_checks) if server else () for server in (old, new))
    inner: list[Change] = []
    for before, after in _check_pairs(checks, new_checks):
        what, target = _check_name(after if before is None else before)  # type: ignore[arg-type]
        inner += _block(what, target, before, after, kept, within=(virtual, name), counted_as="check")
    return _block("real_server", name, old, new, kept, within=(virtual,), inner=inner)


def _check_pairs(old: Iterable[_Check], new: Iterable[_Check]) -> Iterator[tuple[_Check | None, _Check | None]]:
    """Pairs of the same check, and then of an edited one: it has the same keyword and target."""
    pairs = list(_pairs(old, new, _check_identity))
    yield from ((before, after) for before, after in pairs if before is not None and after is not None)
    removed = [before for before, after in pairs if before is not None and after is None]
    added = [after for before, after in pairs if before is None and after is not None]
    yield from _pairs(removed, added, _check_name)


def _check_identity(check: _Check) -> Hashable:
    return _check_name(check) if isinstance(check, (FileCheck, BfdCheck)) else identity(check)


def _check_name(check: _Check) -> tuple[str, str]:
    """Its keyword, and what it checks."""
    if isinstance(check, FileCheck):
        return "FILE_CHECK", check.track_file
    if isinstance(check, BfdCheck):
        return "BFD_CHECK", check.name
    return BY_CLASS[type(check)].keyword, str(check.command if isinstance(check, MiscCheck) else check.connect.target)


def _name(entry: Any) -> str:
    """The name of a line or a block, without the options that can change."""
    if isinstance(entry, VirtualAddress):
        return f"{entry.interface} dev {entry.dev}"
    name = getattr(entry, "name", None) or getattr(entry, "interface", None) or getattr(entry, "text", None)
    return name if isinstance(name, str) else _text(entry)


# Settings


def _settings(old: Any, new: Any, path: str = "") -> Iterator[Setting]:
    """The fields that differ. Of groups of fields, those in them."""
    elsewhere = _ELSEWHERE.get(type(old), frozenset())
    for field in fields(old):
        before, after = getattr(old, field.name), getattr(new, field.name)
        if before == after or field.name in elsewhere or not field.compare:
            continue
        place = f"{path}{field.name}"
        first, second = _filled(before, after), _filled(after, before)
        if _is_group(first) and type(first) is type(second):
            yield from _settings(first, second, f"{place}.")
            continue
        is_secret = field.name in secret_fields(old)
        texts = [None if value is None or is_secret else _text_of(field, value) for value in (before, after)]
        if texts[0] == texts[1]:  # they differ in a key, a password or the arguments of a script
            texts = [None, None]
        yield Setting(keyword=_KEYWORDS.get(place, field.name), old=texts[0], new=texts[1])


def _filled(value: Any, other: Any) -> Any:
    """For a group that is not configured, its defaults, if it has some for all fields."""
    if value is not None or not _is_group(other):
        return value
    if any(field.default is MISSING and field.default_factory is MISSING for field in fields(other)):
        return None
    return type(other)()


def _is_group(value: Any) -> bool:
    """Whether it is a group of keywords, and not a value with a text of its own."""
    return is_dataclass(value) and type(value).__str__ is object.__str__ and not hasattr(value, "text")


def _text_of(field: Any, value: Any) -> str:
    if field.name == "mac" and isinstance(value, bytes):
        return value.hex(":")
    if field.name == "path" and isinstance(value, str):
        return hide_query(value)
    if field.name == "process":
        return str(Command(value))
    return _text(value, str(field.type))


def _text(value: Any, type_name: str = "") -> str:
    """The value as in the configuration, without keys and passwords."""
    if value is None:
        return "none"
    if isinstance(value, bool):
        return "on" if value else "off"
    if isinstance(value, Enum):
        return value.name
    if isinstance(value, int) and "Micros" in type_name:
        return format_seconds(value)
    if isinstance(value, tuple):
        return ", ".join(map(_text, value)) or "none"
    if isinstance(value, bytes):
        return f"({len(value)} bytes)"
    if not _is_group(value):
        return hide_url_passwords(str(getattr(value, "text", value)))
    words = []
    for field in fields(value):
        part = getattr(value, field.name)
        if part != field.default and part is not None and field.name not in secret_fields(value):
            words.append(f"{'' if field.name == 'name' else f'{field.name} '}{_text_of(field, part)}")
    return " ".join(words)
