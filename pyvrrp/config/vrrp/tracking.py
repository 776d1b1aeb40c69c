"""Reads the track_* blocks of instances and sync groups, and vrrp_script blocks."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Final

from pyvrrp.config.interfaces import InterfaceUse
from pyvrrp.config.language.arguments import INT_MAX, leading_integer, parse_integer
from pyvrrp.config.language.problems import Problems
from pyvrrp.config.language.statement import Statement
from pyvrrp.config.language.values import flag, integer, scalars
from pyvrrp.config.scripts import command_of
from pyvrrp.config.vrrp.tracked_blocks import is_reversed
from pyvrrp.data_classes import frozen
from pyvrrp.errors import ProblemClass, Severity
from pyvrrp.model.notify import Notify
from pyvrrp.model.scripts import Command, VrrpScript
from pyvrrp.model.tracked import (
    TRACKER_KINDS,
    BfdInstance,
    Tracked,
    Tracker,
    TrackFile,
    TrackProcess,
    TrackUnit,
)
from pyvrrp.time_units import SECOND

DEFINED_BY: Final[Mapping[str, str]] = {kind.value: found.defined_by for kind, found in TRACKER_KINDS.items()}
"""The keyword of the blocks that define the names in each track block."""
OLD: Final = {"vrrp_track_file": "track_file"}
"""Old names of those blocks."""
WEIGHT_MAX: Final = 253
"""Maximum weight in track_interface."""


@frozen
class Definition:
    """A block that defines something that instances can track."""

    position: int
    """Index of the block in the file. An instance can only track earlier definitions."""
    weight: int = 0
    reverse: bool = False
    usable: bool = True
    """False if the block is incomplete."""
    reserved: bool = False
    """Only real servers can use it."""


Definitions = Mapping[str, Mapping[str, Definition]]
"""All definitions by block and name."""


def definitions(
    root: Statement, made: Mapping[str, Sequence[VrrpScript | TrackFile | TrackProcess | TrackUnit | BfdInstance]]
) -> dict[str, dict[str, Definition]]:
    """All definitions in the file. Names are unique: the first block is used.

    `made` has the valid ones, by field of `Config`.
    """
    values = {
        (kind.defined_by, definition.name): definition
        for kind in TRACKER_KINDS.values()
        for definition in reversed(made.get(kind.definitions, ()))
    }
    found: dict[str, dict[str, Definition]] = {block: {} for block in DEFINED_BY.values()}
    for position, child in enumerate(root.children):
        block = OLD.get(child.word, child.word)
        if block not in found or len(child.words) < 2:
            continue
        tracked = values.get((block, child.words[1]))
        definition = Definition(position, usable=False)
        if tracked is not None:
            reserved = isinstance(tracked, BfdInstance) and not tracked.vrrp
            definition = Definition(position, tracked.weight, tracked.reverse, reserved=reserved)
        found[block].setdefault(child.words[1], definition)
    return found


def read_tracked(
    block: Statement, position: int, owner: str, defined: Definitions, problems: Problems
) -> tuple[Tracked, ...]:
    """Read the lines ``NAME [weight N [reverse|noreverse]]`` of a track block.

    `owner` is the name of the instance or sync group, and `position` the index of its block in the file.
    """
    kind, limit = DEFINED_BY[block.word], TRACKER_KINDS[Tracker(block.word)].weight_max
    tracked: dict[str, Tracked] = {}
    for line in block.children:
        name = line.word
        definition = defined[kind].get(name)
        if definition is None or definition.position >= position or definition.reserved:
            _report_undefined(line, kind, owner, defined[kind], problems)
        elif definition.usable and name not in tracked:
            found = _read_weight(line, (definition.weight, definition.reverse), limit, problems)
            if found is not None:
                tracked[name] = Tracked(name=name, weight=found[0], reverse=found[1])
    return tuple(tracked.values())


def _report_undefined(
    line: Statement, kind: str, owner: str, names: Mapping[str, Definition], problems: Problems
) -> None:
    name = line.word
    if name in names and names[name].reserved:
        message = f"{kind} {name} is only for real servers"
        suggestion: str | None = f"add `vrrp` to {kind} {name}"
    elif name in names:
        message = f"{kind} {name} is defined after {owner}"
        suggestion = f"move {kind} {name} before it"
    else:
        message = f"{kind} {name} does not exist"
        suggestion = problems.names.did_you_mean(name, names, f"define {kind} {name} before it")
    problems.error(line.line, message, f"{owner} does not track it", word=0, suggestion=suggestion, removes=name)


def read_tracked_interfaces(
    block: Statement, owner: str, own: str | None, problems: Problems, uses: list[InterfaceUse]
) -> tuple[Tracked, ...]:
    """Read the lines ``IFNAME [weight N [reverse]]`` of track_interface.

    `own` is the interface of the instance, which is always tracked.
    """
    tracked: dict[str, Tracked] = {}
    for line in block.children:
        name, options = line.word, line.words[1:]
        is_alone = options[:1] in ([], ["weight"]) and options[2:] in ([], ["reverse"], ["noreverse"])
        if name == own and not is_alone:
            _read_weight(line, (0, False), WEIGHT_MAX, problems)  # it reports a second interface on the line
        elif name == own:
            message = f"{name} is the interface of the instance, which is always tracked"
            severity, effect = Severity.NOTICE, "the line changes nothing"
            is_default = len(options) == 2 and options[0] == "weight" and parse_integer(options[1], 0, 0) == 0
            if options and not is_default:
                severity, effect = Severity.ERROR, f"the line is ignored: if {name} is down, {owner} is in FAULT"
            kind, suggestion = ProblemClass.GENERAL, "delete the line"
            problems.add(line.line, severity, message, effect, word=0, kind=kind, suggestion=suggestion, minor=True)
        elif name in tracked:
            problems.error(line.line, f"{name} is repeated", "the line is ignored", word=0, minor=True)
        else:
            uses.append(InterfaceUse(name, problems.source.span(line.line, 0), f"track_interface of {owner}"))
            found = _read_weight(line, (0, False), WEIGHT_MAX, problems)
            if found is not None:
                tracked[name] = Tracked(name=name, weight=found[0], reverse=found[1])
    return tuple(tracked.values())


def read_vrrp_scripts(root: Statement) -> dict[str, VrrpScript]:
    """The vrrp_script blocks with a command, by name. Names are unique: the first block is used."""
    scripts: dict[str, VrrpScript] = {}
    for block in root.children:
        if block.word != "vrrp_script" or len(block.words) < 2 or block.words[1] in scripts:
            continue
        values, name = scalars(block), block.words[1]
        command = next((child for child in reversed(block.children) if isinstance(child.value, Command)), None)
        if command is None:
            continue
        scripts[name] = VrrpScript(
            name=name,
            script=command_of(command, block),
            interval=integer(values, "interval", SECOND),
            timeout=integer(values, "timeout", 0),
            weight=integer(values, "weight", 0),
            reverse=is_reversed(block.children),
            rise=integer(values, "rise", 1),
            fall=integer(values, "fall", 1),
            init_fail=flag(values, "init_fail"),
        )
    return scripts


_ONE_NAME: Final = "write each name on its own line: `NAME` or `NAME weight N`"


def _read_weight(line: Statement, default: tuple[int, bool], limit: int, problems: Problems) -> tuple[int, bool] | None:
    """The weight of a line and whether it is reversed; None if the line is ignored, as in keepalived.

    `default`: without `weight`, or if its number is out of range. Without `noreverse`, a reversed default stays so.
    """
    options = line.words[1:]
    if not options:
        return default
    if options[0] != "weight" or len(options) == 1:
        message = "`weight` needs a number" if options[0] == "weight" else f"`{options[0]}` is not an option here"
        problems.error(line.line, message, "the line is ignored", word=1, suggestion=_ONE_NAME, removes=line.word)
        return None
    number = parse_integer(options[1], -WEIGHT_MAX - 1, WEIGHT_MAX + 1)
    if isinstance(number, str):
        digits = leading_integer(options[1], -INT_MAX, INT_MAX) or 0
        # Without a usable number, the option `reverse` does not count either: see `is_reversed`.
        instead = None
        if abs(digits) > WEIGHT_MAX + 1:
            instead = default
        elif not digits:
            instead = (0, False)
        used = digits if instead is None else instead[0]
        effect = f"{used} is used" if used else "a failure puts the instance into FAULT"
        problems.error(line.line, f"weight: {number}", effect, word=2, kind=ProblemClass.INVALID_NUMBER)
        if instead is not None:
            return instead
        number = used
    if abs(number) > limit:
        number = limit if number > 0 else -limit
        problems.error(line.line, f"a weight is at most {limit}", f"{number} is used", word=2)
    if len(options) > 2 and options[2] in ("reverse", "noreverse"):
        return number, options[2] == "reverse"
    if len(options) > 2:
        message = f"`{options[2]}` is not an option of weight"
        problems.error(line.line, message, "ignored", word=3, suggestion=_ONE_NAME)
    return number, default[1]


NOTIFY: Final = (
    "notify_master",
    "notify_backup",
    "notify_fault",
    "notify_stop",
    "notify_deleted",
    "notify_master_rx_lower_pri",
    "notify",
)


def read_notify(block: Statement) -> Notify | None:
    """Read the notify keywords. Returns None if there are none. If one is repeated, the first is used."""
    commands: dict[str, Command] = {}
    reports_deleted = False
    for child in block.children:
        reports_deleted |= child.word == "notify_deleted"
        if child.word in NOTIFY and isinstance(child.value, Command):
            commands.setdefault(child.word, child.value)
    return Notify(reports_deleted=reports_deleted, **commands) if commands or reports_deleted else None
