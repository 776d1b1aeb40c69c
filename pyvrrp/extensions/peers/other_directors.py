"""The other directors, as this one sees them: whether they are connected, and the status that they report.

The messages are untrusted input. They are limited in size, and can only prevent a planned handover, end a drain, or
make a master in maintenance hand over.
"""

from __future__ import annotations

import time
from collections import Counter
from collections.abc import Callable, Collection, Iterable, Mapping
from dataclasses import field, replace
from typing import Any, Final, TypeGuard, TypeVar

from pyvrrp.config.agreement import Settings, compare_settings
from pyvrrp.core.lvs.serving import parse_health
from pyvrrp.core.vrrp.snapshot import InstanceTracker
from pyvrrp.data_classes import frozen, mutable
from pyvrrp.extensions.link.messages import (
    DIRECTOR,
    EVENTS,
    INSTANCES,
    MAX_DIRECTORS,
    MAX_MESSAGE_LENGTH,
    POOLS,
    PORTS,
    SERVERS,
    SETTINGS,
    UNITS,
)
from pyvrrp.extensions.peers.lost_pools import Side, lost_pools
from pyvrrp.extensions.peers.this_director import ThisDirector, unpack
from pyvrrp.extensions.peers.unusable_pools import Pool, Servers, unusable_pools, with_unusable_pools
from pyvrrp.kernel.timer import monotonic
from pyvrrp.model.tracked_pools import Health
from pyvrrp.net import is_address
from pyvrrp.observe.codec import MismatchError, from_json, parse_json
from pyvrrp.observe.known_directors import KnownDirector
from pyvrrp.observe.others import OtherDirector, OtherInstance, OtherServer, OtherUnit
from pyvrrp.site.port_comparison import ServedPort
from pyvrrp.terminal import printable
from pyvrrp.time_units import MINUTE, SECOND, Instant, Micros

T = TypeVar("T")
SHARES_DRAINS_KEY: Final = "shares_drains"
RELEASED_VIPS_KEY: Final = "was_master"
"""The key in a director's description that says whether it has given up a VIP since its start."""
_MAX_WORD_LENGTH: Final = 200
"""Maximum length of a name or a reason."""
_MAX_INSTANCES: Final = 250
"""Maximum number of instances in a message."""
_MAX_SERVERS: Final = 100
"""Maximum number of real servers that are listed because their health differs."""
_MAX_DIFFERENCES: Final = 20
_MAX_TRACKERS: Final = 20
_MAX_UNITS: Final = 250
_DELAY: Final[Micros] = SECOND
"""Messages usually arrive earlier."""
_RECONNECT_TIMEOUT: Final[Micros] = 8 * SECOND
"""The time that a director has to connect again. After a takeover, the directors need a second or two."""
_MAX_AGE: Final[Micros] = 30 * 24 * 60 * MINUTE
"""The time after which a lost director is forgotten, if another one is there."""
_EPOCHS: Final = range(100 * 366 * 24 * 60 * MINUTE)
"""Plausible times of another director, since 1970."""


@frozen(kw_only=True)
class Peer:
    """What `share_drains` and commands must know about another director."""

    is_connected: bool
    is_expected: bool
    """It is connected, or may connect again in a moment, as after a takeover."""
    ignores_orders: bool
    """It has described itself without `share_drains`."""


@mutable
class _Director:
    """What is known of another director."""

    since: Instant
    """When it was connected, or when it disappeared."""
    name: str = ""
    is_there: bool = False
    problem: str = ""
    """Why it is not connected, although it is or was MASTER."""
    left: Instant | None = None
    """When it was last connected, if it is not now."""
    texts: dict[str, str] = field(default_factory=dict)
    """Its last message of each topic."""
    results: dict[str, tuple[tuple[object, ...], Any]] = field(default_factory=dict)
    """Cache of parsed messages, with their inputs: most messages do not change."""
    clock_ahead: Micros = 0
    round_trip: Micros | None = None
    """Round-trip time of the measurement of `clock_ahead`."""
    is_self: bool = False
    """It is this director: a master relays the messages that it sent from a former address."""


