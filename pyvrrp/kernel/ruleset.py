"""Finds out which devices the rules of the firewall name (nftables, and iptables that uses it)."""

from __future__ import annotations

from collections.abc import Collection, Iterator
from contextlib import suppress
from struct import Struct
from typing import Final

from pyvrrp.errors import KernelError
from pyvrrp.kernel.netlink import Netlink, attribute, attributes

_NETLINK_NETFILTER: Final = 12
_GETRULE, _GETSET, _GETSETELEM, _GETGEN = 0xA07, 0xA0A, 0xA0D, 0xA10
_HEADER: Final = Struct("=BBH")
"""Family, version, and a number that rules do not use."""
_TABLE, _SET, _KEY_TYPE = 1, 2, 4
_DEVICE_NAME, _BITS = 41, 6
"""The number that `nft` writes for device names, and the length of each in the type of a set."""


class Ruleset:
    """The rules of the network namespace in which it is created."""

    def __init__(self) -> None:
        self._netlink = Netlink(_NETLINK_NETFILTER)
        self._generation: list[bytes] | None = None

    def close(self) -> None:
        self._netlink.close()

    def has_changed(self) -> bool:
        """Whether rules may have changed since the last call."""
        before, self._generation = self._generation, []
        with suppress(KernelError):  # the kernel has no nftables
            body = self._netlink.get(_GETGEN, 0, _HEADER.pack(0, 0, 0), "ask for changes of the firewall")
            self._generation = [attributes(message, _HEADER.size).get(1, b"") for message in body]
        return self._generation != before

    def named(self, devices: Collection[str]) -> set[str]:
        """Those of these devices that rules name, also by a set. None of them if the rules cannot be read."""
        found = set[str]()
        with suppress(KernelError):
            for body in self._bodies():
                found |= {name for name in devices if name.encode() + b"\0" in body}
        return found

    def _bodies(self) -> Iterator[bytes]:
        """The rules, and the elements of the sets that have device names, in the kernel's format."""
        yield from self._netlink.dump(_GETRULE, 0, _HEADER.pack(0, 0, 0), "read the rules of the firewall")
        for body in self._netlink.dump(_GETSET, 0, _HEADER.pack(0, 0, 0), "read the sets of the firewall"):
            parts = attributes(body, _HEADER.size)
            kinds = int.from_bytes(parts.get(_KEY_TYPE, b""), "big")
            while kinds and kinds & ((1 << _BITS) - 1) != _DEVICE_NAME:
                kinds >>= _BITS
            if kinds:
                name = b"".join(attribute(part, parts[part]) for part in (_TABLE, _SET))
                yield from self._netlink.dump(_GETSETELEM, 0, body[: _HEADER.size] + name, "read a set of the firewall")
