"""Performs the actions of the router: packets, addresses, routes, rules and gratuitous ARPs."""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from functools import partial
from itertools import chain
from typing import TYPE_CHECKING, Final

from pyvrrp.core.notes import Kind, Level, Log, Note
from pyvrrp.core.vrrp.messages import (
    ANOTHER_PROGRAM,
    Action,
    AddAddresses,
    AddRouting,
    Change,
    InterfaceFacts,
    KernelRefused,
    NetworkAppeared,
    RemoveAddresses,
    RemoveRouting,
    ReportAction,
    ReportTransition,
    RoutingRemoved,
    SendAdvert,
    SendGratuitousArps,
)
from pyvrrp.core.vrrp.resources import addresses_of, resources_of, routing_of, static_entries, wanted_resources
from pyvrrp.core.vrrp.snapshot import InstanceSnapshot, Transition, VrrpSnapshot
from pyvrrp.errors import KernelError, KernelFault
from pyvrrp.kernel.devices.addresses import LinuxAddresses
from pyvrrp.kernel.netlink import Message
from pyvrrp.kernel.sockets.packets import LinuxPackets
from pyvrrp.kernel.timer import monotonic
from pyvrrp.model.addresses import VirtualAddress
from pyvrrp.model.config import Config
from pyvrrp.model.vrrp import State
from pyvrrp.net import Address
from pyvrrp.time_units import SECOND, Micros
from pyvrrp.workers.vrrp.announcer import Announcer
from pyvrrp.workers.vrrp.detailed_log import DetailedLog
from pyvrrp.workers.vrrp.reconciler import Reconciler, ambiguous
from pyvrrp.workers.vrrp.repairs import Repairs
from pyvrrp.workers.vrrp.reports import Reports, WriteLog
from pyvrrp.workers.vrrp.resource_record import ResourceRecord

if TYPE_CHECKING:
    from pyvrrp.core.vrrp.resources import Resource
    from pyvrrp.kernel.routes.routing import LinuxRouting
    from pyvrrp.model.routing import Route, Rule
    from pyvrrp.workers.vrrp.devices import VmacDevices
    from pyvrrp.workers.vrrp.firewall import VrrpFirewall
    from pyvrrp.workers.vrrp.lifetimes import Lifetimes
    from pyvrrp.workers.worker import Worker


_LEFTOVERS_BACKOFF_MIN_SECONDS: Final = 0.5
"""Initial backoff between checks for leftovers of a previous worker that still runs. It doubles each time."""
_LEFTOVERS_BACKOFF_MAX_SECONDS: Final = 30.0
"""The maximum backoff."""

_EXPECTED: Final = frozenset({KernelFault.ABSENT})
"""Errors after a device was removed. They are not logged, because netlink reports the removal too."""


class _Batch:
    """The actions that one call of `Performer.perform` gets, by type, without the advertisements."""

    def __init__(self) -> None:
        self.removals: list[RemoveAddresses] = []
        self.additions: list[AddAddresses] = []
        self.routing: list[AddRouting | RemoveRouting] = []
        self.bursts: list[SendGratuitousArps] = []
        self.reports: list[ReportAction] = []

    def added(self) -> list[Change]:
        return [*self.additions, *(action for action in self.routing if isinstance(action, AddRouting))]

    def removed(self) -> list[Change]:
        return [*(action for action in self.routing if isinstance(action, RemoveRouting)), *self.removals]


