"""Finds clients that wait for an answer, in the connection table of IPVS.

With DR and TUN, IPVS sees only the packets of clients. A connection is half-open until its client confirms an answer.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Mapping
from contextlib import closing, suppress
from dataclasses import field
from functools import cached_property
from typing import Final, NamedTuple

from pyvrrp.data_classes import mutable
from pyvrrp.errors import KernelError
from pyvrrp.kernel import network_lock
from pyvrrp.kernel.devices.rtnetlink import IFADDRMSG, RTM_GETADDR, parse_address
from pyvrrp.kernel.lvs.ipvs import LinuxIpvs
from pyvrrp.kernel.lvs.ipvs_listing import ConnectionReader, Row, parse_endpoint, parse_rows
from pyvrrp.kernel.netlink import NETLINK_ROUTE, Netlink
from pyvrrp.model.endpoint import Endpoint
from pyvrrp.model.lvs import Protocol
from pyvrrp.net import Address
from pyvrrp.wire.ipvs_connections import MAX_SECONDS

HALF_OPEN: Final = "SYN_RECV"
"""State of a TCP connection whose client has not confirmed an answer."""
_FIXED_TIMEOUTS: Final = {HALF_OPEN: 60, "TIME_WAIT": 120, "CLOSE": 10, "CLOSE_WAIT": 60, "LAST_ACK": 30}
"""Seconds from the last packet of a connection until it expires, by state. lvs_timeouts sets two more."""
_IN_FLIGHT: Final = 1
"""Up to this number of seconds after its last packet, a handshake may still be on its way."""
_MAX_CLIENTS: Final = 16
"""Among this many clients of a port, one is not the director itself."""
_MAX_ROWS: Final = 200_000
_MAX_SECONDS: Final = 2.0
"""The limits for a command, such as `pyvrrp doctor`."""


@mutable
class _Group:
    """The TCP connections of one virtual server to one real server."""

    virtual: Endpoint
    real: Endpoint
    half_open: list[tuple[str, int]] = field(default_factory=list)
    """The client of each half-open connection, and the seconds until it expires."""
    latest: dict[str, int] = field(default_factory=dict)
    """For each other state: the seconds until its last connection expires."""


class Handshake(NamedTuple):
    """A half-open connection."""

    client: str
    """Its address, as the table spells it."""
    virtual: Endpoint
    real: Address


class ClientTable:
    """A summary of the connections in IPVS. It is empty until `load` has run."""

    def __init__(self) -> None:
        self.is_complete = False
        """A part of the table does not show that clients wait: during a SYN flood, it can lack all served ones."""
        self._groups: dict[tuple[str, ...], _Group] = {}
        self._by_virtual: dict[Endpoint, list[_Group]] = {}
        self._by_real: dict[Address, list[_Group]] = {}
        self._own: set[str] = set()
        """The addresses of this machine."""
        self._served: dict[tuple[str, str, str], set[str]] = {}
        """By protocol, VIP and port: some clients that have sent a datagram, or completed a handshake."""

    def load(self, max_rows: int, max_seconds: float) -> Iterator[None]:
        """Read the table. It yields after each page and each own address, so that the caller can do other work."""
        with suppress(OSError), closing(ConnectionReader(max_rows=max_rows, max_seconds=max_seconds)) as reader:
            while not reader.has_ended:
                for row in parse_rows(reader.read(0)):
                    self._add(row)
                yield
            self.is_complete = reader.is_complete
        own = _own_addresses() if self._groups or self._served else ()
        if own is None:  # the director's own connections would count as clients
            self.is_complete = False
        for address in own or ():
            self._own.add(spell(address))
            yield

    def _add(self, row: Row) -> None:
        if row.protocol not in ("TCP", "UDP") or row.is_template:
            return
        expires = int(row.expires)
        if expires > MAX_SECONDS:
            expires = 0
        if row.state not in (HALF_OPEN, "CLOSE"):
            clients = self._served.setdefault((row.protocol, row.vip, row.vip_port), set())
            if len(clients) < _MAX_CLIENTS:
                clients.add(row.client)
        if row.protocol != "TCP":
            return
        key = row.vip, row.vip_port, row.real, row.real_port
        if (group := self._groups.get(key)) is None:
            virtual, real = parse_endpoint(row.vip, row.vip_port), parse_endpoint(row.real, row.real_port)
            group = self._groups[key] = _Group(virtual, real)
            self._by_virtual.setdefault(group.virtual, []).append(group)
            self._by_real.setdefault(group.real.address, []).append(group)
        if row.state == HALF_OPEN:
            group.half_open.append((row.client, expires))
        else:
            group.latest[row.state] = max(expires, group.latest.get(row.state, 0))

    def half_open(self) -> dict[tuple[Endpoint, Address], int]:
        """Count the clients that wait, by virtual and real server. The result is empty if the table is incomplete."""
        pairs: dict[tuple[Endpoint, Address], list[_Group]] = {}
        for group in self._groups.values() if self.is_complete else ():
            pairs.setdefault((group.virtual, group.real.address), []).append(group)
        return {pair: count for pair, groups in pairs.items() if (count := len(self._waiting(groups)))}

    def unanswered_clients(self, real: Address) -> Iterator[tuple[Address, Endpoint]]:
        """Yield each client that waits for a real server, with the virtual server. Other clients may be served."""
        for group in self._by_real.get(real, ()):
            waiting = {client for client, expires in group.half_open if self._idle(HALF_OPEN, expires) > _IN_FLIGHT}
            for client in sorted(waiting - self._own):
                yield parse_endpoint(client, "0").address, group.virtual

    def waiting_at(self, virtual: Endpoint) -> list[Handshake]:
        """Return the clients that wait for a virtual server."""
        return self._waiting(self._by_virtual.get(virtual, ()))

    def waiting_for(self, servers: Iterable[Endpoint]) -> list[Handshake]:
        """Return the clients that wait for these real servers. Port 0 means any port.

        The table has no firewall marks, so only the real servers lead to the connections of a mark.
        """
        groups = [
            group
            for server in servers
            for group in self._by_real.get(server.address, ())
            if server.port in (0, group.real.port)
        ]
        return self._waiting(groups)

    def answering_servers(self) -> set[Address]:
        """Return the real servers whose latest client has got an answer.

        A reset connection proves nothing: the probes of `pyvrrp doctor` end in this way, even without an answer.
        """
        return {
            real
            for real, groups in self._by_real.items()
            if any(group.latest.keys() - {"CLOSE"} for group in groups) and not self._waiting(groups, ignored="CLOSE")
        }

    def served_ports(self) -> set[tuple[Protocol, Endpoint]]:
        """Return the UDP ports that another machine has reached, and the TCP ports whose latest client was answered."""
        found = (
            (Protocol[protocol], parse_endpoint(address, port))
            for (protocol, address, port), clients in self._served.items()
            if clients - self._own
        )
        return {
            (protocol, virtual)
            for protocol, virtual in found
            if protocol is Protocol.UDP or not self._waiting(self._by_virtual[virtual], ignored="CLOSE")
        }

    def _waiting(self, groups: Collection[_Group], ignored: str = "") -> list[Handshake]:
        """Return the half-open connections that are newer than the last packet of all complete ones.

        A complete one stays in the table for 15 minutes, so it shows only that clients were served until its last
        packet. The director itself is no client: it gets no answer through DR or TUN. Of several virtual ports, only
        the one with the most of them counts.
        """
        if not any(group.half_open for group in groups):
            return []
        latest = (entry for group in groups for entry in group.latest.items())
        served = min((self._idle(state, expires) for state, expires in latest if state != ignored), default=None)
        by_port: dict[Endpoint, list[Handshake]] = {}
        for group in groups:
            by_port.setdefault(group.virtual, []).extend(
                Handshake(client, group.virtual, group.real.address)
                for client, expires in group.half_open
                if client not in self._own and (served is None or _IN_FLIGHT < self._idle(HALF_OPEN, expires) < served)
            )
        return max(by_port.values(), key=len)

    def _idle(self, state: str, expires: int) -> int:
        """Return the seconds since the last packet of a connection; 0 if that is not known."""
        return self._state_timeouts.get(state, expires) - expires

    @cached_property
    def _state_timeouts(self) -> Mapping[str, int]:
        return _timeouts()


def read_client_table() -> ClientTable:
    """Read the table in one step, which can take seconds."""
    table = ClientTable()
    for _ in table.load(_MAX_ROWS, _MAX_SECONDS):
        pass
    return table


def _timeouts() -> dict[str, int]:
    with suppress(KernelError), closing(LinuxIpvs()) as ipvs:  # only root may read them
        ipvs.ready()
        found = ipvs.settings().timeouts
        return {**_FIXED_TIMEOUTS, "ESTABLISHED": found.tcp, "FIN_WAIT": found.tcpfin}
    return _FIXED_TIMEOUTS


def _own_addresses() -> Iterator[Address] | None:
    """None while the kernel's network lock is busy."""
    if (bodies := network_lock.ask(_list_addresses, None)) is None:
        return None
    return (message.address for message in map(parse_address, bodies) if message is not None)


def _list_addresses() -> list[bytes]:
    with suppress(KernelError), closing(Netlink(NETLINK_ROUTE)) as netlink:
        parts = netlink.dump_in_parts(RTM_GETADDR, bytes(IFADDRMSG.size), "list addresses")
        return [body for bodies in parts for body in bodies]
    return []


def spell(address: Address) -> str:
    """Write an address as the table does."""
    return f"{int(address):08X}" if address.version == 4 else address.exploded
