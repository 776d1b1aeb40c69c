"""A machine without real processes: the supervisor's `Workers` are the real ones, workers are objects, time is virtual.

So a test runs thousands of sequences of deaths, hangs, late answers, reloads and restarts. The messages pass through
real sockets. After each change, the machine checks what must always hold (`Machine.problems`).
"""

from __future__ import annotations

import asyncio
import errno
import json
import os
import signal
import socket
import time
from collections import deque
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import replace
from functools import partial
from itertools import count
from pathlib import Path
from selectors import DefaultSelector
from types import SimpleNamespace
from typing import Any
from unittest.mock import Mock, patch
from weakref import WeakSet

from pyvrrp.core.notes import Level, Note
from pyvrrp.core.vrrp.snapshot import AddressSnapshot, Cause, InstanceSnapshot, Stats, VrrpSnapshot
from pyvrrp.extensions.run_unit import UnitsProcess
from pyvrrp.kernel.process.system import SpareDescriptors
from pyvrrp.model.config import Config, GlobalDefs
from pyvrrp.model.globals import Scheduling
from pyvrrp.model.vrrp import InstanceOptions
from pyvrrp.observe.codec import from_json, to_json_chunks
from pyvrrp.runtime import messages as line
from pyvrrp.runtime import spawn
from pyvrrp.runtime.channel import Channel
from pyvrrp.runtime.options import Options
from pyvrrp.runtime.takeover_time import takeover_time, without_expired
from pyvrrp.supervision.jobs import Jobs
from pyvrrp.supervision.processes import kept_state, stall, succession, workers
from pyvrrp.supervision.processes.former_workers import FormerWorkers
from pyvrrp.time_units import HANDOVER_LIMIT, SECOND, seconds
from tests.unit.daemon.helpers.samples import BFD_INSTANCE, VIRTUAL_SERVER, VRRP_INSTANCE

PIDS = count(1 << 23)
"""Higher than any real process id, so that no test can reach a real process."""
DOWN = seconds(takeover_time(VRRP_INSTANCE, 0))
"""Seconds without advertisements after which another director can take over."""
MASTER_AFTER = 3.6
SKEW = 0.61
FROZEN = seconds(HANDOVER_LIMIT)
UNIT = "web.service"
HANG = 15
"""Seconds for which the address may stay if the VRRP worker hangs, in the worst case."""
BOTH = 15
"""Seconds for which a unit may run on two directors, if its process was killed or hangs."""


class Clock(DefaultSelector):
    """A selector that does not wait: it sets the clock forward."""

    def __init__(self) -> None:
        super().__init__()
        self.now = 1000.0

    def select(self, timeout: float | None = None) -> Any:
        ready = super().select(0)
        if not ready:
            assert timeout is not None, "nothing will ever happen"
            self.now += max(timeout, 0) + 1e-5
        return ready


class Program:
    """The event loop as one program of the supervisor sees it. When the program is replaced, its timers end."""

    def __init__(self, loop: asyncio.AbstractEventLoop) -> None:
        self._loop = loop
        self._readers: dict[int, tuple[socket.socket, Callable[[], object]]] = {}
        self._postponed: list[Callable[[], None]] = []
        """What it must do when it is no longer busy."""
        self.is_busy = self.has_ended = False

    def __getattr__(self, name: str) -> Any:
        return getattr(self._loop, name)

    def _wrap(self, callback: Callable[..., object]) -> Callable[..., object]:
        def call(*arguments: object) -> None:
            if self.is_busy:
                self._postponed.append(partial(call, *arguments))
            elif not self.has_ended:
                callback(*arguments)

        return call

    def call_later(self, delay: float, callback: Callable[..., object], *arguments: object) -> asyncio.TimerHandle:
        return self._loop.call_later(delay, self._wrap(callback), *arguments)

    def call_at(self, at: float, callback: Callable[..., object], *arguments: object) -> asyncio.TimerHandle:
        return self._loop.call_at(at, self._wrap(callback), *arguments)

    def call_soon(self, callback: Callable[..., object], *arguments: object) -> asyncio.Handle:
        return self._loop.call_soon(self._wrap(callback), *arguments)

    def add_reader(self, end: socket.socket, callback: Callable[[], object]) -> None:
        self._readers[end.fileno()] = end, callback
        self._loop.add_reader(end, callback)

    def remove_reader(self, end: socket.socket) -> None:
        self._readers.pop(end.fileno(), None)
        self._loop.remove_reader(end)

    def be_busy(self, duration: float) -> None:
        """Handle no events for some seconds, because something else takes so long."""
        if not self.is_busy:
            self.is_busy = True
            for end, _ in self._readers.values():
                self._loop.remove_reader(end)
            self._loop.call_later(duration, self._read_again)

    def _read_again(self) -> None:
        """Read the messages first, as a real event loop does, and then handle timers."""
        for end, callback in self._readers.values():
            self._loop.add_reader(end, callback)
        self._loop.call_later(0.0001, self._catch_up)

    def _catch_up(self) -> None:
        self.is_busy = False
        while self._postponed:
            self._loop.call_soon(self._postponed.pop(0))

    def end(self) -> None:
        self.has_ended = True
        for end, _ in self._readers.values():
            self._loop.remove_reader(end)
            self._loop.remove_writer(end)
            end.close()
        self._readers.clear()


