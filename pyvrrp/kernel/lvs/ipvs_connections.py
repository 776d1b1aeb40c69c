"""The connections that IPVS balances: count them, and add those of another machine.

The kernel adds connections only if its synchronisation daemon receives them by multicast. Here this daemon listens on
the loopback device, so that it receives nothing from the network, and a filter keeps other users out. If another daemon
runs already, it gets the copies, and they do not leave this machine.
"""

from __future__ import annotations

import errno
import math
import os
import socket
import time
from collections.abc import Callable, Container, Generator, Iterable, Sequence
from contextlib import closing, suppress
from ipaddress import IPv4Address
from itertools import islice
from struct import Struct
from typing import Final, NamedTuple

from pyvrrp.core.lvs.ipvs_settings import StartSync, StopSync, SyncRole
from pyvrrp.errors import KernelError, KernelFault
from pyvrrp.kernel.errors import kernel_error, sending_error, translated
from pyvrrp.kernel.lvs.ipvs import LinuxIpvs
from pyvrrp.kernel.lvs.ipvs_listing import ConnectionReader, Listing, count_buckets, read_connections
from pyvrrp.kernel.lvs.loopback_filter import LoopbackFilter, remove_left_filter
from pyvrrp.kernel.sysctl import LinuxSysctls
from pyvrrp.model.globals import SyncDaemon
from pyvrrp.wire.ipvs_connections import (
    Services,
    detached,
    encode,
    message,
    read_templates,
    stalled_handshakes,
    taken_over,
    uncertain,
    virtual_address,
    without_new_connections,
)

_GROUP: Final = IPv4Address("224.0.0.81")
_PORT: Final = 8848
_DAEMON: Final = SyncDaemon(interface="lo")
_MAX_DATAGRAM_BYTES: Final = 3600
"""Length of a datagram in bytes, unless the daemon reads less."""
_HEADER, _RECORD = 8, 72
"""Length of the header and of the longest record."""
_SEND_INTERVAL_SECONDS: Final = 0.001
"""Seconds after each datagram, so that the kernel reads it before its buffer is full."""
_MREQN: Final = Struct("=4s4si")
"""struct ip_mreqn: group, address, device."""
_STEP_RECORDS: Final = 1000
_LINGER_SECONDS: Final = 1.0
"""The time that a new daemon gets to read its datagrams. They are lost if it is stopped before its thread has run."""


class Counters(NamedTuple):
    """The sums of the counters of all real servers."""

    entries: int = 0
    """All connections, including those that have ended."""
    active: int = 0
    """The established TCP and SCTP connections, and the half-open ones of TCP."""
    udp: int = 0
    timeout: int = 900
    """The longest time for which IPVS keeps an idle connection or a template, in seconds."""
    tcp_timeout: int = 900


def is_loaded() -> bool:
    return os.path.exists("/proc/net/ip_vs")


def is_empty() -> bool:
    return not read_connections(max_rows=1, max_seconds=0.1).lines


def _list(*, with_origin: bool = False) -> Listing:
    return read_connections(max_rows=50_000, max_seconds=0.5, with_origin=with_origin)


def templates(complete: Callable[[bytes], bytes] = bytes) -> list[bytes]:
    """Return the persistence templates, or a part of them if the table is large. Raises OSError.

    See `read_templates` for `complete`.
    """
    rows = (line.split() for line in _list(with_origin=True).lines if b" 0000 " in line)
    return list(read_templates(rows, complete))


def read_stalled_handshakes(servers: Container[bytes]) -> list[bytes]:
    """Return `stalled_handshakes`, or a part of them if the table is large. Raises KernelError."""
    with translated("list the connections of IPVS"):
        return list(stalled_handshakes((line.split() for line in _list().lines if b"SYN_RECV" in line), servers))


def scheduled() -> int:
    """Return how many connections IPVS has scheduled so far. This is cheap. Raises OSError.

    The rows of the CPUs are current, but the kernel's own sum can be two seconds old.
    """
    try:
        with open("/proc/thread-self/net/ip_vs_stats_percpu", "rb", buffering=0) as file:
            rows = file.readall().partition(b"~")[0].strip().splitlines()[2:]
    except FileNotFoundError:
        return 0
    return sum(int(row.split()[1], 16) for row in rows)


