"""Sockets on which the bfd worker sends the states of BFD sessions to the vrrp and the checkers worker.

The messages do not pass through the supervisor, which may be busy with a large configuration when a neighbor fails.
The supervisor only creates the sockets and gives them to each new worker, so that a replaced worker is connected too.
"""

from __future__ import annotations

import socket
from typing import Final

FOLLOWERS: Final = ("vrrp", "checkers")
"""Roles whose instances or real servers can track a BFD session."""


class SessionLines:
    """A pair of connected sockets for each of the `FOLLOWERS`."""

    def __init__(self) -> None:
        self._pairs = {role: socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET) for role in FOLLOWERS}

    def ends(self, role: str) -> list[int]:
        """The file descriptors for a process. The bfd worker gets one for each of the `FOLLOWERS`, these get one, and
        others none."""
        if role in self._pairs:
            return [self._pairs[role][1].fileno()]
        return [pair[0].fileno() for pair in self._pairs.values()] if role == "bfd" else []
