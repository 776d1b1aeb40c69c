"""Refuses a command that would take the last working server of a pool, unless a new server is about to work."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Collection
from contextlib import suppress
from dataclasses import replace
from typing import TYPE_CHECKING, Final, TypeVar

from pyvrrp.core.lvs.drain_orders import Protection
from pyvrrp.core.lvs.serving import health_name
from pyvrrp.extensions.real_servers.drains import NotNowError
from pyvrrp.extensions.real_servers.lookup import find
from pyvrrp.extensions.real_servers.pools import read_health, why_last
from pyvrrp.model.checkers import NetworkCheck

if TYPE_CHECKING:
    from pyvrrp.extensions.real_servers.pools import Health
    from pyvrrp.model.lvs import ServiceKey
    from pyvrrp.model.real_server import RealServer
    from pyvrrp.net import Address
    from pyvrrp.supervision.reload.running_config import RunningConfig

FIRST_CHECK_SECONDS: Final = 30.0
"""How long a command waits for the first check of another server."""
_POLL_SECONDS: Final = 0.25

_Result = TypeVar("_Result")


class _UncheckedError(Exception):
    """The pools can spare the server as soon as other ones have passed their first checks."""


async def read_health_for(running: RunningConfig, server: str, virtual_name: str | None) -> Health:
    """The health by which to judge a command for this server.

    A backup cannot run checks from a VIP, so a new server never passes them there. Such a pool counts as suspended.
    """
    pools = {virtual.key: virtual for virtual, _ in find(running.config, server, virtual_name)}
    sources = {key: list(map(_check_sources, virtual.real_servers.kinds())) for key, virtual in pools.items()}
    absent: set[Address] = set()
    if any(map(all, sources.values())):
        backups = {state.name for state in await running.workers.read_instances() if not state.is_master}
        instances = (instance for instance in running.config.vrrp_instances if instance.name in backups)
        absent = {vip.address for instance in instances for vip in instance.addresses}
    health = await read_health(running)
    health.suspended |= {str(key) for key, servers in sources.items() if all(own & absent for own in servers)}
    return health


def _check_sources(real: RealServer) -> set[Address]:
    sources = (check.connect.bindto for check in real.checkers if isinstance(check, NetworkCheck))
    return {source.address for source in sources if source is not None}


def refuse_last(
    running: RunningConfig,
    health: Health,
    server: str,
    virtual_name: str | None,
    judged: Collection[ServiceKey] | None,
    protection: Protection,
    *,
    may_wait: bool,
) -> None:
    """Raise NotNowError if a pool needs the server. `may_wait` comes from `after_first_checks`."""

    def refusal(health: Health, protection: Protection) -> str | None:
        return why_last(running, health, server, virtual_name, judged, protection)

    if may_wait and health.unchecked:
        hoped = replace(health, up=health.up.copy())
        for virtual, _ in find(running.config, server, virtual_name):
            if (name := health_name(virtual)) in health.unchecked and str(virtual.key) not in health.suspended:
                hoped.up[name] = health.up[name] | health.unchecked[name]
        # A sorry server prevents the refusal, but the clients need not see it while the new server is checked.
        if any(refusal(health, rule) and not refusal(hoped, rule) for rule in (protection, Protection.LAST_SERVING)):
            raise _UncheckedError
    if reason := refusal(health, protection):
        raise NotNowError(reason)


async def after_first_checks(command: Callable[[bool], Awaitable[_Result]]) -> _Result:
    """Repeat a command while `refuse_last` waits for the result of a first check. Its argument is `may_wait`."""
    loop = asyncio.get_running_loop()
    deadline = loop.time() + FIRST_CHECK_SECONDS
    while (began := loop.time()) < deadline:
        with suppress(_UncheckedError):
            return await command(True)
        await asyncio.sleep(max(_POLL_SECONDS, loop.time() - began))  # with many pools, each attempt takes long
    try:
        return await command(False)
    except NotNowError as error:
        raise NotNowError(f"{error}. The first checks have not ended within {FIRST_CHECK_SECONDS:g} s") from error
