"""Sends the questions of `track_gateway`, and reports the answers. `core.vrrp.gateways` plans them and decides.

Answers wait in the socket until their round ends. So they do not wake the worker, and a stalled worker misses none.
The steps are callbacks of the event loop, so an unexpected error ends the worker, and the next one asks again.
"""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Callable, Mapping
from dataclasses import field
from typing import TYPE_CHECKING, Final

from pyvrrp.core.notes import Level
from pyvrrp.core.vrrp.conditions import link_local_of
from pyvrrp.core.vrrp.gateway_tracker import ANSWER_TIME, CALM_INTERVAL, MAX_MACS
from pyvrrp.core.vrrp.messages import DefaultGatewaysFound, Event, InterfaceFacts, NeighborsProbed
from pyvrrp.data_classes import mutable
from pyvrrp.errors import KernelError
from pyvrrp.kernel.routes.route_lookups import default_gateways_on
from pyvrrp.kernel.timer import monotonic
from pyvrrp.model.arp_limits import NO_LIMITS, ArpLimits, LimitKey
from pyvrrp.model.tracked_gateway import KEYWORD
from pyvrrp.net import Address, Place
from pyvrrp.reachability.holders import Holder, Holders
from pyvrrp.reachability.pacing import ArpPace
from pyvrrp.time_units import SECOND, Micros, seconds
from pyvrrp.wire import neighbors

if TYPE_CHECKING:
    from pyvrrp.core.vrrp.gateways import Gateways
    from pyvrrp.model.config import Config
    from pyvrrp.workers.worker import Worker

_LOOKUP_ROUNDS: Final = 10
"""A known default gateway is looked up again after so many rounds, and when the quick rounds begin or end."""
_AT_ONCE: Final = 32
"""The number of questions after which other events are handled."""
_PATIENCE_INTERVALS: Final = 10
"""With a limit for ARP, a round ends if it has got no turn for a second and so many intervals."""
_REST_INTERVALS: Final = 7
"""With a limit for ARP, so many intervals stay free after a calm round. Commands such as doctor need turns too."""
_MAC_BYTES: Final = 6


@mutable(eq=False)
class _Rounds:
    """The rounds of one interface."""

    interface: str
    gateways: Gateways
    timer: asyncio.Handle | None = None
    number: int = 0
    began: Micros = 0
    last_turn: Micros = 0
    interval: Micros = CALM_INTERVAL
    needs_lookup: bool = True
    waiting: dict[LimitKey, deque[Place]] = field(default_factory=dict)
    sent: list[Place] = field(default_factory=list)
    answers: dict[Place, set[str]] = field(default_factory=dict)
    announced: set[Place] = field(default_factory=set)


