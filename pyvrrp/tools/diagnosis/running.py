"""Examines the status of the running daemon: faults, changes that are not loaded, and who would take over."""

from __future__ import annotations

from collections.abc import Iterator
from shlex import quote
from typing import TYPE_CHECKING, Final

from pyvrrp.errors import ConfigProblem, Severity
from pyvrrp.observe.others import Successor
from pyvrrp.observe.replaced_python import python_problem
from pyvrrp.observe.status import Status
from pyvrrp.observe.summary import SEE_DOCTOR, summarize
from pyvrrp.observe.verdicts import Verdict
from pyvrrp.sentences import listing
from pyvrrp.time_units import SECOND
from pyvrrp.tools.diagnosis.case import Case
from pyvrrp.tools.diagnosis.configuration.down_timer import short_gaps
from pyvrrp.tools.diagnosis.configuration.scripts import shell_errors
from pyvrrp.tools.diagnosis.configuration.weights import small_weights
from pyvrrp.tools.diagnosis.findings.finding import finding
from pyvrrp.tools.diagnosis.neighbors.network import differing_settings, role_checks
from pyvrrp.tools.diagnosis.neighbors.tracked_gateway import cut_off_interfaces, silent_routers, unanswered_probes
from pyvrrp.tools.diagnosis.services.database_logins import checks_without_replica

if TYPE_CHECKING:
    from pyvrrp.tools.diagnosis.examinations import Examination


def not_loaded(case: Case) -> Iterator[ConfigProblem]:
    """The file was changed, but the daemon still uses the previous configuration."""
    if case.plan is not None and case.plan.get("applied") is False:
        effect = "it uses the previous configuration until it restarts"
        message, command = f"the daemon refuses to load {case.file}", "pyvrrp reload --plan"
        yield finding("not-loaded", message, effect, command, hint="this shows why")
    elif case.plan is not None and case.plan.get("changes"):
        message, effect = f"the daemon does not use the changes in {case.file} yet", "clients are served as before"
        yield finding("not-loaded", message, effect, "pyvrrp reload", hint="pyvrrp reload --plan shows the changes")


def replaced_files(case: Case) -> Iterator[ConfigProblem]:
    """needrestart ignores the daemon, so nothing else reminds the operator after an upgrade of the system."""
    if case.status is None:
        return
    command, hint = "pyvrrp restart", "this causes no failover"
    if problem := python_problem(case.status.daemon):
        yield finding("replaced-files", problem, "", command, hint=hint)
        return
    for daemon in case.host.daemons:
        if daemon.replaced and daemon.pid == case.status.daemon.pid:
            message = f"pyvrrpd still uses the {' and the '.join(daemon.replaced)} from before an upgrade"
            yield finding("replaced-files", message, "it may lack security fixes", command, Severity.NOTICE, hint)


def given_up(case: Case) -> Iterator[ConfigProblem]:
    """After a planned failover, this director is master only if no other one is."""
    for instance in case.snapshots:
        if instance.failover == "on":
            name, effect = instance.sync_group or instance.name, "this director is master only as a last resort"
            message = f"pyvrrp failover is in effect for {name}"
            yield finding("failover", message, effect, f"pyvrrp resume {quote(name)}", Severity.NOTICE)


