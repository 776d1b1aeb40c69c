"""Completes names on the command line, from the running daemon. It prints no error and never takes long.

Each command imports this module, so it loads the classes of the status only for a completion.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING, Final, Protocol

from pyvrrp.cli.deadline import deadline
from pyvrrp.observe.control import OVERVIEW, SERVICES, SOCKET_DIRECTORY

if TYPE_CHECKING:
    from pyvrrp.observe.status import Status

_ANSWER_TIMEOUT_SECONDS: Final = 0.4
"""For the answer of each daemon."""
_TOTAL_TIMEOUT_SECONDS: Final = 1.0
"""For the whole completion."""


class Completer(Protocol):
    """One of the functions below."""

    def __call__(self, incomplete: str, *, socket: str | None, netns: str | None) -> list[str]: ...


def complete_names(
    incomplete: str, *, socket: str | None = None, netns: str | None = None, directory: str = SOCKET_DIRECTORY
) -> list[str]:
    """For `pyvrrp show`: the names that begin like this; only `PARTS` if no daemon answers, or more than one."""
    from pyvrrp.observe.selection import PARTS

    parts = [part for part in PARTS if part.startswith(incomplete)]
    found = complete_subjects(incomplete, socket=socket, netns=netns, directory=directory)
    return list(dict.fromkeys((*parts, *found)))


def complete_subjects(
    incomplete: str, *, socket: str | None = None, netns: str | None = None, directory: str = SOCKET_DIRECTORY
) -> list[str]:
    """Return the names for `pyvrrp events` that begin with this text."""
    from pyvrrp.observe.selection import names

    return [name for name in dict.fromkeys(_query(names, socket, netns, directory)) if name.startswith(incomplete)]


def complete_electors(
    incomplete: str, *, socket: str | None = None, netns: str | None = None, directory: str = SOCKET_DIRECTORY
) -> list[str]:
    """The sync groups, and the instances without one, that begin like this."""
    return [name for name in _query(_failover_names, socket, netns, directory, OVERVIEW) if name.startswith(incomplete)]


def complete_servers(
    incomplete: str, *, socket: str | None = None, netns: str | None = None, directory: str = SOCKET_DIRECTORY
) -> list[str]:
    """The real servers that begin like this."""
    return [name for name in _query(_real_servers, socket, netns, directory) if name.startswith(incomplete)]


def complete_virtual_servers(
    incomplete: str, *, socket: str | None = None, netns: str | None = None, directory: str = SOCKET_DIRECTORY
) -> list[str]:
    """The virtual servers that begin like this."""
    return [
        name for name in _query(_virtual_servers, socket, netns, directory, SERVICES) if name.startswith(incomplete)
    ]


def _virtual_servers(status: Status) -> list[str]:
    return list(dict.fromkeys(service.address for service in status.virtual_servers))


def _real_servers(status: Status) -> list[str]:
    return list(
        dict.fromkeys(
            server.address for service in status.virtual_servers for server in service.real_servers if not server.sorry
        )
    )


def _failover_names(status: Status) -> list[str]:
    if status.vrrp is None:
        return []
    alone = (instance.name for instance in status.vrrp.instances if instance.sync_group is None)
    return [*(group.name for group in status.vrrp.sync_groups), *alone]


def _query(
    choose: Callable[[Status], list[str]], socket: str | None, netns: str | None, directory: str, part: str = ""
) -> list[str]:
    """The names in that part of the daemon's status; none if there is no answer."""
    from pyvrrp.observe.selection import find_daemon

    try:
        with deadline(_TOTAL_TIMEOUT_SECONDS):
            found = find_daemon(
                path=socket, netns=netns, directory=directory, timeout=_ANSWER_TIMEOUT_SECONDS, part=part
            )
            return choose(found.status)
    except Exception:  # a message would disturb the command line that the user is typing
        return []
