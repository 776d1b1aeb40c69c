"""Plays a history of faults on a `Cluster`, and judges the election by what the client sees."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from dataclasses import dataclass
from enum import StrEnum
from functools import partial
from math import inf

from pyvrrp.core.vrrp.rules import DEFAULT_RULES, ElectionRules
from pyvrrp.time_units import SECOND
from tests.property.pools.helpers.cluster import Cluster, ClusterMember, Fault
from tests.property.pools.helpers.fault_histories import ALL, OF_SERVERS, ONE_WAY, SITES, History, Step

RECOVERY_TIMEOUT = 150
"""Seconds that a broken site gets at the end. The first backoff is shorter."""


class Property(StrEnum):
    RECOVERS = "the site recovers"
    ONE_MASTER = "two masters that hear each other agree within 2 s"
    SHORT_OUTAGE = "no outage lasts longer than two hold times"
    NOT_DISPLACED = "one fault does not displace a serving director for more than 1 s"
    SERVER_FAILURE = "a failure of all servers moves nothing, and leaves nothing stuck"


@dataclass
class Score:
    """The times are in seconds."""

    outage: float = 0
    """The client was not served, although some director was usable."""
    longest_outage: float = 0
    """Each start or end of a fault begins a new outage."""
    displaced: float = 0
    """The part of the outage in which the director that had served last was still ready."""
    two_masters: float = 0
    """Two directors were master, although they could hear each other."""
    moves: int = 0
    """How often the ARP entry of the client has changed."""
    is_stuck: bool = False
    """At the end, there was still an outage, or two such masters."""


class Run:
    """A history that has been played with some rules. `write` gets the lines of a timeline."""

    def __init__(
        self,
        history: History,
        rules: ElectionRules = DEFAULT_RULES,
        write: Callable[[str], object] | None = None,
    ) -> None:
        site = SITES[history.site]
        self.history = history
        self.cluster = cluster = Cluster(site.settings, site.priorities, rules, history.seed)
        self.score = Score()
        self._write = write
        self._names = dict(zip(cluster.directors, site.names, strict=True))
        self._started_at = self._counted_at = cluster.now
        self._is_outage = self._has_two_masters = False
        self._current_outage = 0.0
        self._arp_entry = cluster.master
        self._last_serving: ClusterMember | None = cluster.master
        cluster.on_change = self._observe
        cluster.trace = lambda director, text: self._trace(self._names[director], text)
        self._play()

    def _play(self) -> None:
        last_change = 0.0
        for step in self.history.steps:
            for time, begins in ((step.start, True), (step.start + step.duration, False)):
                if time != inf:
                    at = self._started_at + round(time * SECOND)
                    self.cluster.call_at(at, partial(self._apply, step, begins=begins))
                    last_change = max(last_change, time)
        # One hold time for the checks to notice the change, one to wait, and then the election.
        self.cluster.run(last_change + 2 * self.cluster.hold + 5)
        if self._is_outage or self._has_two_masters:
            self.cluster.run(RECOVERY_TIMEOUT)
        self._count_time()
        self.score.is_stuck = self._is_outage or self._has_two_masters

    def _apply(self, step: Step, *, begins: bool) -> None:
        self._count_time()
        self._current_outage = 0
        self._trace(step.target, f"{step.fault} {'begins' if begins else 'ends'}")
        for director, name in self._names.items():
            if step.target in (name, ALL):
                change = director.begin_fault if begins else director.end_fault
                change(step.fault)

    def _trace(self, who: str, text: str) -> None:
        if self._write is not None:
            self._write(f"{(self.cluster.now - self._started_at) / SECOND:8.3f} {who:6} {text}")

    def _count_time(self) -> None:
        """Add the time since the last change to the score."""
        score = self.score
        seconds = (self.cluster.now - self._counted_at) / SECOND
        self._counted_at = self.cluster.now
        if self._has_two_masters:
            score.two_masters += seconds
        if not self._is_outage:
            self._current_outage = 0
            return
        score.outage += seconds
        self._current_outage += seconds
        score.longest_outage = max(score.longest_outage, self._current_outage)
        if self._last_serving is not None:
            score.displaced += seconds

    def _observe(self) -> None:
        self._count_time()
        client, directors = self.cluster.client, self.cluster.directors
        if client.arp_entry is not self._arp_entry:
            self._arp_entry = client.arp_entry
            self.score.moves += 1
            self._trace("client", f"sends to {self._names[client.arp_entry]}")
        candidates = [each for each in directors if each.is_usable and not each.has_resigned]
        if client.is_served:
            self._last_serving = client.arp_entry
        elif self._last_serving not in candidates or not self._last_serving.is_ready:
            self._last_serving = None
        is_outage = bool(candidates) and not client.is_served
        if is_outage != self._is_outage:
            self._is_outage = is_outage
            self._trace("client", "the outage begins" if is_outage else "the outage ends")
        connected = (each for each in directors if not each.is_deaf and not each.is_mute)
        self._has_two_masters = sum(each.is_master for each in connected) > 1

    def broken_properties(self) -> Iterator[Property]:
        """With one-way loss, VRRP cannot elect one master, so fewer properties apply."""
        score, steps = self.score, self.history.steps
        loss_lasts = any(step.fault in ONE_WAY and step.duration == inf for step in steps)
        if score.is_stuck and not loss_lasts:
            yield Property.RECOVERS
        if score.is_stuck and self._servers_fail_in_split_brain():
            yield Property.SERVER_FAILURE
        if score.two_masters > 2:
            yield Property.ONE_MASTER
        if self.history.has_one_way_loss:
            return
        if score.longest_outage > 2 * self.cluster.hold:
            yield Property.SHORT_OUTAGE
        if len(steps) == 1 and score.displaced > 1:
            yield Property.NOT_DISPLACED
        if len(steps) == 1 and steps[0].fails_all_servers and score.moves:
            yield Property.SERVER_FAILURE

    def _servers_fail_in_split_brain(self) -> bool:
        """Whether the servers fail for a while, long after a lower backup has stopped hearing."""
        if len(self.history.steps) != 2:
            return False
        loss, failure = self.history.steps
        priorities = SITES[self.history.site].priorities
        return (
            loss.fault in (Fault.DEAF, Fault.FIREWALL)
            and loss.target != "a"
            and priorities[0] == max(priorities)
            and failure.fault in OF_SERVERS
            and failure.start > loss.start + self.cluster.hold + 5
            and failure.duration != inf
        )
