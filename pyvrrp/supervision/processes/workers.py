"""Runs the processes of the daemon: starts and stops them, and replaces those that end.

The configuration says which workers run (`role.ROLES`). The others are helpers, which talk to other programs and
machines (`helper_process`). They get their tasks from the parts of the supervisor that need them (`run_helper`).
"""

from __future__ import annotations

import asyncio
import os
import sys
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from contextlib import suppress
from functools import cached_property, lru_cache
from typing import TYPE_CHECKING, Any, Final

from pyvrrp.core.notes import Kind, Level, Note
from pyvrrp.errors import KernelError
from pyvrrp.kernel.process.child import reap
from pyvrrp.kernel.process.system import SpareDescriptors
from pyvrrp.kernel.saved_settings import SYNC, UPLINK, SavedSettings, remove_empty
from pyvrrp.kernel.timer import monotonic
from pyvrrp.model.config import Config
from pyvrrp.observe.control import BadRequestError, RecordRequest
from pyvrrp.runtime.exit_status import ExitStatus
from pyvrrp.runtime.files import InUseError, open_worker_file
from pyvrrp.runtime.log import Log
from pyvrrp.runtime.messages import NO_TASK, EndReaders, Order, Record, Recorded, Start, Task, Tell
from pyvrrp.runtime.options import Options
from pyvrrp.runtime.role import ROLES, config_for, stop_limit, wanted_roles
from pyvrrp.runtime.script_starter import SharedStarter
from pyvrrp.runtime.session_lines import SessionLines
from pyvrrp.runtime.snapshot_text import plain
from pyvrrp.runtime.spawn import WORKER, StartedWorker, kill_worker
from pyvrrp.runtime.takeover_time import read_snapshot, without_masters
from pyvrrp.runtime.traits import traits_of
from pyvrrp.supervision.events.history import History
from pyvrrp.supervision.jobs import Jobs
from pyvrrp.supervision.processes.pool_relay import PoolRelay
from pyvrrp.supervision.processes.stall import prepare_listener
from pyvrrp.supervision.processes.succession import FRESH_START, Succession, ask
from pyvrrp.supervision.processes.worker_process import Death, State
from pyvrrp.time_units import Micros

if TYPE_CHECKING:
    from pyvrrp.core.vrrp.snapshot import InstanceSnapshot, VrrpSnapshot
    from pyvrrp.observe.codec import JSON
    from pyvrrp.supervision.processes.announced_addresses import AnnouncedAddresses
    from pyvrrp.supervision.processes.former_workers import FormerWorkers
    from pyvrrp.supervision.processes.kept_state import KeptState
    from pyvrrp.supervision.processes.kernel_cleanup import KernelCleanup
    from pyvrrp.supervision.processes.orphaned_addresses import OrphanedAddresses

_HANDOVER_SECONDS: Final = 20.0
"""Maximum time in seconds in which new workers take over from former ones."""
_POLL_SECONDS: Final = 0.01

_KEEPALIVED_PROCESSES: Final = {"vrrp": "VRRP", "checkers": "Healthcheck", "bfd": "BFD"}
"""The names of the workers in keepalived's line about a crash, for which alerts look."""


