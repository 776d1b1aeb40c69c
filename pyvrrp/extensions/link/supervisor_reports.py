"""Reports of the connections helper to the supervisor."""

from __future__ import annotations

import json
from typing import Final

from pyvrrp.core.notes import Level
from pyvrrp.data_classes import frozen
from pyvrrp.extensions.link.messages import RESETS
from pyvrrp.observe.reset_servers import ResetServer
from pyvrrp.observe.status import ConnectionsSnapshot
from pyvrrp.runtime.helper_process import send
from pyvrrp.supervision.state_follower import ASK, tell_event, tell_state

HEARD: Final = "heard"
"""Prefix of a line with a message of another director: its address, the topic and the text."""


INTERNET: Final = "internet"
"""Prefix of a line with the snapshot of `dhcp_address`; alone: it has ended."""
RESET_STATE: Final = "resets"
"""Prefix of a line with the snapshot of `reset_broken_connections`."""
POOL_STATE: Final = "pools"
"""Prefix of a line with a `PoolState`."""


@frozen(kw_only=True)
class PoolState:
    """What the master has done for the clients of pools."""

    told: tuple[ResetServer, ...] = ()
    uncounted: tuple[str, ...] = ()
    """The addresses of the real servers whose counters may lack idle connections from before a takeover."""
    problem: str = ""


class SupervisorReports:
    instance = ""
    """The instance with the keyword."""

    def ask(self) -> None:
        send(ASK)

    def event(self, level: Level, text: str) -> None:
        """Write to the log and to the events."""
        tell_event(level, self.instance, f"connections: {text}")

    def heard(self, peer: str, topic: str, text: str) -> None:
        if topic not in RESETS:  # they are large, and only the helper needs them
            send(HEARD, json.dumps((peer, topic, text)))

    def state(self, state: ConnectionsSnapshot) -> None:
        tell_state(state)
