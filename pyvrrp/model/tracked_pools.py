"""What `track_virtual_servers` tracks, and the results that the checkers worker reports to the VRRP worker."""

from __future__ import annotations

from enum import StrEnum
from typing import Final

from pyvrrp.data_classes import frozen
from pyvrrp.time_units import Micros

KEYWORD: Final = "track_virtual_servers"
CANNOT_SERVE_PRIORITY: Final = 3
"""The highest priority of a director that has lost all its virtual servers."""


@frozen
class TrackedPools:
    """The virtual servers of a sync group or of a single instance."""

    instances: tuple[str, ...]
    virtual_servers: tuple[str, ...]
    """Their names in the log."""
    hold: Micros
    """The hold time: how much later the checks of another director may notice the same change."""


class Health(StrEnum):
    """Whether a director can serve the clients of a virtual server, or of at least one of several."""

    UNKNOWN = "unknown"
    """The checks have no result yet."""
    SERVING = "serving"
    LOST = "lost"


@frozen
class PoolResult:
    """The health of one `TrackedPools`."""

    instances: tuple[str, ...]
    health: Health
    detail: str = ""
    """If all virtual servers are lost: their names, and the reason."""