class Workers:
    def __init__(
        self,
        options: Options,
        pid_files: Mapping[str, str],
        log: Log,
        history: History,
        jobs: Jobs,
        *,
        fail: Callable[[ExitStatus, str], None],
        mail: Callable[[str, str], None],
        changed: Callable[[], None],
        terminated: Callable[[], None] = lambda: None,
        namespace: str | None = None,
        program: Sequence[str] = WORKER,
        started: Mapping[str, StartedWorker] = {},
        cleanup: KernelCleanup | None = None,
        former: FormerWorkers | None = None,
    ) -> None:
        """`fail` stops the daemon, `mail` sends a mail, and `changed` is called when there is a new snapshot.
        `terminated` is called when a process has exited because of a SIGTERM from outside.

        `program`: the command that starts a worker, without its role. `started`: by role, workers that were started
        early. `former`: the workers of the program that this one has replaced.
        """
        self.config = Config()
        """The configuration that they use."""
        self.blocks: Collection[str] = ()
        """The blocks of the configuration that `start` or `configure` gets next (`Loaded.blocks`)."""
        self.log = log
        self.mail = mail
        self.status_changed = changed
        self.spare_descriptors = SpareDescriptors()
        self.session_lines = SessionLines()
        self.starter = SharedStarter()
        self.runs_checks = options.run_checkers
        """False with --vrrp: there never is a checkers worker."""
        self.pools = PoolRelay(lambda report: self.send(report, "vrrp"), log, runs_checks=self.runs_checks)
        self._options = options
        self._is_released = {"vrrp": not options.dont_release_vrrp, "checkers": not options.dont_release_ipvs}
        """Whether the command line allows to remove what a role has left."""
        self._pid_files = pid_files
        self._history = history
        self._jobs = jobs
        self._fail = fail
        self._terminated = terminated
        self._namespace = namespace
        self._program = program
        self._started = dict(started)
        self._given_cleanup = cleanup
        self._former = {} if former is None else former.workers
        self._workers: dict[str, Succession] = {}
        self._wanted: set[str] = set()
        """The roles that must have a worker."""
        self._readers_wait = False
        """Whether the scripts that read FIFOs have been ended, and wait for the next configuration."""
        self._announced: AnnouncedAddresses | None = None
        """Only with `announce`."""
        self._has_orphans = False
        """Whether a VRRP worker has died."""
        self._changed_at: Micros | None = None
        """Time of the first call of `child_changed` since the last `check`."""
        self._problems: list[str] = []
        """Errors of the workers during this reload."""
        self._was_reloaded = False
        self._is_stopping = self._keeps_state = False
        self._tasks: dict[str, Task] = {}
        """What the helpers have to do."""
        self._listeners: dict[str, Callable[[str, str], None]] = {}
        """The callbacks for their output lines."""
        self._left: dict[str, Task] = {}
        """What must be done because helpers were killed: it removes what they have left outside."""
        self._record = SavedSettings(suffix=".tasks")
        """The same for the next daemon, in case that all processes are killed."""
        self._decode_vrrp = lru_cache(maxsize=1)(lambda snapshot: read_snapshot(plain(snapshot)))
        """Decodes each snapshot once for all its readers: 1,000 instances take 50 ms."""

    def __contains__(self, role: object) -> bool:
        return role in self._workers

    def __iter__(self) -> Iterator[Succession]:
        """The workers, without the helpers."""
        return iter([succession for succession in self._workers.values() if succession.traits.is_worker])

    @property
    def helpers(self) -> list[Succession]:
        return [helper for helper in self._all if not helper.traits.is_worker]

    @property
    def _all(self) -> list[Succession]:
        return list(self._workers.values())

    # Start, reload and stop

    def start(self, loop: asyncio.AbstractEventLoop, config: Config, kept: KeptState | None = None) -> None:
        """Start the workers. Raises InUseError if another process has locked the pid file of one. From now on, call
        `child_changed` and then `check` at each SIGCHLD.

        `kept`: the state that the previous daemon has left for this one.
        """
        self.config, self._loop, self._all_gone = config, loop, asyncio.Event()
        self._wanted = wanted_roles(config, self._options, self.blocks, self._former)
        try:
            for role in ROLES:
                is_wanted = role in self._wanted
                if is_wanted or role in self._former:
                    worker = self._add(role)
                    if role in self._former:
                        worker.adopt(self._former[role])
                    elif kept is not None and role in kept.snapshots:
                        worker.inherit(kept.snapshots[role], kept.since)
                    if is_wanted:
                        self._start(worker)
                    else:
                        self._stop(worker)
            self._continue_helpers(is_kept=kept is not None)
            self._keep_announced()
            loop.call_soon(self.check)  # a signal may have suspended a former worker while the program was replaced
        except BaseException:
            self.release_pid_files()
            raise
        finally:
            while self._started:
                kill_worker(self._started.popitem()[1])

    def configure(self, config: Config, done: Callable[[tuple[str, ...]], None]) -> None:
        """Send the workers this configuration. Start the workers that it needs, and stop the others.

        done: gets the problems when all workers use it.
        """
        old, self.config, self._problems = self.config, config, []
        self._was_reloaded = True
        running = [worker.role for worker in self if not worker.is_stopping]
        self._wanted = wanted = wanted_roles(config, self._options, self.blocks, running)
        # People reload without any change to have everything checked again.
        concerns_all = self._readers_wait or config == old
        unneeded = [worker for worker in self if worker.role not in wanted]
        pending = {worker.role for worker in unneeded}
        pending |= {worker.role for worker in self if worker.role in wanted and self._reload(worker, concerns_all)}
        self._readers_wait = False
        for role in [role for role in ROLES if role in wanted and role not in self._workers]:
            try:
                self._start(self._add(role))
                pending.add(role)
            except InUseError as error:
                self._problems.append(f"the {role} worker cannot be started: {error}")
        self._jobs.wait_for(pending, lambda: done(tuple(self._problems)))
        for worker in unneeded:
            self._reload(worker, concerns_all)  # so it reports what was removed, not a stop
            self._stop(worker)
        self._keep_announced()

    def _keep_announced(self) -> None:
        """Have the addresses of `announce` renewed while the checkers worker cannot do it."""

        def is_unattended() -> bool:
            worker = self._workers.get("checkers")
            return worker is not None and not worker.is_settled and not worker.is_stopping

        if self._announced is None and any(virtual.announce for virtual in self.config.virtual_servers):
            from pyvrrp.supervision.processes.announced_addresses import AnnouncedAddresses

            self._announced = AnnouncedAddresses(self._loop, self.log, is_unattended)
        if self._announced is not None:
            self._announced.configure(self.config)

    def _reload(self, worker: Succession, even_unchanged: bool) -> bool:
        """Send a worker its part of the configuration. Returns whether the worker has something to do."""
        config = config_for(worker.role, self.config, self._options, self._wanted)
        if not even_unchanged and config == worker.config:
            return False
        return worker.reload(config)

    def child_changed(self) -> None:
        """Remember when a child process has ended or was suspended. `check` may come much later."""
        self._changed_at = self._changed_at or monotonic()

    def check(self) -> None:
        """Handle a child process that has ended, or that a signal has stopped or continued."""
        reap()
        since, self._changed_at = self._changed_at or monotonic(), None
        for worker in self._all:
            worker.check(since)

    def ensure_running(self) -> None:
        """Have missing processes started again."""
        for worker in self._all:
            worker.advance()

    async def leave(self, path: str, settings: Callable[[], JSON]) -> None:
        """Have all processes exit without a change outside. The file gets their state, and what `settings` returns."""
        from pyvrrp.supervision.processes.kept_state import leave

        self._keeps_state = True
        self._tasks.clear()
        for helper in self.helpers:
            helper.leave()
        while self.helpers:  # noqa: ASYNC110  # the VRRP worker advertises meanwhile
            await asyncio.sleep(_POLL_SECONDS)
        await leave(path, list(self), self.log, settings)

    async def stop(self) -> None:
        """Stop all processes, and wait until they have ended."""
        self._is_stopping = True
        self._tasks.clear()
        for role in list(self._left):
            self._advance_helper(role)
        self._stop_next()
        if self._workers:
            await self._all_gone.wait()

    def _stop_next(self) -> None:
        """Stop what still runs. Helpers that only report what happens do so until the end."""
        first = [succession for succession in self._all if succession.traits.holds_resources]
        for worker in first or self._all:
            if worker.role == "checkers" and "connections" in self._workers:
                continue  # with expire_nodest_conn, its stop would drop the newest connections before they are copied
            if not self._is_cleaning_up(worker):
                self._stop(worker)

    async def wait_for_handover(self) -> None:
        """Wait until the new workers have taken over from those of the program before this one."""
        end = self._loop.time() + _HANDOVER_SECONDS
        while self._loop.time() < end:
            if all(worker.has_taken_over for worker in self):
                return
            await asyncio.sleep(_POLL_SECONDS)

    # Helpers

    def run_helper(self, role: str, task: Task, said: Callable[[str, str], None]) -> None:
        """Have a helper do this from now on. `said` gets each output line: its first word, and the rest of the line."""
        if not self._is_stopping and not self._keeps_state:
            self._tasks[role], self._listeners[role] = task, said
            if self._has_predecessor:  # it continues from there
                self._left.pop(role, None)
            if task.undo is not None:
                self._save(role, task.undo.decode())
            self._advance_helper(role)

    def stop_helper(self, role: str) -> None:
        """Have a helper remove what it has added outside, and end."""
        self._tasks.pop(role, None)
        self._advance_helper(role)

    def tell(self, role: str, frame: bytes) -> None:
        """Send a helper an answer or a notification. It is lost if it does not run."""
        self.send(Tell(frame), role)

    def said(self, role: str, word: str, text: str) -> None:
        """Handle an output line of a helper, which may be for the log."""
        if word.isdecimal():
            self.log(Level(int(word)), text)
        elif role in self._listeners:
            self._listeners[role](word, text)

    def left(self, role: str) -> bytes | None:
        """The task that removes what an earlier helper has left outside. None: nothing."""
        return self._left[role].frame if role in self._left else None

    def stop_unused_helpers(self) -> None:
        """End the helpers of the program before this one that have nothing to do now, and remove what killed ones have
        left. Call this when all that are needed have their tasks."""
        self._has_predecessor = False
        for role in {*self._left, *self._workers} - {*ROLES, *self._tasks}:
            self._advance_helper(role)

    def _advance_helper(self, role: str) -> None:
        """Do the next step towards a helper that has its task, and only it."""
        worker, task = self._workers.get(role), self._tasks.get(role)
        if worker is None:
            if (first := task or self._left.get(role)) is not None:
                self._add_helper(role, first).start()
        elif worker.is_stopping:
            return  # `ended` calls this again
        elif task is not None:
            worker.reload(task)
        elif not self._is_cleaning_up(worker):
            self._stop(worker)

    def _is_cleaning_up(self, worker: Succession) -> bool:
        """Whether a helper removes what another one has left. Then it ends by itself."""
        return worker.config is self._left.get(worker.role)

    def _add_helper(self, role: str, task: Task) -> Succession:
        program = (sys.executable, "-P", "-m", traits_of(role).module)
        self._all_gone.clear()
        self._workers[role] = worker = Succession(role, self, program, None, self._loop, task)
        return worker

    def _continue_helpers(self, *, is_kept: bool) -> None:
        """Find the helpers of the program before this one, and what others have left. `is_kept`: for this daemon."""
        with suppress(KernelError):
            found = self._record.adopt()
            self._left = {role: Task(undo.encode()) for role, undo in found.items()}
        self._has_predecessor = is_kept or bool(self._former)
        for role in self._former.keys() - ROLES.keys():
            worker = self._add_helper(role, NO_TASK)
            worker.adopt(self._former[role], Task(b"", self.left(role)))
            worker.advance()

    def _save(self, role: str, undo: str | None) -> None:
        try:
            self._record.update({role: undo})
        except KernelError as error:
            self.log(Level.ERROR, str(error))

    def _helper_ended(self, worker: Succession) -> None:
        """Have another one remove what it has left, if it was killed."""
        remove_empty(UPLINK)
        remove_empty(SYNC)
        left = worker.state.configs
        if undo := next((task.undo for task in left if task.undo is not None), None):
            self._left[worker.role] = Task(undo)
        elif not left or self._is_cleaning_up(worker):
            self._left.pop(worker.role, None)
        if not left and not self._keeps_state:
            self._save(worker.role, None)
        self._advance_helper(worker.role)

    def _add(self, role: str) -> Succession:
        with self.spare_descriptors.released():
            former = [worker.pid for worker in self._former.values()]
            pid_file = open_worker_file(self._pid_files[role], self.log, former)
        config = config_for(role, self.config, self._options, self._wanted)
        self._all_gone.clear()
        self._workers[role] = worker = Succession(role, self, self._program, pid_file, self._loop, config)
        return worker

    def _start(self, worker: Succession) -> None:
        worker.start(self._started.pop(worker.role, None))

    def _stop(self, worker: Succession) -> None:
        worker.stop(stop_limit(worker.role, (self.config, *worker.state.configs)))

    def ended(self, worker: Succession) -> None:
        """Forget a worker whose processes have ended and are not replaced. Remove what they have left."""
        self._cancel_removal(worker)
        left = worker.state.configs
        if self._is_released.get(worker.role):
            if left and worker.traits.advertises:
                self._cleanup.remove_vrrp(left)
            elif left:
                for config in left:
                    self._cleanup.remove_ipvs(config)
            elif not self._keeps_state:  # the stop may come before `prepare_cleanup`
                self._cleanup.remove_tables(worker.role)
        worker.release()
        del self._workers[worker.role]
        self._jobs.done(worker.role)
        if not worker.traits.is_worker:
            self._helper_ended(worker)
        if self._is_stopping:
            self._stop_next()
        if not self._workers:
            self._all_gone.set()

    def release_pid_files(self) -> None:
        for worker in self._workers.values():
            worker.release()
        self._workers.clear()

    # What crashed workers leave. These modules are imported after the start, or when a worker has ended.

    @cached_property
    def _cleanup(self) -> KernelCleanup:
        from pyvrrp.supervision.processes.kernel_cleanup import KernelCleanup

        return self._given_cleanup or KernelCleanup(self._options, self.log, self.spare_descriptors)

    @cached_property
    def _orphans(self) -> OrphanedAddresses:
        from pyvrrp.supervision.processes.orphaned_addresses import OrphanedAddresses

        return OrphanedAddresses(self._cleanup, self._addresses_removed)

    def _addresses_removed(self, names: Collection[str]) -> None:
        """Another director can have these instances now. All that follow their states read the last snapshot."""
        if (snapshot := self.snapshot("vrrp")) is not None:
            self._workers["vrrp"].state.snapshot, notes = without_masters(snapshot, set(names))
            self._history.add(notes)
            self.status_changed()

    def prepare_cleanup(self) -> None:
        """Import what is needed after the death of the VRRP worker, because later there may be no memory for it. Remove
        what workers have left that this configuration does not need."""
        if "vrrp" in self._workers:
            self._cleanup.prepare(self.config)
            self._orphans.prepare()
            prepare_listener(self.config)
        for role, is_released in self._is_released.items():
            if role in self._workers:
                self._cleanup.remove_tables(role)
            elif is_released:
                self._cleanup.remove_leftovers(role)

    # Methods that `Succession` calls

    def start_order(self, worker: Succession, config: Any) -> Start | Task:
        if isinstance(worker.config, Task):
            return self._left.get(worker.role, worker.config)
        state, previous, times = worker.state, worker.state.snapshot, dict[str, Micros]()
        if worker.traits.advertises and state.configs and not state.is_final:  # the last worker has died
            times = self._orphans.takeover_times
        if worker.deaths >= FRESH_START and not state.is_final:  # perhaps the workers crash because of the snapshot
            previous = None
        return Start(self._options, self._namespace, config, previous, times, handed_over=state.is_final)

    def unattended(self, role: str, state: State, since: Micros) -> None:
        """Have the VIPs removed when another director can take over, unless a new worker is ready before.

        `state`: what the last worker has left. `since`: when it stopped working.
        """
        if role == "checkers":
            self.pools.reset(self.config.tracked_pools)
        if traits_of(role).advertises and state.configs:
            self._orphans.worker_died(self._loop, since, state.configs, _own_snapshot(state))
            self._has_orphans = True

    def replace_at(self, role: str, state: State, since: Micros) -> Micros:
        """When a worker must be replaced that has been suspended since this time: when another director can take
        over."""
        traits = traits_of(role)
        at = self._orphans.next_takeover(state.configs, since, _own_snapshot(state)) if traits.advertises else None
        return since + traits.suspend_timeout if at is None else at

    def _cancel_removal(self, worker: Succession) -> None:
        """Cancel the removal of addresses."""
        if worker.traits.advertises and self._has_orphans:
            self._orphans.worker_ready()

    def worker_ready(self, worker: Succession) -> None:
        if worker.traits.advertises:
            self.pools.resend(self.config.tracked_pools)
        self._cancel_removal(worker)
        if not worker.traits.is_worker:
            self._left.pop(worker.role, None)
            if worker.role not in self._tasks:  # it has removed what another one had left
                self._stop(worker)
        if worker.is_settled:  # otherwise it has not answered a reload yet
            self._jobs.done(worker.role)

    def worker_reloaded(self, worker: Succession, problem: str | None) -> None:
        if worker.traits.advertises:
            self.pools.resend(self.config.tracked_pools)
        if problem:
            self._problems.append(f"{worker.role}: {problem}")
        if worker.is_settled and not worker.is_stopping:  # otherwise its end counts
            self._jobs.done(worker.role)

    def worker_missing(self, worker: Succession, problem: str) -> None:
        """No process can be started. A start of the daemon waits for one. A reload does not: the next may fix it."""
        if self._was_reloaded and self._jobs.needs(worker.role) and not worker.is_stopping:
            self._problems.append(f"the {worker.role} worker {problem}")
            self._jobs.done(worker.role)

    def happened(self, notes: Collection[Note]) -> None:
        """A worker has sent notes for `pyvrrp events`."""
        self._history.add(notes)

    def worker_died(self, worker: Succession, pid: int, death: Death, error: str | None, fault: str) -> bool:
        """Decide what to do after a worker has ended. Returns whether to replace it.

        `error`: its last message. `fault`: why this process has killed it.
        """
        if death.clean and not worker.is_stopping:
            self._terminated()
        if worker.is_stopping or self._jobs.has_ended():  # `killall` ends all processes at once
            return False
        name = f"{worker.role} worker"
        # Without a message, Python itself has failed: perhaps its files are missing during an upgrade.
        if (status := death.permanent) is not None and error is not None:
            self._fail(status, f"{error}. The daemon stops: a restart would fail again")
            return False
        if self._options.dont_respawn and worker.traits.is_worker:
            self._fail(ExitStatus.OK, f"{name} {death}. The daemon stops because of --dont-respawn")
            return False
        if error:
            self.log(Level.ERROR, error)
        text = f"{name} {death}; starting a new one"
        if process := _KEEPALIVED_PROCESSES.get(worker.role):
            text += f" (in keepalived's words: {process} child process({pid}) died: Respawning)"
        self.log(Level.ERROR, text)
        if len(worker.state.configs) > 1:
            self._problems.append(f"{name} {death}; a new one starts with the new configuration")
        self._history.note(Kind.WORKER, worker.role, f"worker {death}; starting a new one", error or fault)
        self._jobs.done(worker.role)
        return True

    # Requests to the workers

    def snapshot(self, role: str) -> bytes | None:
        """The last snapshot of a worker, as JSON. None without that worker."""
        return self._workers[role].snapshot if role in self._workers else None

    async def read_snapshot(self, role: str, part: str = "") -> bytes | None:
        """The present snapshot of a worker, or a part of it, as JSON; None if it does not run or does not answer."""
        return (await ask(self._workers[role], part))[1] if role in self._workers else None

    def vrrp_snapshot(self) -> VrrpSnapshot | None:
        """The last snapshot of the VRRP worker, if there is one. It sends one after each change of a state."""
        return self._decode_vrrp(self._workers["vrrp"].state.snapshot if "vrrp" in self._workers else None)

    def instances(self) -> tuple[InstanceSnapshot, ...]:
        """The instances in the last snapshot of the VRRP worker."""
        snapshot = self.vrrp_snapshot()
        return () if snapshot is None else snapshot.instances

    async def read_instances(self) -> tuple[InstanceSnapshot, ...]:
        """The present state of the instances. Empty if the VRRP worker does not run or does not answer."""
        return () if await self.read_snapshot("vrrp") is None else self.instances()

    def send(self, order: Order, role: str | None = None) -> None:
        """Without a role, all processes get the order. It is lost for one that does not run."""
        for worker in self._workers.values():
            if role in (None, worker.role):
                worker.send(order)

    async def end_readers(self) -> None:
        """End the scripts that read FIFOs, and wait for that. The next call of `configure` starts them again."""
        self._readers_wait = True
        requests = (worker.request(EndReaders) for worker in self)
        await asyncio.gather(*requests, return_exceptions=True)  # the scripts of a dead worker have ended with it

    def signal_vrrp(self, number: int) -> None:
        worker = self._workers.get("vrrp")
        if worker is not None and worker.pid is not None:
            with suppress(ProcessLookupError):
                os.kill(worker.pid, number)

    async def record(self, request: RecordRequest) -> str:
        """Start or stop a recording. Raises BadRequestError if the worker does not run or refuses."""
        worker = self._workers.get(request.role)
        if worker is None:
            raise BadRequestError(f"there is no {request.role} worker")
        try:
            recorded: Recorded = await worker.request(lambda number: Record(number, request.wish))
        except EOFError as error:
            raise BadRequestError(f"the {request.role} worker has ended") from error
        if recorded.refused:
            raise BadRequestError(recorded.text)
        return recorded.text

    def prepare_replacement(self) -> list[dict[str, object]] | None:
        """What the program that replaces the daemon needs to know of the workers.

        None while a message is in flight, or while a worker is being replaced.
        """
        self.check()
        if self._has_orphans and self._orphans.takeover_times:  # the next program would not remove these VIPs in time
            return None
        found = [succession.prepare_replacement() for succession in self._all]
        return None if None in found else [process for process in found if process]


def _own_snapshot(state: State) -> bytes | None:
    with suppress(MemoryError):  # the deadlines are more important
        return plain(state.snapshot) if state.is_own else None
    return None
