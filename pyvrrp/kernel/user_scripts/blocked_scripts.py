"""Finds out whether a script waits for a connection that a full table of this machine has stopped."""

from __future__ import annotations

import errno
import os
import re
import socket
from collections.abc import Iterator
from contextlib import suppress
from functools import lru_cache
from ipaddress import ip_address
from pathlib import Path
from typing import TYPE_CHECKING, Final

from pyvrrp.core.kernel_tables import CONNTRACK, NEIGHBORS, has_syn_left
from pyvrrp.errors import KernelError
from pyvrrp.kernel.netfilter import tables
from pyvrrp.kernel.timer import monotonic
from pyvrrp.time_units import MILLISECOND

if TYPE_CHECKING:
    from pyvrrp.kernel.sockets.tcp_sockets import Connecting

_SHARED_FOR: Final = 100 * MILLISECOND
"""Scripts share a reading for so long, because the kernel searches all its sockets for it."""
_SERVER: Final = r"(localhost|\d+\.\d+\.\d+\.\d+|[0-9a-f]*:[0-9a-f:]*:[0-9a-f]+)[]\"'),]*(?::|/| port )(\d+)\b"
"""How clients name an address and a port in their errors, such as ``127.0.0.1:6379`` or ``"::1", port 5432``."""


def find_obstacle(pid: int) -> str | None:
    """Return why a connection of this process, or of its children, cannot leave. None if there is no such one.

    A full table alone is no excuse: the script may wait for a server that hangs, or that has no power. Or
    for a port of this machine on which nobody listens.
    """
    if not (stopped := _stopped_connections(monotonic() // _SHARED_FOR)):
        return None
    try:
        sockets = set(_open_files(pid))
    except PermissionError:  # without CAP_SYS_PTRACE, the user of the script must be enough
        try:
            user = Path(f"/proc/{pid}").stat().st_uid
        except OSError:
            return None
        own = [(connection, reason) for connection, reason in stopped if connection.user == user]
    else:
        own = [(connection, reason) for connection, reason in stopped if f"socket:[{connection.inode}]" in sockets]
    from pyvrrp.kernel.devices.silent_neighbors import is_silent
    from pyvrrp.kernel.sockets.closed_ports import is_closed

    reasons = {(one.source, one.server, one.port, one.device): why for one, why in own}
    for (source, server, port, device), reason in reasons.items():
        if not is_closed("tcp", server, port, device) and not is_silent(server, source=source, device=device):
            return reason
    return None


def explain_refusal() -> str | None:
    """Return the reason if the full conntrack table, and not the firewall, has refused a datagram of a script."""
    if (table := tables.dropping_table(CONNTRACK)) and tables.refuses_connections():
        return table.drop_reason
    return None


def explain_missing_port(message: str) -> str | None:
    """Return the reason if no TCP connection gets a local port, unless the script's message names a closed port."""
    with suppress(OSError), socket.socket(socket.AF_INET, socket.SOCK_STREAM | socket.SOCK_NONBLOCK) as probe:
        has_no_port = probe.connect_ex(("127.0.0.1", 0)) == errno.EADDRNOTAVAIL  # nothing can listen on port 0
        if has_no_port and not _names_closed_port(message):
            return "this machine has no free TCP port (widen the sysctl net.ipv4.ip_local_port_range)"
    return None


def _names_closed_port(message: str) -> bool:
    from pyvrrp.kernel.sockets.closed_ports import LOCALHOST, is_closed

    if (found := re.search(_SERVER, message)) is None:
        return False
    try:
        address = LOCALHOST[0] if found[1] == "localhost" else ip_address(found[1])
    except ValueError:
        return False
    return is_closed("tcp", address, int(found[2]))


@lru_cache(maxsize=1)
def _stopped_connections(_period: int) -> list[tuple[Connecting, str]]:
    """The sockets of this machine whose SYN has not left, each with the reason."""
    conntrack = tables.dropping_table(CONNTRACK)
    table = conntrack or next(filter(None, map(tables.dropping_table, NEIGHBORS.values())), None)
    if table is None:
        return []
    from pyvrrp.kernel.sockets.tcp_sockets import read_connecting  # it takes long, and most daemons never need it

    try:
        connecting = [(connection, has_syn_left(connection.info)) for connection in read_connecting()]
    except KernelError:
        return []
    is_doubtful = any(has_left is None for _, has_left in connecting)
    is_refusing = is_doubtful and conntrack is not None and tables.refuses_connections()
    stopped = (False, None) if is_refusing else (False,)
    return [(connection, table.drop_reason) for connection, has_left in connecting if has_left in stopped]


def _open_files(pid: int) -> Iterator[str]:
    """What a process and its descendants have open. Raises PermissionError."""
    with suppress(FileNotFoundError, ProcessLookupError):  # it has ended
        for descriptor in os.listdir(f"/proc/{pid}/fd"):
            with suppress(FileNotFoundError):
                yield os.readlink(f"/proc/{pid}/fd/{descriptor}")
        for child in Path(f"/proc/{pid}/task/{pid}/children").read_bytes().split():
            yield from _open_files(int(child))
