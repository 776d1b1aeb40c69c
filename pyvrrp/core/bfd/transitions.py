"""The transition table of a BFD session (RFC 5880 §6.2 and §6.8.6)."""

from __future__ import annotations

from collections.abc import Mapping
from enum import StrEnum
from typing import Final

from pyvrrp.data_classes import frozen
from pyvrrp.wire.bfd import Diagnostic, SessionState

ADMIN_DOWN: Final = SessionState.ADMIN_DOWN
DOWN: Final = SessionState.DOWN
INIT: Final = SessionState.INIT
UP: Final = SessionState.UP


class Trigger(StrEnum):
    """Events that can change the state of a session."""

    NEIGHBOR_ADMIN_DOWN = "neighbor is AdminDown"
    NEIGHBOR_DOWN = "neighbor is Down"
    NEIGHBOR_INIT = "neighbor is Init"
    NEIGHBOR_UP = "neighbor is Up"
    EXPIRED = "detection time over"
    STOPPED = "stop"


TRIGGERS: Final = {
    ADMIN_DOWN: Trigger.NEIGHBOR_ADMIN_DOWN,
    DOWN: Trigger.NEIGHBOR_DOWN,
    INIT: Trigger.NEIGHBOR_INIT,
    UP: Trigger.NEIGHBOR_UP,
}
"""The trigger for each state in a packet of the neighbor."""


@frozen
class Edge:
    """The next state, and the diagnostic that is sent to the neighbor."""

    target: SessionState
    diagnostic: Diagnostic = Diagnostic.NONE


_SIGNALED: Final = Edge(DOWN, Diagnostic.NEIGHBOR_SIGNALED)
_EXPIRED: Final = Edge(DOWN, Diagnostic.EXPIRED)
_STOPPED: Final = Edge(ADMIN_DOWN, Diagnostic.ADMIN_DOWN)
TABLE: Final[Mapping[tuple[SessionState, Trigger], Edge]] = {
    (DOWN, Trigger.NEIGHBOR_DOWN): Edge(INIT),
    (DOWN, Trigger.NEIGHBOR_INIT): Edge(UP),
    (DOWN, Trigger.STOPPED): _STOPPED,
    (INIT, Trigger.NEIGHBOR_ADMIN_DOWN): _SIGNALED,
    (INIT, Trigger.NEIGHBOR_INIT): Edge(UP),
    (INIT, Trigger.NEIGHBOR_UP): Edge(UP),
    (INIT, Trigger.EXPIRED): _EXPIRED,
    (INIT, Trigger.STOPPED): _STOPPED,
    (UP, Trigger.NEIGHBOR_ADMIN_DOWN): _SIGNALED,
    (UP, Trigger.NEIGHBOR_DOWN): _SIGNALED,
    (UP, Trigger.EXPIRED): _EXPIRED,
    (UP, Trigger.STOPPED): _STOPPED,
}
"""Transitions. In all other cases the state stays the same."""
STATE_NAMES: Final = {
    ADMIN_DOWN: "AdminDown",
    DOWN: "Down",
    INIT: "Init",
    UP: "Up",
}
_DIAGNOSTICS: Final = {
    Diagnostic.NONE: "No Diagnostic",
    Diagnostic.EXPIRED: "Control Detection Time Expired",
    Diagnostic.ECHO_FAILED: "Echo Function Failed",
    Diagnostic.NEIGHBOR_SIGNALED: "Neighbor Signaled Session Down",
    Diagnostic.FORWARDING_PLANE_RESET: "Forwarding Plane Reset",
    Diagnostic.PATH_DOWN: "Path Down",
    Diagnostic.CONCATENATED_PATH_DOWN: "Concatenated Path Down",
    Diagnostic.ADMIN_DOWN: "Administratively Down",
    Diagnostic.REVERSE_CONCATENATED_PATH_DOWN: "Reverse Concatenated Path Down",
}


def describe_diagnostic(number: int) -> str:
    """The name of a diagnostic code (RFC 5880 §4.1)."""
    return _DIAGNOSTICS[Diagnostic(number)] if number in _DIAGNOSTICS else f"diagnostic {number}"
