"""Lists and resets the TCP connections of local programs, as `ss` and `ss --kill` do (sock_diag(7))."""

from __future__ import annotations

import errno
import socket
from collections.abc import Collection, Iterator, Sequence
from contextlib import closing
from ipaddress import IPv4Address, IPv6Address, ip_address
from struct import Struct
from typing import Final, NamedTuple, TypeAlias

from pyvrrp.core.drain.ports import Flow
from pyvrrp.errors import KernelError
from pyvrrp.kernel.netlink import Netlink, attribute, attributes
from pyvrrp.kernel.sockets.listeners import NETLINK_SOCK_DIAG, SOCK_DIAG_BY_FAMILY
from pyvrrp.net import Address
from pyvrrp.wire.connections import FourTuple

_SOCK_DESTROY: Final = 21
_LIST: Final = "list TCP sockets (kernel module tcp_diag)"
_REQUEST: Final = Struct("=BBBxI48s")
"""struct inet_diag_req_v2: family, protocol, wanted attributes, states, and the id of a socket."""
_ANSWER: Final = Struct("=BBxB48s16xI")
"""struct inet_diag_msg: family, state, unanswered retransmissions or probes, the id of the socket, and its inode."""
_OWNER: Final = Struct("=40xI20xII")
"""The same struct: the device to which the socket is bound, its user, and its inode."""
_INFO, _WITH_INFO, _SYN_SENT = 2, 1 << 1, 2
_ID: Final = Struct("!HH16s16s12x")
"""struct inet_diag_sockid: local and remote port, local and remote address."""
_OPERATION: Final = Struct("=BBH")
"""struct inet_diag_bc_op: the code, and how many bytes the filter advances if the condition is true or false."""
_CONDITION: Final = Struct("=BB2xi")
"""struct inet_diag_hostcond: family, prefix length and port. The address follows."""
_BYTECODE, _JUMP, _HAS_LOCAL_ADDRESS, _ANY_PORT = 1, 1, 7, -1
_MAX_FILTERED: Final = 100
"""The kernel compares each socket with each address of a filter. With more addresses, a filter saves no time."""
_ESTABLISHED, _FIN_WAIT1, _FIN_WAIT2, _TIME_WAIT, _CLOSE, _CLOSE_WAIT, _LAST_ACK, _LISTEN = 1, 4, 5, 6, 7, 8, 9, 10
_OPEN_STATES: Final = 0x1FFE & ~(1 << _TIME_WAIT | 1 << _CLOSE | 1 << _LISTEN)
_WAITING_STATES: Final = 1 << _ESTABLISHED | 1 << _FIN_WAIT1 | 1 << _CLOSE_WAIT | 1 << _LAST_ACK
"""The client has completed the handshake, so its address is not forged, and it may wait for more data."""
_MIN_RETRIES: Final = 2
"""A client that has answered none of this many retransmissions seems to be gone."""
_IPV4_MAPPED: Final = bytes(10) + b"\xff\xff"
_NO_COOKIE: Final = b"\xff" * 8
_NO_INODE: Final = (1 << 32) - 1
"""A socket that no program has accepted yet counts as the newest."""

SocketId: TypeAlias = tuple[int, bytes]
"""The family and the id of a socket."""


class TcpSocket(NamedTuple):
    flow: Flow
    family: int
    id: bytes
    is_open: bool
    """False if the program has closed it, and the client has received all data."""
    is_abandoned: bool
    """No program has it, and the client does not answer. The kernel keeps such a socket for minutes."""


class Connecting(NamedTuple):
    """A socket that waits for the answer to its SYN."""

    user: int
    inode: int
    source: Address
    server: Address
    port: int
    device: int
    """0 for any."""
    info: bytes
    """Its struct tcp_info."""


def read_connecting() -> Iterator[Connecting]:
    """Raises KernelError."""
    for body in _dump((), 1 << _SYN_SENT, _WITH_INFO):
        if (info := attributes(body, _OWNER.size).get(_INFO)) is not None:
            device, user, inode = _OWNER.unpack_from(body)
            family, _, _, socket_id, _ = _ANSWER.unpack_from(body)
            size = 4 if family == socket.AF_INET else 16
            _, port, *ends = _ID.unpack(socket_id)
            source, server = (ip_address(end[:size].removeprefix(_IPV4_MAPPED)) for end in ends)
            yield Connecting(user, inode, source, server, port, device, info)


