"""Notices real servers behind NAT that get TCP connections and send nothing back.

A server without its default route still passes its health checks, because the director is in its own network. The other
servers answer, so the counters of the whole service show nothing. Each status compares the counters of each server.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from pyvrrp.core.lvs.ipvs_table import DestinationState
from pyvrrp.data_classes import mutable
from pyvrrp.model.endpoint import Endpoint
from pyvrrp.model.lvs import Protocol, ServiceKey
from pyvrrp.model.real_server import Forwarding
from pyvrrp.time_units import SECOND, Instant, Micros

_CONNECTIONS: Final = 3
"""Number of new connections without an answer that make a server suspect."""
_ANSWER_TIMEOUT: Final[Micros] = 3 * SECOND


@mutable
class _LastAnswer:
    """The counters of a server when it was last seen to answer."""

    connections: int = 0
    out_packets: int = 0
    suspect_since: Instant | None = None


class SilentServers:
    """A server stays silent until it answers, or gets no new connections because its weight is 0."""

    def __init__(self) -> None:
        self._answers: dict[ServiceKey, dict[Endpoint, _LastAnswer]] = {}

    def find(self, key: ServiceKey, servers: Mapping[Endpoint, DestinationState], at: Instant) -> tuple[Endpoint, ...]:
        """Compare the counters with those of the last call, and return the silent servers of this service."""
        if key.protocol is not Protocol.TCP:  # UDP may need no answer, and a firewall mark can carry UDP
            return ()
        earlier = self._answers.pop(key, {})
        answers = {}
        silent = []
        for endpoint, server in servers.items():
            if not server.in_packets or server.destination.forwarding is not Forwarding.NAT:
                continue
            last = earlier.get(endpoint) or _LastAnswer()
            has_answered = server.out_packets != last.out_packets
            was_reset = server.connections < last.connections
            if has_answered or was_reset or not server.destination.weight:
                last = _LastAnswer(server.connections, server.out_packets)
            elif server.connections - last.connections >= _CONNECTIONS:
                if last.suspect_since is None:
                    last.suspect_since = at
                elif at - last.suspect_since >= _ANSWER_TIMEOUT:
                    silent.append(endpoint)
            answers[endpoint] = last
        if answers:
            self._answers[key] = answers
        return tuple(silent)
