"""Encodes and decodes the generic netlink messages of IPVS (linux/ip_vs.h).

Byte orders are mixed: ports, tunnel ports and the IPv4 netmask have network byte order. Everything else has that of the
machine, including the IPv6 prefix length and the port of the synchronization daemon.
"""

from __future__ import annotations

import errno
from collections.abc import Iterable, Iterator, Mapping, Sequence
from ipaddress import IPv4Address, IPv6Address
from struct import Struct
from sys import byteorder
from typing import Final, assert_never

from pyvrrp.core.lvs.ipvs_settings import SetTimeouts, StartSync, StopSync, SyncRole
from pyvrrp.core.lvs.ipvs_table import (
    ALL_ONES,
    AddDestination,
    AddService,
    Destination,
    DestinationState,
    Flush,
    Operation,
    RemoveDestination,
    RemoveService,
    Service,
    ServiceState,
    SetDestination,
    SetService,
)
from pyvrrp.core.lvs.snapshot import Traffic
from pyvrrp.errors import KernelError
from pyvrrp.kernel.errors import kernel_error
from pyvrrp.kernel.netlink import attribute, attributes
from pyvrrp.model.endpoint import Endpoint
from pyvrrp.model.globals import IpvsTimeouts, SyncDaemon
from pyvrrp.model.lvs import Protocol, ServiceFlag, ServiceKey
from pyvrrp.model.real_server import Forwarding, Tunnel, TunnelChecksum, TunnelType
from pyvrrp.net import AF_INET, Address, family

GENL_HEADER: Final = Struct("=BBH")

GET_SERVICE: Final = 4
GET_DEST: Final = 8
_COMMANDS: Final[Mapping[type[Operation], int]] = {
    AddService: 1,
    SetService: 2,
    RemoveService: 3,
    AddDestination: 5,
    SetDestination: 6,
    RemoveDestination: 7,
    StartSync: 9,
    StopSync: 10,
    SetTimeouts: 12,
    Flush: 17,
}
GET_DAEMON: Final = 11
GET_CONFIG: Final = 13

SERVICE: Final = 1
DEST: Final = 2
DAEMON: Final = 3
_TIMEOUTS: Final = {"tcp": 4, "tcpfin": 5, "udp": 6}

_SERVICE_AF: Final = 1
_SERVICE_PROTOCOL: Final = 2
_SERVICE_ADDR: Final = 3
_SERVICE_PORT: Final = 4
_SERVICE_FWMARK: Final = 5
_SERVICE_SCHEDULER: Final = 6
_SERVICE_FLAGS: Final = 7
_SERVICE_TIMEOUT: Final = 8
_SERVICE_NETMASK: Final = 9
SERVICE_STATS: Final = 10
_SERVICE_PE: Final = 11
_SERVICE_STATS64: Final = 12

_DEST_ADDR: Final = 1
_DEST_PORT: Final = 2
_DEST_FORWARDING: Final = 3
_DEST_WEIGHT: Final = 4
_DEST_UPPER: Final = 5
_DEST_LOWER: Final = 6
DEST_ACTIVE: Final = 7
_DEST_INACTIVE: Final = 8
_DEST_STATS: Final = 10
_DEST_FAMILY: Final = 11
_DEST_STATS64: Final = 12
_DEST_TUN_TYPE: Final = 13
_DEST_TUN_PORT: Final = 14
_DEST_TUN_FLAGS: Final = 15

_STATISTICS: Final = {SERVICE_STATS, _SERVICE_STATS64}
"""The same numbers for services and destinations."""

_DAEMON_STATE: Final = 1
_DAEMON_INTERFACE: Final = 2
_DAEMON_ID: Final = 3
_DAEMON_MAXLEN: Final = 4
_DAEMON_GROUP: Final = 5
_DAEMON_GROUP6: Final = 6
_DAEMON_PORT: Final = 7
_DAEMON_TTL: Final = 8

_HASHED: Final = 0x2
"""A flag for internal use by the kernel."""
_FORWARDING_MASK: Final = 0x7
_IPV6_HOST: Final = 128

