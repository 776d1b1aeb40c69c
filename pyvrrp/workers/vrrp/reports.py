"""Log lines, notifications and the IPVS synchronization daemon: what follows a change of state, but is not urgent."""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import replace
from typing import TYPE_CHECKING, Final, assert_never

from pyvrrp.core.failed_scripts import FailedScript
from pyvrrp.core.notes import Kind, Level, Log, Note
from pyvrrp.core.vrrp.messages import (
    Action,
    ReportAction,
    ReportGroup,
    ReportLowerPriority,
    ReportPriority,
    ReportReplaced,
    ReportTransition,
)
from pyvrrp.core.vrrp.snapshot import Cause, Transition, VrrpSnapshot, sentence_of
from pyvrrp.model.config import Config
from pyvrrp.model.vrrp import State
from pyvrrp.workers.vrrp.needed_parts import needs_notifications
from pyvrrp.workers.vrrp.notifier import GROUP, INSTANCE, VrrpNotifier

if TYPE_CHECKING:
    from pyvrrp.workers.vrrp.ipvs_sync import IpvsSync
    from pyvrrp.workers.worker import Worker

WriteLog = Callable[[Level, str], None]
Deferred = Callable[[], Sequence[ReportAction]]
"""Makes reports when it is their turn in the queue. A takeover has no time to format the log lines of -D."""

_AT_ONCE: Final = 16
"""Reports that are handled before the event loop reads packets again."""
_CAUSES: Final[Mapping[Cause, tuple[tuple[Kind, str], ...]]] = {
    Cause.FAILOVER: ((Kind.COMMAND, ""),),
    Cause.RESUMED: ((Kind.WORKER, "vrrp"),),
    Cause.RELOAD: ((Kind.RELOAD, ""),),
    Cause.STOPPED: ((Kind.DAEMON, ""),),
}
_BY_PRIORITY: Final = frozenset((Cause.HIGHER, Cause.PREEMPTED, Cause.LOST_TIE))


