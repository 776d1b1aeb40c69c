"""Runs the script that reads a FIFO, and starts it again when it ends.

A script can leave readers that no signal reaches. So, as in keepalived, they get the end of the file before the next
script starts. Unlike in keepalived, the lines in the FIFO wait for that script.

A script that succeeds soon after its start may have left its reader in the background. It starts again only if a line
waits and no such program exists. Its FIFO is not replaced, because that reader may never open the path again.
"""

from __future__ import annotations

import asyncio
import signal
from collections.abc import Awaitable, Callable, Coroutine
from contextlib import suppress
from functools import partial
from typing import TYPE_CHECKING, Any, Final

from pyvrrp.core.notes import Level
from pyvrrp.kernel.process.child import in_child
from pyvrrp.kernel.timer import monotonic
from pyvrrp.model.scripts import Command
from pyvrrp.notify import left_programs
from pyvrrp.notify.open_fifo import DISK_TIMEOUT_SECONDS, OpenFifo
from pyvrrp.time_units import SECOND, Micros

if TYPE_CHECKING:
    from pyvrrp.kernel.user_scripts.processes import Process

_BACKOFF_MIN_SECONDS: Final = 1.0
_BACKOFF_MAX_SECONDS: Final = 60.0
"""Maximum backoff before a script is restarted. The backoff doubles each time that the script ends early."""
_BACKOFF_RESET_AFTER: Final[Micros] = 10 * SECOND
"""Run time of a script after which the backoff is reset."""
_KILL_AFTER_SECONDS: Final = 2.0
"""Time from SIGTERM to SIGKILL for a script that is replaced. Two scripts would each get some of the lines."""
_LINES_POLL_SECONDS: Final = 1.0
"""Time between two checks for waiting lines, while no script runs."""
_SEARCH_PAUSE_SECONDS: Final = 10.0
"""Time without such a check after a search has found a reader in the background."""
_RELOAD_TIMEOUT_SECONDS: Final = 10.0
"""Time after which a script that was ended for a reload starts again, if that reload has not come."""


