"""Probes the network for other machines that have our VIPs, and listens for advertisements."""

from __future__ import annotations

import socket
import time
from collections import deque
from collections.abc import Callable, Collection, Iterator, Mapping
from contextlib import suppress
from typing import Final, NamedTuple

from pyvrrp.errors import KernelError
from pyvrrp.kernel.sockets.capture import Capture
from pyvrrp.model.arp_limits import NO_LIMITS, ArpLimits, LimitKey
from pyvrrp.net import Address, Place
from pyvrrp.reachability.pacing import ASKING_SECONDS, ArpPace
from pyvrrp.reachability.places import MAX_PROBES
from pyvrrp.time_units import Micros
from pyvrrp.wire import neighbors
from pyvrrp.wire.frames import Advert, Carp, decode, is_virtual_mac

STEADY: Final = 2
"""Advertisements that make a sender a master. A single one may be its last."""
_BURST: Final = 100
"""If all must be probed, this many questions are sent at once. Their answers must fit into the socket's buffer."""
_BURST_SECONDS: Final = 0.2
"""Time between two such bursts."""
ANSWER_SECONDS: Final = 0.5
"""Time for an answer, also over Wi-Fi."""


class _Question(NamedTuple):
    device: str
    address: Address
    source: Address | None = None
    """None for a probe, which changes no cache."""
    receiver: bytes | None = None
    """The only MAC address that gets it. None: all get it."""


