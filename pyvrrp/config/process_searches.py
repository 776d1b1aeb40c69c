"""Analyzes how a shell script searches for processes: with `ps | grep`, `pgrep` or `killall`."""

from __future__ import annotations

import re
from collections.abc import Sequence
from typing import Final, NamedTuple

from pyvrrp.config.shell_commands import GREPS, operands_of, options_of, pipelines

_NAME_MAX: Final = 15
"""The kernel shortens the name of a process to this length."""
_ASSIGNMENT: Final = (
    r"""(?m)^\s*(?:(?:export|local|readonly) +)?([A-Za-z_]\w*)=(["']?)([\w.:/@\[\] -]+)\2\s*(?:[;#]|$)"""
)
_THRESHOLD: Final = (
    r"""(?<!\$\? )(?<!\$\?" )(?:-(?:gt|le|eq|ne)|[<>=!]=|(?<= )[=>]) +["']?[1-9]|-(?:lt|ge) +["']?(?:[2-9]|1\d)"""
)
"""A comparison with a number of processes that may already account for the script's own."""


class Process(NamedTuple):
    name: str
    command: str


class Search(NamedTuple):
    """A search that finds a process of the check itself."""

    command: str
    """The part with the pattern: `grep nginx`."""
    pattern: str
    finds_grep: bool = False
    """It finds `grep`. Otherwise it finds the script, or the shell that runs it."""


def with_values(script: str, arguments: Sequence[str] = ()) -> str:
    """Replace the script's arguments, and variables that have a simple value, and join continued lines."""

    def expand(text: str, values: dict[str, str]) -> str:
        return re.sub(r"\$(?:(\w+)|\{(\w+)(?::?-([\w.-]*))?\})", lambda m: values.get(m[1] or m[2], m[3] or m[0]), text)

    script = expand(script.replace("\\\n", " "), {str(number): word for number, word in enumerate(arguments, 1)})
    return expand(script, {name: value for name, _, value in re.findall(_ASSIGNMENT, script)})


def matches(pattern: str, text: str, options: str = "") -> bool:
    """Whether grep or pgrep with these options finds the pattern in the text."""
    pattern = pattern.replace(r"\|", "|").replace(r"\<", r"\b").replace(r"\>", r"\b")
    if "x" in options:
        pattern = rf"^(?:{pattern})$"
    elif "w" in options:
        pattern = rf"(?<!\w)(?:{pattern})(?!\w)"
    if "[[" in pattern:  # a POSIX character class
        return False
    try:
        return re.search(pattern, text, re.IGNORECASE if "i" in options else 0) is not None
    except re.error:
        return False


def finds_itself(script: str, own: Process | None) -> Search | None:
    """The first search of a script that succeeds even if no other process runs. `own`: the process of the script."""
    if re.search(_THRESHOLD, script):
        return None
    processes = [] if own is None else [Process(own.name[:_NAME_MAX], own.command)]
    for stages in pipelines(script, "ps|pgrep|killall"):
        # Many scripts look for the daemon in order to stop it. That is not their check.
        if (found := _search(stages, processes)) is not None and "keepalived" not in found.pattern:
            return found
    return None


def _search(stages: list[list[str]], own: list[Process]) -> Search | None:
    """Run a pipeline on the processes of the check. None if nothing is left, or if a command is not understood."""
    (program, *arguments), *filters = stages
    options, operands = options_of(arguments), operands_of(stages[0])
    greps = [Process(words[0], " ".join(words)) for words in filters if words[0] in GREPS]
    search = Search(" ".join(stages[0]), operands[-1]) if operands and program != "ps" else None
    if program == "killall":
        lines = [(process, "") for process in own if "0" in options and process.name in operands]
    elif program == "pgrep":
        if len(operands) != 1 or not set(options) <= set("fxclaino"):  # other options select by user or parent
            return None
        lines = [(process, process.command if "f" in options else process.name) for process in own]
        lines = [(process, line) for process, line in lines if matches(operands[0], line, options)]
    else:
        lines = _listed(arguments, [*own, *greps])
    for words in filters:
        if words[0] not in GREPS:
            if words[0] not in ("wc", "head", "tail", "sort", "cut") and not re.match(
                r"awk \{ *print", " ".join(words)
            ):
                return None
            continue
        patterns, options = operands_of(words), options_of(words)
        if not patterns or any(re.search(r"\$[\w${(]", pattern) for pattern in patterns):
            return None
        is_inverted = "v" in options
        lines = [line for line in lines if any(matches(p, line[1], options) for p in patterns) is not is_inverted]
        if search is None and not is_inverted:
            search = Search(f"grep {patterns[0]}", patterns[0])
    return None if search is None or not lines else search._replace(finds_grep=lines[0][0] in greps)


def _listed(arguments: Sequence[str], processes: Sequence[Process]) -> list[tuple[Process, str]]:
    """The lines that `ps` prints for these processes; none unless it lists all processes."""
    text = " ".join(arguments)
    if not re.search(r"(?:^| )(?:-[a-z]*[eAx]|[a-z]*x)", re.sub(r"o +\S+", "o", text)):
        return []
    if columns := re.search(r"o +(\S+)", text):
        is_full = re.search("args|cmd|command", columns[1]) is not None
    else:
        is_full = re.search("[fFx]", text) is not None and not re.fullmatch(r"\w*c\w*", text)
    return [(process, f"root 4711 {process.command if is_full else process.name}") for process in processes]
