"""Decides which process does the work of a role: the worker. All processes begin in the same way, whatever the reason:
the daemon starts, the worker has died or hangs, a reload needs more privileges, systemd has restarted the daemon, or
another program has replaced it.

1. A successor is started. It loads its program, and reports AwaitsState.
2. If there is a worker, it gets HAND_OVER. It answers with its state and changes nothing any more; a VRRP master
   continues advertising. If there is none, the last state that one has sent counts.
3. The successor gets this state with its only Start order. When it reports Ready, it is the worker, and the old one
   exits without a change in the kernel.

`Succession.advance` compares what runs with what should run, and does the next step. It is called after each event, so
the order of events does not matter: `tests/unit/supervision/processes/test_lives.py` tries thousands of sequences.
"""

from __future__ import annotations

import asyncio
import os
import signal
from collections.abc import Callable, Collection, Sequence
from dataclasses import replace
from typing import TYPE_CHECKING, Any, Final, Protocol

from pyvrrp.core.notes import Level
from pyvrrp.kernel.process.child import given_up, is_runnable
from pyvrrp.kernel.process.system import SpareDescriptors
from pyvrrp.kernel.timer import monotonic
from pyvrrp.model.config import Config
from pyvrrp.observe.daemon_snapshot import WorkerSnapshot
from pyvrrp.runtime import own_program
from pyvrrp.runtime.files import PidFile, record_pid
from pyvrrp.runtime.log import Log
from pyvrrp.runtime.messages import (
    NO_TASK,
    AwaitsState,
    Failed,
    Happened,
    Mail,
    NotePools,
    Order,
    ReadersEnded,
    Ready,
    Recorded,
    Reloaded,
    ReopenFifo,
    Said,
    SendSnapshot,
    SnapshotReport,
    Start,
    Task,
)
from pyvrrp.runtime.script_starter import SharedStarter
from pyvrrp.runtime.session_lines import SessionLines
from pyvrrp.runtime.snapshot_text import plain
from pyvrrp.runtime.spawn import StartedWorker, start_worker
from pyvrrp.runtime.traits import traits_of
from pyvrrp.supervision.processes.pool_relay import PoolRelay
from pyvrrp.supervision.processes.worker_process import (
    BACKOFF_MAX,
    Death,
    Phase,
    State,
    WorkerProcess,
    early_deaths,
    respawn_delay,
)
from pyvrrp.time_units import SECOND, Micros, format_seconds, seconds

if TYPE_CHECKING:
    from pyvrrp.core.notes import Note

_STANDBY_DELAY: Final[Micros] = 2 * SECOND
"""Time from Ready until a standby process is started."""
FRESH_START: Final = 3
"""Number of early deaths in a row after which a worker starts without the state of the dead one, which may be the
reason."""
_RETRY_INTERVAL: Final[Micros] = SECOND
"""Time between two attempts to start a process if the system is out of resources."""
_COPY_POLL_INTERVAL: Final[Micros] = SECOND // 100
"""Time between two checks whether the copy of the program is complete."""
_DECISION_TIMEOUT: Final[Micros] = 10 * SECOND
"""Time in which a new VRRP worker decides whether it keeps the addresses."""
_HANDOVER_TIMEOUT: Final[Micros] = 15 * SECOND
"""Time in which a worker must hand over."""
_EXIT_TIMEOUT: Final[Micros] = 5 * SECOND
"""Time in which a worker must exit after that."""