_U8: Final = Struct("=B")
_U16: Final = Struct("=H")
_U32: Final = Struct("=I")
_PORT: Final = Struct("!H")
_ENDPOINT: Final = Struct("=HH4sHH2s2x")
"""The attributes for an IPv4 address and a port, which most services and destinations have."""
_KEY: Final = Struct("=HHH2xHHH2xHH4sHH2s2x")
"""The attributes of the key of an IPv4 service: family, protocol, address and port."""
_FLAGS: Final = Struct("=II")
_NUMBERS: Final = Struct("=HHIHHIHHIHHI")
"""Four attributes of 32 bits each."""
_KINDS: Final = (1, 2, 3, 4, 5)
"""The counters of connections, packets in and out, and bytes in and out."""
_COUNTERS: Final = Struct("=" + len(_KINDS) * "HHQ")
_SIZES: Final = len(_KINDS) * (12,)
_USUAL: Final = {
    _DEST_ADDR: "16s",
    _DEST_PORT: "BB",
    _DEST_FORWARDING: "I",
    _DEST_WEIGHT: "I",
    _DEST_UPPER: "I",
    _DEST_LOWER: "I",
    DEST_ACTIVE: "I",
    _DEST_INACTIVE: "I",
    _DEST_FAMILY: "H",
}
"""The attributes of a destination that are needed, in the order of the kernel, and the form of their values."""
_IPIP: Final = Tunnel(type=TunnelType.IPIP)

_DETAILS: Final = {
    errno.ESRCH: "no such service",
    errno.ERANGE: "weight or thresholds out of range",
}
_SYNC_DETAILS: Final = {
    errno.ENODEV: "there is no such interface",
    errno.EEXIST: "it runs already, with other settings",
    errno.EINVAL: "not together with a tunnel to the other address family",
    errno.EADDRNOTAVAIL: "the interface has no address",
}


def describe(operation: Operation) -> str:
    """Describe an operation, for errors and recordings."""
    match operation:
        case AddService(service):
            return f"add service {service.key} ({service.scheduler})"
        case SetService(service):
            return f"change service {service.key} ({service.scheduler})"
        case RemoveService(key):
            return f"remove service {key}"
        case AddDestination(key, destination):
            return f"add destination {destination.endpoint} to {key}, weight {destination.weight}"
        case SetDestination(key, destination):
            return f"change destination {destination.endpoint} of {key}, weight {destination.weight}"
        case RemoveDestination(key, endpoint):
            return f"remove destination {endpoint} of {key}"
        case Flush():
            return "empty the table"
        case SetTimeouts():
            return "set the time-outs"
        case StartSync(role, daemon):
            return f"start the {role.name.lower()} of the connection synchronisation on {daemon.interface}"
        case StopSync(role):
            return f"stop the {role.name.lower()} of the connection synchronisation"
        case _:
            assert_never(operation)


def explain_error(operation: Operation, error: KernelError) -> KernelError:
    """Replace the text of an error if its errno has a special meaning for IPVS."""
    detail = _DETAILS.get(error.errno)
    if isinstance(operation, StartSync):
        detail = _SYNC_DETAILS.get(error.errno)
    elif error.errno == errno.ENOENT:
        match operation:
            case AddService(service) | SetService(service):
                detail = f"no scheduler {service.scheduler}: is there a module ip_vs_{service.scheduler}?"
                if service.persistence_engine:
                    detail += f" Or no persistence engine {service.persistence_engine}"
            case _:
                detail = "no such destination"
    elif (
        isinstance(operation, AddDestination)
        and error.errno == errno.EINVAL
        and family(operation.destination.endpoint.address) == operation.key.family
    ):
        detail = "this is a broadcast or multicast address, which no machine has"
    return error if detail is None else kernel_error(error.errno, error.operation, detail)


