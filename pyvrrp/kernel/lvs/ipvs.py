"""Reads and changes IPVS over generic netlink: table, timeouts and synchronization daemons."""

from __future__ import annotations

import errno
import os
import subprocess
from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import suppress
from itertools import chain, repeat
from sys import byteorder
from typing import Final

from pyvrrp.core.lvs.ipvs_settings import Settings, StartSync, StopSync
from pyvrrp.core.lvs.ipvs_table import (
    AddDestination,
    AddService,
    Destination,
    DestinationState,
    Dump,
    Flush,
    Operation,
    RemoveDestination,
    RemoveService,
    Service,
    ServiceState,
    SetDestination,
    SetService,
    Table,
    subject,
)
from pyvrrp.errors import KernelError, KernelFault
from pyvrrp.kernel.lvs import ipvs_messages as ip_vs
from pyvrrp.kernel.netlink import NETLINK_GENERIC, Message, Monitor, Netlink, attribute, attributes
from pyvrrp.kernel.netns import visit
from pyvrrp.kernel.process.child import NoProcessError, wait_for
from pyvrrp.kernel.saved_settings import SYNC, read_saved
from pyvrrp.kernel.sysctl import LinuxSysctls
from pyvrrp.model.endpoint import Endpoint
from pyvrrp.model.lvs import ServiceKey

REFRESH_SECONDS: Final = 60
"""The sync daemon of `ipvs_stream` reports a connection again at the first packet after this time."""
STREAM_SYSCTLS: Final = {
    "net/ipv4/vs/sync_threshold": "0\t0",  # by default, a connection without data is never reported
    "net/ipv4/vs/sync_refresh_period": str(REFRESH_SECONDS),
    "net/ipv4/vs/sync_persist_mode": "0",
    "net/ipv4/vs/sync_version": "1",
    "net/ipv4/vs/sync_ports": "1",
}


def restore_sync_sysctls(originals: Mapping[str, str]) -> None:
    """Undo `STREAM_SYSCTLS`. A value that somebody else has set meanwhile stays. Raises KernelError."""
    for path, value in STREAM_SYSCTLS.items():
        if path in originals and LinuxSysctls().read(path) == value != originals[path]:
            LinuxSysctls().write(path, originals[path])


# ---- Finds the IPVS services that have changed since they were last read.
#
# The table is read regularly to find changes by other programs, which are rare. A service is decoded and compared with
# the wanted one only if it has changed. So a hash of each service with its destinations is kept, without the counters.

_INSIDE: Final = ip_vs.GENL_HEADER.size + 4
"""Offset of the attributes of the service or destination."""
_CONNECTIONS: Final = 24
"""Length in bytes of the three numbers of connections."""
_FAMILY: Final = 8
"""Length in bytes of the address family behind them."""


class Changes:
    def __init__(self) -> None:
        self._hashes: dict[ServiceKey, int] = {}
        self._places: dict[tuple[int, int], int] = {}
        """Offset of the counters, by type and length of the message."""

    def is_changed(self, key: ServiceKey, service: bytes | None, destinations: Iterable[bytes]) -> bool:
        """Whether the answers for a service differ from the last ones. `service` is None if it does not exist."""
        parts = [b"" if service is None else service[: self._counters(service, ip_vs.SERVICE_STATS)]]
        for body in destinations:
            place = self._counters(body, ip_vs.DEST_ACTIVE)
            after = place + _CONNECTIONS
            parts.append(body[:place] + body[after : after + _FAMILY])
        found = hash(tuple(parts))
        if self._hashes.get(key) == found:
            return False
        self._hashes[key] = found
        return True

    def forget(self, operations: Iterable[Operation]) -> None:
        """Forget the services that these operations change: another program may undo them before the next reading."""
        if not self._hashes:
            return
        for operation in operations:
            if isinstance(operation, Flush):
                self._hashes.clear()
            elif (key := subject(operation)) is not None:
                self._hashes.pop(key, None)

    def _counters(self, body: bytes, kind: int) -> int:
        """Offset of the attribute `kind`; the end of the message if it is missing."""
        size = len(body)
        place = self._places.get((kind, size), size)
        if place < size and int.from_bytes(body[place + 2 : place + 4], byteorder) == kind:
            return place
        place = _INSIDE
        while place + 4 <= size:
            length = int.from_bytes(body[place : place + 2], byteorder)
            if int.from_bytes(body[place + 2 : place + 4], byteorder) == kind:
                self._places[kind, size] = place
                return place
            place += max(4, (length + 3) & ~3)
        return size


