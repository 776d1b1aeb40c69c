"""A process of a worker: orders for it, its messages, how long it may be silent, and how it has ended."""

from __future__ import annotations

import asyncio
import json
import os
import signal
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from dataclasses import replace
from enum import IntEnum, auto
from typing import TYPE_CHECKING, Any, Final

from pyvrrp.data_classes import frozen
from pyvrrp.kernel.process.child import signal_child
from pyvrrp.kernel.timer import monotonic
from pyvrrp.model.config import Config
from pyvrrp.runtime.channel import Channel
from pyvrrp.runtime.exit_status import ExitStatus
from pyvrrp.runtime.messages import (
    HAND_OVER,
    LEAVE,
    Body,
    Happened,
    Order,
    Ping,
    Said,
    SnapshotReport,
    Start,
    Stop,
    Task,
    make_reload,
    order_frame,
    read_report,
)
from pyvrrp.runtime.process_settings import Privileges, needed
from pyvrrp.runtime.spawn import StartedWorker
from pyvrrp.runtime.traits import traits_of
from pyvrrp.supervision.processes.stall import POLL_INTERVAL, Stall
from pyvrrp.time_units import HANDOVER_LIMIT, SECOND, Micros, format_seconds

if TYPE_CHECKING:
    from pyvrrp.core.notes import HistogramSnapshot


PERMANENT: Final = frozenset({ExitStatus.FATAL, ExitStatus.CONFIG, ExitStatus.PERMISSION})
"""Exit statuses of a worker after which a new one would fail too. The daemon then stops with the same status."""

EARLY: Final[Micros] = 60 * SECOND
"""A death is early if it happens within this time after the start of the worker."""
BACKOFF_MAX: Final[Micros] = 60 * SECOND


@frozen
class Death:
    status: int | None
    """The exit status. None if a signal ended the process."""
    signal: int | None

    @classmethod
    def of(cls, wait_status: int) -> Death:
        """Read the status that waitpid(2) returns."""
        code = os.waitstatus_to_exitcode(wait_status)
        return cls(code, None) if code >= 0 else cls(None, -code)

    @property
    def permanent(self) -> ExitStatus | None:
        """The exit status for the daemon if a new worker would fail too, otherwise None."""
        return ExitStatus(self.status) if self.status in PERMANENT else None

    @property
    def clean(self) -> bool:
        """Whether the worker stopped normally, and therefore has removed its settings from the kernel."""
        return self.status == ExitStatus.OK

    def __str__(self) -> str:
        if self.signal is None:
            return f"exited with status {self.status}"
        try:
            return f"was killed by {signal.Signals(self.signal).name}"
        except ValueError:  # the real-time signals between MIN and MAX have no names
            return f"was killed by signal {self.signal}"


def early_deaths(before: int, ran: Micros) -> int:
    """The number of early deaths in a row after the next death. `ran`: how long this worker has run."""
    return 1 if ran >= EARLY else before + 1


def respawn_delay(deaths: int) -> Micros:
    """The backoff until the next start, after this number of early deaths: 0, 1, 2, 4 … 60 s, as in keepalived."""
    return 0 if deaths <= 1 else min(BACKOFF_MAX, SECOND << min(deaths - 2, 6))


class Phase(IntEnum):
    """The phase of a process. It goes back only from FROZEN to WORKING, if its successor fails."""

    LOADING = auto()
    """It imports its program."""
    WAITING = auto()
    """It waits for its Start order."""
    STARTING = auto()
    """It has the order, with its configuration and the state of its predecessor."""
    WORKING = auto()
    HANDING_OVER = auto()
    """It should hand over."""
    FROZEN = auto()
    """It has handed over, and changes nothing. A VRRP master continues advertising."""
    STOPPING = auto()
    """It removes everything from the kernel, and exits."""
    LEAVING = auto()
    """It must exit without a change in the kernel."""


