"""Handles the VRRP worker's signals for dump files. The first signal imports the modules that write them."""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING, Any, Final

from pyvrrp.core.notes import Level
from pyvrrp.errors import reason_of
from pyvrrp.runtime.late_imports import import_in_steps
from pyvrrp.runtime.log import Log, report_bug
from pyvrrp.runtime.signals import Request

if TYPE_CHECKING:
    from pyvrrp.model.config import Config
    from pyvrrp.runtime.dump_files import VrrpDumpFiles

_MODULES: Final = (
    "core.bfd.snapshot",
    "core.lvs.snapshot",
    "observe.selection",
    "observe.status",
    "observe.control",
    "observe.events",
    "runtime.files",
    "observe.dumps.text",
    "observe.dumps.definitions",
    "observe.dumps.statistics",
    "observe.dumps.vrrp_data",
    "observe.dumps.vrrp_json",
    "runtime.dump_files",
)
"""The modules that write dump files, in an order in which each needs only few others."""


class DumpRequests:
    """Passes requests to a `VrrpDumpFiles`, which it creates with the same arguments."""

    def __init__(
        self, log: Log, config: Callable[[], Config], snapshots: Callable[[], Any], namespace: str | None
    ) -> None:
        self._log = log
        self._arguments = (log, config, snapshots, namespace)
        self._files: VrrpDumpFiles | None = None
        self._pending: dict[Request, None] = {}
        """The requests that wait for the import."""

    @property
    def is_loaded(self) -> bool:
        return self._files is not None

    def write(self, request: Request) -> None:
        import asyncio

        if self._files is not None:
            self._files.write(request)
            return
        if not self._pending:  # programs repeat their signal until the file exists
            asyncio.get_running_loop().create_task(self._load())
        self._pending[request] = None

    async def _load(self) -> None:
        try:
            await import_in_steps(*_MODULES)
            from pyvrrp.runtime.dump_files import VrrpDumpFiles

            self._files = VrrpDumpFiles(*self._arguments)
            for request in self._pending:
                self._files.write(request)
        except OSError as error:
            self._log(Level.ERROR, f"no dump file is written: {reason_of(error)}")
        except Exception as error:
            report_bug(self._log, error)
        finally:
            self._pending.clear()
