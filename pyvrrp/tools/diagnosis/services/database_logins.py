"""Tries the check that ``pyvrrp init`` writes for a database. If it cannot ask, no director may ever get the VIP.

Doctor changes nothing, so it runs no command that it does not know word for word.
"""

from __future__ import annotations

import os
import re
import signal
import subprocess
from collections.abc import Callable, Iterator
from contextlib import suppress
from dataclasses import replace
from shlex import quote
from typing import Final, NamedTuple, TypeAlias

from pyvrrp.core.vrrp.snapshot import TrackerSnapshot
from pyvrrp.errors import ConfigProblem, KernelError, Severity
from pyvrrp.kernel.user_scripts.processes import identify
from pyvrrp.model.scripts import Command, ScriptRules, VrrpScript
from pyvrrp.model.tracked import Tracker
from pyvrrp.sentences import listing
from pyvrrp.terminal import printable
from pyvrrp.tools.database_checks import (
    OFFLINE,
    PATRONI,
    PATRONI_CERTIFICATE,
    PATRONI_WITH_TLS,
    REJECTS_CONNECTIONS,
    ConfiguredCheck,
    Result,
)
from pyvrrp.tools.diagnosis.case import Case
from pyvrrp.tools.diagnosis.facts import NEEDS_ROOT, Unread
from pyvrrp.tools.diagnosis.findings.evidence import trackers_succeed
from pyvrrp.tools.diagnosis.findings.finding import edit, finding, unchecked
from pyvrrp.tools.diagnosis.services.unsafe_database_checks import CHECK, listeners_of, tracked_checks

_SERVICE_ENVIRONMENT: Final = {"PATH": "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"}
"""Under systemd, the daemon has neither the home directory nor the variables of the operator's shell."""
_TIMEOUT_SECONDS: Final = 10
_LOGIN_REFUSED: Final = r"(?i)NOAUTH|WRONGPASS|ERROR (?:1045|1698)|password|authentication"
_SERVES_NOBODY: Final = rf"{REJECTS_CONNECTIONS}$|database system is|ERROR 3032|{OFFLINE}|BUSY"
"""The database listens, but PostgreSQL starts or stops, MySQL is in offline_mode, or a script of Redis hangs."""
_KEEPS_VIP: Final = "a master keeps the VIP even if its database becomes read-only, and a backup cannot get the VIP"
_IS_FULL: Final = r"(?i)ERROR 1040|too many (?:connections|clients)|max number of clients|connection slots are reserved"


class Outcome(NamedTuple):
    status: int | None
    """None if the check did not start, or did not end in time."""
    message: str
    """What the check has printed."""


Run: TypeAlias = Callable[[Command, ScriptRules | None], Outcome]


def run_as_daemon(command: Command, rules: ScriptRules | None) -> Outcome:
    """Run a command with the user and the environment that it gets from the daemon. Only root can do that."""
    try:
        identity = identify(command.user, command.group, rules)
        process = subprocess.Popen(
            command.words,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.DEVNULL,
            stderr=subprocess.PIPE,
            cwd="/",
            env=_SERVICE_ENVIRONMENT,
            user=None if identity is None else identity.uid,
            group=None if identity is None else identity.gid,
            extra_groups=None if identity is None else identity.groups,
            start_new_session=True,
        )
    except (KernelError, OSError) as error:
        return Outcome(None, f"it cannot be started: {error}")
    with process:
        try:
            _, errors = process.communicate(timeout=_TIMEOUT_SECONDS)
        except subprocess.TimeoutExpired:
            with suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)
            return Outcome(None, f"the database does not answer within {_TIMEOUT_SECONDS} s")
    return Outcome(process.returncode, printable(" ".join(errors.decode(errors="replace").split())))


