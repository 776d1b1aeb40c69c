"""Makes a running daemon replace its program with the installed one, and waits until the new one works."""

from __future__ import annotations

import os
import time
from typing import Final

from pyvrrp.cli.supported_daemon import refuse_forgetful_restart
from pyvrrp.core.vrrp.snapshot import InstanceSnapshot
from pyvrrp.observe.control import (
    NoDaemonError,
    SilentError,
    read_status,
    run_command,
    unknown_outcome,
)
from pyvrrp.observe.selection import FoundDaemon
from pyvrrp.observe.status import Status
from pyvrrp.version import describe

_START_TIMEOUT_SECONDS: Final = 60.0
"""For the start of the new program."""
_POLL_SECONDS: Final = 0.05
_SOCKET_GRACE_SECONDS: Final = 3.0
"""The daemon counts as stopped if its socket is missing for this long."""


def replace_program(daemon: FoundDaemon) -> str:
    """Restart the daemon. Returns the message for the user. Raises ControlError."""
    refuse_forgetful_restart(daemon)
    run_command(daemon.path, "restart")
    try:
        after = _wait_for_successor(daemon.path, daemon.status)
    except SilentError as error:
        raise unknown_outcome(error) from error
    old, new = (describe(status.daemon.version, status.daemon.commit) for status in (daemon.status, after))
    version = f"pyvrrpd {new} runs again" if new == old else f"pyvrrpd {new} runs instead of {old}"
    return f"{version}, pid {after.daemon.pid}. {compare_states(daemon.status, after)}"


def _wait_for_successor(path: str, before: Status) -> Status:
    """Wait until the new program answers, and has all workers."""
    there_at = time.monotonic()
    deadline = there_at + _START_TIMEOUT_SECONDS
    while True:
        try:
            status = read_status(path)
            is_new = status.daemon.started != before.daemon.started
            if is_new and all(worker.pid and not worker.problem for worker in status.daemon.workers):
                return status
        except (NoDaemonError, SilentError):
            if os.path.exists(path):
                there_at = time.monotonic()
            if time.monotonic() > min(deadline, there_at + _SOCKET_GRACE_SECONDS):  # the daemon may have been stopped
                raise
        if time.monotonic() > deadline:
            raise SilentError(f"the new program is not ready after {_START_TIMEOUT_SECONDS:.0f} s: see the log")
        time.sleep(_POLL_SECONDS)


def compare_states(before: Status, after: Status) -> str:
    """Whether the VRRP instances are in the same states as before. The new configuration may give them other names."""
    by_name = {instance.name: instance.state for instance in after.instances}
    by_router = {_router(instance): instance.state for instance in after.instances}
    dead = {worker.role for worker in before.daemon.workers if worker.pid is None}
    changed = [f"the {worker.role} worker runs again" for worker in after.daemon.workers if worker.role in dead]
    for instance in before.instances:
        state = by_name.get(instance.name) or by_router.get(_router(instance), "gone")
        if state != instance.state:
            changed.append(f"{instance.name} was {instance.state} and is {state}")
    return f"States that changed meanwhile: {'; '.join(changed)}" if changed else "No state has changed."


def _router(instance: InstanceSnapshot) -> tuple[str, int, bool]:
    """What identifies a virtual router: its interface, its id, and whether its addresses are of IPv6."""
    first = next((vip.address for vip in instance.addresses), "")
    return instance.interface, instance.virtual_router_id, ":" in first
