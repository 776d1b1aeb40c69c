"""The addresses, routes and rules that a reload restores, although the file does not change them."""

from __future__ import annotations

import time
from typing import Final

from pyvrrp.observe.control import COMMAND_TIMEOUT_SECONDS, read_status
from pyvrrp.observe.status import Status

_TIMEOUT_SECONDS: Final = 10.0
_POLL_SECONDS: Final = 0.1


def missing_resources(status: Status) -> list[str]:
    """Those that the daemon knows to be missing in the kernel, each with its instance."""
    found = [f"static: {entry.text}" for entry in (status.vrrp.static if status.vrrp else ()) if not entry.present]
    for master in (instance for instance in status.instances if instance.state == "MASTER"):
        found += [f"{master.name}: address {vip.address} dev {vip.dev}" for vip in master.addresses if not vip.present]
        found += [f"{master.name}: {entry.text}" for entry in master.routing if not entry.present]
    return found


def wait_for_restored(path: str, before: Status, after: Status) -> tuple[str, ...]:
    """Wait until the daemon at `path` has compared them with the kernel, and return what it has restored.

    `before`, `after`: its status before and after the reload. Raises ControlError.
    """
    earlier = None if before.vrrp is None else before.vrrp.reload_repairs
    deadline = time.monotonic() + _TIMEOUT_SECONDS
    while after.vrrp is not None and (repairs := after.vrrp.reload_repairs) is not None:
        if earlier is not None and repairs.began == earlier.began:
            break  # the edit did not concern the VRRP worker
        if not repairs.is_running or time.monotonic() > deadline:
            return repairs.restored
        time.sleep(_POLL_SECONDS)
        after = read_status(path, COMMAND_TIMEOUT_SECONDS)
    return ()
