"""Refuses a command that would take the last working server of a pool, unless a new server is about to work."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Collection
from dataclasses import replace
from typing import TYPE_CHECKING, Final, TypeVar

from pyvrrp.extensions.real_servers.drains import NotNowError
from pyvrrp.extensions.real_servers.pools import why_last

if TYPE_CHECKING:
    from pyvrrp.core.lvs.drain_orders import Protection
    from pyvrrp.extensions.real_servers.pools import Health
    from pyvrrp.model.lvs import ServiceKey
    from pyvrrp.supervision.reload.running_config import RunningConfig

FIRST_CHECK_SECONDS: Final = 30.0
"""How long a command waits for the first check of another server."""
_POLL_SECONDS: Final = 0.25

_Result = TypeVar("_Result")


class _UncheckedError(NotNowError):
    """The pools can spare the server as soon as other ones have passed their first checks."""


def refuse_last(
    running: RunningConfig,
    health: Health,
    server: str,
    virtual_name: str | None,
    judged: Collection[ServiceKey] | None,
    protection: Protection,
) -> None:
    """Raise NotNowError if a pool needs the server. The arguments are those of `why_last`."""
    refusal = why_last(running, health, server, virtual_name, judged, protection)
    if refusal is None:
        return
    hoped = replace(health, up=health.up.copy())
    for pool, servers in health.unchecked.items():
        hoped.up[pool] = health.up[pool] | servers
    may_pass = health.unchecked and why_last(running, hoped, server, virtual_name, judged, protection) is None
    raise (_UncheckedError if may_pass else NotNowError)(refusal)


async def after_first_checks(command: Callable[[], Awaitable[_Result]]) -> _Result:
    """Repeat a command while `refuse_last` refuses it only because a first check has no result yet."""
    loop = asyncio.get_running_loop()
    deadline = loop.time() + FIRST_CHECK_SECONDS
    while True:
        began = loop.time()
        try:
            return await command()
        except _UncheckedError as error:
            if loop.time() >= deadline:
                waited = f"The first checks have not ended within {FIRST_CHECK_SECONDS:g} s"
                raise NotNowError(f"{error}. {waited}") from error
        await asyncio.sleep(max(_POLL_SECONDS, loop.time() - began))  # with many pools, each attempt takes long
