"""Gives the kernel the wanted addresses, routes and rules after a reload, and leaves everything else as it is.

A reload has two steps. `Reconciler.apply` handles the edited resources at once. Then `Audit` compares all resources
with the kernel, a few at a time, so that no advertisement waits for it.
"""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from ipaddress import IPv4Address, IPv4Interface
from itertools import islice
from typing import TYPE_CHECKING, Final, TypeAlias

from pyvrrp.core.notes import Level
from pyvrrp.core.vrrp.messages import AddAddresses, Change, RemoveAddresses
from pyvrrp.core.vrrp.resources import addresses_of, identity, routing_of
from pyvrrp.errors import KernelError, KernelFault
from pyvrrp.kernel.devices.addresses import LinuxAddresses
from pyvrrp.model.addresses import VirtualAddress
from pyvrrp.workers.vrrp.link_reader import RETRY_SECONDS

if TYPE_CHECKING:
    from pyvrrp.core.vrrp.resources import Resource
    from pyvrrp.kernel.routes.routing import LinuxRouting
    from pyvrrp.model.routing import Route, Rule
    from pyvrrp.workers.vrrp.lifetimes import Lifetimes

    Refused: TypeAlias = list[tuple[Resource, KernelError]]

_AT_ONCE: Final = 100
"""Resources that `Audit` compares before other events are handled. Each takes up to 50 µs."""


