"""Starts and ends the recordings of a worker, for `pyvrrpd --record` and `pyvrrp record`."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import TYPE_CHECKING, Any

from pyvrrp.core.notes import Level
from pyvrrp.errors import reason_of
from pyvrrp.kernel.process.child import in_child
from pyvrrp.runtime import late_imports
from pyvrrp.runtime.log import Log
from pyvrrp.runtime.messages import Recorded
from pyvrrp.runtime.role import Role

if TYPE_CHECKING:
    from pyvrrp.observe.control import RecordOptions
    from pyvrrp.record.recorder import Recorder


class Recordings:
    """Runs at most one recorder, between the worker's role and its state machine."""

    def __init__(self, name: str, log: Log, role: Callable[[], Role[Any]]) -> None:
        self._name = name
        self._log = log
        self._role = role
        self._recorder: Recorder | None = None

    def first_event_handler(self, machine: Any, prefix: str | None) -> Callable[[Any], list[Any]]:
        """Return `machine.handle`, or a recorder that calls it. `prefix` is the argument of --record."""
        handle: Callable[[Any], list[Any]] = machine.handle
        if prefix is None:
            return handle
        from pyvrrp.observe.control import RecordOptions
        from pyvrrp.record.recorder import SIZE

        path = f"{prefix}.{self._name}"
        try:
            return self._start_recorder(RecordOptions(path=path, size=SIZE, duration=None), machine).handle
        except OSError as error:
            self._log(Level.ERROR, f"cannot record to {path}: {error.strerror}")
            return handle

    async def execute(self, number: int, options: RecordOptions | None) -> Recorded:
        """Begin a recording, or end it if `options` is None. Returns the answer to the order `number`."""
        try:
            text = await (self._end() if options is None else self._begin(options))
        except (OSError, ImportError) as error:
            text = reason_of(error) if options is None else f"{options.path}: {reason_of(error)}"
            return Recorded(number, text, refused=True)
        return Recorded(number, text, refused=False)

    def finish(self, reason: str) -> None:
        """Complete a running recording before the worker exits."""
        if self._recorder is not None:
            self._recorder.finish(reason)

    async def _begin(self, options: RecordOptions) -> str:
        """Begin a recording. Raises OSError if that is not possible."""
        await late_imports.import_in_steps("config.secret_fields", "record.recorder")
        from pyvrrp.record.recorder import create

        if self._recorder is None:
            file = await in_child(partial(create, options.path), late_imports.DISK_TIMEOUT_SECONDS)
        if self._recorder is not None:
            raise OSError(0, f"the {self._name} worker already records to {self._recorder.path}")
        role = self._role()
        recorder = self._start_recorder(options, role.machine, file)
        role.set_event_handler(recorder.handle)
        await recorder.begun
        return f"recording the {self._name} worker to {options.path}; stop with: pyvrrp record stop"

    def _start_recorder(self, options: RecordOptions, machine: Any, file: int | None = None) -> Recorder:
        """`file` is the recorder's open file, if it has one. Raises OSError if it cannot create one."""
        import asyncio

        from pyvrrp.record.recorder import Recorder

        recorder = Recorder(options, self._name, machine, asyncio.get_running_loop(), self._on_end, file)
        self._recorder = recorder
        self._log(Level.NOTICE, f"Recording to {options.path}")
        return recorder

    async def _end(self) -> str:
        recorder = self._recorder
        if recorder is None:
            raise OSError(0, f"no recording is running in the {self._name} worker")
        recorder.end("stopped by command")
        await recorder.closed.wait()
        return f"recording saved in {recorder.path}"

    def _on_end(self, reason: str) -> None:
        if self._recorder is not None:
            self._log(Level.NOTICE, f"The recording to {self._recorder.path} ended: {reason}")
            self._recorder = None
            role = self._role()
            role.set_event_handler(role.machine.handle)
