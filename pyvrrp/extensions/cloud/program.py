"""Keeps the VIPs of a MASTER with this machine in a cloud: python -m pyvrrp.extensions.cloud.program

The supervisor sends frames with `DesiredInstances`. For each address, one task polls the cloud
and reconciles it. So each failure is retried, and an address that a late request of another director has moved comes
back. The first frame names the files with tokens. The process reads them, and drops its privileges.
"""

from __future__ import annotations

import asyncio
import concurrent.futures.thread  # noqa: F401  # later its file may not be readable for this process
import json
from collections.abc import Awaitable, Callable
from contextlib import suppress
from dataclasses import replace
from ipaddress import ip_address
from math import inf
from time import monotonic
from typing import Final

from pyvrrp.extensions.cloud import DesiredInstance, DesiredInstances
from pyvrrp.extensions.cloud.provider import CloudError, Provider, provider, tls
from pyvrrp.model.clouds import Cloud
from pyvrrp.observe.codec import from_json
from pyvrrp.observe.status import CloudSnapshot, CloudState
from pyvrrp.runtime.helper_process import become_nobody, frames, log, run, send
from pyvrrp.runtime.log import ErrorLog
from pyvrrp.supervision.state_follower import ASK, tell_state
from pyvrrp.time_units import SECOND

_BACKOFF_MIN_SECONDS: Final = 0.2
"""The initial backoff of polls and retries. It doubles each time."""
_RETRY_MAX_SECONDS: Final = 5.0
"""The maximum backoff after an error."""
_POLL_MAX_SECONDS: Final = 60.0
"""The maximum backoff of polls, and of dry runs that fail."""
_DRY_RUN_MAX_SECONDS: Final = 3600.0
"""The pause after a dry run that has passed."""
_ARRIVAL_TIMEOUT_SECONDS: Final = 5.0
"""Seconds in which an address arrives. Clouds move it after they have answered the request."""
_RECLAIM_MIN_SECONDS: Final = 30.0
"""An address that was moved away is taken back at once, because a request of another director may arrive late.
Further attempts back off exponentially from this delay, so that the masters of a split brain do not fight."""
_RECLAIM_MAX_SECONDS: Final = 3600.0
_POLL_THROTTLE_SECONDS: Final = 1.0
"""Minimum seconds between the polls that advertisements of another master trigger."""
_SUPERVISOR_TIMEOUT_SECONDS: Final = 5.0
"""Timeout for the answer of the supervisor."""


class Keeper:
    """Keeps one address with this machine while its instance is MASTER, and otherwise does dry runs."""

    def __init__(
        self,
        address: str,
        device: str,
        cloud: Provider,
        *,
        master: bool,
        confirm: Callable[[], Awaitable[None]],
        say: Callable[[str, CloudState, str], None],
    ) -> None:
        """`confirm` returns if the instance is still MASTER. `say` gets the state of the address."""
        self._address = address
        self._place = (ip_address(address), device)
        self._cloud = cloud
        self._confirm = confirm
        self._report = say
        self._is_confirmed = True
        """Whether the instance is surely MASTER: this machine may have been suspended meanwhile."""
        self._other_master = asyncio.Event()
        self._work = asyncio.create_task(self._run(self._keep if master else self._dry_run))

    def other_master_heard(self) -> None:
        self._other_master.set()

    def stop(self) -> None:
        """Cancels a request in flight."""
        self._work.cancel()

    async def _run(self, work: Callable[[], Awaitable[None]]) -> None:
        while True:
            try:
                await work()
            except Exception as error:  # an answer that this program does not understand
                _errors.report(error)
                self._report(self._address, CloudState.REFUSED, f"unexpected error: {error!r}")
            await asyncio.sleep(_RETRY_MAX_SECONDS)

    async def _dry_run(self) -> None:
        delay = _BACKOFF_MIN_SECONDS
        while True:
            try:
                await self._cloud.dry_run(*self._place)
                self._report(self._address, CloudState.READY, "")
                delay = _DRY_RUN_MAX_SECONDS
            except CloudError as error:
                self._report(self._address, CloudState.REFUSED, str(error))
                delay = min(2 * delay, _POLL_MAX_SECONDS)
            await asyncio.sleep(delay)

    async def _keep(self) -> None:
        move_at = 0.0  # inf: the address is here, or on its way
        arrives_by = 0.0
        reclaim_delay, delay = 0.0, _BACKOFF_MIN_SECONDS
        is_moving = False  # an attempt that failed may be complete only in part
        while True:
            try:
                if move_at and not is_moving and await self._cloud.is_here(*self._place):
                    self._report(self._address, CloudState.HERE, "")
                    move_at, arrives_by = inf, 0.0
                elif move_at == inf and monotonic() >= arrives_by:
                    if arrives_by:
                        waited = f"{_ARRIVAL_TIMEOUT_SECONDS:.0f} s"
                        reason = f"the request was accepted, but {waited} later the address is not here"
                        self._report(self._address, CloudState.REFUSED, reason)
                    else:
                        self._report(self._address, CloudState.LOST, f"it is taken back {_in(reclaim_delay)}")
                    move_at = monotonic() + reclaim_delay
                    reclaim_delay = min(max(2 * reclaim_delay, _RECLAIM_MIN_SECONDS), _RECLAIM_MAX_SECONDS)
                if monotonic() >= move_at:
                    if not self._is_confirmed:
                        await self._confirm()
                    self._is_confirmed, is_moving = False, True
                    await self._cloud.move(*self._place)
                    is_moving = False
                    move_at, arrives_by, delay = inf, monotonic() + _ARRIVAL_TIMEOUT_SECONDS, _BACKOFF_MIN_SECONDS
            except CloudError as error:
                self._report(self._address, CloudState.UNKNOWN if move_at == inf else CloudState.REFUSED, str(error))
                delay = min(delay, _RETRY_MAX_SECONDS)
            looked_at = monotonic()
            delay = min(delay, move_at - looked_at) if move_at > looked_at else delay
            with suppress(TimeoutError):
                async with asyncio.timeout(delay):
                    await self._other_master.wait()
                await asyncio.sleep(looked_at + _POLL_THROTTLE_SECONDS - monotonic())
                reclaim_delay = arrives_by = 0.0
                if move_at != inf:
                    move_at = looked_at
            self._other_master.clear()
            delay = min(2 * delay, _POLL_MAX_SECONDS if move_at > monotonic() else _RETRY_MAX_SECONDS)


