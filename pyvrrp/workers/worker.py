"""The program of a worker process: an event loop, a log, a channel to the supervisor, and a role.

`spawn.start_worker` runs ``python -P -m pyvrrp.workers.worker ROLE COPY`` with the channel on descriptor 3, and with
the copy of the program (`own_program`) on descriptor COPY. It reads no other files. It stops on SIGTERM, on the order
Stop, and when the channel is closed. So if the supervisor is killed with SIGKILL, the workers still send advertisements
with priority 0 and remove the addresses.
"""

from __future__ import annotations

import gc
import os
import signal
import socket
import sys
import time
import traceback
from collections import deque
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from dataclasses import replace
from functools import partial
from selectors import EpollSelector
from types import FrameType
from typing import TYPE_CHECKING, Any, Final, NoReturn

from pyvrrp.core.notes import Histogram, Level
from pyvrrp.errors import KernelError, KernelFault
from pyvrrp.kernel.netns import enter
from pyvrrp.kernel.process import garbage
from pyvrrp.kernel.process.child import reap
from pyvrrp.kernel.process.process_title import set_command_line
from pyvrrp.kernel.process.system import EXHAUSTED, return_free_memory
from pyvrrp.kernel.process.throttle import Throttle
from pyvrrp.kernel.timer import monotonic
from pyvrrp.model.config import GlobalDefs
from pyvrrp.runtime import own_program
from pyvrrp.runtime.channel import Channel
from pyvrrp.runtime.exit_status import ExitStatus
from pyvrrp.runtime.log import ErrorLog, Log, describe_exhaustion, open_log, report_bug
from pyvrrp.runtime.messages import (
    HAND_OVER,
    LEAVE,
    Alive,
    AwaitsState,
    EndReaders,
    Failed,
    Happened,
    Mail,
    NoteCopies,
    NoteDhcpClient,
    NoteDirectorConnected,
    NotePools,
    Ping,
    ReadersEnded,
    Ready,
    Record,
    Reload,
    Reloaded,
    ReopenFifo,
    SendGarps,
    SendSnapshot,
    SnapshotReport,
    Start,
    Stop,
    apply_reload,
    read_order,
    report_frame,
)
from pyvrrp.runtime.process_settings import (
    apply_settings,
    handle_lateness,
    limit,
    needed,
    needed_here,
    set_netlink_buffers,
)
from pyvrrp.runtime.role import Role, load
from pyvrrp.runtime.script_starter import scripts_of
from pyvrrp.runtime.signals import DUMPS, STOP_ANNOUNCED, Request, handle_signal, leave_interrupts_to_supervisor
from pyvrrp.runtime.snapshot_text import SnapshotText, plain
from pyvrrp.runtime.spawn import WORKER_FD
from pyvrrp.runtime.traits import traits_of
from pyvrrp.time_units import HANDOVER_LIMIT, MILLISECOND, SECOND, seconds
from pyvrrp.workers.dump_requests import DumpRequests
from pyvrrp.workers.recordings import Recordings

if TYPE_CHECKING:
    import asyncio

    from pyvrrp.core.notes import Note
    from pyvrrp.kernel.user_scripts.processes import Process, Programs, Starter
    from pyvrrp.model.config import Config
    from pyvrrp.model.scripts import Command
    from pyvrrp.model.tracked_pools import PoolResult
    from pyvrrp.notify.fifo import Fifos
    from pyvrrp.observe.control import RecordOptions
    from pyvrrp.time_units import Micros

_THROTTLE: Final = Throttle(factor=20, maximum=40.0)
"""The pause after an unrequested snapshot. So these take about 5 % of a CPU at most."""

_DEBOUNCE: Final = Throttle(factor=5, maximum=10.0)
"""The delay between a change and its snapshot. Further changes may come meanwhile."""

_NOTICED: Final = 20 * MILLISECOND
"""Shorter delays of timers are ordinary on a busy machine."""

_LATE: Final = SECOND
"""Shorter delays of a timer are not reported, unless min_auto_priority_delay is set."""

_NOTES_DELAY_SECONDS: Final = 0.05
"""Seconds after which events are sent to the supervisor. What they are about is more urgent."""
_NOTES_AT_ONCE: Final = 4
_MAX_NOTES: Final = 5000
"""Events that can wait to be sent."""

