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
from shlex import quote
from typing import Final, NamedTuple, TypeAlias

from pyvrrp.errors import ConfigProblem, KernelError, Severity
from pyvrrp.kernel.listeners import Listener
from pyvrrp.kernel.processes import identify
from pyvrrp.model.scripts import Command, ScriptRules, VrrpScript
from pyvrrp.model.tracked import Tracker
from pyvrrp.sentences import listing
from pyvrrp.terminal import printable
from pyvrrp.tools.diagnosis.case import Case
from pyvrrp.tools.diagnosis.evidence import trackers_succeed
from pyvrrp.tools.diagnosis.facts import NEEDS_ROOT, Unread
from pyvrrp.tools.diagnosis.finding import edit, finding, unchecked
from pyvrrp.tools.write_checks import BY_PROCESS, Result, WriteCheck, find_write_check

CHECK: Final = "database-check"
_SERVICE_ENVIRONMENT: Final = {"PATH": "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"}
"""Under systemd, the daemon has neither the home directory nor the variables of the operator's shell."""
_TIMEOUT_SECONDS: Final = 10
_LOGIN_REFUSED: Final = r"(?i)NOAUTH|WRONGPASS|access denied|password|authentication"
_STARTS_OR_STOPS: Final = "database system is"
"""PostgreSQL says this while it listens, but lets nobody in yet."""
_SENTINEL_PORT: Final = 26379


class Outcome(NamedTuple):
    status: int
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
        return Outcome(Result.CANNOT_ASK, f"it cannot be started: {error}")
    with process:
        try:
            _, errors = process.communicate(timeout=_TIMEOUT_SECONDS)
        except subprocess.TimeoutExpired:
            with suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)
            return Outcome(Result.CANNOT_ASK, f"the database does not answer within {_TIMEOUT_SECONDS} s")
    return Outcome(process.returncode, printable(" ".join(errors.decode(errors="replace").split())))


def database_logins(case: Case, run: Run = run_as_daemon) -> Iterator[ConfigProblem]:
    """Finds checks that cannot ask their database, and databases that are down."""
    for script, check in _write_checks(case):
        client = check.find_client(script.script)
        if client is None:
            if case.before_start:
                yield _changed(script)
        elif not case.host.is_root:
            unread = Unread(f"the result of vrrp_script {script.name}", NEEDS_ROOT, "")
            yield from unchecked([unread], f"pyvrrp doctor {quote(case.file)}")
        else:
            outcome = run(script.script, case.config.global_defs.scripts)
            yield from _judge(case, script, check, client, outcome)


def _write_checks(case: Case) -> Iterator[tuple[VrrpScript, WriteCheck]]:
    tracked = {track.name for instance in case.instances for track in instance.track_script}
    for script in case.config.vrrp_scripts:
        if script.name in tracked and (check := find_write_check(script.script)) is not None:
            yield script, check


def _changed(script: VrrpScript) -> ConfigProblem:
    message = f"vrrp_script {script.name} was not tried, because it differs from the check of pyvrrp init"
    effect = "if it cannot ask the database, no director gets the VIP"
    hint = "after the start, this shows its result"
    return finding(CHECK, message, effect, f"pyvrrp show {quote(script.name)}", Severity.NOTICE, hint)


def _judge(case: Case, script: VrrpScript, check: WriteCheck, client: str, outcome: Outcome) -> Iterator[ConfigProblem]:
    if outcome.status == Result.WRITABLE:
        return
    is_down = outcome.status == Result.DOWN and (_STARTS_OR_STOPS in outcome.message or not _listeners(case, check))
    if outcome.status != Result.READ_ONLY and not is_down:
        yield _cannot_ask(case, script, check, client, outcome)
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


def _listeners(case: Case, check: WriteCheck) -> list[Listener]:
    """The sockets of the database. If it runs in a container, another program may listen on its port."""
    return [
        socket
        for socket in case.host.listeners
        if socket.protocol == "tcp"
        and socket.port != _SENTINEL_PORT
        and (socket.port == check.port or any(BY_PROCESS.get(owner.name) is check for owner in socket.owners))
    ]


def _cannot_ask(case: Case, script: VrrpScript, check: WriteCheck, client: str, outcome: Outcome) -> ConfigProblem:
    reason = outcome.message.removeprefix(f"cannot ask {check.database}: ").removeprefix(f"{check.database} is down: ")
    command = edit(case.file, case.block("vrrp_script", script.name).line.number)
    if outcome.status == Result.DOWN:
        sockets = listing(_listeners(case, check), short=True)
        hint = f"{check.database} listens on {sockets}. Write the options for its address or port after `{client}`"
    elif re.search(rf"{client}: (?:command )?not found", reason):
        hint, command = f"install the program {client} on each director, in /usr/bin or /usr/local/bin", ""
    elif re.search(_LOGIN_REFUSED, reason):
        hint = f"on each director, let the check read the password from this file. Write {check.password_format}"
        command = _edit_secret(check.password_file, script.script.user or "root")
    else:
        hint = f"correct this in {check.database}, or write the options that `{client}` needs after its name"
    return finding(
        CHECK,
        f"vrrp_script {script.name} cannot ask {check.database} ({reason})",
        "this director never gets the VIP, even if its database accepts writes",
        command,
        hint=hint,
        contradicted_by=trackers_succeed([(Tracker.SCRIPT, script.name)]),
    )


def _edit_secret(path: str, owner: str) -> str:
    """The command that opens a file which only its owner can read."""
    return f"touch {path} && chmod 600 {path} && chown {quote(owner)} {path} && {edit(path)}"
