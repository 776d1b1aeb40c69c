"""Create a finding, with the command that fixes it."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator
from dataclasses import replace
from shlex import join, quote
from typing import Final

from pyvrrp.errors import ConfigProblem, Severity, Span
from pyvrrp.tools.diagnosis.facts import NEEDS_ROOT, NOWHERE, Host, Module, Unread
from pyvrrp.tools.diagnosis.findings.evidence import Finding, Observation
from pyvrrp.tools.distribution import module_hint

SYSCTL_FILE: Final = "/etc/sysctl.d/60-pyvrrp.conf"
_KEEP: Final = f" | tee -a {SYSCTL_FILE}"
"""Makes settings persistent."""
_OF_NAMESPACES: Final = frozenset(
    {"ethtool", "ip", "ip6tables", "iptables", "nft", "ping", "pyvrrp", "ss", "sysctl", "tc"}
)
"""Programs that read or change one network namespace."""
_EDITOR: Final = "${EDITOR:-vi} "
_INSPECTING: Final = ("ping ", "pyvrrp check ", "pyvrrp doctor", "pyvrrp show", "pyvrrp sniff ", "tc filter show ")
"""Prefixes of commands that only inspect."""
_COMMANDS: Final = (
    "chgrp ",
    "chmod ",
    "chown ",
    "modprobe ",
    "pyvrrp install ",
    "sed ",
    "setfacl ",
    "sysctl ",
    "useradd ",
)
"""Prefixes of suggestions that are commands."""
_LOST: Final = {
    r"ip (-\S+ )*(addr(ess)?|link|route) (add|change|del|flush|replace|set) ": "change the settings of the network too",
    r"(ip6?tables(-\w+)?|nft '?(add|insert)) ": "add the rule to the files of your firewall too",
}
"""Commands whose effect does not survive a reboot, and how to make it persistent."""


def _steps(command: str) -> list[str]:
    """The parts of `FIRST && SECOND`. A quoted name can have ` && ` too."""
    return re.findall(r"""((?:'[^']*'|"[^"]*"|(?! && ).)+)(?: && )?""", command, re.DOTALL)


def lasting(command: str) -> str | None:
    """How to make the effect of a command persistent. None if it already is."""
    parts = _steps(command)
    found = next((fix for pattern, fix in _LOST.items() if any(re.match(pattern, part) for part in parts)), None)
    return None if found is None else f"this lasts until the next boot: {found}"


def finding(
    check: str,
    message: str,
    effect: str = "",
    command: str = "",
    severity: Severity = Severity.WARNING,
    hint: str | None = None,
    *,
    machine: str = "",
    place: Span = NOWHERE,
    is_guess: bool = False,
    contradicted_by: Observation | None = None,
    down_servers: frozenset[str] = frozenset(),
) -> ConfigProblem:
    """What an examination of this machine has found. `hint`: what to know before running the command.

    A guess becomes a notice. The finding is left out if the observation `contradicted_by` is made. See `evidence`.
    """
    hint = "; ".join(filter(None, (hint, lasting(command)))) or None
    return Finding(
        place,
        severity,
        message,
        effect,
        hint,
        check=check,
        command=command,
        machine=machine,
        is_guess=is_guess,
        contradicted_by=contradicted_by,
        down_servers=down_servers,
    )


def with_command(problem: ConfigProblem) -> ConfigProblem:
    """A problem of a file with the command that corrects it: that of its suggestion, or an editor."""
    hint = problem.suggestion
    if problem.command or not problem.span.file:
        return problem
    if hint is not None and hint.startswith(_COMMANDS):
        return replace(problem, command=hint, suggestion=None)
    return replace(problem, command=edit(problem.span.file, problem.span.line))


def inside(problem: ConfigProblem, namespace: str | None) -> ConfigProblem:
    """Adapts a command to a network namespace other than the host's first, whose settings cannot be persistent.

    `namespace`: its name, if the shell of the user is not in it.
    """
    if problem.machine or not problem.command:
        return problem
    enter = f"ip netns exec {quote(namespace)} " if namespace else ""
    parts = (part.removesuffix(_KEEP).replace('"$(ip', f'"$({enter}ip') for part in _steps(problem.command))
    command = " && ".join(
        f"{enter}{part}" if part.split()[0].partition("-")[0] in _OF_NAMESPACES else part for part in parts
    )
    return replace(problem, command=command)


def missing_module(check: str, name: str, host: Host, effect: str) -> Iterator[ConfigProblem]:
    """A finding if the kernel cannot use this module."""
    if host.modules.get(name) in (Module.ABSENT, Module.REFUSED):
        yield finding(check, f"the kernel has no module {name}", effect, f"modprobe {name}", hint=module_hint())


def set_sysctls(*settings: tuple[str, int | str]) -> str:
    """The command that sets sysctls now and persistently. A setting is its path below /proc/sys."""
    words = join(f"{_dotted(path)}={value}" for path, value in settings)
    return f"sysctl -w {words}{_KEEP}"


def _dotted(path: str) -> str:
    """The usual form of a setting's name. The name of a device with a dot is possible with slashes only."""
    return path if "." in path else path.replace("/", ".")


def write_file(path: str, *lines: str) -> str:
    """The command that writes a short file, and its directory if it is missing."""
    directory = path.rpartition("/")[0]
    return f"mkdir -p {quote(directory)} && printf '%s\\n' {join(lines)} > {quote(path)}"


def edit(path: str, line: int = 0) -> str:
    """The command that opens a file in an editor, for changes that need a decision."""
    return f"{_EDITOR}{f'+{line} ' if line else ''}{quote(path)}"


def unchecked(facts: Iterable[Unread], again: str) -> Iterator[ConfigProblem]:
    """One finding for all facts that only root can read, and one for each other. `again`: this command."""
    for_root = []
    for fact in facts:
        if fact.reason == NEEDS_ROOT:
            for_root.append(fact.what)
        else:
            yield finding("unread", fact.what, fact.reason, fact.command, Severity.UNCHECKED)
    if for_root:
        yield finding("unread", ", ".join(for_root), NEEDS_ROOT, f"sudo {again}", Severity.UNCHECKED)


def merged(findings: Iterable[ConfigProblem]) -> Iterator[ConfigProblem]:
    """Yield each finding once: two with the same fix and check are one."""
    seen = set()
    for problem in findings:
        is_same = problem.command and not problem.command.startswith((_EDITOR, *_INSPECTING))
        key = (problem.check, problem.command if is_same else problem.message)
        if key not in seen:
            seen.add(key)
            yield problem
