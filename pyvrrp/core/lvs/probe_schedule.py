"""Decides when to probe which port, and what the answers mean. A probe is one SYN.

The balancer says which ports it wants probed, and learns only when the state of one changes. So it does not record the
probes. A port is probed once for all pools that have it.

Probes leave in rounds, five a second, so that they wake the worker seldom. If a round has no room for all ports, they
take turns. Those with a problem get up to half of each round first.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import field
from itertools import islice
from typing import Final, NamedTuple, TypeAlias

from pyvrrp.core.lvs.messages import PortState, ProbeOnce, ProbeResult, StartProbes, StopProbes
from pyvrrp.data_classes import mutable
from pyvrrp.model.checkers import ConnectOptions
from pyvrrp.model.endpoint import Endpoint
from pyvrrp.model.lvs import ServiceKey
from pyvrrp.model.redispatch import PROBE_INTERVAL, PROBES_PER_SECOND
from pyvrrp.time_units import SECOND, Micros, format_seconds

PER_ROUND: Final = PROBES_PER_SECOND * PROBE_INTERVAL // SECOND
TIMEOUT: Final[Micros] = SECOND // 2
"""A port is silent after this time without an answer. A client repeats its SYN after a second."""
SILENT_PROBES: Final = 3
"""So many probes must be without an answer, too. So neither a lost packet nor a stall of this director counts."""
_LAST_WAIT: Final = TIMEOUT - (SILENT_PROBES - 1) * PROBE_INTERVAL
"""How long the last of them has for its answer."""
SPARING_INTERVAL: Final[Micros] = 3 * PROBE_INTERVAL
"""The time between the probes of a port that may have a limit: it is silent, or has refused all probes so far.

