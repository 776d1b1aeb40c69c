"""What `pyvrrp show` and the log say about the clients of a dead real server."""

from __future__ import annotations

from pyvrrp.data_classes import frozen
from pyvrrp.time_units import Instant


@frozen(kw_only=True)
class ResetServer:
    """A real server whose connections this director has ended (`reset_broken_connections`)."""

    address: str
    """`10.71.12.69:15000`."""
    reason: str
    """Why they were broken."""
    connections: int
    """Number of connections for which this director has sent tickle ACKs."""
    at: Instant
    """When it sent them."""

    @property
    def text(self) -> str:
        return f"{describe_told(self.connections)} of the real server {self.address}, because {self.reason}"


def describe_probes(address: str, sessions: int) -> str:
    plural = "" if sessions == 1 else "s"
    return f"the real server {address} answers again: sent it probes that end {sessions:,} broken connection{plural}"


def describe_told(connections: int) -> str:
    """Nobody knows whether the packets have arrived."""
    return f"sent tickle ACKs for {connections:,} broken connection{'' if connections == 1 else 's'}"
