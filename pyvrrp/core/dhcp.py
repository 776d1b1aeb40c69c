"""A DHCP client: gets an address, and keeps it (RFC 2131 §4.4).

It starts with the lease that another director or process had, if there is one: this address is used at once, and the
server is asked later. While no server answers, the address remains in use until its lease ends::

    SELECTING ── offer ──> REQUESTING ── ack ──> BOUND ──> RENEWING ──> REBINDING ── no answer ──> SELECTING
        ^                                          ^          │ ack         │ ack
        │ nak, expired, no answer                  ├──────────┴─────────────┘
        └──────────────── VERIFYING ── ack ────────┘
                              ^
                              └── known lease, or the line works again

Providers want different things. Without an answer, the client asks for one by broadcast, and then changes between
messages with and without the usual identifier. While an address is offered or in use, the identifier remains as it
was: for some servers, another one is another customer. An identifier of the configuration is in every message.
"""

from __future__ import annotations

from collections.abc import Callable, Collection
from dataclasses import dataclass
from enum import Enum, IntFlag
from ipaddress import IPv4Address, IPv4Network
from math import ceil
from random import Random
from typing import Final, NamedTuple

from pyvrrp.core.notes import Level
from pyvrrp.units import SECOND, format_age
from pyvrrp.wire import dhcp
from pyvrrp.wire.dhcp import NOBODY, Answer, Kind, Lease

_FIRST: Final = 4.0
"""Seconds until a message is repeated. Each time, this doubles, up to:"""
_LAST: Final = 64.0
_FUZZ: Final = 1.0
"""Each wait is up to this many seconds shorter or longer, so that not all customers ask at the same time."""
_SELDOM: Final = 60.0
"""Seconds until a message about an address in use is repeated, at least. If the lease is short, it is this part of
the time for such messages:"""
_PART: Final = 1 / 4
_START: Final = 1.0
"""Maximum seconds before the first message of a client without a lease."""
_STEPS: Final = 20
"""The age of a lease changes in steps of this part of its time, but not more than so many seconds:"""
_LONGEST_STEP: Final = 30
_DIGITS: Final = 10
"""Maximum length of an age."""
_PRIVATE: Final = tuple(map(IPv4Network, ("10.0.0.0/8", "172.16.0.0/12", "192.168.0.0/16")))
"""Many modems give such an address until their line works. So a better one is asked for after so many seconds:"""
_HOPE: Final = 60.0
_ATTEMPTS: Final = 3
"""After this many messages without an answer, the client looks for another server, and reports the silence."""


class _Way(IntFlag):
    """How the server was asked."""

    TO_ALL = 1
    """The answer had to be a broadcast."""
    NAMELESS = 2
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