_CTRL: Final = 0x10
_CTRL_NEWFAMILY: Final = 1
_CTRL_DELFAMILY: Final = 2
_CTRL_GETFAMILY: Final = 3
_CTRL_GROUP: Final = 1 << 15
"""The multicast group "notify" of the generic netlink controller."""
_CTRL_FAMILY_ID: Final = 1
_CTRL_FAMILY_NAME: Final = 2

_ABSENT: Final = (
    "this kernel has no IPVS. Load it with `modprobe ip_vs` (in a container: on the host); "
    "the module comes with the distribution's full kernel package"
)
_GONE: Final = "its module was unloaded; `modprobe ip_vs` loads it again"
_ONLY_IPIP: Final = "this kernel uses a tunnel of type ipip instead: gue needs Linux 5.2, and gre 5.3"
_NAME: Final = b"IPVS\0"
_DUMP_ATTEMPTS: Final = 5
_WRITE_BATCH_SIZE: Final = 1000
"""Number of operations that are encoded at a time, so that the messages for a large table need little memory."""
_SBIN: Final = "/usr/sbin:/sbin:/usr/bin:/bin"


class LinuxIpvs:
    """Reads and changes the IPVS table of the network namespace `place` (a path), or of that of the first call of
    `ready`."""

    def __init__(self, place: str | None = None, patience: float = 10.0) -> None:
        """`patience`: the timeout of `ready` for modprobe, in seconds."""
        self._place = place
        self._modprobe_timeout = patience
        self._changes = Changes()
        self.packets: Mapping[ServiceKey, tuple[int, int]] = {}
        """Numbers of packets from clients and to clients, of the services that `changes` has read last."""
        self._reader = ip_vs.DestinationReader()
        self._netlink: Netlink | None = None
        self._monitor: Monitor | None = None
        self._changed: Callable[[KernelError | None], None] = lambda gone: None
        self._family = 0
        self._has_tunnel_types = False
        self._tried_modprobe = False

    def ready(self) -> None:
        """Find IPVS, and load its module if necessary, but only once. Raises KernelError(UNSUPPORTED) with the fix."""
        # The number is read each time, because it changes when the module is loaded again.
        try:
            self._family = self._find()
        except KernelError as missing:
            if missing.fault is not KernelFault.ABSENT:
                raise
            self._load_module()
            try:
                self._family = self._find()
            except KernelError as error:
                raise KernelError(error.errno, "initialize ipvs", KernelFault.UNSUPPORTED, _ABSENT) from error

    def watch(self, changed: Callable[[KernelError | None], None]) -> int:
        """Call `changed` when IPVS becomes available (None) or unavailable (the reason).

        Returns a file descriptor that becomes readable when `read` must be called. `changed(None)` may also be called
        if IPVS was available all the time. The kernel reports modules in all network namespaces.
        """
        self._changed = changed
        with visit(self._place):
            self._monitor = Monitor(NETLINK_GENERIC, _CTRL_GROUP)
        return self._monitor.fileno()

    def read(self) -> None:
        """Handle the waiting messages for `watch`."""
        if self._monitor is None:
            return
        announced, lost = self._monitor.read()
        for kind, body in announced:
            if kind != _CTRL or attributes(body, ip_vs.GENL_HEADER.size).get(_CTRL_FAMILY_NAME) != _NAME:
                continue
            if body[0] == _CTRL_NEWFAMILY:
                self._changed(None)
            elif body[0] == _CTRL_DELFAMILY:
                self._changed(KernelError(errno.ENOENT, "use ipvs", KernelFault.UNSUPPORTED, _GONE))
        if lost:
            self._changed(None)

    def apply(self, operations: Sequence[Operation]) -> list[tuple[Operation, KernelError]]:
        """Perform the operations in order, in large batches. Returns those that were refused, and why.

        Removing an entry that does not exist succeeds; adding one that exists changes it.
        """
        if any(isinstance(operation, StartSync) and operation.daemon.interface != "lo" for operation in operations):
            with suppress(OSError, KernelError):  # lvs_sync_daemon cannot wait until the connections helper does this
                restore_sync_sysctls(read_saved(SYNC))
        self._changes.forget(operations)
        refused: list[tuple[Operation, KernelError]] = []
        again: list[Operation] = []
        for operation, error in self._transact(operations):
            match operation:
                case RemoveService() | RemoveDestination() | StopSync() if error.fault is KernelFault.ABSENT:
                    continue
                case AddService(service) if error.fault is KernelFault.PRESENT:
                    again.append(SetService(service))
                case AddDestination(key, destination) if error.fault is KernelFault.PRESENT:
                    again.append(SetDestination(key, destination))
                case _:
                    refused.append((operation, error))
        return refused + (self._transact(again) if again else []) + self._ignored_tunnels(operations)

    def _ignored_tunnels(self, operations: Sequence[Operation]) -> list[tuple[Operation, KernelError]]:
        """Kernels before 5.2 accept each type of tunnel, and use ipip."""
        if self._has_tunnel_types:
            return []
        changes = (operation for operation in operations if isinstance(operation, AddDestination | SetDestination))
        tunnels = [change for change in changes if ip_vs.needs_tunnel_type(change.destination)]
        bodies: list[bytes] = []
        with suppress(KernelError):  # the kernel has refused the service
            bodies = self._destinations(tunnels[0].key) if tunnels else []
        if not bodies:
            return []
        self._has_tunnel_types = ip_vs.has_tunnel_type(_inner(bodies[0], ip_vs.DEST))
        return [
            (tunnel, KernelError(errno.EOPNOTSUPP, ip_vs.describe(tunnel), KernelFault.UNSUPPORTED, _ONLY_IPIP))
            for tunnel in tunnels
            if not self._has_tunnel_types
        ]

    def dump(self, wanted: Table) -> Dump:
        """Those services of `wanted` that exist, with their destinations and statistics.

        A destination that is as wanted is the same object: this saves time, also for a comparison.
        """
        found: dict[ServiceKey, tuple[ServiceState, dict[Endpoint, DestinationState]]] = {}
        for (key, (_, known)), body in zip(wanted.items(), self._services(wanted), strict=True):
            if body is None or (state := ip_vs.decode_service(_inner(body, ip_vs.SERVICE), key)) is None:
                continue
            # The kernel lists the newest entry first.
            bodies = zip(reversed(self._destinations(key)), chain(known.values(), repeat(None)), strict=False)
            several = [self._reader.read(raw, key.family, expected) for raw, expected in bodies]
            found[key] = (state, {entry.destination.endpoint: entry for entry in several})
        return found

    def table(self, keys: Iterable[ServiceKey] | None = None) -> Table:
        """The existing services of `keys` (None: all), without statistics, for a comparison with the wanted table."""
        services = self._list_services() if keys is None else _decode_services(self._services(keys))
        return {
            service.key: (service, self._decode(service.key, self._destinations(service.key))) for service in services
        }

    def _list_services(self) -> list[Service]:
        """Linux 7.2 can resize its hash table during a dump. It then repeats some services, and leaves others out."""
        for _ in range(_DUMP_ATTEMPTS):
            services = _decode_services(self._dump(ip_vs.GET_SERVICE, b""))
            if len({service.key for service in services}) == len(services):
                break
        return services

    def changes(self, keys: Iterable[ServiceKey]) -> tuple[Table, tuple[ServiceKey, ...]]:
        """Those services of `keys`, as in `table`, and their keys, that have changed since the last call or `apply`.

        Others may be among them.
        """
        found: dict[ServiceKey, tuple[Service, Mapping[Endpoint, Destination]]] = {}
        changed = []
        keys = tuple(keys)
        self.packets = packets = {}
        for key, body in zip(keys, self._services(keys), strict=True):
            if body is not None:
                packets[key] = ip_vs.packets(_inner(body, ip_vs.SERVICE))
            destinations = [] if body is None else self._destinations(key)
            if self._changes.is_changed(key, body, destinations):
                changed.append(key)
                if body is not None and (service := _decode_service(body)) is not None:
                    found[key] = service, self._decode(key, destinations)
        return found, tuple(changed)

    def settings(self) -> Settings:
        """Timeouts and running synchronization daemons."""
        (answer,) = self._get(ip_vs.GET_CONFIG, b"", "read the timeouts of IPVS")
        daemons = dict(ip_vs.decode_sync(_inner(body, ip_vs.DAEMON)) for body in self._dump(ip_vs.GET_DAEMON, b""))
        return Settings(timeouts=ip_vs.decode_timeouts(attributes(answer, ip_vs.GENL_HEADER.size)), daemons=daemons)

    def close(self) -> None:
        """Close the sockets. The table stays as it is."""
        for socket in (self._netlink, self._monitor):
            if socket is not None:
                socket.close()
        self._netlink = self._monitor = None

    def _socket(self) -> Netlink:
        if self._netlink is None:
            with visit(self._place):
                self._netlink = Netlink(NETLINK_GENERIC)
        return self._netlink

    def _find(self) -> int:
        """The number of the generic netlink family. Raises KernelError(ABSENT) without the module."""
        body = ip_vs.GENL_HEADER.pack(_CTRL_GETFAMILY, 1, 0) + attribute(_CTRL_FAMILY_NAME, _NAME)
        (answer,) = self._socket().get(_CTRL, 0, body, "look for IPVS")
        number = attributes(answer, ip_vs.GENL_HEADER.size)[_CTRL_FAMILY_ID]
        return int.from_bytes(number, byteorder)

    def _load_module(self) -> None:
        if not self._tried_modprobe:
            self._tried_modprobe = True
            try:
                wait_for(_run_modprobe, self._modprobe_timeout)
            except NoProcessError:  # a later call can succeed
                self._tried_modprobe = False
            except (OSError, EOFError):  # the caller checks whether IPVS exists
                pass

    def _decode(self, key: ServiceKey, bodies: Sequence[bytes]) -> dict[Endpoint, Destination]:
        """The destinations of a service. The kernel lists the newest one first."""
        found = [self._reader.read(body, key.family).destination for body in reversed(bodies)]
        return {destination.endpoint: destination for destination in found}

    def _destinations(self, key: ServiceKey) -> list[bytes]:
        return self._dump(ip_vs.GET_DEST, attribute(ip_vs.SERVICE, ip_vs.encode_key(key)))

    def _dump(self, command: int, body: bytes) -> list[bytes]:
        """The bodies of all messages in an answer."""
        request = ip_vs.GENL_HEADER.pack(command, 1, 0) + body
        return self._socket().dump(self._known_family(), 0, request, "read the IPVS table")

    def _services(self, keys: Iterable[ServiceKey]) -> list[bytes | None]:
        """The body of the answer for each service; None if it does not exist."""
        header = ip_vs.GENL_HEADER.pack(ip_vs.GET_SERVICE, 1, 0)
        requests = [header + attribute(ip_vs.SERVICE, ip_vs.encode_key(key)) for key in keys]
        return self._socket().get_each(self._known_family(), requests, "read the IPVS table") if requests else []

    def _get(self, command: int, body: bytes, operation: str) -> list[bytes]:
        """The bodies of the answers to a request that is no dump."""
        request = ip_vs.GENL_HEADER.pack(command, 1, 0) + body
        return self._socket().get(self._known_family(), 0, request, operation)

    def _known_family(self) -> int:
        if not self._family:
            self.ready()
        return self._family

    def _transact(self, operations: Sequence[Operation]) -> list[tuple[Operation, KernelError]]:
        number = self._known_family()
        refused: list[tuple[Operation, KernelError]] = []
        for start in range(0, len(operations), _WRITE_BATCH_SIZE):
            part = operations[start : start + _WRITE_BATCH_SIZE]
            messages: list[Message] = [(number, 0, body) for body in ip_vs.encode_all(part)]
            for index, error in self._socket().transact(messages, lambda index: ip_vs.describe(part[index])):  # noqa: B023
                refused.append((part[index], ip_vs.explain_error(part[index], error)))
        return refused


def _run_modprobe() -> None:
    """Load the module. For a child process, because the disk may hang. Raises OSError without modprobe."""
    nowhere, env = subprocess.DEVNULL, {**os.environ, "PATH": _SBIN}
    subprocess.run(["modprobe", "-q", "ip_vs"], stdin=nowhere, stdout=nowhere, stderr=nowhere, env=env, check=False)


def _decode_services(bodies: Iterable[bytes | None]) -> list[Service]:
    return [service for body in bodies if body is not None and (service := _decode_service(body)) is not None]


def _decode_service(body: bytes) -> Service | None:
    state = ip_vs.decode_service(ip_vs.without_statistics(_inner(body, ip_vs.SERVICE)))
    return None if state is None else state.service


def _inner(body: bytes, kind: int) -> dict[int, bytes]:
    """The attributes of the object in an answer."""
    return attributes(attributes(body, ip_vs.GENL_HEADER.size)[kind])
