"""Probes whether a neighbor on an interface is reachable, with the kernel's neighbor table (ARP)."""

from __future__ import annotations

from contextlib import suppress
from ipaddress import IPv4Address
from struct import Struct
from typing import Final

from pyvrrp.errors import KernelError, KernelFault
from pyvrrp.kernel.netlink import NETLINK_ROUTE, NLM_F_CREATE, NLM_F_REPLACE, Netlink, attribute, attributes
from pyvrrp.net import AF_INET

_RTM_NEWNEIGH, _RTM_GETNEIGH = 28, 30
_MESSAGE: Final = Struct("=BxxxiHBB")
"""Family, index of the device, state, flags, type."""
_DESTINATION: Final = 1
_PROBE: Final = 0x10
"""State: probe the machine now. Packets to it do not wait for the answer."""
_KNOWN: Final = 0xDE
"""Bits of the states in which the MAC address is known."""
_USE: Final = 1
"""Flag: look for the machine, as if there were a packet for it."""
_CALLS_PER_PROBE: Final = 10
"""Number of calls between probes."""
_MAX_MISSES: Final = 5
"""Number of calls without an answer after which the machine is silent."""


class Neighbor:
    """A monitored neighbor. `is_silent` must be called once a second."""

    def __init__(self, address: IPv4Address, device: str) -> None:
        self.address, self.device = address, device
        self._netlink = Netlink(NETLINK_ROUTE)
        self._calls = self._misses = 0

    def close(self) -> None:
        self._netlink.close()

    def is_silent(self) -> bool:
        """Whether it has not answered for some seconds."""
        index, address = self._netlink.device_index(self.device), attribute(_DESTINATION, self.address.packed)
        state = 0
        with suppress(KernelError):  # nobody has looked for it yet
            state = self._state(index, address)
        self._calls += 1
        self._misses = 0 if state & _KNOWN else self._misses + 1
        if not state & _KNOWN or self._calls % _CALLS_PER_PROBE == 0:
            wanted = (_PROBE, 0) if state & _KNOWN else (0, _USE)
            body = _MESSAGE.pack(AF_INET, index, *wanted, 0) + address
            self._netlink.transact([(_RTM_NEWNEIGH, NLM_F_CREATE | NLM_F_REPLACE, body)], f"probe {self.address}")
        return self._misses >= _MAX_MISSES

    def _state(self, index: int, address: bytes) -> int:
        """Return the state of its entry in the table. Without an entry, it returns 0 or raises KernelError."""
        operation = f"look for {self.address}"
        try:
            found = self._netlink.get(_RTM_GETNEIGH, 0, _MESSAGE.pack(AF_INET, index, 0, 0, 0) + address, operation)
        except KernelError as error:
            if error.fault is not KernelFault.UNSUPPORTED:
                raise
            # Kernels before 5.0 only list the whole table.
            found = self._netlink.dump(_RTM_GETNEIGH, 0, _MESSAGE.pack(AF_INET, 0, 0, 0, 0), operation)
        for body in found:
            _, device, state, _, _ = _MESSAGE.unpack_from(body)
            if device == index and attributes(body, _MESSAGE.size).get(_DESTINATION) == self.address.packed:
                return int(state)
        return 0
