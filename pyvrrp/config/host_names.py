"""Finds the host names in a configuration. The caller looks them up."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator

from pyvrrp.config.language.arguments import parse_address
from pyvrrp.config.language.mistyped_addresses import separate_port, suggest_host
from pyvrrp.config.language.problems import Problems
from pyvrrp.config.language.statement import Statement
from pyvrrp.data_classes import frozen
from pyvrrp.errors import ConfigProblem, ProblemClass, Severity, Span


@frozen
class HostUse:
    """A host name and its place in the configuration."""

    name: str
    span: Span


def mail_servers(root: Statement, problems: Problems) -> Iterator[HostUse]:
    for block in root.children:
        if block.word == "global_defs":
            for child in block.children:
                if child.word == "smtp_server" and len(child.words) > 1 and parse_address(child.words[1]) is None:
                    yield HostUse(child.words[1], problems.source.span(child.line, 1))


def unknown_hosts(uses: Iterable[HostUse], resolve: Callable[[str], str | None]) -> tuple[ConfigProblem, ...]:
    """A problem for each host name that cannot be resolved.

    `resolve` returns the reason, or None for a valid name. keepalived looks names up when it reads them, too.
    """
    reasons = {name: resolve(name) for name in {use.name for use in uses}}
    found = []
    for use in uses:
        if (reason := reasons[use.name]) is not None:
            message = f"`{use.name}` cannot be looked up: {reason}"
            fix = separate_port(use.name, "smtp_server ") or suggest_host(use.name)
            problem = ConfigProblem(use.span, Severity.ERROR, message, "no mail is sent", fix, ProblemClass.GENERAL)
            found.append(problem)
    return tuple(found)
