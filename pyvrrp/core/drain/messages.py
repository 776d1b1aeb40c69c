"""The messages about drains that directors send each other. Each director repeats its own every second."""

from __future__ import annotations

import re
from dataclasses import dataclass
from enum import StrEnum
from typing import Final

from pyvrrp.net import is_address
from pyvrrp.units import MINUTE, Micros

MAX_DURATION: Final[Micros] = 24 * 60 * MINUTE
DURATIONS: Final = "more than 0, and 24 hours at most"
MAX_PORTS: Final = 50_000
"""Maximum number of ports of all VIPs in one drain."""
MAX_SENDERS: Final = 32
_MAX_REASON_LENGTH: Final = 500
_ID: Final = re.compile(r"[0-9a-f]{16}")
_UNICAST_MAC: Final = re.compile(r"[0-9a-f][02468ace](:[0-9a-f]{2}){5}")


class Role(StrEnum):
    OLD = "old master"
    """It hands over, and has the open connections."""
    NEW = "new master"
    """It takes over, and forwards their packets."""


class Phase(StrEnum):
    REQUESTED = "requested"
    """A backup is going to preempt, and has asked the master for an offer."""
    OFFERED = "offered"
    """The master has named its ports. The backup has not loaded its rules yet."""
    READY = "ready"
    """This director is ready for the handover."""
    ACTIVE = "active"
    """The VIPs have moved."""
    ENDED = "ended"


class Result(StrEnum):
    FINISHED = "finished"
    """The last connection has ended."""
    TIMEOUT = "timeout"
    """The time was over, and the remaining connections were reset."""
    RETURNED = "returned"
    """The old master is master again, and keeps its connections."""
    ABORTED = "aborted"
    """A director has refused, stopped or failed."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Service:
    """A VIP of the old master."""

    address: str
    mac: str
    """The old master's own MAC address in the network of the VIP."""
    ports: tuple[int, ...]
    """The TCP ports of its local programs."""
    required: tuple[int, ...] = ()
    """Those that the new master must serve too: see `ports.required_ports`."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Message:
    id: str
    """The same for both directors."""
    role: Role
    """The role of the sender."""
    phase: Phase
    addresses: tuple[str, ...] = ()
    """The VIPs, in a request."""
    services: tuple[Service, ...] = ()
    """The VIPs, in an offer."""
    duration: Micros = 0
    senders: tuple[str, ...] = ()
    """The sender's own addresses. The directors connect again after the handover, perhaps with another of them."""
    connections: int = 0
    """The number of open connections of the old master."""
    result: Result | None = None
    reason: str = ""
    """Why it was aborted."""

    @property
    def is_valid(self) -> bool:
        """Whether the values are safe for nftables rules and for the log."""
        addresses = (*self.addresses, *self.senders, *(service.address for service in self.services))
        ports = [port for service in self.services for port in service.ports]
        return (
            _ID.fullmatch(self.id) is not None
            and all(is_address(address) and "%" not in address for address in addresses)
            and all(_UNICAST_MAC.fullmatch(service.mac) for service in self.services)
            and len(ports) <= MAX_PORTS
            and all(set(service.required) <= set(service.ports) for service in self.services)
            and all(0 < port <= 0xFFFF for port in ports)
            and 0 <= self.duration <= MAX_DURATION
            and 0 <= self.connections < 1 << 32
            and len(self.senders) <= MAX_SENDERS
            and len(self.reason) <= _MAX_REASON_LENGTH
            and self.reason.isprintable()
        )


@dataclass(frozen=True, slots=True, kw_only=True)
class Heartbeat:
    """The messages about all drains of a director."""

    number: int
    """It grows, so that a repeated heartbeat has another text."""
    messages: tuple[Message, ...]


def one_line(reason: str) -> str:
    """Shorten a reason for `Message.reason`."""
    return "".join(filter(str.isprintable, reason))[:_MAX_REASON_LENGTH]


def describe_count(connections: int) -> str:
    return "1 open connection" if connections == 1 else f"{connections:,} open connections"


def describe_end(result: Result, old_master: str, connections: int, reason: str) -> str:
    """How a drain has ended. `old_master`: its address, or ``this director``."""
    count = describe_count(connections)
    if result is Result.FINISHED:
        return f"the last connection to {old_master} has ended"
    if result is Result.RETURNED:
        return f"{old_master} is master again, and keeps its {count}"
    if result is Result.TIMEOUT:
        return f"the time is over: {old_master} has reset {count}"
    return f"{reason}; {old_master} still had {count}" if connections else reason
