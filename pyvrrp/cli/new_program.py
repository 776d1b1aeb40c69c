"""Makes a running daemon replace its program with the installed one, and waits until the new one works."""

from __future__ import annotations

import os
import re
import time
from typing import Final

from pyvrrp.cli.output import print_error
from pyvrrp.core.vrrp.snapshot import InstanceSnapshot
from pyvrrp.observe.control import (
    COMMAND_TIMEOUT_SECONDS,
    SOCKET_DIRECTORY,
    NoDaemonError,
    RefusedError,
    SilentError,
    read_status,
    run_command,
    unknown_outcome,
)
from pyvrrp.observe.restart_obstacle import restart_obstacle
from pyvrrp.observe.selection import FoundDaemon, find_daemon
from pyvrrp.observe.status import Status
from pyvrrp.version import describe

_START_TIMEOUT_SECONDS: Final = 60.0
"""For the start of the new program."""
_POLL_SECONDS: Final = 0.05
_SOCKET_GRACE_SECONDS: Final = 3.0
"""The daemon counts as stopped if its socket is missing for this long. Earlier releases remove it for a moment."""
_UNKNOWN: Final = "unknown request"
"""How the answer of the first release begins."""
_FIRST_RELEASE: Final = (
    "this daemon is of the first release, which cannot replace its program. Stop it and start it once:"
    " systemctl restart pyvrrp. The other director takes over meanwhile"
)


def check_release(daemon: FoundDaemon, task: str) -> None:
    """Raise RefusedError if the daemon is of an earlier release. Replacing its program first would load the file."""
    running = daemon.status.daemon
    if not running.own_program:
        raise RefusedError(
            f"the daemon runs the program from before the upgrade, which cannot {task}."
            f" pyvrrp restart replaces it, and loads {running.config_file} at once"
        )


def check_version(status: Status, needed: tuple[int, int], task: str) -> None:
    """Raise RefusedError if the version of the running daemon is below `needed`."""
    version = status.daemon.version
    numbers = tuple(int(number) for number in re.findall(r"[0-9]+", version))
    if numbers < needed:
        error = RefusedError(f"the running daemon is pyvrrpd {version}, which cannot {task}")
        error.advice = "Replace it by the installed version, without a failover: pyvrrp restart"
        raise error


def check_drains(status: Status) -> None:
    """Raise RefusedError if a restart would end a drain."""
    if obstacle := restart_obstacle(status.drains, status.taken):
        raise RefusedError(obstacle)


def present_daemon(
    *,
    socket: str | None,
    netns: str | None,
    directory: str = SOCKET_DIRECTORY,
    timeout: float = COMMAND_TIMEOUT_SECONDS,
    part: str = "",
) -> FoundDaemon:
    """The daemon for a command, with that part of its status. If it is of an earlier release, the installed program
    replaces it first.

    Such a daemon needs its own files for most commands, and the upgrade has replaced them. Raises ControlError.
    """
    daemon = find_daemon(path=socket, netns=netns, directory=directory, timeout=timeout, part=part)
    if daemon.status.daemon.own_program:
        return daemon
    daemon = find_daemon(path=daemon.path, timeout=timeout)
    print_error(f"the daemon ran the program from before the upgrade. {replace_program(daemon)}", 0)
    return find_daemon(path=daemon.path, timeout=timeout)


def replace_program(daemon: FoundDaemon) -> str:
    """Restart the daemon. Returns the message for the user. Raises ControlError."""
    check_drains(daemon.status)
    try:
        run_command(daemon.path, "restart")
    except RefusedError as error:
        if str(error).startswith(_UNKNOWN):
            raise RefusedError(_FIRST_RELEASE) from error
        raise
    try:
        after = _wait_for_successor(daemon.path, daemon.status)
    except SilentError as error:
        raise unknown_outcome(error) from error
    old, new = (describe(status.daemon.version, status.daemon.commit) for status in (daemon.status, after))
    version = f"pyvrrpd {new} runs again" if new == old else f"pyvrrpd {new} runs instead of {old}"
    # The changes were not printed, because the earlier release cannot list them.
    loaded = "" if daemon.status.daemon.own_program else f", with {after.daemon.config_file} as it is now"
    return f"{version}, pid {after.daemon.pid}{loaded}. {compare_states(daemon.status, after)}"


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
