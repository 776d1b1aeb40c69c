"""Decides when a backup may write a persistence template into its kernel. This module does no I/O.

IPVS never changes the real server of a template: a record with another server only renews the old template. So the old
one must expire first, and its replacement waits for that.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import Final

from pyvrrp.wire import ipvs_connections as ipvs

_EXPIRY_SECONDS: Final = 1.5
"""An ended template stays for a second, and the kernel can be late."""


class Templates:
    """The methods take any IPVS records, and return those that the kernel must get now."""

    def __init__(self, copies: Iterable[bytes]) -> None:
        self.wanted = {ipvs.flow(record): record for record in filter(ipvs.is_template, copies)}
        self._gone_at: dict[bytes, float] = {}
        """When the kernel has removed each ended template, by flow."""

    @property
    def is_waiting(self) -> bool:
        return not self.wanted.keys().isdisjoint(self._gone_at)

    def add(self, records: list[bytes], now: float) -> list[bytes]:
        new = {ipvs.flow(record): record for record in filter(ipvs.is_template, records)}
        former = [self.wanted[flow] for flow in new if flow in self.wanted]
        self.wanted |= new
        return self.correct(former, now) + (self.renew(records) if new else records)

    def renew(self, records: Iterable[bytes]) -> list[bytes]:
        return [
            record
            for record in records
            if not ipvs.is_template(record)
            or (self.wanted.get(flow := ipvs.flow(record)) == record and flow not in self._gone_at)
        ]

    def end(self, records: Iterable[bytes], now: float) -> list[bytes]:
        ends = []
        for record in records:
            if ipvs.is_template(record):
                if self.wanted.get(flow := ipvs.flow(record)) != record:  # its end would hit its replacement
                    continue
                del self.wanted[flow]
                self._gone_at[flow] = now + _EXPIRY_SECONDS
            ends.append(ipvs.ended(record))
        return ends

    def correct(self, present: Iterable[bytes], now: float, complete: Callable[[bytes], bytes] = bytes) -> list[bytes]:
        """End those templates of the kernel that have another server on the master.

        `complete` gives a template of the master the form of those in `present`.
        """
        wrong = []
        for old in present:
            wanted = self.wanted.get(ipvs.flow(old))
            if wanted is not None and not ipvs.has_same_server(old, complete(wanted)):
                wrong.append(old)
        self._gone_at |= dict.fromkeys(map(ipvs.flow, wrong), now + _EXPIRY_SECONDS)
        return list(map(ipvs.ended, wrong))

    def take_replacements(self, now: float) -> list[bytes]:
        due = [self.wanted[flow] for flow, at in self._gone_at.items() if at <= now and flow in self.wanted]
        self._gone_at = {flow: at for flow, at in self._gone_at.items() if at > now}
        return due
