"""Accounts for the connections of the old master: each one is open, has ended, or is lost."""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping
from dataclasses import field
from typing import Final, TypeAlias

from pyvrrp.core.drain.ports import Flow
from pyvrrp.data_classes import frozen
from pyvrrp.net import Address
from pyvrrp.time_units import SECOND, Micros

Port: TypeAlias = tuple[Address, int]
_TOGETHER: Final[Micros] = SECOND
"""If all connections of a port close this soon after its listener, the program has not waited for its clients."""
_MAX_CAUSES: Final = 2
"""A message names this many."""


@frozen(kw_only=True)
class Forwarding:
    """What the path test has shown."""

    peer: str
    peer_addresses: frozenset[str]
    segments: Mapping[int, bool]
    """Whether forwarded packets arrive, by index in the offer. It lacks segments in which the peer does not forward."""


@frozen(kw_only=True)
class Count:
    """The open connections at one moment."""

    kept: Mapping[Port, int] = field(default_factory=dict)
    lost: Mapping[Flow, str] = field(default_factory=dict)
    """The cause for each one that cannot be kept."""
    listeners: Mapping[Port, frozenset[int]] = field(default_factory=dict)
    """The inodes of the listening sockets for the ports in `kept`."""
    all_listeners: frozenset[int] = frozenset()
    has_nat: bool = False
    """Whether some are known only from conntrack."""


class Account:
    def __init__(self, stopper: str = "") -> None:
        """`stopper`: the keyword that may stop a program at the handover, such as notify_backup."""
        self._last = Count()
        self.lost_flows: dict[Flow, str] = {}
        self.has_nat = False
        self._stopper = stopper
        self._total = 0
        self._closing: dict[Port, tuple[Micros, int]] = {}
        """When a listener was first missing, and how many connections its port had before."""
        self._closed = Counter[str]()
        """The connections that were closed together with their listener, by description."""

    @property
    def open(self) -> int:
        return sum(self._last.kept.values())

    @property
    def lost(self) -> int:
        return len(self.lost_flows) + (self._closed.total() if self._stopper else 0)

    @property
    def ended(self) -> int:
        return self._total - self.open - self.lost

    @property
    def causes(self) -> str:
        """Why connections are lost; empty if none is."""
        found = Counter(self.lost_flows.values())
        if self._stopper:
            found.update({f"{text} after {self._stopper} ran": number for text, number in self._closed.items()})
        if len(found) == 1:
            return next(iter(found))
        named = [f"{number:,} because {cause}" for cause, number in found.most_common(_MAX_CAUSES)]
        return "; ".join(named) + ("; and others" if len(found) > _MAX_CAUSES else "")

    @property
    def warnings(self) -> list[str]:
        """Without a script, a quick soft stop by the operator is the likely cause. So nothing counts as lost."""
        return [] if self._stopper else list(self._closed)[:_MAX_CAUSES]

    def add(self, at: Micros, count: Count, *, has_moved: bool) -> None:
        """Before the VIPs have moved, each count starts the account again."""
        self._watch_listeners(at, count)
        self._last = count
        self.has_nat |= count.has_nat
        if not has_moved:
            self._total, self.lost_flows = 0, {}
        self.lost_flows = {**count.lost, **self.lost_flows}
        self._total = max(self._total, self.open + self.lost)

    def _watch_listeners(self, at: Micros, count: Count) -> None:
        for port, inodes in self._last.listeners.items():
            if inodes.isdisjoint(count.all_listeners):
                self._closing[port] = at, self._last.kept[port]
        self._closing = {port: found for port, found in self._closing.items() if at - found[0] <= _TOGETHER}
        for vip, number in self._closing.keys() - count.kept.keys():
            text = f"the program on port {number} of {vip} closed its listener and all its connections"
            self._closed[text] += self._closing.pop((vip, number))[1]
