"""Writes the files that keepalived writes on signals. This module is imported at the first such signal.

The supervisor writes keepalived_parent.data, keepalived_check.data and keepalived_bfd.data from the snapshots that
`pyvrrp show` reads too, so that no health check is delayed. The VRRP worker itself writes keepalived.data,
keepalived.stats and keepalived.json, because programs read them a few milliseconds after the signal. Child processes
make and write the files, so that nothing waits for a large text or for the disk.
"""

from __future__ import annotations

import asyncio
import json
import os
from collections.abc import Awaitable, Callable, Iterator
from dataclasses import replace
from functools import partial
from typing import Final, TypeVar

from pyvrrp.core.notes import Level
from pyvrrp.core.vrrp.snapshot import InstanceSnapshot, Stats, VrrpSnapshot
from pyvrrp.errors import reason_of
from pyvrrp.kernel.process.child import in_child
from pyvrrp.model.config import Config
from pyvrrp.model.globals import Places
from pyvrrp.observe.codec import from_json
from pyvrrp.observe.dumps.definitions import definitions
from pyvrrp.observe.dumps.statistics import difference, statistics_text
from pyvrrp.observe.dumps.text import epoch, joined
from pyvrrp.observe.dumps.vrrp_data import vrrp_data_text
from pyvrrp.observe.dumps.vrrp_json import json_text
from pyvrrp.observe.status import Status
from pyvrrp.runtime.files import write_text
from pyvrrp.runtime.log import ErrorLog, Log
from pyvrrp.runtime.options import in_temporary_directory
from pyvrrp.runtime.signals import Request

Result = TypeVar("Result")

_WRITE_TIMEOUT_SECONDS: Final = 30.0
"""Timeout for writing a file."""
WORDS: Final = {
    Request.DATA: "data",
    Request.STATS: "stats",
    Request.STATS_CLEAR: "stats",
    Request.JSON: "as json",
}
"""What a log line says about each request."""


class DumpFiles:
    """The dump files of the supervisor: its own, and those about health checks and BFD sessions."""

    def __init__(self, log: Log, read_status: Callable[[], Awaitable[bytes]], namespace: str | None) -> None:
        self._log = log
        self._errors = ErrorLog(log)
        self._read_status = read_status
        self._namespace = namespace
        self._writing = asyncio.Lock()

    async def write(self, request: Request, config: Config, *, on_dbus: bool = False) -> None:
        """Write the files for a request by signal or D-Bus. Errors are logged."""
        if on_dbus:
            clearing = " and clearing" if request is Request.STATS_CLEAR else ""
            self._log(Level.INFO, f"Printing{clearing} VRRP {WORDS[request]} on DBus request")
        if request is not Request.DATA:
            return
        async with self._writing:
            parent = partial(_write, data_path(config, self._namespace, "_parent"), lambda: joined(definitions(config)))
            await run(parent, self._errors, self._log)
            if config.virtual_servers or config.bfd_instances:
                await run(partial(self._write, config, await self._read_status()), self._errors, self._log)

    def _write(self, config: Config, answer: bytes) -> None:
        status = from_json(Status, json.loads(answer)["picture"])
        path = partial(data_path, config, self._namespace)
        roles = {worker.role for worker in status.daemon.workers}
        if "checkers" in roles:
            from pyvrrp.observe.dumps.lvs_data import lvs_data_text

            _write(path("_check"), lambda: lvs_data_text(config, status))
        if "bfd" in roles:
            from pyvrrp.observe.dumps.bfd_data import bfd_data_text

            _write(path("_bfd"), lambda: bfd_data_text(config, status))


async def run(work: Callable[[], Result], errors: ErrorLog, log: Log) -> Result | None:
    """Make and write a file in a child process. Errors are logged."""
    try:
        return await in_child(work, _WRITE_TIMEOUT_SECONDS)
    except OSError as error:
        log(Level.ERROR, reason_of(error))
    except Exception as error:  # it must not end the worker: another director would take over
        errors.report(error)
    return None