class Performer:
    """Performs actions and returns refusals of the kernel as events."""

    def __init__(
        self,
        worker: Worker,
        addresses: LinuxAddresses,
        lifetimes: Lifetimes,
        packets: LinuxPackets,
        interfaces: Mapping[str, InterfaceFacts],
        reports: Reports,
        addresses_added: Callable[[Iterable[str]], None],
        states_changed: Callable[[Sequence[Transition]], None],
        handle_event: Callable[[RoutingRemoved | NetworkAppeared | KernelRefused], None],
        address_removal: Callable[[VirtualAddress], Message] | None = None,
        wanted: Callable[[], Sequence[tuple[str, Sequence[Resource]]]] = tuple,
    ) -> None:
        """`addresses_added` is called with the devices that got addresses, `states_changed` with transitions, and
        `handle_event` with changes of routes and rules, and with refused repairs. With `address_removal`, which encodes
        the request for the kernel, a `ResourceRecord` is kept. `wanted` returns the resources that must be in the
        kernel now, by owner."""
        self._worker = worker
        self._addresses = addresses
        self._lifetimes = lifetimes
        self._packets = packets
        self._routing: LinuxRouting | None = None
        """Created when it is needed."""
        self._interfaces = interfaces
        self._reports = reports
        self._addresses_added = addresses_added
        self._states_changed = states_changed
        self._handle_event = handle_event
        self.firewall: VrrpFirewall | None = None
        """Set if an instance needs firewall rules."""
        self._announcer = Announcer(self._announce, reports.is_deadline_due)
        self._details = DetailedLog() if worker.options.log_detail else None
        """Set with the option -D."""
        self._unlogged: list[Action] = []
        """What was done by `send`, and is logged with the next actions."""
        self._removed: dict[tuple[str, Address], VirtualAddress] = {}
        """The addresses that were removed last and not added since, by device and address."""
        self._removed_at: Micros = -SECOND
        self._not_sending: dict[str, str] = {}
        """Instances whose last advertisement was refused by the kernel, and the reason."""
        self._unsent: Counter[str] = Counter()
        """Number of advertisements of each instance that the kernel refused."""
        self._record = ResourceRecord(partial(self._removal, address_removal), worker.log) if address_removal else None
        self._refused: set[VirtualAddress] = set()
        """Addresses that the kernel refused. They must not be announced, because packets to them would be lost."""
        self._wanted = wanted
        self._reconciler = Reconciler(addresses, lifetimes, self._get_routing, self._note)
        self.repairs = Repairs(
            worker, addresses, self._get_routing, wanted, self._repair, handle_event, reports.is_deadline_due
        )
        self._ambiguous: frozenset[Route | Rule] | None = None
        """See `reconciler.ambiguous`. It is computed when it is needed."""

    def configure(self, config: Config) -> None:
        self._config, self._ambiguous = config, None
        self._lifetimes.configure(config)
        self._announcer.configure(config)
        self.repairs.configure(config)
        if self._routing is not None:
            self._routing.look_for(_routing_entries(config))
        if self._details is not None:
            self._details.configure(config)
        self._remove_leftovers()

    def prepare_takeover(self) -> None:
        """Do the work of a takeover that can be done in advance."""
        if self._record is not None:
            self._record.prepare(vip for instance in self._config.vrrp_instances for vip in instance.addresses)

    def configure_firewall(
        self, config: Config, devices: VmacDevices | None, present: Callable[[], VrrpSnapshot | None]
    ) -> None:
        """Create or update the firewall rules, if an instance needs them. `present` says which addresses are there."""
        if self.firewall is None:
            if all(instance.accept and not instance.vmacs for instance in config.vrrp_instances):
                return
            from pyvrrp.kernel.netfilter.nftables import LinuxFirewall
            from pyvrrp.workers.vrrp.firewall import VrrpFirewall

            self.firewall = VrrpFirewall(LinuxFirewall, self._worker)
            self.firewall.watch()
            if (previous := present()) is not None:
                self.firewall.adopt(previous)
        self.firewall.configure(config, devices)

    def _remove_leftovers(self, again_after: float = _LEFTOVERS_BACKOFF_MIN_SECONDS) -> None:
        """Remove what an earlier worker has added, and the configuration does not have.

        A worker that this one replaces still runs at first, so the check is repeated later.
        """
        if self._record is None:
            return
        wanted = (*static_entries(self._config), *chain(*map(wanted_resources, self._config.vrrp_instances)))
        is_first = again_after == _LEFTOVERS_BACKOFF_MIN_SECONDS
        if self._record.remove_leftovers(wanted, is_first=is_first) and again_after < _LEFTOVERS_BACKOFF_MAX_SECONDS:
            asyncio.get_running_loop().call_later(again_after, self._remove_leftovers, 2 * again_after)

    def stop(self) -> None:
        """Remove what is left of a worker that this one has just replaced, and its file."""
        self.repairs.stop()
        if self._record is not None:
            self._record.remove_leftovers(())

    def exclude_from_record(self, addresses: Iterable[VirtualAddress]) -> None:
        """See `ResourceRecord.excluded`."""
        if self._record is not None:
            self._record.excluded.update(addresses)

    def _removal(self, address_removal: Callable[[VirtualAddress], Message], resource: Resource) -> Message:
        if isinstance(resource, VirtualAddress):
            return address_removal(resource)
        return self._get_routing().removal(resource)

    def compare_with_kernel(self, absent: Iterable[Resource] = ()) -> None:
        """See `Repairs.reloaded`."""
        self.repairs.reloaded(absent)

    def _repair(self, actions: list[Action], is_reload: bool) -> list[KernelRefused]:
        return self.perform(actions, self._worker.log, is_reload=is_reload, is_repair=True)

    def _all_wanted(self) -> list[Resource]:
        return [resource for _, resources in self._wanted() for resource in resources]

    def perform(
        self, actions: list[Action], write_log: WriteLog, *, is_reload: bool = False, is_repair: bool = False
    ) -> list[KernelRefused]:
        """Perform the actions in the best order: advertisements, addresses, gratuitous ARPs, and reports last.

        Actions of the same type keep their order. Addresses of all instances are added in one batch, because a thousand
        instances may change their state at the same time. A reload and a repair use the `Reconciler`.
        """
        batch = self._advertise_and_sort(actions)
        has_changes = bool(batch.additions or batch.removals or batch.routing)
        refusals = self._apply(batch, is_reload=is_reload, is_repair=is_repair) if has_changes else []
        transitions = [report.transition for report in batch.reports if isinstance(report, ReportTransition)]
        if transitions:
            self._reports.note_resumed(transitions)
        if self._details is not None:
            self._announce_with_details(self._details, actions, batch, write_log)
        elif batch.bursts:
            self._announcer.announce(batch.bursts, len(batch.additions))
        if has_changes:
            self._publish_changes(batch, refusals)
        if batch.reports:
            self._states_changed(transitions)
            if self._details is None:
                self._reports.put(batch.reports, write_log)
        return refusals

    def _advertise_and_sort(self, actions: list[Action]) -> _Batch:
        """Send the advertisements at once, and return the other actions."""
        batch = _Batch()
        for action in actions:
            match action:
                case SendAdvert():
                    self._send(action)
                case AddAddresses():
                    batch.additions.append(action)
                case AddRouting() | RemoveRouting():
                    batch.routing.append(action)
                case RemoveAddresses():
                    batch.removals.append(action)
                case SendGratuitousArps():
                    batch.bursts.append(action)
                case _:
                    batch.reports.append(action)
        return batch

    def _apply(self, batch: _Batch, *, is_reload: bool, is_repair: bool) -> list[KernelRefused]:
        """Change the addresses, routes and rules in the kernel."""
        if batch.removals:
            self._announcer.cancel({action.instance for action in batch.removals})
        if is_reload or is_repair:
            added = batch.added()
            self._note(added)
            refusals = self._reconcile(added, batch.removed(), is_reload=is_reload, is_repair=is_repair)
        else:
            refusals = self._change(batch.additions, batch.removals, batch.routing)
        self._update_removed(batch)
        if batch.additions and (self._refused or refusals):
            new = {address for action in batch.additions for address in action.addresses}
            self._refused -= new
            self._refused |= new.intersection(entry for refusal in refusals for entry in refusal.entries)
        return refusals

    def _update_removed(self, batch: _Batch) -> None:
        if batch.removals:
            self._removed = {(vip.dev, vip.address): vip for action in batch.removals for vip in action.addresses}
            self._removed_at = monotonic()
        elif batch.additions and self._recently_removed():
            for vip in chain.from_iterable(action.addresses for action in batch.additions):
                self._removed.pop((vip.dev, vip.address), None)

    def _announce_with_details(
        self, details: DetailedLog, actions: list[Action], batch: _Batch, write_log: WriteLog
    ) -> None:
        """With -D, the reports come before the lines about gratuitous ARPs. Their texts are made after the packets."""
        described = [*self._unlogged, *actions] if self._unlogged else actions
        self._unlogged = []
        with_details = partial(details.reports, described, batch.reports)
        with self._reports.put_before([with_details] if batch.bursts else with_details(), write_log):
            self._announcer.announce(batch.bursts, len(batch.additions))

    def _publish_changes(self, batch: _Batch, refusals: list[KernelRefused]) -> None:
        """Tell the repairs, the record and the worker what has changed. This can wait until the clients know."""
        if batch.routing or refusals:
            self.repairs.note(batch.routing, refusals)
            self._record_tuned_routes()
        if batch.removals or batch.routing:
            self._note(batch.removed(), batch.added())
        if batch.additions or batch.removals:
            self._worker.state_changed()  # some processes need the addresses, which can change without the state
        if batch.additions:
            self._addresses_added({address.dev for action in batch.additions for address in action.addresses})

    def _note(self, changes: Iterable[Change], added: Iterable[Change] = ()) -> None:
        if self._record is not None and changes:
            self._record.note(changes, added)

    def _change(
        self, additions: list[AddAddresses], removals: list[RemoveAddresses], routing: list[AddRouting | RemoveRouting]
    ) -> list[KernelRefused]:
        """Remove, and then add. A takeover has no time to read the kernel's lists."""
        refusals = self._route(RemoveRouting, routing)
        refusals += [
            refusal for refusal, fault in _apply_all(removals, self._addresses.remove) if fault not in _EXPECTED
        ]
        if self.firewall is not None:
            self.firewall.addresses_removed(removals)
            self.firewall.addresses_added(additions)
        self._note(additions)
        refusals += [refusal for refusal, _ in _apply_all(additions, self._lifetimes.add)]
        self._note([action for action in routing if isinstance(action, AddRouting)])
        return refusals + self._route(AddRouting, routing)

    def _reconcile(
        self, added: list[Change], removed: list[Change], *, is_reload: bool, is_repair: bool
    ) -> list[KernelRefused]:
        """Like `_change`, but without an interruption for what stays."""
        new = [resource for change in added for resource in resources_of(change)]
        old = [resource for change in removed for resource in resources_of(change)]
        wanted = self._all_wanted()
        if self.firewall is not None:
            self.firewall.addresses_added([change for change in added if isinstance(change, AddAddresses)])
        if is_reload:
            refused = dict(self._reconciler.apply(new, old, wanted, is_repair=is_repair))
        else:
            refused = dict(self._reconciler.restore_routing(routing_of(new), wanted))
        if self.firewall is not None and old:
            kept = {(vip.dev, vip.address) for vip in addresses_of(wanted)}
            gone = tuple(vip for vip in addresses_of(old) if (vip.dev, vip.address) not in kept)
            self.firewall.addresses_removed([RemoveAddresses("", gone)])
        if not refused:
            return []
        owners = [*self._wanted(), *((change.instance, resources_of(change)) for change in removed)]
        found = dict.fromkeys((owner, entry) for owner, resources in owners for entry in resources if entry in refused)
        return [KernelRefused(monotonic(), owner, str(refused[entry]), (entry,)) for owner, entry in found]

    def send(self, actions: Sequence[Action]) -> None:
        """Only send the advertisements among these actions, without any delay."""
        for action in actions:
            if type(action) is SendAdvert:
                self._send(action)
        if self._details is not None:
            self._unlogged += actions

    def _recently_removed(self) -> Collection[VirtualAddress]:
        """Return the addresses with which the kernel may just have removed routes or other addresses."""
        return self._removed.values() if monotonic() - self._removed_at < SECOND else ()

    def who_removed(self, dev: str, address: Address) -> str:
        """Find out who removed an address.

        If the first address of a network is removed, the kernel also removes the others, unless promote_secondaries is
        set.
        """
        facts = self._interfaces.get(dev)
        if facts is not None and address in facts.failed:
            return "duplicate address detection, because another machine has it"
        is_own = (dev, address) in self._removed  # the kernel reports those too
        if address.version == 4 and not is_own:
            for other in self._recently_removed():
                if other.dev == dev and address in other.interface.network:
                    return "the kernel, with another address of its network (promote_secondaries is not set)"
        return ANOTHER_PROGRAM

    def _route(
        self, kind: type[AddRouting | RemoveRouting], actions: Iterable[AddRouting | RemoveRouting]
    ) -> list[KernelRefused]:
        """Add or remove routes and rules in one batch."""
        entries = {entry: action.instance for action in actions if isinstance(action, kind) for entry in action.entries}
        if not entries:
            return []
        refused = self._add_routing(list(entries)) if kind is AddRouting else self._remove_routing(list(entries))
        return [
            KernelRefused(monotonic(), entries[entry], str(error), (entry,))
            for entry, error in refused
            if entry in entries and (kind is AddRouting or error.fault not in _EXPECTED)
        ]

    def _add_routing(self, entries: list[Route | Rule]) -> list[tuple[Route | Rule, KernelError]]:
        routing, requested = self._get_routing(), self.repairs.requested
        if not (repairs := [entry for entry in entries if entry in requested] if requested else []):
            return routing.add(entries)
        return routing.restore(repairs) + routing.add([entry for entry in entries if entry not in requested])

    def _remove_routing(self, entries: list[Route | Rule]) -> list[tuple[Route | Rule, KernelError]]:
        if self._ambiguous is None:
            self._ambiguous = ambiguous(_routing_entries(self._config))
        if self._ambiguous and not self._ambiguous.isdisjoint(entries):
            return self._reconciler.remove_routing(entries, self._all_wanted())
        return self._get_routing().remove_own(entries)

    def _get_routing(self) -> LinuxRouting:
        """Open the connection to the kernel. From then on, removals by other programs are noticed."""
        if self._routing is None:
            from pyvrrp.kernel.routes.routing import LinuxRouting

            self._routing = LinuxRouting()
            self._routing.look_for(_routing_entries(self._config))
            loop = asyncio.get_running_loop()
            descriptor = self._routing.watch(self._routing_removed, partial(loop.call_soon, self._read_routing))
            loop.add_reader(descriptor, self._read_routing)
        return self._routing

    def _read_routing(self) -> None:
        self._get_routing().read()
        self._record_tuned_routes()

    def _record_tuned_routes(self) -> None:
        if self._record is not None and self._routing is not None:
            self._record.note_tuned(self._routing.tuned.removals())

    def _routing_removed(self) -> None:
        assert self._routing is not None
        missing = self._routing.missing
        sources = {vip.address for vip in self._recently_removed()}
        with_source = frozenset(entry for entry in missing if getattr(entry, "src", None) in sources)
        if with_source:
            self._handle_event(RoutingRemoved(monotonic(), with_source, "the kernel, with its source address"))
        if others := missing - with_source:
            self._handle_event(RoutingRemoved(monotonic(), others))

    def _send(self, action: SendAdvert) -> None:
        try:
            self._packets.send(
                action.interface,
                action.source,
                action.destinations,
                action.message,
                action.identification,
                action.ttl,
                action.protocol,
            )
        except KernelError as error:
            self._unsent[action.instance] += 1
            if action.instance not in self._not_sending:
                self._not_sending[action.instance] = str(error)
                if error.fault in _EXPECTED:
                    self._worker.log(Level.DEBUG, f"({action.instance}) {error}")
                else:
                    self._report_sending(Level.WARNING, action.instance, str(error))
        else:
            if action.instance in self._not_sending:
                del self._not_sending[action.instance]
                self._report_sending(Level.INFO, action.instance, "advertisements can be sent again")

    def _report_sending(self, level: Level, instance: str, text: str) -> None:
        self._worker.log(level, f"({instance}) {text}")
        self._worker.happened(Note(kind=Kind.KERNEL, subject=instance, text=text))

    def with_sending(self, snapshot: InstanceSnapshot) -> InstanceSnapshot:
        """The snapshot without the advertisements that the kernel refused, and with the reason if it still does."""
        if not (unsent := self._unsent[snapshot.name]):
            return snapshot
        stats = replace(snapshot.stats, advert_sent=max(0, snapshot.stats.advert_sent - unsent))
        reason = self._not_sending.get(snapshot.name) if snapshot.state == State.MASTER.name else None
        return replace(snapshot, stats=stats, warnings=(*snapshot.warnings, *([reason] if reason else [])))

    def _announce(self, instance: str, address: VirtualAddress) -> None:
        facts = self._interfaces.get(address.dev)
        if facts is None or not facts.arp or (self._refused and address in self._refused):
            return
        try:
            self._packets.announce(address.dev, address.address)
        except KernelError as error:
            self._worker.log(Level.DEBUG, f"({instance}) {error}")
        else:
            if self._details is not None:
                self._reports.put([partial(_announcement_line, self._details, address)], self._worker.log)


def _announcement_line(details: DetailedLog, address: VirtualAddress) -> list[Log]:
    return [details.announcement(address)]


def _routing_entries(config: Config) -> list[Route | Rule]:
    entries: list[Route | Rule] = [*config.static_routes, *config.static_rules]
    for instance in config.vrrp_instances:
        entries += (*instance.virtual_routes, *instance.virtual_rules)
    return entries


def _apply_all(
    actions: Sequence[AddAddresses | RemoveAddresses],
    apply: Callable[[Sequence[VirtualAddress]], list[tuple[VirtualAddress, KernelError]]],
) -> Iterator[tuple[KernelRefused, KernelFault]]:
    if not actions:
        return
    refused = apply([address for action in actions for address in action.addresses])
    if not refused:
        return
    owners = {address: action.instance for action in reversed(actions) for address in action.addresses}
    for address, error in refused:
        yield KernelRefused(monotonic(), owners[address], str(error), (address,)), error.fault
