"""Detects a split brain or a duplicate address: other machines that have the VIPs of a MASTER.

A MASTER does not notice them if this machine drops their advertisements, or if they send none. So the supervisor runs a
process that captures packets before the firewall, and probes the network for the addresses. No worker waits for this.
That process would cost half of an idle master's CPU time, so it starts only after a suspicious frame.
"""

from __future__ import annotations

import asyncio
import errno
import json
import random
import sys
import time
from collections.abc import Callable, Collection, Coroutine, Iterable
from contextlib import suppress
from dataclasses import asdict
from functools import partial
from typing import TYPE_CHECKING, Any, Final, TypeAlias

from pyvrrp.core.notes import Kind, Level
from pyvrrp.errors import KernelError
from pyvrrp.model.arp_limits import NO_LIMITS, ArpLimits
from pyvrrp.runtime.helper_process import run_program
from pyvrrp.runtime.messages import SendGarps
from pyvrrp.supervision.part import Part
from pyvrrp.time_units import SECOND

if TYPE_CHECKING:
    from pyvrrp.core.vrrp.snapshot import InstanceSnapshot
    from pyvrrp.model.config import Config
    from pyvrrp.reachability.places import Master
    from pyvrrp.runtime.log import Log
    from pyvrrp.supervision.events.history import History
    from pyvrrp.supervision.processes.workers import Workers

PROGRAM: Final = (sys.executable, "-P", "-m", "pyvrrp.extensions.split_brain.neighborhood")
FIRST_SCAN_SECONDS: Final = 10.0
"""Minimum number of seconds from a new MASTER to the first scan. The master before it may still be leaving."""
_FIRST_SCAN_SPREAD_SECONDS: Final = 15.0
"""A random part of this time is added. A machine can have hundreds of daemons that take over together, and each scan
may need a process with 9 MiB."""
SCAN_INTERVAL_SECONDS: Final = 60.0
"""Average number of seconds between scans."""
_INTERVAL_SPREAD: Final = 0.25
"""Each pause is shorter or longer by up to this part, so the scans of those daemons drift further apart."""
_CONFLICT_INTERVAL_SECONDS: Final = 10.0
"""The same while there is a conflict."""
_SCAN_MAX_SECONDS: Final = 10.0
"""Maximum time that a search listens or waits for its turns, in seconds."""
_MIN_ARP_INTERVALS: Final = 5
"""A search may wait for at least this many intervals of a limit, or it would get no turn."""
RESOLVED_AFTER_SECONDS: Final = 300.0
"""Seconds without a conflict until the log says that it is over. So a machine that comes and goes is logged once."""
_NOT_RECEIVED: Final = frozenset({"advert_sent", "become_master", "release_master", "pri_zero_sent"})
"""The counters that grow without received packets."""
_Other: TypeAlias = tuple[str, bool, str, list[str]]
"""The fields of `neighborhood.Other`. The supervisor does not import that module."""