class OtherDirectors:
    def __init__(self, own_id: str = "") -> None:
        """`own_id`: this director puts it into the description of itself."""
        self._own_id = own_id
        self._directors: dict[str, _Director] = {}
        """By address."""
        self._named: dict[str, tuple[str, ...]] = {}
        """The directors that are connected to a master, by its address. It relays their messages."""
        self._role: tuple[bool, Instant] | None = None
        """Whether this director is MASTER, and since when. The others must find that out before they connect."""
        self.seen: tuple[OtherDirector, ...] | None = None
        """All of them, for `Status.other_directors`."""
        self.is_current = False
        """Whether `seen` has all that is known."""

    def remember(self, known: Iterable[KnownDirector]) -> None:
        """Add what an earlier daemon has known. A director that was there then is missing since now."""
        now = monotonic()
        for stored in known:
            since = now if stored.is_there else min(now, stored.since - epoch())
            found = self._directors.setdefault(stored.address, _Director(since))
            if not (found.is_there or found.name):  # its advertisements may have come before
                found.since, found.name = since, stored.name
        self.is_current = False

    def heard(self, topic: str, peer: str, text: str) -> None:
        """Keep a message of another director."""
        director = self._arrived(peer, monotonic())
        if director is None or len(text) > MAX_MESSAGE_LENGTH:
            return
        director.texts[topic] = text
        if topic == DIRECTOR:
            found = _object(text)
            name, director.is_self = found.get("name"), bool(self._own_id) and found.get("id") == self._own_id
            director.name = _word(name) if isinstance(name, str) else ""
        self.is_current = False

    def find(self, text: str) -> bool:
        """Remember the own address of a director that has described itself. Returns whether it is new."""
        address = _object(text[:MAX_MESSAGE_LENGTH]).get("address")
        if not isinstance(address, str) or address in self._directors or not is_address(address):
            return False
        return self._entry(address, monotonic()) is not None

    def name_others(self, master: str, text: str) -> None:
        """These directors are connected to the master."""
        if master in self._directors and len(text) <= MAX_MESSAGE_LENGTH:
            known = {address: named for address, named in self._named.items() if address in self._directors}
            self._named = known | {master: tuple(text.split()[:MAX_DIRECTORS])}
            self.is_current = False

    def compare_clock(self, peer: str, ahead: Micros, round_trip: Micros) -> bool:
        """Its clock is `ahead`, give or take half of `round_trip`. The smallest difference that is possible
        counts, because most clocks are right, and the fastest measurement, unless a later one contradicts it. Returns
        whether this is the first one."""
        director = self._directors.get(peer)
        if director is None or not 0 <= round_trip <= _RECONNECT_TIMEOUT or abs(ahead) not in _EPOCHS:
            return False
        before, error = director.round_trip, round_trip // 2
        if before is None or round_trip <= before or abs(ahead - director.clock_ahead) > error + before:
            director.clock_ahead = max(0, ahead - error) if ahead > 0 else min(0, ahead + error)
            director.round_trip, self.is_current = round_trip, False
        return before is None

    def clock_was_set(self, later: Micros) -> None:
        """The clock of this machine was stepped by `later`."""
        for director in self._directors.values():
            director.clock_ahead -= later
        self.is_current = False

    def detect_clock_step(self, peer: str, ahead: Micros) -> bool:
        """Whether the clock of this director seems to have been stepped, because a message shows the offset `ahead`."""
        director = self._directors.get(peer)
        if director is None or director.round_trip is None or abs(ahead - director.clock_ahead) < _DELAY:
            return False
        director.round_trip = None
        return True

    @property
    def addresses(self) -> tuple[str, ...]:
        return tuple(self._directors)

    def port_messages(self) -> dict[str, tuple[str, ...]]:
        """The messages about the ports of each connected director."""
        return {
            address: tuple(director.texts[topic] for topic in PORTS if topic in director.texts)
            for address, director in self._directors.items()
            if director.is_there and not director.is_self
        }

    def connected(
        self, addresses: Collection[str], timeout: Micros = _RECONNECT_TIMEOUT, *, is_master: bool = False
    ) -> bool:
        """These directors are connected. The helper reports this each second. Returns whether one has come or gone."""
        now = monotonic()
        if self._role is None or self._role[0] is not is_master:
            self._role, self.is_current = (is_master, now), False
        before = [director.is_there for director in self._directors.values()]
        if is_master:
            self._named = {}
        named = (peer for address in addresses for peer in self._named.get(address, ()))
        addresses = {*addresses, *(peer for peer in named if peer in self._directors)}
        for address in addresses:
            self._arrived(address, now)
        for address, director in self._directors.items():
            if director.is_there and address not in addresses:
                director.left, self.is_current = director.left or now, False
                if now - director.left >= timeout:
                    director.is_there, director.since, director.round_trip = False, director.left, None
                    # Its events stay: perhaps `Pair` has not saved them yet.
                    director.texts = {topic: director.texts[topic] for topic in EVENTS if topic in director.texts}
                    director.results = {}
        return before != [director.is_there for director in self._directors.values()]

    @property
    def peers(self) -> dict[str, Peer]:
        """All known directors by address. Unlike `seen`, this also has them while one comes or goes."""
        found = {}
        for address, director in self._directors.items():
            if director.is_self:
                continue
            description = director.texts.get(DIRECTOR)
            found[address] = Peer(
                is_connected=director.is_there and director.left is None,
                is_expected=director.is_there,
                ignores_orders=description is not None and not _object(description).get(SHARES_DRAINS_KEY),
            )
        return found

    def unconnected(self, master: str, problem: str) -> None:
        """This director is MASTER, but not connected: for example, it runs keepalived."""
        director = self._entry(master, monotonic())
        if director is not None and not director.is_there and director.problem != problem:
            director.problem, self.is_current = problem, False

    def _entry(self, address: str, now: Instant) -> _Director | None:
        """The director with this address. If there are too many, it replaces a lost one. None: all others are there."""
        if address not in self._directors and len(self._directors) >= MAX_DIRECTORS:
            lost = [(director.since, key) for key, director in self._directors.items() if not director.is_there]
            if not lost:
                return None
            del self._directors[min(lost)[1]]
        return self._directors.setdefault(address, _Director(now))

    def _arrived(self, address: str, now: Instant) -> _Director | None:
        """The director with this address is connected. None: there are too many."""
        director = self._entry(address, now)
        if director is None:
            return None
        if not director.is_there or director.left is not None:
            self.is_current = False
        if not director.is_there:
            director.is_there, director.since = True, now
        director.left, director.problem = None, ""
        return director

    def refresh(self, own: ThisDirector) -> None:
        """Read the messages again."""
        now = monotonic()
        there = [director for director in self._directors.values() if director.is_there and not director.is_self]
        if there:
            lost = [
                key
                for key, director in self._directors.items()
                if not director.is_there and now - director.since > _MAX_AGE
            ]
            for address in lost:
                del self._directors[address]
        # One that has just disappeared may come back. One that has just come has not sent its instances yet.
        is_known = all(DIRECTOR in director.texts and director.left is None for director in there)
        self.is_current = is_known and (
            bool(there) or (self._role is not None and now - self._role[1] >= _RECONNECT_TIMEOUT)
        )
        # A backup is connected to the master only. It knows the other backups when the master has named them.
        knows_all = not there or bool(self._named) or (self._role is not None and self._role[0])
        # A lost one whose name has returned was replaced by another machine, or has another address now.
        names = {director.name for director in there if director.name}
        shown = {
            key: director
            for key, director in self._directors.items()
            if not director.is_self and (director.is_there or (knows_all and director.name not in names))
        }
        self.seen = (
            tuple(_read(address, director, own) for address, director in shown.items()) if self.is_current else None
        )

    def known(self, before: Iterable[KnownDirector]) -> list[KnownDirector]:
        """What the next daemon should know. `before`: what the file has."""
        former = {director.address: director for director in before}
        found = []
        for address, director in self._directors.items():
            # A director with a problem may never have been connected.
            if director.is_self or (director.problem and address not in former):
                continue
            since = director.since + epoch()
            known = KnownDirector(address=address, name=director.name, is_there=director.is_there, since=since)
            known = replace(known, events=former[address].events) if address in former else known
            if director.round_trip is not None or not director.is_there:  # otherwise the clocks are compared soon
                lines = (line for topic in EVENTS for line in _rows(director.texts.get(topic)) if isinstance(line, str))
                known = known.with_events(lines, director.clock_ahead)
            found.append(known)
        return found


