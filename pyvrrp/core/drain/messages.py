"""The messages about drains that directors send each other. Each director repeats its own every second."""

from __future__ import annotations

import re
from enum import StrEnum
from ipaddress import ip_interface
from typing import Final

from pyvrrp.data_classes import frozen
from pyvrrp.net import is_address
from pyvrrp.time_units import MINUTE, Micros

MAX_DURATION: Final[Micros] = 24 * 60 * MINUTE
DURATIONS: Final = "more than 0, and 24 hours at most"
MAX_PORTS: Final = 50_000
"""Maximum number of ports of all VIPs in one drain."""
MAX_SENDERS: Final = 32
MAX_SEGMENTS: Final = 1024
MAX_OWN_ADDRESSES: Final = 256
MAX_WARNINGS: Final = 8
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
    """The master has named its ports. The directors test the path, and have changed nothing yet."""
    READY = "ready"
    """This director is ready for the handover."""
    ACTIVE = "active"
    """The VIPs have moved."""
    ENDED = "ended"


class Result(StrEnum):
    FINISHED = "finished"
    """The last connection has ended, and none was lost."""
    TIMEOUT = "timeout"
    """The time was over, and the remaining connections were reset."""
    RETURNED = "returned"
    """The old master is master again, and keeps its connections."""
    ABORTED = "aborted"
    """A director has refused, stopped or failed, or connections were lost."""


@frozen(kw_only=True)
class Service:
    """A VIP of the old master."""

    address: str
    mac: str
    """The old master's own MAC address in the network of the VIP."""
    ports: tuple[int, ...]
    """The TCP ports of its local programs."""
    required: tuple[int, ...] = ()
    """Those that the new master must serve too: see `ports.required_ports`."""


@frozen(kw_only=True)
class Segment:
    """A network of the old master through which clients may come, for one IP version."""

    device: str
    version: int
    mac: str
    vips: tuple[str, ...] = ()
    """The VIPs of the drain on this device."""
    addresses: tuple[str, ...] = ()
    """Own addresses with prefix lengths. The new master finds its device by them if there are no `vips`."""
    clients: tuple[str, ...] = ()
    """Some sources for a probe."""

    @property
    def is_valid(self) -> bool:
        try:
            for address in self.addresses:
                ip_interface(address)
        except ValueError:
            return False
        return (
            self.version in (4, 6)
            and _UNICAST_MAC.fullmatch(self.mac) is not None
            and all(_is_plain(found) and (":" in found) == (self.version == 6) for found in (*self.vips, *self.clients))
        )


@frozen(kw_only=True)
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
    """Why it was aborted, and why connections were lost."""
    allows_loss: bool = False
    """In a request: see `Terms`."""
    segments: tuple[Segment, ...] | None = None
    """The networks of the path test, in an offer."""
    probes: tuple[int, ...] | None = None
    """In the answer to an offer: the number of the probe in each segment; 0 if the sender is not in that network."""
    own_addresses: tuple[str, ...] = ()
    """In that answer. Clients with these addresses cannot be kept."""
    is_checked: bool = False
    """In an offer: the path and the connections allow the drain, so the new master may load its rules."""
    ended: int | None = None
    """The number of connections of the old master that have ended since the handover."""
    lost: int = 0
    """The number of those that it cannot keep."""
    warnings: tuple[str, ...] = ()

    @property
    def is_valid(self) -> bool:
        """Whether the values are safe for nftables rules and for the log."""
        addresses = (*self.addresses, *self.senders, *(service.address for service in self.services))
        ports = [port for service in self.services for port in service.ports]
        return (
            _ID.fullmatch(self.id) is not None
            and all(map(_is_plain, (*addresses, *self.own_addresses)))
            and all(_UNICAST_MAC.fullmatch(service.mac) for service in self.services)
            and len(ports) <= MAX_PORTS
            and all(set(service.required) <= set(service.ports) for service in self.services)
            and all(0 < port <= 0xFFFF for port in ports)
            and 0 <= self.duration <= MAX_DURATION
            and all(0 <= number < 1 << 32 for number in (self.connections, self.ended or 0, self.lost))
            and len(self.senders) <= MAX_SENDERS
            and len(self.own_addresses) <= MAX_OWN_ADDRESSES
            and max(len(self.segments or ()), len(self.probes or ())) <= MAX_SEGMENTS
            and all(segment.is_valid for segment in self.segments or ())
            and len(self.warnings) <= MAX_WARNINGS
            and all(len(text) <= _MAX_REASON_LENGTH and text.isprintable() for text in (self.reason, *self.warnings))
        )


def _is_plain(address: str) -> bool:
    return is_address(address) and "%" not in address


@frozen(kw_only=True)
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
    losses = f"; {reason}" if reason else ""
    if result is Result.RETURNED:
        return f"{old_master} is master again, and keeps its {count}{losses}"
    if result is Result.TIMEOUT:
        return f"the time is over: {old_master} has reset {count}{losses}"
    return f"{reason}; {old_master} still had {count}" if connections else reason


def describe_totals(result: Result, *, ended: int, left: int, lost: int) -> str:
    """What has become of the connections. `left`: those that were open at the end of the drain."""
    return f"{ended:,} ended, {left:,} {'still open' if result is Result.RETURNED else 'reset'}, {lost:,} lost"
