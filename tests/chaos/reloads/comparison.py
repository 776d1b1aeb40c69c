"""The system for `sequences`: a daemon that reloads, and a second machine on which the same file starts afresh.

A step `BLOCK.SETTING=VALUE` edits the file. `judge` starts the daemon, or else reloads it and checks that:

1. the kernel and the states are those of a fresh start,
2. nothing happened to what the edit did not touch,
3. `--plan` has predicted the result, and `--previous` undoes it. A second reload then returns to the new file.

After `stop`, `judge` checks that the machine is as it was before the start.
"""

from __future__ import annotations

import difflib
import shutil
import tempfile
from abc import ABC, abstractmethod
from collections.abc import Callable, Iterable, Iterator
from contextlib import AbstractContextManager
from dataclasses import dataclass
from pathlib import Path
from typing import Generic, Protocol, TypeVar

from examples.lab.tracebacks import find_tracebacks
from pyvrrp.cli.reload import ask_for_reload
from pyvrrp.config import load
from pyvrrp.observe.control import NoDaemonError, read_status, socket_path
from pyvrrp.observe.status import Status
from pyvrrp.reload_plan.plan import ReloadReport
from tests.chaos.reloads.edits import STOP, Settings
from tests.topology.helpers.daemons import OURS, Daemon
from tests.topology.helpers.net import Host, Net
from tests.unit.config.helpers.files import source
from tests.waiting import WITHIN, stretched, until


class File(Protocol):
    @property
    def text(self) -> str: ...


F = TypeVar("F", bound=File)


class WrongError(Exception):
    """The daemon has done something wrong. The arguments say what."""


@dataclass(frozen=True)
class Outcome(Generic[F]):
    """What a daemon has made of a file."""

    file: F
    status: Status
    facts: frozenset[str]
    """What the kernel has, and the states."""


@dataclass(frozen=True)
class Reload(Generic[F]):
    before: Outcome[F]
    after: Outcome[F]
    plan: ReloadReport
    events: list[str]
    """The changes in the kernel, in order."""