def encode(operation: Operation) -> bytes:
    """The body of the request: generic netlink header and attributes."""
    header = GENL_HEADER.pack(_COMMANDS[type(operation)], 1, 0)
    match operation:
        case AddDestination(key, destination) | SetDestination(key, destination):
            return header + attribute(SERVICE, encode_key(key)) + attribute(DEST, encode_destination(key, destination))
        case AddService(service) | SetService(service):
            return header + attribute(SERVICE, encode_service(service))
        case RemoveService(key):
            return header + attribute(SERVICE, encode_key(key))
        case RemoveDestination(key, endpoint):
            return header + attribute(SERVICE, encode_key(key)) + attribute(DEST, _encode_endpoint(key, endpoint))
        case Flush():
            return header
        case SetTimeouts(timeouts):
            return header + b"".join(
                attribute(kind, _U32.pack(getattr(timeouts, name))) for name, kind in _TIMEOUTS.items()
            )
        case StartSync(role, daemon):
            return header + attribute(DAEMON, encode_sync(role, daemon))
        case StopSync(role):
            return header + attribute(DAEMON, attribute(_DAEMON_STATE, _U32.pack(role)))
        case _:
            assert_never(operation)


def encode_all(operations: Iterable[Operation]) -> Iterator[bytes]:
    """The body of each request. Those that add destinations to a service all begin with its key."""
    key, head = None, b""
    for operation in operations:
        if isinstance(operation, AddDestination):
            if operation.key is not key:
                key = operation.key
                head = GENL_HEADER.pack(_COMMANDS[AddDestination], 1, 0) + attribute(SERVICE, encode_key(key))
            yield head + attribute(DEST, encode_destination(operation.key, operation.destination))
        else:
            yield encode(operation)


def encode_key(key: ServiceKey) -> bytes:
    """The attributes that identify a service."""
    endpoint, protocol = key.endpoint, key.protocol
    if endpoint is not None and protocol is not None and key.family == AF_INET:  # a quarter of the time
        address, port = endpoint.address.packed, _PORT.pack(endpoint.port)
        return _KEY.pack(
            *(6, _SERVICE_AF, AF_INET, 6, _SERVICE_PROTOCOL, protocol),
            *(8, _SERVICE_ADDR, address, 6, _SERVICE_PORT, port),
        )
    parts = attribute(_SERVICE_AF, _U16.pack(key.family))
    if endpoint is None or protocol is None:
        return parts + attribute(_SERVICE_FWMARK, _U32.pack(key.fwmark))
    return (
        parts
        + attribute(_SERVICE_PROTOCOL, _U16.pack(protocol))
        + attribute(_SERVICE_ADDR, endpoint.address.packed)
        + attribute(_SERVICE_PORT, _PORT.pack(endpoint.port))
    )


def encode_service(service: Service) -> bytes:
    mask = service.netmask
    if service.key.family == AF_INET:
        netmask = mask.packed if isinstance(mask, IPv4Address) else ALL_ONES.packed
    else:
        netmask = _U32.pack(mask if isinstance(mask, int) else _IPV6_HOST)
    parts = (
        encode_key(service.key)
        + attribute(_SERVICE_SCHEDULER, service.scheduler.encode() + b"\0")
        + attribute(_SERVICE_FLAGS, _FLAGS.pack(service.flags, 0xFFFFFFFF))
        + attribute(_SERVICE_TIMEOUT, _U32.pack(service.timeout))
        + attribute(_SERVICE_NETMASK, netmask)
    )
    if service.persistence_engine is not None:
        parts += attribute(_SERVICE_PE, service.persistence_engine.encode() + b"\0")
    return parts


def encode_destination(key: ServiceKey, destination: Destination) -> bytes:
    parts = _encode_endpoint(key, destination.endpoint) + _NUMBERS.pack(
        8,
        _DEST_FORWARDING,
        destination.forwarding,
        8,
        _DEST_WEIGHT,
        destination.weight,
        8,
        _DEST_UPPER,
        destination.upper_threshold,
        8,
        _DEST_LOWER,
        destination.lower_threshold,
    )
    if destination.forwarding == Forwarding.TUN:
        # It is also sent for ipip, because otherwise a change would keep the old type.
        tunnel = destination.tunnel or _IPIP
        parts += attribute(_DEST_TUN_TYPE, _U8.pack(tunnel.type)) + attribute(_DEST_TUN_PORT, _PORT.pack(tunnel.port))
        parts += attribute(_DEST_TUN_FLAGS, _U16.pack(tunnel.checksum))
    return parts