class Neighborhood:
    def __init__(
        self,
        places: Collection[Place],
        *,
        all_groups: bool = True,
        limits: ArpLimits = NO_LIMITS,
        asking_seconds: float = ASKING_SECONDS,
        must_ask_all: bool = False,
    ) -> None:
        """Raises KernelError if a capability is missing. What arrives from now on is kept for `adverts`.

        `asking_seconds`: how long `adverts` can take for the questions that must keep one of the `limits`.
        `must_ask_all`: this time begins again with each question, and the number of addresses has no maximum.
        """
        self.show_progress: Callable[[int], None] = lambda waiting: None
        """Gets the number of the questions that still wait."""
        self.answers: dict[Place, bytes] = {}
        """The MAC addresses of other machines that have an address."""
        self.all_answers: dict[Place, set[bytes]] = {}
        """The same with all MAC addresses, not only the first one."""
        self.carp: dict[tuple[str, int], Address] = {}
        """The senders of CARP, by device and virtual host ID."""
        self._places: set[Place] = set()
        self._ordinary_answers: dict[Place, set[bytes]] = {}
        """The answers while `ask_from` runs."""
        self._capture = Capture(None, all_groups=all_groups, own=False)
        self._own = {self._capture.mac(name) for _, name in socket.if_nameindex()}
        self._pace = ArpPace(limits)
        self._waiting: dict[LimitKey, deque[_Question]] = {}
        """The questions that wait for their turns."""
        self._asking_seconds = asking_seconds
        self._must_ask_all = must_ask_all
        self._has_new_questions = False
        self._answers_due = 0.0
        """When the answer to the last of those questions must have arrived (CLOCK_MONOTONIC)."""
        self.ask(places)

    @property
    def unasked(self) -> list[Place]:
        """The addresses for which a limit has left no time yet."""
        return [(each.device, each.address) for queue in self._waiting.values() for each in queue]

    def ask(self, places: Collection[Place]) -> None:
        """Ask who has these addresses. `adverts` collects the answers.

        With a limit, `adverts` also sends the questions: in this order, and before those of earlier calls.
        """
        self._places.update(places)
        self._ask([_Question(*place) for place in places])

    def ask_from(self, sources: Mapping[Place, Address], seconds: float = ANSWER_SECONDS) -> dict[Place, set[bytes]]:
        """Ask for each address from an address of this machine, and return the MAC addresses that answer.

        The IP filter of a hypervisor drops probes, but not these questions. Routers with proxy ARP answer them too, so
        their answers are not added to `answers`.
        """
        self._ask([_Question(*place, source) for place, source in sources.items()])
        self._ordinary_answers = {place: set() for place in sources}
        list(self.adverts(seconds))
        for key, queue in self._waiting.items():
            self._waiting[key] = deque(question for question in queue if question.source is None)
        found = self._ordinary_answers
        self._ordinary_answers = {}
        return found

    def ask_one(self, place: Place, receiver: bytes) -> bool:
        """Whether a question that only this MAC address gets is answered. False if a limit has left no time for it."""
        question = _Question(*place, receiver=receiver)
        earlier = self.all_answers.pop(place, set())
        self._places.add(place)
        self._ask([question])
        list(self.adverts(ANSWER_SECONDS))
        is_answered = place in self.all_answers
        self.all_answers.setdefault(place, set()).update(earlier)
        for queue in self._waiting.values():
            if question in queue:
                queue.remove(question)
                return False
        return is_answered

    def _ask(self, questions: list[_Question]) -> None:
        limited: list[tuple[LimitKey, _Question]] = []
        if not self._must_ask_all:
            questions = questions[:MAX_PROBES]
        for number, question in enumerate(questions):
            key = self._pace.limits.key(question.device, question.address.version)
            if self._pace.limits.interval(key) or (self._must_ask_all and number >= _BURST):
                limited.append((key, question))
            else:
                self._send(question)
        for key, question in reversed(limited):
            self._waiting.setdefault(key, deque()).appendleft(question)
            self._has_new_questions = True

    def _send(self, question: _Question) -> None:
        with suppress(KernelError):  # the device is down
            if (mac := self._capture.mac(question.device)) is not None:
                frame = neighbors.question(mac, question.address, question.source)
                if question.receiver is not None:
                    frame = question.receiver + frame[len(question.receiver) :]
                self._capture.send(question.device, frame)

    def _send_waiting(self) -> float:
        """Send the questions whose turns have come. Returns the seconds until the next attempt; 0 if none is left."""
        delays = []
        for queue in self._waiting.values():
            for _ in range(min(len(queue), _BURST)):
                device, address, *_ = queue[0]
                if delay := self._pace.take_turn(device, address.version):
                    delays.append(delay)
                    break
                self._send(queue.popleft())
                self._answers_due = time.monotonic() + ANSWER_SECONDS
            else:
                if queue:
                    delays.append(_BURST_SECONDS)
        return min(delays, default=0.0)

    def close(self) -> None:
        self._pace.close()
        self._capture.close()

    def adverts(self, seconds: float) -> Iterator[tuple[Micros, str, Advert]]:
        """Yield the advertisements that arrive in this time, with the time of day and the device.

        It takes longer if new questions must wait for their turns.
        """
        began = time.monotonic()
        asking_seconds = max(seconds, self._asking_seconds) if self._has_new_questions else seconds
        self._has_new_questions = False
        deadline = began + asking_seconds
        while time.monotonic() < deadline and (delay := self._send_waiting()):
            self.show_progress(sum(map(len, self._waiting.values())))
            yield from self._listen(delay)
            if self._must_ask_all:
                deadline = max(deadline, self._answers_due + asking_seconds)
        yield from self._listen(max(began + seconds, self._answers_due) - time.monotonic())

    def _listen(self, seconds: float) -> Iterator[tuple[Micros, str, Advert]]:
        for at, device, frame in self._capture.frames(seconds):
            if isinstance(seen := decode(frame), Advert):
                yield at, device, seen
            elif isinstance(seen, Carp):
                self.carp[device, seen.virtual_host_id] = seen.source
            elif (answer := neighbors.decode_ownership(frame)) is not None and answer.is_answer:
                self._note_answer((device, answer.address), answer)

    def _note_answer(self, place: Place, answer: neighbors.Ownership) -> None:
        if not self._is_foreign(answer.mac):
            return
        if place in self._ordinary_answers:
            self._ordinary_answers[place].add(answer.mac)
        elif not self._ordinary_answers and answer.is_for_all and place in self._places:
            self.answers.setdefault(place, answer.mac)
            self.all_answers.setdefault(place, set()).add(answer.mac)

    def _is_foreign(self, mac: bytes) -> bool:
        """Another of our interfaces can be in the same network. All masters have the same virtual MAC address."""
        return mac not in self._own or is_virtual_mac(mac)