class Conflicts(Part):
    """Scans periodically, as long as an instance is MASTER."""

    def __init__(
        self,
        workers: Workers,
        history: History,
        log: Log,
        run_later: Callable[[Coroutine[Any, Any, None]], asyncio.Task[None]],
    ) -> None:
        self._workers = workers
        self._history = history
        self._log = log
        self._run_later = run_later
        self._timer: asyncio.TimerHandle | None = None
        self._task: asyncio.Task[None] | None = None
        self._found: dict[str, str] = {}
        """By instance."""
        self._logged: dict[str, float] = {}
        """The instances with a conflict in the log, and when it was found last (CLOCK_MONOTONIC)."""
        self._contested: dict[str, set[str]] = {}
        """By instance: the VIPs that another machine had, and that were not announced since."""
        self._unasked: set[str] = set()
        """The addresses about which the last search knows nothing."""
        self._limits = NO_LIMITS
        self._ask_first: list[str] = []
        """See `neighborhood.Pacing.first`."""

    @property
    def reports(self) -> dict[str, object]:
        if not self._found:
            return {}
        from pyvrrp.observe.status import ConflictSnapshot  # the start does not need the classes of the status

        return {"conflicts": tuple(ConflictSnapshot(instance=name, text=text) for name, text in self._found.items())}

    def configure(self, config: Config) -> None:
        self._limits = ArpLimits.of(config)
        self.status_changed()

    def status_changed(self) -> None:
        """Start scanning, if an instance may be MASTER now."""
        if self._timer is None:
            self._schedule_scan(FIRST_SCAN_SECONDS + random.uniform(0, _FIRST_SCAN_SPREAD_SECONDS))

    async def close(self, *, continues: bool = False) -> None:
        """End the child process, too."""
        if self._task is not None:
            self._task.cancel()
            await asyncio.wait([self._task])
        if self._timer is not None:
            self._timer.cancel()

    def _schedule_scan(self, seconds: float) -> None:
        self._timer = asyncio.get_running_loop().call_later(seconds, self._begin)

    def _begin(self) -> None:
        self._task = self._run_later(self._scan())

    async def _scan(self) -> None:
        masters = _masters(self._workers.instances())
        try:
            with suppress(OSError):  # no process can be started
                self._note(await self._find(masters) if masters else {}, {master.name for master in masters})
        finally:  # also after an unexpected error
            if masters:
                pause = _CONFLICT_INTERVAL_SECONDS if self._found else SCAN_INTERVAL_SECONDS
                self._schedule_scan(pause * random.uniform(1 - _INTERVAL_SPREAD, 1 + _INTERVAL_SPREAD))
            else:
                self._timer = None

    async def _find(self, masters: list[InstanceSnapshot]) -> dict[str, str]:
        """The conflicts, by instance. A master whose advertisements arrive does not count: the worker handles it."""
        seconds = min(_SCAN_MAX_SECONDS, max(SECOND, *(master.advert_int for master in masters)) * 2.5 / SECOND)
        suspects = [] if await self._is_quiet(masters, seconds) else await self._search(masters, seconds)
        self._announce_free(suspects)
        if not suspects:
            return {}
        before = {master.name: master for master in _masters(await self._workers.read_instances())}
        others = await self._search(list(before.values()), seconds) if before else []
        after = {master.name: master for master in _masters(await self._workers.read_instances())}
        conflicts = [
            (name, text, addresses)
            for name, is_master, text, addresses in others
            if name in after
            and after[name].second_master_address is None
            and (not is_master or _received(before[name]) == _received(after[name]))
        ]
        for name, _, addresses in conflicts:
            self._contested.setdefault(name, set()).update(addresses)
        return {name: text for name, text, _ in conflicts}

    def _announce_free(self, others: list[_Other]) -> None:
        """Announce each VIP whose conflict has ended, because routers keep the other MAC address for up to hours.

        During a conflict, announcements would only move the clients back and forth.
        """
        taken = {address for *_, addresses in others for address in addresses}
        for name, contested in list(self._contested.items()):
            if free := contested - taken - self._unasked:
                self._workers.send(SendGarps(name, frozenset(free)), "vrrp")
                contested -= free
            if not contested:
                del self._contested[name]

    async def _is_quiet(self, masters: list[InstanceSnapshot], seconds: float) -> bool:
        """Whether the program would find nothing. In doubt, it must run."""
        if self._contested or self._limits.longest:  # only the program can keep a limit, because that decodes frames
            return False
        from pyvrrp.kernel import network_lock  # a backup needs none of these modules
        from pyvrrp.reachability.places import places_of
        from pyvrrp.reachability.quiet_network import is_quiet

        request = network_lock.Request(partial(places_of, list(map(_for_search, masters))))
        while not request.wait():  # noqa: ASYNC110 - the thread cannot wake the event loop
            await asyncio.sleep(network_lock.RETRY_SECONDS)
        try:
            return await is_quiet(list(request.result()), {master.virtual_router_id for master in masters}, seconds)
        except (KernelError, OSError):
            return False

    async def _search(self, masters: list[InstanceSnapshot], seconds: float) -> list[_Other]:
        """Return what the program finds. Raises OSError if it cannot run."""
        asking_seconds = max(_SCAN_MAX_SECONDS, _MIN_ARP_INTERVALS * self._limits.longest / SECOND)
        order = (list(map(_for_search, masters)), seconds, asdict(self._limits), asking_seconds, self._ask_first)
        async with asyncio.timeout(asking_seconds + _SCAN_MAX_SECONDS), run_program(PROGRAM) as process:
            process.stdin.write(json.dumps(order).encode())
            process.stdin.write_eof()
            answer = await process.stdout.readline()
        if not answer:
            raise ChildProcessError(errno.ECHILD, "it has ended")
        found, ask_first, unasked = json.loads(answer)
        self._ask_first, self._unasked = list(map(str, ask_first)), set(map(str, unasked))
        return [(str(name), bool(is_master), str(text), list(map(str, vips))) for name, is_master, text, vips in found]

    def _note(self, found: dict[str, str], masters: Collection[str]) -> None:
        self._found, now = found, time.monotonic()
        self._contested = {name: vips for name, vips in self._contested.items() if name in masters}
        for name, text in found.items():
            if name not in self._logged:
                self._log(Level.ERROR, f"({name}) {text}")
                self._history.note(Kind.TWO_MASTERS, name, text)
            self._logged[name] = now
        for name, last in list(self._logged.items()):
            if name not in masters:  # now, another machine should have them
                del self._logged[name]
            elif now - last > RESOLVED_AFTER_SECONDS:
                del self._logged[name]
                text = "no other machine has the virtual addresses any more"
                self._log(Level.NOTICE, f"({name}) {text}")
                self._history.note(Kind.TWO_MASTERS, name, text)


def _masters(instances: Iterable[InstanceSnapshot]) -> list[InstanceSnapshot]:
    return [instance for instance in instances if instance.is_master and instance.source_address is not None]


def _for_search(instance: InstanceSnapshot) -> Master:
    from pyvrrp.reachability.places import Master  # a backup does not need the module

    vips = [(vip.dev, vip.ip) for vip in instance.addresses if vip.present]
    return Master(instance.name, instance.interface, instance.virtual_router_id, instance.source_address, vips)


def _received(instance: InstanceSnapshot) -> dict[str, int]:
    return {name: number for name, number in asdict(instance.stats).items() if name not in _NOT_RECEIVED}