def database_logins(case: Case, run: Run = run_as_daemon) -> Iterator[ConfigProblem]:
    """Finds checks that cannot ask their database, and databases that are down."""
    for script, configured in tracked_checks(case):
        yield from _missing_programs(case, script, configured)
        if configured.client is not None and case.host.is_root:
            # Without the VIP in its text, the exit status tells on the master too that the check cannot ask.
            words = ("/bin/sh", "-c", configured.check.shell_text(configured.client))
            outcome = run(replace(script.script, words=words), case.config.global_defs.scripts)
            yield from _judge(case, script, configured, outcome)
            continue
        last_run = _last_run(case, script)
        if configured.vip is not None and last_run is not None and last_run.exit_status == 0 and last_run.stderr:
            yield _succeeds_with_message(script, last_run.stderr)
        if configured.client is not None:
            unread = Unread(f"the result of vrrp_script {script.name}", NEEDS_ROOT, "")
            yield from unchecked([unread], f"pyvrrp doctor {quote(case.file)}")
        elif case.before_start:
            yield _changed(script)


def checks_without_replica(case: Case) -> set[str]:
    """The names of the checks of `pyvrrp init` whose last run in the daemon has not found a working replica."""
    last_runs = {script.name: _last_run(case, script) for script, _ in tracked_checks(case)}
    return {name for name, run in last_runs.items() if run is None or run.exit_status != Result.READ_ONLY}


def _last_run(case: Case, script: VrrpScript) -> TrackerSnapshot | None:
    if case.status is None or case.status.vrrp is None:
        return None
    trackers = case.status.vrrp.trackers
    return next(
        (tracker for tracker in trackers if (tracker.kind, tracker.name) == (Tracker.SCRIPT, script.name)), None
    )


def _daemon_can_ask(case: Case, script: VrrpScript) -> bool:
    """A check that succeeds only because this director has the VIP also prints a message."""
    last_run = _last_run(case, script)
    succeeds = trackers_succeed([(Tracker.SCRIPT, script.name)])
    return succeeds(case) and last_run is not None and not last_run.stderr


def _has_program(case: Case, name: str) -> bool:
    return any(case.programs.find(f"{directory}/{name}") for directory in _SERVICE_ENVIRONMENT["PATH"].split(":"))


def _missing_programs(case: Case, script: VrrpScript, configured: ConfiguredCheck) -> Iterator[ConfigProblem]:
    """Without iproute2, a check still tells a primary from a replica."""
    if configured.vip is not None:
        program, effect = "ip", "a full database or a changed password takes the VIP away"
    elif configured.check.database == PATRONI.database:
        program, effect = "ss", "it finds the API of Patroni only on localhost"
    else:
        return
    if not _has_program(case, program):
        message = f"vrrp_script {script.name} needs the program {program}, which this machine does not have"
        yield finding(CHECK, message, effect, severity=Severity.NOTICE, hint="install the package iproute2 or iproute")


def _succeeds_with_message(script: VrrpScript, stderr: str) -> ConfigProblem:
    message = f"vrrp_script {script.name} succeeds, but prints `{printable(stderr)}`"
    effect = f"if it cannot ask the database, {_KEEPS_VIP}"
    hint = "this shows its last result"
    return finding(CHECK, message, effect, f"pyvrrp show {quote(script.name)}", hint=hint, is_guess=True)


def _changed(script: VrrpScript) -> ConfigProblem:
    message = f"vrrp_script {script.name} was not tried, because it differs from the check of pyvrrp init"
    effect = "if it cannot ask the database, no director gets the VIP"
    hint = "after the start, this shows its result"
    return finding(CHECK, message, effect, f"pyvrrp show {quote(script.name)}", Severity.NOTICE, hint)


