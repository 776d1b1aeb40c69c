"""Reads blocks that define what instances track: files, processes and units."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from dataclasses import replace
from typing import Any, Final

from pyvrrp.config.language.arguments import PUNCTUATION, parse_integer
from pyvrrp.config.language.misspellings import nearest
from pyvrrp.config.language.problems import Problems
from pyvrrp.config.language.source import Line
from pyvrrp.config.language.statement import Statement, last_line
from pyvrrp.config.language.values import fill
from pyvrrp.errors import ProblemClass, Severity
from pyvrrp.model.tracked import (
    UNIT_TYPES,
    InitFile,
    TrackFile,
    TrackProcess,
    TrackUnit,
    unit_name,
)

NAME_MAX: Final = 15
"""Maximum length of a process name in the kernel, in bytes. For a longer name, the command line is compared."""
FILE_VALUE_MAX: Final = 254
"""The largest number in a tracked file that makes a difference, because priorities end at 254."""
MATCHES: Final = ("initial", "partial")


def read_track_file(block: Statement, name: str, problems: Problems) -> TrackFile | None:
    """Read a track_file block. Returns None if it does not name a file."""
    inside, weighed = [], None
    for child in block.children:
        if child.word == "weight" and child.value is not None:
            if weighed not in (None, 1):
                message = f"track_file {name} already has the weight {weighed}"
                problems.error(child.line, message, "the line is ignored", word=1)
                continue
            weighed = child.value
        inside.append(child)
    first = next((_init_file(child, name, problems) for child in reversed(inside) if child.word == "init_file"), None)
    file = fill(TrackFile, inside, name=name, reverse=is_reversed(inside))
    return None if file is None else replace(file, init_file=first)


def _init_file(statement: Statement, name: str, problems: Problems) -> InitFile:
    value, overwrite = 0, False
    for at, word in enumerate(statement.words[1:], 1):
        if word == "overwrite":
            overwrite = True
            continue
        number = parse_integer(word, -(1 << 31), (1 << 31) - 1)
        if isinstance(number, str):
            problems.error(statement.line, f"`{word}` is not an option of init_file", "it is ignored", word=at)
            continue
        value = number
        if abs(number) > FILE_VALUE_MAX:
            message = f"init_file: {number} is not between -{FILE_VALUE_MAX} and {FILE_VALUE_MAX}"
            problems.error(statement.line, message, "it is written to the file", word=at)
    return InitFile(value=value, overwrite=overwrite)


def read_track_process(block: Statement, name: str, problems: Problems) -> TrackProcess | None:
    """Read a vrrp_track_process block. Returns None if it does not name a process."""
    own = {child.word for child in block.children if child.value is not None}
    delay = next((child.value for child in reversed(block.children) if child.word == "delay"), None)
    given: dict[str, Any] = {word: delay for word in ("terminate_delay", "fork_delay") if word not in own}
    for child in block.children:
        if child.word == "param_match":
            if child.words[1:2] and child.words[1] not in MATCHES:
                message = f"`{child.words[1]}` is not a value of param_match"
                suggestion = "write initial or partial, or no value"
                problems.error(child.line, message, "the line is ignored", word=1, suggestion=suggestion)
            else:
                given["param_match"] = (*child.words[1:2], "exact")[0]
    process = fill(TrackProcess, block.children, name=name, reverse=is_reversed(block.children), **given)
    if process is None:
        return None
    if process.param_match not in (None, "exact", *MATCHES):
        process = replace(process, param_match=None)
    program = process.process[0]
    by_name = not process.full_command and process.param_match is None and len(process.process) == 1
    if by_name and "/" in program and len(program) <= NAME_MAX:
        message = f"process names have no path, so `{program}` is never found"
        suggestion = f"write `process {program.rpartition('/')[2]}`"
        line = last_line(block, "process")
        effect = f"{name} counts as not running"
        problems.warning(line, message, effect, word=1, kind=ProblemClass.OK, suggestion=suggestion)
    elif by_name and "/" in program and " " not in program:
        message, effect = f"only `{program}` without any argument is found", "a process with arguments is not counted"
        short, suggestion = program.rpartition("/")[2], "add `param_match initial`"
        if len(short) <= NAME_MAX:
            suggestion = f"write `process {short}`, or {suggestion}"
        line, kind = last_line(block, "process"), ProblemClass.OK
        problems.warning(line, message, effect, word=1, kind=kind, suggestion=suggestion)
    if process.quorum_max is not None and 0 < process.quorum_max < process.quorum:
        problems.error(last_line(block, "quorum_max"), "quorum_max is less than quorum", "it is ignored", word=1)
        process = replace(process, quorum_max=None)
    return process


def read_track_unit(block: Statement, name: str, problems: Problems) -> TrackUnit | None:
    """Read a vrrp_track_unit block. Returns None if it does not name a unit."""
    unit = fill(TrackUnit, block.children, name=name, reverse=is_reversed(block.children))
    if unit is None:
        return None
    effect = "is tracked, which counts as not active if it does not exist"
    return replace(unit, unit=read_unit(last_line(block, "unit"), "unit", unit.unit, effect, problems))


def read_unit(line: Line, keyword: str, written: str, effect: str, problems: Problems) -> str:
    """The full name of a systemd unit. Report a name that no unit can have; `effect` follows the full name."""
    full = unit_name(written)
    start, _, kind = written.rpartition(".")
    file, name = "/" in written, written.rpartition("/")[2].strip(PUNCTUATION)
    message = suggestion = None
    if full.partition("@")[2].partition(".")[0] == "" and "@" in full:
        message = f"{full} is a template, and only its instances can be active"
        suggestion = f"write `{keyword} {full.replace('@', '@INSTANCE')}`"
    elif (file and unit_name(name) == name) or (not file and "\\x" in full and "\\x" not in written):
        message = f"`{written}` is not the name of a unit"
        suggestion = f"write `{keyword} {name}`" if name != written else None
    elif full != written and start and (meant := nearest(kind, UNIT_TYPES.split("|"))) is not None:
        message, suggestion = f"`{kind}` is not a unit type", f"did you mean `{keyword} {start}.{meant}`?"
    if message is not None:
        problems.add(line, Severity.WARNING, message, f"{full} {effect}", word=1, suggestion=suggestion)
    return full


READERS: Final[Mapping[str, tuple[str, Callable[[Statement, str, Problems], object]]]] = {
    "track_file": ("track_files", read_track_file),
    "vrrp_track_file": ("track_files", read_track_file),
    "vrrp_track_process": ("track_processes", read_track_process),
    "vrrp_track_unit": ("track_units", read_track_unit),
}
"""By keyword of the block: the field of `Config`, and the function that reads the block."""


def is_reversed(statements: Iterable[Statement]) -> bool:
    """Whether the last valid weight has the option `reverse`.

    Without a valid number, the option does not count either: with weight 0, the instance would be in FAULT while the
    tracker is up.
    """
    weights = [child for child in statements if child.word == "weight" and child.value is not None]
    if not weights or weights[-1].words[2:3] != ["reverse"]:
        return False
    return weights[-1].value != 0 or isinstance(parse_integer(weights[-1].words[1], 0, 0), int)