def encode_sync(role: SyncRole, daemon: SyncDaemon) -> bytes:
    parts = (
        attribute(_DAEMON_STATE, _U32.pack(role))
        + attribute(_DAEMON_INTERFACE, daemon.interface.encode() + b"\0")
        + attribute(_DAEMON_ID, _U32.pack(daemon.id or 0))
    )
    if daemon.maxlen is not None:
        parts += attribute(_DAEMON_MAXLEN, _U16.pack(daemon.maxlen))
    if daemon.group is not None:
        kind = _DAEMON_GROUP if family(daemon.group) == AF_INET else _DAEMON_GROUP6
        parts += attribute(kind, daemon.group.packed)
    if daemon.port is not None:
        parts += attribute(_DAEMON_PORT, _U16.pack(daemon.port))
    if daemon.ttl is not None:
        parts += attribute(_DAEMON_TTL, _U8.pack(daemon.ttl))
    return parts


def decode_sync(raw: Mapping[int, bytes]) -> tuple[SyncRole, SyncDaemon]:
    group: Address | None = IPv4Address(raw[_DAEMON_GROUP]) if _DAEMON_GROUP in raw else None
    if _DAEMON_GROUP6 in raw:
        group = IPv6Address(raw[_DAEMON_GROUP6])
    return SyncRole(_U32.unpack(raw[_DAEMON_STATE])[0]), SyncDaemon(
        interface=_text(raw[_DAEMON_INTERFACE]),
        id=_U32.unpack(raw[_DAEMON_ID])[0],
        maxlen=_U16.unpack(raw[_DAEMON_MAXLEN])[0] if _DAEMON_MAXLEN in raw else None,
        port=_U16.unpack(raw[_DAEMON_PORT])[0] if _DAEMON_PORT in raw else None,
        ttl=_U8.unpack(raw[_DAEMON_TTL])[0] if _DAEMON_TTL in raw else None,
        group=group,
    )


def decode_timeouts(raw: Mapping[int, bytes]) -> IpvsTimeouts:
    return IpvsTimeouts(**{name: _U32.unpack(raw[kind])[0] for name, kind in _TIMEOUTS.items() if kind in raw})


def _encode_endpoint(key: ServiceKey, endpoint: Endpoint) -> bytes:
    address = endpoint.address
    if address.version == 4 and key.family == AF_INET:  # a quarter of the time
        return _ENDPOINT.pack(8, _DEST_ADDR, address.packed, 6, _DEST_PORT, _PORT.pack(endpoint.port))
    parts = attribute(_DEST_ADDR, endpoint.address.packed) + attribute(_DEST_PORT, _PORT.pack(endpoint.port))
    own = family(endpoint.address)
    # Kernels before 3.18 do not know the attribute, and have no tunnels to the other address family.
    return parts if own == key.family else parts + attribute(_DEST_FAMILY, _U16.pack(own))


def without_statistics(raw: Mapping[int, bytes]) -> dict[int, bytes]:
    """The attributes of a service or destination without its statistics, which take most of the time to decode."""
    return {kind: value for kind, value in raw.items() if kind not in _STATISTICS}


def _decode_key(raw: Mapping[int, bytes], number: int) -> ServiceKey | None:
    """The key of a service of this address family. Returns None for a protocol that virtual servers cannot have."""
    if _SERVICE_FWMARK in raw:
        return ServiceKey(number, None, None, _U32.unpack(raw[_SERVICE_FWMARK])[0])
    try:
        protocol = Protocol(_U16.unpack(raw[_SERVICE_PROTOCOL])[0])
    except ValueError:
        return None
    port: int = _PORT.unpack(raw[_SERVICE_PORT])[0]
    return ServiceKey(number, protocol, Endpoint(_address(number, raw[_SERVICE_ADDR]), port))


