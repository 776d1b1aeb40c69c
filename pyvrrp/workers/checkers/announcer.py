"""Adds and removes the addresses of `announce`, and delivers packets to withdrawn addresses to IPVS.

The kernel removes an address some seconds after its last renewal. So it does not stay if all processes are killed.
"""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import Callable, Collection, Iterable, Sequence
from dataclasses import replace
from functools import partial
from ipaddress import ip_interface
from typing import TYPE_CHECKING, Final

from pyvrrp.core.lvs.messages import AnnounceAddresses, AnnouncementsApplied
from pyvrrp.core.notes import Kind, Level, Note
from pyvrrp.errors import KernelError
from pyvrrp.kernel import network_lock
from pyvrrp.kernel.devices.expiring_addresses import ExpiringAddresses, Renewal
from pyvrrp.kernel.netns import visit
from pyvrrp.kernel.routes.routing import LinuxRouting
from pyvrrp.kernel.saved_settings import ANNOUNCED, SavedSettings
from pyvrrp.kernel.sysctl import LinuxSysctls
from pyvrrp.kernel.timer import monotonic
from pyvrrp.model.lvs import AnnouncedAddress
from pyvrrp.model.routing import Route, RouteType
from pyvrrp.runtime.log import log_refused

if TYPE_CHECKING:
    from pyvrrp.workers.worker import Worker

# ---- Delivers packets to announced addresses to IPVS, also after the addresses were withdrawn.
#
# IPVS sees only packets to local addresses, so each address has a route of type local as well. And it must forward
# packets of connections that it does not know, because they began at another director.
#
# Routes and settings are undone when no address needs them. If all processes are killed, the next daemon undoes them.

FOREIGN_CONNECTIONS: Final = {
    "net/ipv4/vs/sloppy_tcp": "connections that routers move to this director are cut",
    "net/ipv4/vs/schedule_icmp": "clients behind a link with a smaller MTU can get no large answers",
}
"""Settings that must be 1 so that IPVS forwards packets of unknown connections, with the effect if they are 0.

ICMP packets, such as the one about a smaller MTU, often reach another director than their connection.
"""
METRIC: Final = 1018
"""Distinguishes our local routes from those that the kernel adds for addresses, which have metric 0."""
_LOOPBACK: Final = "lo"
_LOCAL_TABLE: Final = 255
_HOST_SCOPE: Final = 254
_STALE_ROUTE_SECONDS: Final = 20.0
"""Seconds for which the routes of a killed daemon stay: its address expires, and routers send its clients elsewhere."""