The second is the case without `redispatch`. A firewall counts refused probes too."""
SLOW_INTERVAL: Final[Micros] = 2 * SECOND
"""The same for a port whose failures do not count, or that has ceased to refuse probes, as a limit would."""
SOURCE_PORTS: Final = 4
"""All probes have one source port, and so one entry in conntrack. After a lost one, they try these in turn."""
LOSS_PERIOD: Final[Micros] = 20 * SECOND
LOSSES: Final = 6
"""A port drops some probes if it has lost this number in `LOSS_PERIOD`. One silence counts `SILENT_PROBES` at most."""
_SEQUENCE_STEP: Final = 2**17 + 1
"""The sequence numbers rise, as firewalls expect. One SYN is outside the window of the one before."""

User: TypeAlias = tuple[ServiceKey, Endpoint]
"""A real server of a virtual server."""


class Probe(NamedTuple):
    options: ConnectOptions
    sequence: int
    source_port: int
    """An index below `SOURCE_PORTS`."""


@mutable(eq=False)
class _Port:
    options: ConnectOptions
    users: dict[User, bool] = field(default_factory=dict)
    """The servers that get its results, and whether each is in doubt."""
    askers: dict[User, None] = field(default_factory=dict)
    """Those that want to know whether it answers at all."""
    due: Micros = 0
    state: PortState | None = None
    """As it was last reported; None: the next result is reported in any case."""
    has_accepted: bool = False
    """Until then its failures count only for servers in doubt. Some servers listen only on the VIP."""
    has_refused: bool = False
    """The last answer was a refusal."""
    waiting: list[Probe] = field(default_factory=list)
    """The last probes without an answer."""
    first_sent: Micros = 0
    last_sent: Micros = 0
    """When the first and the last probe since the last answer have left."""
    losses: list[Micros] = field(default_factory=list)
    """The times of probes that were lost before an answer."""
    last_gap: int = 0
    """The number of probes that were lost just before the last answer."""

    @property
    def counts(self) -> bool:
        return self.has_accepted or any(self.users.values())


class ProbeSchedule:
    """After each call of a method, call `advance` at `deadline`, and pass `take_results` to the balancer."""

    def __init__(self, first_sequence: int) -> None:
        self._sequence = first_sequence
        self._ports: dict[ConnectOptions, _Port] = {}
        self._used: dict[User, _Port] = {}
        self._by_sequence: dict[int, _Port] = {}
        self._urgent: dict[_Port, None] = {}
        self._routine: dict[_Port, None] = {}
        """Each port is in one of these two queues. It goes to the end when it is probed."""
        self._new: dict[_Port, None] = {}
        """Ports whose probe should not wait for the next round."""
        self._unanswered: dict[_Port, None] = {}
        """Ports that are silent if their last probe gets no answer."""
        self._next_round: Micros = 0
        self._room = 0
        """How many probes may still leave in this round."""
        self._results: list[ProbeResult] = []

    @property
    def is_idle(self) -> bool:
        return not self._ports

    def start(self, action: StartProbes) -> None:
        user = action.service, action.server
        if (former := self._used.get(user)) is not None and former.options != action.options:
            self.stop(StopProbes(*user))
        port = self._used[user] = self._port(action.options)
        if port.users.get(user) and not action.is_suspect:  # a check has connected, so the probes were wrong
            port.has_accepted = False
        port.users[user] = action.is_suspect
        if action.is_suspect and port.state in (PortState.REFUSES, PortState.SILENT):
            return
        port.state = None
        if action.is_suspect:
            self._new[port] = None

    def stop(self, action: StopProbes) -> None:
        user = action.service, action.server
        if (port := self._used.pop(user, None)) is not None:
            del port.users[user]
            self._remove_if_unused(port)

    def ask_once(self, action: ProbeOnce) -> None:
        port = self._port(action.options)
        if not port.askers or not port.waiting:
            self._new[port] = None
        port.askers[action.service, action.server] = None

    def deadline(self) -> Micros | None:
        if self.is_idle:
            return None
        if self._new and self._room:
            return 0
        return min([self._next_round, *map(_silent_at, self._unanswered)])

    def advance(self, at: Micros) -> list[Probe]:
        """The probes to send now. Before this call, pass all answers that have arrived to `answered`."""
        for port in [port for port in self._unanswered if _silent_at(port) <= at]:
            self._fall_silent(port)
        is_new_round = at >= self._next_round
        if is_new_round:
            is_in_time = at < self._next_round + PROBE_INTERVAL // 2
            self._next_round, self._room = (self._next_round if is_in_time else at) + PROBE_INTERVAL, PER_ROUND
        probes = self._probe(self._new, PER_ROUND // 2 if is_new_round and self._routine else PER_ROUND, at)
        if is_new_round:
            probes += self._probe(_due(self._urgent, at), max(0, PER_ROUND // 2 - len(probes)), at)
            probes += self._probe(_due(self._routine, at), PER_ROUND, at)
            probes += self._probe(_due(self._urgent, at), PER_ROUND, at)
        return probes

    def answered(self, sender: Endpoint, sequence: int, *, accepts: bool, at: Micros) -> None:
        """A SYN-ACK or a reset has arrived for the probe with this sequence number."""
        port = self._by_sequence.get(sequence)
        if port is None or port.options.target != sender:
            return
        lost = [probe.sequence for probe in port.waiting].index(sequence)
        self._forget_probes(port, lost + 1)
        self._unanswered.pop(port, None)
        port.first_sent, port.last_gap, port.has_refused = port.last_sent, lost, not accepts
        if lost and port.counts:
            self._results += [ProbeResult(*user, PortState.LOST_ONE) for user in port.users]
        port.has_accepted = port.has_accepted or accepts
        if lost:
            port.losses = [time for time in port.losses if at - time < LOSS_PERIOD] + [at] * min(lost, SILENT_PROBES)
        if len(port.losses) >= LOSSES:
            self._report_drops(port)
        elif accepts:
            self._report(port, PortState.ACCEPTS)
            port.users = dict.fromkeys(port.users, False)
        elif port.counts:
            self._report(port, PortState.REFUSES, "connection refused")
        if port.counts:
            port.due = min(port.due, self._next_round - PROBE_INTERVAL + _interval(port))
        self._results += [ProbeResult(*user, PortState.REACHED) for user in port.askers]
        port.askers.clear()
        self._queue(port)
        self._remove_if_unused(port)

    def not_sent(self, probe: Probe) -> None:
        """The last probe of a port could not leave this director. That says nothing about the server."""
        if (port := self._by_sequence.get(probe.sequence)) is None:
            return
        self._forget_probes(port, len(port.waiting))
        self._unanswered.pop(port, None)
        port.askers.clear()
        self._report(port, PortState.UNKNOWN)
        port.users = dict.fromkeys(port.users, False)
        self._remove_if_unused(port)

    def take_results(self) -> tuple[ProbeResult, ...]:
        """The changes since the last call. Those of witnesses come last, after what they could confirm wrongly."""
        results, self._results = self._results, []
        return tuple(sorted(results, key=lambda result: result.state is PortState.REACHED))

    def _port(self, options: ConnectOptions) -> _Port:
        if (port := self._ports.get(options)) is None:
            port = self._ports[options] = _Port(options)
            self._routine[port] = None
        return port

    def _remove_if_unused(self, port: _Port) -> None:
        if port.users or port.askers:
            return
        self._forget_probes(port, len(port.waiting))
        del self._ports[port.options]
        for ports in (self._urgent, self._routine, self._new, self._unanswered):
            ports.pop(port, None)

    def _queue(self, port: _Port) -> None:
        """Put a port at the end of the right queue."""
        self._urgent.pop(port, None)
        self._routine.pop(port, None)
        has_problem = bool(port.waiting) or port.state is not PortState.ACCEPTS
        (self._urgent if port.askers or (has_problem and port.counts) else self._routine)[port] = None

    def _probe(self, ports: Iterator[_Port] | dict[_Port, None], most: int, at: Micros) -> list[Probe]:
        chosen = list(islice(ports, min(most, self._room)))
        self._room -= len(chosen)
        return [probe for port in chosen if (probe := self._next_probe(port, at)) is not None]

    def _next_probe(self, port: _Port, at: Micros) -> Probe | None:
        self._new.pop(port, None)
        if port.last_gap > 1 and len(port.waiting) > 1:  # one answer between two gaps: its checks get none
            self._report_drops(port)
            port.due = self._next_round
            return None
        if not port.waiting:
            port.first_sent = at
        self._sequence = (self._sequence + _SEQUENCE_STEP) % 2**32
        source_port = (port.waiting[-1].source_port + 1) % SOURCE_PORTS if port.waiting else 0
        probe = Probe(port.options, self._sequence, source_port)
        port.waiting.append(probe)
        self._by_sequence[probe.sequence] = port
        self._forget_probes(port, len(port.waiting) - SOURCE_PORTS)
        port.last_sent, port.due = at, self._next_round - PROBE_INTERVAL + _interval(port)
        if len(port.waiting) >= SILENT_PROBES:
            self._unanswered[port] = None
        self._queue(port)
        return probe

    def _forget_probes(self, port: _Port, count: int) -> None:
        for _ in range(count):
            del self._by_sequence[port.waiting.pop(0).sequence]

    def _fall_silent(self, port: _Port) -> None:
        """This is reported for each probe, because the balancer may still wait for a witness."""
        del self._unanswered[port]
        port.askers.clear()
        if port.counts:
            port.state = None
            self._report(port, PortState.SILENT, f"no answer in {format_seconds(TIMEOUT)} s")
            port.due = max(port.due, self._next_round - PROBE_INTERVAL + _interval(port))
        self._remove_if_unused(port)

    def _report_drops(self, port: _Port) -> None:
        port.losses, port.last_gap = [], 0
        if port.counts:
            self._report(port, PortState.DROPS_SOME)

    def _report(self, port: _Port, state: PortState, reason: str = "") -> None:
        if state is not port.state:
            port.state = state
            self._results += [ProbeResult(*user, state, reason) for user in port.users]


def _due(queue: dict[_Port, None], at: Micros) -> Iterator[_Port]:
    return (port for port in queue if port.due <= at)


def _silent_at(port: _Port) -> Micros:
    return max(port.first_sent + TIMEOUT, port.last_sent + _LAST_WAIT)


def _interval(port: _Port) -> Micros:
    if port.state is PortState.SILENT:
        return SLOW_INTERVAL if port.has_refused else SPARING_INTERVAL
    if port.state is PortState.REFUSES and not port.has_accepted and port.counts:
        return SPARING_INTERVAL
    return PROBE_INTERVAL if port.counts or port.askers else SLOW_INTERVAL