def decode_service(raw: Mapping[int, bytes], key: ServiceKey | None = None) -> ServiceState | None:
    """Decode a service. Returns None for a protocol that virtual servers cannot have. `key`: that of the service, if it
    is known."""
    number: int = _U16.unpack(raw[_SERVICE_AF])[0]
    if key is None and (key := _decode_key(raw, number)) is None:
        return None
    flags: int = _FLAGS.unpack(raw[_SERVICE_FLAGS])[0] & ~_HASHED
    persistent = bool(flags & ServiceFlag.PERSISTENT)
    service = Service(
        key=key,
        scheduler=_text(raw[_SERVICE_SCHEDULER]),
        flags=flags,
        # As in `services_of`, options of persistence are left out without persistence.
        timeout=_U32.unpack(raw[_SERVICE_TIMEOUT])[0] if persistent else 0,
        netmask=_netmask(number, raw[_SERVICE_NETMASK]) if persistent else None,
        persistence_engine=_text(raw[_SERVICE_PE]) if persistent and _SERVICE_PE in raw else None,
    )
    return ServiceState(service=service, traffic=Traffic(*_counters(raw.get(_SERVICE_STATS64), raw.get(SERVICE_STATS))))


def packets(raw: Mapping[int, bytes]) -> tuple[int, int]:
    """Numbers of packets from clients and to clients of a service."""
    _, received, sent, *_ = _counters(raw.get(_SERVICE_STATS64), raw.get(SERVICE_STATS))
    return received, sent


def decode_destination(raw: Mapping[int, bytes], service_family: int) -> DestinationState:
    number: int = _U16.unpack(raw[_DEST_FAMILY])[0] if _DEST_FAMILY in raw else service_family
    port: int = _PORT.unpack(raw[_DEST_PORT])[0]

    def u32(kind: int) -> int:
        value: int = _U32.unpack(raw[kind])[0]
        return value

    return DestinationState(
        Destination(
            endpoint=Endpoint(_address(number, raw[_DEST_ADDR]), port),
            forwarding=u32(_DEST_FORWARDING) & _FORWARDING_MASK,
            weight=u32(_DEST_WEIGHT),
            upper_threshold=u32(_DEST_UPPER),
            lower_threshold=u32(_DEST_LOWER),
            tunnel=_tunnel(raw),
        ),
        u32(DEST_ACTIVE),
        u32(_DEST_INACTIVE),
        *_counters(raw.get(_DEST_STATS64), raw.get(_DEST_STATS)),
    )


class DestinationReader:
    """Decodes the messages about destinations, in a tenth of the time.

    The kernel writes all attributes in the same order, so each has the same place in all messages of one length.
    """

    def __init__(self) -> None:
        self._forms: dict[int, Struct | None] = {}
        """By the length of the message; None if its attributes are others than usual."""

    def read(self, body: bytes, service_family: int, expected: Destination | None = None) -> DestinationState:
        """`expected` is used again if the message describes the same destination."""
        size = len(body)
        if size not in self._forms:
            self._forms[size] = _usual_form(body)
        if (form := self._forms[size]) is not None:
            row = form.unpack(body)
            if (method := row[3] & _FORWARDING_MASK) != Forwarding.TUN:
                if expected is None or row[:7] != _settings(expected):
                    expected = Destination(
                        endpoint=Endpoint(_address(row[9], row[0]), row[1] << 8 | row[2]),
                        forwarding=method,
                        weight=row[4],
                        upper_threshold=row[5],
                        lower_threshold=row[6],
                    )
                return DestinationState(expected, row[7], row[8], *row[10:])
        return decode_destination(attributes(attributes(body, GENL_HEADER.size)[DEST]), service_family)


