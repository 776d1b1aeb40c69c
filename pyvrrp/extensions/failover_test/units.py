"""Waits during a failover test until the units of `run_unit` run on the new master."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from typing import TYPE_CHECKING, Final, NamedTuple

from pyvrrp.sentences import listing

if TYPE_CHECKING:
    from pyvrrp.extensions.failover.new_master import NewMaster
    from pyvrrp.model.config import Config
    from pyvrrp.model.vrrp import VrrpInstance
    from pyvrrp.observe.others import OtherUnit

_STEADY_SECONDS: Final = 2.5
"""A unit must run this long without a failure. systemd calls most services active before they have read their files."""
_POLL_SECONDS: Final = 0.1


class UnitsOutcome(NamedTuple):
    """Each field but the first has names of units."""

    failure: str = ""
    """``its unit openvpn.service should run, but is failed``."""
    running: Sequence[str] = ()
    starting: Sequence[str] = ()
    unseen: Sequence[str] = ()
    """The new master has not reported them."""


def units_of(config: Config, instances: Sequence[VrrpInstance]) -> list[str]:
    """Return the units that run while these instances are master."""
    groups = config.groups_with(instance.name for instance in instances)
    return [unit for group in groups for unit in group.run_units]


async def watch_units(
    master: NewMaster, expected: Sequence[str], deadline: float, report_deadline: float
) -> UnitsOutcome:
    """Wait until the units run steadily, or until the deadline. `expected`: the units of this director.

    The directors connect again after the takeover, so good news may come until `report_deadline`.
    """
    if not master.will_report:
        return UnitsOutcome(unseen=expected)
    loop = asyncio.get_running_loop()
    units, since = master.units, loop.time()
    while True:
        now = loop.time()
        if (latest := master.units) != units:
            units, since = latest, now
        if not units and not expected:
            return UnitsOutcome()
        have_started = bool(units) and all(unit.has_started for unit in units or ())
        if have_started and now - since >= _STEADY_SECONDS:
            return UnitsOutcome(running=[unit.unit for unit in units or ()])
        has_failed = any(not unit.is_well or unit.failures for unit in units or ())
        limit = deadline if has_failed else report_deadline
        if now >= limit and not (have_started and since < limit):
            return _judge(units or (), expected)
        await asyncio.sleep(_POLL_SECONDS)


def _judge(units: Sequence[OtherUnit], expected: Sequence[str]) -> UnitsOutcome:
    """Say why the units have not run steadily."""
    if not units:
        return UnitsOutcome(unseen=expected)
    if failed := [f"its unit {unit.unit} {unit.text}" for unit in units if not unit.is_well]:
        return UnitsOutcome(failure=listing(failed, short=True))
    if unsteady := [f"its unit {unit.unit} has failed and was started again" for unit in units if unit.failures]:
        return UnitsOutcome(failure=listing(unsteady, short=True))
    return UnitsOutcome(starting=[unit.unit for unit in units if not unit.has_started] or expected)
