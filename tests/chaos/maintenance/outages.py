"""The rule for new clients: they are served whenever a healthy director runs, after the time of a failover.

That time begins again whenever the condition of a director changes, for example when its start is complete. A director
that drains before a restart or a reboot counts as healthy, because it decides itself how long that takes.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import NamedTuple

RECOVERY = 5
"""So many successful attempts in a row end an outage."""


class Condition(NamedTuple):
    """What the test knows about a director."""

    service: str
    """`off`, `killed`, `inactive`, `starting`, `running`, `restarting` or `stopping`."""
    has_proxy: bool = True
    in_maintenance: bool = False


Situation = tuple[Condition, ...]


class Attempt(NamedTuple):
    at: float
    situation: Situation
    server: str | None
    """The director that has answered."""


class Outage(NamedTuple):
    began: float
    seconds: float
    situation: Situation


def must_serve(situation: Situation, *, has_weight: bool) -> bool:
    """A director in maintenance has priority 1. So it loses against one whose dead proxy only costs a weight."""
    available = [director for director in situation if director.service in ("running", "restarting")]
    has_useless_rival = has_weight and any(
        not director.has_proxy and director.service in ("starting", "running") for director in situation
    )
    return any(director.has_proxy and not (director.in_maintenance and has_useless_rival) for director in available)


def find_outages(attempts: Iterable[Attempt]) -> Iterator[Outage]:
    """Yield the periods in which attempts failed while the situation stayed the same."""
    outage, successes = None, 0
    for at, situation, server in attempts:
        successes = 0 if server is None else successes + 1
        if outage is not None and (successes == RECOVERY or situation != outage.situation):
            yield outage
            outage = None
        if server is None:
            began = at if outage is None else outage.began
            outage = Outage(began, at - began, situation)
    if outage is not None:
        yield outage