@dataclass(frozen=True, slots=True, kw_only=True)
class Grant:
    """A lease, and the time from which it counts."""

    lease: Lease
    at: float
    """In seconds, as the client's clock."""
    answer: bytes = b""
    """For other directors: the message of the server, and after its end a byte of `_Way`. Empty: an earlier process has
    left the address, and when the lease ends is a guess."""

    @property
    def end(self) -> float:
        return self.at + self.lease.seconds

    @property
    def way(self) -> _Way:
        """Messages from earlier releases end with 0 or 255."""
        return _Way(self.answer[-1]) if self.answer and self.answer[-1] <= sum(_Way) else _Way(0)

    def is_older_than(self, known: Grant | None) -> bool:
        """Whether it is an earlier lease, or the same. Directors tell each other the same one again and again, and each
        time, its age is rounded up."""
        return known is not None and bool(known.answer) and (self.answer == known.answer or self.at < known.at)

    def text(self, now: float) -> str:
        """For other directors: the age in seconds, and the answer. The age is rounded up, so that the text seldom
        changes."""
        step = min(max(self.lease.seconds // _STEPS, 1), _LONGEST_STEP)
        return f"{step * ceil((now - self.at) / step)} {self.answer.hex()}"


def read_grant(text: str, now: float, mac: bytes) -> Grant | None:
    """The grant of another director. None if that has another MAC address. ValueError."""
    age, _, digits = text.partition(" ")
    if not age.isdecimal() or len(age) > _DIGITS:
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
        """`tell` reports what people must know. `identifier`: of the customer, if it is not the usual one. `refused`:
        networks whose addresses are not used."""
        self._mac = mac
        self._identifier = identifier
        self._refused_networks = refused
        self._tell = tell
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
        self._way = _Way(0)

    @property
    def state(self) -> State:
        return self._state

    def begin(self, now: float, known: Grant | None = None) -> None:
        """Get an address. `known`: one that is probably still valid."""
        known = None if known is None or self._is_refused(known.lease.address.ip) else known
        self.grant = known
        self._way = self._way if known is None else known.way
        self._enter(State.SELECTING if known is None else State.VERIFYING, now)
        if known is None:
            self.deadline += self._random.uniform(0, _START)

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
            self._ask_otherwise()
        self._attempts += 1
        self._sent = now
        self.deadline = self._next(now)
        # Many servers do not answer a message that is for them alone (RENEWING), but the next one, which is for all.
        if self._attempts == _ATTEMPTS and self._state is not State.RENEWING:
            self._report_silence(now)
        return self._packet(now)

    def receive(self, now: float, message: bytes) -> bool:
        """Handle a message from a server. Returns whether there is another lease, or none any more. WireError."""
        answer = dhcp.decode(message)
        if (answer.number, answer.mac) != (self._number, self._mac) or self._state is State.BOUND:
            return False
        self.was_answered = True
        if self._state is State.SELECTING:
            if answer.lease is not None and self._is_refused(address := answer.lease.address.ip):
                self._complain(f"the provider offers only {address}, which the configuration refuses")
            elif answer.kind is Kind.OFFER:
                self._offer = answer.lease
                self._state, self._attempts, self.deadline = State.REQUESTING, 0, now
            return False
        if self._state is State.REQUESTING and not self._is_from_offering_server(answer):
            return False
        if answer.kind is Kind.ACK and answer.lease is not None:
            self._accept(now, Grant(lease=answer.lease, at=self._sent, answer=message + bytes((self._way,))))
            return True
        return answer.kind is Kind.NAK and self._refused(now, answer)

    def _is_from_offering_server(self, answer: Answer) -> bool:
        """Some servers name themselves only in the offer, or only in the answer to the request."""
        return self._offer is not None and len({answer.server, self._offer.server} - {NOBODY}) <= 1

    def _accept(self, now: float, grant: Grant) -> None:
        before, address = self.grant, grant.lease.address.ip
        if before is None:
            self._tell(Level.NOTICE, f"the provider gives {address}")
        elif before.lease.address.ip != address:
            text = f"the provider gives {address} instead of {before.lease.address.ip}: connections end"
            self._tell(Level.WARNING, text)
        elif self.problem:
            self._tell(Level.NOTICE, f"the provider answers again, and confirms {address}")
        self.grant, self.problem = grant, ""
        self._state = State.BOUND
        # A little earlier than allowed, so that not all customers ask at the same time.
        pause = min(grant.lease.renewal, _HOPE) if _is_private(address) else grant.lease.renewal
        self.deadline = max(now + 1, grant.at + pause * self._random.uniform(0.95, 1))

    def _refused(self, now: float, answer: Answer) -> bool:
        if self._state is State.REQUESTING:  # perhaps somebody else has got the offered address
            assert self._offer is not None
            self._complain(f"the provider offers {self._offer.address.ip}, but then refuses it")
            self._state, self.deadline = State.SELECTING, now + self._wait()
            return False
        if self.grant is not None:
            self._lose(now, f"the provider refuses {self.grant.lease.address.ip}: connections end")
        return True

    def _lose(self, now: float, text: str) -> None:
        """Do not use the address any more."""
        self.grant = None
        self._tell(Level.WARNING, text)
        self._enter(State.SELECTING, now)

    def _enter(self, state: State, now: float, attempts: int = 0) -> None:
        """Begin to ask for something else."""
        self._state, self._began, self._attempts = state, now, attempts
        self._number = self._random.getrandbits(32)
        self.deadline = now

    def _ask_otherwise(self) -> None:
        """There was no answer."""
        if self._state is State.RENEWING:
            return
        self._way |= _Way.TO_ALL
        if self._identifier or self._state is State.REQUESTING:
            return
        grant = self.grant
        if self._attempts >= (2 if grant is None else _ATTEMPTS) and (grant is None or not grant.answer):
            self._way ^= _Way.NAMELESS

    def _is_refused(self, address: IPv4Address) -> bool:
        return any(address in network for network in self._refused_networks)

    def _wait(self) -> float:
        """The seconds until a message is repeated."""
        return min(_FIRST * 2.0 ** (self._attempts - 1), _LAST) + self._random.uniform(-_FUZZ, _FUZZ)

    def _next(self, now: float) -> float:
        grant = self.grant
        if self._state in (State.RENEWING, State.REBINDING) and grant is not None:
            end = grant.at + grant.lease.rebinding if self._state is State.RENEWING else grant.end
            least = min(_SELDOM, _PART * (end - self._began))
            return min(end, now + (least if self._state is State.REBINDING else max(least, (end - now) / 2)))
        if grant is None:
            return now + self._wait()
        return min(grant.end, now + min(self._wait(), max(_START, (grant.end - now) / 2)))

    def _report_silence(self, now: float) -> None:
        grant, rest = self.grant, ""
        if grant is not None and grant.answer:
            rest = f"; {grant.lease.address.ip} is valid for another {format_age(round((grant.end - now) * SECOND))}"
        self._complain("the provider does not answer", rest)

    def _complain(self, problem: str, more: str = "") -> None:
        if problem != self.problem:
            self.problem = problem
            self._tell(Level.WARNING, f"{problem}{more}")

    def _packet(self, now: float) -> Packet:
        lease = None if self.grant is None else self.grant.lease
        own = lease.address.ip if lease is not None and self._state in (State.RENEWING, State.REBINDING) else NOBODY
        known = None if lease is None else lease.address.ip
        wanted, server = (None if own is not NOBODY else known), NOBODY
        if self._state is State.REQUESTING and self._offer is not None:
            wanted, server = self._offer.address.ip, self._offer.server
        kind = Kind.DISCOVER if self._state is State.SELECTING else Kind.REQUEST
        seconds = int(now - self._began)
        identifier = self._identifier or (b"" if self._way & _Way.NAMELESS else dhcp.usual_identifier(self._mac))
        message = dhcp.encode(
            kind, self._number, self._mac, seconds=seconds, own=own, wanted=wanted, server=server,
            identifier=identifier, to_all=bool(self._way & _Way.TO_ALL) and own is NOBODY,
        )  # fmt: skip
        is_for_one = lease is not None and lease.server != NOBODY and self._state is State.RENEWING
        return Packet(message, own, lease.server if lease is not None and is_for_one else None)


def _is_private(address: IPv4Address) -> bool:
    return any(address in network for network in _PRIVATE)
