"""Refuses to change a daemon that is too old. Commands that only read use any daemon."""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING

from pyvrrp.observe.control import COMMAND_TIMEOUT_SECONDS, SOCKET_DIRECTORY, RefusedError
from pyvrrp.observe.selection import FoundDaemon, find_daemon
from pyvrrp.version import OLDEST_SUPPORTED, is_too_old

if TYPE_CHECKING:
    from pyvrrp.observe.codec import JSON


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


def arguments_for(daemon: FoundDaemon, command: str, arguments: Mapping[str, JSON]) -> Mapping[str, JSON]:
    """The arguments that this daemon understands. 0.16.0 never keeps the last server, and has no `force` for that."""
    if command == "server" and daemon.status.daemon.version == "0.16.0":
        return {name: value for name, value in arguments.items() if name != "force"}
    return arguments


def refuse_forgetful_restart(daemon: FoundDaemon) -> None:
    """Raise RefusedError if the daemon has unsaved settings that it cannot hand over."""
    running = daemon.status.daemon
    if running.version == "0.16.0" and running.unsaved:
        raise RefusedError(
            f"pyvrrpd 0.16.0 would forget settings made with commands: {running.unsaved}. Nothing was changed."
            " Repair the disk, and try again after 30 s. Or run systemctl restart pyvrrp, first on the backup, and"
            " repeat these commands"
        )
