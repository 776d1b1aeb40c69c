"""Collects the daemon's status for `pyvrrp show` from the supervisor and its workers."""

from __future__ import annotations

import asyncio
import os
import sys
import time
from collections.abc import Awaitable, Callable, Collection, Iterable, Mapping
from contextlib import AbstractContextManager, nullcontext, suppress
from types import MappingProxyType
from typing import Any, Final

from pyvrrp import __version__
from pyvrrp.config.loaded import Loaded
from pyvrrp.kernel.netns import current_id, name_of
from pyvrrp.kernel.timer import monotonic
from pyvrrp.observe.control import (
    DAEMON,
    status_line,
)
from pyvrrp.observe.daemon_snapshot import DaemonSnapshot, ServerChangeSnapshot, WorkerSnapshot
from pyvrrp.runtime.options import Options
from pyvrrp.supervision.configuration import lasting_problems
from pyvrrp.supervision.processes.succession import TOO_LARGE, Succession, ask
from pyvrrp.version import own_commit

_FIELDS: Final = {"vrrp": "vrrp", "checkers": "lvs", "bfd": "bfd"}
"""The field of `Status` for each role's snapshot."""


class SharedReadings:
    """Coalesces equal concurrent requests into one reading, because it can take seconds.

    A request that comes during a reading gets the next one: what its client has just changed must be in the answer.
    """

    def __init__(self) -> None:
        self._present: dict[str, asyncio.Task[bytes]] = {}
        self._next: dict[str, asyncio.Task[bytes]] = {}
        self._read: dict[str, Callable[[], Awaitable[bytes]]] = {}

    async def get(self, what: str, read: Callable[[], Awaitable[bytes]]) -> bytes:
        """The result of a reading that begins after this call. `what`: the same for equal requests."""
        self._read[what] = read  # the latest one knows the present configuration
        if what not in self._next:
            self._next[what] = asyncio.get_running_loop().create_task(self._run(what))
        return await asyncio.shield(self._next[what])  # if one client goes away, the others still wait

    async def _run(self, what: str) -> bytes:
        if (present := self._present.get(what)) is not None:
            await asyncio.wait([present])
        self._present[what] = self._next.pop(what)
        try:
            return await self._read.pop(what)()
        finally:
            del self._present[what]


class StatusReader:
    """Collects the `Status` of the daemon."""

    def __init__(
        self,
        options: Options,
        pid_file: str,
        namespace: str | None,
        release_descriptors: Callable[[], AbstractContextManager[None]] = nullcontext,
    ) -> None:
        self.last_reload: str | None = None
        self.unsaved: str | None = None
        self.lost_settings: str | None = None
        self.dropped: Mapping[str, frozenset[str]] = {}
        """The last result of `dropped_after_reload`."""
        self.server_changes: tuple[ServerChangeSnapshot, ...] = ()
        self._reloads = {"complete": 0, "incomplete": 0, "refused": 0}
        self._last_reload_result: str | None = None
        self._options = options
        self._pid_file = pid_file
        self._release_descriptors = release_descriptors
        self._pid = os.getpid()
        self._started = monotonic()
        self._readings = SharedReadings()
        self._namespace_id = current_id()
        self._namespace = namespace or name_of(self._namespace_id)

    def count_reload(self, result: str) -> None:
        """`result`: complete, incomplete (the kernel or a worker could not do all of it) or refused."""
        self._reloads[result] += 1
        self._last_reload_result = result

    async def read(
        self,
        reading: Loaded,
        workers: Iterable[Succession],
        part: str = "",
        reports: Mapping[str, Any] = MappingProxyType({}),
    ) -> bytes:
        """Read the present status, or a part of it, as a line of JSON. If a worker does not answer, the status contains
        the reason instead. `reports`: what others than the workers do, by field of `Status`."""
        return await self._readings.get(part, lambda: self._read(reading, tuple(workers), part, reports))

    async def _read(
        self, reading: Loaded, workers: Collection[Succession], part: str, reports: Mapping[str, Any]
    ) -> bytes:
        if part == DAEMON:
            answers: dict[str, tuple[WorkerSnapshot, bytes | None]] = {
                worker.role: (worker.describe(), None) for worker in workers
            }
        else:
            asked = {worker.role: asyncio.ensure_future(ask(worker, part)) for worker in workers}
            answers = {role: await answer for role, answer in asked.items()}
        with suppress(MemoryError):
            return self._encode(reading, answers, reports)
        for worker in workers:
            if worker.traits.is_large:
                answers[worker.role] = worker.describe(TOO_LARGE), None
        return self._encode(reading, answers, reports)

    def _encode(
        self, reading: Loaded, answers: Mapping[str, tuple[WorkerSnapshot, bytes | None]], reports: Mapping[str, Any]
    ) -> bytes:
        # These import the classes of pools, drains and other directors, which would slow down each start.
        # An import opens a file, and the client may have got the last free descriptor.
        with self._release_descriptors():
            from pyvrrp.kernel.netfilter.tables import read_tables
            from pyvrrp.observe.status import Status, TableSnapshot
            from pyvrrp.site.disabled_ipv6 import find_disabled_ipv6
        self._release_descriptors = nullcontext  # the modules stay loaded

        parts = {_FIELDS[role]: text for role, (_, text) in answers.items() if text is not None}
        status = Status(
            taken=monotonic(),
            taken_epoch=time.time_ns() // 1000,
            daemon=self.daemon(reading, tuple(worker for worker, _ in answers.values())),
            vrrp=None,
            lvs=None,
            bfd=None,
            disabled_ipv6=find_disabled_ipv6(reading.config),
            kernel_tables=tuple(
                TableSnapshot(table.name, table.entries, table.limit, table.sysctl, table.warning)
                for table in read_tables()
            ),
            **reports,
        )
        return status_line(status, parts)

    def daemon(self, reading: Loaded, workers: tuple[WorkerSnapshot, ...] = ()) -> DaemonSnapshot:
        global_defs = reading.config.global_defs
        return DaemonSnapshot(
            pid=self._pid,
            version=__version__,
            commit=own_commit(),
            started=self._started,
            config_file=self._options.config_file,
            pid_file=self._pid_file,
            instance=global_defs.instance,
            net_namespace=self._namespace,
            net_namespace_id=self._namespace_id,
            router_id=global_defs.router_id or os.uname().nodename,
            workers=workers,
            last_reload=self.last_reload,
            unsaved=self.unsaved,
            lost_settings=self.lost_settings,
            last_reload_result=self._last_reload_result,
            reloads=tuple(self._reloads.items()),
            own_program=True,
            python=sys.executable,
            python_version=f"{sys.version_info.major}.{sys.version_info.minor}",
            problems=tuple(lasting_problems(reading.problems)),
            dropped=tuple(sorted(self.dropped)) if reading.problems else (),  # `reading` can be from before the reload
            server_changes=self.server_changes,
        )