def may_have_released_vips(text: str) -> bool:
    """Whether the director with this description may have given up a VIP since its start."""
    description = _object(text[:MAX_MESSAGE_LENGTH])
    return description.get(RELEASED_VIPS_KEY) is not False


def _cached(director: _Director, name: str, make: Callable[..., T], *given: object) -> T:
    """The result of `make`, cached until an argument changes."""
    before = director.results.get(name)
    if before is None or any(new is not old and new != old for new, old in zip(given, before[0], strict=True)):
        before = director.results[name] = given, make(*given)
    found: T = before[1]
    return found


def _read(address: str, director: _Director, own: ThisDirector) -> OtherDirector:
    """Parse the status of another director. Invalid parts are left out."""
    parts = (
        _cached(director, topic, _instances, director.texts[topic]) for topic in INSTANCES if topic in director.texts
    )
    to_monotonic = -director.clock_ahead - epoch()
    reported = [instance for part in parts for instance in part]
    instances = tuple(
        replace(instance, since=instance.since + to_monotonic)
        for instance in own.without_shared_ipv6_failures(reported)
    )
    servers = _cached(director, "servers", _differing_servers, own.servers, *map(director.texts.get, SERVERS))
    own_servers = Servers(own.settings, own.servers)
    texts = (tuple(map(director.texts.get, topics)) for topics in (SETTINGS, SERVERS))
    unusable_here = _cached(director, "unusable here", unusable_pools, own.pools, own_servers)
    unusable_there = _cached(director, "unusable there", _unusable_pools, own.pools, *texts)
    found = OtherDirector(
        address=address,
        name=director.name,
        is_there=director.is_there,
        since=director.since,
        problem="" if director.is_there else director.problem,
        clock_ahead=director.clock_ahead,
        instances=tuple(with_unusable_pools(instances, unusable_there, own_servers)),
        servers=servers,
        units=_cached(director, UNITS, _units, director.texts.get(UNITS)),
    )
    health = _cached(director, "pools", _named_rows, tuple(map(director.texts.get, POOLS)))
    here = Side(own.instances, _without_unusable(own.pool_health, unusable_here))
    there = Side(found.counterparts(own.addresses), _without_unusable(health, unusable_there))
    lost = tuple(lost_pools(own.instance_pools, here, there))
    names = {name: counterpart.name for name, counterpart in there.instances.items() if name != counterpart.name}
    given = (names, own.settings, *map(director.texts.get, SETTINGS))
    return replace(found, differences=_cached(director, "settings", _differing_settings, *given), lost_pools=lost)


