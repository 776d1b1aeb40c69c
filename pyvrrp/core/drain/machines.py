"""The state machines of a drain: `OldMaster` on the director that hands over, `NewMaster` on each backup.

    old master                      new master
                      <- REQUESTED  only if a backup begins: `pyvrrp resume --drain`
    OFFERED ->                      loads its rules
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
from typing import ClassVar, Final

from pyvrrp.core.drain.messages import Message, Phase, Result, Role, Service, describe_count, describe_end, one_line
from pyvrrp.core.notes import Kind, Level, Log, Note, log_event
from pyvrrp.model.vrrp import VrrpInstance
from pyvrrp.units import MINUTE, SECOND, Micros, format_age

ANSWER_TIMEOUT: Final[Micros] = 10 * SECOND
"""How long a director waits for the answer to a request or an offer. An older version never answers."""
_MIN_PEER_TIMEOUT: Final[Micros] = 10 * SECOND
_RECONNECT_TIME: Final[Micros] = 5 * SECOND
"""After a change of the master, the directors need this long at most to connect again."""
_HANDOVER_TIMEOUT: Final[Micros] = 20 * MINUTE
"""How long a master waits until the backup preempts. preempt_delay can be 1,000 seconds."""
SETTLE_TIME: Final[Micros] = 2 * SECOND
"""A director counts as the master after this time. Until then, some clients still send to the other one."""
_NO_ANSWER: Final = "{} does not answer. It needs the same version of pyvrrp as this director"


def peer_timeout(instances: Iterable[VrrpInstance]) -> Micros:
    """How long the other director may be silent. If the new master has died, the old one takes over before that."""
    return max([_MIN_PEER_TIMEOUT, *(instance.longest_takeover + _RECONNECT_TIME for instance in instances)])


class Drain(ABC):
    """What both state machines have."""

    role: ClassVar[Role]

    def __init__(self, at: Micros, *, drain_id: str, name: str, addresses: Collection[str], timeout: Micros) -> None:
        self.id = drain_id
        self.name = name
        """The instance or the sync group."""
        self.addresses = frozenset(addresses)
        self.timeout = timeout
        """See `peer_timeout`. It is also the lifetime of what the drain adds to the kernel."""
        self.phase = Phase.OFFERED
        self.since = at
        """When the phase began."""
        self.moved_at: Micros | None = None
        """When the VIPs moved; None until then."""
        self.duration: Micros = 0
        self.peer = ""
        """The address of the other director."""
        self.senders: tuple[str, ...] = ()
        """See `Message.senders`."""
        self.is_requested = False
        """Whether this is the drain of an old master that another director has begun."""
        self.is_forced = False
        """Whether the VIPs move even if a port is closed on the new master."""
        self.connections = 0
        self.result: Result | None = None
        self.reason = ""
        self._peer_addresses: set[str] = set()
        """Messages from other addresses are ignored."""
        self._heard_at = at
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
            senders=self.senders,
            connections=self.connections,
            result=self.result,
            reason=self.reason,
        )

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
            self._log(level, f"drain ended: {describe_end(result, self.old_master, self.connections, self.reason)}")

    def give_way(self, at: Micros, newer: Drain) -> bool:
        """End for a newer drain of the same VIPs in the same direction. Returns False if that one must end instead."""
        if self.moved_at is not None:  # the newer drain shows that the old master is master again
            self.end(at, Result.RETURNED)
        elif self.role is Role.NEW or (self.is_requested and not newer.is_requested):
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

    def _is_peer_silent(self, at: Micros) -> bool:
        return at - self._heard_at >= self.timeout


class OldMaster(Drain):
    """The caller sets `connections`."""

    role = Role.OLD

    def __init__(self, at: Micros, *, drain_id: str, name: str, addresses: Collection[str], timeout: Micros) -> None:
        super().__init__(at, drain_id=drain_id, name=name, addresses=addresses, timeout=timeout)
        self.services: tuple[Service, ...] = ()
        """Empty until `offer`."""
        self.is_limited = True
        """False during a failover test, which is going to take the VIPs back: then `duration` has no effect."""
        self._backups: frozenset[str] = frozenset()
        self._refusals: dict[str, str] = {}
        self._accepted: list[str] = []
        self._forwarded_at: Micros | None = None
        """When the new master first reported that it forwards."""
        self._master_at: Micros | None = None
        """When this director became master again."""

    @property
    def message(self) -> Message:
        return replace(super().message, services=self.services if self.phase is Phase.OFFERED else ())

    @property
    def keeps_addresses(self) -> bool:
        """Whether the VIPs must be on lo."""
        return self.phase in (Phase.READY, Phase.ACTIVE)

    @property
    def must_reset(self) -> bool:
        """Whether the connections that are still open cannot continue. Both ends must be informed."""
        is_master = self.moved_at is None or self._master_at is not None
        return self.result in (Result.TIMEOUT, Result.ABORTED) and not is_master

    def offer(self, at: Micros, services: Iterable[Service], backups: Collection[str], successor: str | None) -> None:
        """Wait for the answers of these backups. The successor must accept; if it is unknown, any one is enough."""
        if self.is_forced:
            services = [replace(service, required=()) for service in services]
        self.services, self._backups = tuple(services), frozenset(backups)
        self.peer, self.since = successor or "", at

    def receive(self, at: Micros, peer: str, message: Message) -> None:
        if message.role is not Role.NEW:
            return
        if self.phase is Phase.OFFERED and peer in self._backups:
            if message.phase is Phase.ENDED:
                self._refusals[peer] = message.reason
            elif message.phase is Phase.READY and peer not in self._accepted:
                self._accepted.append(peer)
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

    def update(self, at: Micros, *, is_master: bool) -> None:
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

    def _update_offer(self, at: Micros, *, is_master: bool) -> None:
        if not is_master:
            self.end(at, Result.ABORTED, "this director is no longer master")
            return
        has_all_answers = self._backups <= {*self._accepted, *self._refusals}
        if not self.services or not (has_all_answers or at - self.since >= ANSWER_TIMEOUT):
            return
        self.peer = self.peer or next(iter([*self._accepted, *self._refusals, *sorted(self._backups)]))
        if self.peer in self._refusals:
            self.end(at, Result.ABORTED, f"{self.peer} refuses: {self._refusals[self.peer]}")
        elif self.peer in self._accepted:
            self._enter(at, Phase.READY)
            self._heard_at = at
        else:
            self.end(at, Result.ABORTED, _NO_ANSWER.format(self.peer))

    def _update_active(self, at: Micros) -> None:
        assert self.moved_at is not None
        is_settled = self._forwarded_at is not None and at - self._forwarded_at >= SETTLE_TIME
        if not self.connections and (is_settled or self._is_peer_silent(at)):
            self.end(at, Result.FINISHED)
        elif self._is_peer_silent(at):
            self.end(at, Result.ABORTED, f"{self.peer} no longer forwards packets")
        elif is_settled and self.is_limited and at - self.moved_at >= self.duration:
            self.end(at, Result.TIMEOUT)


class NewMaster(Drain):
    """It trusts only the director that was master when the drain began."""

    role = Role.NEW

    def __init__(self, at: Micros, *, drain_id: str, name: str, addresses: Collection[str], timeout: Micros) -> None:
        super().__init__(at, drain_id=drain_id, name=name, addresses=addresses, timeout=timeout)
        self.is_peer_ready = False

    @property
    def message(self) -> Message:
        addresses = tuple(sorted(self.addresses)) if self.phase is Phase.REQUESTED else ()
        return replace(super().message, addresses=addresses)

    def request(self, at: Micros, master: str, duration: Micros) -> None:
        """Ask the master for an offer, because this director is going to preempt it."""
        self.peer, self.duration, self._peer_addresses = master, duration, {master}
        self._enter(at, Phase.REQUESTED)

    def claim_offer(self, peer: str) -> bool:
        """Stop waiting for an offer. Returns whether it is the first one after `request`. Call `take_offer` next."""
        if self.phase is not Phase.REQUESTED or peer != self.peer:
            return False
        self.phase = Phase.OFFERED
        return True

    def take_offer(self, at: Micros, peer: str, offer: Message, masters: Collection[str]) -> None:
        """`masters`: the addresses from which the present master of the VIPs advertises. Call `rules_loaded` next."""
        if peer not in masters:
            self.end(at, Result.ABORTED, f"it has not received advertisements of {peer} for these addresses")
            return
        self.peer, self.duration, self.connections = peer, offer.duration, offer.connections
        self._peer_addresses, self._heard_at = {peer, *offer.senders}, at
        self._enter(at, Phase.OFFERED)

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
        if message.phase is Phase.ENDED:
            verb = "refuses" if self.phase is Phase.REQUESTED else "reports"
            reason = f"{self.peer} {verb}: {message.reason}" if message.reason else ""
            self.end(at, message.result or Result.ABORTED, reason)

    def update(self, at: Micros, *, is_master: bool) -> None:
        if self.has_ended:
            return
        if self.phase is Phase.REQUESTED:
            if at - self._heard_at >= ANSWER_TIMEOUT:
                self.end(at, Result.ABORTED, _NO_ANSWER.format(self.peer))
        elif self._is_peer_silent(at):
            self.end(at, Result.ABORTED, f"{self.peer} no longer answers")
        elif self.phase is Phase.READY and is_master:
            self._enter(at, Phase.ACTIVE)
            if self.moved_at is None:
                self.moved_at = at
                count = describe_count(self.connections)
                self._log(Level.INFO, f"drain began: forwarding the packets of {count} to {self.peer}")
        elif self.phase is Phase.ACTIVE and not is_master:
            self._enter(at, Phase.READY)  # the rules stay, because some clients still send to this director
