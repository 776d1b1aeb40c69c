"""A small synchronous netlink socket, for rtnetlink and generic netlink.

pyroute2 is too slow for the daemon; docs/development/architecture.md has the figures. A takeover must
be fast, so this socket sends many messages in one system call, followed by an empty message that only asks for an
acknowledgement. It lacks NLM_F_REQUEST, so the kernel does nothing else with it. It has the type of the message before
it, because SELinux judges each message by its type, and does not know NLMSG_NOOP.

This relies on the behaviour of the kernel: it handles all messages of one send in order, before the call returns. If
one fails, the next ones are handled anyway. Errors are reported even without a requested acknowledgement. So each
answer before the last sequence number is an error, and its sequence number identifies the message. The last message is
an empty one because the kernel does not answer a message that ends with EINTR: it does so when an IPVS synchronisation
daemon is stopped before its thread has run.

The kernel drops answers for which the receive buffer has no room, and all that follow them. So the size of the buffer
limits a batch. If answers are lost anyway, the messages without an answer are sent again.
"""

from __future__ import annotations

import errno
import fcntl
import select
import socket
from collections.abc import Callable, Iterator, Sequence
from itertools import islice
from struct import Struct
from typing import Final, TypeAlias

from pyvrrp.data_classes import mutable
from pyvrrp.errors import KernelError, KernelFault
from pyvrrp.kernel.errors import kernel_error, translated
from pyvrrp.kernel.sockets import bpf
from pyvrrp.kernel.sockets.socket_buffers import set_receive_buffer
from pyvrrp.kernel.timer import monotonic
from pyvrrp.time_units import MILLISECOND

NETLINK_ROUTE: Final = 0
NETLINK_GENERIC: Final = 16

NLM_F_REQUEST: Final = 0x1
NLM_F_ACK: Final = 0x4
NLM_F_DUMP_INTR: Final = 0x10
NLM_F_DUMP: Final = 0x300
NLM_F_REPLACE: Final = 0x100
NLM_F_EXCL: Final = 0x200
NLM_F_CREATE: Final = 0x400
NLM_F_APPEND: Final = 0x800
_NLM_F_ACK_TLVS: Final = 0x200
_NLM_F_CAPPED: Final = 0x100

NLMSG_NOOP: Final = 1
_NLMSG_ERROR: Final = 2
_NLMSG_DONE: Final = 3

_SOL_NETLINK: Final = 270
_NETLINK_CAP_ACK: Final = 10
_NETLINK_EXT_ACK: Final = 11
_NETLINK_GET_STRICT_CHK: Final = 12
_NLMSGERR_ATTR_MSG: Final = 1
_SIOCGIFINDEX: Final = 0x8933
_IFREQ: Final = Struct("=16si20x")
"""struct ifreq: device name and index."""
_MAX_DEVICE_NAME: Final = 15

HEADER: Final = Struct("=IHHII")
"""Length with header, type, flags, sequence number, port."""
_ATTRIBUTE: Final = Struct("=HH")
_INT: Final = Struct("=i")
_NESTED_MASK: Final = 0x3FFF

_BATCH_MESSAGES: Final = 100
"""Maximum number of messages in a batch. More save no time."""
_ANSWER_BYTES: Final = 2048
"""The room that a short answer needs in the receive buffer, at most."""
_LOST: Final = "the kernel's answer was lost"
_BATCH_BYTES: Final = 65_536
"""Maximum size of a batch. One send must fit into the default send buffer of 212,992 bytes."""
_BUFFER_BYTES: Final = 65_536
_MONITOR_BUFFER: Final = 1 << 20
_DUMP_ATTEMPTS: Final = 5
_DUMP_BYTES: Final = 256 << 20
"""Maximum size of the answer to one request. A million routes need about 70 MB."""
_MAX_READ_TIME: Final = 3 * MILLISECOND
"""Maximum time for reading messages in one call."""
_MIN_READ_MESSAGES: Final = 200
"""So many are read in any case. On a busy machine, that time can pass while the process waits for the CPU."""