def _write(path: str, text: Callable[[], str]) -> None:
    """Write a dump file. Raises OSError with a message that names the file."""
    try:
        write_text(path, text())
    except OSError as error:
        raise OSError(error.errno, f"cannot write {path}: {error.strerror}") from error


def data_path(config: Config, namespace: str | None, process: str) -> str:
    """The path of a .data file. `process` is added to its name, for example `_check`."""
    places = config.global_defs.places or Places()
    path = places.state_dump_file or in_temporary_directory("keepalived.data")
    if path.endswith("/"):
        path += "keepalived.data"
    stem, extension = os.path.splitext(path)
    names = [name for name in (namespace, config.global_defs.instance) if name] if places.data_use_instance else []
    return f"{stem}{process}{'.' if names else ''}{'_'.join(names)}{extension}"


# ---- The files of the VRRP worker.


class VrrpDumpFiles:
    def __init__(
        self,
        log: Log,
        config: Callable[[], Config],
        snapshots: Callable[[], tuple[VrrpSnapshot, Iterator[InstanceSnapshot]]],
        namespace: str | None,
    ) -> None:
        """`config` returns the running configuration. `snapshots` takes the snapshot without the instances, and then
        those of the instances."""
        self._log = log
        self._errors = ErrorLog(log)
        self._running_config = config
        self._snapshots = snapshots
        self._namespace = namespace
        self._has_logged_json = False
        self._cleared: dict[str, Stats] = {}
        """The counters of each instance when they were last cleared."""
        self._waiting: list[Request] = []
        """Requests, of which the first one is being answered."""
        self._work: asyncio.Task[None] | None = None

    def write(self, request: Request) -> None:
        """Write the file for a request by signal. Errors are logged."""
        is_repeated = request is Request.JSON and self._has_logged_json  # exporters ask every few seconds
        self._has_logged_json |= request is Request.JSON
        level = Level.DEBUG if is_repeated else Level.INFO
        self._log(level, f"Printing VRRP {WORDS[request]} for process({os.getpid()}) on signal")
        if request not in self._waiting[1:]:
            self._waiting.append(request)
        if len(self._waiting) == 1:
            self._work = asyncio.get_running_loop().create_task(self._write_all())

    async def _write_all(self) -> None:
        while self._waiting:
            cleared = await run(partial(self._write, self._waiting[0]), self._errors, self._log)
            self._cleared = self._cleared if cleared is None else cleared
            del self._waiting[0]

    def _write(self, request: Request) -> dict[str, Stats]:
        """Write the file in the child process, which has the state of this moment. Returns the cleared counters."""
        config = self._running_config()
        _write(self._path(request, config), lambda: "".join(self._text(request, config)))
        return self._cleared

    def _path(self, request: Request, config: Config) -> str:
        places = config.global_defs.places or Places()
        if request is Request.DATA:
            return data_path(config, self._namespace, "")
        if request is Request.JSON:
            return places.json_dump_file or in_temporary_directory("keepalived.json")
        return places.stats_dump_file or in_temporary_directory("keepalived.stats")

    def _text(self, request: Request, config: Config) -> Iterator[str]:
        vrrp, instances = self._snapshots()
        if request is Request.DATA:
            yield from vrrp_data_text(config, vrrp, instances, epoch(), {})
            return
        counted = self._since_cleared(instances, clear=request is Request.STATS_CLEAR)
        if request is Request.JSON:
            yield from json_text(config, vrrp, counted, epoch(), {})
        else:
            yield from statistics_text(counted)

    def _since_cleared(self, instances: Iterator[InstanceSnapshot], *, clear: bool) -> Iterator[InstanceSnapshot]:
        """The instances with the counters since they were cleared. `clear`: clear them now."""
        for instance in instances:
            cleared = self._cleared.get(instance.name)
            if clear:
                self._cleared[instance.name] = replace(instance.stats)
            yield instance if cleared is None else replace(instance, stats=difference(instance.stats, cleared))