_FREEZE_AGAIN: Final[Micros] = HANDOVER_LIMIT // 2
"""Time between two orders to hand over, while the successor starts. Otherwise, the worker would continue."""
_STALL_AFTER: Final[Micros] = SECOND
"""Time from an unanswered ping until the supervisor listens for another master (`stall`)."""
_KILL_TIMEOUT: Final[Micros] = 2 * SECOND
"""Time in which a process must end after SIGKILL."""
_WAKE_UP: Final[Micros] = SECOND // 2
"""Time that a process gets after a stall of the supervisor. It may have stalled too, and continue a moment later."""
_LATE: Final[Micros] = SECOND
"""If the supervisor itself is delayed by this time, it postpones the timeouts of the worker."""
_CHECK_AFTER_SECONDS: Final = 0.1
"""Seconds from the end of the channel until the process is checked. Usually SIGCHLD comes first."""

_SUSPENDED: Final = "is suspended by a signal (SIGSTOP)"
_NO_ANSWER: Final = "has not handed over its state"
_SPLIT_BRAIN: Final = "hangs, and another director has taken over"


class State:
    """What a worker leaves to the next one."""

    def __init__(self, configs: tuple[Any, ...] = (), snapshot: bytes | None = None, *, is_own: bool = False) -> None:
        self.configs = configs
        """Configurations whose addresses and services may be in the kernel, or tasks of a helper. During a reload: the
        old one and the new one."""
        self.snapshot = snapshot
        """Last snapshot from which another process can continue. It may be compressed."""
        self.is_own = is_own
        """Whether this worker has sent the snapshot, not the one before."""
        self.is_final = False
        """Whether the worker has handed over, and changes nothing any more."""


