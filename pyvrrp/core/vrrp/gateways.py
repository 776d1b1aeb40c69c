"""Plans the rounds of `track_gateway`, and passes their results to the `GatewayTracker` of each instance.

The instances of one interface share their rounds. The worker sends the `questions`, reports `NeighborsProbed`, and
begins the next round after the `interval`.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping, Sequence
from typing import NamedTuple

from pyvrrp.core.notes import Kind, Level, Log, Note, log_event
from pyvrrp.core.vrrp.gateway_tracker import CALM_INTERVAL, QUICK_INTERVAL, GatewayTracker, Situation
from pyvrrp.core.vrrp.machine import Machine
from pyvrrp.core.vrrp.messages import Action, DefaultGatewaysFound, NeighborsProbed
from pyvrrp.model.config import Config
from pyvrrp.model.tracked_gateway import KEYWORD, find_sides
from pyvrrp.model.vrrp import State, VrrpInstance
from pyvrrp.net import Address, Place
from pyvrrp.time_units import Micros


class Outcome(NamedTuple):
    """What the router must do after an event."""

    logs: list[Action]
    changed: list[Machine]
    """The instances whose fault has begun or ended."""
    announcers: list[Machine]
    """The masters that must announce the VIPs of their sync groups again."""


class Gateways:
    """It has no state of its own, so each reload makes a new one."""

    def __init__(self, config: Config, machines: Mapping[str, Machine]) -> None:
        """Give a tracker to each instance with the keyword. `machines` may still have their former configuration."""
        self._vips = config.vips
        self._trackers: dict[str, list[tuple[Machine, GatewayTracker]]] = {}
        for instance, sides in find_sides(config):
            machine = machines[instance.name]
            if not instance.track_gateway or not sides.places:
                machine.instance.gateway = None
                continue
            tracker = machine.instance.gateway or GatewayTracker(instance.interface, sides)
            machine.instance.gateway = tracker
            known = tracker.router if machine.config.gateway_address is None else None
            router = self._choose_router(machine, instance, [known, sides.virtual_router])
            tracker.configure(sides, router, is_master=machine.state is State.MASTER)
            self._trackers.setdefault(instance.interface, []).append((machine, tracker))

    @property
    def interfaces(self) -> Collection[str]:
        """The interfaces that need rounds."""
        return self._trackers.keys()

    def vips(self, interface: str) -> set[Place]:
        """Return all VIPs for which the rounds of an interface can ask."""
        return {place for _, tracker in self._trackers[interface] for place in tracker.sides.places}

    def questions(self, interface: str, round_number: int) -> list[Place]:
        """Return what a round asks for. While all is well, that is the router and the VIPs of one instance."""
        trackers = [(machine, tracker) for machine, tracker in self._trackers[interface] if tracker.router is not None]
        places: list[Place] = [(interface, tracker.router) for _, tracker in trackers if tracker.router is not None]
        for number, (machine, tracker) in enumerate(trackers):
            if tracker.needs_each_round or number == round_number % len(trackers):
                places += tracker.questions(is_master=machine.state is State.MASTER)
        return list(dict.fromkeys(places))

    def interval(self, interface: str) -> Micros:
        """Return the time from the beginning of the last round to that of the next one."""
        is_urgent = any(tracker.is_urgent for _, tracker in self._trackers[interface])
        return QUICK_INTERVAL if is_urgent else CALM_INTERVAL

    def handle(self, event: DefaultGatewaysFound | NeighborsProbed) -> Outcome:
        outcome = Outcome([], [], [])
        for machine, tracker in self._trackers.get(event.interface, ()):
            fault, router_answered = tracker.fault, tracker.router_answers
            if isinstance(event, DefaultGatewaysFound):
                self._update_router(machine, tracker, event.addresses)
            elif tracker.update(event.answers, event.announced, _situation(machine, tracker, event.began)):
                outcome.announcers.append(machine)
            if isinstance(event, NeighborsProbed) and tracker.router_answers:
                tracker.last_answer = event.at
            if tracker.router_answers is not router_answered:
                outcome.logs.extend(_log_router(event.at, machine.config.name, tracker, router_answered))
            if tracker.fault != fault:
                outcome.changed.append(machine)
        return outcome

    def _update_router(self, machine: Machine, tracker: GatewayTracker, defaults: Sequence[Address]) -> None:
        """The last router stays if its route has gone: routes from DHCP or from a router expire during a cut."""
        config = machine.config
        own_family_first = sorted(defaults, key=lambda address: address.version != config.family)
        router = self._choose_router(machine, config, [*own_family_first, tracker.sides.virtual_router, tracker.router])
        tracker.configure(tracker.sides, router, is_master=machine.state is State.MASTER)

    def _choose_router(
        self, machine: Machine, config: VrrpInstance, defaults: Sequence[Address | None]
    ) -> Address | None:
        """A VIP or another director is never the router: its silence would keep a backup from replacing it."""
        master = machine.instance.current_master.seen_priority
        for address in defaults if config.gateway_address is None else [config.gateway_address]:
            if address is None or address in self._vips or address in config.unicast_peer:
                continue
            if master is None or master.address != str(address):
                return address
        return None


def _situation(machine: Machine, tracker: GatewayTracker, began: Micros) -> Situation:
    second = machine.master.second_master
    last_advert = machine.instance.current_master.last_advert_at
    has_advert = last_advert is not None and began - last_advert < CALM_INTERVAL
    return Situation(
        is_master=machine.state is State.MASTER and machine.instance.since <= began,
        is_waiting=machine.state in (State.INIT, State.FAULT) and not tracker.fault,
        hears_second_master=second.source is not None and not second.has_stopped(began, machine.config.advert_int),
        follows_master=machine.state is State.BACKUP and has_advert,
    )


def _log_router(at: Micros, instance: str, tracker: GatewayTracker, answered_before: bool | None) -> Iterator[Log]:
    """Report that the router has become silent, or is back."""
    if tracker.router_answers is False:
        level, state, verb = Level.WARNING, "down", "does not answer"
    elif tracker.router_answers and answered_before is False:
        level, state, verb = Level.INFO, "up", "answers again"
    else:
        return
    text = f"{KEYWORD}: the router {tracker.router} {verb} on {tracker.interface}"
    yield log_event(level, Note(kind=Kind.TRACKER, subject=instance, text=text, state=state, at=at))
