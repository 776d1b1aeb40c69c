"""Notices virtual servers whose clients get no answer, although the health checks succeed.

Packets come in and none go out if the kernel does not forward, or if the real servers answer through another gateway.
IPVS counts both directions only with NAT. Over TCP, each client gets an answer within a moment. With DR and TUN, IPVS
sees only whether clients have confirmed an answer. A firewall mark can also carry UDP that needs no answer, such as
syslog, so only TCP clients that wait count there.

A port scan leaves such handshakes too. So a few clients raise the alarm only if a probe does not show that the servers
answer. The probe cannot show that they have a route back, so many clients raise it anyway.

The counters decide whether a status needs the connection table. If that is too large, DR and TUN are not judged.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import replace
from typing import Final, TypeAlias

from pyvrrp.core.lvs.ipvs_table import DestinationState, Dump, ServiceState
from pyvrrp.data_classes import mutable
from pyvrrp.kernel.lvs.ipvs_clients import ClientTable, Handshake
from pyvrrp.kernel.process.throttle import CpuTimer, Throttle
from pyvrrp.kernel.timer import monotonic
from pyvrrp.model.endpoint import Endpoint
from pyvrrp.model.lvs import Protocol, ServiceKey
from pyvrrp.time_units import MINUTE, SECOND, Instant, Micros
from pyvrrp.workers.checkers.server_probes import Probe, Probed
from pyvrrp.workers.checkers.silent_servers import SilentServers

_PACKETS: Final = 4
"""Number of packets without an answer. The last ones of a connection may have none."""
CONNECTIONS: Final = 3
"""Number of connections that nobody has answered. A single one may be a moment old."""
_MANY_CLIENTS: Final = 10
"""Number of different addresses that wait, from which no probe is needed."""
_MAX_ROWS: Final = 10_000
_MAX_SECONDS: Final = 0.5
"""The limits for the connection table. Health checks continue between its pages."""
_LISTING: Final = Throttle(factor=10, maximum=5.0)
"""During the pause, each status uses the last listing."""
_ANSWER_TIMEOUT: Final[Micros] = 3 * SECOND
_MAX_AGE: Final[Micros] = 2 * MINUTE
"""The result expires if no further clients come."""

Judge: TypeAlias = Callable[[Dump, Instant], Iterator[Dump]]
"""Yields an empty dump after each page of the connection table, and then the judged services."""


@mutable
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

    def __init__(self, is_counted: Callable[[ServiceKey], bool], probe: Probe = lambda *_: Probed()) -> None:
        """`is_counted`: whether all real servers of a service use NAT."""
        self._is_counted, self._probe = is_counted, probe
        self._seen: dict[ServiceKey, _Counters] = {}
        self._table, self._table_expires = ClientTable(), 0
        self._silent_servers = SilentServers()
        self.missing: dict[ServiceKey, Instant] = {}
        """The services without answers, and since when. A status must still confirm DR, TUN and firewall marks."""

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

    def for_status(self) -> Judge:
        """Return the function that judges all services of one status. It reads the connection table at most once."""
        table: ClientTable | None = None

        def judge(dump: Dump, at: Instant) -> Iterator[Dump]:
            nonlocal table
            for key, (state, _) in dump.items():
                self.observe(key, state.traffic.in_packets, state.traffic.out_packets, at)
            if table is None and any(self._needs_table(key, servers) for key, (_, servers) in dump.items()):
                yield from ({} for _ in self._refresh_table())
                table = self._table
            yield self._mark(self._mark_silent_servers(dump, at), at, table or ClientTable())

        return judge

    def _refresh_table(self) -> Iterator[None]:
        if monotonic() >= self._table_expires:
            table, timer = ClientTable(), CpuTimer()
            yield from table.load(_MAX_ROWS, _MAX_SECONDS)
            self._table, self._table_expires = table, monotonic() + round(SECOND * _LISTING.pause(timer.seconds()))

    def _mark_silent_servers(self, dump: Dump, at: Instant) -> Dump:
        marked = dict(dump)
        for key, (state, destinations) in dump.items():
            if silent := self._silent_servers.find(key, destinations, at):
                marked[key] = replace(state, silent_servers=silent), destinations
        return marked

    def _mark(self, dump: Dump, at: Instant, table: ClientTable) -> Dump:
        marked = {}
        for key, (state, destinations) in dump.items():
            if self._is_direct(key):
                if len(waiting := self._waiting(key, destinations, table)) >= CONNECTIONS:
                    since = self.missing.setdefault(key, at)
                    marked[key] = self._confirm(state, destinations, waiting, since, at), destinations
                else:
                    self.missing.pop(key, None)
            # The counters show that no client is served, so a part of the table is enough here.
            elif key in self.missing and (not key.fwmark or table.waiting_for(destinations)):
                marked[key] = replace(state, unanswered=self.missing[key]), destinations
        return {**dump, **marked} if marked else dump

    def _confirm(
        self,
        state: ServiceState,
        destinations: Mapping[Endpoint, DestinationState],
        waiting: Sequence[Handshake],
        since: Instant,
        at: Instant,
    ) -> ServiceState:
        """Decide whether the unfinished handshakes of a service with DR or TUN show an outage."""
        if len({handshake.client for handshake in waiting}) >= _MANY_CLIENTS:
            return replace(state, unanswered=since)
        suspects = {handshake.real for handshake in waiting}
        servers = [server.destination for server in destinations.values()]
        servers.sort(key=lambda server: server.endpoint.address not in suspects)
        probed = self._probe(Protocol.TCP, waiting[0].virtual, servers, at)
        if probed.failing or not (probed.answering or probed.is_running):
            return replace(state, unanswered=since, is_probing=probed.is_running)
        return replace(state, half_open_since=since, is_probing=probed.is_running)

    def _is_direct(self, key: ServiceKey) -> bool:
        """Whether the service has TCP clients whose answers bypass IPVS."""
        return key.protocol in (Protocol.TCP, None) and not self._is_counted(key)

    def _needs_table(self, key: ServiceKey, destinations: Mapping[Endpoint, DestinationState]) -> bool:
        """The counters do not show which connections are half-open: IPVS counts those as active."""
        if not self._is_direct(key):
            return bool(key.fwmark) and key in self.missing
        entries = sum(server.active_connections + server.inactive_connections for server in destinations.values())
        return CONNECTIONS <= entries <= _MAX_ROWS

    def _waiting(
        self, key: ServiceKey, destinations: Mapping[Endpoint, DestinationState], table: ClientTable
    ) -> list[Handshake]:
        """Return the clients that get no answer through DR or TUN. The result is empty if that cannot be judged."""
        if not table.is_complete or not self._needs_table(key, destinations):
            return []
        return table.waiting_for(destinations) if key.endpoint is None else table.waiting_at(key.endpoint)
