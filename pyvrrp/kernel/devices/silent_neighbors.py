"""Judges a server by ARP or neighbor discovery while a full table stops its checks. Conntrack sees neither protocol."""

from __future__ import annotations

from collections import deque
from functools import partial
from typing import Final

from pyvrrp.errors import KernelError
from pyvrrp.kernel import network_lock
from pyvrrp.kernel.devices.neighbor import SignsOfLife
from pyvrrp.kernel.netfilter.tables import read_neighbors
from pyvrrp.kernel.routes.route_lookups import Packet, next_neighbors
from pyvrrp.kernel.timer import monotonic
from pyvrrp.net import Address
from pyvrrp.time_units import SECOND, Micros

_ASK_AFTER: Final[Micros] = 2 * SECOND
_QUESTIONS_PER_SECOND: Final = 5
"""Switches with ARP inspection can close a port that sends more than 15 requests a second."""
_asked_at: Final = deque[Micros](_QUESTIONS_PER_SECOND * [-SECOND], maxlen=_QUESTIONS_PER_SECOND)


def is_silent(server: Address, *, source: Address | None = None, device: int = 0, mark: int = 0) -> bool:
    """Whether the kernel has asked in vain for this server, or for the router that leads to it.

    It also lets the kernel ask again, for the next call. False if that proves nothing, as with a static entry, or
    while the kernel's network lock is busy.
    """
    return network_lock.ask(partial(_is_silent, server, source, device, mark), otherwise=False)


def _is_silent(server: Address, source: Address | None, device: int, mark: int) -> bool:
    try:
        if (hop := next_neighbors([Packet(server, source, mark=mark, output_device=device)])[0]) is None:
            return False
        device, address = hop
        if address.version == 6 and (table := read_neighbors(6)) is not None and table.is_full:
            return False  # a solicitation needs a second entry, for its multicast group
        signs = SignsOfLife([address.packed], device=device, mark=mark)
        if signs.read_ages().get(address.packed, 0) >= _ASK_AFTER and monotonic() - _asked_at[0] >= SECOND:
            _asked_at.append(monotonic())
            signs.ask([address.packed])
    except KernelError:
        return False
    return signs.is_overdue(address.packed)
