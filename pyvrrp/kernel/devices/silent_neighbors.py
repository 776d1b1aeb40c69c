"""Finds out by ARP or neighbor discovery whether real servers live, where a check cannot tell.

A full table can stop the checks, and an overloaded server fails them. But conntrack sees neither protocol, and the
kernel of such a server still answers.
"""

from __future__ import annotations

from collections.abc import Collection, Container
from functools import partial
from typing import Final

from pyvrrp.errors import KernelError
from pyvrrp.kernel import network_lock
from pyvrrp.kernel.devices.neighbor import ask_for, read_signs
from pyvrrp.kernel.devices.question_rate import RATE
from pyvrrp.kernel.netfilter.tables import read_neighbors
from pyvrrp.kernel.routes.route_lookups import Packet, next_neighbors
from pyvrrp.kernel.timer import monotonic
from pyvrrp.net import Address
from pyvrrp.time_units import MILLISECOND, SECOND, Micros

_ASK_AFTER: Final[Micros] = 3 * SECOND
"""Each TCP check that gets an answer is a sign of life too. So frequent checks need no ARP requests."""
_ANSWER_TIME: Final[Micros] = 500 * MILLISECOND
_KERNEL_REQUESTS: Final = 3
"""How often the kernel asks for a neighbor that does not answer."""


class SignsOfLife:
    """It reads the entries of some neighbors once. Addresses are packed. All methods raise KernelError."""

    def __init__(self, addresses: Collection[bytes], *, device: int = 0, mark: int = 0) -> None:
        """`device` and `mark` select the route."""
        self._signs = read_signs(addresses, device=device, mark=mark)

    @property
    def ages(self) -> dict[bytes, float]:
        """The microseconds since each sign of life; infinity if the kernel does not know the MAC address.

        It lacks this machine, those behind a router, static entries, and those that are missing in the table.
        """
        return {address: sign.confirmed for address, sign in self._signs.items() if not sign.is_missing}

    def is_overdue(self, address: bytes) -> bool:
        """Whether the kernel has given up, or lacks the MAC address and has waited for it for a while."""
        sign = self._signs.get(address)
        return sign is not None and (sign.has_failed or (sign.is_unresolved and sign.changed >= _ANSWER_TIME))

    def ask(self, *, first: Container[bytes] = (), without: Container[bytes] = ()) -> set[bytes]:
        """Let the kernel ask for those without a recent sign of life, as far as `question_rate` allows.

        Returns those of `ages` for which it is asking now. After `first`, the longest wait has the first turn.
        """
        quiet = {
            address: sign
            for address, sign in self._signs.items()
            if sign.confirmed >= _ASK_AFTER and address not in without
        }
        asked = {address for address, sign in quiet.items() if sign.is_being_asked}
        waits = {address: sign.changed if sign.has_failed else sign.confirmed for address, sign in quiet.items()}
        for address in sorted(quiet.keys() - asked, key=lambda address: (address not in first, -waits[address])):
            sign = quiet[address]
            version, requests = 4 if len(address) == 4 else 6, _KERNEL_REQUESTS if sign.has_failed else 1
            if RATE.take_turn(monotonic(), sign.device, version, requests):
                ask_for(address, sign)
                if not sign.is_missing:
                    asked.add(address)
        return asked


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
        signs.ask()
    except KernelError:
        return False
    return signs.is_overdue(address.packed)
