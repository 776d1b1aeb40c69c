"""The nftables tables of a worker. It saves their names first, and repairs them after changes by other programs."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Collection
from contextlib import closing, suppress
from typing import Final

from pyvrrp.core.nft import removal
from pyvrrp.core.notes import Level
from pyvrrp.errors import KernelError, KernelFault
from pyvrrp.kernel.netfilter.nftables import LinuxFirewall
from pyvrrp.kernel.netns import visit
from pyvrrp.kernel.saved_settings import TABLES, SavedSettings, read_saved
from pyvrrp.kernel.timer import monotonic
from pyvrrp.runtime.log import Log
from pyvrrp.time_units import SECOND, Micros, seconds

_REPAIR_INTERVAL: Final[Micros] = SECOND
"""Minimum time between two repairs of a table."""


class NftTables:
    """Tables with the same name, one for each IP version. Without nftables, all methods do nothing."""

    def __init__(
        self, make: Callable[[], LinuxFirewall], log: Log, role: str, effect: str, namespace: str | None = None
    ) -> None:
        """`make` opens nftables in the network namespace with this path. `effect`: what happens if it fails."""
        self._log = log
        self._namespace = namespace
        self._name = ""
        self._tables: set[str] = set()
        """The commands that remove them."""
        self._logged: set[str] = set()
        self._repaired_at: Micros = -_REPAIR_INTERVAL
        self._repair_timer: asyncio.TimerHandle | None = None
        self._descriptor: int | None = None
        self._firewall: LinuxFirewall | None = None
        try:
            with visit(namespace):
                self._firewall = make()
        except KernelError as error:
            self.log_once(f"{error}{effect}")
        self._record = SavedSettings(suffix=f".{role}{TABLES}") if make is LinuxFirewall else None

    def keep(self, name: str, families: Collection[int]) -> None:
        """Save the names of the tables that are created next. Remove the others, also those of dead workers."""
        wanted = {removal(name, family): self._namespace or "" for family in families}
        if self._record is not None:
            with suppress(KernelError):  # the tables work without the record
                self._tables.update(self._record.adopt())
        unwanted = sorted(self._tables - wanted.keys())
        for text in unwanted:
            self.run(text)
        self._name, self._tables = name, set(wanted)
        if self._record is not None:
            with suppress(KernelError):
                self._record.update({**wanted, **dict.fromkeys(unwanted)})

    def run(self, text: str, effect: str | None = None) -> bool:
        """Returns whether nftables has accepted these commands. A refusal is logged if it has an `effect`."""
        if self._firewall is None:
            return False
        try:
            if text:
                self._firewall.apply(text)
        except KernelError as error:
            if effect is not None:
                self.log_once(f"{error}{effect}")
            return False
        return True

    def log_once(self, text: str, level: Level = Level.ERROR) -> None:
        if text not in self._logged:
            self._logged.add(text)
            self._log(level, text)

    def watch(self, create: Callable[[], None]) -> None:
        """Call `create` after another program has removed rules."""
        if self._firewall is not None:
            with visit(self._namespace):
                self._descriptor = self._firewall.watch()
            asyncio.get_running_loop().add_reader(self._descriptor, self._rules_changed, self._firewall, create)

    def stop_watching(self) -> None:
        if self._descriptor is not None:
            asyncio.get_running_loop().remove_reader(self._descriptor)
            self._descriptor = None
        if self._repair_timer is not None:
            self._repair_timer.cancel()
            self._repair_timer = None

    def _rules_changed(self, firewall: LinuxFirewall, create: Callable[[], None]) -> None:
        # Read the socket even if there is no table: otherwise the event loop would call this function again at once.
        if firewall.read(self._name) and self._tables and self._repair_timer is None:
            wait = max(0, self._repaired_at + _REPAIR_INTERVAL - monotonic())
            self._repair_timer = asyncio.get_running_loop().call_later(seconds(wait), self._repair, create)

    def _repair(self, create: Callable[[], None]) -> None:
        self._repair_timer, self._repaired_at = None, monotonic()
        if self._tables:
            text = f"another program removed rules of nftables table {self._name}: creating it again"
            self._log(Level.WARNING, f"{text}. Another pyvrrpd or keepalived here needs a table of its own")
            create()


def remove_left(suffix: str) -> None:
    """Remove the tables of dead workers, except those that a running one has. Raises KernelError."""
    record = SavedSettings(suffix=suffix)
    left = record.adopt()
    record.update(dict.fromkeys(left))
    for text in left.keys() - read_saved(suffix).keys():
        with visit(left[text] or None), closing(LinuxFirewall()) as firewall:
            # `removal` creates a missing table first. A running worker would report that as a change by others.
            deletion = text.splitlines()[-1]
            try:
                firewall.apply(deletion)
            except KernelError as error:
                if error.fault is not KernelFault.ABSENT:
                    raise