class LocalPackets:
    """`namespace`: path of the network namespace in which IPVS works; None for the present one."""

    def __init__(self, worker: Worker, namespace: str | None) -> None:
        self._worker = worker
        self._log_refused = partial(log_refused, worker.log)
        self._namespace = namespace
        with visit(namespace):
            self._routing = LinuxRouting()
        self._saved = SavedSettings(suffix=ANNOUNCED)
        self._served: dict[AnnouncedAddress, None] = {}
        self._routes: Counter[Route] = Counter()
        """The local routes, with the number of addresses that need each."""
        self._left: set[AnnouncedAddress] = set()
        """Addresses of processes that were killed."""
        self._timer: asyncio.TimerHandle | None = None
        self._before: dict[str, str] = {}
        """The former values of the settings that the daemon has changed."""
        self._adopt()

    def _adopt(self) -> None:
        """Adopt the routes and settings of killed processes."""
        try:
            saved = self._saved.adopt()
        except KernelError as error:
            self._worker.log(Level.ERROR, str(error))
            return
        self._before = {name: saved.pop(name) for name in FOREIGN_CONNECTIONS if name in saved}
        for name in saved:
            address, space, dev = name.partition(" ")
            if space:  # otherwise it is a setting that another release has changed
                self._served[AnnouncedAddress(ip_interface(address), dev)] = None
        self._routes.update(map(_local_route, self._served))
        self._left = set(self._served)

    def begin(self) -> None:
        """Remove the adopted routes and settings that are no longer needed."""
        if self._left:
            self._timer = asyncio.get_running_loop().call_later(_STALE_ROUTE_SECONDS, self._release_left)

    def serve(self, addresses: Collection[AnnouncedAddress]) -> None:
        """Keep the packets to these addresses local, and no others."""
        new = [address for address in addresses if address not in self._served]
        kept = self._left.union(addresses)
        gone = [address for address in self._served if address not in kept]
        if addresses:
            self._accept_foreign_connections()
        for address in new:
            self._save(_name(address), "")
        for address in gone:
            del self._served[address]
        self._served |= dict.fromkeys(new)
        self._left.difference_update(addresses)
        before = self._routes.copy()
        self._routes.update(map(_local_route, new))
        self._routes.subtract(map(_local_route, gone))
        changed = dict.fromkeys(map(_local_route, (*new, *gone)))
        self._log_refused(self._routing.add([route for route in changed if self._routes[route] and not before[route]]))
        self._log_refused(
            self._routing.remove([route for route in changed if before[route] and not self._routes[route]])
        )
        for address in gone:
            self._save(_name(address), None)
        while self._before and not self._served:
            name, value = self._before.popitem()
            self._write(name, value)
            self._save(name, None)

    def restore(self, addresses: Iterable[AnnouncedAddress]) -> None:
        """Add the routes of these addresses again, if another program has removed them."""
        routes = dict.fromkeys(map(_local_route, addresses))
        self._log_refused(self._routing.add([route for route in routes if self._routes[route]]))

    def hand_over(self) -> None:
        """Let another process take over everything."""
        self._saved.release()

    def close(self) -> None:
        if self._timer is not None:
            self._timer.cancel()
        self._left.clear()
        self.serve(())
        self._routing.close()

    def _release_left(self) -> None:
        left, self._left = self._left, set()
        self.serve([address for address in self._served if address not in left])

    def _accept_foreign_connections(self) -> None:
        for name in FOREIGN_CONNECTIONS:
            if name in self._before:
                continue
            with visit(self._namespace):
                before = LinuxSysctls().read(name)
            if before is not None and before != "1":
                self._save(name, before)
                self._before[name] = before
                self._write(name, "1")

    def _write(self, name: str, value: str) -> None:
        try:
            with visit(self._namespace):
                LinuxSysctls().write(name, value)
        except KernelError as error:
            self._worker.log(Level.ERROR, f"{error}: {FOREIGN_CONNECTIONS[name]}")

    def _save(self, name: str, before: str | None) -> None:
        """Save a change before it is made, or delete the entry (None) after it was undone."""
        try:
            if before is None:
                self._saved.forget(name)
            else:
                self._saved.save(name, before)
        except KernelError as error:
            self._worker.log(Level.ERROR, str(error))


def _name(address: AnnouncedAddress) -> str:
    return f"{address.interface} {address.dev}"


def _local_route(address: AnnouncedAddress) -> Route:
    """On the loopback device, the whole subnet of an address is local."""
    return Route(
        destination=ip_interface(address.interface.network if address.dev == _LOOPBACK else address.interface.ip),
        type=RouteType.LOCAL,
        dev=_LOOPBACK,
        table=_LOCAL_TABLE,
        scope=_HOST_SCOPE,
        metric=METRIC,
    )


_RENEW_SECONDS: Final = 2.0
"""Seconds between renewals."""


