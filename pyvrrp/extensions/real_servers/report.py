"""Reports the clients and the checks of a real server on this director, for `drain` and `undrain`."""

from __future__ import annotations

import json
from collections.abc import Awaitable, Callable, Collection, Iterable, Mapping, Sequence
from dataclasses import replace
from ipaddress import ip_address
from typing import TYPE_CHECKING, Final, Self

from pyvrrp.config.tracked_pools import addresses_of
from pyvrrp.core.lvs.snapshot import LvsSnapshot
from pyvrrp.extensions.real_servers.lookup import find, machine_or_server_name
from pyvrrp.extensions.real_servers.marked_connections import count_marked, pools_with_unbound_copies
from pyvrrp.kernel.timer import monotonic
from pyvrrp.observe.codec import JSON, from_json, to_json
from pyvrrp.observe.control import named
from pyvrrp.observe.others import own_addresses
from pyvrrp.observe.server_report import Reading, ServerReport, report_on
from pyvrrp.time_units import SECOND, Micros

if TYPE_CHECKING:
    from pyvrrp.core.vrrp.snapshot import InstanceSnapshot
    from pyvrrp.model.lvs import ServiceKey, VirtualServer
    from pyvrrp.supervision.reload.running_config import RunningConfig

SILENT_WORKER: Final = Reading(problem="the checkers worker does not answer")
_SETTLE_TIME: Final[Micros] = 10 * SECOND
"""After a takeover, a connection counts as inactive until its next packet. It gets this time for one."""


async def run(
    running: RunningConfig,
    arguments: Mapping[str, JSON],
    ask_masters: Callable[[LocalServer], Awaitable[Reading]] | None,
    uncounted: Collection[str] = (),
) -> JSON:
    """Return a `Reading`. Only `share_drains` can ask the masters. For `uncounted`, see `PoolState`."""
    virtual_name = arguments.get("from")
    server = await LocalServer.find(
        running, str(arguments["server"]), None if virtual_name is None else str(virtual_name)
    )
    reading = await server.read(uncounted) if ask_masters is None else await ask_masters(server)
    return to_json(reading)


class LocalServer:
    """A real server or a machine, with its pools and the instances that bring clients to them."""

    def __init__(
        self, running: RunningConfig, name: str, virtual_server: str | None, instances: Sequence[InstanceSnapshot]
    ) -> None:
        self._running = running
        self.name = name
        self.virtual_server = virtual_server
        self._instances = {instance.name: instance for instance in instances}
        found = list(find(running.config, name, virtual_server))
        self.is_loopback = any(real.endpoint.address.is_loopback for _, real in found)
        self._addresses = {str(real.endpoint.address) for _, real in found}
        self._pools = list({virtual.key: virtual for virtual, _ in found}.values())
        self._served: list[VirtualServer] = []
        """The pools whose clients come to this director."""
        self._owners: set[str] = set()
        """The instances of all pools."""
        self._find_owners()

    @classmethod
    async def find(cls, running: RunningConfig, text: str, virtual_server: str | None) -> Self:
        """Raises BadRequestError if the text is no address."""
        name = machine_or_server_name(text)
        instances = await running.workers.read_instances() or running.workers.instances()
        return cls(running, name, virtual_server, instances)

    def _find_owners(self) -> None:
        """A firewall mark, or an address that is routed to a VIP, can belong to any instance."""
        by_vip = {
            ip_address(vip): name for name, instance in self._instances.items() for vip in own_addresses(instance)
        }
        masters = {name for name, instance in self._instances.items() if instance.acts_as_master}
        working = {name for name, instance in self._instances.items() if instance.state != "FAULT"}
        for pool in self._pools:
            owners = {by_vip[address] for address in addresses_of(pool) if address in by_vip}
            if not owners and not pool.announce:
                owners = working or set(self._instances)
            self._owners |= owners
            if not owners or owners & masters:
                self._served.append(pool)

    @property
    def served_keys(self) -> set[ServiceKey]:
        return {pool.key for pool in self._served}

    @property
    def mastered(self) -> tuple[str, ...]:
        """The instances that are MASTER here. Each is named by a VIP, because their names can differ."""
        return tuple(_keys(instance)[0] for instance in self._instances.values() if instance.acts_as_master)

    def unknown_masters(self, mastered_elsewhere: Collection[str]) -> list[str]:
        """Return the instances of its pools that are MASTER neither here nor there."""
        missing = []
        for name in sorted(self._owners):
            instance = self._instances[name]
            if not instance.acts_as_master and not any(key in mastered_elsewhere for key in _keys(instance)):
                missing.append(name)
        return missing

    async def read(self, uncounted: Collection[str] = ()) -> Reading:
        """Report on all its pools as this director sees them."""
        report = await self._report(self._pools, uncounted)
        if report is None:
            return SILENT_WORKER
        masters = (self._instances[name].master_address for name in self.unknown_masters(()))
        return Reading(reports=(report,), unasked_masters=tuple(dict.fromkeys(filter(None, masters))))

    async def report_as_master(self, uncounted: Collection[str] = ()) -> ServerReport | None:
        """Report on the pools whose clients come to this director. None: the worker does not answer."""
        return await self._report(self._served, uncounted)

    def _has_just_taken_over(self) -> bool:
        """With `keep_connections`, a takeover makes all entries inactive, seconds before `uncounted` may name them."""
        if self._running.config.linked_instance is None:
            return False
        owners = (self._instances[name] for name in self._owners)
        return any(owner.acts_as_master and monotonic() - owner.since < _SETTLE_TIME for owner in owners)

    async def _report(self, pools: Sequence[VirtualServer], uncounted: Collection[str]) -> ServerReport | None:
        workers = self._running.workers
        if not pools or not any(worker.role == "checkers" for worker in workers):
            return ServerReport()
        text = await workers.read_snapshot("checkers", named(self.name))
        if text is None:
            return None
        now = monotonic()
        lvs = from_json(LvsSnapshot, json.loads(text), lenient=True)
        report = report_on(lvs, self.name, _names(pools), now)
        if not self._addresses.isdisjoint(uncounted) or (report.inactive and self._has_just_taken_over()):
            report = replace(report, is_settling=True)
        marked = pools_with_unbound_copies(self._running.config, self._served)
        if not marked:
            return report
        counted = report_on(lvs, self.name, _names(marked), now).active
        rows = await count_marked(self._running.config, self.name, marked)
        return replace(
            report,
            active=report.active + rows.missing_from(counted),
            inactive=max(report.inactive, rows.idle),
            doubt=rows.doubt,
        )


def _names(pools: Iterable[VirtualServer]) -> set[str]:
    return {str(pool.key) for pool in pools}


def _keys(instance: InstanceSnapshot) -> list[str]:
    return own_addresses(instance) or [instance.name]