def counters() -> Counters:
    """Raises KernelError."""
    with closing(LinuxIpvs()) as ipvs:
        pools, timeouts = ipvs.dump(ipvs.table()), ipvs.settings().timeouts
    servers = [(key.protocol, server) for key, (_, pool) in pools.items() for server in pool.values()]
    return Counters(
        entries=sum(server.active_connections + server.inactive_connections for _, server in servers),
        active=sum(server.active_connections for _, server in servers),
        udp=sum(server.inactive_connections for protocol, server in servers if protocol == socket.IPPROTO_UDP),
        timeout=max(timeouts.tcp, timeouts.udp, *(state.service.timeout for state, _ in pools.values())),
        tcp_timeout=timeouts.tcp,
    )


def services() -> Services:
    """Return how IPVS forwards packets to each real server, and for how long clients stay with one.

    Raises KernelError.
    """
    with closing(LinuxIpvs()) as ipvs:
        table = ipvs.table()
    servers = [server for _, servers in table.values() for server in servers.values()]
    persistence = {}
    for key, (service, _) in table.items():
        if key.endpoint is None or key.protocol is None:
            persistence[0, key.fwmark.to_bytes(4, "big"), 0] = service.timeout
        else:
            persistence[int(key.protocol), key.endpoint.address.packed, key.endpoint.port] = service.timeout
    return Services({server.endpoint.address.packed: int(server.forwarding) for server in servers}, persistence)


def used_marks() -> set[bytes]:
    """Return the firewall marks whose servers have got packets, as virtual addresses. Raises KernelError."""
    with closing(LinuxIpvs()) as ipvs:
        marked = {key: pool for key, pool in ipvs.table().items() if key.endpoint is None}
        pools = ipvs.dump(marked)
    used = set()
    for key, (state, _) in pools.items():
        if state.traffic.in_packets:
            address_size = 4 if key.family == socket.AF_INET else 16
            used.add(key.fwmark.to_bytes(4, "big").ljust(address_size, b"\0"))
    return used


def _tcp_timeout() -> int:
    with closing(LinuxIpvs()) as ipvs:
        return ipvs.settings().timeouts.tcp


def take_over(copies: Iterable[bytes]) -> Generator[bool, None, None]:
    """Update the copies in the kernel after a takeover (`taken_over`).

    It yields True after each short step, and False while it waits for the kernel. It uses `copies` if the table is too
    large to be listed. Raises KernelError and OSError.
    """
    lines, is_complete = _list()
    if not lines:
        return
    with closing(Receiver()) as receiver:
        settings = services()
        records = copies
        if is_complete:
            listed = filter(None, (encode(line.split(), settings.methods) for line in lines))
            records = without_new_connections(listed, copies, _tcp_timeout())
        updates = filter(None, (taken_over(record, settings) for record in records))
        while part := list(islice(updates, _STEP_RECORDS)):
            receiver.add(part)
            yield True
        deadline = time.monotonic() + _LINGER_SECONDS
        while time.monotonic() < deadline:
            yield False


class ConnectionTable:
    """What a master needs from the kernel to track its connections. The methods raise KernelError and OSError."""

    buckets = staticmethod(count_buckets)
    counters = staticmethod(counters)
    cpu_seconds = staticmethod(time.process_time)
    scheduled = staticmethod(scheduled)
    services = staticmethod(services)
    take_over = staticmethod(take_over)

    def open(self) -> ConnectionReader:
        return ConnectionReader(max_rows=math.inf, max_seconds=math.inf)

    def expires_without_server(self) -> bool:
        return LinuxSysctls().read("net/ipv4/vs/expire_nodest_conn") not in (None, "0")

    def destinations(self) -> set[tuple[int, int, int, bytes]]:
        """Return the real servers in the form of `destination`. No row names a firewall mark, so those are left out."""
        with closing(LinuxIpvs()) as ipvs:
            return {
                (int(key.protocol), key.endpoint.port, real.port, key.endpoint.address.packed + real.address.packed)
                for key, (_, servers) in ipvs.table().items()
                if key.endpoint is not None and key.protocol is not None
                for real in servers
            }


def stop_daemon() -> None:
    """Stop the kernel's daemon that a former process has left, and remove its filter."""
    if is_loaded():
        with closing(LinuxIpvs()) as ipvs, suppress(KernelError):
            _stop(ipvs)
            remove_left_filter()


