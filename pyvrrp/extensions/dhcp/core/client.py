"""A DHCP client: gets an address, and keeps it (RFC 2131 §4.4).

It starts with the lease that another director or process had, if there is one: this address is used at once, and the
server is asked later. While no server answers, the address remains in use until its lease ends::

    SELECTING ── offer ──> REQUESTING ── ack ──> BOUND ──> RENEWING ──> REBINDING ── no answer ──> SELECTING
        ^                                          ^          │ ack         │ ack
        │ nak, expired, no answer                  ├──────────┴─────────────┘
        └──────────────── VERIFYING ── ack ────────┘
                              ^
                              └── known lease, or the line works again

Providers differ. If there is no answer, the client sets the broadcast flag, and then alternates between messages with
and without the default client identifier. While an address is offered or in use, the identifier remains as it was: some
servers treat another identifier as another customer. An identifier of the configuration is in every message.
"""

from __future__ import annotations

from collections.abc import Callable, Collection
from enum import Enum, IntFlag
from ipaddress import IPv4Address, IPv4Network
from math import ceil
from random import Random
from typing import Final, NamedTuple

from pyvrrp.core.notes import Level
from pyvrrp.data_classes import frozen
from pyvrrp.extensions.dhcp.core import packets as dhcp
from pyvrrp.extensions.dhcp.core.packets import NOBODY, Answer, Kind, Lease
from pyvrrp.time_units import SECOND, format_age

_BACKOFF_MIN_SECONDS: Final = 4.0
"""Delay before the first retry. It doubles with each retry."""
_BACKOFF_MAX_SECONDS: Final = 64.0
_JITTER_SECONDS: Final = 1.0
"""Each delay is shorter or longer by up to this much, so that clients do not all retry at once."""
_RENEW_RETRY_SECONDS: Final = 60.0
"""Minimum retry delay while the address is in use."""
_RENEW_RETRY_FRACTION: Final = 1 / 4
"""For a short lease, the minimum retry delay is this fraction of the phase instead."""
_START_DELAY_SECONDS: Final = 1.0
"""Maximum random delay before the first message of a client without a lease."""
_AGE_STEPS: Final = 20
"""The age of a lease is rounded up to this many steps per lease time."""
_AGE_STEP_MAX_SECONDS: Final = 30
"""The longest of those steps."""
_AGE_DIGITS: Final = 10
"""Maximum length of an age."""
_PRIVATE: Final = tuple(map(IPv4Network, ("10.0.0.0/8", "172.16.0.0/12", "192.168.0.0/16")))
"""Many modems hand out a private address until their uplink works."""
_PRIVATE_RENEW_SECONDS: Final = 60.0
"""The lease of a private address is renewed after this time at the latest."""
_ATTEMPTS: Final = 3
"""After this many messages without an answer, the client looks for another server, and reports the silence."""


class _Variant(IntFlag):
    """Variations of a request that some servers need."""

    BROADCAST = 1
    """The answer had to be a broadcast."""
    NO_CLIENT_ID = 2
    """Without the usual identifier."""


class State(Enum):
    """What the client waits for."""

    SELECTING = "an offer"
    REQUESTING = "the offered address"
    VERIFYING = "whether a known address is still valid"
    BOUND = "the time to renew the lease"
    RENEWING = "a longer lease from the same server"
    REBINDING = "a longer lease from any server"


class Packet(NamedTuple):
    """A message to send."""

    message: bytes
    source: IPv4Address
    server: IPv4Address | None
    """None: all servers."""


