"""A balancer with its probes and a fake IPVS, in front of simulated servers whose ports accept, refuse or drop SYNs."""

from __future__ import annotations

import heapq
import itertools
from collections import defaultdict
from collections.abc import Callable
from functools import partial

from pyvrrp.core.lvs.balancer import Balancer
from pyvrrp.core.lvs.messages import (
    Action,
    ApplyTable,
    CheckFinished,
    Event,
    PortsProbed,
    PortState,
    ProbeOnce,
    ReadTable,
    Reconfigured,
    StartCheck,
    Started,
    StartProbes,
    StopProbes,
    TableRead,
    TimePassed,
)
from pyvrrp.core.lvs.probe_schedule import Probe, ProbeSchedule
from pyvrrp.core.lvs.snapshot import RealServerSnapshot
from pyvrrp.core.notes import Log
from pyvrrp.model.checkers import ConnectOptions, MiscCheck
from pyvrrp.model.config import Config
from pyvrrp.model.endpoint import Endpoint
from pyvrrp.time_units import MILLISECOND, SECOND, Micros
from tests.fakes.ipvs import FakeIpvs

Port = Callable[[Micros], bool | None]
"""What a port does with a SYN at this time. True: it accepts, False: it refuses, None: no answer."""


def accepting(_at: Micros) -> bool | None:
    return True


def refusing(_at: Micros) -> bool | None:
    return False


def silent(_at: Micros) -> bool | None:
    return None


class TokenBucket:
    """A firewall in front of a port, as `limit rate over RATE/second burst BURST packets drop`."""

    def __init__(self, rate: float, burst: int) -> None:
        self.port: Port = accepting
        self._rate, self._burst, self._tokens, self._last = rate, burst, float(burst), 0

    def __call__(self, at: Micros) -> bool | None:
        self._tokens, self._last = min(self._burst, self._tokens + (at - self._last) / SECOND * self._rate), at
        if self._tokens < 1:
            return None
        self._tokens -= 1
        return self.port(at)


class Ban:
    """A firewall as `-m recent --update --seconds SECONDS --hitcount HITS -j DROP`: dropped SYNs count too."""

    def __init__(self, hits: int, seconds: int) -> None:
        self.port: Port = accepting
        self._hits, self._window, self._seen = hits, seconds * SECOND, list[Micros]()

    def __call__(self, at: Micros) -> bool | None:
        self._seen = [time for time in self._seen if at - time < self._window] + [at]
        return self.port(at) if len(self._seen) < self._hits else None