def read_tcp_sockets(addresses: Collection[Address], *, with_closed: bool = False) -> list[TcpSocket]:
    """Return the connections that have one of these local addresses. Raises KernelError.

    `with_closed`: also those in TIME_WAIT, which a local program has closed in the last minute.
    """
    wanted = {address.packed: address for address in addresses}
    found = []
    for body in _dump(addresses, _OPEN_STATES | 1 << _TIME_WAIT if with_closed else _OPEN_STATES):
        family, state, retries, socket_id, inode = _ANSWER.unpack_from(body)
        port, client_port, local, remote = _ID.unpack(socket_id)
        if (address := wanted.get(_unmapped(family, local))) is not None:
            is_open = state not in (_FIN_WAIT2, _TIME_WAIT) or inode != 0
            is_abandoned = inode == 0 and retries >= _MIN_RETRIES
            packed = _unmapped(family, remote)
            client = IPv4Address(packed) if len(packed) == 4 else IPv6Address(packed)
            found.append(TcpSocket(Flow(client, client_port, address, port), family, socket_id, is_open, is_abandoned))
    return found


def read_waiting_clients(addresses: Collection[Address]) -> Iterator[tuple[int, FourTuple, SocketId]]:
    """Yield the sockets with one of these local addresses whose clients may wait for data. Raises KernelError.

    Each begins with its inode, which is usually lower for an older socket. This keeps no list and creates no address
    objects, so it is several times faster than `read_tcp_sockets`.
    """
    wanted = {address.packed for address in addresses}
    for body in _dump(addresses, _WAITING_STATES) if addresses else ():
        family, _, _, socket_id, inode = _ANSWER.unpack_from(body)
        port, client_port, local, remote = _ID.unpack(socket_id)
        if (address := _unmapped(family, local)) in wanted:
            yield (
                inode or _NO_INODE,
                FourTuple(_unmapped(family, remote), address, client_port, port),
                (family, socket_id),
            )


def _filter(addresses: Collection[Address]) -> bytes:
    """Return the attribute with which the kernel lists only sockets with these local addresses, as `ss src` does.

    A program accepts a socket if it reaches its end exactly, and rejects it if it jumps four bytes further.
    """
    if not 0 < len(addresses) <= _MAX_FILTERED:
        return b""
    program = b""
    for address in addresses:
        family = socket.AF_INET if address.version == 4 else socket.AF_INET6
        condition = _CONDITION.pack(family, address.max_prefixlen, _ANY_PORT) + address.packed
        size = _OPERATION.size + len(condition)
        accept = _OPERATION.pack(_JUMP, _OPERATION.size, _OPERATION.size + len(program)) if program else b""
        program = _OPERATION.pack(_HAS_LOCAL_ADDRESS, size, size + _OPERATION.size) + condition + accept + program
    return attribute(_BYTECODE, program)


def _dump(addresses: Collection[Address], states: int = _OPEN_STATES, extensions: int = 0) -> Iterator[bytes]:
    with closing(Netlink(NETLINK_SOCK_DIAG)) as netlink:
        for family in (socket.AF_INET, socket.AF_INET6):
            request = _REQUEST.pack(family, socket.IPPROTO_TCP, extensions, states, b"") + _filter(addresses)
            try:
                for bodies in netlink.dump_in_parts(SOCK_DIAG_BY_FAMILY, request, _LIST):
                    yield from bodies
            except KernelError:
                if family == socket.AF_INET:  # a kernel may lack IPv6
                    raise


def _unmapped(family: int, address: bytes) -> bytes:
    """An IPv6 socket also accepts IPv4 connections."""
    return address[:4] if family == socket.AF_INET else address.removeprefix(_IPV4_MAPPED)


def reset(sockets: Sequence[TcpSocket]) -> None:
    """Send each client a reset, and give each program an error. Raises KernelError."""
    destroy([(connection.family, connection.id) for connection in sockets])


def check_reset() -> None:
    """Raise KernelError if the kernel cannot reset connections. It is tried with a socket of this process."""
    with socket.create_server(("127.0.0.1", 0)) as server:
        own = _ID.pack(server.getsockname()[1], 0, socket.inet_aton("127.0.0.1"), b"")
        destroy([(socket.AF_INET, own.removesuffix(bytes(len(_NO_COOKIE))) + _NO_COOKIE)])


def destroy(ids: Sequence[SocketId]) -> None:
    """Like `reset`, for the ids of the sockets."""
    messages = [(_SOCK_DESTROY, 0, _REQUEST.pack(family, socket.IPPROTO_TCP, 0, 0, own)) for family, own in ids]
    with closing(Netlink(NETLINK_SOCK_DIAG)) as netlink:
        for _, error in netlink.transact(messages, "reset TCP connections (kernel option CONFIG_INET_DIAG_DESTROY)"):
            if error.errno not in (errno.ENOENT, errno.ESTALE):  # it has ended meanwhile
                raise error.copy()