@frozen(kw_only=True)
class Grant:
    """A lease, and the time from which it counts."""

    lease: Lease
    at: float
    """In seconds, as the client's clock."""
    answer: bytes = b""
    """For other directors: the message of the server, and after its end a byte of `_Variant`. Empty: an earlier process
    has left the address, and when the lease ends is a guess."""

    @property
    def end(self) -> float:
        return self.at + self.lease.seconds

    @property
    def way(self) -> _Variant:
        """The last byte of `answer` names it. Another value stands for the usual way."""
        return _Variant(self.answer[-1]) if self.answer and self.answer[-1] <= sum(_Variant) else _Variant(0)

    def is_older_than(self, known: Grant | None) -> bool:
        """Whether it is an earlier lease, or the same. Directors send each other the same lease repeatedly, and its age
        is rounded up each time."""
        return known is not None and bool(known.answer) and (self.answer == known.answer or self.at < known.at)

    def text(self, now: float) -> str:
        """For other directors: the age in seconds, and the answer. The age is rounded up, so that the text seldom
        changes."""
        step = min(max(self.lease.seconds // _AGE_STEPS, 1), _AGE_STEP_MAX_SECONDS)
        return f"{step * ceil((now - self.at) / step)} {self.answer.hex()}"


def read_grant(text: str, now: float, mac: bytes) -> Grant | None:
    """The grant of another director. None if that has another MAC address. Raises ValueError."""
    age, _, digits = text.partition(" ")
    if not age.isdecimal() or len(age) > _AGE_DIGITS:
        raise ValueError("no age")
    message = bytes.fromhex(digits)
    answer = dhcp.decode(message)
    if answer.lease is None:
        raise ValueError("no lease")
    return Grant(lease=answer.lease, at=now - int(age), answer=message) if answer.mac == mac else None


class Client:
    """Sends `due` at `deadline`, and gets all answers by `receive`. Times are in seconds."""

    def __init__(
        self,
        mac: bytes,
        tell: Callable[[Level, str], None],
        random: Random,
        *,
        identifier: bytes = b"",
        refused: Collection[IPv4Network] = (),
    ) -> None:
        """`tell` logs a message. `identifier`: the client identifier, if it is not the default. `refused`:
        networks whose addresses are not used."""
        self._mac = mac
        self._identifier = identifier
        self._refused_networks = refused
        self._log = tell
        self._random = random
        self.grant: Grant | None = None
        """The lease in use."""
        self.problem = ""
        """Why there is no new lease."""
        self.was_answered = False
        """Whether a server has answered this client."""
        self.deadline = 0.0
        self._state = State.SELECTING
        self._number = 0
        self._began = 0.0
        self._sent = 0.0
        self._attempts = 0
        self._offer: Lease | None = None
        self._variant = _Variant(0)

    @property
    def state(self) -> State:
        return self._state

    def begin(self, now: float, known: Grant | None = None) -> None:
        """Get an address. `known`: one that is probably still valid."""
        known = None if known is None or self._is_refused(known.lease.address.ip) else known
        self.grant = known
        self._variant = self._variant if known is None else known.way
        self._enter(State.SELECTING if known is None else State.VERIFYING, now)
        if known is None:
            self.deadline += self._random.uniform(0, _START_DELAY_SECONDS)

    def due(self, now: float) -> Packet | None:
        """The message that must be sent now. None: nothing before `deadline`."""
        if now < self.deadline:
            return None
        grant, before = self.grant, self._state
        if grant is not None and now >= grant.end:
            self._lose(now, f"the lease of {grant.lease.address.ip} has ended, and the provider does not answer")
        elif grant is not None and before in (State.BOUND, State.RENEWING):
            wanted = State.REBINDING if now >= grant.at + grant.lease.rebinding else State.RENEWING
            wanted = State.SELECTING if _is_private(grant.lease.address.ip) else wanted
            if wanted is not before:
                self._enter(wanted, now)
        elif before is State.REBINDING or (before is not State.SELECTING and self._attempts == _ATTEMPTS):
            # The server may have forgotten this client, and then does not have to answer. Others never renew a lease.
            # An offer costs nothing.
            self._enter(State.SELECTING, self._began, self._attempts)
        if self._attempts:
            self._try_next_variant()
        self._attempts += 1
        self._sent = now
        self.deadline = self._next(now)
        # Many servers ignore the unicast request (RENEWING), but answer the broadcast that follows.
        if self._attempts == _ATTEMPTS and self._state is not State.RENEWING:
            self._report_silence(now)
        return self._packet(now)

    def receive(self, now: float, message: bytes) -> bool:
        """Handle a message from a server. Returns whether there is another lease, or none any more.

        Raises WireError.
        """
        answer = dhcp.decode(message)
        if (answer.number, answer.mac) != (self._number, self._mac) or self._state is State.BOUND:
            return False
        self.was_answered = True
        if self._state is State.SELECTING:
            if answer.lease is not None and self._is_refused(address := answer.lease.address.ip):
                self._report_problem(f"the provider offers only {address}, which the configuration refuses")
            elif answer.kind is Kind.OFFER:
                self._offer = answer.lease
                self._state, self._attempts, self.deadline = State.REQUESTING, 0, now
            return False
        if self._state is State.REQUESTING and not self._is_from_offering_server(answer):
            return False
        if answer.kind is Kind.ACK and answer.lease is not None:
            self._accept(now, Grant(lease=answer.lease, at=self._sent, answer=message + bytes((self._variant,))))
            return True
        return answer.kind is Kind.NAK and self._refused(now, answer)

    def _is_from_offering_server(self, answer: Answer) -> bool:
        """Some servers name themselves only in the offer, or only in the answer to the request."""
        return self._offer is not None and len({answer.server, self._offer.server} - {NOBODY}) <= 1

    def _accept(self, now: float, grant: Grant) -> None:
        before, address = self.grant, grant.lease.address.ip
        if before is None:
            self._log(Level.NOTICE, f"the provider gives {address}")
        elif before.lease.address.ip != address:
            text = f"the provider gives {address} instead of {before.lease.address.ip}: connections end"
            self._log(Level.WARNING, text)
        elif self.problem:
            self._log(Level.NOTICE, f"the provider answers again, and confirms {address}")
        self.grant, self.problem = grant, ""
        self._state = State.BOUND
        # A little earlier than allowed, so that not all customers ask at the same time.
        pause = min(grant.lease.renewal, _PRIVATE_RENEW_SECONDS) if _is_private(address) else grant.lease.renewal
        self.deadline = max(now + 1, grant.at + pause * self._random.uniform(0.95, 1))

    def _refused(self, now: float, answer: Answer) -> bool:
        if self._state is State.REQUESTING:  # perhaps somebody else has got the offered address
            assert self._offer is not None
            self._report_problem(f"the provider offers {self._offer.address.ip}, but then refuses it")
            self._state, self.deadline = State.SELECTING, now + self._wait()
            return False
        if self.grant is not None:
            self._lose(now, f"the provider refuses {self.grant.lease.address.ip}: connections end")
        return True

    def _lose(self, now: float, text: str) -> None:
        """Do not use the address any more."""
        self.grant = None
        self._log(Level.WARNING, text)
        self._enter(State.SELECTING, now)

    def _enter(self, state: State, now: float, attempts: int = 0) -> None:
        """Enter a state, and start a new transaction."""
        self._state, self._began, self._attempts = state, now, attempts
        self._number = self._random.getrandbits(32)
        self.deadline = now

    def _try_next_variant(self) -> None:
        """Vary the request, because there was no answer."""
        if self._state is State.RENEWING:
            return
        self._variant |= _Variant.BROADCAST
        if self._identifier or self._state is State.REQUESTING:
            return
        grant = self.grant
        if self._attempts >= (2 if grant is None else _ATTEMPTS) and (grant is None or not grant.answer):
            self._variant ^= _Variant.NO_CLIENT_ID

    def _is_refused(self, address: IPv4Address) -> bool:
        return any(address in network for network in self._refused_networks)

    def _wait(self) -> float:
        """The delay before the next retry, in seconds."""
        return min(_BACKOFF_MIN_SECONDS * 2.0 ** (self._attempts - 1), _BACKOFF_MAX_SECONDS) + self._random.uniform(
            -_JITTER_SECONDS, _JITTER_SECONDS
        )

    def _next(self, now: float) -> float:
        grant = self.grant
        if self._state in (State.RENEWING, State.REBINDING) and grant is not None:
            end = grant.at + grant.lease.rebinding if self._state is State.RENEWING else grant.end
            minimum = min(_RENEW_RETRY_SECONDS, _RENEW_RETRY_FRACTION * (end - self._began))
            return min(end, now + (minimum if self._state is State.REBINDING else max(minimum, (end - now) / 2)))
        if grant is None:
            return now + self._wait()
        return min(grant.end, now + min(self._wait(), max(_START_DELAY_SECONDS, (grant.end - now) / 2)))

    def _report_silence(self, now: float) -> None:
        grant, rest = self.grant, ""
        if grant is not None and grant.answer:
            rest = f"; {grant.lease.address.ip} is valid for another {format_age(round((grant.end - now) * SECOND))}"
        self._report_problem("the provider does not answer", rest)

    def _report_problem(self, problem: str, more: str = "") -> None:
        if problem != self.problem:
            self.problem = problem
            self._log(Level.WARNING, f"{problem}{more}")

    def _packet(self, now: float) -> Packet:
        lease = None if self.grant is None else self.grant.lease
        own = lease.address.ip if lease is not None and self._state in (State.RENEWING, State.REBINDING) else NOBODY
        known = None if lease is None else lease.address.ip
        wanted, server = (None if own is not NOBODY else known), NOBODY
        if self._state is State.REQUESTING and self._offer is not None:
            wanted, server = self._offer.address.ip, self._offer.server
        kind = Kind.DISCOVER if self._state is State.SELECTING else Kind.REQUEST
        seconds = int(now - self._began)
        default = b"" if self._variant & _Variant.NO_CLIENT_ID else dhcp.usual_identifier(self._mac)
        identifier = self._identifier or default
        message = dhcp.encode(
            kind, self._number, self._mac, seconds=seconds, own=own, wanted=wanted, server=server,
            identifier=identifier, to_all=bool(self._variant & _Variant.BROADCAST) and own is NOBODY,
        )  # fmt: skip
        is_for_one = lease is not None and lease.server != NOBODY and self._state is State.RENEWING
        return Packet(message, own, lease.server if lease is not None and is_for_one else None)


def _is_private(address: IPv4Address) -> bool:
    return any(address in network for network in _PRIVATE)