class _Workers(Protocol):
    """The part of `workers.Workers` that a role uses. (Modules do not import each other.)"""

    spare_descriptors: SpareDescriptors
    session_lines: SessionLines
    starter: SharedStarter
    pools: PoolRelay
    log: Log
    mail: Callable[[str, str], None]
    status_changed: Callable[[], None]

    def check(self) -> None: ...
    def start_order(self, role: Succession, config: Any) -> Start | Task: ...
    def worker_ready(self, role: Succession) -> None: ...
    def send(self, order: Order, role: str | None = None) -> None: ...
    def worker_reloaded(self, role: Succession, problem: str | None) -> None: ...
    def worker_missing(self, role: Succession, problem: str) -> None: ...
    def worker_died(self, role: Succession, pid: int, death: Death, error: str | None, fault: str) -> bool: ...
    def unattended(self, role: str, state: State, since: Micros) -> None: ...
    def replace_at(self, role: str, state: State, since: Micros) -> Micros: ...
    def ended(self, role: Succession) -> None: ...
    def happened(self, notes: Collection[Note]) -> None: ...
    def said(self, role: str, word: str, text: str) -> None: ...


class Succession:
    """The processes of one role."""

    def __init__(
        self,
        role: str,
        workers: _Workers,
        program: Sequence[str],
        pid_file: PidFile | None,
        loop: asyncio.AbstractEventLoop,
        config: Config | Task,
    ) -> None:
        self.role = role
        self.traits = traits_of(role)
        self.restarts = 0
        self.deaths = 0
        """Number of processes in a row that have ended early."""
        self.is_stopping = False
        """Whether no other process will follow."""
        self._processes: list[WorkerProcess] = []
        """Those that have not ended, the oldest first."""
        self.config = config
        """What the worker should use."""
        self._left = State()
        """What the last worker has left, if no other one has begun."""
        self._problem: str | None = None
        """The reason why no process runs, or None."""
        self._workers = workers
        self._program = program
        self._pid_file = pid_file
        self._recorded: int | None = None
        """What is in the pid file."""
        self._loop = loop
        self._start_at: Micros = 0
        """The next process is not started earlier."""
        self._has_ended = False
        self._timer: asyncio.TimerHandle | None = None

    @property
    def worker(self) -> WorkerProcess | None:
        """The only process that may change the kernel: the oldest one that has begun and must not exit."""
        return next((process for process in self._processes if Phase.STARTING <= process.phase <= Phase.STOPPING), None)

    @property
    def successor(self) -> WorkerProcess | None:
        """It loads its program, waits, or starts with the state that the worker has handed over."""
        return next(
            (process for process in self._processes if process.phase <= Phase.STARTING and process is not self.worker),
            None,
        )

    @property
    def pid(self) -> int | None:
        """Process id of the worker; None if there is none."""
        return None if self.worker is None else self.worker.pid

    @property
    def state(self) -> State:
        """The state of the worker, or what the last one has left."""
        return self._left if self.worker is None else self.worker.state

    @property
    def snapshot(self) -> bytes | None:
        return plain(self.state.snapshot)

    @property
    def has_taken_over(self) -> bool:
        """Whether the worker belongs to this program, not to the one before."""
        return self.worker is None or not self.worker.is_former

    @property
    def is_settled(self) -> bool:
        """Whether there is a worker that has the wanted configuration, and needs no successor."""
        worker = self.worker
        if worker is None or worker.phase is not Phase.WORKING or worker.must_be_replaced:
            return False
        return len(worker.state.configs) == 1  # otherwise it has not answered a reload yet

    @property
    def _lacks_successor(self) -> bool:
        """Whether the worker continues only because its successors fail."""
        worker = self.worker
        return bool(self._problem and worker and worker.phase is Phase.WORKING and worker.must_be_replaced)

    @property
    def is_outdated(self) -> bool:
        """Whether a worker keeps an earlier configuration, because its successors fail."""
        return self._lacks_successor and self.traits.is_worker and self.state.configs != (self.config,)

    @property
    def _has_decided(self) -> bool:
        """Whether the VRRP worker advertises for the addresses that it has. After a crash, it listens first."""
        worker = self.worker
        if not self.traits.advertises or worker is None or monotonic() - worker.started_at > _DECISION_TIMEOUT:
            return True
        from pyvrrp.runtime.takeover_time import has_decided

        return worker.is_former or (worker.state.is_own and has_decided(self.snapshot))

    # The next step

    def advance(self) -> None:
        """Do the next step towards a worker with the wanted configuration."""
        if self._has_ended:
            return
        if self.is_stopping and not self._processes:
            self._has_ended = True
            self._workers.ended(self)
            return
        if not self.is_stopping:
            self._prepare_successor(monotonic())
        self._record(self.pid)
        times = [time for process in self._processes if (time := process.next_poll) is not None]
        if self._needs_successor and self.successor is None:
            times.append(self._start_at)
        if self._timer is not None:
            self._timer.cancel()
        self._timer = self._loop.call_at(seconds(min(times)), self._poll, min(times)) if times else None

    def _record(self, pid: int | None) -> None:
        """Write the process id of the worker into the pid file."""
        if self._pid_file is not None and pid not in (None, self._recorded):
            self._recorded = pid
            record_pid(self._pid_file, pid, self._workers.log)

    @property
    def _needs_successor(self) -> bool:
        """Whether another process must take over, or be ready for it."""
        if self.is_stopping or self.config is NO_TASK:
            return False
        worker = self.worker
        if worker is None or worker.must_be_replaced:
            return True
        return self.traits.has_standby and worker.phase is Phase.WORKING

    def _prepare_successor(self, now: Micros) -> None:
        """Start a successor if one is needed, otherwise end it. Let it take over as soon as it can."""
        if self._needs_successor and self.successor is None and now >= self._start_at:
            self._start_process()
        worker, successor = self.worker, self.successor
        if successor is None or successor.phase > Phase.WAITING:
            return
        if not self._needs_successor:
            successor.leave(now + _EXIT_TIMEOUT)
        elif worker is None:
            if self.traits.advertises or len(self._processes) == 1:  # the last one has left its ports
                self._begin(successor)
        elif worker.must_be_replaced and successor.phase is Phase.WAITING:
            if worker.phase is Phase.WORKING and self._has_decided:
                worker.hand_over(now + _HANDOVER_TIMEOUT)
            elif worker.phase is Phase.FROZEN and self.traits.advertises:
                self._begin(successor)
            elif worker.phase is Phase.FROZEN:
                self._left = worker.state
                worker.leave(now + _EXIT_TIMEOUT)

    def _start_process(self, started: StartedWorker | None = None) -> None:
        """Start a successor. If that fails, try again until it succeeds or `stop` is called."""
        try:
            with self._workers.spare_descriptors.released():
                if not self.traits.is_worker:  # a helper has fewer privileges, and may not read the files later
                    if own_program.is_being_saved():  # this takes seconds on a slow machine
                        self._start_at = monotonic() + _COPY_POLL_INTERVAL
                        return
                    own_program.save()
                process = WorkerProcess(started or start_worker(self.role, self._program))
        except Exception as error:  # no memory, no free descriptor, too many processes
            self._start_failed(error)
        else:
            self._add(process)

    def _start_failed(self, error: Exception) -> None:
        self._start_at = monotonic() + _RETRY_INTERVAL
        if self.worker is not None and not self.worker.must_be_replaced:  # it was a standby process
            return
        reason = error.strerror if isinstance(error, OSError) and error.strerror else repr(error)
        problem = f"cannot be started: {'there is not enough memory' if isinstance(error, MemoryError) else reason}"
        if problem != self._problem:
            again = f"trying again every {format_seconds(_RETRY_INTERVAL)} s"
            self._workers.log(Level.ERROR, f"{self.role} worker {problem}; {again}")
            self._problem = problem
        self._loop.call_soon(self._workers.worker_missing, self, problem)

    def _add(self, process: WorkerProcess) -> None:
        self._processes.append(process)
        process.attach(self._loop, self._received, self._workers.check)

    def _begin(self, process: WorkerProcess) -> None:
        """Give the successor its configuration and the state of the worker."""
        state = self.state
        # After a handover, it begins with the configuration of the other one, and gets the new one afterwards.
        config = state.configs[-1] if state.is_final else self.config
        try:
            order = self._workers.start_order(self, config)
            starter = self._workers.starter.ends(self.role, self.config)
            if starter and isinstance(order, Start):
                order = replace(order, has_starter=True)
            process.begin(order, self.config, state, self._workers.session_lines.ends(self.role) + starter)
        except MemoryError as error:
            process.leave(monotonic() + _EXIT_TIMEOUT)
            self._start_failed(error)
            return
        self._left, self._problem = State(), None
        self._workers.log(Level.INFO, f"Starting {self.role} worker, pid={process.pid}")

    # What `Workers` wants

    def start(self, started: StartedWorker | None = None) -> None:
        """Start the first process, unless it runs already."""
        if started is not None:
            self._start_process(started)
        self.advance()

    def adopt(self, former: StartedWorker, task: Task | None = None) -> None:
        """Continue from a process of the program before this one. Call `start` or `stop` then. `task`: of a helper."""
        self._add(WorkerProcess(former, task or self.config))

    def inherit(self, snapshot: bytes, since: Micros) -> None:
        """Continue from a worker that ended at this time, with the last daemon. Call `start` then."""
        self._left = State((self.config,), snapshot, is_own=True)
        self._workers.unattended(self.role, self._left, since)

    def reload(self, config: Config | Task) -> bool:
        """Use this configuration. Returns False if no worker runs: the next one will start with it."""
        self.config, worker = config, self.worker
        is_enough = worker is not None and not worker.must_be_replaced
        for process in self._processes:
            process.reload(config)
        if is_enough and worker is not None and worker.must_be_replaced:
            text = f"The new configuration needs more privileges: replacing the {self.role} worker"
            self._workers.log(Level.INFO, text)
            self._start_at = monotonic()
        self.advance()
        return self.worker is not None

    def stop(self, timeout: Micros) -> None:
        """Stop the worker, and kill it if it still runs after `timeout`. `Workers.ended` is called when no process is
        left."""
        self.is_stopping, now, worker = True, monotonic(), self.worker
        for process in self._processes:
            if process is not worker:
                if process.phase is Phase.STARTING:  # it may have added something to the kernel already
                    self._left = process.state
                process.leave(now + _EXIT_TIMEOUT)
            elif process.phase < Phase.STOPPING:
                process.stop(now + timeout)
            process.signal(signal.SIGCONT)  # it may be suspended
        self.advance()

    def send(self, order: Order) -> None:
        if self.worker is not None:
            self.worker.send(order)

    def prepare_replacement(self) -> dict[str, object] | None:
        """What the program that replaces the daemon needs to know of the worker; nothing if no process
        runs. None while a message is in flight, or while it is being replaced or suspended."""
        if not self._processes:
            return {}
        can_continue = self.is_settled or (self._lacks_successor and not self.is_outdated)
        if self.worker is None or not can_continue or not self._has_decided:
            return None
        if self.successor is not None:  # it was started in advance
            self.successor.leave(monotonic() + _EXIT_TIMEOUT)
            self._start_at = monotonic() + _STANDBY_DELAY
        return self.worker.prepare_replacement() if len(self._processes) == 1 else None

    def release(self) -> None:
        """Remove the pid file. Call this when no other process will follow."""
        if self._timer is not None:
            self._timer.cancel()
        if self._pid_file is not None:
            with self._workers.spare_descriptors.released():
                self._pid_file.remove()

    # Requests

    async def request(self, order: Callable[[int], Order]) -> Any:
        """Wait for the answer of the worker to a numbered order. Raises EOFError if it ends first."""
        if self.worker is None or self.worker.is_former:
            raise EOFError
        return await self.worker.request(self._loop, order)

    async def hand_over(self) -> bytes:
        """Return the final snapshot, for the next daemon. Raises EOFError if there is none."""
        if self.worker is None or not self.is_settled:
            raise EOFError
        self.worker.hand_over(monotonic() + _HANDOVER_TIMEOUT)
        snapshot: bytes = await self.worker.answer(self._loop, 0)
        return snapshot

    def leave(self) -> None:
        """Have the processes exit without a change outside, for the next daemon."""
        self.is_stopping = True
        for process in self._processes:
            process.leave(monotonic() + _EXIT_TIMEOUT)
        self.advance()

    def describe(self, problem: str | None = None) -> WorkerSnapshot:
        return WorkerSnapshot(
            role=self.role,
            pid=self.pid,
            restarts=self.restarts,
            problem=self._problem or problem,
            lateness=None if self.worker is None else self.worker.lateness,
        )

    # Messages

    def _received(self, process: WorkerProcess, frame: bytes) -> None:
        report, snapshot = process.read(frame)
        if not self.traits.is_worker and isinstance(report, Failed | Mail | Happened | Recorded | ReadersEnded):
            return  # a helper talks to other machines, so it may send only some reports
        match report:
            case AwaitsState():
                process.phase = max(process.phase, Phase.WAITING)
            case Ready():
                self._ready(process)
            case Failed(text):
                process.error = text
            case Mail(subject, body):
                self._workers.mail(subject, body)
            case Happened(notes):
                self._workers.happened(notes)
            case NotePools() if self.role == "checkers":
                self._workers.pools.forward(report)
            case ReopenFifo() if self.traits.is_worker:
                self._workers.send(report, "checkers" if self.role == "vrrp" else "vrrp")
            case Reloaded(problem):
                process.state.configs = process.state.configs[1:] or process.state.configs
                self._workers.worker_reloaded(self, problem)
            case SnapshotReport(answers, lateness):
                process.lateness = lateness
                # Answers of the checkers worker to clients may be parts, or have tens of megabytes.
                if not answers or not self.traits.is_large:
                    process.state.snapshot, process.state.is_own = snapshot, True
                if answers == 0:
                    process.has_handed_over()
                process.answered(answers, snapshot)
                if answers is None:
                    self._workers.status_changed()
            case Recorded(answers) | ReadersEnded(answers):
                process.answered(answers, report)
            case Said(word, text):
                try:
                    self._workers.said(self.role, word, text)
                except (ValueError, LookupError, TypeError):
                    if not process.is_former:  # another release may use another format; its successor reports again
                        raise
        self.advance()

    def _ready(self, process: WorkerProcess) -> None:
        if process.phase is Phase.STARTING:  # before the last one exits
            self._record(process.pid)
        now = monotonic()
        for former in self._processes[: self._processes.index(process)]:
            former.leave(now + _EXIT_TIMEOUT)
        if process.phase is Phase.STARTING:
            process.phase = Phase.WORKING
            self._problem = None  # the former worker may have died while this one started
        if self.traits.has_standby:
            self._start_at = now + _STANDBY_DELAY
        self._workers.worker_ready(self)

    # Time, signals and death

    def _poll(self, planned: Micros) -> None:
        """Kill the processes that have timed out, and ping the others."""
        self._workers.check()  # this call may be late, and a process may have ended or continued meanwhile
        now = monotonic()
        for process in list(self._processes):
            if (why := process.poll(now, late=now - planned)) is None:
                continue
            if not process.fault:
                self._workers.log(Level.ERROR, f"{self.role} worker {why}; killing it")
                process.kill(why)
            else:  # it will never run its program again
                text = f"(pid {process.pid}) is blocked in the kernel and does not end; continuing without it"
                self._workers.log(Level.ERROR, f"{self.role} worker {text}")
                given_up.add(process.pid)
                self._ended(process, Death(None, signal.SIGKILL), now)
        self.advance()

    def check(self, since: Micros) -> None:
        """Check whether a process has ended, or whether a signal has stopped or continued it. `since`: when that
        was."""
        for process in list(self._processes):
            for status in process.changes():
                if os.WIFCONTINUED(status):
                    process.resumed()
                elif not os.WIFSTOPPED(status):
                    self._ended(process, Death.of(status), since)
                elif self.is_stopping:
                    process.signal(signal.SIGCONT)
                else:  # replace it, unless it continues before another director can take over
                    process.suspended(since, self._workers.replace_at(self.role, process.state, since))
        self.advance()

    def _ended(self, process: WorkerProcess, death: Death, since: Micros) -> None:
        try:
            process.close()  # after its last messages
        finally:
            self._continue_without(process, death, since)

    def _continue_without(self, process: WorkerProcess, death: Death, since: Micros) -> None:
        """Decide what its end means for the others. `since`: when it ended."""
        was_worker = process is self.worker
        self._processes.remove(process)
        if was_worker and not death.clean:  # after a clean exit, nothing is in the kernel
            if self.worker is None and not self._left.configs:
                self._left = process.state
            self._workers.unattended(self.role, process.state, process.silent_since or since)
        if process.phase is Phase.LEAVING:
            return
        if self.worker is not None and not was_worker:
            self.worker.unfreeze()
        if was_worker or self.worker is None or self.worker.must_be_replaced:
            self._died(process, death)
        else:  # it was started in advance, and was not needed yet
            has_loaded = process.phase is Phase.WAITING
            self._start_at = monotonic() + (_STANDBY_DELAY if has_loaded else BACKOFF_MAX)

    def _died(self, process: WorkerProcess, death: Death) -> None:
        """Have another process started, if the daemon continues."""
        self.deaths = early_deaths(self.deaths, monotonic() - process.started_at)
        self.restarts += 1
        self._problem = process.error or str(death)
        delay = respawn_delay(self.deaths)
        self._start_at = monotonic() + delay
        if not self._workers.worker_died(self, process.pid, death, process.error, process.fault):
            self.is_stopping = True
        elif delay:
            self._workers.log(Level.WARNING, f"{self.role} worker: restart delayed {format_seconds(delay)} seconds")