def _stop(ipvs: LinuxIpvs) -> None:
    running = ipvs.settings().daemons.get(SyncRole.BACKUP)
    if running is not None and running.interface == _DAEMON.interface:
        ipvs.apply([StopSync(SyncRole.BACKUP)])


def _explain(error: OSError, operation: str) -> KernelError:
    """The datagrams for the daemon pass conntrack and the firewall."""
    from pyvrrp.kernel.netfilter.tables import explain_drop

    return (explain_drop(operation) if error.errno == errno.EPERM else None) or sending_error(error, operation)


class Receiver:
    """Adds connections to the kernel. Its methods raise KernelError."""

    def __init__(self) -> None:
        if not is_loaded():
            raise kernel_error(errno.ENOENT, "copy the connections of IPVS", "it is not loaded yet")
        self._ipvs = LinuxIpvs()
        self._filter: LoopbackFilter | None = None
        try:
            daemon = self._start()
            self._socket = self._open(daemon)
        except KernelError:
            self._stop()
            raise
        self._place = str(daemon.group or _GROUP), daemon.port or _PORT
        self._number = daemon.id or 0
        self._at_once = (min(_MAX_DATAGRAM_BYTES, daemon.maxlen or _MAX_DATAGRAM_BYTES) - _HEADER) // _RECORD

    def _start(self) -> SyncDaemon:
        """Start a daemon, unless one runs."""
        running = self._ipvs.settings().daemons.get(SyncRole.BACKUP)
        if running is not None and running.interface != _DAEMON.interface:
            return running
        self._filter = LoopbackFilter(_GROUP)
        for _, error in self._ipvs.apply([StartSync(SyncRole.BACKUP, _DAEMON)]):
            if error.fault is not KernelFault.PRESENT:
                raise error.copy()
        return _DAEMON

    def _open(self, daemon: SyncDaemon) -> socket.socket:
        """A socket whose packets reach the daemon, but no other machine."""
        with translated(f"send to the synchronisation daemon of IPVS on {daemon.interface}"):
            device = socket.if_nametoindex(daemon.interface)
            if daemon.group is not None and daemon.group.version == 6:
                made = socket.socket(socket.AF_INET6, socket.SOCK_DGRAM)
                made.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_MULTICAST_IF, device)
                made.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_MULTICAST_HOPS, 0)
            else:
                made = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
                made.setsockopt(socket.IPPROTO_IP, socket.IP_MULTICAST_IF, _MREQN.pack(bytes(4), bytes(4), device))
                made.setsockopt(socket.IPPROTO_IP, socket.IP_MULTICAST_TTL, 0)
            if self._filter is not None:
                self._filter.permit(made)
        return made

    def add(self, records: Sequence[bytes]) -> None:
        for start in range(0, len(records), self._at_once):
            try:
                self._socket.sendto(message(records[start : start + self._at_once], self._number), self._place)
            except OSError as error:
                raise _explain(error, "add connections to IPVS") from error
            time.sleep(_SEND_INTERVAL_SECONDS)

    def doubt(self, held: Container[bytes] = ()) -> None:
        """Count all connections as inactive until their next packet, except those of the `held` VIPs.

        Nobody knows which of them ended when another director was MASTER, or together with it. In a large table, it
        reaches only a part. The first complete list of the master corrects the others.
        """
        records = filter(None, (uncertain(line.split()) for line in _list().lines))
        self.add([record for record in records if virtual_address(record) not in held])

    def detach(
        self, stale: list[bytes], held: Container[bytes] = (), complete: Callable[[bytes], bytes] = bytes
    ) -> None:
        """Allow these templates to expire (`detached`). The connections of the `held` VIPs stay as they are.

        `complete` adds the firewall mark to the copy that replaces a connection.
        """
        rows = map(bytes.split, _list(with_origin=True).lines)
        records = detached(rows, stale, services().methods)
        self.add([complete(record) for record in records if virtual_address(record) not in held])

    def close(self) -> None:
        self._socket.close()
        self._stop()

    def _stop(self) -> None:
        with suppress(KernelError):
            _stop(self._ipvs)
        self._ipvs.close()
        if self._filter is not None:  # after the daemon, which would be open to all users
            self._filter.close()
