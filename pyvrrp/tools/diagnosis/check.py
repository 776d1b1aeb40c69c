"""`pyvrrp check`: examine a configuration, or compare several ones, and print the problems."""

from __future__ import annotations

import json
import shutil
import sys
from collections.abc import Iterable, Sequence
from typing import Final

from pyvrrp.config import load
from pyvrrp.config.exit_status import check_status
from pyvrrp.config.expand import NOT_CHECKED
from pyvrrp.config.language.causes import summarize
from pyvrrp.errors import ConfigProblem, Severity
from pyvrrp.kernel.config_files import expand_pattern, split_director
from pyvrrp.runtime.options import DEFAULT_CONFIG
from pyvrrp.terminal import enable_colors
from pyvrrp.tools.diagnosis.case import Case
from pyvrrp.tools.diagnosis.examinations import EXAMINATIONS, diagnose, far_servers, read_case
from pyvrrp.tools.diagnosis.findings.compiler_format import render_problems

ERROR_STATUS: Final = 1
"""Exit status for an error that keepalived does not report, or a difference that breaks a pair of directors."""
STRICT_STATUS: Final = 5
"""Exit status with --strict if there is a problem but the status would be 0."""


def check(
    path: str = DEFAULT_CONFIG,
    *,
    json_output: bool = False,
    sarif: bool = False,
    strict: bool = False,
    config_id: str | None = None,
    against: Sequence[str] = (),
) -> int:
    """Print the problems of the configuration at `path`, and return the exit status.

    It is the status of ``keepalived -t``, but never 0 if there is an error.

    `config_id` selects the lines that begin with ``@ID``; None means the host name up to the first dot. With
    `strict`, every problem except notices changes the status. `against` has the files of other directors: the problems
    are then the differences that prevent them from working together, and the status is 1 if there are any.
    """
    found = against_other(path, against, config_id) if against else examine(path, config_id, advice=True)
    problems = [problem for problem in found if not problem.harmless]
    status = check_status(problems)
    if strict and status == 0 and any(problem.severity is not Severity.NOTICE for problem in problems):
        status = STRICT_STATUS
    status = status or error_status(problems)
    problems = summarize(problems)
    if sarif:
        from pyvrrp.tools.diagnosis.findings.sarif import to_sarif

        text = to_sarif(problems)
    elif json_output:
        text = to_json(problems, status)
    else:
        terminal = sys.stdout.isatty()
        color = enable_colors(sys.stdout)
        width = shutil.get_terminal_size().columns
        text = render_problems(problems, color=color, width=width, wrap=terminal, compared=1 + len(against))
    sys.stdout.write(text)
    return status


def error_status(problems: Iterable[ConfigProblem]) -> int:
    """The exit status because of errors that keepalived does not report."""
    return ERROR_STATUS if any(problem.severity is Severity.ERROR for problem in problems) else 0


def examine(path: str, config_id: str | None = None, *, advice: bool = False) -> tuple[ConfigProblem, ...]:
    """Find all problems of the configuration at `path` on this machine, also missing interfaces and scripts.

    With `advice`, add hints about settings that keepalived accepts but that are probably mistakes.
    """
    source = expand_pattern(path, config_id)
    case = read_case(path, source, load(source))
    found = [*case.loaded.problems, *(diagnose(case, (*EXAMINATIONS, far_servers)) if advice else ())]
    order = {file: index for index, file in enumerate(dict.fromkeys(problem.span.file for problem in found))}
    return tuple(sorted(found, key=lambda problem: (order[problem.span.file], problem.span.line)))


def against_other(path: str, others: Iterable[str], config_id: str | None = None) -> tuple[ConfigProblem, ...]:
    """Find the differences that prevent directors from working together.

    The files can be written as NAME=FILE. The lines marked @NAME are then read, and not those of `config_id`.
    If there are fatal errors, only they are returned: an incomplete configuration would show false differences.
    """
    from pyvrrp.tools.compare.compare import compare_all

    directors = []
    fatal: list[ConfigProblem] = []
    for name, file in map(split_director, (path, *others)):
        source = expand_pattern(file, name or config_id)
        loaded = load(source)
        fatal += loaded.fatal
        directors.append(Case(file, loaded, source=source))
    return tuple(fatal) or compare_all(directors)


def to_json(problems: Iterable[ConfigProblem], status: int) -> str:
    """Write the problems as a line of JSON: ``{"problems": [...], "status": N, "starts": BOOL}``.

    `starts` is null if the file cannot be read.
    """
    problems = list(problems)
    place = ("file", "line", "column", "length", "text")
    rows = [
        {
            **{name: getattr(problem.span, name) for name in place},
            "origin": list(problem.span.origin),
            "severity": problem.severity.value,
            "class": problem.kind.name,
            **{name: getattr(problem, name) for name in ("message", "effect", "suggestion")},
        }
        for problem in problems
    ]
    fatal = [problem for problem in problems if problem.severity is Severity.FATAL]
    starts = None if any(problem.effect == NOT_CHECKED for problem in fatal) else not fatal
    return json.dumps({"problems": rows, "status": status, "starts": starts}) + "\n"
