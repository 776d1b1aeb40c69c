"""Examines what the running daemon knows: faults, changes that are not loaded, and who would take over."""

from __future__ import annotations

from collections.abc import Iterator
from shlex import quote
from typing import TYPE_CHECKING, Final

from pyvrrp.errors import ConfigProblem, Severity
from pyvrrp.observe.layout import Style
from pyvrrp.observe.others import Successor
from pyvrrp.observe.status import Status
from pyvrrp.observe.summary import summarize
from pyvrrp.tools.diagnosis.case import Case
from pyvrrp.tools.diagnosis.finding import finding
from pyvrrp.tools.diagnosis.network import differing_settings, role_checks

if TYPE_CHECKING:
    from pyvrrp.tools.diagnosis.examinations import Examination


def not_loaded(case: Case) -> Iterator[ConfigProblem]:
    """The file was changed, but the daemon still uses the configuration before."""
    if case.plan is not None and case.plan.get("applied") is False:
        effect = "it uses the configuration before, until it restarts"
        message, command = f"the daemon refuses to load {case.file}", "pyvrrp reload --plan"
        yield finding("not-loaded", message, effect, command, hint="this says why")
    elif case.plan is not None and case.plan.get("changes"):
        message, effect = f"the daemon does not use the changes in {case.file} yet", "clients are served as before"
        yield finding("not-loaded", message, effect, "pyvrrp reload", hint="pyvrrp reload --plan shows the changes")


def given_up(case: Case) -> Iterator[ConfigProblem]:
    """After a planned failover, any other director takes over."""
    for one in () if case.status is None else case.status.instances:
        if one.failover == "on":
            name, effect = one.sync_group or one.name, "any other director takes over from this one"
            message = f"pyvrrp failover is in effect for {name}"
            yield finding("failover", message, effect, f"pyvrrp resume {quote(name)}", Severity.NOTICE)


def unconnected_masters(case: Case) -> Iterator[ConfigProblem]:
    """With `keep_connections`, a backup must be connected to its master."""
    if case.status is None:
        return
    masters = {one.master_address for one in case.status.instances if one.state == "BACKUP"}
    for other in case.status.other_directors or ():
        if other.problem and other.address in masters:
            message = f"keep_connections copies nothing from {other.address}: {other.problem}"
            effect = "a takeover cuts the connections of clients"
            yield finding("keep-connections", message, effect, "pyvrrp doctor", machine=other.address)


def differing_directors(case: Case) -> Iterator[ConfigProblem]:
    """The directors compare what they use, so a file that is not loaded yet may be right already."""
    if case.status is None or (case.plan is not None and case.plan.get("changes")):
        return
    for one in case.status.other_directors or ():
        if one.differences:
            message = f"the configuration of {one.address} differs ({'; '.join(one.differences)})"
            yield differing_settings(message, case.file)


def shown(case: Case) -> Iterator[ConfigProblem]:
    """What the first lines of `pyvrrp show` call bad, if its cause is known there."""
    roles = role_checks(case)
    for one in () if case.status is None else summarize(case.status):
        if one.command:
            is_replica = bool(one.backup_checks) and roles.issuperset(one.backup_checks)
            severity = Severity.NOTICE if one.can_be_meant or is_replica else Severity.WARNING
            hint = "this is right on a replica: the address follows the primary" if is_replica else one.hint
            yield finding(one.check, one.text.removesuffix("."), "", one.command, severity, hint, machine=one.machine)


def unexplained(status: Status) -> Iterator[ConfigProblem]:
    """The same for the case that no examination knows the cause."""
    for one in summarize(status):
        if one.style is Style.BAD and not one.command:
            yield finding(one.check, one.text.removesuffix("."), "", "pyvrrp show", hint="this has the details")


def successor(status: Status | None) -> Successor | None:
    """Who would take over from this director; None if nobody can know it, or another one is master already."""
    if status is None:
        return None
    doubled = {*status.unheard_masters, *(one.name for one in status.instances if one.second_master)}
    found = (one for name, one in status.successors.items() if name not in doubled)
    return min(found, key=lambda one: one.address is not None, default=None)


DAEMON: Final[tuple[Examination, ...]] = (
    not_loaded,
    shown,
    given_up,
    unconnected_masters,
    differing_directors,
)
"""The examinations that need the status of the daemon."""
