"""Events that the BFD sessions handle, and the actions that they return."""

from __future__ import annotations

from typing import TypeAlias

from pyvrrp.core.bfd.snapshot import BfdSnapshot, SessionTransition
from pyvrrp.core.notes import Log
from pyvrrp.data_classes import frozen, mutable
from pyvrrp.model.config import Config
from pyvrrp.net import Address
from pyvrrp.time_units import Micros

# Events that the BFD sessions handle. `at` is the time at which the event was noticed.


@frozen
class Started:
    at: Micros
    config: Config
    previous: BfdSnapshot | None = None
    """The last snapshot of a crashed worker. Its sessions continue with the same discriminators."""


@frozen
class Reconfigured:
    """A reload brought a new, valid configuration."""

    at: Micros
    config: Config


@mutable
class PacketReceived:
    at: Micros
    """When the kernel received it."""
    source: Address
    destination: Address
    ttl: int
    """TTL or hop limit."""
    payload: bytes
    multihop: bool = False
    """It arrived at the port for multihop sessions."""


@frozen
class SendFailed:
    """The kernel refused to send a packet."""

    at: Micros
    session: str
    reason: str


@frozen
class TimePassed:
    """The time that `deadline()` returned is reached. All packets that arrived before it were handled."""

    at: Micros


@frozen
class StopRequested:
    at: Micros


Event: TypeAlias = Started | Reconfigured | PacketReceived | SendFailed | TimePassed | StopRequested


# Actions that the BFD sessions return. The daemon performs them.


@frozen
class SendPacket:
    session: str
    message: bytes
    ended: bool = False
    """The session has ended. Another one can have its name now."""


@frozen
class ReportSession:
    """Report the state of a session to the workers whose VRRP instances and real servers depend on it."""

    session: str
    up: bool | None
    """None: the session is new, and can still come up."""
    detail: str = ""
    """Why it is not up."""


@frozen
class ReportTransition:
    """A session has changed its state."""

    transition: SessionTransition


@frozen
class ReportTimers:
    """The intervals of a session have changed. The snapshot must be stored, for a worker that replaces this one."""

    session: str


Action: TypeAlias = SendPacket | ReportSession | ReportTransition | ReportTimers | Log
