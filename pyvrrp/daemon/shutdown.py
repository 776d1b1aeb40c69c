"""Decides when and how the daemon stops. The supervisor ends its processes when `Shutdown.wait` returns.

    RUNNING -> DECIDING -> PREPARING -> DRAINING -> RELEASING
                  |
                  +-> KEEPING_STATE

Without keep_state_on_restart and drain_timeout, the first signal leads straight to RELEASING. A second signal or a
fatal error does that in any phase except KEEPING_STATE.
"""

from __future__ import annotations

import asyncio
import time
from enum import Enum, auto
from typing import TYPE_CHECKING, Final, Protocol

from pyvrrp.core.notes import Level
from pyvrrp.runtime.exit_status import ExitStatus
from pyvrrp.runtime.messages import Stop
from pyvrrp.runtime.signals import STOP_ANNOUNCED

if TYPE_CHECKING:
    from pyvrrp.extensions.running_daemon import Daemon

    class _Supervisor(Daemon, Protocol):
        @property
        def is_restarting(self) -> bool: ...


_YIELD_SECONDS: Final = 0.001
"""Seconds for which the supervisor yields the CPU to the VRRP worker."""


class Phase(Enum):
    RUNNING = auto()
    DECIDING = auto()
    """The first signal has arrived. The daemon finds out whether systemd is going to start it again. If so, it
    works as usual until the running drains have ended."""
    PREPARING = auto()
    """Both directors prepare the drains. This one is still master."""
    DRAINING = auto()
    """All instances give up mastership, and the daemon waits for the open connections."""
    RELEASING = auto()
    """The workers remove what they have added, and exit."""
    KEEPING_STATE = auto()
    """The workers exit, and leave everything in place for the next start."""


class Shutdown:
    def __init__(self, daemon: _Supervisor) -> None:
        self._daemon = daemon
        self.phase = Phase.RUNNING
        self._delay: asyncio.Task[None] | None = None
        """The task that runs the phases from DECIDING to DRAINING."""
        self.cancel_at_stop: asyncio.Task[None] | None = None
        """A task that may hand VIPs over, which would disturb the handover of the stop."""
        self._finished = asyncio.Event()
        self._status = ExitStatus.OK

    @property
    def has_begun(self) -> bool:
        return self.phase is not Phase.RUNNING

    def is_final(self) -> bool:
        """Whether the workers are about to exit. Then no reload begins, and no worker is replaced."""
        return self.phase in (Phase.RELEASING, Phase.KEEPING_STATE)

    async def wait(self) -> ExitStatus:
        """Wait until the workers must exit, and return the exit status of the daemon."""
        await self._finished.wait()
        for task in (self._delay, self.cancel_at_stop):
            if task is not None:
                task.cancel()
        return self._status

    def finish(self, status: ExitStatus = ExitStatus.OK) -> None:
        """Stop without further delay. The first status counts."""
        self._enter(Phase.RELEASING)
        if not self._finished.is_set():
            self._status = status
            self._finished.set()

    def signal_arrived(self) -> None:
        """Let the VRRP worker advertise priority 0, unless the stop is delayed.

        Python calls this at once, perhaps in the middle of another function. The event loop calls `handle_signal` next.
        """
        is_delayed = not self.has_begun and (self._may_keep_state or self._may_drain)
        self._enter(Phase.DECIDING if is_delayed else Phase.RELEASING)
        workers = self._daemon.running.workers
        if self.phase is Phase.RELEASING and "vrrp" in workers:
            workers.signal_vrrp(STOP_ANNOUNCED)
            time.sleep(_YIELD_SECONDS)

    def handle_signal(self) -> None:
        if self._finished.is_set():  # a second signal: serve the clients of announced addresses no longer
            self._daemon.running.workers.send(Stop())
        elif self.phase is Phase.DECIDING and self._delay is None:
            self._delay = self._daemon.services.run_later(self._run_delay())
        else:
            self._skip_drain("a second signal has arrived")

    def worker_terminated(self) -> None:
        """A worker has exited because of SIGTERM. If the supervisor got one too, no drain is possible."""
        if self.has_begun and not self.is_final() and self._may_drain:
            self._skip_drain("the workers got SIGTERM too")

    def _enter(self, phase: Phase) -> None:
        if not self.is_final():
            self.phase = phase

    @property
    def _may_keep_state(self) -> bool:
        daemon = self._daemon
        return daemon.running.config.global_defs.keep_state_on_restart and daemon.service_manager.address is not None

    @property
    def _may_drain(self) -> bool:
        return any(instance.drain_timeout for instance in self._daemon.running.config.vrrp_instances)

    def _skip_drain(self, reason: str) -> None:
        if self._may_drain:
            self._daemon.log(Level.NOTICE, f"The stop does not wait for a drain: {reason}")
        self.finish()

    async def _run_delay(self) -> None:
        try:
            if self._may_keep_state and await self._can_keep_state():
                self._enter(Phase.KEEPING_STATE)
            elif self._daemon.is_restarting:
                self._skip_drain("pyvrrp restart is in progress")
            elif self._may_drain:
                await self._drain()
        finally:
            self.finish()

    async def _drain(self) -> None:
        from pyvrrp.extensions.failover.drain_timeout.stop import StopDrain

        self._enter(Phase.PREPARING)
        if self.cancel_at_stop is not None:
            self.cancel_at_stop.cancel()
        drain = StopDrain(self._daemon)
        if groups := await drain.prepare():
            self._enter(Phase.DRAINING)
            self._daemon.running.drain_flags.is_stopping = True
            await drain.run(groups)

    async def _can_keep_state(self) -> bool:
        """Whether the stop can leave everything in place, because systemd starts the daemon again."""
        from pyvrrp.extensions.failover.drain_timeout.restart import wait_for_drains

        daemon, running = self._daemon, self._daemon.running
        reason = await self._reason_to_release()
        if reason is None and await wait_for_drains(daemon):
            reason = await self._reason_to_release()  # a reboot may have replaced the restart meanwhile
        if reason is None:
            running.deprecated_vips = frozenset()  # the next daemon would not know that a drain has deprecated them
            result = await running.reload_before_restart()
            if not result.applied:
                reason = f"the configuration cannot be used: {'; '.join(result.problems)}"
        if reason is not None:
            daemon.log(Level.INFO, f"keep_state_on_restart has no effect: {reason}")
        return reason is None

    async def _reason_to_release(self) -> str | None:
        from pyvrrp.supervision.processes.kept_state import reason_to_release

        daemon, running = self._daemon, self._daemon.running
        daemon.service_manager.extend_timeout(0)
        return await reason_to_release(running.config, running.workers.snapshot("vrrp"))