class Keepers:
    def __init__(self) -> None:
        self._desired: dict[str, DesiredInstance] = {}
        self._keepers: dict[str, list[Keeper]] = {}
        self._clouds: dict[Cloud, Provider] = {}
        self._reported: dict[tuple[str, str], tuple[CloudState, str]] = {}
        self._updated = asyncio.Event()

    def prepare(self, desired: DesiredInstances) -> None:
        """Read all files for which this process needs its privileges."""
        tls()
        for instance in desired.instances:
            self._cloud(instance)

    def update(self, desired: DesiredInstances) -> None:
        wanted = {instance.name: instance for instance in desired.instances}
        for name in self._keepers.keys() - wanted.keys():
            self._stop(name)
        for cloud in self._clouds.values():
            cloud.moved = frozenset(
                ip_address(address) for instance in desired.instances for address, _ in instance.addresses
            )
        for name, instance in wanted.items():
            before = self._desired.get(name)
            if before is None or replace(before, heard=instance.heard) != instance:
                self._stop(name)
                self._start(instance)
            elif before.heard != instance.heard:
                for keeper in self._keepers[name]:
                    keeper.other_master_heard()
        self._desired = wanted
        self._updated.set()

    def _start(self, desired: DesiredInstance) -> None:
        def say(address: str, state: CloudState, reason: str) -> None:
            """Report each change to the supervisor."""
            if self._reported.get((desired.name, address)) != (state, reason):
                self._reported[desired.name, address] = (state, reason)
                since = int(monotonic() * SECOND)
                tell_state(
                    CloudSnapshot(instance=desired.name, address=address, state=state, reason=reason, since=since)
                )

        self._keepers[desired.name] = [
            Keeper(address, device, self._cloud(desired), master=desired.master, confirm=self._confirm, say=say)
            for address, device in desired.addresses
        ]

    def _stop(self, name: str) -> None:
        for keeper in self._keepers.pop(name, ()):
            keeper.stop()

    def _cloud(self, desired: DesiredInstance) -> Provider:
        if desired.cloud not in self._clouds:
            self._clouds[desired.cloud] = provider(desired.cloud)
        return self._clouds[desired.cloud]

    async def _confirm(self) -> None:
        """Wait until the supervisor confirms which instances are MASTER. That ends the keepers of all others."""
        self._updated.clear()
        send(ASK, "in any case")
        try:
            async with asyncio.timeout(_SUPERVISOR_TIMEOUT_SECONDS):
                await self._updated.wait()
        except TimeoutError:
            raise CloudError("the VRRP worker does not confirm that it is still MASTER") from None


def _in(delay: float) -> str:
    return f"in {delay:.0f} s" if delay else "at once"


_errors = ErrorLog(log)


async def _main() -> None:
    supervisor = frames()
    keepers = Keepers()
    if (first := await anext(supervisor, None)) is None:  # the daemon has stopped meanwhile
        return
    desired = from_json(DesiredInstances, json.loads(first))
    keepers.prepare(desired)
    become_nobody()
    keepers.update(desired)
    async for frame in supervisor:
        keepers.update(from_json(DesiredInstances, json.loads(frame)))


if __name__ == "__main__":
    run(_main())
