"""Who had which virtual addresses when: the timeline of a director and of those that it knows, from stored events.

`outages` adds the times in which a pool of the master served nobody.
"""

from __future__ import annotations

import re
from bisect import bisect
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import field, replace
from itertools import chain, pairwise
from operator import attrgetter
from typing import Final, TypeVar

from pyvrrp.core.notes import Kind
from pyvrrp.core.vrrp.snapshot import NONE_HEARD, Cause, InstanceSnapshot, sentence_of
from pyvrrp.data_classes import frozen, mutable
from pyvrrp.net import is_address
from pyvrrp.observe.events import Event, describe_as_cause, public_event
from pyvrrp.observe.known_directors import KnownDirector, merge_events, own_history, read_known_directors, saved_at
from pyvrrp.observe.others import own_addresses
from pyvrrp.observe.outages import Mastership, Outage, find_outages
from pyvrrp.time_units import MINUTE, SECOND, Micros

HERE: Final = "this machine"
MASTER: Final = "MASTER"
OFF: Final = "STOP"
_DELETED: Final = "DELETED"
_CLOCK_TOLERANCE: Final[Micros] = SECOND // 10
"""Shorter periods with no owner, or with two, may be caused by clock skew."""
_PROPAGATION_DELAY: Final[Micros] = 15 * SECOND
"""The time in which a change of state on another director becomes known here (`extensions.peers.pair`)."""
T = TypeVar("T", "StateSpan", "Ownership")
_BEGIN: Final = attrgetter("begin")
_DAY: Final[Micros] = 24 * 60 * MINUTE
_KILLED: Final = "pyvrrpd was killed"
_STAYED: Final = "no other director had taken over"
"""In the cause of a takeover: since the end of a worker that was MASTER, the addresses have stayed here."""
_FIRST: Final = sentence_of(Cause.MASTER_DOWN, NONE_HEARD)
"""The cause of a takeover without a master before it."""
_ELECTION: Final[Micros] = 5 * SECOND
"""A BACKUP that hears no master usually takes over in this time."""
_SILENCE: Final = re.compile(r"last one (?:came )?([0-9]{1,9}(?:[.][0-9]+)?) s before|the master stopped")
"""In the cause of a takeover: the last master has ended, and for how long the addresses had no owner."""


@frozen(kw_only=True)
class StateSpan:
    """A period in which an instance had one state."""

    begin: Micros
    """Since 1970."""
    end: Micros
    state: str
    """`MASTER` and so on; `STOP` while the director was off."""


@frozen(kw_only=True)
class Ownership:
    """A period in which the same directors had the addresses."""

    begin: Micros
    """Since 1970."""
    end: Micros
    """The present time, if the period has not ended."""
    owners: tuple[str, ...]
    """The directors: none, one, or several at once."""
    causes: tuple[str, ...] = ()
    """Why that began, and the causes of the cause."""
    is_end_known: bool = True
    """False: at its end, the connection to the owner was lost."""


@frozen(kw_only=True)
class AddressHistory:
    """Who had the addresses of an instance."""

    instance: str
    """Its name on the first director."""
    addresses: tuple[str, ...]
    """Empty if the events are from a release that did not store them."""
    directors: tuple[tuple[str, tuple[StateSpan, ...]], ...]
    """The states of the instance on each director."""
    owners: tuple[Ownership, ...]
    """What follows from them, where it is known."""

    @property
    def title(self) -> str:
        """``192.0.2.10 and 2 more``."""
        more = f" and {len(self.addresses) - 1} more" if len(self.addresses) > 1 else ""
        return f"{self.addresses[0]}{more}" if self.addresses else self.instance


@frozen(kw_only=True)
class Timeline:
    begin: Micros
    end: Micros
    histories: tuple[AddressHistory, ...] = ()
    outages: tuple[Outage, ...] = ()
    """Oldest first."""