class Comparison(ABC, Generic[F]):
    """See `sequences.System`. A subclass sets up both machines, and then calls `remember_machines`."""

    patience: float = WITHIN
    """Seconds after which a difference counts."""

    def __init__(self, settings: Settings) -> None:
        self.settings = settings
        self.directory = Path(tempfile.mkdtemp(prefix="reloads-"))
        self.net = Net()
        self.host = self.net.add_host("reloaded")
        self.fresh_host = self.net.add_host("fresh")
        self._daemons: dict[Host, Daemon] = {}
        self.untouched: dict[Host, set[str]] = {}
        """What the kernel of each machine has without a daemon."""
        self._last: Outcome[F] | None = None
        self._files: list[str] = []
        self._is_stopping = False

    # What differs between instances and pools.

    @abstractmethod
    def file(self) -> F:
        """The file with the present settings."""

    @abstractmethod
    def kernel(self, host: Host) -> set[str]:
        """What the kernel has."""

    @abstractmethod
    def facts(self, host: Host, file: F, status: Status) -> set[str]:
        """What must be the same after a reload and after a fresh start."""

    @abstractmethod
    def pending(self, host: Host, file: F, status: Status) -> Iterable[str]:
        """What the daemon has not finished yet."""

    @abstractmethod
    def watched(self) -> AbstractContextManager[list[str]]:
        """After this context, the list has all changes in the kernel of the daemon that reloads."""

    @abstractmethod
    def disturbed(self, reload: Reload[F]) -> Iterable[str]:
        """What the reload has changed although the edit did not touch it."""

    @abstractmethod
    def unplanned(self, reload: Reload[F]) -> Iterable[str]:
        """The differences between the plan and the result."""

    def change_machines(self) -> bool:
        """Apply the settings that are not in the file. Returns whether one has changed."""
        return False

    # Steps.

    def remember_machines(self) -> None:
        self.untouched = {host: self.kernel(host) for host in (self.host, self.fresh_host)}

    def play(self, *words: str) -> None:
        [step] = words
        if step == STOP:
            self._is_stopping = True
            return
        key, _, value = step.partition("=")
        assert key in self.settings, f"there is no setting {key}"
        self.settings[key] = value

    def judge(self) -> list[str]:
        try:
            self._judge()
        except WrongError as error:
            return list(error.args)
        return []

    def _judge(self) -> None:
        if self._is_stopping:
            self._is_stopping, self._last = False, None
            self._stop(self.host)
            return
        if self.change_machines() and self._last is not None:
            self._last = self._like_fresh_start(self._last.file, "after a change of the machine")
        file = self.file()
        if self._last is None:
            self._files = [file.text]
            self._start(self.host, file)
            self._last = self._like_fresh_start(file, "after the start")
        elif file.text != self._last.file.text:
            self._files = [self._last.file.text, file.text]
            before = self._like(self._last, "some time after the last reload")
            self._daemons[self.host].conf.write_text(file.text)
            after = self._reload(before, "the reload", lambda name: self._like_fresh_start(file, name))
            if self._files_differ:
                undone = self._reload(after, "--previous", lambda name: self._like(before, name), previous=True)
                after = self._reload(undone, "the reload after --previous", lambda name: self._like(after, name))
            self._last = after

    @property
    def _files_differ(self) -> bool:
        """Whether the last edit has changed the meaning of the file. Otherwise there is nothing to undo."""
        old, new = (load(source(text)).config for text in self._files)
        return bool(old != new)

    def _reload(
        self, before: Outcome[F], name: str, result: Callable[[str], Outcome[F]], *, previous: bool = False
    ) -> Outcome[F]:
        """Reload as `pyvrrp reload` does. `result` waits for the right outcome."""
        daemon = self._daemons[self.host]
        path, logged = socket_path(daemon.pid), len(daemon.log())
        with self.watched() as events:
            plan = ask_for_reload(path, before.status, plan=True, previous=previous)
            report = ask_for_reload(path, before.status, plan.forecasts, plan=False, previous=previous)
            errors = [message for message in plan.messages if ": error: " in message]
            if plan.applied is not None or not report.applied or report.problems or errors:
                raise WrongError(f"{name} reports problems", *plan.problems, *report.problems, *errors)
            after = result(f"after {name}")
        reload, log = Reload(before, after, plan, events), daemon.log()[logged:]
        problems = [*self.disturbed(reload), *self.unplanned(reload), *find_tracebacks(log)]
        problems += [f"the log blames others: {line}" for line in log.splitlines() if "another program" in line]
        if report.changes != plan.changes:
            problems.append(f"the report differs from the plan: {set(report.changes) ^ set(plan.changes)}")
        if problems:
            raise WrongError(*(f"{problem} ({name})" for problem in problems))
        return after

    # The two daemons.

    def _start(self, host: Host, file: F) -> None:
        self._daemons[host] = Daemon(OURS, host, self.directory, file.text)

    def _stop(self, host: Host) -> None:
        if (daemon := self._daemons.get(host)) is None:
            return
        if (status := daemon.stop(stretched(2 * WITHIN))) or find_tracebacks(daemon.log()):
            raise WrongError(f"the {host.name} daemon ends with status {status}", *find_tracebacks(daemon.log()))
        del self._daemons[host]
        self._wait(lambda: differences(self.kernel(host), self.untouched[host]), f"{host.name} daemon stopped")

    def _outcome(self, host: Host, file: F) -> Outcome[F] | list[str]:
        """The outcome, or what is not finished yet."""
        daemon = self._daemons[host]
        if daemon.process.poll() is not None:
            raise WrongError(f"the {host.name} daemon has ended", *daemon.log().splitlines()[-5:])
        try:
            status = read_status(socket_path(daemon.pid), stretched(WITHIN))
        except NoDaemonError:
            return [f"the {host.name} daemon does not listen"]
        if pending := [f"{text} on the {host.name} machine" for text in self.pending(host, file, status)]:
            return pending
        return Outcome(file, status, frozenset(self.facts(host, file, status)))

    def _like_fresh_start(self, file: F, when: str) -> Outcome[F]:
        """Wait until both daemons have the same outcome."""
        self._start(self.fresh_host, file)
        fresh = self._daemons[self.fresh_host]
        until(lambda: "Startup complete" in fresh.log() or fresh.process.poll() is not None, describe=fresh.log)
        outcome = self._same(file, lambda: self._outcome(self.fresh_host, file), when)
        self._stop(self.fresh_host)
        return outcome

    def _like(self, expected: Outcome[F], when: str) -> Outcome[F]:
        return self._same(expected.file, lambda: expected, when)

    def _same(self, file: F, expected: Callable[[], Outcome[F] | list[str]], when: str) -> Outcome[F]:
        outcomes: list[Outcome[F]] = []

        def problems() -> list[str]:
            if isinstance(wanted := expected(), list):
                return wanted
            if isinstance(outcome := self._outcome(self.host, file), list):
                return outcome
            outcomes.append(outcome)
            return differences(outcome.facts, wanted.facts)

        self._wait(problems, when)
        return outcomes[-1]

    def _wait(self, problems: Callable[[], list[str]], when: str) -> None:
        found: list[str] = []

        def is_right() -> bool:
            found[:] = problems()
            return not found

        try:
            until(is_right, within=self.patience)
        except AssertionError:
            if not found:
                raise
            raise WrongError(*(f"{problem} ({when})" for problem in found)) from None

    # The end.

    def describe(self) -> str:
        return "\n".join(self._report())

    def _report(self) -> Iterator[str]:
        yield "--- the file, with the last edit ---"
        if self._files:
            old, new = self._files[0].splitlines(), self._files[-1].splitlines()
            yield from (line for line in difflib.ndiff(old, new) if not line.startswith("?"))
        for path in sorted(self.directory.glob("*.log")):
            yield f"--- the end of {path.name} ---"
            yield from path.read_text(errors="replace").splitlines()[-60:]

    def close(self) -> None:
        for daemon in self._daemons.values():
            daemon.kill()
        self.net.close()
        shutil.rmtree(self.directory)


def differences(present: set[str] | frozenset[str], wanted: set[str] | frozenset[str]) -> list[str]:
    missing = [f"missing: {fact}" for fact in sorted(wanted - present)]
    return missing + [f"too much: {fact}" for fact in sorted(present - wanted)]
