"""Which pools send no new clients to a real server whose port accepts none, and how often `redispatch` probes.

Such a server is *withheld*: it has weight 0, but it is not down. That is safe only in a pool in which any server is as
good as another for a new connection.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from pyvrrp.model.checkers import Checker, HttpCheck, SmtpCheck, TcpCheck
from pyvrrp.model.endpoint import Endpoint
from pyvrrp.model.lvs import Protocol, VirtualServer
from pyvrrp.model.real_server import Forwarding, RealServer
from pyvrrp.time_units import SECOND, Micros

SCHEDULERS: Final = ("rr", "wrr", "lc", "wlc", "sed", "nq", "twos")
"""The schedulers that bind no client to a server, and prefer no server."""
PROBE_INTERVAL: Final[Micros] = SECOND // 5
"""The time between two probes of a server, unless `PROBES_PER_SECOND` makes it longer."""
PROBES_PER_SECOND: Final = 500
"""The limit for the probes of all servers together."""
_LONGEST_DELAY_LOOP: Final[Micros] = 6 * SECOND
_FTP_PORT: Final = 21


def why_not_withholding(virtual: VirtualServer) -> str | None:
    """Why this pool withholds no server, as a clause that follows "because". None if it can withhold one."""
    if virtual.key.fwmark or (virtual.group is not None and virtual.group.marks):
        return "a firewall mark does not say which protocol and port the clients use"
    if virtual.key.protocol is not Protocol.TCP:
        return "the protocol is not TCP"
    if virtual.persistence_timeout:
        return "persistence binds each client to one real server"
    if virtual.scheduler not in SCHEDULERS:
        return f"lb_algo {virtual.scheduler} does not treat all real servers alike"
    if _FTP_PORT in _ports(virtual) or any(place.port == _FTP_PORT for place, _ in virtual.real_servers.places()):
        return "the transfers of an FTP session must reach the real server of that session"
    if len(virtual.real_servers) < 2:
        return "there is only one real server"
    return None


def _ports(virtual: VirtualServer) -> set[int]:
    """The ports to which clients connect."""
    if virtual.group is not None:
        return {range_.port for range_ in virtual.group.ranges}
    return set() if virtual.key.endpoint is None else {virtual.key.endpoint.port}


def client_target(virtual: VirtualServer, server: RealServer) -> Endpoint | None:
    """The server's own address, with the port at which its clients arrive. None if they arrive at several ports."""
    if virtual.group is None or (server.forwarding is Forwarding.NAT and server.endpoint.port):
        return server.endpoint
    ports = _ports(virtual)
    return Endpoint(server.endpoint.address, ports.pop()) if len(ports) == 1 else None


def connects_like_clients(virtual: VirtualServer, server: RealServer, checker: Checker) -> bool:
    """Whether the check opens a TCP connection to the address and port at which the server's clients arrive."""
    if not isinstance(checker, (TcpCheck, HttpCheck, SmtpCheck)):
        return False
    return checker.connect.target == client_target(virtual, server)


def has_room_for_probes(checker: Checker) -> bool:
    """Whether a port with this check cannot have a limit so low that a few probes would get this director banned.

    `ufw limit` bans an address at its sixth connection in 30 s. Frequent checks and their retry would reach that limit
    themselves. With rarer checks, any server can have it, and the probes during its restart would reach it.
    """
    return checker.timing.delay_loop <= _LONGEST_DELAY_LOOP


def is_probed(virtual: VirtualServer) -> bool:
    """Whether the real servers of this pool are probed all the time."""
    return virtual.redispatch and why_not_withholding(virtual) is None


def count_probed_servers(virtuals: Iterable[VirtualServer]) -> int:
    """The number of real servers that are probed all the time. A server counts once for each of its pools."""
    return sum(len(virtual.real_servers) for virtual in virtuals if is_probed(virtual))


def probe_interval(servers: int) -> Micros:
    """The time between two probes of one server, while this number of servers is probed."""
    return max(PROBE_INTERVAL, servers * SECOND // PROBES_PER_SECOND)
