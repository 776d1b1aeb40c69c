"""Write problems as a compiler does.

keepalived.conf:14:9: error: `connetc_port` is not a keyword of TCP_CHECK
   14 |         connetc_port 80
      |         ^^^^^^^^^^^^
      = effect: ignored
      = help: did you mean `connect_port`?
"""

from __future__ import annotations

import re
import textwrap
from collections import Counter
from collections.abc import Mapping, Sequence
from typing import Final

from pyvrrp.config.expand import NOT_CHECKED
from pyvrrp.config.language.causes import summarize
from pyvrrp.errors import ConfigProblem, Severity
from pyvrrp.terminal import printable, text_width

TAB: Final = 8
"""Columns between tab stops."""
ALIKE_MAX: Final = 3
"""Number of problems that are printed in full if only numbers and addresses are different. For the others, only the
lines are listed."""
NUMBERED: Final = r"(?<!\S)[^\s\d]*\d\S*"
"""A number, an address, or another word with a digit."""
LISTED_MAX: Final = 12
"""Number of lines in such a list."""
HANGING: Final = 4
"""Indentation of the second line of a message, in columns."""
ROOM_MIN: Final = 24
"""Minimum width of a text on a narrow terminal, in columns."""
UNLIMITED: Final = 1_000_000
"""Width of the output if it does not go to a terminal, in columns."""
BOLD: Final = "1"
SHOWN: Final[Mapping[Severity, tuple[str, str, str]]] = {
    Severity.FATAL: ("1;31", "fatal error", "fatal errors"),
    Severity.ERROR: ("31", "error", "errors"),
    Severity.WARNING: ("33", "warning", "warnings"),
    Severity.UNCHECKED: ("33", "thing that was not checked", "things that were not checked"),
    Severity.DEPRECATED: ("35", "deprecated spelling", "deprecated spellings"),
    Severity.NOTICE: ("34", "notice", "notices"),
}
"""For each severity: color, name, and plural of the name."""


def render_problems(
    problems: Sequence[ConfigProblem], *, color: bool, width: int, wrap: bool = True, compared: int = 1
) -> str:
    """Write the problems for a terminal of `width` columns, and a summary.

    `compared` is the number of files that they are about. Without `wrap`, long lines are not broken.
    """
    problems = summarize(problems)
    alike: dict[tuple[str, ...], list[ConfigProblem]] = {}
    for problem in problems:
        texts = (re.sub(NUMBERED, "#", text) for text in (problem.message, problem.effect))
        alike.setdefault((problem.span.file, problem.severity, *texts), []).append(problem)
    parts = []
    for group in alike.values():
        shown = group if len(group) <= ALIKE_MAX + 1 else group[:ALIKE_MAX]
        parts += [_render_one(problem, color, width, width if wrap else UNLIMITED) for problem in shown]
        if len(group) > len(shown):
            parts.append(_others(group[ALIKE_MAX:], group[0]))
    return "".join(parts) + _summary(problems, color, compared)


def _render_one(problem: ConfigProblem, color: bool, width: int, room: int) -> str:
    span = problem.span
    place = f"{printable(span.file)}:{span.line}:{span.column}" if span.line else printable(span.file)
    lines = _headline(place, problem, color, room)
    margin = " " * max(5, len(str(span.line)) + 2)
    if span.line and span.text:
        text, start, length = _window(span.text, span.column - 1, span.length, max(20, width - len(margin) - 3))
        lines.append(f"{str(span.line).rjust(len(margin))} | {text}")
        lines.append(f"{margin} | {' ' * start}{paint('^' * length, SHOWN[problem.severity][0], color)}")
    lines += wrapped(f"{margin} = ", f"effect: {problem.effect}", room)
    if problem.suggestion:
        lines += wrapped(f"{margin} = ", f"help: {problem.suggestion}", room)
    for origin in reversed(span.origin):
        lines += wrapped(f"{margin} = ", printable(origin), room)
    return "\n".join(lines) + "\n"


def _headline(place: str, problem: ConfigProblem, color: bool, width: int) -> list[str]:
    """Write the place, the severity and the message. A long message continues on the next lines."""
    start = f"{place}: {problem.severity.value}: "
    first, *rest = wrapped(start, problem.message, width, indent=" " * HANGING)
    severity = paint(problem.severity.value, SHOWN[problem.severity][0], color)
    head = f"{paint(place, BOLD, color)}: {severity}: {paint(first[len(start) :], BOLD, color)}"
    return [head, *(" " * HANGING + paint(line.lstrip(), BOLD, color) for line in rest)]


def wrapped(start: str, text: str, width: int, *, indent: str | None = None) -> list[str]:
    """Break a text into lines of this width. The next lines begin below the text, or with `indent`.

    Control characters are escaped: the text can have names from the configuration.
    """
    return textwrap.wrap(
        printable(text),
        max(width, len(start) + ROOM_MIN),
        initial_indent=start,
        subsequent_indent=" " * len(start) if indent is None else indent,
        break_long_words=False,
        break_on_hyphens=False,
        drop_whitespace=True,
    ) or [start.rstrip()]


def _others(group: Sequence[ConfigProblem], first: ConfigProblem) -> str:
    """The line for problems that are like the first one."""
    lines = list(dict.fromkeys(str(problem.span.line) for problem in group))
    more = "" if len(lines) <= LISTED_MAX else f" and {len(lines) - LISTED_MAX} more"
    is_same = all(problem.message == first.message for problem in group)
    count = f"the same {len(group)} times more" if is_same else f"{len(group)} similar ones"
    noun = "lines" if len(lines) > 1 else "line"
    return f"      … and {count}, in {noun} {', '.join(lines[:LISTED_MAX])}{more}\n"


def _summary(problems: Sequence[ConfigProblem], color: bool, compared: int) -> str:
    counts = Counter(problem.severity for problem in problems)
    counted = [f"{counts[kind]} {SHOWN[kind][1 + (counts[kind] > 1)]}" for kind in Severity if counts[kind]]
    starts = not counts[Severity.FATAL]
    words = ("the daemon starts", "the daemon does not start")
    if compared > 1:
        starts = starts and not counts[Severity.ERROR]
        words = ("the two files make a pair", "the two files do not make a pair")
    if compared > 2:
        words = (f"the {compared} files fit together", f"the {compared} files do not fit together")
    verdict = paint(words[not starts], "32" if starts else "1;31", color)
    if any(problem.effect == NOT_CHECKED for problem in problems):
        verdict = paint(NOT_CHECKED, "1;31", color)
    return f"{', '.join(counted) if counted else 'no problems'}; {verdict}\n"


def _window(text: str, column: int, length: int, width: int) -> tuple[str, int, int]:
    """Cut a long line. Returns the part to show, and the start and length of the underlined text in it, in columns."""
    text = "".join(letter if letter == "\t" or letter.isprintable() else "\ufffd" for letter in text)
    head = text[:column].expandtabs(TAB)
    marked = (head + text[column : column + length]).expandtabs(TAB)[len(head) :]
    if text_width(head + marked) > width:
        head = "…" + head[-max(3, width // 2 - len(marked)) :]
    shown = (head + marked + text[column + length :]).expandtabs(TAB)[:width]
    while text_width(shown) > width:
        shown = shown[:-1]
    start = text_width(head)
    return shown, start, max(1, min(text_width(marked), width - start))


def paint(text: str, code: str, color: bool) -> str:
    return f"\x1b[{code}m{text}\x1b[0m" if color else text
