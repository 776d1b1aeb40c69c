"""A check that only keeps its last result, as the snapshots of both workers have it."""

from __future__ import annotations

from pyvrrp.data_classes import frozen
from pyvrrp.time_units import Instant


@frozen(kw_only=True)
class KeptResult:
    """A check that this machine has not been able to make for longer than its `fall` or its retries would take."""

    kind: str
    """`vrrp_script`, or the keyword of the health check."""
    name: str
    """The name of the script, or the real server."""
    cause: str
    """What this machine lacks, such as room in the conntrack table."""
    since: Instant
    """When the first attempt without a result ended."""
    bindto: str | None = None
    """The source address of a health check, if it has one."""