Message: TypeAlias = tuple[int, int, bytes]
"""Type, flags (without NLM_F_REQUEST and NLM_F_ACK) and body, whose length is a multiple of four bytes."""


def attribute(kind: int, data: bytes) -> bytes:
    """Encode an attribute, padded to four bytes."""
    length = 4 + len(data)
    return _ATTRIBUTE.pack(length, kind) + data + bytes(-length & 3)


def attributes(buffer: bytes, offset: int = 0) -> dict[int, bytes]:
    """Decode the attributes in `buffer` from `offset` on, by number (without the bits for nesting and byte order)."""
    found: dict[int, bytes] = {}
    end = len(buffer)
    while offset + 4 <= end:
        length, kind = _ATTRIBUTE.unpack_from(buffer, offset)
        if length < 4 or offset + length > end:
            break
        found[kind & _NESTED_MASK] = buffer[offset + 4 : offset + length]
        offset += (length + 3) & ~3
    return found


def _messages(buffer: memoryview) -> Iterator[tuple[int, int, int, memoryview]]:
    """Yield type, flags, sequence number and body of each message in a datagram."""
    offset, end = 0, len(buffer)
    while offset + 16 <= end:
        length, kind, flags, sequence, _ = HEADER.unpack_from(buffer, offset)
        if length < 16 or offset + length > end:
            break
        yield kind, flags, sequence, buffer[offset + 16 : offset + length]
        offset += (length + 3) & ~3


def _explanation(flags: int, body: bytes) -> str:
    """The text in an error message of the kernel (extended acknowledgement); empty if there is none."""
    if not flags & _NLM_F_ACK_TLVS:
        return ""
    # The answer repeats the header of the request, and also its body if the flag "capped" is not set.
    echoed = 16 if flags & _NLM_F_CAPPED else HEADER.unpack_from(body, 4)[0]
    text = attributes(body, 4 + ((echoed + 3) & ~3)).get(_NLMSGERR_ATTR_MSG, b"")
    return text.rstrip(b"\0").decode(errors="replace")


@mutable
class ReceiveBuffers:
    """Sizes of receive buffers in bytes, 0 for the default. With `forced`, net.core.rmem_max is no limit."""

    command: int = 0
    command_forced: bool = False
    monitor: int = 0
    monitor_forced: bool = False


receive_buffers: Final = ReceiveBuffers()
"""Sizes for all sockets that this process opens later."""


class _Socket:
    """Base class of both types of netlink sockets. Raises KernelError if the kernel does not support the protocol."""

    def __init__(self, protocol: int, groups: int) -> None:
        with translated("open a netlink socket"):
            self._socket = socket.socket(socket.AF_NETLINK, socket.SOCK_RAW | socket.SOCK_CLOEXEC, protocol)
            self._socket.setblocking(False)
            self._socket.bind((0, groups))
        self._buffer = bytearray(_BUFFER_BYTES)
        self._view = memoryview(self._buffer)

    def fileno(self) -> int:
        return self._socket.fileno()

    def close(self) -> None:
        self._socket.close()

    def _receive(self) -> memoryview:
        """Receive one datagram. It is valid until the next call."""
        length = self._socket.recv_into(self._buffer, 0, socket.MSG_TRUNC)
        if length > _BUFFER_BYTES:
            raise OSError(errno.EMSGSIZE, "netlink message too long")
        return self._view[:length]


