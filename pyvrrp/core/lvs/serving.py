"""Says which real servers of a pool take new connections, from their settings and the results of their checks."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from enum import StrEnum
from typing import Final

from pyvrrp.model.lvs import VirtualServer

UNPROVEN: Final = "?"
"""In the worker's report on health, this is before each server that is up without having passed all its checks."""
UNCHECKED: Final = "+"
"""The same for each server that is down only because it has not passed its first checks yet."""
DOUBTED: Final = "!"
"""The same for each server that is up, although its port accepts no connections (`withholding`)."""
UNMARKED: Final = ""
"""A remark that is only the name of a server says that its weight is 0."""


class ServerState(StrEnum):
    USABLE = "usable"
    DOWN = "down"
    DRAINED = "drained"
    DOUBTED = "accepting no connections"
    WEIGHTLESS = "with weight 0"


def health_name(virtual: VirtualServer) -> str:
    """The name of a virtual server in a report on health: ``TCP 192.0.2.10:80``."""
    key = virtual.key
    return f"{'FWM' if key.protocol is None else key.protocol.name} {key.endpoint or key}"


def parse_health(addresses: str, results: str) -> dict[str, bool]:
    """Whether each real server is up. The texts are those of `virtual_server_status.health_report`, on any director."""
    return {address: result != "0" for address, result in zip(addresses.split(), results.split(), strict=False)}


def parse_pool_report(report: Sequence[str]) -> tuple[str, dict[str, bool], list[tuple[str, str]]]:
    """A pool's name, `parse_health`, and the mark and the server of each remark, from the worker's report on health."""
    name, addresses, results, *remarks = report
    marks = UNPROVEN, UNCHECKED, DOUBTED
    marked = [(remark[0], remark[1:]) if remark[0] in marks else (UNMARKED, remark) for remark in remarks]
    return name, parse_health(addresses, results), marked


class Members:
    """The real servers of one pool. A drain costs the same in a pool of any size."""

    def __init__(
        self,
        servers: Iterable[str],
        weighted: Iterable[str],
        up: Iterable[str],
        *,
        fail_open: bool,
        doubted: Iterable[str] = (),
    ) -> None:
        """`weighted`: the servers whose weight is above 0. At first, none is drained."""
        self.servers = tuple(servers)
        self._weighted = frozenset(weighted)
        self._up = frozenset(up)
        self._fails_open = fail_open and not self._up  # a drained server that is up prevents it too
        self.drained: set[str] = set()
        self.available = set(self._weighted)
        """The servers that take new connections whenever they are up."""
        self._usable = self.available & self._up
        self._doubted = frozenset(doubted)
        self._trusted = self._usable - self._doubted

    @property
    def serving(self) -> set[str]:
        """The servers that take new connections now; doubted ones only if no other does. Do not change the set."""
        return self.available if self._fails_open else self._trusted or self._usable

    def state_of(self, server: str) -> ServerState:
        if server in self.drained:
            return ServerState.DRAINED
        if server not in self._weighted:
            return ServerState.WEIGHTLESS
        if server in self._doubted:
            return ServerState.DOUBTED
        return ServerState.USABLE if server in self._up else ServerState.DOWN

    def drain(self, server: str) -> None:
        self.drained.add(server)
        self.available.discard(server)
        self._usable.discard(server)
        self._trusted.discard(server)

    def undrain(self, server: str) -> None:
        self.drained.discard(server)
        if server in self._weighted:
            self.available.add(server)
            if server in self._up:
                self._usable.add(server)
                if server not in self._doubted:
                    self._trusted.add(server)