def _unusable_pools(
    pools: Iterable[Pool], settings: Iterable[str | None], health: Iterable[str | None]
) -> dict[Pool, Counter[str]]:
    return unusable_pools(pools, Servers(_settings(settings), _server_health(health)))


def _without_unusable(health: Mapping[str, object], unusable: Iterable[Pool]) -> dict[str, object]:
    """Leave out the drained pools that pass their checks. A failover to them would restore nothing."""
    names = {pool.name for pool in unusable}
    return {name: value for name, value in health.items() if value != Health.SERVING or name not in names}


def _settings(texts: Iterable[str | None]) -> dict[str, Settings]:
    return {name: found for name, found in _named_rows(texts).items() if _is_texts(found)}


def _server_health(texts: Iterable[str | None]) -> dict[str, list[str]]:
    rows = _named_rows(texts).items()
    return {name: row for name, row in rows if isinstance(row, list) and list(map(type, row)) == [str, str]}


def _instances(text: str) -> list[OtherInstance]:
    """The instances in a message, with times since 1970."""
    instances = []
    for row in list(_named_rows([text]).values())[:_MAX_INSTANCES]:
        try:
            found = from_json(OtherInstance, row, lenient=True)
        except MismatchError:
            continue
        if found.since in _EPOCHS:
            short = replace(
                found,
                name=_word(found.name),
                state=_word(found.state),
                sync_group=found.sync_group and _word(found.sync_group),
                addresses=tuple(map(_word, found.addresses)),
                problem=_word(found.problem),
                forwards=found.forwards and tuple(version for version in (4, 6) if version in found.forwards),
                failed_trackers=tuple(map(_tracker, found.failed_trackers[:_MAX_TRACKERS])),
            )
            instances.append(short)
    return instances


