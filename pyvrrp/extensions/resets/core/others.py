"""The lists of the other directors, and which of their connections are broken."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import field
from typing import Final

from pyvrrp.data_classes import mutable
from pyvrrp.extensions.resets.core.messages import Report, decode_parts
from pyvrrp.time_units import MINUTE, SECOND, Micros
from pyvrrp.wire.connections import FourTuple

RECENT: Final[Micros] = 5 * SECOND
"""A director whose last report is older is not connected."""
SPLIT_BRAIN_TIME: Final[Micros] = 10 * SECOND
"""How long a new master waits after another director has reported that it still has the VIP. Most split brains end
sooner, and idle connections survive them."""
TEST_TIME: Final[Micros] = 30 * SECOND
"""A director that is silent for this long during its failover test has failed."""
OUTDATED: Final[Micros] = MINUTE
"""The list of a silent director is kept for this long while a VIP has a master. Without one, it is kept until the
takeover."""
MAX_DIRECTORS: Final = 32


@mutable
class Director:
    heard_at: Micros
    report: Report = field(default_factory=Report)
    parts: dict[int, str] = field(default_factory=dict)
    """A backup does not decode them."""
    outdated: set[bytes] = field(default_factory=set)
    """The VIPs for which the list no longer counts."""
    examined: frozenset[bytes] | None = None
    """The VIPs for which `broken` is complete. It is None after a change of the list."""
    broken: set[FourTuple] = field(default_factory=set)

    def take_broken(self, vips: frozenset[bytes]) -> list[FourTuple]:
        """Return the connections to these VIPs, except those that the last call has found too."""
        if vips == self.examined:
            return []
        found = decode_parts(self.parts.values(), vips) if vips else []
        before, self.broken, self.examined = self.broken, set(found), vips
        return [flow for flow in found if flow not in before]


class OtherLists:
    def __init__(self) -> None:
        self.directors: dict[str, Director] = {}

    def receive_part(self, at: Micros, peer: str, number: int, text: str) -> None:
        director = self._find(at, peer)
        director.parts[number], director.examined = text, None

    def receive_report(self, at: Micros, peer: str, report: Report) -> bool:
        """Return whether the report has news."""
        director = self._find(at, peer)
        is_news = report != director.report or at - director.heard_at >= RECENT
        director.report, director.heard_at = report, at
        director.outdated.clear()
        return is_news

    def _find(self, at: Micros, peer: str) -> Director:
        if peer not in self.directors:
            if len(self.directors) == MAX_DIRECTORS:  # directors can change their addresses
                del self.directors[min(self.directors, key=lambda known: self.directors[known].heard_at)]
            self.directors[peer] = Director(at)
        return self.directors[peer]

    def _recent_reports(self, at: Micros) -> list[Report]:
        """Return the reports of the connected directors."""
        return [director.report for director in self.directors.values() if at - director.heard_at < RECENT]

    def has_connected(self, at: Micros) -> bool:
        return bool(self._recent_reports(at))

    def may_take_over(self, at: Micros, vips: set[bytes]) -> bool:
        """Return whether a connected director can become the master of one of these VIPs."""
        return any(vips - report.in_fault for report in self._recent_reports(at))

    def held(self, at: Micros) -> set[bytes]:
        """Return the VIPs of which a connected director is the master."""
        return {vip for report in self._recent_reports(at) for vip in report.held}

    def contested(self, at: Micros, held_since: Mapping[bytes, Micros]) -> set[bytes]:
        """Return the VIPs that another director still had after this one had taken them."""
        return {
            vip
            for director in self.directors.values()
            if at - director.heard_at < SPLIT_BRAIN_TIME
            for vip in director.report.held
            if vip in held_since and director.heard_at > held_since[vip]
        }

    def expire(self, at: Micros, served: frozenset[bytes]) -> None:
        """Forget the old lists for VIPs that have a master. Their clients were told, or the link has failed."""
        for peer, director in list(self.directors.items()):
            if at - director.heard_at >= OUTDATED:
                director.outdated |= served
                if director.report.listed <= director.outdated:
                    del self.directors[peer]

    def take_broken(self, at: Micros, vips: frozenset[bytes]) -> list[FourTuple]:
        """Return the listed connections to these VIPs of this master, each once in a takeover."""
        broken = []
        for director in self.directors.values():
            is_testing = director.report.is_testing and at - director.heard_at < TEST_TIME
            listed = frozenset() if is_testing else director.report.listed - director.outdated
            broken += director.take_broken(listed & vips)
        return broken
