"""Refuses to change a daemon that is too old. Commands that only read use any daemon."""

from __future__ import annotations

from pyvrrp.observe.control import COMMAND_TIMEOUT_SECONDS, SOCKET_DIRECTORY, RefusedError
from pyvrrp.observe.selection import FoundDaemon, find_daemon
from pyvrrp.version import OLDEST_SUPPORTED, is_too_old


def daemon_to_change(
    *, socket: str | None, netns: str | None, directory: str = SOCKET_DIRECTORY, part: str = ""
) -> FoundDaemon:
    """Find the daemon for a command that changes it, with that part of its status. Raises ControlError."""
    daemon = find_daemon(path=socket, netns=netns, directory=directory, timeout=COMMAND_TIMEOUT_SECONDS, part=part)
    version = daemon.status.daemon.version
    if is_too_old(version):
        raise RefusedError(
            f"the running daemon is pyvrrpd {version}, but this command needs {OLDEST_SUPPORTED} or later."
            " Nothing was changed. Run systemctl restart pyvrrp on each director, first on the backup."
            " On the master, that causes a failover"
        )
    return daemon


def default_weight(daemon: FoundDaemon) -> int | None:
    """The weight for `server add`. With None, a removed server gets its weight from the file. 0.15.0 needs a number."""
    return None if daemon.status.daemon.server_changes else 1
