"""Keeps the masters when systemd restarts the daemon (keyword `keep_state_on_restart`).

systemd stops the daemon and starts it again. The old daemon leaves addresses and the IPVS table in place, and writes
the state of its workers to a file (`KeptState`). The workers of the new one continue from there, like successors of
crashed workers: they keep an address only if they can advertise before another director takes over.
"""

from __future__ import annotations

import asyncio
import json
import os
import shlex
from collections.abc import Callable, Sequence
from contextlib import suppress
from functools import partial
from typing import TYPE_CHECKING, Final

from pyvrrp.core.notes import Level
from pyvrrp.data_classes import frozen
from pyvrrp.kernel.process.child import in_child
from pyvrrp.kernel.timer import monotonic
from pyvrrp.model.config import Config
from pyvrrp.runtime.files import write_file
from pyvrrp.runtime.log import Log
from pyvrrp.runtime.takeover_time import has_decided, instances_in, takeover_time
from pyvrrp.supervision.processes.restart import TEST_TIMEOUT_SECONDS, own_command, test_command
from pyvrrp.supervision.service_unit import RELEASE, is_restart, is_watched, unit_name
from pyvrrp.time_units import SECOND, Micros, format_seconds

if TYPE_CHECKING:
    from pyvrrp.observe.codec import JSON
    from pyvrrp.supervision.processes.succession import Succession

START: Final[Micros] = 2 * SECOND
"""How long the next start may take. Another director must not take over earlier."""
_TIMEOUT_SECONDS: Final = 5.0
"""Seconds for the answers of systemctl and of a worker."""
_UNWATCHED: Final = (
    "if systemd does not start the daemon again, nobody removes its addresses. Add this line to the service, below "
    f"[Service]: ExecStopPost=-{{}} {RELEASE}"
)


async def reason_to_release(config: Config, snapshot: bytes | None) -> str | None:
    """Why the daemon must remove everything as usual. None if its next start can continue from the present state.

    `snapshot`: of the VRRP worker.
    """
    try:
        if not await in_child(partial(is_restart, unit_name()), 2 * _TIMEOUT_SECONDS):
            return "systemd does not start the daemon again"
        if not await in_child(partial(is_watched, unit_name()), 2 * _TIMEOUT_SECONDS):
            return _UNWATCHED.format(shlex.join(own_command()))
        masters = {instance.name for instance in instances_in(snapshot) if instance.is_master}
        for instance in config.vrrp_instances:
            rest = takeover_time(instance, 0)
            if instance.name in masters and rest < START:
                text = f"another director can take over {instance.name} {format_seconds(rest)} s after the stop"
                return f"{text}: use pyvrrp restart, or a longer advert_int"
        reason = await in_child(partial(test_command, own_command(), None), 1.5 * TEST_TIMEOUT_SECONDS)
    except OSError as error:
        reason = str(error)
    return None if reason is None else f"the daemon could not start again: {reason}"


async def warn_if_unwatched(log: Log) -> None:
    """Warn at the start about what the service lacks. A stop would be too late."""
    try:
        is_safe = await in_child(lambda: is_watched(unit_name()), 2 * _TIMEOUT_SECONDS)
    except OSError:  # the stop retries
        return
    if not is_safe:
        log(Level.WARNING, f"keep_state_on_restart has no effect: {_UNWATCHED.format(shlex.join(own_command()))}")


async def leave(path: str, workers: Sequence[Succession], log: Log, settings: Callable[[], JSON]) -> None:
    """Write the state of the workers, and have them exit without a change in the kernel.

    `settings` returns `KeptState.settings`.
    """
    snapshots: dict[str, str] = {}
    for worker in sorted(workers, key=lambda worker: worker.traits.advertises):  # it advertises until the end
        with suppress(EOFError, TimeoutError):
            async with asyncio.timeout(_TIMEOUT_SECONDS):
                snapshot = await worker.hand_over()
                # Otherwise it has not advertised yet, and nobody would know how much time is left for the next start.
                if not worker.traits.advertises or has_decided(snapshot):
                    snapshots[worker.role] = snapshot.decode()
    try:
        write_file(path, json.dumps({"since": monotonic(), "snapshots": snapshots, "settings": settings()}).encode())
    except OSError as error:
        log(Level.ERROR, f"{path} cannot be written: {error.strerror}. The next start does not keep the masters")
        return
    for worker in workers:
        if worker.role in snapshots:
            worker.leave()


_MAX_AGE: Final[Micros] = 60 * SECOND
"""An older state is ignored."""


@frozen
class KeptState:
    """The state of the workers at their end. Addresses and the IPVS table are still in the kernel."""

    since: Micros
    """When they ended (CLOCK_MONOTONIC)."""
    snapshots: dict[str, bytes]
    """The last one of each role, as JSON."""
    settings: JSON = None
    """What `Overrides.hand_over` has returned."""


def take(path: str) -> KeptState | None:
    """Read and remove the file, at the next start. None if there is none, or if it is too old."""
    with suppress(OSError, ValueError, LookupError), open(path, "rb") as file:
        os.unlink(path)
        values = json.load(file)
        if 0 <= monotonic() - values["since"] <= _MAX_AGE:
            snapshots = {role: text.encode() for role, text in values["snapshots"].items()}
            return KeptState(values["since"], snapshots, values.get("settings"))
    return None
