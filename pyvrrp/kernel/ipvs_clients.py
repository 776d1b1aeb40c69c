"""Finds clients that wait for an answer, in the connection table of IPVS.

With DR and TUN, IPVS sees only the packets of clients. A connection is half-open until its client confirms an answer.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Collection, Iterable, Mapping
from contextlib import closing, suppress
from functools import cache
from ipaddress import ip_address
from itertools import islice
from typing import Final, NamedTuple

from pyvrrp.errors import KernelError
from pyvrrp.kernel.ipvs import LinuxIpvs
from pyvrrp.kernel.netlink import NETLINK_ROUTE, Netlink
from pyvrrp.kernel.rtnetlink import dump_addresses
from pyvrrp.model.endpoint import Endpoint
from pyvrrp.net import Address

HALF_OPEN: Final = "SYN_RECV"
"""State of a TCP connection whose client has not confirmed an answer."""
_FIXED_TIMEOUTS: Final = {HALF_OPEN: 60, "TIME_WAIT": 120, "CLOSE": 10, "CLOSE_WAIT": 60, "LAST_ACK": 30}
"""Seconds from the last packet of a connection until it expires, by state. lvs_timeouts sets two more."""
_IN_FLIGHT: Final = 1
"""Up to this number of seconds after its last packet, a handshake may still be on its way."""


class _Connection(NamedTuple):
    """The columns of /proc/net/ip_vs_conn."""

    protocol: str
    client: str
    client_port: str
    virtual: str
    port: str
    real: str
    real_port: str
    state: str
    expires: str


def half_open_connections() -> dict[tuple[Endpoint, Address], int]:
    """How many clients wait for an answer, by virtual and real server. None of them, if a later one was served."""
    groups: dict[tuple[str, str, str], list[_Connection]] = {}
    for connection in _connections(connection_rows()):
        groups.setdefault((connection.virtual, connection.port, connection.real), []).append(connection)
    own, timeouts = cache(_own_addresses), cache(_timeouts)
    return {
        (Endpoint(_address(virtual), int(port, 16)), _address(real)): count
        for (virtual, port, real), connections in groups.items()
        if (count := len(_waiting(connections, own, timeouts)))
    }


def latest_states(virtual: Endpoint) -> list[str]:
    """The states of the connections to a virtual server that came after the last packet of a complete one."""
    address = virtual.address
    wanted = f"{int(address):08X}" if address.version == 4 else address.exploded.upper(), f"{virtual.port:04X}"
    connections = [
        connection
        for connection in _connections(connection_rows())
        if (connection.virtual.strip("[]").upper(), connection.port) == wanted
    ]
    return [HALF_OPEN] * len(_waiting(connections, _own_addresses, _timeouts))


def waiting_for(servers: Collection[Endpoint], limit: int) -> int:
    """Returns the highest number of clients of one port that wait for these real servers. Port 0 means any port.

    The table has no firewall marks, so only the real servers lead to their connections. It reads `limit` rows at most.
    """
    wanted, address = {(server.address, server.port) for server in servers}, cache(_address)
    connections = [
        connection
        for connection in _connections(connection_rows(limit))
        if any((address(connection.real), port) in wanted for port in (0, int(connection.real_port, 16)))
    ]
    waiting = _waiting(connections, _own_addresses, _timeouts)
    return max(Counter((connection.virtual, connection.port) for connection in waiting).values(), default=0)


def answering_servers() -> set[Address]:
    """Returns the real servers whose latest TCP client has got an answer.

    A connection that was reset proves nothing: the probes of `pyvrrp doctor` end in this way, even without an answer.
    """
    groups: dict[str, list[_Connection]] = {}
    for connection in _connections(connection_rows()):
        if connection.state != "CLOSE":
            groups.setdefault(connection.real, []).append(connection)
    own, timeouts = cache(_own_addresses), cache(_timeouts)
    return {
        _address(real)
        for real, connections in groups.items()
        if any(connection.state != HALF_OPEN for connection in connections) and not _waiting(connections, own, timeouts)
    }


def _waiting(
    connections: Collection[_Connection],
    read_own: Callable[[], Collection[Address]],
    read_timeouts: Callable[[], Mapping[str, int]],
) -> list[_Connection]:
    """Returns the half-open connections that are newer than the last packet of all complete ones.

    A complete one stays in the table for 15 minutes, so it shows only that clients were served until its last packet.
    The director itself is no client: it gets no answer through DR or TUN.
    """
    waiting = [connection for connection in connections if connection.state == HALF_OPEN]
    if waiting and len(waiting) < len(connections):
        timeouts = read_timeouts()

        def idle(connection: _Connection) -> int:
            """Seconds since its last packet; 0 if that is not known."""
            return timeouts[connection.state] - int(connection.expires) if connection.state in timeouts else 0

        served = min(idle(connection) for connection in connections if connection.state != HALF_OPEN)
        waiting = [connection for connection in waiting if _IN_FLIGHT < idle(connection) < served]
    own = read_own() if waiting else ()
    return [connection for connection in waiting if _address(connection.client) not in own]


def _timeouts() -> dict[str, int]:
    with suppress(KernelError), closing(LinuxIpvs()) as ipvs:  # only root may read them
        ipvs.ready()
        found = ipvs.settings().timeouts
        return {**_FIXED_TIMEOUTS, "ESTABLISHED": found.tcp, "FIN_WAIT": found.tcpfin}
    return _FIXED_TIMEOUTS


def _own_addresses() -> set[Address]:
    with suppress(KernelError), closing(Netlink(NETLINK_ROUTE)) as netlink:
        return {message.address for message in dump_addresses(netlink)}
    return set()


def _address(spelled: str) -> Address:
    return ip_address(spelled.strip("[]") if ":" in spelled else int(spelled, 16))


def _connections(rows: Iterable[list[str]]) -> Iterable[_Connection]:
    """An entry without a client port is no connection: it keeps a client with its server (persistence_timeout)."""
    return (_Connection(*row[: len(_Connection._fields)]) for row in rows if int(row[2], 16))


def connection_rows(limit: int | None = None) -> list[list[str]]:
    """The columns of all TCP connections in IPVS, or of those among its first `limit` rows."""
    try:
        with open("/proc/net/ip_vs_conn") as file:
            return [row for line in islice(file, limit) if (row := line.split())[0] == "TCP"]
    except OSError:
        return []
