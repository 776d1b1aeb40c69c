"""Runs a simulation: a queue of future events, and the directors that handle them.

Each director runs the `Router` of the daemon, with the daemon's rules: packets that arrived before a timer expired are
handled before the timer, and packets that are read late have the time at which they arrived.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace
from heapq import heappop
from typing import Final, assert_never

from pyvrrp.core.vrrp import messages as events
from pyvrrp.core.vrrp.messages import Action, AddAddresses, RemoveAddresses, ReportTransition, SendAdvert
from pyvrrp.core.vrrp.router import Router
from pyvrrp.core.vrrp.snapshot import VrrpSnapshot
from pyvrrp.core.vrrp.vmacs import without_vmacs
from pyvrrp.model.config import Config
from pyvrrp.model.tracked import Tracker
from pyvrrp.model.vrrp import State
from pyvrrp.net import Address
from pyvrrp.time_units import MINUTE, SECOND, Micros
from pyvrrp.tools.simulate import steps as do
from pyvrrp.tools.simulate.address_monitor import OFF, AddressMonitor
from pyvrrp.tools.simulate.bfd_sessions import BfdSessions
from pyvrrp.tools.simulate.director import Director
from pyvrrp.tools.simulate.gateway_probes import GatewayProbes
from pyvrrp.tools.simulate.network import Path, Route
from pyvrrp.tools.simulate.pools import HealthChecks
from pyvrrp.tools.simulate.results import ExecutedStep, Results
from pyvrrp.tools.simulate.simulation import Simulation
from pyvrrp.tools.simulate.steps import Step, TimedStep
from pyvrrp.tools.simulate.topology import Topology, build_topology

_PACKET: Final = 0
_STEP: Final = 1
_TIMER: Final = 2
"""The order of events at the same instant (`simulation.CHECK`)."""
_CONNECTION_SYNC_TIME: Final[Micros] = 2 * SECOND
"""How long a backup copies the connections of the master."""
DEFAULT_TTL: Final = 64
"""TTL of packets if the daemon does not set it."""
NEW_YEAR: Final = 1_767_225_600 * 1_000_000
"""System time at the start, in microseconds since 1970. `auth_hmac` signs it."""


class World(Simulation):
    def __init__(
        self,
        configs: Mapping[str, Config],
        steps: Sequence[TimedStep] = (),
        *,
        topology: Topology | None = None,
        path: Path | None = None,
        clocks: Mapping[str, int] | None = None,
        seed: int = 0,
        reload: Callable[[str, str], Config] | None = None,
    ) -> None:
        """`clocks`: speed of each director's clock, in millionths. `reload`: reads a file for a director."""
        configs = {name: without_vmacs(config) for name, config in configs.items()}
        topology = build_topology(configs) if topology is None else topology
        super().__init__(configs, topology, path or Path(), seed)
        self.results = Results(directors=tuple(configs), seed=seed)
        self._segments = topology.segments
        for name, ppm in (clocks or {}).items():
            self._set_rate(self.directors[name], ppm)
        self._reload = reload
        self._steps = steps
        self.monitor = AddressMonitor(self, topology.segments, self.results)
        self._bfd: BfdSessions | None = None
        if any(config.bfd_instances for config in configs.values()):
            self._bfd = BfdSessions(self, configs, self.report)
        self._checks: dict[str, HealthChecks] = {}
        self._probes = GatewayProbes(self, seed, self._report_probe)
        late = _late_starters(steps)
        for name in configs:
            if name not in late:
                self.put(0, _STEP, self._start_daemon, self.directors[name])
        for timed in steps:
            self.put(timed.at, _STEP, self._take_step, timed.step)

    def run(self, until: Micros) -> None:
        queue, settle = self.queue, self.monitor.settle
        while queue and queue[0][0] <= until:
            self.now, _, _, call, arguments = heappop(queue)
            call(*arguments)
            settle()
        self.now = until

    def finish(self) -> Results:
        self.monitor.finish()
        self.results.duration = self.now
        self.results.skipped_steps = sum(timed.at > self.now for timed in self._steps)
        return self.results

    def segment(self, director: str, interface: str) -> str:
        return self._segments[director, interface]

    def inject(self, at: Micros, director: str, packet: SendAdvert) -> None:
        """Let a director receive a packet that no director sent."""
        route = Route(director, packet.interface, None)
        self.put(at, _PACKET, self._arrive, route, packet, packet.destinations[0])

    def take(self, step: Step) -> None:
        self._take_step(step)
        self.monitor.settle()

    # Steps.

    def _take_step(self, step: Step) -> None:
        self.results.steps.append(ExecutedStep(at=self.now, what=str(step)))
        self.results.has_failures |= self._is_failure(step)
        self.monitor.changed(str(step))
        if self._bfd is not None:
            self._bfd.wake()
        match step:
            case do.Partition():
                self.network.partition(step)
            case do.Cut():
                self.network.cut(step)
            case do.SetRouter():
                self.network.is_router_up = step.up
            case do.Heal():
                self.network.heal()
            case do.Quality():
                self.network.change(step)
            case do.Track(name, Tracker.BFD, session, value) if self._bfd is not None:
                for end_director, its_name in self._bfd.both_ends(name, session):
                    self._apply_step(self.directors[end_director], do.Track(end_director, Tracker.BFD, its_name, value))
            case _:
                self._apply_step(self.directors[step.director], step)
        self.monitor.changed()

    def _is_failure(self, step: Step) -> bool:
        if isinstance(step, do.Link | do.Servers | do.SetRouter):
            return not step.up
        if isinstance(step, do.Track):
            return step.value != self.directors[step.director].initial_findings().get((step.kind, step.name))
        return not isinstance(step, do.Start | do.Heal | do.SetClockRate)

    def _apply_step(self, director: Director, step: do.ToOne) -> None:
        if isinstance(step, do.Start):
            if director.router is None:
                self._start_daemon(director)
            return
        if isinstance(step, do.Link):
            self._link(director, step)
            return
        if isinstance(step, do.Servers):
            director.reaches_servers = step.up
            if checks := self._checks.get(director.name):
                checks.servers_changed()
            return
        if isinstance(step, do.Track):
            director.findings[step.kind, step.name] = step.value
        elif isinstance(step, do.SetClockRate):
            self._set_rate(director, step.ppm)
            director.next_wake_up = None
        elif isinstance(step, do.Reload):
            self._load(director, step.file)
        if director.router is None:
            return
        match step:
            case do.Crash():
                self._end(director, "power lost")
            case do.Stop():
                self._awake(director)
                self.monitor.stopping(director.name)
                self._feed(director, events.StopRequested(self._local(director)))
                self._end(director, "stopped")
            case do.Kill():
                before = director.router.snapshot()
                director.router = None
                self._probes.stop(director)
                self._start_daemon(director, before)
            case do.Stall(_, duration):
                director.stalled_until = max(director.stalled_until or 0, self.now + duration)
                self.put(director.stalled_until, _STEP, self._wake_up, director)
            case do.Track(_, kind, name, value):
                self.report(director, events.TrackerChanged(self._local(director), kind, name, value))
            case do.RemoveAddress(_, address):
                self._remove_address(director, address)
            case do.Reload():
                self.report(director, events.Reconfigured(self._local(director), director.config))
                self._update_checks(director, HealthChecks.reload)
            case do.SetClockRate():
                self._arm(director)
            case _:
                assert_never(step)

    def _set_rate(self, director: Director, ppm: int) -> None:
        director.clock.set_rate(self.now, ppm)
        director.slowest = min(director.slowest, ppm)

    def _start_daemon(self, director: Director, before: VrrpSnapshot | None = None) -> None:
        """Start the daemon: first report its interfaces, then Started, then the states of its trackers."""
        if self._bfd is not None and before is None:
            self._bfd.start(director)
        router = director.router = Router(director.config)
        director.starts += 1
        director.next_wake_up = director.stalled_until = None
        director.waiting.clear()
        deaf = 0 if before else director.config.global_defs.vrrp_startup_delay
        director.ready = self._local(director) + deaf
        masters = frozenset[str]() if before is None else router.adopt(before)
        director.reported = {dev: director.facts(dev) for dev in director.own}
        for dev, facts in director.reported.items():
            self._feed(director, events.InterfaceChanged(self._local(director), dev, facts))
        self._set_clock(director)
        self._feed(director, events.Started(self._local(director), masters))
        for (kind, name), value in {**director.initial_findings(), **director.findings}.items():
            self._feed(director, events.TrackerChanged(self._local(director), kind, name, value))
        self._update_checks(director, HealthChecks.report_again)

    def _update_checks(self, director: Director, update: Callable[[HealthChecks], None]) -> None:
        """Update its health checks, or start them if they are needed."""
        if director.name in self._checks:
            update(self._checks[director.name])
        elif director.config.tracked_pools:
            self._checks[director.name] = HealthChecks(self, director, self.report)

    def _set_clock(self, director: Director) -> None:
        """Set the system time, as NTP does. Repeated every minute, because clocks run fast or slow."""
        if any(instance.auth_hmac is not None for instance in director.config.vrrp_instances):
            self._feed(director, events.WallClock(self._local(director), NEW_YEAR + self.now))
            self.put(self.now + MINUTE, _STEP, self._set_clock_again, director, director.starts)

    def _set_clock_again(self, director: Director, start_number: int) -> None:
        if director.starts == start_number and director.router is not None and director.stalled_until is None:
            self._set_clock(director)

    def _end(self, director: Director, why: str) -> None:
        if self._bfd is not None:
            self._bfd.stop(director, orderly=why == "stopped")
        if checks := self._checks.pop(director.name, None):
            checks.stop()
        self._probes.stop(director)
        director.router = director.stalled_until = None
        director.held.clear()
        director.refresh()
        for instance in director.config.vrrp_instances:
            self.monitor.set_state(director.name, instance.name, OFF, why)

    def _awake(self, director: Director) -> None:
        if director.stalled_until is not None:
            director.stalled_until = self.now
            self._wake_up(director)

    def _wake_up(self, director: Director) -> None:
        """Continue after a stall: first what has happened meanwhile, then the timers."""
        if director.stalled_until is None or director.stalled_until > self.now:
            return
        director.stalled_until = None
        now = self._local(director)
        waiting, director.waiting = director.waiting, []
        for event in waiting:
            # The kernel timestamps packets. The daemon learns of everything else now.
            self._feed(director, event if isinstance(event, events.DatagramReceived) else replace(event, at=now))
        self._feed(director, events.TimePassed(now))
        self.monitor.disturbed(director.name)

    def _link(self, director: Director, step: do.Link) -> None:
        own = director.own[step.interface]
        if own.up is not step.up:
            director.own[step.interface] = replace(own, up=step.up)
            self.network.link((director.name, step.interface), step.up)
            self._interface(director, step.interface)

    def _load(self, director: Director, file: str) -> None:
        assert self._reload is not None
        director.config = without_vmacs(self._reload(director.name, file))
        self.monitor.reconfigured()

    def _remove_address(self, director: Director, address: Address) -> None:
        for virtual in [virtual for virtual in director.held if virtual.address == address]:
            director.held.discard(virtual)
            self.monitor.removed(director.name, virtual)
            self._interface(director, virtual.dev)
            self.report(director, events.AddressRemoved(self._local(director), virtual.dev, address))

    # Directors.

    def _local(self, director: Director) -> Micros:
        return director.clock.local(self.now)

    def _interface(self, director: Director, dev: str) -> None:
        facts = director.facts(dev)
        if director.reported.get(dev) != facts:
            director.reported[dev] = facts
            self.report(director, events.InterfaceChanged(self._local(director), dev, facts))

    def report(self, director: Director, event: events.Event) -> None:
        """Report an event of the host. During a stall, it is reported afterwards."""
        if director.router is None:
            return
        if director.stalled_until is not None:
            director.waiting.append(event)
            return
        self._feed(director, event)
        self.monitor.disturbed(director.name)

    def _report_probe(self, director: Director, event: events.Event) -> None:
        """Unlike `report`, this does not lengthen the time that is allowed for a split brain."""
        assert director.router is not None
        self._act(director, director.router.handle(event))
        self._arm(director)

    def _feed(self, director: Director, event: events.Event) -> None:
        """Let the state machine handle an event, and perform its actions."""
        assert director.router is not None
        self._perform(director, director.router.handle(event))
        if isinstance(event, events.Started | events.Reconfigured):
            self._probes.configure(director)
        director.refresh()
        self.monitor.changed()
        self._arm(director)

    def _arm(self, director: Director) -> None:
        """Schedule a wake-up for the next timer. If the timer moved to a later time, the current wake-up is kept."""
        router = director.router
        if router is None or director.stalled_until is not None:
            return
        due = router.not_before
        if due is not None and (director.next_wake_up is None or due < director.next_wake_up):
            director.next_wake_up = due
            at = director.clock.world(due)
            self.put(max(self.now, at), _TIMER, self._timer_due, director, due, director.starts)

    def _timer_due(self, director: Director, planned: Micros, start_number: int) -> None:
        if director.next_wake_up != planned or director.starts != start_number or director.router is None:
            return
        director.next_wake_up = None
        if director.stalled_until is not None:
            return
        router, now = director.router, director.clock.local(self.now)
        due = router.deadline()
        if due is not None and due <= now:
            self._act(director, router.handle(events.TimePassed(now)))
        self._arm(director)

    def _arrive(self, route: Route, action: SendAdvert, destination: Address) -> None:
        director = self.directors[route.receiver]
        router = director.router
        if router is None or not self.network.is_up((route.receiver, route.interface)):
            return
        now = director.clock.local(self.now)
        ttl = DEFAULT_TTL if action.ttl is None else action.ttl
        event = events.DatagramReceived(
            now,
            route.interface,
            action.source,
            destination,
            ttl,
            action.message,
            action.protocol,
            action.identification,
        )
        if director.stalled_until is not None:
            director.waiting.append(event)
            return
        actions = router.handle(event)
        if actions:  # without actions, no timer has moved to an earlier time
            self._act(director, actions)
            self._arm(director)

    # Actions.

    def _act(self, director: Director, actions: list[Action]) -> None:
        """Perform the actions after a packet or a timer. Usually this is one advertisement."""
        if self._perform(director, actions):
            director.refresh()

    def _perform(self, director: Director, actions: list[Action]) -> bool:
        """Perform the actions that matter in a simulation. Returns whether an instance changed its state."""
        changed: set[str] = set()
        moved = False
        for action in actions:
            if isinstance(action, SendAdvert):
                self._send(director, action)
            elif isinstance(action, AddAddresses):
                changed |= {address.dev for address in action.addresses if address not in director.held}
                director.held.update(action.addresses)
            elif isinstance(action, RemoveAddresses):
                changed |= {address.dev for address in action.addresses if address in director.held}
                director.held.difference_update(action.addresses)
            elif isinstance(action, events.SendGratuitousArps):
                self._probes.announce(director, action.addresses)
            elif isinstance(action, ReportTransition):
                moved = True
                self.monitor.moved(director.name, action.transition)
                if action.transition.new == State.BACKUP.name:
                    self._copy_connections(director, action.transition.instance)
        for dev in sorted(changed):
            # The kernel would report these changes to the daemon.
            self.monitor.changed()
            self.put(self.now, _STEP, self._interface, director, dev)
        return moved

    def _copy_connections(self, director: Director, name: str) -> None:
        """With `keep_connections`, a backup copies the connections of the master. Until then, it does not preempt."""
        options = next(instance.options for instance in director.config.vrrp_instances if instance.name == name)
        if options is not None and options.keep_connections:
            copied = events.ConnectionsCopied(director.clock.local(self.now + _CONNECTION_SYNC_TIME), name)
            self.put(self.now + _CONNECTION_SYNC_TIME, _STEP, self.report, director, copied)

    def _send(self, director: Director, action: SendAdvert) -> None:
        self.results.adverts += 1
        port = (director.name, action.interface or next(iter(director.own)))
        for destination in action.destinations:
            for route in self.network.routes(port, destination):
                if route.path is None:
                    continue
                arrivals = self.network.arrivals(route.path, self.now, self.random)
                if not arrivals:
                    self.monitor.lost(director.name, route.receiver)
                for at in arrivals:
                    self.put(at, _PACKET, self._arrive, route, action, destination)


def _late_starters(steps: Sequence[TimedStep]) -> set[str]:
    """Directors whose first step is `start`. They are off until then."""
    started: set[str] = set()
    late: set[str] = set()
    for timed in steps:
        step = timed.step
        if isinstance(step, do.Start | do.Crash | do.Stop | do.Kill) and step.director not in started:
            started.add(step.director)
            if isinstance(step, do.Start):
                late.add(step.director)
    return late
