"""Adds, removes, compares and watches routes and policy rules."""

from __future__ import annotations

import errno
from collections import defaultdict
from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from contextlib import suppress
from functools import cache, partial
from typing import Final, TypeAlias

from pyvrrp.errors import KernelError, KernelFault
from pyvrrp.kernel.devices import rtnetlink as rt
from pyvrrp.kernel.errors import kernel_error
from pyvrrp.kernel.netlink import NETLINK_ROUTE, NLM_F_REPLACE, Message, Netlink, attribute, attributes
from pyvrrp.kernel.routes import route_messages as rm
from pyvrrp.kernel.routes.gateway_devices import Devices, GatewayDevices, gateways_without_device, with_devices
from pyvrrp.kernel.routes.networks import RouteMonitor
from pyvrrp.kernel.routes.route_changes import Configured, Phase, Step, gateway_changes, route_changes, rule_changes
from pyvrrp.kernel.routes.route_comparison import Slot, Stored, contains, decode, slot_of, table_of
from pyvrrp.kernel.routes.route_listing import Listing, SmallTables
from pyvrrp.kernel.routes.route_messages import (
    RTM_DELROUTE,
    RTM_DELRULE,
    RTM_GETROUTE,
    RTMSG,
    encode_add_route,
    encode_add_rule,
    encode_remove_route,
    encode_remove_rule,
)
from pyvrrp.kernel.routes.tuned_routes import TunedRoutes
from pyvrrp.kernel.sockets.bpf import removed_routing_filter
from pyvrrp.model.routing import Route, Rule
from pyvrrp.net import AF_INET, AF_INET6

Entry: TypeAlias = Route | Rule
Refused: TypeAlias = list[tuple[Entry, KernelError]]

_Slots: TypeAlias = dict[Slot, list[Configured]]

_GROUPS: Final = rm.RTMGRP_IPV4_ROUTE | rm.RTMGRP_IPV4_RULE | rm.RTMGRP_IPV6_ROUTE | rm.RTMGRP_IPV6_RULE
_IFLA_VRF_TABLE: Final = 1
_NLM_F_ECHO: Final = 0x8
_BLOCKED: Final = (
    "the kernel would remove a similar route of another program instead; give one of them another protocol or metric"
)