class Reports:
    """A queue of reports. Modules that the configuration does not need are not imported."""

    def __init__(self, worker: Worker, is_deadline_due: Callable[[], bool]) -> None:
        self._worker = worker
        self.is_deadline_due = is_deadline_due
        self._queue: deque[tuple[ReportAction | Deferred, WriteLog]] = deque()
        self._is_later = False
        """Whether the queue will be handled later."""
        self._notifier: VrrpNotifier | None = None
        self._sync: IpvsSync | None = None
        self._changed_by_masters: frozenset[str] = frozenset()
        """Instances whose second master may have moved the addresses in the `cloud`, or raised our sequence number."""

    def configure(self, config: Config) -> None:
        if self._notifier is None and needs_notifications(config):
            self._notifier = VrrpNotifier(self._worker)
        if self._notifier is not None:
            self._notifier.configure(config)
        self._configure_sync(config)
        instances = config.vrrp_instances
        self._changed_by_masters = frozenset(each.name for each in instances if each.cloud or each.auth_hmac)

    @property
    def failed_scripts(self) -> tuple[FailedScript, ...]:
        return () if self._notifier is None else self._notifier.failed_scripts

    def adopt(self, previous: VrrpSnapshot | None) -> None:
        """Continue with the failed scripts of the previous worker."""
        if self._notifier is not None and previous is not None:
            self._notifier.keep_failed(previous.failed_scripts)

    def _configure_sync(self, config: Config) -> None:
        """Let the IPVS synchronization daemon follow its instance, if there is one (lvs_sync_daemon)."""
        ipvs = config.global_defs.ipvs
        if self._sync is None and (ipvs is None or ipvs.lvs_sync_daemon is None):
            return
        from pyvrrp.workers.vrrp.ipvs_sync import IpvsSync, sync_daemon_of

        if self._sync is None:
            from pyvrrp.kernel.lvs.ipvs import LinuxIpvs
            from pyvrrp.kernel.netns import namespace_path

            place = namespace_path(ipvs.net_namespace_ipvs if ipvs else None)
            self._sync = IpvsSync(LinuxIpvs(place, patience=1.0), self._worker.log)
            self._sync.watch()
            self._sync.watch_device(place)
        self._sync.configure(sync_daemon_of(config))

    def note_states(self, states: Iterable[tuple[str, str]]) -> None:
        """Let the IPVS synchronization daemon know the states of all instances."""
        if self._sync is not None:
            for name, state in states:
                self._sync.state_changed(name, state)

    def reloaded(self, snapshot: Callable[[], VrrpSnapshot]) -> None:
        """Write all states to the FIFOs, if the configuration wants that after a reload."""
        if self._notifier is not None and self._notifier.wants_states:
            self.handle_all()
            self._notifier.write_states(snapshot())

    def put(self, reports: Iterable[ReportAction | Deferred], write_log: WriteLog) -> None:
        """Add reports to the queue, and handle some now. `write_log` gets their log lines."""
        self._queue.extend((report, write_log) for report in reports)
        if not self._is_later:
            self._handle_some()

    @contextmanager
    def put_before(self, reports: Iterable[ReportAction | Deferred], write_log: WriteLog) -> Iterator[None]:
        """Queue these reports ahead of those that the `with` block adds. The block is urgent, so they wait for it."""
        is_later, self._is_later = self._is_later, True
        self.put(reports, write_log)
        yield
        self._is_later = is_later
        if not is_later:
            self._handle_some()

    def note_resumed(self, transitions: Iterable[Transition]) -> None:
        """Call this before `put`. An instance that was MASTER in a crashed worker may become MASTER again."""
        if self._notifier is not None:
            self._notifier.undecided.update(
                transition.instance
                for transition in transitions
                if transition.cause is Cause.RESUMED and transition.new == State.BACKUP.name
            )

    def _handle_some(self) -> None:
        """Handle a few reports, and the others after other events."""
        for _ in range(_AT_ONCE):
            if not self._queue:
                break
            self._handle_next()
            if self.is_deadline_due():
                break
        self._is_later = bool(self._queue)
        if self._is_later:
            asyncio.get_running_loop().call_soon(self._handle_some)

    def handle_all(self) -> None:
        while self._queue:
            self._handle_next()

    def _handle_next(self) -> None:
        entry, write_log = self._queue.popleft()
        if callable(entry):
            self._queue.extendleft((report, write_log) for report in reversed(entry()))
        else:
            self._handle(entry, write_log)

    def gave_up(self, instances: Collection[str]) -> None:
        """These instances were MASTER in a crashed worker, and stay BACKUP."""
        if self._notifier is not None:
            self._notifier.gave_up(instances)

    async def stop(self) -> None:
        self.handle_all()
        if self._notifier is not None:
            await self._notifier.finish()

    def _handle(self, report: ReportAction, write_log: WriteLog) -> None:
        notifier = self._notifier
        match report:
            case Log(level, text, note):
                write_log(level, text)
                if note is not None:
                    self._worker.happened(note)
                    if note.kind is Kind.TWO_MASTERS:  # the next worker needs a raised sequence number
                        self._worker.state_changed()
            case ReportTransition(transition):
                self._log_transition(transition)
                self._worker.happened(note_of(transition))
                name, state = transition.instance, transition.new
                if notifier is not None:
                    old, reason = transition.old, transition.reason
                    notifier.state_changed(INSTANCE, name, state, transition.priority, old_state=old, reason=reason)
                if self._sync is not None:
                    self._sync.state_changed(name, state)
                self._worker.state_changed()
            case ReportGroup(name, state):
                if notifier is not None:
                    notifier.state_changed(GROUP, name, state)
            case ReportLowerPriority(name, priority):
                if notifier is not None:
                    notifier.lower_priority_received(name, priority)
                if name in self._changed_by_masters:
                    self._worker.state_changed()
            case ReportPriority(name, state, priority):
                if notifier is not None:
                    notifier.priority_changed(name, state, priority)
                self._worker.state_changed()  # the next worker needs the result of the tracker
            case ReportReplaced(name):
                self.gave_up((name,))
                self._worker.state_changed()
            case _:
                assert_never(report)

    def _log_transition(self, transition: Transition) -> None:
        """Log the reason, then keepalived's line."""
        name, old, new = transition.instance, transition.old, transition.new
        self._worker.log(Level.INFO, f"({name}) {sentence_of(transition.cause, transition.detail)}")
        suffix = " (init)" if old == State.INIT.name and new == State.BACKUP.name else ""
        self._worker.log(Level.NOTICE, f"({name}) Entering {new} STATE{suffix}")


def with_operator_as_cause(actions: Iterable[Action]) -> list[Action]:
    """Have new priorities name the reload or the command that changed the configuration."""
    found = list(actions)
    for place, action in enumerate(found):
        if isinstance(action, Log) and (note := action.note) is not None and note.kind is Kind.PRIORITY:
            after = (*note.after, (Kind.RELOAD, ""), (Kind.COMMAND, ""))
            found[place] = replace(action, note=replace(note, after=after))
    return found


def note_of(transition: Transition) -> Note:
    """The change of state for `pyvrrp events`, and what may have caused it."""
    name, cause = transition.instance, transition.cause
    if cause in _CAUSES:
        after = _CAUSES[cause]
    elif cause is Cause.GROUP:
        after = ((Kind.STATE, transition.detail),)
    else:
        after = ((Kind.PRIORITY, name),) if cause in _BY_PRIORITY else ()
    return Note(
        kind=Kind.STATE,
        subject=name,
        text=f"{transition.old} to {transition.new}",
        why=sentence_of(cause, transition.detail),
        after=after,
        state=transition.new,
        at=transition.at,
    )
