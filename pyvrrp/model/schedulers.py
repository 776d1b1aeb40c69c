"""How the schedulers of IPVS treat a real server with weight 0.

Most skip it. A hashing scheduler still chooses it, and IPVS then refuses the client. With the fallback flag, it chooses
another server for these clients, and for no others.
"""

from __future__ import annotations

from typing import Final

from pyvrrp.model.lvs import ServiceFlag, VirtualServer

FALLBACK: Final = ServiceFlag.SCHED_1
WITH_FALLBACK: Final = frozenset({"sh", "mh"})
"""The hashing schedulers that have a fallback flag."""
WITHOUT_FALLBACK: Final = frozenset({"dh"})


def refuses_at_weight_zero(virtual: VirtualServer) -> bool:
    """Whether IPVS refuses the clients of a server with weight 0, with the settings of the file."""
    if virtual.scheduler in WITH_FALLBACK:
        return not (virtual.flags & FALLBACK or virtual.announce)
    return virtual.scheduler in WITHOUT_FALLBACK


def forced_flags(scheduler: str, *virtuals: VirtualServer) -> int:
    """The flags that the service of these virtual servers needs, although the file does not have them.

    It needs the fallback while a command keeps a real server at weight 0, and always with `announce`. An announced pool
    hashes so that all directors choose the same server. Another pool may hash to bind each client to its server.

    They are not part of the configuration, so directors do not report them as a difference.
    """
    if scheduler not in WITH_FALLBACK:
        return 0
    if any(virtual.announce for virtual in virtuals):
        return FALLBACK
    servers = (server for virtual in virtuals for server in virtual.real_servers.kinds())
    return FALLBACK if any(server.drained or server.zeroed_by_command for server in servers) else 0
