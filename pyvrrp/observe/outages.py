"""When a pool of the master had no working server, from the events of each director (`workers.checkers.pool_notes`)."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from typing import Final, NamedTuple

from pyvrrp.core.notes import Kind, PoolState
from pyvrrp.data_classes import frozen
from pyvrrp.observe.events import Event, is_start
from pyvrrp.time_units import SECOND, Micros

STATES: Final = frozenset({PoolState.DOWN, PoolState.SORRY, PoolState.FAIL_OPEN})
_SHORTEST: Final[Micros] = SECOND // 10
"""The clocks of the directors are not compared more exactly."""
_LONGEST_GAP: Final[Micros] = 5 * SECOND
"""An outage that continues after a failover or a restart of at most this length is one outage."""


@frozen(kw_only=True)
class Outage:
    """A period in which a virtual server of the master had no working real server for new clients."""

    virtual_server: str
    """Its name in the log: `[192.0.2.10]:tcp:80`."""
    address: str
    """`192.0.2.10:80`, or the name of a firewall mark or a group."""
    instance: str | None
    """The instance that has its address. None on a director without VRRP."""
    state: str
    """What new clients got: `DOWN` no server, `SORRY` the sorry server, `FAIL_OPEN` one that had failed its checks."""
    begin: Micros
    """Since 1970."""
    end: Micros
    """The end of the timeline, if it has not ended."""
    directors: tuple[str, ...]
    """The masters in this time."""
    causes: tuple[str, ...] = ()
    """Why it began."""
    times: int = 1
    """More than 1: the pool was flapping, and failed so often within this period."""
    is_whole: bool = True
    """False: it began before the timeline, or the connection to its director was lost before its end."""

    @property
    def title(self) -> str:
        """``TCP 192.0.2.10:80``."""
        protocol = re.search(r"\]:([a-z]+):[0-9]+$", self.virtual_server)
        return f"{protocol[1].upper()} {self.address}" if protocol else self.address


class Mastership(NamedTuple):
    """A period in which a director was MASTER of an instance."""

    instance: str | None
    """The name in the timeline. The director can have had another one."""
    begin: Micros
    end: Micros


class _Piece(NamedTuple):
    """The part of an outage that one worker of one master has seen."""

    outage: Outage
    has_recovered: bool
    """The pool itself has changed at its end, and not the master or the worker."""


def find_outages(
    events: Mapping[str, Sequence[Event]],
    masterships: Mapping[tuple[str, str], Sequence[Mastership]],
    begin: Micros,
    end: Micros,
    lost: Mapping[str, Micros],
) -> tuple[Outage, ...]:
    """The outages in a period, oldest first.

    `events`: by director. `masterships`: by director and its name of the instance. `lost`: the directors of which
    nothing is known since that time.
    """
    pieces = []
    for director, history in events.items():
        known_until = min(end, lost.get(director, end))
        for first, last in _periods(history):
            whole = _outage(director, first, known_until if last is None else min(_end_of(first, last), end))
            if last is None and known_until < end:
                whole = replace(whole, is_whole=False)
            periods = [period for name in first.names[1:] for period in masterships.get((director, name), ())]
            for instance, since, until in periods if first.names[1:] else [Mastership(None, whole.begin, whole.end)]:
                if since < whole.end and until > whole.begin:
                    is_last = until >= whole.end
                    part = replace(
                        whole,
                        instance=instance,
                        begin=max(since, whole.begin),
                        end=min(until, whole.end),
                        is_whole=whole.is_whole or not is_last,
                    )
                    has_changed = last is not None and last.kind == Kind.POOL and last.state != PoolState.STOP
                    pieces.append(_Piece(part, is_last and has_changed))
    return tuple(
        outage if outage.begin >= begin else replace(outage, begin=begin, is_whole=False)
        for outage in _joined(pieces)
        if outage.end > begin and (outage.end - outage.begin >= _SHORTEST or outage.end == end)
    )


def _periods(events: Iterable[Event]) -> Iterator[tuple[Event, Event | None]]:
    """The first event of each outage of a director, with the one that has ended it."""
    begun: dict[str, Event] = {}
    for event in sorted(events, key=lambda event: event.at):
        if event.kind == Kind.POOL and event.names:
            first = begun.get(event.names[0])
            if first is not None and (first.state, first.names, event.times) == (event.state, event.names, 1):
                continue  # from a new worker
            if first is not None and first.state == event.state and event.since is not None:
                # The pool is flapping, and the rate limit has merged the ends between both.
                begun[event.names[0]] = replace(event, since=first.since or first.at, times=first.times + event.times)
                continue
            if first is not None:
                yield begun.pop(event.names[0]), event
            if event.state in STATES:
                begun[event.names[0]] = event
        elif _ends_checks(event):
            yield from ((first, event) for first in begun.values())
            begun.clear()
    yield from ((first, None) for first in begun.values())


def _ends_checks(event: Event) -> bool:
    """After a stop or a crash, the next worker notes each outage again."""
    if event.kind == Kind.DAEMON:
        return not is_start(event)
    return event.kind == Kind.WORKER and event.subject == "checkers"


def _end_of(first: Event, last: Event) -> Micros:
    """`last` can stand for several events that the rate limit has merged."""
    return last.since if first.times == 1 and last.since is not None and last.since > first.at else last.at


def _outage(director: str, first: Event, end: Micros) -> Outage:
    return Outage(
        virtual_server=first.names[0],
        address=first.subject,
        instance=None,
        state=str(first.state),
        begin=first.since or first.at,
        end=end,
        directors=(director,),
        causes=first.causes,
        times=first.times,
    )


def _joined(pieces: Iterable[_Piece]) -> list[Outage]:
    """Join the pieces that overlap, and those that only a failover or a restart has separated."""
    found: list[_Piece] = []
    places: dict[tuple[str, str], int] = {}
    """The index of the last outage of each virtual server and state."""
    for piece in sorted(pieces, key=lambda piece: (piece.outage.begin, piece.outage.virtual_server)):
        new = piece.outage
        place = places.get((new.virtual_server, new.state))
        old = None if place is None else found[place]
        if place is None or old is None or new.begin - old.outage.end > (0 if old.has_recovered else _LONGEST_GAP):
            places[new.virtual_server, new.state] = len(found)
            found.append(piece)
            continue
        later = piece if new.end > old.outage.end else old
        outage = replace(
            old.outage,
            end=later.outage.end,
            is_whole=later.outage.is_whole,
            directors=tuple(dict.fromkeys(old.outage.directors + new.directors)),
            times=max(old.outage.times, new.times),
        )
        found[place] = _Piece(outage, later.has_recovered)
    return [piece.outage for piece in found]