class GatewayProbes:
    def __init__(
        self, worker: Worker, devices: Mapping[str, InterfaceFacts], handle_event: Callable[[Event], None]
    ) -> None:
        """`devices` belongs to the caller, which keeps it up to date."""
        self._worker = worker
        self._devices = devices
        self._handle_event = handle_event
        self._loop = asyncio.get_running_loop()
        self._holders = Holders()
        self._pace = ArpPace(NO_LIMITS)
        self._rounds: dict[str, _Rounds] = {}
        self._listeners: dict[Place, set[_Rounds]] = {}
        self._vips = frozenset[Address]()
        self._parents: dict[str, str] = {}
        self._frames: dict[Place, tuple[InterfaceFacts, bytes]] = {}
        """Each encoded question, and the state of the device for which it is valid."""
        self._own_macs: set[bytes] = set()
        self._own_macs_expire: Micros = 0
        self._has_socket_problem = False

    def configure(self, config: Config, gateways: Gateways | None) -> None:
        """Running rounds continue, so frequent reloads neither delay a decision nor cause more questions."""
        if gateways is None:
            self.stop()
            return
        self._vips = config.vips
        self._frames.clear()
        self._parents = config.vmac_parents
        self._set_limits(ArpLimits.of(config))
        for interface in self._rounds.keys() - gateways.interfaces:
            self._remove(interface)
        for interface in gateways.interfaces:
            if interface not in self._rounds:
                self._rounds[interface] = _Rounds(interface, gateways)
                self._schedule(self._rounds[interface], 0, self._begin)
            self._rounds[interface].gateways = gateways
            self._rounds[interface].needs_lookup = True

    def stop(self) -> None:
        for interface in list(self._rounds):
            self._remove(interface)
        self._set_limits(NO_LIMITS)
        self._holders.close()

    def _remove(self, interface: str) -> None:
        rounds = self._rounds.pop(interface)
        if rounds.timer is not None:
            rounds.timer.cancel()
        for listeners in self._listeners.values():
            listeners.discard(rounds)

    def _set_limits(self, limits: ArpLimits) -> None:
        if limits == self._pace.limits:
            return
        if self._pace.descriptor is not None:
            self._loop.remove_reader(self._pace.descriptor)
        self._pace.close()
        self._pace = ArpPace(limits)
        if self._pace.descriptor is not None:
            self._loop.add_reader(self._pace.descriptor, self._pace.read)

    def _schedule(self, rounds: _Rounds, delay_seconds: float, step: Callable[[_Rounds], None]) -> None:
        rounds.timer = self._loop.call_later(delay_seconds, step, rounds)

    # The steps of a round.

    def _begin(self, rounds: _Rounds) -> None:
        looks_up = rounds.needs_lookup or rounds.number % _LOOKUP_ROUNDS == 0
        if looks_up and (facts := self._devices.get(rounds.interface)) is not None:
            found = default_gateways_on(facts.index, facts.addresses)
            self._handle_event(DefaultGatewaysFound(monotonic(), rounds.interface, found))
        questions = rounds.gateways.questions(rounds.interface, rounds.number)
        if looks_up and questions:
            self._listen(rounds, {*questions, *rounds.gateways.vips(rounds.interface)})
        rounds.needs_lookup = not questions
        rounds.began = rounds.last_turn = monotonic()
        for device, address in questions:
            key = self._pace.limits.key(device, address.version)
            rounds.waiting.setdefault(key, deque()).append((device, address))
        self._send_waiting(rounds)

    def _send_waiting(self, rounds: _Rounds) -> None:
        delays = [self._send_queue(rounds, key) for key in rounds.waiting]
        next_attempt = min((delay for delay in delays if delay is not None), default=None)
        patience = SECOND + _PATIENCE_INTERVALS * self._longest_limit(rounds)
        if next_attempt is None or monotonic() > rounds.last_turn + patience:
            self._schedule(rounds, seconds(ANSWER_TIME), self._finish)
        else:
            self._schedule(rounds, next_attempt, self._send_waiting)

    def _send_queue(self, rounds: _Rounds, key: LimitKey) -> float | None:
        """Send the questions whose turns have come. Return the seconds until the next attempt; None if none is left."""
        queue = rounds.waiting[key]
        for _ in range(min(len(queue), _AT_ONCE)):
            device, address = queue[0]
            if (delay := self._pace.time_to_turn(key)) > 0 or (delay := self._pace.take_turn(device, address.version)):
                return delay
            rounds.last_turn = monotonic()
            if self._ask(*queue.popleft()):
                rounds.sent.append((device, address))
        return 0.0 if queue else None

    def _finish(self, rounds: _Rounds) -> None:
        self._read()
        answers = {place: tuple(sorted(rounds.answers.get(place, ()))) for place in rounds.sent}
        announced = frozenset(rounds.announced)
        self._handle_event(NeighborsProbed(monotonic(), rounds.interface, rounds.began, answers, announced))
        interval = rounds.gateways.interval(rounds.interface)
        if interval != rounds.interval:
            rounds.needs_lookup = True
            self._worker.state_changed()  # the next worker must know what the quick rounds have shown
        next_round = rounds.began + interval
        if interval == CALM_INTERVAL:
            next_round = max(next_round, rounds.last_turn + _REST_INTERVALS * self._longest_limit(rounds))
        rounds.interval = interval
        rounds.number += 1
        for collected in (rounds.waiting, rounds.sent, rounds.answers, rounds.announced):
            collected.clear()
        self._schedule(rounds, seconds(next_round - monotonic()), self._begin)

    def _longest_limit(self, rounds: _Rounds) -> Micros:
        return max(map(self._pace.limits.interval, rounds.waiting), default=0)

    # Questions.

    def _ask(self, device: str, address: Address) -> bool:
        """Return whether the question was sent."""
        facts = self._devices.get(device)
        if facts is None or not facts.up or not facts.arp or len(facts.mac) != _MAC_BYTES:
            return False
        known_facts, frame = self._frames.get((device, address), (None, b""))
        if known_facts is not facts:
            frame = neighbors.question(facts.mac, address, self._choose_source(address, facts))
            self._frames[device, address] = facts, frame
        return self._holders.ask(device, address, frame)

    def _choose_source(self, address: Address, facts: InterfaceFacts) -> Address | None:
        """The source is never a VIP, because the question would draw its traffic to this director."""
        if address.version == 4 and address in self._vips:
            return None
        own = (each for each in facts.addresses if each.version == address.version and each not in self._vips)
        if address.version == 6:  # without a source, the answer would go to all neighbors and change their caches
            return next((each for each in own if each.is_link_local), None) or link_local_of(facts.mac)
        # Some routers answer only sources in their subnet, so take the address with the longest common prefix.
        return min(own, key=lambda each: int(each) ^ int(address), default=None)

    # Answers.

    def _listen(self, rounds: _Rounds, places: set[Place]) -> None:
        for place in places:
            self._listeners.setdefault(place, set()).add(rounds)
        try:
            self._holders.listen_for(address for _, address in places)
        except (OSError, KernelError) as error:
            if not self._has_socket_problem:
                self._worker.log(Level.ERROR, f"{KEYWORD} has no effect until it can open a packet socket: {error}")
            self._has_socket_problem = True
        else:
            self._has_socket_problem = False

    def _read(self) -> None:
        for holder in self._holders.read():
            if not self._is_own(holder.mac) and not (holder.may_be_proxy and holder.address in self._vips):
                self._note(holder)

    def _note(self, holder: Holder) -> None:
        place = self._parents.get(holder.device, holder.device), holder.address
        for rounds in self._listeners.get(place, ()):
            if not holder.is_answer:
                rounds.announced.add(place)
                continue
            macs = rounds.answers.setdefault(place, set())
            if len(macs) < MAX_MACS:
                macs.add(holder.mac.hex(":"))

    def _is_own(self, mac: bytes) -> bool:
        """Two interfaces of this machine can be in one network. A virtual MAC address belongs to all directors."""
        now = monotonic()
        if now >= self._own_macs_expire:
            self._own_macs = {facts.mac for name, facts in self._devices.items() if name not in self._parents}
            self._own_macs_expire = now + CALM_INTERVAL
        return mac in self._own_macs
