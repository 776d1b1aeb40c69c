"""The state machines of a drain: `OldMaster` on the director that hands over, `NewMaster` on each backup.

    old master                      new master
                      <- REQUESTED  only if a backup begins: `pyvrrp resume --drain`
    OFFERED ->                      sends probes
    checks the path and  <- OFFERED
    each connection
    OFFERED, is_checked ->          loads its rules
    adds the VIPs to lo  <- READY
    READY ->
                 (the VIPs move)
    ACTIVE, connections ->  <- ACTIVE
    ENDED ->                        removes its rules

Neither one changes the state of a VRRP instance. Each ends by itself if the other director is silent.
"""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Collection, Iterable
from dataclasses import replace
from typing import ClassVar, Final, NamedTuple

from pyvrrp.core.drain.accounting import Account, Count, Forwarding
from pyvrrp.core.drain.messages import (
    MAX_SEGMENTS,
    MAX_WARNINGS,
    Message,
    Phase,
    Result,
    Role,
    Segment,
    Service,
    describe_count,
    describe_end,
    describe_totals,
    one_line,
)
from pyvrrp.core.drain.successor import Backups, choose_successor, has_substitute
from pyvrrp.core.notes import Kind, Level, Log, Note, log_event
from pyvrrp.data_classes import frozen
from pyvrrp.model.vrrp import VrrpInstance
from pyvrrp.time_units import MINUTE, SECOND, Micros, format_age

ANSWER_TIMEOUT: Final[Micros] = 10 * SECOND
"""How long a director waits for the answer to a request or an offer."""
_RECENT: Final[Micros] = 3 * SECOND
"""A director sends a message every second. If its last one is older than this, a preparation makes no progress."""
PROBE_TIMEOUT: Final[Micros] = 2 * SECOND
"""How long the old master waits for a probe after the new master has reported that it was sent."""
_MAX_PROBES: Final = 16 * MAX_SEGMENTS
_MIN_PEER_TIMEOUT: Final[Micros] = 10 * SECOND
_RECONNECT_TIME: Final[Micros] = 5 * SECOND
"""After a change of the master, the directors need this long at most to connect again."""
_CONNECT_TIME: Final[Micros] = 3 * SECOND
"""How long a backup usually needs to connect after it has received an advertisement."""
_HANDOVER_TIMEOUT: Final[Micros] = 20 * MINUTE
"""How long a master waits until the backup preempts. preempt_delay can be 1,000 seconds."""
SETTLE_TIME: Final[Micros] = 2 * SECOND
"""A director counts as the master after this time. Until then, some clients still send to the other one."""
_NO_CLIENT: Final = "the path through {} was not tested, because no client is connected there"
_NO_ANSWER: Final = "{} does not answer. Check that it runs"
_SKIPPED: Final = "{} does not answer. If it still runs and takes over, the open connections break"


def peer_timeout(instances: Iterable[VrrpInstance]) -> Micros:
    """How long the other director may be silent. If the new master has died, the old one takes over before that."""
    return max([_MIN_PEER_TIMEOUT, *(instance.longest_takeover + _RECONNECT_TIME for instance in instances)])


def connect_timeout(instances: Iterable[VrrpInstance]) -> Micros:
    """How long a drain waits until a backup connects. After a start or a handover, it first needs an advertisement."""
    intervals = (i.advert_int for i in instances if i.options and i.options.keep_connections)
    return min(max([SECOND, *intervals]) + _CONNECT_TIME, ANSWER_TIMEOUT)


