"""Drains a real server only if each of its pools keeps another one.

With `--unless-last`, that must be certain. A plain `drain` is refused only if the opposite is certain.

The master of a pool decides, because only it has clients. It decides and drains in one step, so two commands cannot
both pass. For a command on another director, that step is the arrival of the order:

1. The director asks the masters first, so that the usual refusal changes nothing at all.
2. It publishes the order, and each master decides again when it applies the order.
3. If a master refuses now, the director takes the order back. Another command was faster, or a server has failed.
   With `--unless-last`, it also does that if the command is interrupted.

With `announce`, each director has clients, and counts as a master.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Collection, Iterable
from contextlib import suppress
from functools import partial
from typing import TYPE_CHECKING, Final

from pyvrrp.core.lvs.drain_orders import Drains, Outcome, Protection, Subject, rank, subject_of
from pyvrrp.core.notes import Level
from pyvrrp.extensions.real_servers.drains import NotNowError, SilentMasterError, save, saved
from pyvrrp.extensions.real_servers.last_server import after_first_checks, read_health_for, refuse_last
from pyvrrp.extensions.real_servers.lookup import check_server, find, pools_with
from pyvrrp.extensions.real_servers.orders import decide, log_drains, save_and_share
from pyvrrp.extensions.real_servers.pools import Health, read_health
from pyvrrp.extensions.real_servers.report import LocalServer
from pyvrrp.observe.control import BadRequestError
from pyvrrp.sentences import listing
from pyvrrp.supervision.reload.overrides import has_name

if TYPE_CHECKING:
    from pyvrrp.extensions.real_servers.shared_drains.exchange import SharedDrains
    from pyvrrp.model.lvs import ServiceKey
    from pyvrrp.observe.codec import JSON
    from pyvrrp.supervision.reload.running_config import RunningConfig

_INTERRUPTED_SECONDS: Final = 1.0
"""How long an interrupted command waits after it has saved its undrain. In a daemon that stops, no worker answers."""


async def drain(
    running: RunningConfig,
    shared: SharedDrains | None,
    server: str,
    virtual_name: str | None,
    begins: Callable[[], None],
) -> JSON:
    """Drain the server, and return the confirmations. Raises NotNowError.

    It calls `begins` just before the first change.
    """
    if shared is None:
        health = await read_health(running)
        outcome = _decide_here(running, None, health, server, virtual_name, None, Protection.LAST_SERVING)
        begins()
        log_drains(running, outcome)
        await save(running, outcome.drained)
        return None
    async with shared.one_drain_at_a_time:  # taking an order back must not end the drain of another command
        masters, judged = await _ask_masters(running, shared, server, virtual_name, Protection.LAST_SERVING)
        health = await read_health(running)
        outcome = _decide_here(running, shared, health, server, virtual_name, judged, Protection.LAST_SERVING)
        new_drains = _new_drains(running, outcome, virtual_name)
        begins()
        log_drains(running, outcome)
        try:
            async with shared.publishing(outcome, unless_last=True) as receipts:
                refusal = await shared.refusal_of(masters, receipts)
                if refusal is None:
                    return await shared.confirmations(receipts)
        except asyncio.CancelledError:  # the client has gone, as after Ctrl-C, or the daemon stops
            with suppress(TimeoutError, BadRequestError):
                async with asyncio.timeout(_INTERRUPTED_SECONDS):
                    await _take_back(running, shared, outcome, new_drains, "the command was interrupted")
            raise
        await _take_back(running, shared, outcome, new_drains, refusal)
        raise NotNowError(refusal)


async def drain_unless_known(
    running: RunningConfig, shared: SharedDrains | None, server: str, virtual_name: str | None
) -> JSON:
    """A plain drain. It returns the confirmations, and does not depend on any answer. Raises NotNowError."""
    return await after_first_checks(partial(_try_plain_drain, running, shared, server, virtual_name))


async def _try_plain_drain(
    running: RunningConfig, shared: SharedDrains | None, server: str, virtual_name: str | None, may_wait: bool
) -> JSON:
    masters, judged = await _ask_reachable_masters(running, shared, server, virtual_name)
    health = await read_health_for(running, server, virtual_name)
    outcome = _decide_here(running, shared, health, server, virtual_name, judged, Protection.KNOWN_LAST, may_wait)
    log_drains(running, outcome)
    if shared is None:
        await save(running, outcome.drained)
        return None
    new_drains = _new_drains(running, outcome, virtual_name)
    async with shared.publishing(outcome) as receipts:
        confirmations = await shared.confirmations(receipts)
    if not masters.isdisjoint(receipts.refusals):  # it also refuses an order for the last server before a sorry server
        try:
            await _ask_reachable_masters(running, shared, server, virtual_name)
        except NotNowError as error:
            await _take_back(running, shared, outcome, new_drains, str(error))
            raise
    return confirmations


async def _ask_reachable_masters(
    running: RunningConfig, shared: SharedDrains | None, server: str, virtual_name: str | None
) -> tuple[set[str], set[ServiceKey] | None]:
    """Like `_ask_masters`. If one does not answer, this director judges all pools."""
    if shared is not None and shared.expected_directors():
        with suppress(SilentMasterError):
            return await _ask_masters(running, shared, server, virtual_name, Protection.KNOWN_LAST)
    return set(), None


async def _ask_masters(
    running: RunningConfig, shared: SharedDrains, server: str, virtual_name: str | None, protection: Protection
) -> tuple[set[str], set[ServiceKey] | None]:
    """Return the directors that must accept the order, and the pools that this one must judge. None means all."""
    local = await LocalServer.find(running, server, virtual_name)
    is_announced = any(virtual.announce for virtual, _ in find(running.config, server, virtual_name))
    others = shared.expected_directors() if is_announced else set()
    verdicts = await shared.queries.ask_before_drain(local, protection, others)
    if verdicts is None:
        return set(), None
    for master, verdict in verdicts.items():
        if verdict:
            raise NotNowError(f"on the master {master}, {verdict}")
    return others.union(verdicts), local.served_keys


def _decide_here(
    running: RunningConfig,
    shared: SharedDrains | None,
    health: Health,
    server: str,
    virtual_name: str | None,
    judged: Collection[ServiceKey] | None,
    protection: Protection,
    may_wait: bool = False,
) -> Outcome:
    """In a pool that is not `judged`, the order waits until this director can spare the server too."""
    names = dict.fromkeys(str(real.endpoint) for _, real in check_server(running.config, server, virtual_name))
    refuse_last(running, health, server, virtual_name, judged, protection, may_wait=may_wait)
    subjects = [Subject(name, virtual_name) for name in names]
    return decide(running, shared, subjects, drains=True, protection=protection, health=health)


def _new_drains(running: RunningConfig, outcome: Outcome, virtual_name: str | None) -> list[Subject]:
    """Return what an `undrain` must name, so that it ends these orders, but no earlier drain."""
    servers = {order.server for order in outcome.orders}
    virtuals = [
        virtual
        for virtual in pools_with(running.config, servers)
        if virtual_name is None or has_name(virtual, virtual_name)
    ]
    before = Drains(saved(running), Health().pools(virtuals))
    subjects = []
    for order in outcome.orders:
        pools = before.pools_of[order.server]
        undrained = [pool for pool in pools if not before.is_drained(order.server, pool)]
        if len(undrained) == len(pools):
            subjects.append(subject_of(order))
        else:
            subjects += [Subject(order.server, pool.name) for pool in undrained]
    return subjects


async def _take_back(
    running: RunningConfig, shared: SharedDrains, given: Outcome, new_drains: Iterable[Subject], refusal: str
) -> None:
    """Undrain on all directors. An order that a later command has replaced needs nothing."""
    valid = {rank(order) for order in shared.orders}
    servers = {order.server for order in given.orders if rank(order) in valid}
    subjects = [subject for subject in new_drains if subject.server in servers]
    if subjects:
        names = listing(sorted(servers), short=True)
        running.log(Level.INFO, f"pyvrrp drain: the drain of {names} is taken back: {refusal}")
        await save_and_share(running, shared, decide(running, shared, subjects, drains=False))
