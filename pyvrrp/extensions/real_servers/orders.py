"""Turns a `drain` or `undrain` on this director into orders, and puts them into effect."""

from __future__ import annotations

import time
from collections.abc import Collection, Sequence
from dataclasses import replace
from shlex import quote
from typing import TYPE_CHECKING

from pyvrrp.core.lvs.drain_orders import Outcome, Protection, apply_pending, next_time
from pyvrrp.core.lvs.snapshot import DrainOrder
from pyvrrp.core.notes import Level
from pyvrrp.extensions.real_servers.drains import save, saved
from pyvrrp.extensions.real_servers.lookup import pools_with
from pyvrrp.extensions.real_servers.pools import Health

if TYPE_CHECKING:
    from pyvrrp.core.lvs.drain_orders import Subject
    from pyvrrp.extensions.real_servers.shared_drains.exchange import SharedDrains
    from pyvrrp.observe.codec import JSON
    from pyvrrp.supervision.reload.running_config import RunningConfig


def decide(
    running: RunningConfig,
    shared: SharedDrains | None,
    subjects: Collection[Subject],
    *,
    drains: bool,
    protection: Protection = Protection.NONE,
    health: Health | None = None,
) -> Outcome:
    """Return the orders of a command, and the drains after them. Save them before another task can run."""
    known: Sequence[DrainOrder] = shared.orders if shared else ()
    director = shared.own_name if shared else ""
    at = next_time(known, time.time_ns() // 1000)
    new = [
        DrainOrder(
            server=server, virtual_server=virtual_name, drains=drains, time=at, director=director, is_pending=True
        )
        for server, virtual_name in subjects
    ]
    servers = {order.server for order in new}
    earlier = [replace(order, is_pending=False) for order in known if order.server in servers]
    pools = (health or Health()).pools(pools_with(running.config, servers))
    outcome = apply_pending([*earlier, *new], saved(running), pools, {at: protection})
    return Outcome(outcome.orders[len(earlier) :], outcome.drained)


async def save_and_share(running: RunningConfig, shared: SharedDrains | None, outcome: Outcome) -> JSON:
    """Return the confirmations of the other directors. None: nothing is shared."""
    if shared is None:
        await save(running, outcome.drained)
        return None
    async with shared.publishing(outcome) as receipts:
        return await shared.confirmations(receipts)


def log_drains(running: RunningConfig, outcome: Outcome) -> None:
    for order in outcome.orders:
        name, limits = order.server, outcome.drained.get(order.server)
        if limits is not None:
            where = f" of {', '.join(limits)}" if limits else ""
            text = f"pyvrrp drain: no new connections for {name}{where} until pyvrrp undrain {quote(name)}"
            running.log(Level.INFO, text)
        if order.refusal:
            running.log(Level.WARNING, f"share_drains: {order.describe(name)}")