def preparation_limit(duration: Micros) -> Micros:
    """How long the directors may prepare a drain of this duration, if both keep working on it."""
    return min(max(duration // 2, MINUTE), _HANDOVER_TIMEOUT)


class BackupAction(NamedTuple):
    """A line of the configuration that may stop a program when this director becomes a backup."""

    keyword: str
    argument: str


@frozen(kw_only=True)
class Terms:
    """What is known when a drain begins."""

    id: str
    name: str
    """The instance or the sync group."""
    addresses: frozenset[str]
    timeout: Micros
    """See `peer_timeout`. It is also the lifetime of what the drain adds to the kernel."""
    duration: Micros
    is_requested: bool = False
    """Whether another director has begun it."""
    is_forced: bool = False
    """Whether the VIPs move even if a port is closed on the new master."""
    allows_loss: bool = False
    """Whether the VIPs move even if some connections cannot be kept."""
    actions: tuple[BackupAction, ...] = ()


def describe_action(action: BackupAction) -> str:
    line = f"{action.keyword} {action.argument}"
    if action.keyword == "run_unit":
        return one_line(f"{line}: the old master stops this unit at the handover, so its connections break")
    return one_line(f"{line} runs on the old master at the handover. If it stops a program, its connections break")


class Drain(ABC):
    """What both state machines have."""

    role: ClassVar[Role]

    def __init__(self, at: Micros, terms: Terms) -> None:
        self.terms = terms
        self.id, self.name, self.addresses, self.duration = terms.id, terms.name, terms.addresses, terms.duration
        self.phase = Phase.OFFERED
        self.since = at
        """When the phase began."""
        self.moved_at: Micros | None = None
        """When the VIPs moved; None until then."""
        self.peer = ""
        """The address of the other director."""
        self.is_checked = False
        self.connections = self.lost = 0
        self.ended: int | None = None
        self.warnings: tuple[str, ...] = ()
        self._senders: tuple[str, ...] = ()
        self.result: Result | None = None
        self.reason = ""
        self.silence_cause = ""
        """Why the messages of the other director cannot arrive, if the caller knows that."""
        self._peer_addresses: set[str] = set()
        """Messages from other addresses are ignored."""
        self._heard_at = at
        self._began_at = at
        self._logged_warnings = 0
        self._logs: list[Log] = []

    @property
    def has_ended(self) -> bool:
        return self.phase is Phase.ENDED

    @property
    def old_master(self) -> str:
        return "this director" if self.role is Role.OLD else self.peer

    @property
    def message(self) -> Message:
        return Message(
            id=self.id,
            role=self.role,
            phase=self.phase,
            duration=self.duration,
            senders=self._senders,
            connections=self.connections,
            result=self.result,
            reason=self.reason,
        )

    @property
    @abstractmethod
    def is_preparing(self) -> bool:
        """Whether the handover must still wait for one of the directors."""

    def is_progressing(self, at: Micros) -> bool:
        """Whether the drain is being prepared, and the other director answers."""
        return self.is_preparing and at - self._heard_at < _RECENT

    @abstractmethod
    def receive(self, at: Micros, peer: str, message: Message) -> None:
        """Handle a message with the id of this drain."""

    @abstractmethod
    def update(self, at: Micros, *, is_master: bool) -> None:
        """Act on the time, and on whether this director is the master of the VIPs."""

    def end(self, at: Micros, result: Result, reason: str = "") -> None:
        if self.has_ended:
            return
        self._enter(at, Phase.ENDED)
        self.result, self.reason = result, one_line(reason)
        if self.moved_at is not None:  # a stranger can cause the earlier phases, so they are not logged
            level = Level.INFO if result in (Result.FINISHED, Result.RETURNED) else Level.WARNING
            text = describe_end(result, self.old_master, self.connections, self.reason)
            if self.ended is not None:
                text += f" ({describe_totals(result, ended=self.ended, left=self.connections, lost=self.lost)})"
            self._log(level, f"drain ended: {text}")

    def rename(self, name: str) -> None:
        self.name = name

    def give_way(self, at: Micros, newer: Drain) -> bool:
        """End for a newer drain of the same VIPs in the same direction. Returns False if that one must end instead."""
        if self.moved_at is not None:  # the newer drain shows that the old master is master again
            self.end(at, Result.RETURNED)
        elif self.role is Role.NEW or (self.terms.is_requested and not newer.terms.is_requested):
            self.end(at, Result.ABORTED, "another drain has begun")
        return self.has_ended

    def take_logs(self) -> list[Log]:
        """The log lines since the last call."""
        logs, self._logs = self._logs, []
        return logs

    def _enter(self, at: Micros, phase: Phase) -> None:
        self.phase, self.since = phase, at

    def _log(self, level: Level, text: str) -> None:
        note = Note(kind=Kind.CONNECTIONS, subject=self.name, text=text, after=((Kind.STATE, self.name),))
        self._logs.append(log_event(level, note))

    def _log_warnings(self) -> None:
        for text in self.warnings[self._logged_warnings :]:
            self._log(Level.WARNING, f"drain: {text}")
        self._logged_warnings = max(self._logged_warnings, len(self.warnings))

    def _limit_preparation(self, at: Micros) -> None:
        limit = preparation_limit(self.duration)
        if self.is_preparing and at - self._began_at >= limit:
            self.end(at, Result.ABORTED, f"the directors were not ready within {format_age(limit)}: check their load")

    def _is_peer_silent(self, at: Micros) -> bool:
        return at - self._heard_at >= self.terms.timeout


class OldMaster(Drain):
    """The caller passes on the probes that arrive, and calls `count` regularly as soon as there is `forwarding`."""

    role = Role.OLD

    def __init__(self, at: Micros, terms: Terms) -> None:
        super().__init__(at, terms)
        self.account = Account(" and ".join(dict.fromkeys(action.keyword for action in terms.actions)))
        self.forwarding: Forwarding | None = None
        """The result of the path test. It is None until the test has passed."""
        self._services: tuple[Service, ...] = ()
        """The offered VIPs with their ports. There are none until `offer` is called."""
        self._segments: tuple[Segment, ...] = ()
        self._is_limited = True
        self._backups = Backups()
        self._first_in_line: str | None = None
        """The expected successor at the time of the offer. `peer` changes if that one is skipped."""
        self._answered_at: Micros | None = None
        self._probes: set[int] = set()
        self._counted_at = at
        self._forwarded_at: Micros | None = None
        """When the new master first reported that it forwards."""
        self._master_at: Micros | None = None
        """When this director became master again."""

    @property
    def message(self) -> Message:
        message = replace(super().message, ended=self.ended, lost=self.lost, warnings=self.warnings)
        if self.phase is not Phase.OFFERED:
            return message
        return replace(message, services=self._services, segments=self._segments, is_checked=self.is_checked)

    @property
    def is_preparing(self) -> bool:
        return self.phase is Phase.OFFERED

    def is_progressing(self, at: Micros) -> bool:
        if not self.is_preparing:
            return False
        if not self._services:  # this director still reads its connections, so the other one has nothing to answer
            return True
        # If the successor stays silent, the drain continues with the substitute after ANSWER_TIMEOUT.
        return super().is_progressing(at) or has_substitute(self._backups, self.peer, at)

    @property
    def knows_losses(self) -> bool:
        """Whether the connections were counted after the handover. Until then, new ones arrive."""
        return self.moved_at is not None and self._counted_at >= self.moved_at

    @property
    def keeps_addresses(self) -> bool:
        """Whether the VIPs must be on lo."""
        return self.phase in (Phase.READY, Phase.ACTIVE)

    @property
    def is_forwarded(self) -> bool:
        """Whether the new master has reported its takeover."""
        return self._forwarded_at is not None

    @property
    def must_reset(self) -> bool:
        """Whether the connections that are still open cannot continue. Both ends must be informed."""
        is_master = self.moved_at is None or self._master_at is not None
        return self.result in (Result.TIMEOUT, Result.ABORTED) and not is_master

    def offer(
        self,
        at: Micros,
        services: Iterable[Service],
        segments: Iterable[Segment],
        *,
        senders: Iterable[str],
        backups: Collection[str],
        successor: str | None,
    ) -> None:
        """Wait for the answers of these backups. The successor must accept, unless it is unknown or silent."""
        if self.terms.is_forced:
            services = [replace(service, required=()) for service in services]
        self._services, self._segments, self._senders = tuple(services), tuple(segments), tuple(senders)
        self._backups = Backups(heard_at=dict.fromkeys(backups, at))
        self._first_in_line = successor
        self.peer = successor or ""
        self.since = self._heard_at = at
        if not backups:
            self.end(at, Result.ABORTED, "the other director is no longer connected")

    def limit_time(self, *, is_limited: bool) -> None:
        """The duration has no effect during a failover test, which is going to take the VIPs back."""
        self._is_limited = is_limited

    def receive_probes(self, numbers: Iterable[int]) -> None:
        if len(self._probes) < _MAX_PROBES:
            self._probes.update(numbers)

    def count(self, at: Micros, count: Count, *, began: Micros) -> None:
        """`began`: when the caller began to count."""
        if self.has_ended:
            return
        account, self._counted_at = self.account, began
        account.add(at, count, has_moved=self.moved_at is not None)
        self.connections, self.ended, self.lost = account.open, account.ended, account.lost
        self._warn(*account.warnings)
        if self.is_checked:
            return
        if self.lost:
            text = f"{self.lost:,} of {describe_count(self.lost + self.connections)} cannot be kept: {account.causes}"
            if not self.terms.allows_loss:
                self.end(at, Result.ABORTED, f"{text}. To hand over anyway, add --force")
                return
            self._warn(text)
        self._warn(*map(describe_action, self.terms.actions))
        self.is_checked, self.since = True, at

    def end(self, at: Micros, result: Result, reason: str = "") -> None:
        if self.moved_at is not None and self.lost:
            losses = f"the drain has lost {describe_count(self.lost)}: {self.account.causes}"
            reason = f"{reason}; {losses}" if reason else losses
            result = Result.ABORTED if result is Result.FINISHED else result
        super().end(at, result, reason)

    def _warn(self, *texts: str) -> None:
        self.warnings = tuple(dict.fromkeys((*self.warnings, *map(one_line, texts))))[:MAX_WARNINGS]

    def receive(self, at: Micros, peer: str, message: Message) -> None:
        if message.role is not Role.NEW:
            return
        if self.phase is Phase.OFFERED and self._counts_as_backup(peer):
            self._backups.heard_at[peer] = at
            if self.peer in ("", peer) and message.phase is not Phase.ENDED:
                self._heard_at = at
            if message.phase in (Phase.READY, Phase.ENDED) or message.probes is not None:
                self._backups.answers[peer] = message
            if message.phase is Phase.READY and peer not in self._peer_addresses:
                self._peer_addresses |= {peer, *message.senders}
        elif self.phase is Phase.READY and peer in self._peer_addresses:
            if message.phase is not Phase.ENDED:
                self._heard_at = at
            elif peer == self.peer:
                self.end(at, Result.ABORTED, f"{peer} has ended the drain: {message.reason}")
        elif self.phase is Phase.ACTIVE and peer in self._peer_addresses and message.phase is Phase.ACTIVE:
            self._heard_at, self.peer = at, peer
            if self._forwarded_at is None:
                self._forwarded_at = at

    def _counts_as_backup(self, peer: str) -> bool:
        """Whether this address may answer the offer. `keep_connections` has already admitted it."""
        if peer in self._backups.heard_at:
            return True
        if self.terms.is_requested:
            return False  # only the backup that has requested the drain is going to take over
        # A successor that is silent may have got a new address, with which it wins the election.
        return self._first_in_line is not None and self._first_in_line not in self._backups.answers

    def update(self, at: Micros, *, is_master: bool) -> None:
        self._limit_preparation(at)
        if self.phase is Phase.OFFERED:
            self._update_offer(at, is_master=is_master)
        elif self.phase is Phase.READY and not is_master:
            self._enter(at, Phase.ACTIVE)
            self.moved_at = self._heard_at = at
            count, limit = describe_count(self.connections), format_age(self.duration)
            self._log(Level.INFO, f"drain began: this director serves its {count} for up to {limit}")
        elif self.phase is Phase.READY:
            if self._is_peer_silent(at) or at - self.since >= _HANDOVER_TIMEOUT:
                self.end(at, Result.ABORTED, f"{self.peer} has not taken over")
        elif self.phase is Phase.ACTIVE and is_master:
            # If the advertisements of the new master were only late, this director yields again at once.
            self._heard_at = at
            if self._master_at is None:
                self._master_at = at
            if at - self._master_at >= SETTLE_TIME:
                self.end(at, Result.RETURNED)
        elif self.phase is Phase.ACTIVE:
            self._master_at = None
            self._update_active(at)
        if self.moved_at is not None or (self.phase is Phase.READY and not self.terms.is_requested):
            self._log_warnings()

    def _update_offer(self, at: Micros, *, is_master: bool) -> None:
        if not is_master:
            self.end(at, Result.ABORTED, "this director is no longer master")
            return
        if not self._services:  # nothing is offered yet
            return
        is_overdue = at - self.since >= ANSWER_TIMEOUT
        successor = choose_successor(
            self._backups,
            self.peer,
            at,
            is_checked=self.is_checked,
            is_overdue=is_overdue,
        )
        if successor is None:
            return
        if self.peer and successor != self.peer:
            self._warn(_SKIPPED.format(self.peer))
            self._heard_at = at  # the silence of the skipped backup does not count for this one
        self.peer = successor
        self._act_on_answer(at, self._backups.answers.get(successor))

    def _act_on_answer(self, at: Micros, answer: Message | None) -> None:
        """Take the next step of the preparation. `answer`: the last one of the successor."""
        if answer is None:
            self.end(at, Result.ABORTED, _NO_ANSWER.format(self.peer))
        elif answer.phase is Phase.ENDED:
            self.end(at, Result.ABORTED, f"{self.peer} refuses: {answer.reason}")
        elif self.forwarding is None:
            self._test_path(at, answer)
        elif self.is_checked and answer.phase is Phase.READY:
            self._enter(at, Phase.READY)
            self._heard_at = at
        elif at - self._heard_at >= ANSWER_TIMEOUT:  # until then, it may read its own connections for its rules
            self.end(at, Result.ABORTED, f"{self.peer} no longer answers")

    def _test_path(self, at: Micros, answer: Message) -> None:
        if self._answered_at is None:
            self._answered_at = at
        required = [index for index, segment in enumerate(self._segments) if segment.vips]
        probes = enumerate((answer.probes or ())[: len(self._segments)])
        arrived = {index: number in self._probes for index, number in probes if number}
        if not all(arrived.values()) and at - self._answered_at < PROBE_TIMEOUT:
            return
        addresses = frozenset((self.peer, *answer.senders, *answer.own_addresses))
        for index in [index for index, has_arrived in arrived.items() if not has_arrived]:
            # Without a client, the probe has an address for documentation as its source. A bogon filter drops it.
            if addresses.issuperset(self._segments[index].clients):
                arrived[index] = True
                if index in required:
                    self._warn(_NO_CLIENT.format(self._segments[index].device))
        if failed := [self._segments[index].device for index in required if not arrived.get(index)]:
            cause = f"the path test failed: packets that {self.peer} forwards do not arrive on {failed[0]}"
            fix = "Both directors must be in one network, and the switch must accept any source address from them"
            self.end(at, Result.ABORTED, f"{cause}. {fix} (port security, IP filter)")
            return
        self.forwarding = Forwarding(peer=self.peer, peer_addresses=addresses, segments=arrived)

    def _update_active(self, at: Micros) -> None:
        assert self.moved_at is not None
        is_settled = self._forwarded_at is not None and at - self._forwarded_at >= SETTLE_TIME
        is_counted = self._forwarded_at is not None and self._counted_at - self._forwarded_at >= SETTLE_TIME
        if not self.connections and (is_counted or self._is_peer_silent(at)):
            self.end(at, Result.FINISHED)
        elif self._is_peer_silent(at):
            reason = self.silence_cause or f"{self.peer} no longer forwards packets"
            self.end(at, Result.ABORTED, reason)
        elif is_settled and self._is_limited and at - self.moved_at >= self.duration:
            self.end(at, Result.TIMEOUT if self.connections else Result.FINISHED)


class NewMaster(Drain):
    """It trusts only the director that was master when the drain began."""

    role = Role.NEW

    def __init__(self, at: Micros, terms: Terms) -> None:
        super().__init__(at, terms)
        self.is_peer_ready = False
        self._probes: tuple[int, ...] | None = None
        self._own_addresses: tuple[str, ...] = ()

    @property
    def message(self) -> Message:
        if self.phase is Phase.REQUESTED:
            return replace(super().message, addresses=tuple(sorted(self.addresses)), allows_loss=self.terms.allows_loss)
        if self.phase is Phase.OFFERED:
            return replace(super().message, probes=self._probes, own_addresses=self._own_addresses)
        return super().message

    @property
    def is_preparing(self) -> bool:
        return not (self.has_ended or self.is_peer_ready) and self.moved_at is None

    def request(self, at: Micros, master: str) -> None:
        """Ask the master for an offer, because this director is going to preempt it."""
        self.peer, self._peer_addresses = master, {master}
        self._enter(at, Phase.REQUESTED)

    def claim_offer(self, peer: str) -> bool:
        """Stop waiting for an offer. Returns whether it is the first one after `request`. Call `take_offer` next."""
        if self.phase is not Phase.REQUESTED or peer != self.peer:
            return False
        self.phase = Phase.OFFERED
        return True

    def take_offer(self, at: Micros, peer: str, offer: Message, masters: Collection[str]) -> None:
        """`masters`: the addresses from which the present master of the VIPs advertises. Call `answer` next."""
        if peer not in masters:
            self.end(at, Result.ABORTED, f"it has not received advertisements of {peer} for these addresses")
            return
        self.peer, self.duration, self.connections = peer, offer.duration, offer.connections
        self._peer_addresses, self._heard_at = {peer, *offer.senders}, at
        self.is_checked |= offer.is_checked
        self._enter(at, Phase.OFFERED)

    def answer(self, *, probes: Iterable[int], senders: Iterable[str], own_addresses: Iterable[str]) -> None:
        """The probes were sent. Wait for `is_checked`, load the rules, and call `rules_loaded`."""
        self._probes, self._senders, self._own_addresses = tuple(probes), tuple(senders), tuple(own_addresses)

    def obstacle(self, successors: Collection[str]) -> str:
        """Say why this director cannot hand over to one of these now; empty if it can.

        Only the master forwards, and backups are not connected to each other. So a third director would break the
        connections of the old master.
        """
        if self.phase is not Phase.ACTIVE or not self.connections:
            return ""
        third = next((address for address in successors if address not in self._peer_addresses), None)
        if third is None:
            return ""
        count = describe_count(self.connections)
        return f"{self.peer} would lose {count} if {third} took over now: wait until its drain has ended"

    def rules_loaded(self, at: Micros) -> None:
        if self.phase is Phase.OFFERED:
            self._enter(at, Phase.READY)

    def receive(self, at: Micros, peer: str, message: Message) -> None:
        if message.role is not Role.OLD or peer not in self._peer_addresses or self.has_ended:
            return
        self._heard_at, self.connections = at, message.connections
        self.is_peer_ready = message.phase in (Phase.READY, Phase.ACTIVE)
        self.is_checked |= message.is_checked or self.is_peer_ready
        self.ended, self.lost, self.warnings = message.ended, message.lost, message.warnings or self.warnings
        if self.is_peer_ready and not self.terms.is_requested:
            self._log_warnings()
        if message.phase is Phase.ENDED:
            verb = "refuses" if self.phase in (Phase.REQUESTED, Phase.OFFERED) else "reports"
            reason = f"{self.peer} {verb}: {message.reason}" if message.reason else ""
            self.end(at, message.result or Result.ABORTED, reason)

    def update(self, at: Micros, *, is_master: bool) -> None:
        self._limit_preparation(at)
        if self.has_ended:
            return
        if self.phase is Phase.REQUESTED:
            if at - self._heard_at >= ANSWER_TIMEOUT:
                self.end(at, Result.ABORTED, _NO_ANSWER.format(self.peer))
        elif self._is_peer_silent(at):
            self.end(at, Result.ABORTED, self.silence_cause or f"{self.peer} no longer answers")
        elif self.phase is Phase.READY and is_master:
            self._enter(at, Phase.ACTIVE)
            if self.moved_at is None:
                self.moved_at = at
                count = describe_count(self.connections)
                self._log(Level.INFO, f"drain began: forwarding the packets of {count} to {self.peer}")
        elif self.phase is Phase.ACTIVE and not is_master:
            self._enter(at, Phase.READY)  # the rules stay, because some clients still send to this director
