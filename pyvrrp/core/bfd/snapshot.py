"""The state of all BFD sessions as a value."""

from __future__ import annotations

from pyvrrp.data_classes import frozen
from pyvrrp.time_units import Instant, Micros


@frozen(kw_only=True)
class SessionTransition:
    """One change of state. States are named AdminDown, Down, Init and Up."""

    session: str
    """Name of the session."""
    at: Instant
    """When it happened."""
    old: str
    """State before."""
    new: str
    """State after."""
    reason: str
    """Why the state changed."""


@frozen(kw_only=True)
class RemoteSnapshot:
    """The values in the last packet of the neighbor."""

    state: str
    """State of the neighbor's session."""
    diagnostic: str
    """Why the neighbor's session last went down."""
    discriminator: int
    """The neighbor's number for the session; 0 if it is unknown."""
    min_tx: Micros
    """Shortest interval at which the neighbor wants to send packets."""
    min_rx: Micros
    """Shortest interval at which the neighbor can receive packets."""
    multiplier: int
    """Number of packets that may be lost before the neighbor's session goes down."""


@frozen(kw_only=True)
class SessionSnapshot:
    name: str
    """Name of the session (`bfd_instance`)."""
    neighbor: str
    """Address of the neighbor."""
    source: str | None
    """Value of the keyword `source_ip`; None without."""
    source_port: int | None = None
    """UDP port from which packets are sent; None: no socket is open."""
    multihop: bool
    """The neighbor may be behind routers."""
    state: str
    """AdminDown, Down, Init or Up."""
    since: Instant
    """Last change of state."""
    reason: str
    """Why the session is in this state."""
    diagnostic: str
    """Why the session last went down, as sent to the neighbor."""
    up: bool | None
    """State for VRRP instances and real servers; None while a new session may still come up."""
    disabled: bool = False
    """The neighbor has switched BFD off (state AdminDown). That is no failure, so `up` stays as it was."""
    discriminator: int
    """Number of the session on this director."""
    interval: Micros | None
    """Time between two packets, before jitter; None: no packets are sent."""
    detection_time: Micros
    """The session goes down after this time without a packet. 0: the neighbor is not known yet."""
    remote: RemoteSnapshot
    """Values from the last packet of the neighbor."""
    last_packet: Instant | None
    """When the last valid packet arrived; None before the first."""
    last_reject: str | None
    """Why the last refused packet was refused; None before the first."""
    last_reject_at: Instant | None = None
    """When it arrived."""
    sent: int
    """Packets sent."""
    received: int
    """Valid packets received."""
    refused: tuple[tuple[str, int], ...]
    """Refused packets by reason."""
    transitions: tuple[SessionTransition, ...]
    """The last changes of state, oldest first."""


@frozen(kw_only=True)
class BfdSnapshot:
    sessions: tuple[SessionSnapshot, ...] = ()
    """The BFD sessions."""
    refused: tuple[tuple[str, int], ...] = ()
    """Refused packets that belong to no session, by reason."""
    problem: str | None = None
    """Why packets cannot be received; None if they can."""
