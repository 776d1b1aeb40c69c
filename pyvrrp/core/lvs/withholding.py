"""Keeps new clients away from a real server whose port accepts no connections, before its checks take it down.

A server is *in doubt* from a failed attempt to connect to the clients' port, by a check or a probe, until an attempt
succeeds. Meanwhile it is probed (`probe_schedule`); with `redispatch`, all servers are probed all the time.
A server in doubt is *withheld*: it has weight 0 in IPVS, and nothing else changes. The exceptions:

- More than half of the serving servers are in doubt. So some server always keeps its weight.
- It is silent, and no other server has answered since. This director may be cut off. Without `redispatch`, the server
  gets no probe until then. Probes keep the kernel's ARP requests running, so the retries of all servers would fail
  before their timeouts, and a short cut would empty the pool.
- It is silent, and more than half of the servers are in doubt or have just lost a SYN. The whole pool is overloaded.
- It drops some probes and answers others. It has a limit for each address, or is overloaded. Its probes pause, and
  until they resume only its checks decide.
- The pool lacks `redispatch`, and the firewall of the server may allow no probe (`has_room_for_probes`).

`model.redispatch` says to which pools all this applies.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import field, replace
from itertools import islice
from typing import Final, NamedTuple, Protocol

from pyvrrp.core.lvs.check_schedule import CheckSchedule, with_endpoint
from pyvrrp.core.lvs.messages import (
    Action,
    CheckFinished,
    PortState,
    ProbeOnce,
    ProbeResult,
    ReportWithheld,
    StartProbes,
    StopProbes,
)
from pyvrrp.core.lvs.probe_schedule import TIMEOUT as PROBE_TIMEOUT
from pyvrrp.core.lvs.real_server import RealServerState, display_name
from pyvrrp.core.lvs.snapshot import RealServerSnapshot
from pyvrrp.core.notes import Kind, Level, Log, Note
from pyvrrp.data_classes import frozen, mutable
from pyvrrp.model.checkers import ConnectOptions, MiscCheck
from pyvrrp.model.endpoint import Endpoint
from pyvrrp.model.lvs import ServiceKey, VirtualServer
from pyvrrp.model.redispatch import client_target, connects_like_clients, has_room_for_probes, why_not_withholding
from pyvrrp.net import Address
from pyvrrp.time_units import MINUTE, SECOND, Micros

WITNESSES: Final = 3
"""With `redispatch`, the number of other servers that are asked whether this director reaches them."""
CANDIDATES: Final = 100
"""Among how many servers a witness or a passed check is sought. In a larger pool, another check ends soon."""
LOSS_MEMORY: Final[Micros] = 3 * SECOND
"""How long a server counts as overloaded after it has lost a SYN."""
MANY_LOSSES: Final = 100
COUNT_INTERVAL: Final[Micros] = SECOND // 10
"""If more than `MANY_LOSSES` servers have lost a SYN, they are counted only once in this time."""
FIRST_PAUSE: Final[Micros] = MINUTE
LONGEST_PAUSE: Final[Micros] = 24 * 60 * MINUTE
PAUSE_FACTOR: Final = 4
"""Each pause is this much longer than the last one, unless the probes have worked for `CALM` between them."""
CALM: Final[Micros] = 10 * MINUTE
BAN_DELAY: Final[Micros] = 6 * SECOND
"""A server seems to ban this director if it twice falls silent this soon after its probes began, and goes down."""
BAN_PAUSE: Final[Micros] = 60 * MINUTE
LOGGED_TIMES: Final = 3
"""How often the log says in `CALM` that the same server is withheld."""
LOGGED_SERVERS: Final = 10
"""How often it says that in a minute for all servers of a pool."""


class Pool(Protocol):
    """What is read of a `VirtualServerState`."""

    config: VirtualServer
    servers: dict[Endpoint, RealServerState]
    own: frozenset[Address]

    @property
    def key(self) -> ServiceKey: ...

    @property
    def sorry_in_use(self) -> bool: ...


@frozen
class Doubt:
    since: Micros
    reason: str
    is_silent: bool
    """The last attempt got no answer. Otherwise it was refused."""
    is_only_of_check: bool = False
    """A check got no answer, although the probes at that time found nothing wrong."""


@frozen
class Pause:
    until: Micros
    length: Micros


@mutable(eq=False)
class History:
    """What has happened to one server lately."""

    logged_since: Micros = 0
    logged_times: int = 0
    """How often it was withheld since `logged_since`."""
    is_logged: bool = False
    """The log has said so the last time."""
    doubt_ended: Micros = 0
    pause: Pause | None = None
    """The last pause of its probes."""
    bans: int = 0
    """How often in a row it has looked as if it banned this director."""


class Probing(NamedTuple):
    options: ConnectOptions
    since: Micros


class Changes(NamedTuple):
    servers: list[Endpoint]
    """Those whose weight in IPVS may have changed."""
    actions: list[Action]


@mutable(eq=False)
class Withholding:
    """The state of one virtual server. Each serving server is in `trusted` or in `doubts`.

    A result costs the same in a pool of any size. Dicts stand for sets, because a set has no order.
    """

    pool: Pool
    is_active: bool = False
    """The rule applies to this pool, and this director checks it."""
    trusted: dict[Endpoint, None] = field(default_factory=dict)
    doubts: dict[Endpoint, Doubt] = field(default_factory=dict)
    unconfirmed: dict[Endpoint, Micros] = field(default_factory=dict)
    """The silent servers in doubt for which no other server has answered yet, and since when they are silent."""
    losing: dict[Endpoint, Micros] = field(default_factory=dict)
    """Until when these servers count as overloaded."""
    overloaded_until: Micros = 0
    """Until when the whole pool does. So a large one is not counted again for each result."""
    next_count: Micros = 0
    """Until when a pool with many losses counts as not overloaded, for the same reason."""
    has_majority: bool = False
    """More than half of the serving servers are in doubt."""
    withheld: dict[Endpoint, Micros] = field(default_factory=dict)
    """The servers that have weight 0, and since when."""
    probed: dict[Endpoint, Probing] = field(default_factory=dict)
    paused: dict[Endpoint, Micros] = field(default_factory=dict)
    """Until when the probes of these servers pause."""
    next_resume: Micros | None = None
    """When the first of these pauses ends, or earlier."""
    histories: dict[Endpoint, History] = field(default_factory=dict)
    logged_at: list[Micros] = field(default_factory=list)
    """When the log has lately said that a server is withheld."""

    def adopt(self, snapshots: Mapping[str, RealServerSnapshot], at: Micros) -> None:
        """Take over the state from an earlier worker process. Call `review` afterwards: probes then test it."""
        for endpoint in self.pool.servers:
            if (known := snapshots.get(str(endpoint))) is None:
                continue
            if known.withheld_since is not None:
                self.doubts[endpoint] = Doubt(known.withheld_since, known.withheld_reason or "", is_silent=False)
                self.withheld[endpoint] = known.withheld_since
                self.histories[endpoint] = History(known.withheld_since, 1, is_logged=True)
            elif (until := known.probes_paused_until) is not None:
                self.paused[endpoint] = until
                self.histories[endpoint] = History(pause=Pause(until, max(FIRST_PAUSE, until - at)))

    def describe(self, endpoint: Endpoint, snapshot: RealServerSnapshot) -> RealServerSnapshot:
        if endpoint in self.withheld:
            reason = self.doubts[endpoint].reason
            return replace(snapshot, withheld_since=self.withheld[endpoint], withheld_reason=reason)
        return replace(snapshot, probes_paused_until=self.paused[endpoint]) if endpoint in self.paused else snapshot

    def review(self, at: Micros, *, is_checked: bool) -> Changes:
        """After a start or a reload, anything may have changed. `is_checked`: this director checks the pool."""
        servers = self.pool.servers
        self.is_active = is_checked and not self.pool.own and why_not_withholding(self.pool.config) is None
        changes = self.follow(dict.fromkeys([*self.trusted, *self.doubts, *servers]), at)
        for gone in [endpoint for endpoint in self.histories if endpoint not in servers]:
            del self.histories[gone]
            self.paused.pop(gone, None)
        self.next_resume = min(self.paused.values(), default=None)
        return changes

    def follow(self, changed: Iterable[Endpoint], at: Micros) -> Changes:
        """These servers may have begun or ceased to serve."""
        changes = Changes([], [])
        endpoints = list(changed)
        for endpoint in endpoints:
            server = self.pool.servers.get(endpoint)
            if server is None or not self._serves(server):
                if server is not None and not server.alive:
                    self._notice_ban(endpoint, at, changes)
                self._end_doubt(endpoint, at)
                self.trusted.pop(endpoint, None)
            elif endpoint not in self.doubts:
                self.trusted[endpoint] = None
            elif not self._may_be_probed(server):
                self._end_doubt(endpoint, at)
            self._adjust_probes(endpoint, at, changes)
        return self._set_weights(endpoints, at, changes)

    def checked(self, schedule: CheckSchedule, event: CheckFinished) -> Changes:
        """Act on the result of a check. The state of its server is up to date."""
        changes, endpoint, at = Changes([], []), schedule.server, event.at
        if not self.is_active or (event.port is None and not self.doubts):
            return changes
        began = at - (schedule.took or 0)
        touched = [endpoint]
        if event.port is not None:
            if event.port is PortState.SILENT:
                self._notice_loss(endpoint, at + LOSS_MEMORY)
            if self._is_at_clients_port(schedule) and self._may_be_probed(self.pool.servers[endpoint]):
                is_news = endpoint in self.probed and endpoint not in self.doubts
                self._doubt(endpoint, event.port, event.error or "", began, at, changes)
                if is_news and event.port is PortState.SILENT and self._history(endpoint).doubt_ended < began:
                    self.doubts[endpoint] = replace(self.doubts[endpoint], is_only_of_check=True)
                if self._probes_wait(endpoint) and self._awaits_confirmation(at):
                    has_witness = self.unconfirmed[endpoint] <= self._last_passed_check()
                    self._adjust_probes(endpoint, at, changes, has_witness=has_witness)
        elif (doubt := self.doubts.get(endpoint)) is not None:
            # A check that is older than the doubt says nothing: a server can close its port, and finish its requests.
            if began > doubt.since and self._is_at_clients_port(schedule):
                self._end_doubt(endpoint, at)
                self._adjust_probes(endpoint, at, changes, again=True)
        elif event.error is None and self.unconfirmed and self._is_at_clients_port(schedule):
            touched += self._confirm(began, at, changes)
        return self._set_weights(touched, at, changes)

    def probed_ports(self, results: Sequence[ProbeResult], at: Micros) -> Changes:
        """Act on the results of one round together, so that no server is withheld if all have failed."""
        changes = Changes([], [])
        touched: list[Endpoint] = []
        for result in results:
            endpoint = result.server
            if result.state is PortState.REACHED:
                touched += self._confirm(at, at, changes)
            elif result.state is PortState.LOST_ONE:
                self._notice_loss(endpoint, at + LOSS_MEMORY)
            elif endpoint in self.probed:
                touched.append(endpoint)
                if result.state in (PortState.REFUSES, PortState.SILENT):
                    self._doubt(endpoint, result.state, result.reason, at, at, changes)
                    continue
                doubt = self._end_doubt(endpoint, at)
                if result.state is PortState.DROPS_SOME:
                    self._pause(endpoint, FIRST_PAUSE, "it drops some of them", at, changes)
                elif result.state is PortState.ACCEPTS and doubt is not None and doubt.is_only_of_check:
                    self._pause(endpoint, FIRST_PAUSE, "it answers them, but not its check", at, changes)
                self._adjust_probes(endpoint, at, changes)
        if any(result.state is PortState.SILENT for result in results) and self._awaits_confirmation(at):
            touched += self._confirm(self._last_passed_check(), at, changes)
        return self._set_weights(touched, at, changes)

    def end_pauses(self, at: Micros) -> list[Action]:
        """Call this at `next_resume`."""
        changes = Changes([], [])
        for endpoint in [endpoint for endpoint, until in self.paused.items() if until <= at]:
            del self.paused[endpoint]
            self._adjust_probes(endpoint, at, changes)
            changes.actions.append(ReportWithheld(self.pool.key))
        self.next_resume = min(self.paused.values(), default=None)
        return changes.actions

    # Doubts

    def _serves(self, server: RealServerState) -> bool:
        return self.is_active and server.takes_connections and not self.pool.sorry_in_use

    def _may_be_probed(self, server: RealServerState) -> bool:
        """Whether it has the keyword, or a check of the clients' port that allows probes. Others are never in doubt."""
        if client_target(self.pool.config, replace(server.config, endpoint=server.endpoint)) is None:
            return False
        return self.pool.config.redispatch or any(
            self._is_at_clients_port(schedule) and has_room_for_probes(schedule.checker) for schedule in server.checkers
        )

    def _is_at_clients_port(self, schedule: CheckSchedule) -> bool:
        server = replace(self.pool.servers[schedule.server].config, endpoint=schedule.server)
        return connects_like_clients(self.pool.config, server, schedule.aimed_checker)

    def _doubt(
        self, endpoint: Endpoint, state: PortState, reason: str, began: Micros, at: Micros, changes: Changes
    ) -> None:
        """An attempt to connect has failed. It has begun at `began`, or earlier."""
        is_silent = state is PortState.SILENT
        if endpoint in self.doubts:
            self.doubts[endpoint] = Doubt(self.doubts[endpoint].since, reason, is_silent)
            if not is_silent and self.unconfirmed.pop(endpoint, None) is not None:
                self._adjust_probes(endpoint, at, changes)
        elif endpoint in self.trusted and endpoint not in self.paused:
            del self.trusted[endpoint]
            self.doubts[endpoint] = Doubt(at, reason, is_silent)
            if is_silent:
                self.unconfirmed[endpoint] = began
            self._adjust_probes(endpoint, at, changes, again=True)

    def _end_doubt(self, endpoint: Endpoint, at: Micros) -> Doubt | None:
        if (doubt := self.doubts.pop(endpoint, None)) is not None:
            self.unconfirmed.pop(endpoint, None)
            self.trusted[endpoint] = None
            self._history(endpoint).doubt_ended = at
        return doubt

    def _history(self, endpoint: Endpoint) -> History:
        return self.histories.setdefault(endpoint, History())

    def _notice_loss(self, endpoint: Endpoint, until: Micros) -> None:
        self.losing[endpoint] = max(until, self.losing.get(endpoint, 0))

    def _is_overloaded(self, at: Micros) -> bool:
        if at >= max(self.overloaded_until, self.next_count):
            self.losing = {endpoint: until for endpoint, until in self.losing.items() if until > at}
            calm = len(self.trusted) - sum(endpoint in self.trusted for endpoint in self.losing)
            if 2 * calm < len(self.trusted) + len(self.doubts):
                self.overloaded_until = at + SECOND // 2
            elif len(self.losing) > MANY_LOSSES:
                self.next_count = at + COUNT_INTERVAL
        return at < self.overloaded_until

    def _last_passed_check(self) -> Micros:
        """When the last check began that has connected to a server which is not in doubt; 0 if there is none.

        Only the clients' port counts. A `UDP_CHECK`, or a check of another address, can pass on a cut-off director.
        """
        latest = 0
        for endpoint in islice(self.trusted, CANDIDATES):
            for schedule in self.pool.servers[endpoint].checkers:
                start = schedule.last_start() or 0
                if start > latest and schedule.last_error is None and self._is_at_clients_port(schedule):
                    latest = start
        return latest

    def _awaits_confirmation(self, at: Micros) -> bool:
        """Whether an answer of another server would now let a silent server be withheld."""
        return bool(self.unconfirmed) and not self.has_majority and not self._is_overloaded(at)

    def _confirm(self, reached_at: Micros, at: Micros, changes: Changes) -> list[Endpoint]:
        """This director has reached another server at `reached_at`. Returns the servers whose silence counts now.

        Their probes must be silent too, because this director may have been cut off until just now.
        """
        if not self._awaits_confirmation(at):
            return []
        confirmed = []
        for endpoint in [endpoint for endpoint, since in self.unconfirmed.items() if since <= reached_at]:
            if (probing := self.probed.get(endpoint)) is None:
                self._adjust_probes(endpoint, at, changes, has_witness=True)
            elif at - probing.since >= PROBE_TIMEOUT:
                del self.unconfirmed[endpoint]
                confirmed.append(endpoint)
        return confirmed

    # Weights

    def _set_weights(self, touched: list[Endpoint], at: Micros, changes: Changes) -> Changes:
        had_majority, self.has_majority = self.has_majority, len(self.doubts) > len(self.trusted)
        if self.has_majority != had_majority:
            touched = [*touched, *self.doubts]
        if self.has_majority and not had_majority:
            self._log_majority(changes)
        for endpoint in touched:
            is_wanted = endpoint in self.doubts and endpoint not in self.unconfirmed and not self.has_majority
            if is_wanted and endpoint not in self.withheld:
                self.withheld[endpoint] = at
                self._log_withheld(endpoint, at, changes)
            elif not is_wanted and endpoint in self.withheld:
                del self.withheld[endpoint]
                if endpoint in self.trusted and self._is_logged(endpoint):
                    changes.actions.append(self._log(endpoint, "gets new clients again"))
            else:
                continue
            changes.servers.append(endpoint)
        if changes.servers:
            changes.actions.append(ReportWithheld(self.pool.key))
        # Servers that have just answered say nothing about those that will answer in a moment: wait for their probes.
        if not self.has_majority and not had_majority and any(endpoint in self.unconfirmed for endpoint in touched):
            self._ask_witnesses(at, changes)
        return changes

    # Probes

    def _ask_witnesses(self, at: Micros, changes: Changes) -> None:
        """Ask only servers that get probes anyway. The firewall of another one could ban this director for one SYN."""
        if not self.pool.config.redispatch:
            return
        if self._is_overloaded(at):  # their answers would not count
            return
        witnesses = (endpoint for endpoint in islice(self.trusted, CANDIDATES) if endpoint in self.probed)
        for endpoint in islice(witnesses, WITNESSES):
            changes.actions.append(ProbeOnce(self.pool.key, endpoint, self.probed[endpoint].options))

    def _probes_wait(self, endpoint: Endpoint) -> bool:
        """Whether a silent server gets its first probe only after another server has answered."""
        return endpoint in self.unconfirmed and endpoint not in self.probed and not self.pool.config.redispatch

    def _adjust_probes(
        self, endpoint: Endpoint, at: Micros, changes: Changes, *, again: bool = False, has_witness: bool = False
    ) -> None:
        """Start or stop the probes of a server.

        `again`: tell running ones that its doubt has begun or ended.
        `has_witness`: another server has answered since this one fell silent.
        """
        is_suspect = endpoint in self.doubts and (has_witness or not self._probes_wait(endpoint))
        is_watched = self.pool.config.redispatch and endpoint in self.trusted and endpoint not in self.paused
        options = probe_options(self.pool.servers[endpoint]) if is_suspect or is_watched else None
        running = self.probed.get(endpoint)
        if options is None:
            if running is not None:
                del self.probed[endpoint]
                changes.actions.append(StopProbes(self.pool.key, endpoint))
        elif running is None or running.options != options or again:
            self.probed[endpoint] = Probing(options, at if running is None else running.since)
            changes.actions.append(StartProbes(self.pool.key, endpoint, options, is_suspect))

    def _notice_ban(self, endpoint: Endpoint, at: Micros, changes: Changes) -> None:
        """The server is down. Some firewalls drop all packets of an address until it has sent few for a while."""
        if (probing := self.probed.get(endpoint)) is None or not self.pool.config.redispatch:
            return
        doubt = self.doubts.get(endpoint)
        history = self._history(endpoint)
        is_like_ban = doubt is not None and doubt.is_silent and doubt.since - probing.since < BAN_DELAY
        history.bans = history.bans + 1 if is_like_ban else 0
        if history.bans > 1:
            self._pause(endpoint, BAN_PAUSE, "it has fallen silent each time soon after they began", at, changes)

    def _pause(self, endpoint: Endpoint, length: Micros, why: str, at: Micros, changes: Changes) -> None:
        history = self._history(endpoint)
        if (last := history.pause) is not None and at < last.until + CALM:
            length = max(length, min(LONGEST_PAUSE, PAUSE_FACTOR * last.length))
        history.pause = Pause(at + length, length)
        self._notice_loss(endpoint, at + FIRST_PAUSE)
        self.paused[endpoint] = at + length
        self.next_resume = min(at + length, self.next_resume or at + length)
        cause = f"{why}. It may limit the connections of each address, or be overloaded. Its health checks continue"
        changes.actions.append(self._log(endpoint, f"gets no probes for {length // MINUTE} min", cause))
        changes.actions.append(ReportWithheld(self.pool.key))

    # The log

    def _is_logged(self, endpoint: Endpoint) -> bool:
        """Whether the log has said that it is withheld this time."""
        history = self.histories.get(endpoint)
        return history is not None and history.is_logged

    def _log_withheld(self, endpoint: Endpoint, at: Micros, changes: Changes) -> None:
        history = self._history(endpoint)
        if not history.logged_times or at - history.logged_since >= CALM:
            history.logged_since, history.logged_times = at, 0
        history.logged_times += 1
        self.logged_at = [time for time in self.logged_at if at - time < MINUTE]
        history.is_logged = history.logged_times <= LOGGED_TIMES and len(self.logged_at) < LOGGED_SERVERS
        if history.is_logged:
            self.logged_at.append(at)
            why = self.doubts[endpoint].reason
            if history.logged_times == LOGGED_TIMES:
                why += f" (the log tells this only {LOGGED_TIMES} times in {CALM // MINUTE} min)"
            elif len(self.logged_at) == LOGGED_SERVERS:
                why += f" (the log tells this only {LOGGED_SERVERS} times a minute for each pool)"
            changes.actions.append(self._log(endpoint, "gets no new clients", why))

    def _log_majority(self, changes: Changes) -> None:
        if not any(endpoint in self.doubts and self._is_logged(endpoint) for endpoint in self.withheld):
            return
        key, serving = self.pool.key, len(self.doubts) + len(self.trusted)
        text, why = "all real servers get new clients again", f"{len(self.doubts)} of {serving} accept no connections"
        note = Note(kind=Kind.SERVER, subject=str(key.endpoint or key), text=text, why=why, names=(str(key),))
        changes.actions.append(Log(Level.NOTICE, f"VS {key}: {text}, because {why}", note))

    def _log(self, endpoint: Endpoint, what: str, why: str = "") -> Log:
        key = self.pool.key
        pool = str(key.endpoint or key)
        text = f"{what} in the pool of {pool}"
        note = Note(kind=Kind.SERVER, subject=str(endpoint), text=text, why=why, names=(pool, str(key)))
        line = f"Service {display_name(endpoint, key)} of VS {key} {what}"
        return Log(Level.NOTICE, f"{line}: {why}" if why else line, note)


def probe_options(server: RealServerState) -> ConnectOptions | None:
    """Where the probes of a server go, and how they leave this director; None if its clients have several ports.

    They leave as its check of that port does, or else as another check of that machine.
    """
    config = replace(server.config, endpoint=server.endpoint)
    if (target := client_target(server.virtual, config)) is None:
        return None
    aimed = (with_endpoint(checker, server.checked_endpoint(checker)) for checker in config.checkers)
    ways = [check.connect for check in aimed if not isinstance(check, MiscCheck)]
    ways = [way for way in ways if way.target == target] or [w for w in ways if w.target.address == target.address]
    if not ways:
        return ConnectOptions(target=target)
    source = ways[0].bindto and Endpoint(ways[0].bindto.address, 0)  # bind_port belongs to the check
    return ConnectOptions(target=target, bindto=source, bind_if=ways[0].bind_if, fwmark=ways[0].fwmark)
