"""Protects the IPVS entries of the VIPs that a backup holds, as the master of other instances.

This kernel knows the clients of those VIPs better than the master does. So a copy may add an entry
that is missing, but must not end or redirect one.
"""

from __future__ import annotations

from collections.abc import Callable, Container, Iterable
from ipaddress import ip_address

from pyvrrp.wire import ipvs_connections as ipvs


class HeldVips:
    def __init__(self, read_used_marks: Callable[[], set[bytes]]) -> None:
        self._read_used_marks = read_used_marks
        self._vips: set[bytes] = set()
        self.addresses: set[bytes] = set()
        """The VIPs, and the firewall marks that may lead to them, as in `ipvs.virtual_address`."""

    def update(self, vips: Iterable[str]) -> bool:
        """Set the VIPs that this director holds. Returns whether it has released one."""
        former = self._vips
        self._vips = {ip_address(vip).packed for vip in vips}
        self.addresses = set(self._vips)
        return not former <= self._vips

    def covers(self, record: bytes) -> bool:
        """Whether the record belongs to a held VIP."""
        return bool(self.addresses) and ipvs.virtual_address(record) in self.addresses

    def may_add(self, record: bytes, known_keys: Container[bytes]) -> bool:
        """Whether to write a received copy. A repeated one could revive an entry that has ended."""
        return not self.covers(record) or ipvs.key(record) not in known_keys

    def may_renew(self, record: bytes) -> bool:
        """Whether to renew a copy. A mark can also have clients of the master's VIPs."""
        return not self.covers(record) or ipvs.is_mark(record)

    def may_replace(self, template: bytes) -> bool:
        """Whether to replace a template of this kernel if the master has another server for it."""
        if ipvs.is_mark(template):
            # Any mark may be in use here: the counters show its first client two seconds late.
            return not self._vips
        return not self.covers(template)

    def protect(self, records: list[bytes]) -> list[bytes]:
        """Return records that neither end nor redirect a held entry. Raises KernelError."""
        if not self._vips:
            return records
        self._add_used_marks(records)
        safe = []
        for record in records:
            if not self.covers(record):
                safe.append(record)
            elif record != ipvs.ended(record):
                # IPVS ignores an inactive record if its own entry has another server.
                safe.append(ipvs.inactive(record))
        return safe

    def _add_used_marks(self, records: list[bytes]) -> None:
        """Only the firewall knows the VIPs of a mark, so each mark with clients here counts as held."""
        if any(ipvs.is_mark(record) and not self.covers(record) for record in records):
            self.addresses |= self._read_used_marks()
