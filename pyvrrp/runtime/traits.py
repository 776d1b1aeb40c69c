"""What each kind of process is: one row for each worker and each helper."""

from __future__ import annotations

from typing import Final, NamedTuple

from pyvrrp.time_units import SECOND, Micros


class Traits(NamedTuple):
    """The defaults are those of a helper that only reports what happens."""

    is_worker: bool = False
    """It runs a `Role`, has a pid file, and may send all reports. A helper gets a `Task`, and has fewer privileges."""
    keyword: str = ""
    """Helpers: the keyword that needs it."""
    module: str = ""
    """Helpers: its program."""
    holds_resources: bool = False
    """It has something outside, such as an address or a running unit. A stop of the daemon ends these first."""
    advertises: bool = False
    """Another director takes over if it is silent. So it stays until its successor works. All others exit first,
    because their successors need their ports."""
    has_standby: bool = False
    """Its successor is started in advance, because its peers notice a silence that is shorter than a start."""
    is_large: bool = False
    """It can have tens of thousands of objects, and a snapshot of tens of megabytes. Clients may ask for a part."""
    ping_interval: Micros = 5 * SECOND // 2
    answer_timeout: Micros = 10 * SECOND
    """It is replaced if it is silent this long. What a helper has added to the kernel expires soon."""
    busy_timeout: Micros = 30 * SECOND
    """The same during its start and during a reload."""
    suspend_timeout: Micros = 2 * SECOND
    """It is replaced if a signal suspends it this long. One that advertises: when another director can take over."""
    stop_timeout: Micros = SECOND
    """Helpers: it is killed if its stop takes longer. Workers have the keyword `child_wait_time`."""


_WORKER: Final = Traits(
    is_worker=True,
    holds_resources=True,
    ping_interval=5 * SECOND,
    answer_timeout=30 * SECOND,
    suspend_timeout=10 * SECOND,
)
_HOLDER: Final = Traits(holds_resources=True, stop_timeout=10 * SECOND)

TRAITS: Final = {
    "checkers": _WORKER._replace(is_large=True, busy_timeout=300 * SECOND),
    "vrrp": _WORKER._replace(advertises=True, ping_interval=2 * SECOND),
    "bfd": _WORKER._replace(has_standby=True),
    "cloud": _HOLDER._replace(keyword="cloud", module="pyvrrp.extensions.cloud.program"),
    "connections": _HOLDER._replace(keyword="keep_connections", module="pyvrrp.extensions.keep_connections.program"),
    "units": _HOLDER._replace(keyword="run_unit", module="pyvrrp.extensions.run_unit.program"),
    "snmp": Traits(keyword="enable_snmp", module="pyvrrp.exporters.snmp.agent"),
    "web": Traits(keyword="metrics_address", module="pyvrrp.exporters.web.program"),
}


def traits_of(role: str) -> Traits:
    """The row of a role. After a downgrade, a helper of the newer release may have none."""
    return TRAITS.get(role, _HOLDER)