def _judge(case: Case, script: VrrpScript, configured: ConfiguredCheck, outcome: Outcome) -> Iterator[ConfigProblem]:
    check = configured.check
    if outcome.status == Result.WRITABLE:
        return
    serves_nobody = re.search(_SERVES_NOBODY, outcome.message) or not listeners_of(case, check)
    is_down = outcome.status == Result.DOWN and serves_nobody
    if outcome.status != Result.READ_ONLY and not is_down:
        yield _cannot_ask(case, script, configured, outcome)
    elif is_down and not case.before_start:
        yield finding(
            "service-down", outcome.message, "this director cannot serve clients", hint=f"start {check.database}"
        )
    elif is_down:  # a cluster manager may start it later, and the check keeps the VIP away until then
        effect = "this director gets no VIP now, and it is not known whether the check can log in"
        hint = f"run doctor again when {check.database} runs"
        again = f"pyvrrp doctor --before-start {quote(case.file)}"
        yield finding("tracker", outcome.message, effect, again, Severity.NOTICE, hint)
    elif case.before_start:  # later, the daemon's status says it
        effect = f"this director gets the VIP only after {check.database} accepts writes here"
        hint = "this is right on a replica. The database of another director must be the primary"
        yield finding("tracker", outcome.message, effect, severity=Severity.NOTICE, hint=hint)


def _cannot_ask(case: Case, script: VrrpScript, configured: ConfiguredCheck, outcome: Outcome) -> ConfigProblem:
    name = configured.check.database
    reason = outcome.message.removeprefix(f"cannot ask {name}: ").removeprefix(f"{name} is down: ")
    effect = "this director never gets the VIP, even if its database accepts writes"
    if outcome.status == Result.CANNOT_ASK and configured.vip is not None:
        effect = _KEEPS_VIP
    hint, command = _cure(case, script, configured, outcome)
    return finding(
        CHECK,
        f"vrrp_script {script.name} cannot ask {name} ({reason})",
        effect,
        command,
        hint=hint,
        contradicted_by=lambda case: _daemon_can_ask(case, script),
    )


def _cure(case: Case, script: VrrpScript, configured: ConfiguredCheck, outcome: Outcome) -> tuple[str, str]:
    """The hint and the command for a check that cannot ask. The words of the client only choose the hint."""
    check, name = configured.check, configured.check.database
    client = (configured.client or "").partition(" ")[0]
    is_patroni = name == PATRONI.database
    edit_check = edit(case.file, case.block("vrrp_script", script.name).line.number)
    if outcome.status == Result.DOWN:
        change = "its port after `port=`" if is_patroni else f"the options for its address or port after `{client}`"
        return f"{name} listens on {listing(listeners_of(case, check), short=True)}. Write {change}", edit_check
    if re.search(rf"{client}: (?:command )?not found", outcome.message):
        return f"install the program {client} on each director, in /usr/bin or /usr/local/bin", ""
    if is_patroni:
        return _cure_for_patroni(configured), edit_check
    if re.search(_IS_FULL, outcome.message):
        return f"{name} has no free connection. End idle sessions, or raise its limit", ""
    if re.search(_LOGIN_REFUSED, outcome.message):
        hint = f"on each director, let the check read the password from this file. Write {check.password_format}"
        return hint, _edit_secret(check.password_file, script.script.user or "root")
    return f"correct this in {name}, or write the options that `{client}` needs after its name", edit_check


def _cure_for_patroni(configured: ConfiguredCheck) -> str:
    """The options of the check choose the hint, because curl has several messages for a refused certificate."""
    options = (configured.client or "").split()
    hint = f"check that the API of Patroni answers on port {configured.check.port}"
    if "https" not in options:
        return f"{hint}. If it uses TLS, write `{PATRONI_WITH_TLS}` in place of `curl`"
    if "--cert" not in options:
        return f"{hint}. If it demands a client certificate (verify_client: required), {PATRONI_CERTIFICATE}"
    return f"{hint}, that it trusts the client certificate, and that the `user` of the check can read both files"


def _edit_secret(path: str, owner: str) -> str:
    """The command that opens a file which only its owner can read."""
    return f"touch {path} && chmod 600 {path} && chown {quote(owner)} {path} && {edit(path)}"