class WorkerProcess:
    def __init__(self, started: StartedWorker, former: Config | Task | None = None) -> None:
        """`former`: the configuration of a worker that belongs to the program before this one. It may be of another
        version, and gets only the orders HAND_OVER, LEAVE and Ping."""
        self.role = started.role
        self._traits = traits_of(self.role)
        self.pid = started.pid
        self.is_former = former is not None
        self.phase = Phase.LOADING if former is None else Phase.WORKING
        self.state = State(() if former is None else (former,))
        self.lateness: HistogramSnapshot | None = None
        self._has_yielded = False
        """Whether it had to hand over. If its successor fails, it works until another one comes, but gets no orders: it
        may still be frozen."""
        self._lacks: Privileges = frozenset()
        """What it would need for the wanted configuration."""
        self.error: str | None = None
        """Error that it reported before it exited."""
        self.fault = ""
        """Why the supervisor has killed it."""
        self.started_at = self._last_message_at = monotonic()
        """When it was started, and later when it began."""
        self.silent_since: Micros | None = None
        """The time at which it stopped working, because a signal has suspended it, or because it hangs."""
        self._requests: dict[int, asyncio.Future[Any]] = {}
        """Unanswered requests, by number."""
        self._last_request = 0
        self._privileges: Privileges = frozenset()
        """What it has kept (`process_settings`)."""
        self._limits: dict[str, Micros] = {}
        """When it will be killed, and why."""
        self._was_postponed = False
        """Whether the last poll has postponed a limit."""
        self._ping_at = self.started_at + self._traits.ping_interval
        self._stall: Stall | None = None
        self._stall_poll_at: Micros | None = None
        """None while no ping is unanswered."""
        self._channel = Channel(started.line)
        self._has_ended = False

    @property
    def must_be_replaced(self) -> bool:
        """Whether it belongs to another program, lacks privileges for the wanted configuration, or had to hand over."""
        return self.is_former or self._has_yielded or bool(self._lacks)

    def attach(
        self,
        loop: asyncio.AbstractEventLoop,
        received: Callable[[WorkerProcess, bytes], None],
        check: Callable[[], None],
    ) -> None:
        """Call `received` for each message, and `check` when the process has probably ended."""

        def closed() -> None:
            loop.call_later(_CHECK_AFTER_SECONDS, check)

        self._channel.attach(loop, lambda frame: received(self, frame), closed)

    # Orders

    def send(self, order: Order) -> None:
        if not self.is_former:
            self._channel.send(order_frame(order))

    def begin(self, order: Start | Task, config: Config | Task, state: State, descriptors: Sequence[int]) -> None:
        """Let it begin to work, and then use `config`. `state`: that of the worker before."""
        reload = b""
        if config is not order.config:
            reload = order_frame(make_reload(order.config, config))
            order = replace(order, privileges=needed(self.role, config))
        self._channel.send(order_frame(order), descriptors)
        self._privileges = needed(self.role, order.config) | order.privileges
        self.phase, self.state = Phase.STARTING, State((order.config,), state.snapshot)
        self.started_at = self._last_message_at = monotonic()
        if reload:
            self._channel.send(reload)
            self.state.configs = (order.config, config)

    def reload(self, config: Config | Task) -> None:
        """Use this configuration, unless it lacks privileges for it, or another process takes over."""
        if self.phase in (Phase.STARTING, Phase.WORKING) and not self.is_former and not self._has_yielded:
            self._lacks = needed(self.role, config) - self._privileges
            if not self._lacks:
                self._channel.send(order_frame(make_reload(self.state.configs[-1], config)))
                self.state.configs = (*self.state.configs, config)

    def hand_over(self, limit: Micros) -> None:
        """Let it send its final snapshot. From then on it changes nothing for some seconds."""
        self.phase, self._has_yielded, self._limits[_NO_ANSWER] = Phase.HANDING_OVER, True, limit
        self._channel.send(HAND_OVER)

    def has_handed_over(self) -> None:
        if self.phase is Phase.HANDING_OVER:  # otherwise the answer is late, and its successor has failed meanwhile
            self.phase, self.state.is_final = Phase.FROZEN, True
            self._limits.pop(_NO_ANSWER, None)
            self._ping_at = monotonic() + _FREEZE_AGAIN

    def unfreeze(self) -> None:
        """Its successor has failed. It notices this itself after some seconds."""
        if self.phase in (Phase.HANDING_OVER, Phase.FROZEN):
            self.phase, self.state.is_final = Phase.WORKING, False
            self._limits.pop(_NO_ANSWER, None)

    def leave(self, limit: Micros) -> None:
        """Let it exit without a change in the kernel."""
        if self.phase <= Phase.STARTING:
            self.signal(signal.SIGKILL)  # it does not work yet
        elif self.phase is not Phase.LEAVING:
            self._limits["does not exit"] = limit
            self._channel.send(LEAVE)
        self.phase = Phase.LEAVING

    def stop(self, limit: Micros) -> None:
        """Let it remove everything from the kernel, and exit."""
        self.phase, self._limits["does not stop"] = Phase.STOPPING, limit
        if self.is_former:
            self.signal(signal.SIGTERM)
        else:
            self.send(Stop())

    def kill(self, why: str) -> None:
        """Send SIGKILL. If the process waits in the kernel, it may not end: then `poll` returns the reason again."""
        self.fault, self._limits = f"it {why}", {why: monotonic() + _KILL_TIMEOUT}
        self.signal(signal.SIGKILL)

    def signal(self, number: int) -> None:
        if not self._has_ended:  # otherwise its id may be that of another process
            signal_child(self.pid, number)

    # Requests

    async def request(self, loop: asyncio.AbstractEventLoop, order: Callable[[int], Order]) -> Any:
        """Wait for the answer to an order. Raises EOFError if the process ends first."""
        self._last_request += 1
        self.send(order(self._last_request))
        return await self.answer(loop, self._last_request)

    async def answer(self, loop: asyncio.AbstractEventLoop, number: int) -> Any:
        self._requests[number] = answer = loop.create_future()
        try:
            return await answer
        finally:
            self._requests.pop(number, None)

    def answered(self, number: int | None, answer: object) -> None:
        if number is not None and (request := self._requests.pop(number, None)) and not request.done():
            request.set_result(answer)

    def read(self, frame: bytes) -> tuple[Body | None, bytes]:
        """Read a message. None if another version has sent it, and it is not known here."""
        self._last_message_at = monotonic()
        self._end_stall()
        if not self.is_former:
            return read_report(frame)
        head, _, snapshot = frame.partition(b"\n")
        body = json.loads(head)["body"]
        if snapshot and body.get("answers") == 0:
            return SnapshotReport(0), snapshot
        if body["kind"] in (Happened.__name__, Said.__name__):
            with suppress(ValueError, LookupError, TypeError):
                return read_report(frame)
        return None, b""

    # Time

    @property
    def next_poll(self) -> Micros | None:
        """When `poll` must be called."""
        times = [*self._limits.values(), *((self._ping_at, self._stall_poll_at) if self._is_watched else ())]
        return min((at for at in times if at is not None), default=None)

    @property
    def _is_watched(self) -> bool:
        return self.phase is not Phase.WAITING and self.phase < Phase.STOPPING and not self.fault

    @property
    def _is_busy(self) -> bool:
        """Whether it starts or reloads."""
        return self.phase < Phase.WORKING or len(self.state.configs) > 1

    def poll(self, now: Micros, late: Micros) -> str | None:
        """Check its timeouts, and ping it. Returns the reason to kill it, or None. `late`: the delay of this call."""
        why = self._expired_limit(now, late)
        if why is None and self._is_watched:
            why = self._poll_stall(now) or self._ping(now, late)
        if why is not None and not self.fault:
            # Without a backup, the next worker may keep the addresses, as after a crash.
            has_no_backup = self._stall is not None and self._stall.has_no_backup
            self.silent_since = now if has_no_backup else self.silent_since or self._last_message_at
        return why

    def _expired_limit(self, now: Micros, late: Micros) -> str | None:
        why = next((why for why, at in self._limits.items() if at <= now), None)
        self._was_postponed = why is not None and late > POLL_INTERVAL and not self._was_postponed
        if why is not None and self._was_postponed:
            self._limits[why] = now + min(late, _WAKE_UP)
            return None
        return why

    def _poll_stall(self, now: Micros) -> str | None:
        if self._stall_poll_at is None or now < self._stall_poll_at:
            return None
        self._stall_poll_at = now + POLL_INTERVAL
        if self._stall is None:
            self._stall = Stall(self.pid, self.state.configs, self.state.snapshot)
        return _SPLIT_BRAIN if self._stall.poll(is_reloading=self._is_busy) else None

    def _end_stall(self) -> None:
        if self._stall is not None:
            self._stall.close()
        self._stall = self._stall_poll_at = None

    def _ping(self, now: Micros, late: Micros) -> str | None:
        if late > _LATE:
            self._last_message_at = min(now, self._last_message_at + late)  # it may have answered meanwhile
        if now < self._ping_at:
            return None
        self._ping_at = now + self._traits.ping_interval
        timeout = self._traits.busy_timeout if self._is_busy else self._traits.answer_timeout
        if now - self._last_message_at >= timeout:
            return f"has not answered for {format_seconds(timeout)} s"
        if self.phase is Phase.FROZEN:
            self._ping_at = now + _FREEZE_AGAIN
            self._channel.send(HAND_OVER)
        elif self.phase >= Phase.STARTING:
            self._channel.send(order_frame(Ping()))
        if self._traits.advertises and self.phase >= Phase.WORKING and self._stall_poll_at is None:
            self._stall_poll_at = now + _STALL_AFTER
        return None

    # Death

    def changes(self) -> Iterator[int]:
        """What waitpid(2) reports: the process has ended, or a signal has stopped or continued it."""
        while True:
            try:
                found, status = os.waitpid(self.pid, os.WNOHANG | os.WUNTRACED | os.WCONTINUED)
            except ChildProcessError:  # its exit status has already been read elsewhere
                found, status = self.pid, int(signal.SIGKILL)
            if not found:
                return
            self._has_ended = not os.WIFSTOPPED(status) and not os.WIFCONTINUED(status)
            yield status
            if self._has_ended:
                return

    def suspended(self, now: Micros, limit: Micros) -> None:
        """A signal has suspended it. Kill it at `limit`, unless it continues before."""
        self.silent_since, self._limits[_SUSPENDED] = now, limit

    def resumed(self) -> None:
        self.silent_since = None
        self._limits.pop(_SUSPENDED, None)

    def close(self) -> None:
        """Read its last messages after its end."""
        try:
            self._channel.drain()
        finally:
            self._end_stall()
            self._channel.close()
            for request in self._requests.values():
                if not request.done():
                    request.set_exception(EOFError())

    def prepare_replacement(self) -> dict[str, object] | None:
        """What the program that replaces the daemon needs to know. None while a message is in flight."""
        if not self._channel.is_idle or self.silent_since is not None:
            return None
        return {"role": self.role, "pid": self.pid, "descriptor": self._channel.fileno()}
