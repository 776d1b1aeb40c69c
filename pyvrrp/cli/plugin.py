"""``pyvrrp status --plugin``: a check for Nagios, Icinga, Checkmk and Zabbix.

It follows the guidelines of the Monitoring Plugins: whatever happens, it prints one line on stdout, and its exit status
is a `Verdict`. The sentences and their verdicts are those of `pyvrrp show`.
"""

from __future__ import annotations

import sys
import time
from collections import Counter
from collections.abc import Callable, Iterator
from typing import Final

from pyvrrp import __version__
from pyvrrp.cli.deadline import DeadlineError, deadline
from pyvrrp.cli.show import needed_part
from pyvrrp.observe.control import GROUP, SOCKET_DIRECTORY, ControlError, NoDaemonError, NotAllowedError, read_status
from pyvrrp.observe.selection import UnknownNameError, as_shown, find_daemon, select_part
from pyvrrp.observe.status import Status
from pyvrrp.observe.summary import installation_problems, summarize
from pyvrrp.observe.summary_lvs import hidden_failures
from pyvrrp.observe.verdicts import Sentence, Verdict, worst_first, worst_verdict
from pyvrrp.terminal import printable
from pyvrrp.version import describe, own_commit

DEFAULT_TIMEOUT_SECONDS: Final = 8.0
"""check_nrpe gives up after 10 s."""
_PROBE_POLL_SECONDS: Final = 0.3
"""The check waits for a probe that its first question has started, because the next check may be minutes away."""
_MAX_TEXT_BYTES: Final = 700
"""Version 2 of NRPE transfers 1,023 bytes, and the performance data must fit too."""
_ESCAPES: Final = {ord(character): f"\\x{ord(character):02x}" for character in "|<\\"}
"""Monitoring programs take these for the start of performance data, of HTML, and of an escaped line break."""


def check(
    name: str | None = None,
    *,
    timeout: float | None = None,
    socket: str | None = None,
    netns: str | None = None,
    directory: str = SOCKET_DIRECTORY,
) -> int:
    """Judge the daemon, or only the objects called `name`, and print the result. Returns the exit status."""
    name = None if name is None else as_shown(name)
    timeout = timeout or DEFAULT_TIMEOUT_SECONDS
    try:
        with deadline(timeout):
            part = needed_part(name, json_output=False)
            found = find_daemon(path=socket, netns=netns, directory=directory, timeout=timeout, part=part)
            shown, sentences = _judge(found.status, name)
            end = time.monotonic() + timeout / 2
            while any(service.is_probing for service in shown.virtual_servers) and time.monotonic() < end:
                time.sleep(_PROBE_POLL_SECONDS)
                shown, sentences = _judge(read_status(found.path, timeout, part), name)
            if _needs_all_servers(shown, sentences):
                shown, sentences = _judge(read_status(found.path, timeout), name)
    except DeadlineError:
        return _report(Verdict.UNKNOWN, f"pyvrrpd did not answer within {timeout:g} s.")
    except NoDaemonError as error:
        return _report(Verdict.CRITICAL, f"{error}. Run: systemctl status pyvrrp")
    except NotAllowedError as error:
        return _report(Verdict.UNKNOWN, f"{error}. Add this user to the group {GROUP}, and restart its agent.")
    except (ControlError, UnknownNameError) as error:
        return _report(Verdict.UNKNOWN, str(error))
    has_sessions = shown.bfd is not None and bool(shown.bfd.sessions)
    if name is not None and not sentences and not has_sessions:
        return _report(Verdict.UNKNOWN, f"The name {name} selects no instance, server or BFD session.")
    text = " ".join(f"{sentence.text.removesuffix('.')}." for sentence in worst_first(sentences))
    return _report(worst_verdict(sentences), text or "pyvrrpd reports no fault.", " ".join(_performance_data(shown)))


def print_version() -> int:
    """Print the version. Returns the exit status, which the guidelines demand: nothing was checked."""
    sys.stdout.write(f"pyvrrp {describe(__version__, own_commit())}\n")
    return Verdict.UNKNOWN.value


def run_guarded(command: Callable[[], object]) -> int:
    """Run a command line with --plugin. A wrong one would otherwise exit with 2, which means CRITICAL."""
    try:
        command()  # a check ends with SystemExit
    except Exception as error:
        # The class of the parser's errors depends on the version of typer.
        if hasattr(error, "format_message"):
            return _report(Verdict.UNKNOWN, f"The command line is wrong: {error.format_message()}")
        return _report(Verdict.UNKNOWN, f"The check has failed: {type(error).__name__}: {error}")
    return Verdict.UNKNOWN.value  # as the guidelines demand after --help


def _judge(status: Status, name: str | None) -> tuple[Status, list[Sentence]]:
    """The part of the status that has this name, and the sentences about it."""
    _, shown = select_part(status, name)
    return shown, [*summarize(shown, status), *installation_problems(status)]


def _needs_all_servers(shown: Status, sentences: list[Sentence]) -> bool:
    """Whether the verdict depends on servers that an overview leaves out. They may all be drained."""
    if shown.lvs is None or worst_verdict(sentences) is not Verdict.WARNING:
        return False
    return any(hidden_failures(shown.lvs))


def _performance_data(status: Status) -> Iterator[str]:
    """Values in the form ``label=value;warn;crit;min;max``. Master and backup have the same labels."""
    if status.instances:
        states = Counter(instance.state for instance in status.instances)
        for state in ("MASTER", "BACKUP", "FAULT"):
            yield f"{state.lower()}={states[state]};;;0;{len(status.instances)}"
        takeovers = sum(instance.stats.become_master for instance in status.instances)
        yield f"takeovers={takeovers}c"
    if status.lvs is not None and (totals := status.lvs.count()).virtual_servers:
        yield f"virtual_servers_up={totals.virtual_servers_up};;;0;{totals.virtual_servers}"
        yield f"real_servers_up={totals.real_servers_up};;;0;{totals.real_servers}"
    restarts = sum(worker.restarts for worker in status.daemon.workers)
    yield f"worker_restarts={restarts}c"


def _report(verdict: Verdict, text: str, performance_data: str = "") -> int:
    """Print the line. Returns the exit status."""
    line = f"PYVRRP {verdict.name} - {_as_plain_text(text)}"
    if performance_data:
        line += f" | {performance_data}"
    sys.stdout.write(f"{line}\n")
    return verdict.value


def _as_plain_text(text: str) -> str:
    """Make one short line, in which no name from the configuration has a meaning for the monitoring program."""
    one_line = " ".join(text.split())
    escaped = printable(one_line.translate(_ESCAPES))
    encoded = escaped.encode()
    if len(encoded) <= _MAX_TEXT_BYTES:
        return escaped
    beginning = encoded[:_MAX_TEXT_BYTES].decode(errors="ignore")
    return f"{beginning}... To see the rest, run: pyvrrp show"
