"""A notify script that has failed, as the snapshots of both workers have it."""

from __future__ import annotations

from pyvrrp.data_classes import frozen
from pyvrrp.time_units import Instant


@frozen(kw_only=True)
class FailedScript:
    """A notify script whose last run has failed."""

    subject: str
    """The instance, sync group, virtual server or real server."""
    keyword: str
    """Such as `notify_master` or `quorum_up`."""
    state: str = ""
    """For `notify`, which runs at each change: the new state. Each state has its own result."""
    program: str
    """The first word of the command."""
    result: str
    """Such as `ended with status 5`, or why it could not start."""
    at: Instant
    """When it ended."""

    @property
    def title(self) -> str:
        """``notify_master``, or ``notify for MASTER``."""
        return f"{self.keyword} for {self.state}" if self.state else self.keyword
