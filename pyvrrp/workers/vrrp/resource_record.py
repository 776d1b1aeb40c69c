"""Saves how to remove the addresses, routes and rules that this worker has added.

Whatever ends the worker, the next one in the same network namespace finds the file, and removes what its configuration
does not have: after a crash, during `pyvrrp restart`, and at any later start.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import closing
from functools import lru_cache
from ipaddress import ip_interface
from itertools import compress
from typing import TYPE_CHECKING, Final

from pyvrrp.core.notes import Level
from pyvrrp.errors import KernelError
from pyvrrp.kernel.netlink import NETLINK_ROUTE, Message, Netlink
from pyvrrp.kernel.saved_settings import SavedSettings
from pyvrrp.model.addresses import VirtualAddress
from pyvrrp.net import Address

if TYPE_CHECKING:
    from pyvrrp.core.vrrp.messages import Change
    from pyvrrp.core.vrrp.resources import Resource

SUFFIX: Final = ".added"
"""The end of the names of these files."""
_FROM: Final = " from "
"""Between an address and its device, in a description."""


class ResourceRecord:
    """The file of this worker. Each entry is a message for the kernel that removes something, and its description."""

    def __init__(self, removal: Callable[[Resource], Message] | None, log: Callable[[Level, str], None]) -> None:
        """`removal` encodes the message, or raises KernelError if the device is missing.

        It is None if no message will be needed.
        """
        self._removal = removal
        self._log = log
        self._saved = SavedSettings(suffix=SUFFIX)
        self._entries: dict[Resource, str] = {}
        self._tuned: dict[str, str] = {}
        """The entries for the routes that scripts have tuned."""
        self._inherited: dict[str, list[str]] = {}
        """Those of an earlier worker, by description. They carry traffic until this one adds or removes the route."""
        self.excluded: set[Resource] = set()
        """Addresses that may be the machine's own. The next worker decides anew whether to remove them."""
        self._has_failed = False
        self._removed: set[str] = set()
        """The entries that this worker has removed while the one before it still ran."""

    def prepare(self, addresses: Iterable[VirtualAddress]) -> None:
        """Fill the caches for these addresses, because a takeover must record them before it can add them."""
        for address in addresses:
            self._encode(address)
            _describe(address)

    def note(self, changes: Iterable[Change], added: Iterable[Change] = ()) -> None:
        """Update the file. The caller notes additions before it performs them, and removals afterwards.

        `added`: the additions that were noted for these removals. The edited version of a resource can have its entry.
        """
        # `pyvrrp check` reads these files, and needs none of the classes of a worker.
        from pyvrrp.core.vrrp.messages import AddAddresses, AddRouting
        from pyvrrp.core.vrrp.resources import resources_of

        kept = {resource: self._entries.get(resource) for change in added for resource in resources_of(change)}
        kept_entries = set(kept.values())
        entries: dict[str, str | None] = {}
        for change in changes:
            if self._inherited:
                tuned = [entry for route in resources_of(change) for entry in self._inherited.pop(_describe(route), ())]
                list(_remove(tuned) if tuned else ())
                entries.update(dict.fromkeys(tuned))
            if isinstance(change, AddAddresses | AddRouting):
                for resource in resources_of(change):
                    if resource not in self.excluded and (entry := self._encode(resource)) is not None:
                        self._entries[resource] = entry
                        entries[entry] = _describe(resource)
            elif self._saved.entries or self._saved.has_others or entries:
                for resource in (resource for resource in resources_of(change) if resource not in kept):
                    former = self._entries.pop(resource, None) or self._encode(resource)
                    if former is not None and former not in kept_entries:
                        entries[former] = None
        if self._saved.has_others:
            self._removed.update(entry for entry, text in entries.items() if text is None)
        self._update(entries)

    def note_tuned(self, removals: Mapping[Message, str]) -> None:
        """Save how to remove the routes that scripts have tuned. The next worker could not recognize them as ours."""
        if (tuned := {_entry(message): text for message, text in removals.items()}) != self._tuned:
            self._update(dict.fromkeys(self._tuned) | tuned)
            self._tuned = tuned

    def remove_leftovers(self, wanted: Iterable[Resource], *, is_first: bool = True) -> bool:
        """Remove what workers have left that have ended, except for what is wanted.

        Returns whether there is a worker that still runs: this one may replace it. Then another call must follow, with
        `is_first` False: this worker has added or removed meanwhile what is wanted.
        """
        try:
            found = self._saved.adopt()
        except KernelError as error:
            self._report(error)
            return False
        found |= {entry: text for text, entries in self._inherited.items() for entry in entries}  # a reload or a stop
        needed = set(map(self._encode, wanted)) if found else set()
        own = {*self._entries.values(), *self._tuned}
        # A tuned version has the same description as the entry of its configured route.
        untouched = {text for entry, text in found.items() if is_first and entry in needed and entry not in own}
        self._inherited = {}
        for entry, text in found.items():
            if text in untouched and entry not in needed and entry not in own and _is_route(entry):
                self._inherited.setdefault(text, []).append(entry)
                own.add(entry)
        # A reload removes the own entries in a safe order. A second request could match the edited version.
        handled = needed | own | self._removed
        gone = [entry for entry in reversed(found) if entry not in handled]
        for entry in _remove(gone) if gone else ():
            self._log(Level.NOTICE, f"removed {found[entry]}: the last daemon had left it there")
        if not self._saved.has_others:
            self._removed.clear()
        self._update(
            dict.fromkeys(entry for entry in found if entry not in own and (entry not in needed or not is_first))
        )
        return self._saved.has_others

    def _encode(self, resource: Resource) -> str | None:
        assert self._removal is not None
        try:
            return _entry(self._removal(resource))
        except KernelError:
            return None

    def _update(self, entries: dict[str, str | None]) -> None:
        try:
            self._saved.update(entries)
        except KernelError as error:
            self._report(error)

    def _report(self, error: KernelError) -> None:
        """Log the first error. This worker does not need the file."""
        if not self._has_failed:
            self._has_failed = True
            self._log(Level.ERROR, str(error))


def _remove(entries: list[str]) -> Iterator[str]:
    """Yield the entries that were in the kernel. Routes go before the addresses that they need."""
    others = {entry: _message(entry) for entry in entries}
    if routes := {entry: others.pop(entry) for entry in entries if _is_route(entry)}:
        from pyvrrp.kernel.routes.routing import LinuxRouting

        with closing(LinuxRouting()) as routing:
            yield from compress(routes, routing.remove_saved(list(routes.values())))
    with closing(Netlink(NETLINK_ROUTE)) as netlink:
        missing = dict(netlink.transact(list(others.values()), "remove leftovers"))
    yield from (entry for position, entry in enumerate(others) if position not in missing)


def _is_route(entry: str) -> bool:
    from pyvrrp.kernel.routes.route_messages import RTM_DELROUTE  # most starts find nothing

    return _message(entry)[0] == RTM_DELROUTE


def _entry(message: Message) -> str:
    kind, _, body = message
    return f"{kind} {body.hex()}"


def _message(entry: str) -> Message:
    kind, _, body = entry.partition(" ")
    return int(kind), 0, bytes.fromhex(body)


@lru_cache(maxsize=4096)
def _describe(resource: Resource) -> str:
    return f"{resource.interface}{_FROM}{resource.dev}" if isinstance(resource, VirtualAddress) else resource.text


def read_description(text: str) -> tuple[str, Address] | None:
    """The device and the address in the description of an entry. None for routes and rules."""
    address, _, dev = text.partition(_FROM)
    try:
        return dev, ip_interface(address).ip
    except ValueError:
        return None
