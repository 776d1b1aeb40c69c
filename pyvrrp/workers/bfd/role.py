"""The work of the bfd process: passes events to the sessions, and performs their actions.

Before a timer is handled, all packets that arrived before it are read, with the time at which the kernel received them.
So a delay of this process is not mistaken for a failure of the neighbor.
"""

from __future__ import annotations

import asyncio
import os
from collections.abc import Iterable, Iterator
from dataclasses import replace
from errno import EADDRINUSE
from typing import TYPE_CHECKING, Final, assert_never

from pyvrrp.core.bfd.messages import (
    Action,
    Event,
    PacketReceived,
    Reconfigured,
    ReportSession,
    ReportTimers,
    ReportTransition,
    SendFailed,
    SendPacket,
    Started,
    StopRequested,
    TimePassed,
)
from pyvrrp.core.bfd.sessions import TTL, Sessions
from pyvrrp.core.bfd.snapshot import BfdSnapshot
from pyvrrp.core.notes import Kind, Level, Log, Note
from pyvrrp.errors import KernelError
from pyvrrp.kernel.sockets.bfd_sockets import MULTIHOP, SINGLE_HOP, Receiver, Sender
from pyvrrp.kernel.timer import Timer, monotonic
from pyvrrp.model.config import Config
from pyvrrp.observe.codec import to_json_chunks, to_json_text
from pyvrrp.runtime.role import Role
from pyvrrp.time_units import MILLISECOND, SECOND, Micros, seconds
from pyvrrp.workers.bfd.session_reports import ReportSender

if TYPE_CHECKING:
    from pyvrrp.model.tracked import BfdInstance
    from pyvrrp.workers.worker import Worker

_SHUTDOWN_TIMEOUT: Final = 3 * SECOND
"""Maximum time for the last packets of all sessions when the worker stops."""
_RETRY_SECONDS: Final = 5.0
"""Seconds until the next attempt to open a socket."""
_AT_ONCE: Final = 64
"""Maximum number of packets that are read before timers are handled."""
_WINDOW: Final = 100 * MILLISECOND
"""Period in which packets are counted, to notice a flood."""
_FLOOD: Final = 200
"""Number of unexpected packets in this period that are a flood."""
_FILTER_SECONDS: Final = 10.0
"""Seconds after a flood for which the kernel drops packets without a session."""