def numbers_ahead(case: Case) -> Iterator[ConfigProblem]:
    """Finds sequence numbers of auth_hmac that are ahead of the clock, here and on connected directors."""
    if case.status is None:
        return
    now, others, names = case.status.taken_epoch, case.status.other_directors or (), []
    clocks = {other.address: now + other.clock_ahead for other in others if other.is_there}
    signed = {instance.name: instance.auth_hmac for instance in case.instances}
    for instance in case.snapshots:
        if hmac := signed.get(instance.name):
            theirs = [(number, clocks[sender]) for sender, number in instance.auth_marks if sender in clocks]
            lead = max((number >> 32) - clock // SECOND for number, clock in [(instance.auth_number, now), *theirs])
            if lead > hmac.time_window and hmac.monotonic:
                names.append(instance.name)
    if names:
        message = f"a sequence number of {listing(names, short=True)} (auth_hmac) is ahead of the clock"
        effect = (
            "after each stop and start of that director, its takeover causes a split brain"
            " for about four advertisements."
            " A downgrade, or a change to `anti_replay time`, can cause a lasting one"
        )
        hint = (
            "correct the clock that is behind. If the dates are right and this notice stays,"
            " stop the daemons of all directors before you start any again."
            " Compare their dates with this command"
        )
        yield finding("sequence-number", message, effect, "date -u", Severity.NOTICE, hint)


def unconnected_masters(case: Case) -> Iterator[ConfigProblem]:
    """With `keep_connections`, a backup must be connected to its master."""
    if case.status is None:
        return
    masters = {instance.master_address for instance in case.status.instances if instance.state == "BACKUP"}
    for other in case.status.other_directors or ():
        if other.problem and other.address in masters:
            message = f"keep_connections copies nothing from {other.address}: {other.problem}"
            effect = "a takeover cuts the connections of clients"
            yield finding("keep-connections", message, effect, "pyvrrp doctor", machine=other.address)


def differing_directors(case: Case) -> Iterator[ConfigProblem]:
    """The directors compare what they use, so a file that is not loaded yet may be right already."""
    if case.status is None or (case.plan is not None and case.plan.get("changes")):
        return
    for director in case.status.other_directors or ():
        if director.differences:
            message = f"the configuration of {director.address} differs ({'; '.join(director.differences)})"
            yield differing_settings(message, case.file, has_servers=bool(case.config.virtual_servers))


def shown(case: Case) -> Iterator[ConfigProblem]:
    """The problems in the first lines of `pyvrrp show` whose cause is known there."""
    if case.status is None:
        return
    roles = role_checks(case)
    without_replica = checks_without_replica(case)
    for sentence in summarize(case.status):
        if sentence.command and sentence.check != "status":
            is_replica = bool(sentence.backup_checks) and roles.issuperset(sentence.backup_checks)
            severity = Severity.NOTICE if sentence.can_be_meant or is_replica else Severity.WARNING
            is_healthy = is_replica and without_replica.isdisjoint(sentence.backup_checks)
            hint = "this is right on a replica: the address follows the primary" if is_healthy else sentence.hint
            yield finding(
                sentence.check,
                sentence.text.removesuffix("."),
                "",
                sentence.command,
                severity,
                hint,
                machine=sentence.machine,
                down_servers=sentence.down_servers,
            )


def unexplained(status: Status) -> Iterator[ConfigProblem]:
    """Yields the problems in the first lines of `pyvrrp show` whose cause no examination knows."""
    for sentence in summarize(status):
        is_fault = sentence.verdict is not Verdict.OK and not sentence.can_be_meant
        if sentence.check == "status" and (is_fault or sentence.command):
            message = sentence.text.removesuffix(SEE_DOCTOR).removesuffix(".")
            hint = "this has the details"
            yield finding(sentence.check, message, "", "pyvrrp show", hint=hint, down_servers=sentence.down_servers)


def successor(status: Status | None) -> Successor | None:
    """Who would take over from this director; None if nobody can know it, or another one is master already."""
    if status is None:
        return None
    doubled = {*status.unheard_masters, *(instance.name for instance in status.instances if instance.second_master)}
    found = (successor for name, successor in status.successors.items() if name not in doubled)
    return min(found, key=lambda successor: successor.address is not None, default=None)


DAEMON: Final[tuple[Examination, ...]] = (
    not_loaded,
    replaced_files,
    cut_off_interfaces,
    shown,
    given_up,
    numbers_ahead,
    unconnected_masters,
    differing_directors,
    short_gaps,
    small_weights,
    shell_errors,
    silent_routers,
    unanswered_probes,
)
"""The examinations that need the status of the daemon."""