def _tracker(tracker: InstanceTracker) -> InstanceTracker:
    return replace(
        tracker,
        kind=_word(tracker.kind),
        name=_word(tracker.name),
        failure=_word(tracker.failure),
        detail=_word(tracker.detail),
    )


def _units(text: str | None) -> tuple[OtherUnit, ...] | None:
    if text is None:
        return None
    try:
        units = from_json(tuple[OtherUnit, ...], _rows(text)[:_MAX_UNITS], lenient=True)
    except MismatchError:
        return None
    return tuple(replace(unit, owner=_word(unit.owner), unit=_word(unit.unit), text=_word(unit.text)) for unit in units)


def read_served_ports(texts: Iterable[str]) -> dict[str, list[ServedPort]]:
    """The ports in the messages of a director, by VIP. Invalid ones are left out, and so are further members."""
    kinds = [str, int, str, str, int, bool, bool, bool]
    found: dict[str, list[ServedPort]] = {}
    for vip, rows in _named_rows(texts).items():
        if not isinstance(rows, list):
            continue
        for row in rows:
            if isinstance(row, list) and [type(value) for value in row[: len(kinds)]] == kinds:
                port = ServedPort(*row[: len(kinds)])
                if port.protocol in ("tcp", "udp", "sctp") and 0 <= port.number < 1 << 16:
                    found.setdefault(vip, []).append(port._replace(program=_word(port.program), unit=_word(port.unit)))
    return found


def _differing_servers(ours: Mapping[str, list[str]], *texts: str | None) -> tuple[OtherServer, ...]:
    """The real servers that both directors have, and whose health they see differently."""
    theirs = _server_health(texts)
    found = []
    for virtual_server, health in ours.items():
        other = theirs.get(virtual_server)
        if other is not None and other != health:
            here, there = parse_health(*health), parse_health(*other)
            found += [
                OtherServer(virtual_server=virtual_server, real_server=server, is_up=not is_up)
                for server, is_up in here.items()
                if there.get(server, is_up) != is_up
            ]
    return tuple(found[:_MAX_SERVERS])


def _differing_settings(names: Mapping[str, str], ours: Mapping[str, Settings], *texts: str | None) -> tuple[str, ...]:
    """How the configurations differ. `names`: of instances that have another name there."""
    theirs = _settings(texts)
    if not theirs:
        return ()
    differences = []
    for name, settings in ours.items():
        found = theirs.pop(names.get(name, name), None)
        if found is None:
            differences.append(f"{name} only here")
        else:
            own = {names.get(word, word): text for word, text in settings.items()}  # also the members of groups
            differences += [_word(f"{name}: {text}") for text in sorted(compare_settings(own, found))]
    differences += [_word(f"{name} only there") for name in theirs]
    return tuple(differences[:_MAX_DIFFERENCES])


def _word(text: str) -> str:
    """Sanitize a text of another director. With line breaks, it could add lines to the log."""
    return printable(text[:_MAX_WORD_LENGTH])


def _is_texts(found: object) -> TypeGuard[dict[str, str]]:
    return isinstance(found, dict) and all(isinstance(text, str) for text in found.values())


def _named_rows(texts: Iterable[str | None]) -> dict[str, object]:
    """The rows of several messages, by name."""
    rows = (row for text in texts for row in _rows(text))
    return {row[0]: row[1] for row in rows if isinstance(row, list) and len(row) == 2 and isinstance(row[0], str)}


def _rows(text: str | None) -> list[Any]:
    found = _parsed(text or "[]")
    return found if isinstance(found, list) else []


def _object(text: str) -> dict[str, object]:
    found = _parsed(text)
    return found if isinstance(found, dict) else {}


def _parsed(text: str) -> object:
    try:
        return parse_json(unpack(text))
    except ValueError:
        return None


def epoch() -> Micros:
    """The time since 1970 at the beginning of CLOCK_MONOTONIC."""
    return time.time_ns() // 1000 - monotonic()
