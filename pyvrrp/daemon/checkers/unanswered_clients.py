"""Notices virtual servers whose clients get no answer, although the health checks succeed.

Packets come in and none go out if the kernel does not forward, or if the real servers answer through another gateway.
IPVS counts both directions only with NAT. Over TCP, each client gets an answer within a moment. With DR and TUN, IPVS
sees only whether clients have confirmed an answer. A firewall mark can also carry UDP that needs no answer, such as
syslog, so only TCP clients that wait count there.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass, replace
from typing import Final

from pyvrrp.core.lvs.ipvs_table import DestinationState, Dump
from pyvrrp.kernel.ipvs_clients import HALF_OPEN, latest_states, waiting_for
from pyvrrp.model.endpoint import Endpoint
from pyvrrp.model.lvs import Protocol, ServiceKey
from pyvrrp.units import MINUTE, SECOND, Instant, Micros

_PACKETS: Final = 4
"""Number of packets without an answer. The last ones of a connection may have none."""
CONNECTIONS: Final = 3
"""Number of connections that nobody has answered. A single one may be a moment old."""
_MOST: Final = 10_000
_ANSWER_TIMEOUT: Final[Micros] = 3 * SECOND
_MAX_AGE: Final[Micros] = 2 * MINUTE
"""The result expires if no further clients come."""


@dataclass(slots=True)
class _Counters:
    sent: int
    """Packets to clients."""
    received: int
    """Packets from clients when the last answer was seen."""
    answered: Instant
    """When that was."""
    latest: int
    """Packets from clients so far."""
    at: Instant
    """When the last one was seen."""


class UnansweredClients:
    """Detects unanswered clients from the IPVS counters."""

    def __init__(
        self,
        is_counted: Callable[[ServiceKey], bool],
        read_states: Callable[[Endpoint], list[str]] = latest_states,
    ) -> None:
        """`is_counted`: whether all real servers of a service use NAT."""
        self._read_states = read_states
        self._is_counted = is_counted
        self._seen: dict[ServiceKey, _Counters] = {}
        self.missing: dict[ServiceKey, Instant] = {}
        """The services without answers, and since when. `judge` must still confirm a firewall mark with NAT."""

    def observe(self, key: ServiceKey, received: int, sent: int, at: Instant) -> None:
        """Compare the numbers of packets of a service with earlier ones."""
        if key.protocol not in (Protocol.TCP, None):
            return
        seen = self._seen.get(key)
        if (
            seen is None
            or sent != seen.sent
            or received < seen.latest
            or (received == seen.latest and at - seen.at > _MAX_AGE)
        ):
            self._seen[key] = _Counters(sent, received, at, received, at)
            self.missing.pop(key, None)
            return
        if received > seen.latest:
            seen.latest, seen.at = received, at
        if received - seen.received >= _PACKETS and at - seen.answered >= _ANSWER_TIMEOUT and self._is_counted(key):
            self.missing.setdefault(key, seen.answered)

    def judge(self, dump: Dump, at: Instant) -> Dump:
        """The same services, with what is known of their answers."""
        connections = sum(
            destination.active_connections + destination.inactive_connections
            for _, destinations in dump.values()
            for destination in destinations.values()
        )
        marked = {}
        for key, (state, destinations) in dump.items():
            self.observe(key, state.traffic.in_packets, state.traffic.out_packets, at)
            if key.protocol in (Protocol.TCP, None) and not self._is_counted(key):
                # With many connections, the table takes long to read.
                if destinations and connections <= _MOST and self._is_unanswered(key, destinations):
                    self.missing.setdefault(key, at)
                else:
                    self.missing.pop(key, None)
            elif key.fwmark and key in self.missing and not waiting_for(destinations, _MOST):
                continue
            if key in self.missing:
                marked[key] = replace(state, unanswered=self.missing[key]), destinations
        return {**dump, **marked} if marked else dump

    def _is_unanswered(self, key: ServiceKey, destinations: Mapping[Endpoint, DestinationState]) -> bool:
        """Whether clients connect, but none gets an answer through DR or TUN."""
        if key.endpoint is None:
            inactive = sum(destination.inactive_connections for destination in destinations.values())
            return inactive >= CONNECTIONS and waiting_for(destinations, _MOST) >= CONNECTIONS
        states = self._read_states(key.endpoint)
        return len(states) >= CONNECTIONS and set(states) == {HALF_OPEN}