class FifoReader:
    def __init__(
        self,
        file: OpenFifo,
        lock: asyncio.Lock,
        start: Callable[[Command], Process],
        log: Callable[[Level, str], None],
        tell_writers: Callable[[str, bool], None],
        create_task: Callable[[Coroutine[Any, Any, None]], None],
    ) -> None:
        """The caller of a coroutine must hold `lock`."""
        self.script: Command | None = None
        """The script that runs, or that `_timer` will start."""
        self._file = file
        self._lock = lock
        self._start = start
        self._log = log
        self._tell_writers = tell_writers
        self._create_task = create_task
        self._process: Process | None = None
        self._may_have_old_readers = file.config.script is not None
        """Whether a script of this worker or of an earlier one may have left a program that reads the open FIFO."""
        self._script_has_exited = False
        """Whether the script has ended by itself since the last reload. It may have started its only reader in the
        background, which would never open a new file."""
        self._started: Micros = 0
        self._backoff = _BACKOFF_MIN_SECONDS
        self._problem = ""
        """Why the script could not be started the last time."""
        self._timer: asyncio.TimerHandle | None = None

    @property
    def _keyword(self) -> str:
        return f"{self._file.config.keyword}_script"

    async def start(self) -> None:
        if self._file.config.script is not None:
            await self._end_old_readers()
        self.run()

    def run(self) -> None:
        """Start the wanted script, without a look at the readers that earlier scripts have left."""
        if not self._file.is_wanted or not self._file.is_open:
            return
        self._cancel_timer()
        self.script = script = self._file.config.script
        if script is None:
            return
        self._started = monotonic()
        self._may_have_old_readers = True
        self._process = self._start(Command((*script.words, self._file.config.path), script.user, script.group))
        self._process.when_ended(partial(self._ended, self._process))

    async def reopen_file(self) -> None:
        await self._file.reopen()
        if self._file.is_ours:  # the file is new
            self._may_have_old_readers = False

    async def pause(self) -> None:
        """End the script for a reload."""
        await self.end()
        await self._end_old_readers()
        self._script_has_exited = False
        if self._file.is_wanted:
            self._call_later(_RELOAD_TIMEOUT_SECONDS, self.start)

    async def end(self) -> None:
        """End the script, and wait until it reads no more lines."""
        process = self.terminate()
        if process is None:
            return
        has_ended = asyncio.Event()
        process.when_ended(has_ended.set)
        try:
            async with asyncio.timeout(_KILL_AFTER_SECONDS):
                await has_ended.wait()
                if process.pid and process.status() == -signal.SIGTERM:
                    await _end_rest(process)
        except TimeoutError:
            self._log(Level.WARNING, f"{self._keyword} still runs {_KILL_AFTER_SECONDS:g} s after SIGTERM; killing it")
            process.end(kill=True)

    def terminate(self) -> Process | None:
        """Send SIGTERM to the script, and do not start it again. Returns its process, if it runs."""
        self._cancel_timer()
        process = self._process
        self._process = self.script = None
        self._backoff = _BACKOFF_MIN_SECONDS
        if process is not None:
            process.end(kill=False)
        return process

    async def _end_old_readers(self) -> None:
        """Give the end of the file to the readers that earlier scripts have left."""
        if not self._may_have_old_readers or not self._file.is_open:
            return
        self._may_have_old_readers = False
        if await self._file.is_in_place():
            is_replaced = not self._script_has_exited and await self._file.replace()
        else:  # the script has deleted it
            await self.reopen_file()
            is_replaced = True
        self._tell_writers(self._file.config.path, is_replaced)
        if not is_replaced:
            await self._file.close_briefly()

    def _ended(self, process: Process) -> None:
        status = process.status()
        if process is not self._process:
            return
        self._process = None
        if process.problem is not None:
            self._may_have_old_readers = bool(process.pid)
            self._not_started(process.problem)
            return
        self._problem = ""
        self._script_has_exited = True
        if status == 0 and not self._is_start_long_ago():
            self._log(Level.INFO, f"{self._keyword} ended with status 0; it starts again if no program reads the FIFO")
            self._create_task(self._file.forbid_replacement())
            self._call_later(_LINES_POLL_SECONDS, partial(self._restart_without_reader, process.pid))
        else:
            result = f"status {status}" if status >= 0 else f"signal {-status}"
            self._restart(f"{self._keyword} ended with {result}")

    async def _restart_without_reader(self, group: int) -> None:
        """Restart the script as soon as a line waits that no program will read. `group`: that of its last run."""
        again = partial(self._restart_without_reader, group)
        if not self._file.has_waiting_lines():
            self._call_later(_LINES_POLL_SECONDS, again)
        elif await self._has_reader(group):
            self._call_later(_SEARCH_PAUSE_SECONDS, again)
        else:
            self._restart(f"{self._keyword} has ended, and no program reads {self._file.config.path}")

    async def _has_reader(self, group: int) -> bool:
        """In doubt there is one, because two readers would tear the lines."""
        descriptor = self._file.descriptor
        if descriptor is None:
            return True
        search = partial(left_programs.has_reader, group, self._file.config.path, descriptor)
        try:
            return await in_child(search, DISK_TIMEOUT_SECONDS, [descriptor])
        except OSError:
            return True

    def _is_start_long_ago(self) -> bool:
        return monotonic() - self._started >= _BACKOFF_RESET_AFTER

    def _restart(self, reason: str) -> None:
        if self._is_start_long_ago():
            self._backoff = _BACKOFF_MIN_SECONDS
        self._log(Level.WARNING, f"{reason}; starting it again in {self._backoff:g} s")
        self._start_after_backoff()

    def _not_started(self, problem: str) -> None:
        if problem != self._problem:
            self._problem = problem
            self._log(Level.ERROR, f"{self._keyword}: {problem}. Trying again until it starts")
        self._start_after_backoff()

    def _start_after_backoff(self) -> None:
        self._call_later(self._backoff, self.start)
        self._backoff = min(_BACKOFF_MAX_SECONDS, 2 * self._backoff)

    def _call_later(self, seconds: float, step: Callable[[], Awaitable[None]]) -> None:
        self._timer = asyncio.get_running_loop().call_later(seconds, self._step_is_due, step)

    def _step_is_due(self, step: Callable[[], Awaitable[None]]) -> None:
        self._create_task(self._take_step(self._timer, step))

    async def _take_step(self, timer: asyncio.TimerHandle | None, step: Callable[[], Awaitable[None]]) -> None:
        async with self._lock:
            if timer is self._timer:  # otherwise a reload has got the lock first
                await step()

    def _cancel_timer(self) -> None:
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None


async def _end_rest(process: Process) -> None:
    """SIGTERM has ended a script. The programs that it has started may read the FIFO too, or may still clean up."""
    try:
        with suppress(OSError):
            await in_child(partial(left_programs.wait_for_group, process.pid), _KILL_AFTER_SECONDS)
    finally:
        process.kill_rest()
