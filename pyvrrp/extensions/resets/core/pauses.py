"""Notices that another director was master for a while, although this one still had its sockets.

That happens when a virtual machine pauses. The other director has then reset clients, and the sockets here do not know
it. No clocks are compared, because that of a paused machine may stand still.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Container, Iterator, Mapping
from dataclasses import field
from typing import Final, NamedTuple

from pyvrrp.data_classes import mutable
from pyvrrp.extensions.resets.core.connection_list import ConnectionList
from pyvrrp.extensions.resets.core.messages import decode_parts
from pyvrrp.extensions.resets.core.others import MAX_DIRECTORS, Director
from pyvrrp.time_units import MILLISECOND, Micros
from pyvrrp.wire.connections import FourTuple

_REPORT_INTERVAL: Final[Micros] = 500 * MILLISECOND
"""Reports that arrive closer together count as one."""


class _Contact(NamedTuple):
    """What both directors had when a report arrived."""

    heard_at: Micros
    held: frozenset[bytes]
    sockets: ConnectionList
    their_list: tuple[str, ...]


@mutable
class _History:
    contacts: deque[_Contact] = field(default_factory=lambda: deque(maxlen=2))
    """The last reports before a pause can arrive after it. So only the older contact is certainly from before."""
    released: frozenset[tuple[bytes, Micros]] = frozenset()
    interrupted: dict[bytes, _Contact] = field(default_factory=dict)
    """The VIPs that the other director has had since a contact."""


class Pause(NamedTuple):
    vips: frozenset[bytes]
    """Each connection to them may have been reset."""
    replaced: set[tuple[int, FourTuple]]
    """The sockets from before, with their ranks, whose clients have connected to the other director from the same port.
    Such a client would not answer a probe with a reset."""


class Pauses:
    def __init__(self) -> None:
        self._histories: dict[str, _History] = {}

    def follow(self, held: frozenset[bytes], sockets: ConnectionList, directors: Mapping[str, Director]) -> None:
        """Take the last reports of the other directors. This one is the master of the VIPs in `held`."""
        for peer, director in directors.items():
            history = self._histories[peer] = self._histories.pop(peer, _History())
            contacts, report = history.contacts, director.report
            for vip, _ in report.released - history.released:
                if contacts and vip in contacts[0].held:
                    history.interrupted.setdefault(vip, contacts[0])
            history.released = report.released
            is_new = not contacts or director.heard_at - contacts[-1].heard_at >= _REPORT_INTERVAL
            if is_new and held.isdisjoint(report.held):
                contacts.append(_Contact(director.heard_at, held, sockets, tuple(director.parts.values())))
        while len(self._histories) > MAX_DIRECTORS:
            del self._histories[next(iter(self._histories))]

    def take(self, settled: Container[bytes], directors: Mapping[str, Director]) -> Iterator[Pause]:
        """Yield each pause once, when this director is the only master again."""
        for peer, director in directors.items():
            interrupted = self._histories[peer].interrupted
            ended = {vip: interrupted.pop(vip) for vip in list(interrupted) if vip in settled}
            for contact in {contact.heard_at: contact for contact in ended.values()}.values():
                vips = frozenset(vip for vip in ended if ended[vip] is contact)
                accepted = set(decode_parts(director.parts.values(), vips))
                accepted.difference_update(decode_parts(contact.their_list, vips))
                yield Pause(vips, {(rank, flow) for rank, flow in contact.sockets.ranked() if flow in accepted})