def _settings(destination: Destination) -> tuple[bytes, int, int, int, int, int, int]:
    """The first values of _USUAL for a destination that is no tunnel."""
    endpoint = destination.endpoint
    return (
        endpoint.address.packed.ljust(16, b"\0"),
        endpoint.port >> 8,
        endpoint.port & 0xFF,
        destination.forwarding,
        destination.weight,
        destination.upper_threshold,
        destination.lower_threshold,
    )


def _usual_form(body: bytes) -> Struct | None:
    """The form of a message with the values of _USUAL in this order, and five counters; None if it is another one."""
    places = _places(body, GENL_HEADER.size + 4)
    if _DEST_STATS64 not in places:
        return None
    counters = _places(body, places[_DEST_STATS64])
    wanted = [(places.get(kind, 0), form) for kind, form in _USUAL.items()]
    wanted += [(counters.get(kind, 0), "Q") for kind in _KINDS]
    text, end = "=", 0
    for place, form in wanted:
        if place < end:
            return None
        text += f"{place - end}x{form}"
        end = place + Struct(f"={form}").size
    return Struct(f"{text}{len(body) - end}x")


def _places(buffer: bytes, place: int) -> dict[int, int]:
    """The offset of the value of each attribute from `place` on."""
    found: dict[int, int] = {}
    while place + 4 <= len(buffer):
        length: int = _U16.unpack_from(buffer, place)[0]
        found.setdefault(_U16.unpack_from(buffer, place + 2)[0], place + 4)
        place += max(4, (length + 3) & ~3)
    return found


def needs_tunnel_type(destination: Destination) -> bool:
    """Whether a kernel that knows only ipip would forward to it in a wrong way."""
    return destination.forwarding == Forwarding.TUN and (destination.tunnel or _IPIP).type != TunnelType.IPIP


def has_tunnel_type(raw: Mapping[int, bytes]) -> bool:
    """Whether the kernel that has reported a destination knows types of tunnels."""
    return _DEST_TUN_TYPE in raw


def _tunnel(raw: Mapping[int, bytes]) -> Tunnel | None:
    """Decode the tunnel. None for ipip, the only type before Linux 5.2, and for destinations without a tunnel."""
    number = _U8.unpack(raw[_DEST_TUN_TYPE])[0] if _DEST_TUN_TYPE in raw else TunnelType.IPIP
    if number == TunnelType.IPIP or _U32.unpack(raw[_DEST_FORWARDING])[0] & _FORWARDING_MASK != Forwarding.TUN:
        return None
    flags = _U16.unpack(raw[_DEST_TUN_FLAGS])[0] if _DEST_TUN_FLAGS in raw else 0
    port = _PORT.unpack(raw[_DEST_TUN_PORT])[0] if _DEST_TUN_PORT in raw else 0
    return Tunnel(type=TunnelType(number), port=port, checksum=TunnelChecksum(flags))


def _address(number: int, raw: bytes) -> Address:
    return IPv4Address(raw[:4]) if number == AF_INET else IPv6Address(raw[:16])


def _text(raw: bytes) -> str:
    return raw.split(b"\0", 1)[0].decode(errors="replace")


def _netmask(number: int, raw: bytes) -> IPv4Address | int | None:
    if number == AF_INET:
        mask = IPv4Address(raw[:4])
        return None if mask == ALL_ONES else mask
    length: int = _U32.unpack(raw)[0]
    return None if length == _IPV6_HOST else length


def _counters(stats64: bytes | None, stats: bytes | None) -> Sequence[int]:
    """Decode connections, packets in and out, and bytes in and out.

    They are the attributes 1 to 5. Since Linux 4.1 there is a version with 8 bytes each.
    """
    if stats64 is not None and len(stats64) >= _COUNTERS.size:
        read = _COUNTERS.unpack_from(stats64)
        if read[0::3] == _SIZES and read[1::3] == _KINDS:  # without padding: a fifth of the time
            return read[2::3]
    raw = attributes(stats64 if stats64 is not None else stats or b"")
    return [int.from_bytes(raw.get(kind, b""), byteorder) for kind in _KINDS]