class Reconciler:
    """Adds new resources before it removes old ones, because the kernel drops routes with the addresses they need."""

    def __init__(
        self,
        addresses: LinuxAddresses,
        lifetimes: Lifetimes,
        routing: Callable[[], LinuxRouting],
        record: Callable[[Iterable[Change]], None],
    ) -> None:
        """`record` saves what is added, in case this process is killed."""
        self._addresses = addresses
        self._lifetimes = lifetimes
        self._routing = routing
        self._record = record

    def apply(
        self, added: Sequence[Resource], removed: Sequence[Resource], wanted: Sequence[Resource], *, is_repair: bool
    ) -> Refused:
        """Add and remove these resources. `wanted` has all that must be in the kernel afterwards.

        1. Add the new addresses, and update edited ones in place. Some must wait until an old one has gone.
        2. Change the routes and rules, while both the old and the new addresses exist.
        3. Remove the old addresses, and add those that have waited.
        4. Compare the routes again that step 2 could not finish, or whose source address step 3 has removed. Move
           routes without `dev` to the devices of their gateways.

        Example: the VIP 192.0.2.10/24 gets a label, and a route has `src 192.0.2.10`. The kernel cannot change a label,
        so the new address waits in step 1. Step 2 has nothing to do. Step 3 removes the address and adds it with its
        label. If the kernel has dropped the route with the address, step 4 adds it again.

        `is_repair`: the kernel may have the added ones with other options.
        """
        new_addresses, new_routing = addresses_of(added), routing_of(added)
        old_routing, all_routing = routing_of(removed), routing_of(wanted)

        leaving, waiting = self._add_addresses(new_addresses, addresses_of(removed), wanted, is_repair=is_repair)
        failures, unfinished = self._change_routing(new_routing, old_routing, all_routing)
        failures += self._exchange_addresses(leaving, waiting, new_addresses)
        if again := [*unfinished, *_with_source(all_routing, leaving)]:
            failures += self._routing().reconcile(_with_rivals(again, all_routing), _with_rivals(again, old_routing))
        if all_routing and (moved := _may_have_moved(all_routing, {*added, *removed})):
            self._routing().follow_gateways(moved, _with_rivals(moved, all_routing))
        return failures

    def _add_addresses(
        self,
        new: Sequence[VirtualAddress],
        old: Sequence[VirtualAddress],
        wanted: Sequence[Resource],
        *,
        is_repair: bool,
    ) -> tuple[list[VirtualAddress], list[VirtualAddress]]:
        """Step 1. Returns the addresses that must be removed, and the new ones that must wait for that."""
        edited_identities = set(map(identity, old)).intersection(map(identity, new))
        edited = dict.fromkeys(address for address in new if identity(address) in edited_identities)
        plain = [address for address in new if not is_repair and address not in edited]
        refused = [address for address, _ in self._lifetimes.add(plain)] if plain else []
        in_the_way, waiting = self._correct_addresses(new if is_repair else list(edited), edited, wanted)
        unwanted = [address for address in old if identity(address) not in edited_identities]
        return unwanted + in_the_way, refused + waiting

    def _change_routing(
        self, new: Sequence[Route | Rule], old: Sequence[Route | Rule], wanted: Sequence[Route | Rule]
    ) -> tuple[Refused, list[Route | Rule]]:
        """Step 2. Returns the removals that the kernel refused, and the entries that must be compared again."""
        entries = _with_rivals((*new, *old), wanted)
        wanted_counts = Counter(entry.lookup_key for entry in entries)
        old_counts = Counter(entry.lookup_key for entry in old)
        single, rivals, doubtful = [], [], []
        for entry in old:
            key = entry.lookup_key
            if wanted_counts[key] + old_counts[key] == 1:
                single.append(entry)
            else:
                rivals.append(entry)
        if entries or rivals:
            doubtful += [entry for entry, _ in self._routing().reconcile(entries, rivals)]
        if rivals:  # a removal can match a rival that was there before
            fresh = set(new)
            doubtful += [entry for entry in entries if entry not in fresh]
            doubtful += [entry for entry in rivals if old_counts[entry.lookup_key] > 1]
        return [*self._routing().remove_own(single)] if single else [], doubtful

    def restore_routing(self, routes: Sequence[Route | Rule], wanted: Sequence[Resource]) -> Refused:
        """Add or move routes after a change of their network. The rules of `LinuxRouting.restore` apply."""
        routing, all_routing = self._routing(), routing_of(wanted)
        refused = routing.reconcile(_with_rivals(routes, all_routing), (), is_repair=True)
        if again := [entry for entry, _ in refused]:  # one of the added routes may lead to their gateways
            refused = routing.reconcile(_with_rivals(again, all_routing), (), is_repair=True)
        if moved := _may_have_moved(all_routing, set(routes)):
            routing.follow_gateways(moved, _with_rivals(moved, all_routing), is_repair=True)
        return [*refused]

    def remove_routing(
        self, entries: Sequence[Route | Rule], wanted: Sequence[Resource]
    ) -> list[tuple[Route | Rule, KernelError]]:
        """Remove routes and rules that are `ambiguous`, and keep the wanted ones that are like them."""
        return self._routing().reconcile(_with_rivals(entries, routing_of(wanted)), entries, is_repair=True)

    def _correct_addresses(
        self, addresses: Sequence[VirtualAddress], edited: Collection[VirtualAddress], wanted: Sequence[Resource]
    ) -> tuple[list[VirtualAddress], list[VirtualAddress]]:
        """Compare these addresses with the kernel. Add and update what is possible while the old addresses exist.

        Returns the kernel's addresses that cannot be updated, and the new addresses that are still missing.
        """
        versions = set(addresses_of(wanted)) if addresses else set()
        missing, outdated, in_the_way, waiting = [], [], [], []
        for address, found in self._addresses.compare(addresses, edited):
            if found is None:
                missing.append(address)
            elif found != address and found in versions:
                continue  # another instance shares it, with other options
            elif not _can_update(found, address):
                in_the_way.append(found)
                waiting.append(address)
            elif address.interface.version == 6 and (found != address or address in edited):
                outdated.append(address)
        refused = self._lifetimes.add(missing) if missing else []
        refused += self._lifetimes.update(outdated) if outdated else []
        return in_the_way, waiting + [address for address, _ in refused]

    def _exchange_addresses(
        self, leaving: Sequence[VirtualAddress], waiting: Sequence[VirtualAddress], new: Sequence[VirtualAddress]
    ) -> Refused:
        """Step 3."""
        if not leaving:
            return [*self._lifetimes.add(waiting)] if waiting else []
        devices = {address.dev for address in leaving}
        placeholders = tuple(_placeholder(vip) for vip in waiting if vip.interface.version == 4 and vip.dev in devices)
        if placeholders:
            self._record([AddAddresses("", placeholders)])
            self._addresses.add(placeholders)
        refused: Refused = [
            (address, error)
            for address, error in self._addresses.remove_only(leaving)
            if error.fault is not KernelFault.ABSENT
        ]
        # All are added again: if promote_secondaries cannot be set, the kernel has removed some with the old ones.
        refused += self._lifetimes.add(new) if new else []
        if placeholders:
            self._addresses.remove(placeholders)
            self._record([RemoveAddresses("", placeholders)])
        return refused


def _can_update(found: VirtualAddress, wanted: VirtualAddress) -> bool:
    """Whether the kernel can change an address in place. It can only change some flags of an IPv6 address."""
    if found is wanted:
        return True
    if wanted.interface.version == 4:
        return found == wanted
    return (found.interface, found.peer, found.autojoin) == (wanted.interface, wanted.peer, wanted.autojoin)


def _placeholder(address: VirtualAddress) -> VirtualAddress:
    """Keeps an IPv4 address on its device while the original is added anew, so that the kernel drops no route.

    With its peer, it is different from each configured address.
    """
    single = IPv4Interface(int(address.interface))
    return VirtualAddress(interface=single, dev=address.dev, peer=IPv4Address(0), noprefixroute=True)