class Announcer:
    """`changed` gets an event when other addresses than before could not be added."""

    def __init__(self, worker: Worker, namespace: str | None, changed: Callable[[AnnouncementsApplied], None]) -> None:
        """`namespace`: path of the network namespace in which IPVS works; None for the present one."""
        self._worker = worker
        self._log_refused = partial(log_refused, worker.log)
        self._changed = changed
        with visit(namespace):
            self._addresses = ExpiringAddresses()
        self._packets = LocalPackets(worker, namespace)
        self._packets.begin()
        self._wanted: tuple[AnnouncedAddress, ...] = ()
        self._present: set[AnnouncedAddress] = set()
        """Addresses that were there at the last renewal."""
        self._refused: dict[AnnouncedAddress, str] = {}
        """Addresses that could not be added, and why."""
        self._foreign: dict[AnnouncedAddress, None] = {}
        """Addresses that belong to another program."""
        self._reported = AnnouncementsApplied(0)
        self._timer: asyncio.TimerHandle | None = None

    def apply(self, wanted: AnnounceAddresses) -> AnnouncementsApplied | None:
        """Add and remove addresses and local routes. Returns an event if there are other problems than before."""
        before = set(self._wanted)
        new = [address for address in wanted.addresses if address not in before]
        gone = before.difference(wanted.addresses)
        self._wanted = wanted.addresses
        self._packets.serve(wanted.served)
        if gone:
            self._packets.restore(gone)
            self._log_refused(self._addresses.remove([address for address in gone if address not in self._foreign]))
            self._forget(gone)
            self._present.clear()  # the kernel may have removed others of the same subnet, too
        if new:
            self._note(new, _result(self._addresses.add, new))
        if self._wanted and self._timer is None:
            self._timer = asyncio.get_running_loop().call_later(_RENEW_SECONDS, self._renew)
        return self._changes()

    def hand_over(self) -> None:
        """Let another worker take over the local routes and the kernel settings."""
        self._packets.hand_over()

    def close(self) -> None:
        """Stop the renewals, and restore the kernel settings."""
        self._wanted = ()
        if self._timer is not None:
            self._timer.cancel()
        self._addresses.close()
        self._packets.close()

    def _renew(self) -> None:
        self._timer = None
        if not self._wanted:
            return
        self._await_renewal(self._wanted, network_lock.Request(partial(_result, self._addresses.renew, self._wanted)))

    def _await_renewal(self, wanted: tuple[AnnouncedAddress, ...], request: network_lock.Request[Renewal]) -> None:
        loop = asyncio.get_running_loop()
        if not request.wait():
            self._timer = loop.call_later(network_lock.RETRY_SECONDS, self._await_renewal, wanted, request)
            return
        self._timer = loop.call_later(_RENEW_SECONDS, self._renew)
        renewal = request.result()
        if wanted is not self._wanted:  # `apply` has newer results
            return
        for address in renewal.added:
            if address in self._present:
                text = f"another program removed {address}; added it again"
                note = Note(kind=Kind.REPAIR, subject=str(address.interface.ip), text=text)
                self._worker.log(Level.WARNING, text)
                self._worker.happened(note)
        self._note(self._wanted, renewal)
        if (event := self._changes()) is not None:
            self._changed(event)

    def _note(self, addresses: Iterable[AnnouncedAddress], result: Renewal) -> None:
        self._forget(addresses)
        self._refused |= {address: str(error) for address, error in result.refused}
        self._foreign |= dict.fromkeys(result.foreign)
        self._present.update(address for address in addresses if address not in self._refused)

    def _forget(self, addresses: Iterable[AnnouncedAddress]) -> None:
        for address in addresses:
            self._refused.pop(address, None)
            self._foreign.pop(address, None)
            self._present.discard(address)

    def _changes(self) -> AnnouncementsApplied | None:
        """The event, if it differs from the previous one."""
        present = AnnouncementsApplied(0, tuple(self._refused.items()), tuple(self._foreign))
        if present == self._reported:
            return None
        self._reported = present
        return replace(present, at=monotonic())


def _result(act: Callable[[Sequence[AnnouncedAddress]], Renewal], addresses: Sequence[AnnouncedAddress]) -> Renewal:
    """Add or renew addresses. If the netlink request fails, all count as refused until the next renewal."""
    try:
        return act(addresses)
    except KernelError as error:
        return Renewal((), (), tuple((address, error.copy()) for address in addresses))
