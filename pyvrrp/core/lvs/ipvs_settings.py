"""The settings of IPVS beside its table: timeouts of connections, and their synchronization with a peer.

The functions compare the wanted settings with the present ones, and return the necessary changes.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import field, replace
from enum import IntEnum
from typing import Final

from pyvrrp.data_classes import frozen
from pyvrrp.model.globals import IpvsTimeouts, SyncDaemon

BACKUP_MAXLEN_MIN: Final = 1024
PACKET_MAX: Final = 65535
UDP_HEADERS: Final = {4: 28, 6: 48}
"""Bytes of the IP and UDP headers, by IP version."""


class SyncRole(IntEnum):
    """The two synchronisation daemons, with the numbers that the kernel gives them."""

    MASTER = 1
    """Sends its connections to the peers."""
    BACKUP = 2
    """Receives the connections of the master."""


@frozen
class SetTimeouts:
    """Set the timeouts. A value of 0 does not change one."""

    timeouts: IpvsTimeouts


@frozen
class StartSync:
    role: SyncRole
    daemon: SyncDaemon


@frozen
class StopSync:
    """Does nothing if the daemon does not run."""

    role: SyncRole


@frozen(kw_only=True)
class Settings:
    timeouts: IpvsTimeouts = field(default_factory=IpvsTimeouts)
    """In wanted settings, 0 means any value."""
    daemons: Mapping[SyncRole, SyncDaemon] = field(default_factory=dict)
    """The synchronisation daemons that run."""


def timeouts_of(values: Iterable[int]) -> IpvsTimeouts:
    """The timeouts tcp, tcpfin and udp."""
    return IpvsTimeouts(**dict(zip(("tcp", "tcpfin", "udp"), values, strict=True)))


def plan_timeouts(wanted: IpvsTimeouts, present: IpvsTimeouts) -> list[SetTimeouts]:
    """The change that sets all timeouts to the wanted values."""
    names = ("tcp", "tcpfin", "udp")
    changes = {n: getattr(wanted, n) for n in names if getattr(wanted, n) not in (0, getattr(present, n))}
    return [SetTimeouts(IpvsTimeouts(**changes))] if changes else []


def plan_sync(
    wanted: Mapping[SyncRole, SyncDaemon], present: Mapping[SyncRole, SyncDaemon]
) -> list[StartSync | StopSync]:
    """Stop daemons that should not run or have other settings, and start those that are missing."""
    right = {role for role, daemon in wanted.items() if role in present and _matches(role, present[role], daemon)}
    return [
        *(StopSync(role) for role in present if role not in right),
        *(StartSync(role, daemon) for role, daemon in wanted.items() if role not in right),
    ]


def _matches(role: SyncRole, present: SyncDaemon, wanted: SyncDaemon) -> bool:
    """Whether a daemon has the wanted settings. Those that are not given may have any value."""
    if (present.interface, present.id or 0) != (wanted.interface, wanted.id or 0):
        return False
    wanted = replace(wanted, maxlen=_used_maxlen(role, wanted))
    asked = ((getattr(wanted, name), getattr(present, name)) for name in ("maxlen", "port", "ttl", "group"))
    return all(want is None or want == have for want, have in asked)


def _used_maxlen(role: SyncRole, daemon: SyncDaemon) -> int | None:
    """The value that the kernel uses for `maxlen` (ip_vs_sync.c)."""
    if daemon.maxlen is None:
        return None
    headers = UDP_HEADERS[4 if daemon.group is None else daemon.group.version]
    return min(max(daemon.maxlen, BACKUP_MAXLEN_MIN if role is SyncRole.BACKUP else 1), PACKET_MAX - headers)