def ambiguous(entries: Iterable[Route | Rule]) -> frozenset[Route | Rule]:
    """The entries with the same prefixes as another one. A plain request to remove one may remove the other."""
    similar: dict[object, list[Route | Rule]] = {}
    for entry in entries:
        key = entry.lookup_key, entry.source, entry.destination
        similar.setdefault(key, []).append(entry)
    groups = (group for group in similar.values() if len(group) > 1 and len(set(map(identity, group))) > 1)
    return frozenset(entry for group in groups for entry in group)


def _with_rivals(entries: Collection[Route | Rule], among: Iterable[Route | Rule]) -> list[Route | Rule]:
    """Those of `among` that are one of the entries, or that the kernel may confuse with one."""
    keys = {entry.lookup_key for entry in entries}
    return list(dict.fromkeys(entry for entry in among if entry.lookup_key in keys)) if keys else []


def _with_source(entries: Iterable[Route | Rule], addresses: Iterable[VirtualAddress]) -> list[Route | Rule]:
    """The routes whose `src` is one of these addresses."""
    sources = {address.address for address in addresses}
    return [entry for entry in entries if getattr(entry, "src", None) in sources] if sources else []


def _may_have_moved(entries: Iterable[Route | Rule], changed: Collection[Resource]) -> set[Route | Rule]:
    """The routes without `dev` that have changed, or whose gateway is in the network of a changed address or route."""
    from pyvrrp.model.routing import Route
    from pyvrrp.workers.vrrp.network_watch import Gateways  # most configurations have no routes

    routes = [entry for entry in entries if isinstance(entry, Route)]
    routes = [route for route in routes if any(hop.via and not hop.dev for hop in route.nexthops or (route,))]
    prefixes = [address.interface for address in addresses_of(changed)]
    prefixes += [route.destination for route in changed if isinstance(route, Route) and route.via is None]
    return {*Gateways(routes).within(prefixes), *(route for route in routes if route in changed)}


class Audit:
    """Compares wanted resources with the kernel, between deadlines."""

    def __init__(
        self,
        addresses: LinuxAddresses,
        routing: Callable[[], LinuxRouting],
        is_deadline_due: Callable[[], bool],
        repair: Callable[[Collection[Resource]], None],
        log: Callable[[Level, str], None],
        *,
        is_reload: bool = True,
    ) -> None:
        """`repair` is called with those that differ. They may not be wanted any more by then."""
        self._is_reload = is_reload
        self._addresses = addresses
        self._routing = routing
        self._is_deadline_due = is_deadline_due
        self._repair = repair
        self._log = log
        self._timer: asyncio.TimerHandle | None = None

    def start(self, wanted: Sequence[Resource]) -> None:
        """Begin again. A small configuration is compared at once."""
        self.stop()
        if len(wanted) < _AT_ONCE:
            self._compare_some(self._results(wanted), {})
        else:
            self._continue_later(self._results(wanted), {})

    def stop(self) -> None:
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None

    @property
    def is_running(self) -> bool:
        return self._timer is not None

    def _results(self, wanted: Sequence[Resource]) -> Iterator[tuple[Resource, bool]]:
        """Yield each resource, and whether the kernel has it. If instances share one, any of their versions counts."""
        yield from ((address, found == address) for address, found in self._addresses.compare(addresses_of(wanted)))
        if entries := routing_of(wanted):
            yield from self._routing().compare(entries, with_gateways=True, is_repair=not self._is_reload)

    def _continue_later(
        self, results: Iterator[tuple[Resource, bool]], differing: dict[object, Resource | None]
    ) -> None:
        def step() -> None:
            if self._is_deadline_due():
                self._continue_later(results, differing)
            else:
                self._compare_some(results, differing)

        self._timer = asyncio.get_running_loop().call_later(RETRY_SECONDS, step)

    def _compare_some(self, results: Iterator[tuple[Resource, bool]], differing: dict[object, Resource | None]) -> None:
        """`differing`: by identity; None if the kernel has one of the versions."""
        self._timer = None
        try:
            some = list(islice(results, _AT_ONCE))
        except KernelError as error:
            self._log(Level.WARNING, f"the addresses were not compared with the configuration: {error}")
            return
        for resource, is_there in some:
            if is_there:
                differing[identity(resource)] = None
            else:
                differing.setdefault(identity(resource), resource)
        if len(some) == _AT_ONCE:
            self._continue_later(results, differing)
        elif found := {resource for resource in differing.values() if resource is not None}:
            self._repair(found)