class BfdRole(Role[BfdSnapshot]):
    """Implements `role.Role[BfdSnapshot]`."""

    snapshot_class = BfdSnapshot

    def __init__(self, worker: Worker) -> None:
        self._worker = worker
        self._sessions = Sessions(int.from_bytes(os.urandom(8)))
        self._config = Config()
        self._receivers: dict[tuple[int, int], Receiver] = {}
        """By IP version and port."""
        self._senders: dict[str, tuple[BfdInstance, Sender]] = {}
        """The socket of each session, with the configuration for which it was opened."""
        self._former_senders: dict[str, tuple[BfdInstance, Sender]] = {}
        """The sockets of an earlier configuration, for the last packets of sessions that have ended."""
        self._ports: dict[str, int] = {}
        """Source ports of the sessions in the worker that this one replaces."""
        self._problem: str | None = None
        self._retry: asyncio.TimerHandle | None = None
        self._window_from: Micros = 0
        self._window_count = 0
        self._filtering: asyncio.TimerHandle | None = None
        """The timer that ends the filter against a flood."""
        self._timer = Timer()
        self._armed: Micros | None = None
        self._report_senders = [
            ReportSender(
                line, lambda: ((report.session, report.up, report.detail) for report in self._sessions.reports())
            )
            for line in worker.session_lines
        ]

    def start(self, config: Config, previous: BfdSnapshot | None, *, handed_over: bool = False) -> None:
        """Open the sockets and start the sessions.

        If a socket cannot be opened, it is retried later. The daemon works without BFD, too.
        """
        loop = asyncio.get_running_loop()
        if previous is not None:
            self._ports = {
                session.name: session.source_port for session in previous.sessions if session.source_port is not None
            }
        self._handle = self._worker.event_handler(self._sessions)
        loop.add_reader(self._timer.fileno(), self._wake)
        self._use(config)
        self._process(Started(monotonic(), config, previous))
        for report_sender in self._report_senders:
            report_sender.begin(loop)

    def reload(self, config: Config) -> None:
        self._former_senders |= self._senders
        self._use(config)
        self._process(Reconfigured(monotonic(), config))
        self._close_former_senders()
        if self._filtering is not None:
            self._filter(self._sessions.discriminators)
        for report_sender in self._report_senders:
            report_sender.send((report.session, report.up, report.detail) for report in self._sessions.reports())

    def _close_former_senders(self) -> None:
        ended, kept = self._sessions.ended, {sender for _, sender in self._senders.values()}
        for name in self._former_senders.keys() - ended:
            _, sender = self._former_senders.pop(name)
            if sender not in kept:
                sender.close()

    async def stop(self) -> None:
        """End all sessions with AdminDown, and wait until the neighbors must have noticed: they report no failure."""
        if self._retry is not None:
            self._retry.cancel()
        for receiver in self._receivers.values():
            asyncio.get_running_loop().remove_reader(receiver.fileno())
        self._former_senders |= self._senders
        self._process(StopRequested(monotonic()))
        end = monotonic() + _SHUTDOWN_TIMEOUT
        while (due := self._sessions.deadline()) is not None and due < end:
            await asyncio.sleep(max(0, seconds(due - monotonic())))
            self._wake()
        self._timer.arm(None)

    def snapshot_pieces(self, *, full: bool) -> Iterator[str]:
        summary = replace(self._sessions.summary(), problem=self._problem)
        sessions = (
            (to_json_text(replace(session, source_port=self._port(session.name))),)
            for session in self._sessions.sessions()
        )
        return to_json_chunks(summary, sessions=sessions)

    def _port(self, name: str) -> int | None:
        return self._senders[name][1].port if name in self._senders else None

    @property
    def machine(self) -> Sessions:
        return self._sessions

    # Sockets.

    def _use(self, config: Config) -> None:
        self._config = config
        self._senders = {
            instance.name: self._senders[instance.name]
            for instance in config.bfd_instances
            if instance.name in self._senders and _has_same_socket(self._senders[instance.name][0], instance)
        }
        self._open()

    def _open(self) -> None:
        """Open the sockets that are missing, and close those that nothing needs."""
        if self._retry is not None:
            self._retry.cancel()
            self._retry = None
        loop = asyncio.get_running_loop()
        wanted = {
            (instance.neighbor_ip.version, MULTIHOP if instance.multihop else SINGLE_HOP)
            for instance in self._config.bfd_instances
        }
        for key in self._receivers.keys() - wanted:
            receiver = self._receivers.pop(key)
            loop.remove_reader(receiver.fileno())
            receiver.close()
        problems: list[str] = []
        for key in sorted(wanted - self._receivers.keys()):
            try:
                receiver = self._receivers[key] = Receiver(*key)
            except KernelError as error:
                taken = " (is another BFD daemon running, such as bfdd or bird?)"
                problems.append(f"{error}{taken if error.errno == EADDRINUSE else ''}")
            else:
                loop.add_reader(receiver.fileno(), self._read, receiver)
        for instance in self._config.bfd_instances:
            if instance.name not in self._senders:
                port = MULTIHOP if instance.multihop else SINGLE_HOP
                ttl = instance.ttl or TTL
                try:
                    sender = Sender(instance.source_ip, instance.neighbor_ip, ttl, port, self._ports.get(instance.name))
                except KernelError as error:
                    problems.append(str(error))
                else:
                    self._senders[instance.name] = instance, sender
        problem = "; ".join(problems) or None
        if problem is not None:
            if problem != self._problem:
                self._worker.log(Level.ERROR, f"{problem}. Trying again every {_RETRY_SECONDS:.0f} s")
            self._retry = loop.call_later(_RETRY_SECONDS, self._open)
        self._problem = problem

    # Events.

    def _read(self, receiver: Receiver) -> Micros | None:
        """Handle received packets, but at most `_AT_ONCE`, so that no deadline is missed.

        Returns when the last of them arrived; None if no more packets wait.
        """
        datagrams = receiver.read(_AT_ONCE)
        self._watch_for_floods(len(datagrams))
        for datagram in datagrams:
            actions = self._handle(PacketReceived(*datagram, receiver.multihop))
            if actions:
                self._perform(actions)
        self._arm()
        return datagrams[-1][0] if len(datagrams) == _AT_ONCE else None

    def _watch_for_floods(self, count: int) -> None:
        """If too many packets arrive, let the kernel drop those without a session, so that valid ones are not lost."""
        at = monotonic()
        if at - self._window_from > _WINDOW:
            self._window_from, self._window_count = at, 0
        self._window_count += count
        if self._window_count <= _FLOOD or self._filtering is not None:
            return
        expected = sum(2 * _WINDOW // instance.min_rx for instance in self._config.bfd_instances)
        if self._window_count > _FLOOD + expected:
            text = f"More than {_FLOOD * SECOND // _WINDOW} unexpected packets in a second"
            self._worker.log(
                Level.WARNING, f"{text}: packets without a session are dropped for {_FILTER_SECONDS:.0f} s"
            )
            self._filter(self._sessions.discriminators)
            self._filtering = asyncio.get_running_loop().call_later(_FILTER_SECONDS, self._end_filter)

    def _end_filter(self) -> None:
        self._filtering = None
        self._filter(None)

    def _filter(self, discriminators: tuple[int, ...] | None) -> None:
        for receiver in self._receivers.values():
            receiver.keep_only(discriminators)

    def _wake(self) -> None:
        self._armed = None
        due = self._sessions.deadline()
        if due is not None and due <= (woken := monotonic()):
            for receiver in self._receivers.values():
                # Packets that arrive later are left for the next call: in a flood this loop would never end.
                while (arrived := self._read(receiver)) is not None and arrived < woken:
                    pass
            now = monotonic()
            self._perform(self._handle(TimePassed(now)))
            self._worker.report_lateness(now - due)
            if self._former_senders:
                self._close_former_senders()
        self._arm()

    def _arm(self) -> None:
        """Set the timer to the next deadline. If the deadline is later than before, the timer stays as it is."""
        due = self._sessions.not_before
        if self._armed is None or (due is not None and due < self._armed):
            self._armed = due
            self._timer.arm(due)

    def _process(self, event: Event) -> None:
        self._perform(self._handle(event))
        self._arm()

    def _perform(self, actions: Iterable[Action]) -> None:
        reports: list[tuple[str, bool | None, str]] = []
        lines: list[Log] = []
        failed: list[SendFailed] = []
        for action in actions:
            match action:
                case SendPacket(session, message, ended):
                    found = (self._former_senders if ended else self._senders).get(session)
                    if found is not None:
                        try:
                            found[1].send(message)
                        except KernelError as error:
                            failed.append(SendFailed(monotonic(), session, str(error)))
                case ReportSession(session, up, detail):
                    reports.append((session, up, detail))
                case ReportTransition(change):
                    self._worker.state_changed()
                    self._worker.happened(
                        Note(
                            kind=Kind.BFD,
                            subject=change.session,
                            text=f"{change.old} to {change.new}",
                            why=change.reason,
                            state=change.new,
                            at=change.at,
                        )
                    )
                case ReportTimers():
                    self._worker.state_changed()
                case Log():
                    lines.append(action)
                case _:
                    assert_never(action)
        if reports:
            for report_sender in self._report_senders:
                report_sender.send(reports)
        for line in lines:
            self._worker.log(line.level, line.text)
        for event in failed:
            self._perform(self._handle(event))


def _has_same_socket(first: BfdInstance, second: BfdInstance) -> bool:
    return (first.neighbor_ip, first.source_ip, first.ttl, first.multihop) == (
        second.neighbor_ip,
        second.source_ip,
        second.ttl,
        second.multihop,
    )
