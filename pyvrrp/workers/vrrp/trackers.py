"""Runs the trackers of the vrrp worker.

Their modules are imported only if the configuration uses them.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from functools import partial
from importlib import import_module
from typing import TYPE_CHECKING, Any, Final, Protocol

from pyvrrp.core.notes import Kind, Level, Note
from pyvrrp.core.vrrp.conditions import TRACKER_STATES
from pyvrrp.core.vrrp.messages import Event, InterfaceChanged, InterfaceFacts, TrackerChanged
from pyvrrp.core.vrrp.snapshot import InstanceSnapshot, TrackerSnapshot
from pyvrrp.kernel.devices.link_state import LinkQuery
from pyvrrp.kernel.process.child import CHILD_TIMEOUT_SECONDS
from pyvrrp.kernel.timer import monotonic
from pyvrrp.model.config import Config
from pyvrrp.model.tracked import TRACKER_KINDS, LinkBeat, Tracker, TrackerKind
from pyvrrp.workers.vrrp.replicas import find_replica_checks, mark_replicas

if TYPE_CHECKING:
    from socket import socket

    from pyvrrp.core.kept_results import KeptResult
    from pyvrrp.kernel.process.processlist import ProcessEvents
    from pyvrrp.kernel.user_scripts.processes import Process
    from pyvrrp.model.scripts import Command, VrrpScript
    from pyvrrp.model.tracked import TrackFile
    from pyvrrp.trackers.files import TrackedFiles
    from pyvrrp.trackers.links import LinkTracker
    from pyvrrp.trackers.processes import ProcessTracker
    from pyvrrp.trackers.scripts import ScriptTracker
    from pyvrrp.workers.bfd.session_reports import ReportReceiver

NOT_UP = "not up yet"
_FILE_TIMEOUT_SECONDS: Final = 0.1
"""Seconds to wait for tracked files if the worker may be a master, which must advertise."""


class Follower(Protocol):
    """Follows tracked objects of one kind. It gets functions for the log and for the state of an object: name, whether
    it is up, details."""

    known: dict[str, tuple[bool, str]]
    """The last state of each object, by name."""

    def watch(self, objects: Iterable[Any], previous: Mapping[str, tuple[bool, str]]) -> None:
        """Follow these objects and no others. The states in `previous` count until there are new ones."""

    def close(self) -> None: ...


class Trackers:
    """Runs all trackers of a configuration and passes their results to `handle_event`."""

    def __init__(
        self,
        start: Callable[[Command], Process],
        log: Callable[[Level, str], None],
        handle_event: Callable[[Event], None],
        facts: Callable[[str], InterfaceFacts | None],
        session_line: socket | None = None,
        happened: Callable[[Note], None] = lambda note: None,
    ) -> None:
        """`start` runs a command as its user, or raises KernelError. `facts` returns what netlink reported last about a
        device. The bfd worker sends the states of its sessions to the socket `session_line`. `happened` gets the notes
        about changes.
        """
        self._start = start
        self._log = log
        self._handle_event = handle_event
        self._facts = facts
        self._config = Config()
        self._scripts: ScriptTracker | None = None
        self._files: TrackedFiles | None = None
        self._processes: ProcessTracker | None = None
        self._links: LinkTracker | None = None
        self._polled: frozenset[str] = frozenset()
        """Devices whose link state is polled."""
        self._followers: dict[Tracker, Follower] = {}
        self._session_line = session_line
        self._happened = happened
        self._values: dict[tuple[Tracker, str], bool | int] = {}
        """The last result of each tracker."""
        self._sessions: ReportReceiver | None = None

    def run(self, config: Config, *, starting: bool = False, previous: Iterable[TrackerSnapshot] = ()) -> None:
        """Start the trackers of this configuration and stop all others. Files and processes are read at once.

        `starting`: the instances do not run yet. `previous`: results of the worker that this one replaces.
        """
        self._config = config
        self._receive_sessions(config, starting, previous)
        self._poll_links(config)
        self._watch_files(previous, starting=starting)
        self._count_processes(config, self._continue(Tracker.PROCESS, previous))
        for kind, about in TRACKER_KINDS.items():
            if about.follower:
                self._continue(kind, previous)
                self._follow(kind, about, config, previous)
        self._run_scripts(config.vrrp_scripts, self._continue(Tracker.SCRIPT, previous))

    def stop(self) -> None:
        for tracker in (self._files, self._processes, self._links, *self._followers.values()):
            if tracker is not None:
                tracker.close()
        if self._scripts is not None:
            self._scripts.stop()

    def count_link(self, name: str, facts: InterfaceFacts) -> InterfaceFacts:
        """Replace the link state by the polled one, if the device is polled."""
        if self._links is None:
            return facts
        return replace(facts, up=self._links.is_up(name, facts.up))

    def snapshot(self) -> tuple[TrackerSnapshot, ...]:
        found: list[TrackerSnapshot] = []

        def add(kind: Tracker, name: str, state: str, detail: str = "", number: int | None = None) -> None:
            found.append(TrackerSnapshot(kind=kind.value, name=name, state=state, detail=detail, number=number))

        if self._scripts is not None:
            counts = self._scripts.counts()
            for name, (up, detail) in self._scripts.describe().items():
                script = TrackerSnapshot(
                    kind=Tracker.SCRIPT.value,
                    name=name,
                    state="not run yet" if up is None else TRACKER_STATES[Tracker.SCRIPT][up],
                    detail=detail,
                    number=counts[name],
                    running=self._scripts.is_running(name),
                    has_run=up is not None,
                    stderr=self._scripts.stderr(name),
                    is_pending=not self._scripts.is_confirmed(name),
                    exit_status=self._scripts.exit_status(name),
                )
                found.append(script)
        if self._files is not None:
            for file in self._tracked_files():
                value = self._files.values[file.file]
                add(Tracker.FILE, file.name, str(value), file.file, value)
        if self._processes is not None:
            counts = self._processes.counts()
            for name, (up, detail) in self._processes.describe().items():
                add(Tracker.PROCESS, name, TRACKER_STATES[Tracker.PROCESS][up], detail, counts[name])
        for kind, follower in self._followers.items():
            for name, (up, detail) in follower.known.items():
                add(kind, name, TRACKER_STATES[kind][up], detail)
        if self._sessions is not None:
            for name in sorted(self._tracked(Tracker.BFD)):
                up, detail = self._sessions.known.get(name, (None, NOT_UP))
                add(Tracker.BFD, name, "coming up" if up is None else TRACKER_STATES[Tracker.BFD][up], detail)
                found[-1] = replace(found[-1], is_pending=up is None or detail == NOT_UP)
        return tuple(found)

    def kept_results(self) -> tuple[KeptResult, ...]:
        return () if self._scripts is None else self._scripts.kept_results()

    def with_replicas(
        self, instances: Iterator[InstanceSnapshot], results: Iterable[TrackerSnapshot]
    ) -> Iterator[InstanceSnapshot]:
        """Add `replica_checks` to the instances. `results` is the last `snapshot`."""
        checks = find_replica_checks(self._config.vrrp_scripts, results)
        return mark_replicas(instances, checks) if checks else instances

    # Trackers by kind.

    def _receive_sessions(self, config: Config, starting: bool, previous: Iterable[TrackerSnapshot]) -> None:
        """Receive the states of tracked BFD sessions.

        At the start, a session counts as down until it comes up, as in keepalived. A session that a reload adds counts
        neither as up nor as down until its state is known, so that a MASTER stays MASTER.
        """
        names = self._tracked(Tracker.BFD)
        if self._sessions is None:
            if not names or self._session_line is None:
                return
            from pyvrrp.workers.bfd.session_reports import ReportReceiver

            self._sessions = ReportReceiver(self._session_line, self._session_changed)
            up = TRACKER_STATES[Tracker.BFD][True]
            if starting:
                self._sessions.known = dict.fromkeys(names, (False, NOT_UP))
            self._sessions.known |= {
                tracker.name: (tracker.state == up, tracker.detail)
                for tracker in previous
                if tracker.kind == Tracker.BFD.value
            }
            self._sessions.begin(asyncio.get_running_loop())
        self._sessions.keep({instance.name for instance in config.bfd_instances})
        for name in names & self._sessions.known.keys():
            self._report(Tracker.BFD, name, *self._sessions.known[name])

    def _session_changed(self, name: str, up: bool | None, detail: str) -> None:
        if up is None or name not in self._tracked(Tracker.BFD):
            return
        for instance in self._config.vrrp_instances:
            if any(tracked.name == name for tracked in instance.track_bfd):
                text = f"VRRP_Instance({instance.name}) Tracked BFD instance {name} is {'UP' if up else 'DOWN'}"
                self._log(Level.INFO, text)
        self._report(Tracker.BFD, name, up, detail)

    def _continue(self, kind: Tracker, previous: Iterable[TrackerSnapshot]) -> dict[str, tuple[bool, int]]:
        """Let the results of the replaced worker count until there are new ones. Returns them with their numbers."""
        (down, up), tracked = TRACKER_STATES[kind], self._tracked(kind)
        known = {
            tracker.name: tracker for tracker in previous if tracker.kind == kind.value and tracker.state in (down, up)
        }
        for name, tracker in known.items():
            if name in tracked:
                self._report(kind, name, tracker.state == up, tracker.detail)
        return {name: (tracker.state == up, tracker.number or 0) for name, tracker in known.items()}

    def _run_scripts(self, scripts: Sequence[VrrpScript], results: Mapping[str, tuple[bool, int]]) -> None:
        if self._scripts is None and scripts:
            from pyvrrp.trackers.scripts import ScriptTracker

            self._scripts = ScriptTracker(
                lambda script: self._start(script.script),
                self._log,
                lambda name, up, detail: self._report(Tracker.SCRIPT, name, up, detail),
            )
        if self._scripts is not None:
            states = {name: is_up for name, (is_up, _) in results.items()}
            self._scripts.run(scripts, states, self._config.global_defs.scripts)

    def _watch_files(self, previous: Iterable[TrackerSnapshot], *, starting: bool) -> None:
        files = self._tracked_files()
        numbers = {tracker.name: tracker.number or 0 for tracker in previous if tracker.kind == Tracker.FILE.value}
        if self._files is None and files:
            from pyvrrp.trackers.files import TrackedFiles

            self._files = TrackedFiles(self._log, self._file_changed)
        if self._files is not None:
            last = {file.file: numbers[file.name] for file in files if file.name in numbers}
            self._files.watch(
                (file.file for file in files), last, CHILD_TIMEOUT_SECONDS if starting else _FILE_TIMEOUT_SECONDS
            )
            for file in files:
                self._report(Tracker.FILE, file.name, self._files.values[file.file])

    def _file_changed(self, path: str, value: int) -> None:
        for file in self._tracked_files():
            if file.file == path:
                self._report(Tracker.FILE, file.name, value)

    def _count_processes(self, config: Config, results: Mapping[str, tuple[bool, int]]) -> None:
        names = self._tracked(Tracker.PROCESS)
        wanted = [process for process in config.track_processes if process.name in names]
        if self._processes is None and wanted:
            from pyvrrp.trackers.processes import ProcessTracker

            self._processes = ProcessTracker(
                self._log,
                lambda name, up, detail: self._report(Tracker.PROCESS, name, up, detail),
                self._open_process_events,
            )
        if self._processes is not None:
            self._processes.watch(wanted, results)

    def _follow(self, kind: Tracker, about: TrackerKind, config: Config, previous: Iterable[TrackerSnapshot]) -> None:
        names = self._tracked(kind)
        wanted = [definition for definition in getattr(config, about.definitions) if definition.name in names]
        if kind not in self._followers and wanted:
            module, _, cls = about.follower.partition(".")
            try:
                make = getattr(import_module(f"pyvrrp.trackers.{module}"), cls)
            except ImportError as error:
                package = (error.name or module).partition(".")[0].replace("_", "-")
                reason = f"the Python package {package} is not installed"
                self._log(Level.ERROR, f"{about.defined_by} does not work: {reason}")
                for definition in wanted:
                    self._report(kind, definition.name, False, reason)
                return
            self._followers[kind] = make(self._log, partial(self._report, kind))
        if kind in self._followers:
            of_kind = (tracker for tracker in previous if tracker.kind == kind.value)
            states = {tracker.name: (tracker.state == about.up, tracker.detail) for tracker in of_kind}
            self._followers[kind].watch(wanted, states)

    def _open_process_events(self) -> ProcessEvents:
        from pyvrrp.kernel.process.processlist import ProcessEvents

        buffers = self._config.global_defs.buffers
        if buffers is None:
            return ProcessEvents()
        return ProcessEvents(buffers.process_monitor_rcv_bufs, force=buffers.process_monitor_rcv_bufs_force)

    def _poll_links(self, config: Config) -> None:
        wanted = {linkbeat.interface: linkbeat for linkbeat in config.linkbeat_interfaces}
        for name in polled_devices(config):
            wanted.setdefault(name, LinkBeat(interface=name))
        if self._links is None and wanted:
            from pyvrrp.trackers.links import LinkTracker

            self._links = LinkTracker(LinkQuery(), self._log, self._link_changed)
        if self._links is not None:
            self._links.watch(wanted.values())
            for name in self._polled - wanted.keys():
                self._link_changed(name)
        self._polled = frozenset(wanted)

    def _link_changed(self, name: str, up: bool | None = None) -> None:
        """The polled state of a device has changed, or netlink's counts again (None)."""
        if (facts := self._facts(name)) is not None:
            self._handle_event(InterfaceChanged(monotonic(), name, self.count_link(name, facts)))

    def _report(self, kind: Tracker, name: str, value: bool | int | None, detail: str = "") -> None:
        if value is not None:
            self._note_change(kind, name, value, detail)
        self._handle_event(TrackerChanged(monotonic(), kind, name, value, detail))

    def _note_change(self, kind: Tracker, name: str, value: bool | int, detail: str) -> None:
        """Report a changed result. At the start only failures are of interest."""
        before = self._values.get((kind, name), value if kind is Tracker.FILE else True)
        self._values[kind, name] = value
        if value != before:
            state = str(value) if kind is Tracker.FILE else TRACKER_STATES[kind][bool(value)]
            text = f"{kind.value.removeprefix('track_')} {'is now ' if kind is Tracker.FILE else ''}{state}"
            if kind is Tracker.SCRIPT and detail.startswith(("exit status", "signal")):
                detail = f"the script ended with {detail}"
            self._happened(Note(kind=Kind.TRACKER, subject=name, text=text, why=detail, state=state))

    def _tracked(self, kind: Tracker) -> frozenset[str]:
        return frozenset(tracked.name for i in self._config.vrrp_instances for tracked in getattr(i, kind))

    def _tracked_files(self) -> list[TrackFile]:
        names = self._tracked(Tracker.FILE)
        return [file for file in self._config.track_files if file.name in names]


def polled_devices(config: Config) -> set[str]:
    """The devices that are polled because of linkbeat_use_polling."""
    all_instances = config.global_defs.vrrp is not None and config.global_defs.vrrp.linkbeat_use_polling
    names: set[str] = set()
    for instance in config.vrrp_instances:
        if all_instances:
            names.update((instance.interface, *(tracked.name for tracked in instance.track_interface)))
        elif instance.linkbeat_use_polling:
            names.add(instance.interface)
    return names
