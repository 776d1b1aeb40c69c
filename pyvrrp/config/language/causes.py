"""Joins problems that have one cause."""

from __future__ import annotations

import re
from collections.abc import Iterable, Sequence
from dataclasses import replace
from typing import Final

from pyvrrp.errors import ConfigProblem, ProblemClass, Severity, Span
from pyvrrp.sentences import listing
from pyvrrp.terminal import printable

TEMPLATE: Final = "was not filled in: this file is a template"
FILL_IN: Final = "write the value, or create the file again"
SEVERITIES = tuple(Severity)
CONSEQUENCES = frozenset({Severity.FATAL, Severity.ERROR, Severity.WARNING})


def join_causes(problems: Sequence[ConfigProblem], known: int = 0) -> Sequence[ConfigProblem]:
    """Join each cause with its consequences in one word of the same line.

    The result has the message of the cause and the effect of the worst consequence. `known` is the number of problems
    at the start that an earlier call returned.
    """
    problems = _name_templates(problems, known)
    causes: dict[tuple[str, int], list[ConfigProblem]] = {}
    for problem in problems:
        if problem.explains:
            causes.setdefault((problem.span.file, problem.span.line), []).append(problem)
    if not causes:
        return problems
    joined: list[ConfigProblem] = []
    explained: dict[Span, int] = {}
    """For each word whose problem has a known cause, the index of the result."""
    for index, problem in enumerate(problems):
        place = (problem.span.file, problem.span.line)
        cause = None
        if index >= known and not problem.explains and problem.span not in explained:
            cause = next((index for index in causes.get(place, ()) if _follows(problem, index)), None)
        if problem.span in explained and not problem.explains:
            at = explained[problem.span]
            joined[at] = _worst(joined[at], problem)
        elif cause is None:
            joined.append(problem)
        else:
            causes[place].remove(cause)
            explained[problem.span] = len(joined)
            if "invisible" not in problem.message:
                problem = replace(problem, message=cause.message, suggestion=cause.suggestion)
            joined.append(replace(problem, kind=max(problem.kind, cause.kind), damage=problem.damage or cause.damage))
    alone = {id(cause) for left in causes.values() for cause in left if cause.effect}
    return [problem for problem in joined if not problem.explains or id(problem) in alone]


UNFILLED: Final = (
    r"(?a)<%.*?%>|\[\[.*?\]\]|\$\(\w+\)|@\w+@|%\w+%|%\([\w.]+\)s|__\w+__|<[A-Za-z][\w .-]*>|(?<=\s)\[[A-Za-z][\w .-]*\]"
)
"""A template placeholder that was not filled in. `PLACEHOLDER` has those with braces, which split lines."""


def is_unfilled(span: Span) -> bool:
    """Whether the marked text begins with a placeholder."""
    return _placeholder(span) is not None


def _placeholder(span: Span) -> str | None:
    """The placeholder at the beginning of the marked text."""
    text, at = span.text, span.column - 1
    found = re.compile(UNFILLED).match(text, at) if text[at : at + 1] in ("<", "$", "@", "%", "_", "[") else None
    return None if found is None else found[0]


def _name_templates(problems: Sequence[ConfigProblem], known: int) -> Sequence[ConfigProblem]:
    """Name placeholders as the cause of the problems of their word, which become one."""
    named: dict[int, ConfigProblem] = {}
    first: dict[Span, int] = {}
    for index, problem in enumerate(problems[known:], known):
        if problem.severity not in CONSEQUENCES or (text := _placeholder(problem.span)) is None:
            continue
        message, fix = f"`{text}` {TEMPLATE}", FILL_IN
        at = first.setdefault(problem.span, index)
        if at == index:
            named[index] = replace(problem, message=printable(message), suggestion=fix)
        else:
            named[at] = _worst(named[at], problem)
    if not named:
        return problems
    gone = {index for index, problem in enumerate(problems[known:], known) if first.get(problem.span, index) != index}
    return [named.get(index, problem) for index, problem in enumerate(problems) if index not in gone]


def _worst(first: ConfigProblem, second: ConfigProblem) -> ConfigProblem:
    """The first problem, with the effect of the worse one."""
    worse = min(first, second, key=lambda problem: SEVERITIES.index(problem.severity))
    kind, damage = max(first.kind, second.kind), first.damage or second.damage
    return replace(
        first,
        severity=worse.severity,
        effect=worse.effect,
        kind=kind,
        damage=damage,
        removes=first.removes or second.removes,
    )


def _marked(problem: ConfigProblem) -> str:
    """The text that is underlined."""
    span = problem.span
    return span.text[span.column - 1 : span.column - 1 + span.length]


def summarize(problems: Iterable[ConfigProblem]) -> list[ConfigProblem]:
    """The problems for display: the worst first, and those with the same cause as one.

    Such a cause is a ``;`` at the end of the lines, and a script that several keywords run.
    """
    found = sorted(problems, key=lambda problem: SEVERITIES.index(problem.severity))
    joined = _join_semicolons(found)
    scripts: dict[object, list[ConfigProblem]] = {}
    for problem in joined:
        reason = re.fullmatch(USER, problem.message)
        program = _marked(problem).strip('"').partition(" ")[0]
        key = (problem.severity, program, reason[3], problem.effect, problem.suggestion) if reason else id(problem)
        scripts.setdefault(key, []).append(problem)
    return [_join_users(same) for same in scripts.values()]


USER: Final = r"(?s)(\w*script\w*(?=:)|\w+(?= of ))( of \S+)?: (.+)"
"""The beginning of a message about a script: ``notify_master of V:``, ``startup_script:``."""


def _join_users(same: Sequence[ConfigProblem]) -> ConfigProblem:
    """One problem for all keywords that run a script."""
    if len(same) == 1:
        return same[0]
    owners: dict[str, list[str]] = {}
    reason = ""
    for problem in same:
        if (found := re.fullmatch(USER, problem.message)) is not None:
            owners.setdefault(found[2] or "", []).append(found[1])
            reason = found[3]
    users = listing(f"{listing(dict.fromkeys(words))}{owner}" for owner, words in owners.items())
    return replace(same[0], message=f"{users}: {reason}")


def _join_semicolons(problems: list[ConfigProblem]) -> list[ConfigProblem]:
    """One problem for all lines that end with ``;``, with the worst effect."""
    ended = [problem for problem in problems if problem.severity in CONSEQUENCES and _marked(problem)[-1:] == ";"]
    if len({problem.span.line for problem in ended}) < 2:
        return problems
    worst = ended[0]
    others = len({problem.span.line for problem in ended}) - 1
    effect = f"{worst.effect}; {others} other {'line is' if others == 1 else 'lines are'} misread"
    is_for_both = any("both directors" in (problem.suggestion or "") for problem in ended)
    both = ", on both directors" if is_for_both else ""
    message, fix = "a line does not end with `;`", f"delete the `;` at the end of all lines{both}"
    kind = max(problem.kind for problem in ended)
    first = replace(worst, message=message, effect=effect, suggestion=fix, kind=kind)
    known = {id(problem) for problem in ended}
    return [
        first if problem is worst else problem for problem in problems if problem is worst or id(problem) not in known
    ]


def _follows(problem: ConfigProblem, cause: ConfigProblem) -> bool:
    marked = _marked(problem)
    if problem.severity not in CONSEQUENCES or problem.kind is ProblemClass.SECURITY:
        return False
    return any(letter in marked for letter in cause.explains)
