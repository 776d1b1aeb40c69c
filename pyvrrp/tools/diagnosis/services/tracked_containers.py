"""Finds trackers that look for a process across the border of a container."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from pyvrrp.config.shell_commands import pipelines
from pyvrrp.errors import ConfigProblem, Severity
from pyvrrp.model.scripts import PROCESS_SEARCHES
from pyvrrp.model.tracked import Tracker
from pyvrrp.site.script_texts import command_text
from pyvrrp.site.tracked_programs import Container, Target, TrackedPrograms
from pyvrrp.tools.diagnosis.case import Case
from pyvrrp.tools.diagnosis.findings.evidence import trackers_succeed
from pyvrrp.tools.diagnosis.findings.finding import finding

CHECK: Final = "tracker-container"
RECIPE: Final = 'see "A service in a container" in containers.md'


def tracked_containers(case: Case) -> Iterator[ConfigProblem]:
    host = case.host
    programs = TrackedPrograms(case.written or case.config, case.programs.read, host.listeners, host.own_addresses)
    all_targets: list[Target] = []
    without_request: set[Target] = set()
    for instance in case.instances:
        targets = list(programs.targets(instance))
        all_targets += targets
        if all(target.name for target in targets):  # a request has only a port
            without_request.update(targets)
    for target in dict.fromkeys(all_targets):
        if not target.name or isinstance(target, Container):
            continue
        if host.sees_only_own_container:
            yield from _invisible(case, programs, target)
        elif target in without_request:
            yield from _ambiguous(case, programs, target)


def _invisible(case: Case, programs: TrackedPrograms, target: Target) -> Iterator[ConfigProblem]:
    """pyvrrp runs in a container, and the process does not run in the same one."""
    if any(map(target.finds, case.host.programs)):
        return
    if trackers := _searching_trackers(case, programs, target):
        yield finding(
            CHECK,
            f"pyvrrp runs in a container, and cannot see a process {target.name} outside it",
            "its tracker always fails",
            hint=f"track a request instead: {RECIPE}. For a process of the host, start this container with --pid host",
            is_guess=all(kind == Tracker.SCRIPT for kind, _ in trackers),
            contradicted_by=trackers_succeed(trackers),
        )


def _ambiguous(case: Case, programs: TrackedPrograms, target: Target) -> Iterator[ConfigProblem]:
    """A process in a container satisfies the tracker. It is a notice, because that may be the right process."""
    matching = filter(target.finds, case.host.programs)
    contained = next((process for process in matching if case.host.is_in_other_container(process.pid)), None)
    if contained is not None and _searching_trackers(case, programs, target):
        yield finding(
            CHECK,
            f"the tracked process {target.name} runs in a container (pid {contained.pid})",
            f"if the service stops, any other {target.name} on this machine keeps the VIP here",
            severity=Severity.NOTICE,
            hint=f"track a request instead: {RECIPE}",
        )


def _searching_trackers(case: Case, programs: TrackedPrograms, target: Target) -> list[tuple[str, str]]:
    """The trackers of the target that search all processes. Those that ask for a unit or a pid file do not."""
    return [(kind, name) for kind, name in programs.trackers(target) if _searches_processes(case, kind, name)]


def _searches_processes(case: Case, kind: str, name: str) -> bool:
    if kind != Tracker.SCRIPT:
        return kind == Tracker.PROCESS
    script = next(script for script in (case.written or case.config).vrrp_scripts if script.name == name)
    return any(pipelines(command_text(script.script, case.programs.read), PROCESS_SEARCHES))