class Netlink(_Socket):
    """Sends requests and receives their answers. It must not be shared between threads."""

    def __init__(self, protocol: int, answer_bytes: int = _DUMP_BYTES) -> None:
        """`answer_bytes`: the maximum size of the answer to one request."""
        super().__init__(protocol, 0)
        self._answer_bytes = answer_bytes
        if receive_buffers.command:
            set_receive_buffer(self._socket, receive_buffers.command, force=receive_buffers.command_forced)
        room = self._socket.getsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF) // _ANSWER_BYTES
        self._batch = max(1, min(_BATCH_MESSAGES, room - 1))
        """Maximum number of messages in a batch. The acknowledgement needs room too."""
        self._sequence = 0
        self._indexes: dict[str, int] = {}
        """The last known index of each device."""
        for option in (_NETLINK_CAP_ACK, _NETLINK_EXT_ACK, _NETLINK_GET_STRICT_CHK):
            try:
                self._socket.setsockopt(_SOL_NETLINK, option, 1)
            except OSError:
                # Kernels before 4.20 refuse this. Their answers are longer, errors have no text, and dumps are not
                # filtered.
                continue

    @property
    def port(self) -> int:
        """The port number that identifies this socket in netlink messages."""
        port: int = self._socket.getsockname()[0]
        return port

    def device_index(self, name: str) -> int:
        """The index of a network device; 0 if it does not exist.

        Unlike `socket.if_nametoindex` this opens no socket, because a takeover must work without free file descriptors.
        """
        packed = name.encode("utf-8", "surrogateescape")
        if len(packed) > _MAX_DEVICE_NAME:
            return 0
        try:
            answer = fcntl.ioctl(self._socket, _SIOCGIFINDEX, _IFREQ.pack(packed, 0))
        except OSError:
            return 0
        index = self._indexes[name] = int(_IFREQ.unpack(answer)[1])
        return index

    def former_index(self, name: str) -> int:
        """Like `device_index`, but it still finds a device that was renamed. To remove what was added to it."""
        return self.device_index(name) or self._indexes.get(name, 0)

    def transact(
        self, messages: Sequence[Message], operation: str | Callable[[int], str]
    ) -> list[tuple[int, KernelError]]:
        """Send all messages, in order. Returns the index of each one that was refused, and why.

        `operation` describes the action for errors: one text for all, or a function of the index. Raises KernelError
        only if the socket itself fails.
        """
        refused: list[tuple[int, KernelError]] = []
        start = 0
        while start < len(messages):
            end, size = start, 0
            while end < len(messages) and end - start < self._batch:
                size += 16 + len(messages[end][2])
                if size > _BATCH_BYTES and end > start:
                    break
                end += 1
            errors, answered = self._exchange(messages[start:end])
            if answered == 0 and end == start + 1:
                errors = [(0, errno.ENOBUFS, _LOST)]
            elif answered < end - start:
                self._batch = max(1, (end - start) // 2)
                end = start + answered
            for index, number, detail in errors:
                what = operation if isinstance(operation, str) else operation(start + index)
                refused.append((start + index, kernel_error(number, what, detail)))
            start = end
        return refused

    def commit(self, messages: Sequence[Message], operation: str) -> list[KernelError]:
        """Send a transaction of nftables, with its begin and end. Returns the errors."""
        refused, answered = self._exchange(messages, is_transaction=True)
        if answered < len(messages) and not refused:
            return [kernel_error(errno.ENOBUFS, operation, _LOST)]
        return [kernel_error(number, operation, detail) for _, number, detail in refused]

    def _exchange(
        self, messages: Sequence[Message], *, is_transaction: bool = False
    ) -> tuple[list[tuple[int, int, str]], int]:
        """Send one batch. Returns index, errno and text for each refused message, and for how many messages the result
        is known: all, unless answers were lost."""
        first = self._sequence + 1
        self._sequence = last = first + len(messages)
        parts: list[bytes] = []
        for sequence, (kind, flags, body) in enumerate(messages, first):
            parts.append(HEADER.pack(16 + len(body), kind, flags | NLM_F_REQUEST, sequence & 0xFFFFFFFF, 0))
            parts.append(body)
        last_kind = messages[-1][0]
        parts.append(HEADER.pack(16, last_kind, NLM_F_ACK, last & 0xFFFFFFFF, 0))
        refused: list[tuple[int, int, str]] = []
        answered = 0
        with translated("send netlink messages"):
            self._discard_answers()
            if is_transaction:  # the kernel ignores what follows its end
                self._socket.send(b"".join(parts[:-1]))
                del parts[:-1]
            self._socket.send(b"".join(parts))
            for buffer in self._answers():
                for answer, answer_flags, sequence, data in _messages(buffer):
                    index = (sequence - first) & 0xFFFFFFFF
                    if index > len(messages):
                        continue
                    if index == len(messages):
                        return refused, index
                    answered = index + 1
                    if answer == _NLMSG_ERROR and (number := -_INT.unpack_from(data)[0]):
                        refused.append((index, number, _explanation(answer_flags, bytes(data))))
        return refused, answered

    def _discard_answers(self) -> None:
        """Make room: an error may have left answers to an earlier request. The rest of a list may have no end."""
        for _ in islice(self._answers(), _BATCH_MESSAGES + 1):
            pass

    def _answers(self) -> Iterator[memoryview]:
        """Yield the datagrams of the kernel. There is no need to wait for one: if it is not there, it was lost."""
        while True:
            try:
                yield self._receive()
            except BlockingIOError:
                return
            except OSError as error:
                if error.errno != errno.ENOBUFS:  # the answers before the loss are still there
                    raise

    def dump(self, kind: int, flags: int, body: bytes, operation: str = "netlink dump") -> list[bytes]:
        """Read the bodies of all objects. It starts again if they change meanwhile. Raises KernelError if refused."""
        for _ in range(_DUMP_ATTEMPTS):
            bodies, interrupted = self._ask(kind, flags | NLM_F_DUMP, body, operation)
            if not interrupted:
                break
        return bodies

    def dump_in_parts(self, kind: int, body: bytes, operation: str) -> Iterator[list[bytes]]:
        """Yield the bodies in each datagram of a dump. The socket must have no other use until the last one."""
        return (bodies for bodies, _ in self._ask_in_parts(kind, NLM_F_DUMP, body, operation))

    def get(self, kind: int, flags: int, body: bytes, operation: str = "netlink request") -> list[bytes]:
        """Read the bodies of the answers to a request that is no dump. Raises KernelError if refused."""
        return self._ask(kind, flags | NLM_F_ACK, body, operation)[0]

    def get_each(
        self, kind: int, bodies: Sequence[bytes], operation: str, *, may_fail: bool = False
    ) -> list[bytes | None]:
        """Read one object for each request; many are sent at once. None for those that do not exist.

        With `may_fail`, the result is also None for requests that the kernel refuses for another reason.
        """
        found: list[bytes | None] = []
        while len(found) < len(bodies):
            found += self._get_some(kind, bodies[len(found) : len(found) + self._batch], operation, may_fail=may_fail)
        return found

    def _get_some(self, kind: int, bodies: Sequence[bytes], operation: str, *, may_fail: bool) -> list[bytes | None]:
        """The answers to the first requests: as many as the receive buffer holds, and at least one."""
        first = self._sequence + 1
        self._sequence += len(bodies)
        found: list[bytes | None] = []
        requests = (
            HEADER.pack(16 + len(body), kind, NLM_F_REQUEST, sequence & 0xFFFFFFFF, 0) + body
            for sequence, body in enumerate(bodies, first)
        )
        with translated(operation):
            self._discard_answers()
            self._socket.send(b"".join(requests))
            for buffer in self._answers():
                for answer, flags, sequence, data in _messages(buffer):
                    if sequence != (first + len(found)) & 0xFFFFFFFF:
                        continue
                    if answer == _NLMSG_ERROR and not may_fail:
                        error = kernel_error(-_INT.unpack_from(data)[0], operation, _explanation(flags, bytes(data)))
                        if error.fault is not KernelFault.ABSENT:
                            raise error.copy()
                    found.append(None if answer == _NLMSG_ERROR else bytes(data))
        if not found:
            raise kernel_error(errno.ENOBUFS, operation, _LOST)
        return found

    def _ask(self, kind: int, flags: int, body: bytes, operation: str) -> tuple[list[bytes], bool]:
        parts = list(self._ask_in_parts(kind, flags, body, operation))
        return [found for bodies, _ in parts for found in bodies], parts[-1][1]

    def _ask_in_parts(self, kind: int, flags: int, body: bytes, operation: str) -> Iterator[tuple[list[bytes], bool]]:
        """Yield the bodies in each datagram, and whether the objects have changed since the request."""
        self._sequence += 1
        expected = self._sequence & 0xFFFFFFFF
        interrupted = has_answer = False
        size = 0
        with translated(operation):
            self._discard_answers()
            self._socket.send(HEADER.pack(16 + len(body), kind, flags | NLM_F_REQUEST, expected, 0) + body)
            for buffer in self._answers():
                size += len(buffer)
                if size > self._answer_bytes:
                    detail = f"the kernel's answer is larger than {self._answer_bytes / 2**20:g} MiB"
                    raise kernel_error(errno.EMSGSIZE, operation, detail)
                bodies: list[bytes] = []
                for answer, answer_flags, sequence, data in _messages(buffer):
                    if sequence != expected:
                        continue
                    interrupted = interrupted or bool(answer_flags & NLM_F_DUMP_INTR)
                    if answer in (_NLMSG_ERROR, _NLMSG_DONE):
                        number = -_INT.unpack_from(data)[0] if len(data) >= 4 else 0
                        if number > 0:
                            detail = _explanation(answer_flags, bytes(data)) if answer == _NLMSG_ERROR else ""
                            raise kernel_error(number, operation, detail)
                        yield bodies, interrupted
                        return
                    if answer != NLMSG_NOOP:
                        bodies.append(bytes(data))
                has_answer = has_answer or bool(bodies)
                yield bodies, interrupted
        # An answer can fill the buffer, so that only the acknowledgement is missing.
        if not (has_answer and flags & NLM_F_ACK):
            raise kernel_error(errno.ENOBUFS, operation, _LOST)


class Monitor(_Socket):
    """Receives the messages that the kernel sends to multicast groups. `groups` is a bit mask (RTMGRP_*)."""

    def __init__(self, protocol: int, groups: int, without: tuple[int | None, int] | None = None) -> None:
        """`without`: type (None: any) and netlink port of messages that the kernel drops before they reach this
        process."""
        super().__init__(protocol, groups)
        self._lost = False
        """Messages were lost, which `read` has not reported yet."""
        if without is not None:
            self.filter(bpf.netlink_filter(*without))
        # The keywords are for devices, addresses and routes. A lost message of nftables makes a worker write its rules
        # again, and two workers with small buffers would make each other do that without end.
        if receive_buffers.monitor and protocol == NETLINK_ROUTE:
            set_receive_buffer(self._socket, receive_buffers.monitor, force=receive_buffers.monitor_forced)
        else:
            set_receive_buffer(self._socket, _MONITOR_BUFFER, force=True)

    def filter(self, program: Sequence[bpf.Instruction]) -> None:
        """Set the filter for messages from now on."""
        bpf.attach(self._socket, program)

    def read(self) -> tuple[list[tuple[int, bytes]], bool]:
        """Read type and body of waiting messages, and whether the present state must be read because some were lost.

        Some may be left for the next call. Otherwise reading might never end while other programs change things. A loss
        is reported when none is left, because older messages must not be applied to a newer state.
        """
        messages, lost = self.read_with_flags()
        return [(kind, body) for kind, _, body in messages], lost

    def read_with_flags(self) -> tuple[list[Message], bool]:
        """Like `read`."""
        found: list[Message] = []
        until = monotonic() + _MAX_READ_TIME
        while len(found) < _MIN_READ_MESSAGES or monotonic() < until:
            try:
                buffer = self._receive()
            except BlockingIOError:
                break
            except OSError as error:
                if error.errno not in (errno.ENOBUFS, errno.EMSGSIZE):
                    raise kernel_error(error.errno or 0, "read from the netlink monitor") from error
                self._lost = True
                continue
            found.extend((kind, flags, bytes(body)) for kind, flags, _, body in _messages(buffer))
        if self._lost and self._is_empty():
            self._lost = False
            return found, True
        return found, False

    @property
    def has_unread(self) -> bool:
        """Whether `read` has something to report."""
        poll = select.poll()
        poll.register(self._socket, select.POLLIN)
        return self._lost or bool(poll.poll(0))

    def _is_empty(self) -> bool:
        try:
            self._socket.recv(1, socket.MSG_PEEK)
        except BlockingIOError:
            return True
        except OSError:  # more messages were lost
            return False
        return False
