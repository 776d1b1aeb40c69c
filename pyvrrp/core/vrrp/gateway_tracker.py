"""Decides whether one instance is cut off from the network of its interface (`track_gateway`).

In each round, the director asks for the router and for a VIP on that interface (the front), and for a VIP on other
interfaces. Advertisements do not count: they prove only one direction, and the state FAULT discards them.

1. The instance is cut off if nobody has answered in front for three rounds, while another machine (a rival) has a VIP
   elsewhere. One answer in front ends that, and so do three rounds without the rival.
2. A silence proves nothing if it has lasted long, or if it is known to occur on a connected director: the master
   answers without the router, the master answers no probes, or the router has come with the VIPs and has not answered.
3. A master ignores machines that had its VIP while the router answered. They have not replaced it.
4. A master announces its VIPs again when a rival has gone, and while its cut-off predecessor stays: neighbors may
   point to that machine.

The rule counts rounds instead of time. So a paused process or a limit for ARP only makes it slower.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from ipaddress import ip_address
from typing import Final, NamedTuple

from pyvrrp.core.vrrp.snapshot import GatewaySnapshot
from pyvrrp.model.tracked_gateway import Sides
from pyvrrp.net import Address, Place
from pyvrrp.time_units import MILLISECOND, SECOND, Micros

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
_UNANSWERED_ROUNDS: Final = ROUNDS + 2
"""Probes do not pass if an advertising master misses so many. Four quick rounds can follow its last advertisement."""

Answers = Mapping[Place, tuple[str, ...]]


class Situation(NamedTuple):
    """What the instance did during a round."""

    is_master: bool
    """It had the VIPs during the whole round."""
    is_waiting: bool
    """Something else keeps it out of the election, such as a link that is down."""
    hears_second_master: bool
    follows_master: bool = False
    """It is a backup, and an advertisement has arrived lately."""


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
        """A rival has shown itself, and no announcement has followed it while the router answered."""
        self._rounds_since_announcement = ROUNDS
        self._has_predecessor = False
        """Whether a holder has stayed since this instance was a backup."""
        self._unanswered_probes: dict[str, int] = {}
        """By interface, how many probes in a row the master has not answered, although it advertised."""

    @property
    def is_armed(self) -> bool:
        """Whether a silence in front would count."""
        return self.router is not None and (self._is_fresh or self._is_confirmed)

    @property
    def _is_fresh(self) -> bool:
        is_recent = self._silence_age * QUICK_INTERVAL <= self.sides.takeover_time + _MARGIN
        return is_recent and self._answers_without_router < _DEAD_ROUTER_ROUNDS and self._passes_probes(self.interface)

    def _passes_probes(self, interface: str) -> bool:
        return self._unanswered_probes.get(interface, 0) < _UNANSWERED_ROUNDS

    @property
    def needs_each_round(self) -> bool:
        """Whether each round must ask for its VIPs. Otherwise the instances take turns."""
        return self.is_urgent or bool(self.fault) or self._is_confirmed

    def questions(self, *, is_master: bool) -> tuple[Place, ...]:
        """Return the VIPs to ask for. Switches limit ARP packets, so a master asks in front only if that can matter."""
        suspects_cut = self._holder_misses == 0 and (self._router_misses > 0 or self._has_predecessor)
        return self.sides.places if suspects_cut or not is_master else self.sides.others

    def configure(self, sides: Sides, router: Address | None, *, is_master: bool = False) -> None:
        """The counts stay with another router, because a kernel that is cut off tries its routers in turn."""
        if router != self.router and is_master and not self._router_misses:
            self._answers_without_router = _DEAD_ROUTER_ROUNDS  # it may never answer this director's own address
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
        self._count_front(from_router, from_front, situation)
        self._count_probes(answers, situation)
        if elsewhere:
            self._count_holders(elsewhere, situation, has_router=bool(from_router))
        is_silent = from_router == () and from_front == ()
        self._judge(self._find_rival(elsewhere) if is_silent else None, situation)
        self._count_announcements(announced)
        if not situation.is_master:
            self._owes_announcement = False
            self._holder_answers = 0
        must_announce = situation.is_master and bool(elsewhere) and self._is_announcement_due(from_front)
        if must_announce:
            self._rounds_since_announcement = 0
            self._owes_announcement = self._router_misses > 0  # then it may not reach the neighbors in front
        self.is_urgent = from_router is not None and self._is_decision_near(situation)
        return must_announce

    def _count_router(self, macs: tuple[str, ...] | None, situation: Situation) -> None:
        """`macs` is None if the question was not sent. That is no miss."""
        if macs:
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

    def _count_front(
        self, from_router: tuple[str, ...] | None, from_vip: tuple[str, ...] | None, situation: Situation
    ) -> None:
        if from_router or from_vip:
            self._end_silence()
        if from_router == () and from_vip:
            self._answers_without_router += 1
        elif from_router == () and (from_vip == () or situation.is_master):
            self._front_misses += 1

    def _count_probes(self, answers: Answers, situation: Situation) -> None:
        """Some switches drop ARP packets from 0.0.0.0. Only a connected backup can find that out."""
        for interface, vip in self.sides.places:
            macs = answers.get((interface, vip))
            if macs or (situation.is_master and interface != self.interface):
                self._unanswered_probes.pop(interface, None)
            elif macs == () and situation.follows_master and not self._router_misses:
                self._unanswered_probes[interface] = self._unanswered_probes.get(interface, 0) + 1

    def _end_silence(self) -> None:
        self._front_misses = 0
        self._is_confirmed = False
        self.fault = ""

    def _count_holders(self, elsewhere: Answers, situation: Situation, *, has_router: bool) -> None:
        holders = {mac for macs in elsewhere.values() for mac in macs}
        if not holders:
            self._holder_answers = 0
            self._holder_misses += 1
            if self._holder_misses >= ROUNDS:
                self._ignored.clear()
                self._has_predecessor = False
            return
        self._holder_answers += 1
        self._holder_misses = 0
        self._owes_announcement = True
        if not situation.is_master:
            self._has_predecessor = True
        elif has_router and len(self._ignored) < MAX_MACS:
            self._ignored |= holders

    def _count_announcements(self, announced: Collection[Place]) -> None:
        """An announcement shows a rival that may have left before the next question.

        One that follows ours may be the reply of a master that gets no answer to its probes. That must end.
        """
        if self._rounds_since_announcement < ROUNDS:
            self._rounds_since_announcement += 1
        elif any(place in announced for place in self.sides.others):
            self._owes_announcement = True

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

    def _is_announcement_due(self, from_front: tuple[str, ...] | None) -> bool:
        if not self._owes_announcement:
            return False
        if self._router_misses:
            # This master may be cut off. It draws the servers only once, after a rival has really answered and left.
            return self._holder_misses == ROUNDS
        if self._holder_misses:
            return True
        # The older of two masters stays quiet, so that they do not take the neighbors from each other.
        is_predecessor_cut_off = self._has_predecessor and from_front == () and self._passes_probes(self.interface)
        return is_predecessor_cut_off and self._holder_answers % ROUNDS == 0

    def _is_decision_near(self, situation: Situation) -> bool:
        if self.fault:
            return self._rival_misses > 0
        if self._owes_announcement and self._holder_answers < _NEW_RIVAL_ROUNDS and not self._has_predecessor:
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
            has_predecessor=self._has_predecessor,
            unanswered_on=tuple(name for name, _ in self.sides.places if not self._passes_probes(name)),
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
        self._has_predecessor = previous.has_predecessor
        self._unanswered_probes = dict.fromkeys(previous.unanswered_on, _UNANSWERED_ROUNDS)
        if previous.router_answers is False:
            self._router_misses = ROUNDS
        if not previous.is_armed:
            self._answers_without_router = _DEAD_ROUTER_ROUNDS