TOO_LARGE: Final = "the daemon does not have enough memory for its status"
_ANSWER_TIMEOUT_SECONDS: Final = 1.0
"""Timeout for a snapshot, in seconds."""
_BYTES_PER_SECOND: Final = 1_000_000
"""The timeout is extended by one second for this number of bytes, because a worker with many instances needs
longer."""
_BUSY_TIMEOUT_SECONDS: Final = 5.0
"""Additional seconds for a worker that computes or waits for the CPU, as on a slow machine after a start."""
_BUSY_POLL_SECONDS: Final = 0.1


async def ask(worker: Succession, part: str = "") -> tuple[WorkerSnapshot, bytes | None]:
    """What is known of a worker, and its present snapshot as JSON; None if it does not answer."""
    is_large = worker.traits.is_large
    # It may have tens of thousands of checks to make meanwhile. If it is stuck, it is replaced.
    timeout = None if is_large else _ANSWER_TIMEOUT_SECONDS + len(worker.snapshot or b"") / _BYTES_PER_SECOND
    request = asyncio.ensure_future(worker.request(lambda number: SendSnapshot(number, part if is_large else "")))
    request.add_done_callback(lambda done: done.cancelled() or done.exception())  # this task may be cancelled first
    try:
        await asyncio.wait([request], timeout=timeout)
        extra, is_busy = 0.0, True
        while not request.done() and is_busy and extra < _BUSY_TIMEOUT_SECONDS:
            is_busy = worker.pid is not None and is_runnable(worker.pid)
            await asyncio.wait([request], timeout=_BUSY_POLL_SECONDS)  # the answer may have arrived meanwhile
            extra += _BUSY_POLL_SECONDS
        if not request.done():
            return worker.describe(f"did not answer within {(timeout or 0) + extra:.0f} s"), None
        return worker.describe(), plain(request.result())
    except MemoryError:
        return worker.describe(TOO_LARGE), None
    except EOFError:
        return worker.describe(), None
    finally:
        request.cancel()