class ProbedSite:
    def __init__(self, configuration: Config, *, round_trip: Micros = MILLISECOND) -> None:
        self.config, self.round_trip = configuration, round_trip
        self.at: Micros = 100 * SECOND
        self.kernel = FakeIpvs()
        self.ports: defaultdict[Endpoint, Port] = defaultdict(lambda: accepting)
        self.wrong_answers: set[Endpoint] = set()
        """Ports that accept a check, and then fail it."""
        self.can_send = True
        self.actions: list[Action] = []
        """All of them, since the start."""
        self.probes: list[tuple[Micros, Probe]] = []
        self._order = itertools.count()
        self._begin(Started(self.at, configuration))

    def _begin(self, started: Started) -> None:
        self.balancer, self.schedule = Balancer(1), ProbeSchedule(2**32 - 2**20)
        self._coming: list[tuple[Micros, int, Callable[[], None]]] = []
        self.handle(started)

    def restart(self) -> None:
        """Another worker continues from the snapshot."""
        self._begin(Started(self.at, self.config, self.balancer.snapshot(None)))

    def reload(self, configuration: Config) -> None:
        self.config = configuration
        self.handle(Reconfigured(self.at, configuration))

    def handle(self, event: Event) -> None:
        for action in self.balancer.handle(event):
            self.actions.append(action)
            match action:
                case ReadTable(keys):
                    self.handle(TableRead(self.at, self.kernel.table(), keys=keys))
                case ApplyTable(operations):
                    assert self.kernel.apply(operations) == []
                case StartCheck(number, MiscCheck()):
                    self._later(MILLISECOND, partial(self._finish, number, None))
                case StartCheck(number, checker):
                    assert not isinstance(checker, MiscCheck)
                    self._later(0, partial(self._connect, number, checker.connect, 0))
                case StartProbes():
                    self.schedule.start(action)
                case StopProbes():
                    self.schedule.stop(action)
                case ProbeOnce():
                    self.schedule.ask_once(action)

    def run(self, seconds: float, until: Callable[[], object] = lambda: False) -> float:
        """Let this time pass, or less if the condition becomes true. Returns the seconds that have passed."""
        began, end = self.at, self.at + round(seconds * SECOND)
        while not until():
            timers = (self.balancer.deadline(), self.schedule.deadline(), self._coming[0][0] if self._coming else None)
            due = min((time for time in timers if time is not None), default=end + 1)
            if due > end:
                self.at = end
                break
            self.at = max(self.at, due)
            if timers[0] == due:
                self.handle(TimePassed(self.at))
            while self._coming and self._coming[0][0] <= self.at:
                heapq.heappop(self._coming)[2]()
            self._probe()
        return (self.at - began) / SECOND

    def stall(self, seconds: float) -> None:
        """The worker does not run. Answers wait in its sockets."""
        self.at += round(seconds * SECOND)

    @property
    def weights(self) -> list[int]:
        """The weights in the kernel, for the servers of the first virtual server. A missing one has 0."""
        virtual = self.config.virtual_servers[0]
        pool = self.kernel.services[next(virtual.services())][1]
        return [pool[place].weight if place in pool else 0 for place, _ in virtual.real_servers.places()]

    def weights_during(self, seconds: float) -> set[tuple[int, ...]]:
        seen: set[tuple[int, ...]] = set()
        self.run(seconds, lambda: seen.add(tuple(self.weights)))
        return seen

    def shown(self, server: Endpoint) -> RealServerSnapshot:
        servers = self.balancer.snapshot(None).virtual_servers[0].real_servers
        return next(found for found in servers if found.address == str(server))

    def logged(self, words: str) -> list[str]:
        return [action.text for action in self.actions if isinstance(action, Log) and words in action.text]

    def probed(self, server: Endpoint) -> list[Micros]:
        return [at for at, probe in self.probes if probe.options.target == server]

    def _later(self, delay: Micros, action: Callable[[], None]) -> None:
        heapq.heappush(self._coming, (self.at + delay, next(self._order), action))

    def _finish(self, number: int, error: str | None, port: PortState | None = None) -> None:
        self.handle(CheckFinished(self.at, number, error, port=port))

    def _connect(self, number: int, options: ConnectOptions, waited: Micros) -> None:
        """One SYN of a check. The kernel repeats it after 1 s, 3 s and so on."""
        answer = self.ports[options.target](self.at)
        if answer:
            error = "HTTP status code 500" if options.target in self.wrong_answers else None
            self._later(self.round_trip, partial(self._finish, number, error))
        elif answer is not None:
            self._later(self.round_trip, partial(self._finish, number, "connection refused", PortState.REFUSES))
        elif (repeat := 2 * waited + SECOND) < options.connect_timeout:
            self._later(repeat - waited, partial(self._connect, number, options, repeat))
        else:
            self._later(options.connect_timeout - waited, partial(self._finish, number, "no answer", PortState.SILENT))

    def _probe(self) -> None:
        for probe in self.schedule.advance(self.at):
            if not self.can_send:
                self.schedule.not_sent(probe)
                continue
            self.probes.append((self.at, probe))
            if (answer := self.ports[probe.options.target](self.at)) is not None:
                self._later(self.round_trip, partial(self._answer, probe, answer))
        if results := self.schedule.take_results():
            self.handle(PortsProbed(self.at, results))

    def _answer(self, probe: Probe, accepts: bool) -> None:
        self.schedule.answered(probe.options.target, probe.sequence, accepts=accepts, at=self.at)
