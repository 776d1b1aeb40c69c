"""Follows in the supervisor which real servers are down, or have got weight 0 from a check or from the file.

IPVS also has weight 0 for a withheld server, whose open connections must wait for the retries of its checks.
"""

from __future__ import annotations

import asyncio
import json
from collections.abc import Callable, Iterator
from typing import TYPE_CHECKING

from pyvrrp.core.lvs.serving import UNMARKED, parse_pool_report
from pyvrrp.extensions.resets.settings import names_in_ipvs
from pyvrrp.observe.control import HEALTH

if TYPE_CHECKING:
    from pyvrrp.model.config import Config
    from pyvrrp.supervision.processes.workers import Workers


class WeightlessServers:
    def __init__(self, workers: Workers, changed: Callable[[], None]) -> None:
        self._workers, self._changed = workers, changed
        self._names: tuple[str, ...] = ()
        self._names_in_ipvs: dict[str, set[str]] = {}
        self._snapshot: bytes | None = None
        """The worker sends a new one after each change. It is too large to be decoded each time."""
        self._reading: asyncio.Task[None] | None = None

    def configure(self, config: Config) -> None:
        self._names_in_ipvs, self._snapshot = names_in_ipvs(config), None

    def read(self) -> tuple[str, ...] | None:
        """Return the names that are known now, and call `changed` if the worker has others. None without the worker."""
        if not self._workers.runs_checks:
            return None
        if self._reading is None and self._workers.snapshot("checkers") is not self._snapshot:
            self._reading = asyncio.get_running_loop().create_task(self._ask())
        return self._names

    async def _ask(self) -> None:
        snapshot = self._workers.snapshot("checkers")
        try:
            text = await self._workers.read_snapshot("checkers", HEALTH)
        finally:
            self._reading = None
        if text is not None:
            names = {each for name in _names_in(text) for each in (name, *self._names_in_ipvs.get(name, ()))}
            self._snapshot, self._names = snapshot, tuple(sorted(names))
            self._changed()


def _names_in(report: bytes) -> Iterator[str]:
    """The real servers that are down, or have weight 0."""
    for _, results, remarks in map(parse_pool_report, json.loads(report)["virtual_servers"]):
        without_weight = {server for mark, server in remarks if mark == UNMARKED}
        yield from (server for server, is_up in results.items() if not is_up or server in without_weight)