class LinuxRouting:
    """The routes and policy rules of the network namespace in which it is created."""

    def __init__(self) -> None:
        self._netlink = Netlink(NETLINK_ROUTE)
        self._monitor: RouteMonitor | None = None
        self._watched: tuple[Entry, ...] | None = None
        """The entries to watch; None for all."""
        self._by_destination: dict[tuple[int, bytes | None], list[Route]] = {}
        """The watched routes by prefix length and RTA_DST."""
        self._removed: Callable[[], None] | None = None
        self.missing: frozenset[Entry] = frozenset()
        """Entries that other programs removed, as `watch` reports them."""
        self.overwritten: set[Entry] = set()
        """Watched routes that other programs have replaced with their own."""
        self._added: set[Entry] = set()
        """The entries that this process has added, and has not removed."""
        self.tuned = TunedRoutes()
        self._last_devices: dict[Entry, Devices] = {}
        """The devices on which the routes without `dev` were last."""
        self._removals: list[tuple[int, bytes]] = []
        """The messages about removals that `read` has not handled yet."""
        self._has_lost_messages = False
        self._read_soon: Callable[[], object] = lambda: None
        self._blocked: dict[tuple[object, ...], Entry] = {}
        """By identity: routes that can be removed only when a similar route of another program has gone."""
        self._small_tables: SmallTables | None = None
        self._survey = Listing(self._netlink)
        """The tables as they were at the first `remove_own`."""
        self._new_rivals: set[tuple[Slot, int]] = set()
        """The routes that other programs have added since then: the slot without its metric, and the protocol."""
        self._without_rival: set[Entry] = set()
        """A cache: the IPv4 routes that have no rival in these two."""

    def close(self) -> None:
        self._removed = None
        for connection in (self._netlink, self._monitor, self._small_tables):
            if connection is not None:
                connection.close()

    def add(self, entries: Sequence[Entry]) -> Refused:
        """Add entries. Returns those that the kernel refused, and why. Existing ones count as added.

        The kernel chooses the device of a route without `dev`. It reports its choice for the first route of a gateway.
        """
        refused: Refused = []
        batch: list[Entry] = []
        devices: dict[object, Devices] = {}
        finder = GatewayDevices(self._netlink, self._survey)
        for entry in entries:
            if isinstance(entry, Route) and (gateways := gateways_without_device(entry)):
                if devices.get(key := (entry.table, entry.vrf, gateways)):
                    batch.append(entry)
                else:
                    refused += self._apply(batch, self._add, "add")
                    batch = []
                    stored, errors = self._add_with_echo(entry)
                    devices[key] = finder.in_use(gateways, stored)
                    refused += errors
                self._last_devices[entry] = devices[key]
            else:
                batch.append(entry)
        return self._finish_adding(entries, refused + self._apply(batch, self._add, "add"))

    def _add_with_echo(self, route: Route) -> tuple[list[Stored], Refused]:
        """Add one route. Returns what the kernel has stored, and its error."""
        try:
            kind, flags, body = self._add(route)
            echoes = self._netlink.get(kind, flags | _NLM_F_ECHO, body, f"add {route.text}")
        except KernelError as error:
            return self._surveyed(route) if error.fault is KernelFault.PRESENT else [], [(route, error.copy())]
        return [part for echo in echoes for part in decode(echo, is_rule=False)], []

    def restore(self, entries: Sequence[Entry]) -> Refused:
        """Like `add`, for a repair: tuned routes stay as they are, and `gateway_devices` chooses the devices."""
        self._catch_up()
        changed = {entry for entry in entries if self.tuned.version_of(entry) or entry in self.overwritten}
        intact = changed - self._absent(changed)
        entries = [entry for entry in entries if entry not in intact]

        def attempt(some: Sequence[Entry]) -> Refused:
            devices = GatewayDevices(self._netlink, Listing(self._netlink, self._small_tables))
            return self._apply(some, partial(self._repair_message, devices), "add")

        refused = attempt(entries)
        if 0 < len(refused) < len(entries):  # one of the added routes may lead to the gateway of another one
            refused = attempt([entry for entry, _ in refused])
        return self._finish_adding(entries, refused)

    def _finish_adding(self, entries: Sequence[Entry], errors: Refused) -> Refused:
        """Note the result of additions. Returns the errors except those for entries that exist."""
        refused = [(entry, error) for entry, error in errors if error.fault is not KernelFault.PRESENT]
        existing = {entry for entry, error in errors if error.fault is KernelFault.PRESENT}
        # With the option `add`, the kernel also answers "exists" if any other route is in the way.
        obstructed = [entry for entry in existing - self._added if _is_exclusive(entry) and not self._surveyed(entry)]
        self._note_added(entries, refused)
        self._added.difference_update(obstructed)
        self.tuned.forget(entries)
        return refused

    def _surveyed(self, entry: Entry) -> list[Stored]:
        """What the survey has of a route that an earlier worker has added."""
        try:
            route = self._configured(entry, self._add(entry), self._survey)
        except KernelError:
            return []
        return list(filter(route.has, self._survey.stored(route.slot, is_rule=False)))

    def remove(self, entries: Sequence[Entry]) -> Refused:
        """Remove entries. Returns those that the kernel refused, and why. Missing ones count as removed.

        A request can match a similar route with the same protocol. `remove_own` prevents that.
        """
        self._added.difference_update(entries)
        self.tuned.forget(entries)
        errors = self._apply(entries, self.removal, "remove")
        return [(entry, error) for entry, error in errors if error.fault is not KernelFault.ABSENT]

    def remove_own(self, entries: Sequence[Entry]) -> Refused:
        """Like `remove`, but similar routes of other programs stay.

        After `watch`, it reads a table only once, unless there is such a route. So a failover does not wait for that.
        """
        self._catch_up()
        if self._monitor is None or self._monitor.has_unread:
            self._reset_survey()
        plain: list[Entry] = []
        contested: list[Entry] = []
        steps: list[Step] = []
        for entry in entries:
            route = None
            if isinstance(entry, Route) and entry not in self._without_rival:
                with suppress(KernelError):  # its device has gone, or the table cannot be read
                    route = self._configured(entry, self._add(entry, former=True), self._survey)
            if route is None:
                plain.append(entry)
            elif self._has_rival(route):
                contested.append(entry)
            elif entry.version == 6:
                steps += route_changes((), [route], (), is_complete=False)
                self._added.discard(entry)
            else:
                plain.append(entry)
                self._without_rival.add(entry)
        return self.remove(plain) + self._perform(steps) + self.reconcile((), contested)

    def remove_saved(self, messages: Sequence[Message]) -> list[bool]:
        """Like `remove_own`, for the `removal` messages of routes. Returns for each whether its route was removed."""
        before, after = Listing(self._netlink), Listing(self._netlink)
        routes = [self._configured(*rm.decode_remove_route(body), before) for _, _, body in messages]
        self._perform(list(_changes({}, _by_slot(routes), before)))
        for route in routes:
            _read(after, route.entry, route.message)
        return [_has(before, route) and not _has(after, route) for route in routes]

    def _has_rival(self, route: Configured) -> bool:
        """Whether another route may have the same destination and protocol."""
        if (route.slot[:-1], route.entry.protocol) in self._new_rivals:
            return True
        return any(part.slot != route.slot or not route.has(part) for part in self._survey.with_any_metric(route.slot))

    def _reset_survey(self) -> None:
        self._survey = Listing(self._netlink)
        self._new_rivals.clear()
        self._without_rival.clear()

    def _note_added(self, entries: Collection[Entry], refused: Refused) -> None:
        self._added.update(entries)
        self._added.difference_update(entry for entry, _ in refused)
        if self.overwritten or self._blocked:
            self.overwritten.difference_update(entries)
            for entry in entries:
                self._blocked.pop(entry.identity, None)

    # Comparison with the kernel.

    def present(self, entries: Iterable[Entry]) -> list[Entry]:
        """The entries of the list that exist in the kernel, with all their options."""
        return [entry for entry, is_present in self.compare(entries) if is_present]

    def compare(
        self, entries: Iterable[Entry], *, with_gateways: bool = False, is_repair: bool = False
    ) -> Iterator[tuple[Entry, bool]]:
        """Yield each entry, and whether the kernel has it with all its options. Each table is read once.

        `with_gateways`: a route without `dev` must also use the device that `gateway_devices` chooses.
        `is_repair`: the rules of `restore` apply.
        """
        listing, device_of = Listing(self._netlink, self._small_tables), cache(self._device_of)
        devices = GatewayDevices(self._netlink, listing)
        for entry in entries:
            try:
                known = self._configured(entry, self._add(entry), listing)
                stored = listing.stored(known.slot, is_rule=known.is_rule)
                if gateways := gateways_without_device(entry):
                    used = devices.in_use(gateways, filter(known.has, stored))
                    self._last_devices[entry] = {**self._last_devices.get(entry, {}), **used}
                if is_repair:
                    known = self._for_repair(known, stored, devices)
                elif with_gateways and gateways:
                    known = known._replace(message=self._repair_message(devices, entry))
            except KernelError:
                yield entry, False  # without its device, the entry does not exist either
            else:
                has_moved = with_gateways and _has_moved(known, stored, device_of)
                yield entry, contains(stored, known.parts) and not has_moved

    def _for_repair(self, known: Configured, stored: Sequence[Stored], devices: GatewayDevices) -> Configured:
        """Return what a repair wants for this entry. Raises KernelError if a gateway has no device."""
        if known.tuned and contains(stored, [known.tuned]):
            return known._replace(message=(*known.message[:2], known.tuned.body), parts=[known.tuned])
        if known.entry.version == 6 and known.entry in self.overwritten:
            tuned = list(filter(known.has_version, stored))
            if len(tuned) == len(known.parts):
                return known._replace(parts=tuned)
        return known._replace(message=self._repair_message(devices, known.entry), tuned=None)

    def _device_of(self, gateway: bytes) -> int:
        """The index of the device that leads directly to this address; 0 if there is none."""
        head = RTMSG.pack(AF_INET if len(gateway) == 4 else AF_INET6, 8 * len(gateway), 0, 0, 0, 0, 0, 0, 0)
        try:
            found = attributes(self._netlink.get(RTM_GETROUTE, 0, head + attribute(rm.RTA_DST, gateway))[0], RTMSG.size)
        except KernelError:
            return 0
        return 0 if rm.RTA_GATEWAY in found else int(rt.U32.unpack(found.get(rm.RTA_OIF, bytes(4)))[0])

    def reconcile(self, wanted: Collection[Entry], unwanted: Collection[Entry], *, is_repair: bool = False) -> Refused:
        """Read the kernel's entries, and change what differs. Returns the entries that the kernel refused, and why.

        `is_repair`: the rules of `restore` apply.
        """
        self._catch_up()
        listing = Listing(self._netlink, self._small_tables)
        new, refused = self._slots(wanted, listing, is_repair=is_repair)
        old, _ = self._slots(unwanted, listing, former=True)  # the others have gone with their devices
        steps = list(_changes(new, old, listing))
        refused += self._perform(steps)
        if blocked := {step.entry.identity: step.entry for step in steps if step.phase is Phase.BLOCKED}:
            self._blocked |= blocked
            self._set_filter()
        self._added.difference_update(unwanted)
        self._note_added(wanted, refused)
        exclusive = [step.entry for step in steps if step.phase is Phase.ADD and _is_exclusive(step.entry)]
        self._added -= set(exclusive).difference(self.present(exclusive))
        kept = {known.entry for slot in new.values() for known in slot if is_repair and known.tuned}
        kept.update(blocked.values())
        self.tuned.forget(entry for entry in (*wanted, *unwanted) if entry not in kept)
        return refused

    def follow_gateways(self, routes: Collection[Entry], wanted: Collection[Entry], *, is_repair: bool = False) -> None:
        """Move these routes without `dev` to the devices of their gateways. Without such a device, a route stays.

        `wanted`: these routes, and all others with their destinations. `is_repair`: the rules of `restore` apply.
        """
        listing, device_of = Listing(self._netlink, self._small_tables), cache(self._device_of)
        steps: list[Step] = []
        for slot, known in self._slots(wanted, listing, is_repair=is_repair)[0].items():
            stored = listing.stored(slot, is_rule=False)
            for route in known:
                if route.entry in routes:
                    may_replace = listing.is_complete(slot) and _has_moved(route, stored, device_of)
                    steps += gateway_changes(route, known, stored, may_replace=may_replace)
        self._perform(steps)

    def _slots(
        self, entries: Iterable[Entry], listing: Listing, *, former: bool = False, is_repair: bool = False
    ) -> tuple[_Slots, Refused]:
        devices = GatewayDevices(self._netlink, listing)
        found: list[Configured] = []
        refused: Refused = []
        for entry in entries:
            try:
                known = self._configured(entry, self._add(entry, former=former), listing)
                if is_repair:
                    known = self._for_repair(known, listing.stored(known.slot, is_rule=known.is_rule), devices)
                found.append(known)
            except KernelError as error:
                refused.append((entry, error.copy()))
        return _by_slot(found), refused

    def _configured(self, entry: Entry, message: Message, listing: Listing) -> Configured:
        """Decode the message that adds the entry, and read the kernel's entries that it must be compared with."""
        _read(listing, entry, message)
        parts = decode(message[2], is_rule=isinstance(entry, Rule))
        return Configured(entry, message, parts, self.tuned.version_of(entry))

    def _perform(self, steps: Sequence[Step]) -> Refused:
        refused: Refused = [
            (step.entry, KernelError(errno.EBUSY, step.operation, KernelFault.OTHER, _BLOCKED))
            for step in steps
            if step.phase is Phase.BLOCKED
        ]
        sent = sorted((step for step in steps if step.phase is not Phase.BLOCKED), key=lambda step: step.phase)
        errors = dict(self._netlink.transact([step.message for step in sent], lambda place: sent[place].operation))
        following: list[Step] = []
        for place, step in enumerate(sent):
            if (error := errors.get(place)) is None:
                following += step.if_accepted
            elif error.fault is not step.harmless:
                refused.append((step.entry, error))
                following += step.if_refused
        return refused + self._perform(following) if following else refused

    # Changes by other programs.

    def watch(self, removed: Callable[[], None], read_soon: Callable[[], object] = lambda: None) -> int:
        """Call `removed` when another program removed a route or rule. After `look_for`, only these entries count.

        Returns a file descriptor that becomes readable when `read` must be called. If another method has taken
        messages from it, that method calls `read_soon`.
        """
        if self._monitor is None:
            self._monitor = RouteMonitor(NETLINK_ROUTE, _GROUPS)
            self._small_tables = SmallTables()
            self._set_filter()
        self._removed, self._read_soon = removed, read_soon
        return self._monitor.fileno()

    def look_for(self, entries: Iterable[Entry]) -> None:
        """Watch these entries only. The kernel then drops most messages about others."""
        if (watched := tuple(entries)) != self._watched:
            self._catch_up()
            self._watched = watched
            self._last_devices = {entry: self._last_devices[entry] for entry in watched if entry in self._last_devices}
            self.overwritten.intersection_update(watched)
            self._set_filter()

    def _set_filter(self) -> None:
        self._reset_survey()
        if self._monitor is None or self._watched is None:
            return
        routes = [entry.destination for entry in (*self._watched, *self._blocked.values()) if isinstance(entry, Route)]
        prefixes = [(prefix.network.prefixlen, prefix.network.network_address.packed) for prefix in routes]
        priorities = [entry.priority for entry in self._watched if isinstance(entry, Rule)]
        self._monitor.fit_filter(partial(removed_routing_filter, self._netlink.port, prefixes, priorities))
        self._by_destination = {}
        for entry in self._watched:
            if isinstance(entry, Route):
                network = entry.destination.network
                key = network.prefixlen, network.network_address.packed if network.prefixlen else None
                self._by_destination.setdefault(key, []).append(entry)

    def _catch_up(self) -> None:
        """Learn before a change which routes scripts have just tuned."""
        if self._monitor is not None and self._monitor.has_unread:
            self._receive(self._monitor)
            self._read_soon()

    def _receive(self, monitor: RouteMonitor) -> None:
        messages, lost = monitor.read_with_flags()
        if lost:
            self._has_lost_messages = True
            self._reset_survey()
        self._note_changes(message for message in messages if message[0] in (rm.RTM_NEWROUTE, RTM_DELROUTE))
        self._removals += [(kind, body) for kind, _, body in messages if kind in (RTM_DELROUTE, RTM_DELRULE)]

    def read(self) -> None:
        if self._monitor is None or self._removed is None:
            return
        self._receive(self._monitor)
        removals, self._removals = self._removals, []
        lost, self._has_lost_messages = self._has_lost_messages, False
        if not removals and not lost:
            return
        if self._watched is None:
            self._removed()
            return
        if self._blocked and (lost or self._in_slots_of(removals, self._blocked.values())):
            blocked, self._blocked = self._blocked, {}
            self.reconcile((), blocked.values())
        suspects = frozenset(self._watched) if lost else self._in_slots_of(removals, self._watched)
        if not lost:
            suspects -= self._untouched_ipv6(removals, suspects)
        self.missing = self._absent(suspects)
        if self.missing:
            self._removed()

    def _untouched_ipv6(self, removals: Iterable[tuple[int, bytes]], suspects: Iterable[Entry]) -> set[Entry]:
        """The IPv6 routes with other hops than the removed ones. A list can omit them, between two joined hops."""
        removed: defaultdict[Slot, list[Stored]] = defaultdict(list)
        for kind, body in removals:
            if kind == RTM_DELROUTE and body[0] == AF_INET6:
                removed[slot_of(body, is_rule=False)] += decode(body, is_rule=False)
        found: set[Entry] = set()
        for entry in suspects:
            if isinstance(entry, Route) and entry.version == 6 and not entry.add and entry not in self.overwritten:
                with suppress(KernelError):  # removed together with its device
                    route = Configured(entry, message := self._add(entry), decode(message[2], is_rule=False))
                    if not any(map(route.has_hop_of, removed[route.slot])):
                        found.add(entry)
        return found

    def _absent(self, entries: Iterable[Entry]) -> frozenset[Entry]:
        """The entries that the kernel has neither as they are configured, nor tuned."""
        return frozenset(entry for entry, is_present in self.compare(entries, is_repair=True) if not is_present)

    def _note_changes(self, messages: Iterable[Message]) -> None:
        """Note what other programs have done to the routes with the destinations of watched ones."""
        by_slot: defaultdict[Slot, list[Message]] = defaultdict(list)
        affected: set[Entry] = set()
        for kind, flags, body in messages:
            if routes := self._by_destination.get((body[1], attributes(body, RTMSG.size).get(rm.RTA_DST))):
                slot = slot_of(body, is_rule=False)
                by_slot[slot].append((kind, flags, body))
                affected.update(routes)
                if kind == rm.RTM_NEWROUTE:
                    self._new_rivals.add((slot[:-1], body[rm.PROTOCOL_OFFSET]))
                    self._without_rival.difference_update(routes)
        listing, replaced = Listing(self._netlink), set[Entry]()
        for entry in affected & self._added:
            with suppress(KernelError):  # removed together with its device
                route = Configured(entry, message := self._add(entry), decode(message[2], is_rule=False))
                if any(flags & NLM_F_REPLACE for _, flags, _ in by_slot[route.slot]):
                    replaced.add(entry)
                if entry.version == 4 and (candidates := self.tuned.candidates(route, by_slot[route.slot])):
                    _read(listing, entry, message)
                    self.tuned.confirm(route, candidates, listing.stored(route.slot, is_rule=False))
        self.overwritten -= replaced
        self.overwritten |= self._absent(replaced)

    def _in_slots_of(self, messages: Iterable[tuple[int, bytes]], watched: Iterable[Entry]) -> frozenset[Entry]:
        """The watched entries that these messages of the kernel may mean."""
        slots = {slot_of(body, is_rule=kind == RTM_DELRULE) for kind, body in messages}
        found: set[Entry] = set()
        for entry in watched:
            try:
                if slot_of(self._add(entry)[2], is_rule=isinstance(entry, Rule)) in slots:
                    found.add(entry)
            except KernelError:
                found.add(entry)  # removed together with its device
        return frozenset(found)

    # Messages.

    def _apply(self, entries: Sequence[Entry], encode: Callable[[Entry], Message], verb: str) -> Refused:
        refused: Refused = []
        valid: list[Entry] = []
        messages: list[Message] = []
        for entry in entries:
            try:
                messages.append(encode(entry))
                valid.append(entry)
            except KernelError as error:
                refused.append((entry, error.copy()))
        answers = self._netlink.transact(messages, lambda position: f"{verb} {valid[position].text}")
        return refused + [(valid[position], error) for position, error in answers]

    def _repair_message(self, devices: GatewayDevices, entry: Entry) -> Message:
        if isinstance(entry, Rule) or not gateways_without_device(entry):
            return self._add(entry)
        self._last_devices[entry] = devices.for_repair(entry, self._table(entry), self._last_devices.get(entry, {}))
        return self._add(with_devices(entry, self._last_devices[entry]))

    def _add(self, entry: Entry, *, former: bool = False) -> Message:
        if isinstance(entry, Rule):
            return encode_add_rule(entry)
        return encode_add_route(entry, partial(self._index, former=former), self._table(entry))

    def removal(self, entry: Entry) -> Message:
        """Return the message that removes the entry. Raises KernelError without its device."""
        if isinstance(entry, Rule):
            return encode_remove_rule(entry)
        return encode_remove_route(entry, partial(self._index, former=True), self._table(entry))

    def _table(self, route: Route) -> int:
        if route.vrf is None:
            return route.table
        body = self._netlink.get(
            rt.RTM_GETLINK, 0, rt.IFINFOMSG.pack(0, 0, self._index(route.vrf), 0, 0), f"read the table of {route.vrf}"
        )
        kind, data = rt.link_info(attributes(body[0], rt.IFINFOMSG.size))
        table = attributes(data).get(_IFLA_VRF_TABLE) if kind == "vrf" else None
        if table is None:
            raise kernel_error(errno.EINVAL, f"use {route.vrf} as VRF", "it is not a VRF device")
        return int(rt.U32.unpack(table)[0])

    def _index(self, name: str, *, former: bool = False) -> int:
        """The index of a device. `former`: also if it was renamed."""
        index = self._netlink.former_index(name) if former else self._netlink.device_index(name)
        if not index:
            raise kernel_error(errno.ENODEV, f"find {name}")
        return index