_WAITING: Final = EpollSelector.select.__code__
"""The function in which the event loop waits for events."""

_SAME_STOP: Final = SECOND
"""Signals and orders to stop within this time are one: `killall` ends all processes, and so does the supervisor."""

_SLICE_SECONDS: Final = 0.001
"""Seconds of work on a snapshot, after which the event loop handles other events."""
_SLICE_SHARE: Final = 0.5
"""The slice in the checkers worker, as a part of the time that other events took before, if that is longer. They may be
thousands of checks, and a snapshot must make progress meanwhile."""
_MAX_SLICE_SECONDS: Final = 0.25
"""The time before a slice can include a stall, after which many checks are due."""


def _limit_questions(before: Config, config: Config) -> None:
    """Apply the configured ARP limits to the questions for real servers. Most sites need neither module."""
    if before.limits_arp or config.limits_arp:
        from pyvrrp.kernel.devices.question_rate import RATE
        from pyvrrp.model.arp_limits import ArpLimits

        RATE.limits = ArpLimits.of(config)


class Worker:
    """A worker process. Its role calls the public methods."""

    def __init__(self, name: str, channel: Channel, start: Start, log: Log) -> None:
        self._name = name
        self._is_large = traits_of(name).is_large
        self._channel = channel
        self._start = start
        self._config = start.config
        self.options = start.options
        self.log = log
        """Writes a line to syslog and, if asked for, to the console. Never blocks."""
        sockets = [socket.socket(fileno=number) for number in channel.descriptors]
        self._starter_socket = sockets.pop() if start.has_starter else None
        """The socket to the script starter of the supervisor (`script_starter`)."""
        self.session_lines: Sequence[socket.socket] = sockets
        """Sockets with the states of BFD sessions (`session_lines`). The bfd worker writes to them, the others
        read."""
        self.open_fifos: Fifos | None = None
        """The FIFOs to which the role writes. `Notifications` sets this when the configuration has the first one."""
        self._errors = ErrorLog(log)
        self._role: Any = None
        self._running = False
        self._supervisor = os.getppid()
        self._dumps = DumpRequests(log, lambda: self._config, lambda: self._role.snapshots(), start.namespace)
        self._snapshot_timer: asyncio.TimerHandle | None = None
        self._throttled_until = 0.0
        self._snapshot_took = 0.0
        """CPU time of the last snapshot, in seconds."""
        self._snapshots = 0
        """Number of snapshots that are being written."""
        self._recordings = Recordings(name, log, lambda: self._role)
        self._unfreeze: asyncio.TimerHandle | None = None
        """Ends the wait for a worker that takes over."""
        self._lateness = Histogram()
        """Of the timers of the role."""
        self._notes: deque[Note] = deque()
        """Events that the supervisor does not know yet."""
        self._notes_timer: asyncio.TimerHandle | None = None
        self._starter: Starter | None = None
        self._programs: Programs | None = None
        """Starts the scripts of this configuration. None until it is needed."""

    def mail(self, subject: str, body: str) -> None:
        """Let the supervisor send a mail. Never blocks."""
        self._channel.send(report_frame(Mail(subject, body)))

    def report_fifo(self, path: str, is_replaced: bool) -> None:
        """Let the other worker reopen a FIFO. Never blocks."""
        self._channel.send(report_frame(ReopenFifo(path, is_replaced)))

    def report_pools(self, results: tuple[PoolResult, ...]) -> None:
        """Let the supervisor pass these results to the VRRP worker. Never blocks."""
        self._channel.send(report_frame(NotePools(results)))

    def happened(self, note: Note) -> None:
        """Have an event written for `pyvrrp events`. Never blocks, and does its work later."""
        if len(self._notes) < _MAX_NOTES:
            self._notes.append(note if note.at is not None else replace(note, at=monotonic()))
        if self._notes_timer is None:
            self._notes_timer = self._loop.call_later(_NOTES_DELAY_SECONDS, self._send_notes)

    def _send_notes(self) -> None:
        """Send some of the notes, and the others after other events."""
        batch = tuple(self._notes.popleft() for _ in range(min(_NOTES_AT_ONCE, len(self._notes))))
        self._notes_timer = self._loop.call_later(0, self._send_notes) if self._notes else None
        self._channel.send(report_frame(Happened(batch)))

    def state_changed(self) -> None:
        """Send the supervisor a new snapshot soon. If this worker ends, the next one continues from it."""
        # Wait a little: one event may change many instances, and packets are more urgent.
        if self._running and self._snapshot_timer is None:
            wait = max(_DEBOUNCE.pause(self._snapshot_took), self._throttled_until - self._loop.time())
            self._snapshot_timer = self._loop.call_later(wait, self._send_changed_snapshot)

    def start_command(self, command: Command, **options: Any) -> Process:
        """Start a command of the configuration as its user, and do not wait until it runs.

        `options`: those of `processes.Programs.start`.
        """
        return self._get_programs().start(command, **options)

    def _get_programs(self) -> Programs:
        if self._programs is None:
            from pyvrrp.kernel.user_scripts.processes import Programs, Starter

            if self._starter is None:
                self._starter = Starter(partial(self.log, Level.WARNING), self._starter_socket)
                self._starter.attach()
            self._programs = Programs(self._config.global_defs.scripts, self._starter)
        return self._programs

    def _prepare_scripts(self) -> None:
        if commands := list(scripts_of(self._name, self._config)):
            self._get_programs().prepare(commands)

    async def delay_stop(self, duration: Micros) -> None:
        """Wait during a stop, until another signal or order to stop comes."""
        import asyncio

        same = min(duration, _SAME_STOP)
        await asyncio.sleep(seconds(same))
        self._stop.clear()
        with suppress(TimeoutError):
            async with asyncio.timeout(seconds(duration - same)):
                await self._stop.wait()

    def report_lateness(self, by: Micros) -> None:
        """Report how long after its time a timer was handled. Called for each timer, also if it was not late."""
        self._lateness.add(by)
        if by < _NOTICED or (by < _LATE and self._config.global_defs.scheduling is None):
            return
        handle_lateness(by, self._config.global_defs, self.log)

    def event_handler(self, machine: Any) -> Callable[[Any], list[Any]]:
        """The function to which the role passes all events: `machine.handle`, or a recorder that calls it."""
        return self._recordings.first_event_handler(machine, self.options.record)

    async def run(self, make_role: Callable[[Worker], Role[Any]]) -> ExitStatus:
        import asyncio

        self._loop = asyncio.get_running_loop()
        self._stop = asyncio.Event()
        self._loop.set_exception_handler(self._fail)
        handle_signal(self._loop, signal.SIGTERM, self._stop.set)
        handle_signal(self._loop, signal.SIGCHLD, reap)
        signal.signal(STOP_ANNOUNCED, self._announce_stop)
        handle_signal(self._loop, signal.SIGHUP, self.log, Level.NOTICE, self._hint("reload"))
        for request in DUMPS:
            handle_signal(self._loop, request.value, self._dump, request)
        signal.pthread_sigmask(signal.SIG_UNBLOCK, {signal.SIGHUP, *(request.value for request in DUMPS)})
        self._channel.attach(self._loop, self._received, self._stop.set)
        if (buffers := self._start.config.global_defs.buffers) is not None:
            set_netlink_buffers(self._name, buffers)
        try:
            self._start_role(make_role(self))
        except KernelError as error:
            self._channel.send(report_frame(Failed(f"{self._name} worker: {error}")))
            if error.errno in EXHAUSTED:  # a later attempt can succeed
                return ExitStatus.INTERNAL
            return ExitStatus.PERMISSION if error.fault is KernelFault.DENIED else ExitStatus.FATAL
        await self._stop.wait()
        self._running = False
        await self._role.stop()
        while self._notes:
            self._send_notes()
        self._recordings.finish("the worker stopped")
        signal.set_wakeup_fd(-1)  # Python reports signals to the event loop, which closes now
        return ExitStatus.OK

    def _announce_stop(self, number: int, frame: FrameType | None) -> None:
        """Do what is most urgent at a stop. Python calls this at once when the signal arrives.

        It may interrupt any other function, so it does nothing unless the event loop is waiting.
        """
        if self._running and frame is not None and frame.f_code is _WAITING:
            self._role.announce_stop()

    def _hint(self, what: str) -> str:
        return f"to {what}, send the signal to the daemon's main process, pid {os.getppid()}"

    def _dump(self, request: Request) -> None:
        """Write a dump file. The supervisor writes those of the other workers."""
        if self._name != "vrrp":
            if os.getppid() == self._supervisor:  # it still runs
                os.kill(self._supervisor, request.value)
        elif self._running or self._dumps.is_loaded:
            self._dumps.write(request)

    def _start_role(self, role: Role[Any]) -> None:
        self._role, start = role, self._start
        text = plain(start.previous)
        previous = None if text is None else role.read_snapshot(text, start.takeover_times)
        self._prepare_scripts()
        _limit_questions(self._config, self._config)
        role.start(start.config, previous, handed_over=start.handed_over)
        garbage.Collector(self._loop)
        if self._is_large:
            return_free_memory()
        self._running = True
        self._send_snapshot(None)
        self._channel.send(report_frame(Ready()))

    def _received(self, frame: bytes) -> None:
        if frame == HAND_OVER:
            self._hand_over()
            return
        if frame == LEAVE:
            self._leave()
        match read_order(frame):
            case Reload() as order:
                self._reload(order)
            case SendSnapshot(number, part):
                self._send_snapshot(number, part)
            case Ping():
                self._channel.send(report_frame(Alive()))
            case Record(number, options):
                self._loop.create_task(self._record(number, options))
            case EndReaders(number):
                self._loop.create_task(self._end_readers(number))
            case ReopenFifo(path, is_replaced):
                if self.open_fifos is not None:
                    self.open_fifos.reopen(path, is_replaced)
            case NoteDirectorConnected():
                self._role.note_director_connected()
            case SendGarps(instance, after_conflict):
                self._role.send_garps(instance, after_conflict)
            case NoteCopies(instance):
                self._role.note_copies(instance)
            case NoteDhcpClient(failed):
                self._role.note_dhcp_client(failed)
            case NotePools(results):
                self._role.note_pools(results)
            case Stop():
                self._stop.set()
            case Start():
                raise AssertionError("a worker is started once")

    def _hand_over(self) -> None:
        """Let the worker of a new daemon continue from the present state. If it does not, continue later."""
        self._role.freeze()
        while self._notes:
            self._send_notes()
        self._send_snapshot(0)
        if self._unfreeze is not None:
            self._unfreeze.cancel()
        self._unfreeze = self._loop.call_later(seconds(HANDOVER_LIMIT), self._role.unfreeze)

    def _leave(self) -> NoReturn:
        """Exit without a change in the kernel."""
        self._recordings.finish("the daemon was replaced")
        os._exit(ExitStatus.OK)

    def _reload(self, order: Reload) -> None:
        problem = None
        before, self._config, self._programs = self._config, apply_reload(order, self._config), None
        self._prepare_scripts()
        _limit_questions(before, self._config)
        try:
            self._role.reload(self._config)
        except KernelError as error:
            problem = str(error)
        if self._config != before:
            own_umask = self.options.umask
            apply_settings(self._name, self._config.global_defs, before.global_defs, own_umask, self.log)
            garbage.freeze()
            if self._is_large:
                return_free_memory()
        self._channel.send(report_frame(Reloaded(problem)))
        if not self._is_large:
            self.state_changed()

    async def _end_readers(self, number: int) -> None:
        if self.open_fifos is not None:
            await self.open_fifos.end_readers()
        self._channel.send(report_frame(ReadersEnded(number)))

    async def _record(self, number: int, options: RecordOptions | None) -> None:
        self._channel.send(report_frame(await self._recordings.execute(number, options)))

    def _send_changed_snapshot(self) -> None:
        """Send a snapshot after a change, as soon as the supervisor has read the last one."""
        self._snapshot_timer = None
        if not self._running:
            return
        if self._snapshots or self._channel.backlog:
            self._snapshot_timer = self._loop.call_later(0.1, self._send_changed_snapshot)
        else:
            self._send_snapshot(None)

    def _send_snapshot(self, answers: int | None, part: str = "") -> None:
        """Send a snapshot. `answers`: the number of the request. `part`: what of it is needed.

        Without a request, the snapshot is for the worker that may replace this one. It then has no counters of the
        kernel, which take long to read.
        """
        self._snapshots += 1
        text = SnapshotText(compress=answers != 0)  # 0: a handover, perhaps to a release that cannot decompress
        pieces = self._role.part_pieces(part) if part else self._role.snapshot_pieces(full=answers is not None)
        self._write_snapshot(answers, pieces, text, 0.0, self._loop.time())

    def _write_snapshot(
        self, answers: int | None, pieces: Iterator[str], text: SnapshotText, took: float, since: float
    ) -> None:
        """Write some pieces of a snapshot, let the event loop handle other events, and continue. At the end, send it.

        took: CPU time that this has taken. since: the end of the last slice.
        """
        began, used = self._loop.time(), time.thread_time()
        limit = max(_SLICE_SECONDS, _SLICE_SHARE * (began - since)) if self._is_large else _SLICE_SECONDS
        limit = min(limit, _MAX_SLICE_SECONDS) / self._snapshots  # together, all snapshots take no longer than one
        for piece in pieces:
            text.add(piece)
            spent = self._loop.time() - began
            if spent > limit and self._running:  # while it stops, there is no other work
                took += time.thread_time() - used
                self._loop.call_soon(self._write_snapshot, answers, pieces, text, took, began + spent)
                return
        self._snapshots -= 1
        lateness = self._lateness.snapshot() if any(self._lateness.counts) else None
        self._channel.send(report_frame(SnapshotReport(answers, lateness), text.finish()))
        if answers is None:
            self._snapshot_took = took + time.thread_time() - used
            self._throttled_until = self._loop.time() + _THROTTLE.pause(self._snapshot_took)

    def _fail(self, loop: asyncio.AbstractEventLoop, context: dict[str, Any]) -> None:
        """Exit at once after an error of this program, because an unknown state could cause a split brain.

        The supervisor starts a new worker, which continues from the last snapshot.
        """
        error = context.get("exception")
        if error is None:
            self.log(Level.WARNING, context["message"])
        elif garbage.is_collecting:
            # A future that nothing uses reports its unread exception. No state depends on it.
            self._errors.report_from_loop(context)
        else:
            report_bug(self.log, error)
            self._recordings.finish("the worker failed")
            os._exit(ExitStatus.INTERNAL)