def read_timeline(
    directory: str, begin: Micros | None, end: Micros, live: Iterable[KnownDirector] = (), *, public: bool = False
) -> Timeline:
    """The timeline from the events in a directory. Raises ControlError.

    `begin`: None for the last day, or for a longer time if nothing has changed in it, but not before the first event.
    `live`: what the running daemon has received. The file can lack the latest events, unless a stop has saved them.
    `public`: with only the causes that the status page may show.
    """
    found = {HERE: own_history(directory)}
    last = [event for event in found[HERE] if event.kind in (Kind.STATE, Kind.DAEMON)][-1:]
    ended = last[0].at if last and last[0].state == OFF else end  # this daemon has received nothing since then
    lost: dict[str, Micros] = {}
    heard: dict[str, Micros] = {}
    has_stopped = ended < end
    saved_until = ended if has_stopped else min(end, saved_at(directory))
    received = {director.address: director for director in live}
    for director in _merge_directors(read_known_directors(directory), received.values()):
        known_until = ended if director.address in received else saved_until
        events = filter(None, (stored.read() for stored in director.events))
        found[director.address] = [event for event in events if event.at <= end]  # others would be from a wrong clock
        lost[director.address] = known_until if director.is_there else min(director.since, known_until)
        complete_until = known_until - _PROPAGATION_DELAY  # later events may not have arrived
        if director.is_there and director.since < complete_until:
            heard[director.address] = complete_until
    if public:
        found = {director: list(map(public_event, history)) for director, history in found.items()}
    if begin is None:
        changes = (event for history in found.values() for event in history if event.kind in (Kind.STATE, Kind.POOL))
        times = [event.at for event in changes] or [end]
        begin = max(min(end - _DAY, max(times) - _DAY // 24), min(times) - SECOND)
    return make_timeline(found, begin, end, lost, heard)


def _merge_directors(saved: Iterable[KnownDirector], live: Iterable[KnownDirector]) -> Iterable[KnownDirector]:
    """Combine both sources: the daemon knows the present state, and the file can have older events."""
    by_address = {director.address: director for director in saved}
    for director in live:
        before = by_address.get(director.address)
        events = merge_events(before.events if before else (), director.events)
        by_address[director.address] = replace(director, events=events)
    return by_address.values()


def with_present_names(timeline: Timeline, instances: Iterable[InstanceSnapshot]) -> Timeline:
    """The timeline with the names and all virtual addresses that the instances of this director have now.

    Events have only the first addresses, and those before a reload do not know what it has changed.
    """
    present = {instance.name: tuple(own_addresses(instance)) for instance in instances}
    by_address = {address: name for name, addresses in present.items() for address in addresses}
    histories = []
    for history in timeline.histories:
        name = (
            history.instance
            if history.instance in present
            else next(filter(None, map(by_address.get, history.addresses)), "")
        )
        found = replace(history, instance=name, addresses=present[name] or history.addresses) if name else history
        histories.append(found)
    names: dict[str | None, str] = {
        old.instance: new.instance for old, new in zip(timeline.histories, histories, strict=True)
    }
    outages = (replace(outage, instance=names.get(outage.instance, outage.instance)) for outage in timeline.outages)
    return replace(timeline, histories=tuple(histories), outages=tuple(outages))


def make_timeline(
    events: dict[str, list[Event]],
    begin: Micros,
    end: Micros,
    lost: dict[str, Micros] | None = None,
    heard: dict[str, Micros] | None = None,
) -> Timeline:
    """The timeline from the events of several directors, oldest first.

    `lost`: those of which nothing is known since that time. `heard`: those whose older events have all arrived.
    """
    lost, heard = lost or {}, heard or {}
    tracks = [
        track
        for name, history in events.items()
        for track in _tracks(name, history, min(end, lost.get(name, end)), heard.get(name, 0))
    ]
    histories = []
    masterships: dict[tuple[str, str], list[Mastership]] = {}
    while tracks:
        same = [track for track in tracks if track is tracks[0] or _is_same(track, tracks[0])]
        tracks = [track for track in tracks if track not in same]
        spans = _spans_by_director(same)
        histories.append(_history(same, spans, begin, end))
        for track in same:
            as_master = (span for span in spans[track.director] if span.state == MASTER)
            periods = [Mastership(same[0].instance, span.begin, span.end) for span in as_master]
            masterships |= {(track.director, change.subject): periods for change in track.changes}  # all its names
    known = (history for history in histories if any(spans for _, spans in history.directors))
    outages = find_outages(events, masterships, begin, end, lost)
    return Timeline(begin=begin, end=end, histories=tuple(known), outages=outages)


@mutable(eq=False)
class _Track:
    """An instance on one director."""

    director: str
    instance: str
    addresses: tuple[str, ...]
    changes: list[Event]
    last: Micros
    """Nothing is known after this time."""
    heard: Micros
    """All its changes before this time have arrived."""
    pauses: list[Event] = field(default_factory=list)
    """The ends of times in which the director did not run, while it was MASTER."""

    def shares_address(self, other: _Track) -> bool:
        return not set(self.addresses).isdisjoint(other.addresses)


def _tracks(director: str, events: Sequence[Event], last: Micros, heard: Micros) -> list[_Track]:
    states: dict[str, list[Event]] = {}
    for event in sorted(events, key=lambda event: event.at):
        if event.kind == Kind.STATE and event.state is not None:
            states.setdefault(event.subject, []).append(event)
    tracks: list[_Track] = []
    for name, changes in states.items():
        addresses = next(
            (found for change in reversed(changes) if (found := tuple(filter(is_address, change.names)))), ()
        )
        new = _Track(director, name, addresses, changes, last, heard)
        former = next(
            (track for track in tracks if track.changes[-1].at <= changes[0].at and track.shares_address(new)), None
        )
        if former is None:
            tracks.append(new)
        else:  # a reload has given it another name
            former.instance, former.addresses, former.changes = name, addresses, [*former.changes, *changes]
    for event in events:
        if event.kind == Kind.PAUSE:
            for track in tracks:
                track.pauses += [event] if event.subject == track.instance else []
    return tracks


def _is_same(track: _Track, other: _Track) -> bool:
    """Whether both are for the same addresses. Their names can differ."""
    if track.director == other.director:
        return False
    if track.addresses and other.addresses:
        return track.shares_address(other)
    return track.instance == other.instance


def _spans_by_director(tracks: Sequence[_Track]) -> dict[str, list[StateSpan]]:
    _extend_master(tracks)
    changes = (event for track in tracks for event in track.changes)
    silences = sorted((at, event.at) for event in changes if (at := _silent_since(event)) is not None)
    return {track.director: list(_spans(track, silences)) for track in tracks}


def _history(
    tracks: Sequence[_Track], spans: Mapping[str, Sequence[StateSpan]], begin: Micros, end: Micros
) -> AddressHistory:
    vacancies = [vacancy for track in tracks for vacancy in _vacancies(track)]
    known_until = _all_known_until(tracks, spans, end)
    return AddressHistory(
        instance=tracks[0].instance,
        addresses=next((track.addresses for track in tracks if track.addresses), ()),
        directors=tuple((name, tuple(_clipped(found, begin, end))) for name, found in spans.items()),
        owners=tuple(_clipped(_ownerships(spans, _causes(tracks), vacancies, known_until), begin, end)),
    )


def _extend_master(tracks: Sequence[_Track]) -> None:
    """In a pair, a director that was MASTER when the connection was lost counts as MASTER while this one hears a
    master."""
    here = next((track for track in tracks if track.director == HERE), None)
    for candidate in tracks:
        if here is None or candidate is here or len(tracks) > 2 or candidate.changes[-1].state != MASTER:
            continue
        before = [event for event in here.changes if event.at <= candidate.last]
        if before and before[-1].state == "BACKUP":
            candidate.last = next((event.at for event in here.changes[len(before) :]), here.last)


def _all_known_until(tracks: Sequence[_Track], spans: Mapping[str, Sequence[StateSpan]], end: Micros) -> Micros:
    """Until when the changes of the other directors have arrived."""
    last = {name: periods[-1].state for name, periods in spans.items() if periods and name != HERE}
    running = (track.changes[-1].at for track in tracks if last.get(track.director, OFF) != OFF)
    return min((max(at, end - _PROPAGATION_DELAY) for at in running), default=end)


def _silent_since(event: Event) -> Micros | None:
    """When the director of this takeover heard the last master; None: the event is something else."""
    found = next((found for cause in event.causes if (found := _SILENCE.search(cause))), None)
    return None if found is None or event.state != MASTER else event.at - round(float(found[1] or 0) * SECOND)


def _is_failover(event: Event) -> bool:
    """Events of 0.15.0 and earlier have the value of the cause instead of its sentence."""
    return Cause.FAILOVER in event.causes or "".join(event.causes[:1]).startswith(sentence_of(Cause.FAILOVER))


def _vacancies(track: _Track) -> Iterator[tuple[Micros, Micros]]:
    """The times in which this director was BACKUP and heard no master."""
    for event, following in zip(track.changes, [*track.changes[1:], None], strict=True):
        end = track.last if following is None else following.at
        if event.state == "BACKUP" and _is_failover(event):
            yield event.at, end
        elif event.state == "BACKUP" and following is not None and following.state == MASTER:
            silent = event.at if _FIRST in following.causes else _silent_since(following) or end
            yield silent if silent < end else end - _ELECTION, end


def _spans(track: _Track, silences: Sequence[tuple[Micros, Micros]]) -> Iterator[StateSpan]:
    """The states one after another. `silences`: when directors heard a master for the last time, and took over."""
    for event, following in zip(track.changes, [*track.changes[1:], None], strict=True):
        state, end = event.state or OFF, track.last if following is None else following.at
        if state == "BACKUP" and following is not None and any(cause.endswith(_STAYED) for cause in following.causes):
            state = MASTER
        if state == _DELETED:  # until a reload adds it again, it has no state
            continue
        if state == MASTER and (track.director != HERE if following is None else _KILLED in following.causes):
            # A killed director writes no last event, but another director has noticed its silence.
            # If it had ended and were back, it would have reported that. Otherwise, only its advertisements were lost.
            heard = track.heard if following is None else 0
            noticed, replaced = next(
                (silence for silence in silences if max(event.at, heard) < silence[0] < end), (None, end)
            )
            if noticed is not None:
                yield StateSpan(begin=event.at, end=noticed, state=state)
                yield StateSpan(begin=noticed, end=replaced if following is None else end, state=OFF)
                continue
        if event.at < end:
            yield StateSpan(begin=event.at, end=end, state=state)


def _causes(tracks: Sequence[_Track]) -> dict[Micros, tuple[str, ...]]:
    """What happened at each time. A takeover is more important than what ended."""
    changes = sorted(
        ((event, track.director) for track in tracks for event in track.changes), key=lambda entry: entry[0].at
    )
    found: dict[Micros, tuple[str, ...]] = {}
    takeovers: dict[Micros, tuple[str, ...]] = {}
    end: Event | None = None
    why_ended: tuple[str, ...] = ()
    for event, director in changes:
        why = describe_as_cause(event.kind, director, event.text), *event.causes
        if event.state != MASTER:
            found[event.at] = why
            if event.text.startswith(f"{MASTER} to "):
                end, why_ended = event, why
            continue
        if (
            end is not None
            and event.at - end.at < _ELECTION
            and any(cause.startswith(Cause.PRIORITY_ZERO) for cause in event.causes)
        ):
            why += why_ended  # the other director has only reported that it stops
        takeovers[event.at] = why
        if (silent := _silent_since(event)) is not None:
            found.setdefault(silent, event.causes)
    for track in tracks:
        for pause in track.pauses:
            before = [at for at in takeovers if at <= pause.at + _CLOCK_TOLERANCE and at > pause.at - _duration(pause)]
            for at in before:  # another director took over meanwhile
                takeovers[at] = f"{track.director}: {pause.text}", *takeovers[at]
    return found | takeovers


def _duration(pause: Event) -> Micros:
    seconds = re.search(r"[0-9]{1,9}(?:[.][0-9]+)?", pause.text)
    return round(float(seconds[0]) * SECOND) if seconds else 0


def _ownerships(
    spans: Mapping[str, Sequence[StateSpan]],
    causes: Mapping[Micros, tuple[str, ...]],
    vacancies: Sequence[tuple[Micros, Micros]],
    known_until: Micros,
) -> Iterator[Ownership]:
    """Who had the addresses, without periods that are shorter than the clock tolerance.

    If this machine did not have them, and the state of another director is unknown, that one may have had them. A
    BACKUP hears a master, perhaps an unknown one, except in the `vacancies`. `known_until`: later changes of other
    directors may not have arrived yet.
    """
    times = sorted(
        {*chain(*vacancies), *(at for periods in spans.values() for span in periods for at in (span.begin, span.end))}
    )
    last: Ownership | None = None
    for begin, end in pairwise(times):
        present = (
            (name, periods[bisect(periods, begin, key=_BEGIN) - 1]) for name, periods in spans.items() if periods
        )
        states = {name: span.state for name, span in present if span.begin <= begin < span.end}
        owners = tuple(name for name, state in states.items() if state == MASTER)
        is_known = len(states) == len(spans) > 1
        if begin > known_until and len(owners) != 1:
            owners, is_known = tuple(name for name in owners if name == HERE), False
        if not owners and "BACKUP" in states.values():
            is_known = is_known and any(since <= begin < until for since, until in vacancies)
        if not owners and not is_known:
            if last is not None:
                yield replace(last, is_end_known=states.keys() >= set(last.owners))
            last = None
            continue
        if last is not None and (owners == last.owners or (len(owners) != 1 and end - begin < _CLOCK_TOLERANCE)):
            last = replace(last, end=end)
            continue
        if last is not None:
            yield last
        last = Ownership(begin=begin, end=end, owners=owners, causes=causes.get(begin, ()))
    if last is not None:
        yield last


def _clipped(spans: Iterable[T], begin: Micros, end: Micros) -> Iterator[T]:
    """The parts within this period."""
    for span in spans:
        if span.begin < end and span.end > begin:
            yield replace(span, begin=max(span.begin, begin), end=min(span.end, end))