def _read(listing: Listing, entry: Entry, message: Message) -> None:
    """Read the table of an entry."""
    body = message[2]
    if isinstance(entry, Rule):
        listing.read_rules(body[0])
    else:
        listing.read_routes(body[0], table_of(body, attributes(body, RTMSG.size)), entry.protocol)


def _has(listing: Listing, route: Configured) -> bool:
    return any(map(route.has, listing.stored(route.slot, is_rule=False)))


def _has_moved(route: Configured, stored: Iterable[Stored], device_of: Callable[[bytes], int]) -> bool:
    """Whether a hop without `dev` uses another device than a repair has chosen, or else than its gateway."""
    gateways = {hop.gateway for part in route.parts for hop in part.hops if hop.gateway and not hop.device}
    if not gateways:
        return False
    chosen = {hop.gateway: hop.device for part in decode(route.message[2], is_rule=False) for hop in part.hops}
    hops = (hop for part in stored if route.has(part) for hop in part.hops if hop.gateway in gateways)
    return any((chosen[hop.gateway] or device_of(hop.gateway)) not in (0, hop.device) for hop in hops)


def _is_exclusive(entry: Entry) -> bool:
    return isinstance(entry, Route) and entry.add


def _by_slot(entries: Iterable[Configured]) -> _Slots:
    slots: _Slots = defaultdict(list)
    for entry in entries:
        slots[entry.slot].append(entry)
    return slots


def _changes(wanted: _Slots, unwanted: _Slots, listing: Listing) -> Iterator[Step]:
    priorities = {old.entry.priority for slot in unwanted.values() for old in slot if isinstance(old.entry, Rule)}
    for slot in wanted | unwanted:
        new, old = wanted.get(slot, []), unwanted.get(slot, [])
        if (new or old)[0].is_rule:
            yield from rule_changes(new, old, listing.stored(slot, is_rule=True), priorities)
        else:
            stored = listing.stored(slot, is_rule=False)
            yield from route_changes(new, old, stored, is_complete=listing.is_complete(slot))
