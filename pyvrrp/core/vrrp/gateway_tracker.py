"""Decides whether one instance is cut off from the network of its interface (`track_gateway`).

In each round, the director asks for the router and for a VIP on that interface (the front), and for a VIP on other
interfaces. Advertisements do not count: they prove only one direction, and the state FAULT discards them.

1. The instance is cut off if nobody has answered in front for three rounds, while another machine (a rival) has a VIP
   elsewhere. One answer in front ends that, and so do three rounds without the rival.
2. A router that has long been silent proves nothing, and neither does one without which the master still answers.
3. A master ignores machines that had its VIP while the router answered. They have not replaced it.
4. A master announces its VIPs again when a rival has gone or the router is back: neighbors may point to the rival.

The rule counts rounds instead of time. So a paused process or a limit for ARP only makes it slower.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from ipaddress import ip_address
from typing import Final, NamedTuple

from pyvrrp.core.vrrp.snapshot import GatewaySnapshot
from pyvrrp.model.tracked_gateway import Sides
from pyvrrp.net import Address, Place
from pyvrrp.units import MILLISECOND, SECOND, Micros

CALM_INTERVAL: Final[Micros] = SECOND
QUICK_INTERVAL: Final[Micros] = 300 * MILLISECOND
"""The time between two rounds while a decision is near."""
ANSWER_TIME: Final[Micros] = 100 * MILLISECOND
"""How long a round waits for answers. Later ones count in the next round."""
ROUNDS: Final = 3
"""How many rounds in a row make a result certain."""
MAX_MACS: Final = 16
"""More machines with one address are not remembered, because anyone in the network can send answers."""
_MARGIN: Final[Micros] = 3 * SECOND
"""The silence of the router counts for the takeover time and this margin."""
_DEAD_ROUTER_ROUNDS: Final = 2
"""The router is dead if the master has answered without it so often. One such round can be the moment of a cut."""
_OLDER_MASTER_ROUNDS: Final = ROUNDS + 5
"""After so many misses, a rival has decided too, even if its first miss was a whole `CALM_INTERVAL` later."""
_NEW_RIVAL_ROUNDS: Final = 10
"""For so many rounds, a master expects that a rival leaves soon."""

Answers = Mapping[Place, tuple[str, ...]]


class Situation(NamedTuple):
    """What the instance did during a round."""

    is_master: bool
    """It had the VIPs during the whole round."""
    is_waiting: bool
    """Something else keeps it out of the election, such as a link that is down."""
    hears_second_master: bool


class GatewayTracker:
    def __init__(self, interface: str, sides: Sides) -> None:
        self.interface = interface
        self.sides = sides
        self.router: Address | None = None
        self.router_answers: bool | None = None
        self.last_answer: Micros | None = None
        """The last round in which `router_answers` was true. Only the status uses it."""
        self.fault = ""
        """Why the instance is cut off; empty if it is not."""
        self.is_urgent = False
        """Whether the next round must come soon."""
        self._router_misses = 0
        self._silence_age = 0
        """The misses of the router since the instance can take part in the election."""
        self._front_misses = 0
        self._answers_without_router = 0
        self._rival_answers = 0
        self._rival_misses = 0
        self._holder_answers = 0
        self._holder_misses = 0
        """Holders are all other machines with a VIP elsewhere: the rivals, and the ignored ones."""
        self._ignored: set[str] = set()
        self._was_master = False
        """Whether it was master at the last answer of the router."""
        self._is_confirmed = False
        """Whether the rival stayed after this instance had left. The silence then counts for as long as it lasts."""
        self._owes_announcement = False

    @property
    def is_armed(self) -> bool:
        """Whether a silence in front would count."""
        return self.router is not None and (self._is_fresh or self._is_confirmed)

    @property
    def _is_fresh(self) -> bool:
        is_recent = self._silence_age * QUICK_INTERVAL <= self.sides.takeover_time + _MARGIN
        return is_recent and self._answers_without_router < _DEAD_ROUTER_ROUNDS

    @property
    def needs_each_round(self) -> bool:
        """Whether each round must ask for its VIPs. Otherwise the instances take turns."""
        return self.is_urgent or bool(self.fault) or self._is_confirmed

    def configure(self, sides: Sides, router: Address | None) -> None:
        """The counts stay with another router, because a kernel that is cut off tries its routers in turn."""
        if router != self.router and self.router_answers:
            self.router_answers = None
        self.sides = sides
        self.router = router
        if router is None:
            self._end_silence()
            self.router_answers = None
            self.is_urgent = False

    def update(self, answers: Answers, announced: Collection[Place], situation: Situation) -> bool:
        """Count a round. Return whether the master must announce its VIPs again."""
        if self.router is None or self.sides.front is None:
            return False
        from_router = answers.get((self.interface, self.router))
        from_front = answers.get(self.sides.front)
        elsewhere = {place: answers[place] for place in self.sides.others if place in answers}
        self._count_router(from_router, situation)
        self._count_front(from_router, from_front)
        if elsewhere:
            self._count_holders(elsewhere, is_healthy_master=situation.is_master and bool(from_router))
        is_silent = from_router == () and from_front == ()
        self._judge(self._find_rival(elsewhere) if is_silent else None, situation)
        if announced and any(place in announced for place in self.sides.others):
            self._owes_announcement = True
            if self._router_misses:
                self._holder_misses = 0  # the rival may have replaced this master just after the question
        must_announce = self._take_announcement(situation, has_asked=bool(elsewhere))
        self.is_urgent = from_router is not None and self._is_decision_near(situation)
        return must_announce

    def _count_router(self, macs: tuple[str, ...] | None, situation: Situation) -> None:
        """`macs` is None if the question was not sent. That is no miss."""
        if macs:
            self._owes_announcement |= self.router_answers is False
            self.router_answers = True
            self._router_misses = self._silence_age = self._answers_without_router = 0
            self._was_master = situation.is_master
            if not situation.is_master:
                self._ignored.clear()
        elif macs is not None:
            self._router_misses += 1
            self._silence_age += 1
            if self._router_misses >= ROUNDS:
                self.router_answers = False
        if situation.is_waiting:
            self._silence_age = 0  # a switch port can be late after each loss of the link, as at a boot

    def _count_front(self, from_router: tuple[str, ...] | None, from_vip: tuple[str, ...] | None) -> None:
        if from_router or from_vip:
            self._end_silence()
        if from_router == () and from_vip:
            self._answers_without_router += 1
        elif from_router == () and from_vip == ():
            self._front_misses += 1

    def _end_silence(self) -> None:
        self._front_misses = 0
        self._is_confirmed = False
        self.fault = ""

    def _count_holders(self, elsewhere: Answers, *, is_healthy_master: bool) -> None:
        holders = {mac for macs in elsewhere.values() for mac in macs}
        if not holders:
            self._holder_answers = 0
            self._holder_misses += 1
            if self._holder_misses >= ROUNDS:
                self._ignored.clear()
            return
        self._holder_answers += 1
        self._holder_misses = 0
        self._owes_announcement = True
        if is_healthy_master and len(self._ignored) < MAX_MACS:
            self._ignored |= holders

    def _find_rival(self, elsewhere: Answers) -> Place | None:
        return next((place for place, macs in elsewhere.items() if not self._ignored.issuperset(macs)), None)

    def _judge(self, rival: Place | None, situation: Situation) -> None:
        """`rival` is None unless the round has shown both a silent front and a rival. So doubt ends the fault too."""
        if rival is None:
            self._rival_answers = 0
            self._rival_misses += 1
            if self._rival_misses >= ROUNDS:
                self.fault = ""
            return
        self._rival_answers += 1
        self._rival_misses = 0
        if self.fault:
            self._is_confirmed |= self._rival_answers >= ROUNDS
        elif self.is_armed and self._front_misses >= ROUNDS and not self._lets_rival_leave_first(situation):
            device, vip = rival
            silence = f"the router {self.router} does not answer on {self.interface}"
            self.fault = f"{silence}, and another machine has {vip} on {device}"
            self._is_confirmed = False
            self._rival_answers = 0

    def _lets_rival_leave_first(self, situation: Situation) -> bool:
        """If the switch in front is dead, two masters are cut off. The older one waits, so that not both leave."""
        is_older_master = situation.is_master and self._was_master
        rival_had_time = self._rival_answers >= ROUNDS and self._front_misses >= _OLDER_MASTER_ROUNDS
        return is_older_master and not situation.hears_second_master and not rival_had_time

    def _take_announcement(self, situation: Situation, *, has_asked: bool) -> bool:
        if not situation.is_master:
            self._owes_announcement = False
            self._holder_answers = 0
        # A master that may be cut off must not draw the servers to itself because of one lost answer.
        needed_misses = ROUNDS if self._router_misses else 1
        if self._owes_announcement and has_asked and self._holder_misses >= needed_misses:
            self._owes_announcement = False
            return True
        return False

    def _is_decision_near(self, situation: Situation) -> bool:
        if self.fault:
            return self._rival_misses > 0
        if self._owes_announcement and self._holder_answers < _NEW_RIVAL_ROUNDS:
            return True
        return self._router_misses > 0 and self._is_fresh and not situation.is_waiting

    def snapshot(self) -> GatewaySnapshot:
        return GatewaySnapshot(
            interface=self.interface,
            router=None if self.router is None else str(self.router),
            router_answers=self.router_answers,
            router_silent_since=self.last_answer if self.router_answers is False else None,
            is_cut_off=bool(self.fault),
            is_armed=self.is_armed or bool(self.fault),
            detail=self.fault,
            ignored_macs=tuple(sorted(self._ignored)),
        )

    def adopt(self, previous: GatewaySnapshot) -> None:
        """Continue with the results of another worker."""
        if previous.router is None or previous.interface != self.interface:
            return
        self.router = self.router or ip_address(previous.router)
        self.router_answers = previous.router_answers
        self.last_answer = previous.router_silent_since
        self.fault = previous.detail
        self._ignored = set(previous.ignored_macs)
        if previous.router_answers is False:
            self._router_misses = ROUNDS
        if not previous.is_armed:
            self._answers_without_router = _DEAD_ROUTER_ROUNDS