def main() -> None:
    """Run the worker and exit, without the cleanup of the interpreter, which would delay the stop."""
    leave_interrupts_to_supervisor()
    signal.pthread_sigmask(signal.SIG_UNBLOCK, {signal.SIGINT})
    gc.disable()  # `garbage.Collector` chooses the time of each collection
    _, name, copy = sys.argv
    # asyncio imports ssl if it can, but no worker needs that. It would take 7 ms of each start and 4.5 MB.
    sys.modules["ssl"] = None  # type: ignore[assignment]
    os.set_inheritable(WORKER_FD, False)
    own_program.use(int(copy))
    os._exit(run_worker(name, Channel(socket.socket(fileno=WORKER_FD))))


def run_worker(name: str, channel: Channel) -> ExitStatus:
    """Load the role, wait for the first order, and work until the stop. Returns the exit status."""
    try:
        import asyncio

        if name == "checkers" and sys.modules.get("ssl") is None:
            sys.modules.pop("ssl", None)  # SSL_GET imports it
        make_role = load(name)  # before the first order: the supervisor reads the configuration meanwhile
        channel.send(report_frame(AwaitsState()))
        frame = channel.receive()
        if frame is None:  # the worker is not needed, or the supervisor has ended
            return ExitStatus.OK
        start = read_order(frame)
        assert isinstance(start, Start)
        if start.namespace is not None:
            enter(start.namespace)
    except Exception as error:  # there is no log yet, so the supervisor logs it
        text = describe_exhaustion(error) or "".join(traceback.format_exception(error))
        channel.send(report_frame(Failed(text)))
        return ExitStatus.INTERNAL
    if start.options.command_line:
        set_command_line(start.options.command_line)
    log = open_log(start.options, name, start.namespace, start.config.global_defs.instance)
    apply_settings(name, start.config.global_defs, GlobalDefs(), start.options.umask, log)
    kept = needed(name, start.config) | needed_here(name) | start.privileges
    limit(kept, log, core_files=start.options.core_dump)
    try:
        return asyncio.run(Worker(name, channel, start, log).run(make_role))
    except Exception as error:
        report_bug(log, error)
        return ExitStatus.INTERNAL


if __name__ == "__main__":
    main()