class SimulatedWorker:
    """What a worker process does, as seen from outside."""

    def __init__(self, machine: Machine, role: str, end: socket.socket) -> None:
        self.machine, self.role, self.pid = machine, role, next(PIDS)
        self.channel = Channel(end)
        self.status: int | None = None
        """What waitpid returns at its end."""
        self.news: deque[int] = deque()
        """What waitpid returns before."""
        self.is_reaped = self.is_suspended = self.hangs = self.is_busy = False
        self.works = self.is_frozen = self.is_master = self.is_stopping = False
        self.uses_cpu = self.is_unkillable = False
        self.configs: list[Config] = []
        self._inbox: deque[Callable[[], None]] = deque()
        self._unfreeze: asyncio.TimerHandle | None = None
        self._later(machine.delay("load"), self._loaded)

    def __repr__(self) -> str:
        words = ("works", "is_frozen", "is_master", "is_suspended", "hangs", "is_busy")
        return f"{self.role} {self.pid - (1 << 23)} " + " ".join(word for word in words if getattr(self, word))

    @property
    def is_alive(self) -> bool:
        return self.status is None

    @property
    def acts(self) -> bool:
        return self.is_alive and not self.is_suspended and not self.hangs

    def _later(self, delay: float, work: Callable[[], None]) -> asyncio.TimerHandle:
        return self.machine.loop.call_later(delay, self._do, work)

    def _do(self, work: Callable[[], None]) -> None:
        """Do something now, or when the process can run again."""
        if not self.is_alive:
            return
        if self.acts and not self.is_busy:
            work()
        else:
            self._inbox.append(work)

    def _catch_up(self) -> None:
        while self.acts and not self.is_busy and self._inbox:
            self._inbox.popleft()()

    def _loaded(self) -> None:
        if self.machine.is_broken:
            self.machine.was_broken = True
            self.report(line.Failed("broken"))
            self.exit(70 << 8)
            return
        self.report(line.AwaitsState())
        self.channel.attach(
            self.machine.loop,
            lambda frame: self._do(lambda: self._received(frame)),
            lambda: self._do(self._stop),
        )

    def report(self, body: line.Body, snapshot: bytes = b"") -> None:
        self.channel.send(line.report_frame(body, snapshot))

    def _received(self, frame: bytes) -> None:
        if frame == line.HAND_OVER:
            self.is_frozen = True
            self._later(0.001, lambda: self._send_snapshot(0))
            if self._unfreeze is not None:
                self._unfreeze.cancel()
            self._unfreeze = self._later(FROZEN, self._continue)
            return
        if frame == line.LEAVE:
            self.exit(0)
            return
        match line.read_order(frame):
            case line.Start() as start:
                self.machine.check(not self.configs, "a worker gets one Start order")
                self.configs.append(start.config)
                self.is_busy = True
                self.machine.loop.call_later(self.machine.delay("start"), self._end_start, start)
            case line.Reload() as order:
                self.machine.check(self.works and not self.is_frozen, f"a reload reaches {self}")
                self.configs.append(line.apply_reload(order, self.configs[-1]))
                self.report(line.Reloaded(None))
            case line.Ping():
                self.report(line.Alive())
            case line.SendSnapshot(number):
                self._send_snapshot(number)
            case line.Stop():
                self._stop()

    def _continue(self) -> None:
        self.is_frozen = False
        self.machine.changed()

    def _end_start(self, start: line.Start) -> None:
        self.is_busy = False
        self._inbox.appendleft(lambda: self._begin(start))
        self._catch_up()

    def _begin(self, start: line.Start) -> None:
        """Begin to work."""
        self.works = True
        if self.role == "vrrp":
            previous = None if start.previous is None else from_json(VrrpSnapshot, json.loads(start.previous))
            if previous is not None and not start.handed_over:
                previous = without_expired(previous, start.takeover_times, time.monotonic_ns() // 1000)
            had = previous is not None and any(address.present for address in previous.instances[0].addresses)
            if not had:
                self.machine.address = False
            if start.handed_over and had:
                self.is_master = self.machine.address = True  # a master adds an address that is missing
            else:
                self._later(SKEW if had else MASTER_AFTER, self._become_master)
        self.report(line.Ready())
        self._send_snapshot(None)
        self.machine.changed()

    def _become_master(self) -> None:
        if self.is_stopping:
            return
        if self.is_frozen:
            self._later(0.1, self._become_master)
            return
        self.is_master = self.machine.address = True
        self._send_snapshot(None)
        self.machine.changed()

    def _send_snapshot(self, answers: int | None) -> None:
        present = self.machine.address if self.role == "vrrp" else False
        state = "MASTER" if self.is_master else "BACKUP"
        text = "".join(to_json_chunks(VrrpSnapshot(instances=(snapshot(state, present=present),)))).encode()
        self.report(line.SnapshotReport(answers), text)

    def _stop(self) -> None:
        """Stop cleanly: remove the address first. Scripts and connections take more time."""
        if not self.is_stopping:
            self.is_stopping = True
            self._later(0.01, self._release)

    def _release(self) -> None:
        if self.works and self.role == "vrrp":
            self.machine.address = False
        self._later(self.machine.delay("stop"), lambda: self.exit(0))

    def exit(self, status: int) -> None:
        if self.is_alive:
            self.status = status
            self.channel.close()
            self.machine.changed()
            self.machine.child_changed()

    def hang(self) -> None:
        self.hangs = self.machine.has_hung = True
        self.machine.changed()

    def recover(self) -> None:
        self.hangs = False
        self.machine.changed()
        self._catch_up()

    def signal(self, number: int) -> None:
        if not self.is_alive:
            return
        if number == signal.SIGKILL and not self.is_unkillable:
            self.exit(signal.SIGKILL)
        elif number == signal.SIGSTOP and not self.is_suspended:
            self.is_suspended = True
            self.news.append(signal.SIGSTOP << 8 | 0x7F)
            self.machine.changed()
            self.machine.child_changed()
        elif number == signal.SIGCONT and self.is_suspended:
            self.is_suspended = False
            self.news.append(0xFFFF)
            self.machine.changed()
            self.machine.child_changed()
            self._catch_up()
        elif number == signal.SIGTERM:
            self._do(self._stop)


class SimulatedUnits(SimulatedWorker):
    """The helper of `run_unit`."""

    _runs: bool | None = None

    def _received(self, frame: bytes) -> None:
        if frame == line.HAND_OVER:
            self.report(line.SnapshotReport(0), b"{}")
            return
        if frame == line.LEAVE:
            self.exit(0)
            return
        match line.read_order(frame):
            case line.Task(text):
                (unit,) = json.loads(text)["units"] or ({"runs": None},)
                self._runs = self._runs if unit["runs"] is None else unit["runs"]
                self._later(self.machine.delay("systemd"), self._compare)
                self.report(line.Reloaded(None) if self.works else line.Ready())
                self.works = True
                self.machine.changed()
            case line.Ping():
                self.report(line.Alive())
            case line.Stop():
                self._stop()

    def _compare(self) -> None:
        if self._runs is not None and not self.is_stopping:
            self.machine.unit_runs = self._runs

    def _release(self) -> None:
        self.machine.unit_runs = False
        self.exit(0)


def snapshot(state: str, *, present: bool) -> InstanceSnapshot:
    one = VRRP_INSTANCE.virtual_ipaddress[0]
    return InstanceSnapshot(
        name=VRRP_INSTANCE.name,
        state=state,
        since=0,
        cause=Cause.STARTUP,
        detail="",
        interface="eth0",
        virtual_router_id=51,
        version=2,
        priority=100,
        effective_priority=100,
        priority_sum=(),
        advert_int=SECOND,
        master_advert_int=SECOND,
        preempt=True,
        master_address=None,
        master_priority=None,
        last_advert=None,
        last_reject=None,
        faults=(),
        sync_group=None,
        addresses=(AddressSnapshot(address=str(one.interface), dev=one.dev, advertised=True, present=present),),
        stats=Stats(),
        transitions=(),
    )


class Machine:
    """The machine of a director, with its daemon."""

    def __init__(self, role: str, directory: Path, delay: Callable[[str], float] = lambda what: 0.2) -> None:
        """`role`: "units" stands for a VRRP worker, and beside it the helper of `run_unit`."""
        self.has_unit, self.unit_runs = role == "units", False
        self.role, self.directory, self.delay = "vrrp" if self.has_unit else role, directory, delay
        self.record: dict[str, str] = {}
        """What killed helpers have left, for the next daemon."""
        self.clock = Clock()
        self.loop: Any = asyncio.SelectorEventLoop(self.clock)
        self.loop.time = lambda: self.clock.now
        self.loop.set_exception_handler(self._error)
        self.processes: dict[int, SimulatedWorker] = {}
        self.problems: list[str] = []
        self.notes: list[Note] = []
        """What the supervisor has written for `pyvrrp events`."""
        self.log: list[str] = []
        self.address = False
        """Whether the virtual address is on this machine."""
        self.silent_since: float | None = None
        self.has_backup = True
        """Whether another director takes over if this one is silent."""
        self.is_full = self.is_broken = self.was_broken = self.has_hung = False
        self.ended: str | None = None
        """Why the daemon has ended."""
        self.scheduling = False
        self.is_needed = True
        """Whether the configuration has something for the role."""
        self.name = 0
        self.config = self._make_config()
        self.program: Any = None
        self.workers: Any = None
        self.lines = WeakSet[socket.socket]()
        """The ends of the supervisor. A program that is replaced loses them."""
        self.admits_clients: Any = None
        self.pid_file = PidFile()

    def _make_config(self) -> Config:
        definitions = GlobalDefs(router_id=str(self.name), scheduling=Scheduling() if self.scheduling else None)
        options = InstanceOptions(run_unit=(UNIT,)) if self.has_unit else None
        part = {
            "vrrp": {"vrrp_instances": (replace(VRRP_INSTANCE, options=options),)},
            "checkers": {"virtual_servers": (VIRTUAL_SERVER,)},
            "bfd": {"bfd_instances": (BFD_INSTANCE,)},
        }[self.role]
        return Config(global_defs=definitions, **part if self.is_needed else {})

    # What must always hold

    def check(self, is_good: bool, text: str) -> None:
        if not is_good:
            self.note(f"PROBLEM: {text}")
            self.problems.append(text)

    def note(self, text: str) -> None:
        self.log.append(f"{self.clock.now - 1000:8.3f} {text}")

    def _error(self, loop: object, context: dict[str, Any]) -> None:
        if "exception" in context:
            self.check(False, f"an error: {context['exception']!r} {context['message']}")

    def changed(self) -> None:
        """A worker has changed its state."""
        for role in (self.role, "units"):
            some = [process for process in self.processes.values() if process.role == role]
            active = [process for process in some if process.works and process.acts and not process.is_frozen]
            self.check(len(active) < 2, f"two workers at once: {active}")
        if self.role != "vrrp":
            return
        if any(process.is_master and process.acts for process in self.processes.values()):
            self.silent_since = None
            for known in self.processes.values():
                known.hangs &= known.is_alive
        elif self.silent_since is None:
            self.silent_since = self.clock.now
            self.loop.call_later(DOWN + 0.05, self._check_address, self.silent_since)
            self.loop.call_later(DOWN + BOTH, self._check_unit, self.silent_since)

    def _check_address(self, since: float) -> None:
        """Another director may have taken over now."""
        if self.silent_since != since or not self.address or not self.has_backup:
            return
        hanging = [process for process in self.processes.values() if process.hangs]
        is_noticed_late = bool(hanging) and self.clock.now - since < HANG
        if is_noticed_late or self.program.is_busy:
            self.loop.call_later(1, self._check_address, since)
            return
        self.check(False, f"two masters: nobody has advertised for {self.clock.now - since:.1f} s")

    def _check_unit(self, since: float) -> None:
        """Another director has had it for some time."""
        if self.silent_since == since and self.unit_runs:
            is_noticed_late = self.has_hung and self.clock.now - since < 70
            if is_noticed_late or self.program.is_busy or self.is_full or self.is_broken:
                self.loop.call_later(160, self._check_unit, since)  # the next attempt comes late
            elif self.ended is None or not self.was_broken:
                self.check(False, f"two directors run the unit: this one is silent for {self.clock.now - since:.1f} s")

    # The daemon

    def start(self, kept: Any = None, former: Any = None) -> None:
        self.program = Program(self.loop)
        self.ended = None
        self.jobs = Jobs(lambda: self.ended is not None)
        self.workers = workers.Workers(
            Options(),
            {role: str(self.directory / f"{role}.pid") for role in ("vrrp", "checkers", "bfd")},
            lambda level, text: self.note(text) if level < Level.INFO else None,
            SimpleNamespace(add=self.notes.extend, note=lambda *words: None),
            self.jobs,
            fail=lambda status, text: self.end(text),
            mail=lambda subject, body: None,
            changed=self.follow,
            cleanup=Cleanup(self),
            former=former,
        )
        self.units: UnitsProcess | None = None
        self.workers.start(self.program, self.config, kept)
        self.jobs.wait_for({"socket", *(role.role for role in self.workers)}, self._configured)
        self.admits_clients = self.loop.create_task(self._admit_clients())

    def _configured(self) -> None:
        """The workers use the configuration. Do what `Services` does then."""
        if self.units is None and self.has_unit and self.is_needed:
            self.units = UnitsProcess(self.workers, Mock(), lambda level, text: None)
        if self.units is not None:
            self.units.configure(self.config)
        self.workers.stop_unused_helpers()
        self.workers.prepare_cleanup()
        self.jobs.run_next()

    def follow(self) -> None:
        if self.units is not None:
            self.units.status_changed()

    async def _admit_clients(self) -> None:
        await self.workers.wait_for_handover()
        self.jobs.done("socket")

    def end(self, text: str) -> None:
        """The daemon stops."""
        if self.program.is_busy:
            self.program.call_soon(self.end, text)
        elif self.ended is None:
            self.note(f"the daemon stops: {text}")
            self.ended = text
            self.jobs.cancel()
            self.stopping = self.loop.create_task(self.workers.stop())

    def child_changed(self) -> None:
        self.workers.child_changed()
        self.program.call_soon(self.program.call_soon, lambda: self.workers.check())

    def reload(self, *, more_rights: bool | None = None, is_needed: bool | None = None) -> asyncio.Future[None]:
        """The result is there when the workers use the new configuration. None: as before."""
        done = self.loop.create_future()

        def begin() -> None:
            self.name += 1
            self.scheduling = self.scheduling if more_rights is None else more_rights
            self.is_needed = self.is_needed if is_needed is None else is_needed
            self.config = self._make_config()
            self.workers.configure(self.config, end)

        def end(problems: tuple[str, ...]) -> None:
            done.set_result(None)
            self._configured()

        self.program.call_soon(lambda: self.jobs.run_when_idle(begin))
        return done

    async def restart(self) -> None:
        """`pyvrrp restart`. The new program is tested first."""
        if self.admits_clients.done() and not self.is_broken:
            program = self.program
            await self.reload()
            await asyncio.sleep(0.2)
            if program is self.program:
                self.program.call_soon(lambda: self.jobs.run_when_idle(self._restart))

    def _restart(self) -> None:
        if self.ended is not None:
            return
        if (found := self.workers.prepare_replacement()) is None:
            self.program.call_later(0.01, lambda: self.jobs.run_when_idle(self._restart))
            return
        self.note("another program")
        ends = {worker["role"]: socket.socket(fileno=os.dup(worker["descriptor"])) for worker in found}
        self._end_program()
        self.lines.update(ends.values())
        former = [spawn.StartedWorker(worker["role"], worker["pid"], ends[worker["role"]]) for worker in found]
        self.start(former=FormerWorkers(former))

    def _end_program(self) -> None:
        self.program.end()
        self.admits_clients.cancel()
        for end in [*self.lines, *(end for pair in self.workers.session_lines._pairs.values() for end in pair)]:
            end.close()
        self.lines.clear()

    async def restart_by_systemd(self, *, follows: bool = True) -> None:
        """With `keep_state_on_restart`. `follows`: systemd starts the daemon again. Otherwise, the service is stopped
        meanwhile, and systemd runs `pyvrrpd --release`."""
        program = self.program
        await self.reload()
        if self.ended is not None or program is not self.program:
            return
        self.ended = "systemd restarts it"
        self.note(self.ended)
        self.jobs.cancel()
        file = str(self.directory / "kept")
        await self.workers.leave(file, lambda: None)
        await self.workers.stop()
        self._end_program()
        await asyncio.sleep(0.5)
        self.check(not self.alive, f"a restart leaves processes: {self.alive}")
        for process in self.processes.values():
            process.is_reaped = True
        kept = kept_state.take(file)
        self.is_needed &= follows
        self.config = self._make_config()
        self.start(kept if follows else None)
        if not follows:
            self.workers.prepare_cleanup()
            self.end("there is only something to remove")

    def crash(self) -> None:
        """All processes are killed, also the supervisor. Then the daemon is started again."""
        self.note("all processes are killed")
        self.silent_since = self.clock.now  # the address stays until the next start, which may come late
        self.loop.call_later(DOWN + BOTH, self._check_unit, self.silent_since)
        self._end_program()
        for process in self.alive + self.helpers:
            process.signal(signal.SIGKILL)
        for process in self.processes.values():
            process.is_reaped = True
        self.config = self._make_config()
        self.start()

    # The system

    def start_worker(self, role: str, program: object = None) -> spawn.StartedWorker:
        if self.is_full:
            raise BlockingIOError(errno.EAGAIN, "Resource temporarily unavailable")
        ours, theirs = socket.socketpair()
        self.lines.add(ours)
        worker = (SimulatedUnits if role == "units" else SimulatedWorker)(self, role, theirs)
        self.processes[worker.pid] = worker
        self.note(f"process {worker}")
        return spawn.StartedWorker(role, worker.pid, ours)

    def kill(self, pid: int, number: int) -> None:
        worker = self.processes[pid]
        if worker.is_reaped:
            self.check(False, "a signal for a process id that may belong to another process")
            raise ProcessLookupError
        worker.hangs &= number != signal.SIGKILL or worker.is_unkillable  # the supervisor knows it now
        worker.signal(number)

    def backup_advertises(self) -> bool:
        return self.has_backup and self.silent_since is not None and self.clock.now - self.silent_since > DOWN

    def listener(self, instances: object, snapshots: object) -> SimpleNamespace:
        return SimpleNamespace(has_received=lambda: bool(instances) and self.backup_advertises(), close=lambda: None)

    def wait(self, pid: int, options: int) -> tuple[int, int]:
        worker = self.processes[pid]
        if worker.is_reaped:
            raise ChildProcessError
        while worker.news and not worker.status:
            status = worker.news.popleft()
            if options & (os.WCONTINUED if status == 0xFFFF else os.WUNTRACED):
                return pid, status
        if worker.status is None:
            assert options, "a wait without end"
            return 0, 0
        worker.is_reaped = True
        return pid, worker.status

    # For tests

    @property
    def alive(self) -> list[SimulatedWorker]:
        return [process for process in self.processes.values() if process.is_alive and process.role == self.role]

    @property
    def helpers(self) -> list[SimulatedWorker]:
        return [process for process in self.processes.values() if process.is_alive and process.role != self.role]

    def run(self, duration: float) -> None:
        self.loop.run_until_complete(asyncio.sleep(duration))

    def finish(self) -> None:
        """Without further faults, one worker works soon, and a stop leaves nothing."""
        self.is_full = self.is_broken = False
        self.run(400 if self.role == "checkers" else 150)
        if self.ended is None:
            rest = self.alive
            working = [process for process in rest if process.works and process.acts and not process.is_frozen]
            self.check(len(working) == self.is_needed, f"one worker works, if it is needed: {rest}")
            most = self.is_needed * (2 if self.role == "bfd" else 1)
            self.check(len(rest) <= most, f"no other process is left: {rest}")
            self.check(
                all(process.configs[-1] == self.config for process in working), "it has the present configuration"
            )
            self.check(all(process.pid == self.pid_file.pid for process in working), "it is in the pid file")
            self.check(self.address == (self.role == "vrrp" and self.is_needed), "it is master")
            self.check(self.unit_runs == (self.has_unit and self.is_needed), "the unit runs on the master")
            idle = list[int]()
            self.jobs.run_when_idle(lambda: idle.append(1))
            self.check(bool(idle), "all reloads are complete")
            self.end("the test is over")
        before = self.clock.now
        self.loop.run_until_complete(asyncio.wait([self.stopping], timeout=100))
        self.check(self.stopping.done(), "the daemon can stop")
        self.check(self.clock.now - before < 10, f"a stop takes {self.clock.now - before:.0f} s")
        self.run(10)
        self.check(not self.alive + self.helpers, f"the stop leaves processes: {self.alive + self.helpers}")
        self.check(not self.address, "the stop leaves the address")
        is_left_to_next = self.was_broken and bool(self.record)
        self.check(not self.unit_runs or is_left_to_next, "the stop leaves the unit")
        self.check(all(process.is_reaped for process in self.processes.values()), "all exit statuses are read")
        self.check(len(self.processes) < 100, "processes are started again and again")

    def close(self) -> None:
        self._end_program()
        for worker in self.processes.values():
            worker.channel.close()
        self.loop.close()


class PidFile:
    """Stands for `files.PidFile`."""

    pid = 0

    def write(self, pid: int) -> None:
        self.pid = pid

    def remove(self) -> None:
        pass


class Record:
    """Stands for `SavedSettings`."""

    def __init__(self, entries: dict[str, str]) -> None:
        self._entries = entries

    def adopt(self) -> dict[str, str]:
        return dict(self._entries)

    def update(self, entries: dict[str, str | None]) -> None:
        for name, value in entries.items():
            self._entries.pop(name, None)
            if value is not None:
                self._entries[name] = value


class Cleanup:
    """Stands for `KernelCleanup`."""

    def __init__(self, machine: Machine) -> None:
        self._machine = machine

    def remove_resources(self, resources: Iterator[object], reason: str) -> bool:
        if list(resources):
            self._machine.note("the supervisor removes the address")
            self._machine.address = False
        return True

    def remove_vrrp(self, configs: object) -> None:
        self._machine.address = False

    def remove_leftovers(self, role: str) -> None:
        if role == self._machine.role == "vrrp":
            self._machine.address = False

    def __getattr__(self, name: str) -> Callable[..., None]:
        return lambda *arguments: None


@contextmanager
def machine(role: str, directory: Path, delay: Callable[[str], float] = lambda what: 0.2) -> Iterator[Machine]:
    made = Machine(role, directory, delay)
    with (
        patch.object(succession, "start_worker", made.start_worker),
        patch.object(stall, "AdvertListener", made.listener),
        patch.object(stall, "cpu_usage", lambda pid: (made.processes[pid].uses_cpu, 0)),
        patch.object(succession, "given_up", set()),
        patch.object(workers, "SpareDescriptors", lambda: SpareDescriptors(0)),
        patch.object(workers, "reap", lambda: None),  # there may be real processes of other tests
        patch.object(workers, "SavedSettings", lambda suffix: Record(made.record)),
        patch.object(workers, "open_worker_file", lambda path, log, former=(): made.pid_file),
        patch.object(kept_state, "write_file", lambda path, data: Path(path).write_bytes(data)),
        patch.object(time, "monotonic_ns", lambda: int(made.clock.now * 1e9)),
        patch.object(os, "kill", made.kill),
        patch.object(os, "waitpid", made.wait),
    ):
        asyncio.set_event_loop(made.loop)
        try:
            yield made
        finally:
            made.close()
            asyncio.set_event_loop(None)
