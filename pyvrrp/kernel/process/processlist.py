"""Lists running processes, and receives the kernel's process events (proc connector, linux/cn_proc.h).

The connector exists only in the first network namespace, so its socket is opened there. Without it, /proc must be read
repeatedly.
"""

from __future__ import annotations

import errno
import os
import select
import socket
import struct
import time
from enum import Enum
from pathlib import Path
from typing import Final

from pyvrrp.data_classes import frozen
from pyvrrp.errors import KernelError
from pyvrrp.kernel.errors import kernel_error, translated
from pyvrrp.kernel.netns import namespace_path, visit
from pyvrrp.kernel.sockets.bpf import DROP, JUMP_EQUAL, KEEP, Instruction, attach
from pyvrrp.kernel.sockets.socket_buffers import set_receive_buffer

_NETLINK_CONNECTOR: Final = 11
_CN_IDX_PROC: Final = 1
_LISTEN: Final = 1
_NLMSG_DONE: Final = 3
_HEADER: Final = struct.Struct("=IHHIIIIIIHH")
"""struct nlmsghdr and struct cn_msg."""
_ACKNOWLEDGED: Final = 8
"""Index of the field `ack` of struct cn_msg. A confirmation has that of the request plus one."""
_EVENT: Final = struct.Struct("=IIQIIII")
"""struct proc_event up to its fourth number. Only the event for a new process has all four."""
_CONFIRMED: Final = 0
"""PROC_EVENT_NONE."""
_CONFIRM_TIMEOUT_SECONDS: Final = 0.05
"""Seconds to wait for the confirmation."""
_MAX_COMMAND_LINE_BYTES: Final = 65536
"""Maximum length in bytes of a command line."""
_LOAD_WORD: Final = 0x20  # A = 32 bits of the packet at k
_COPY: Final = 0x07  # X = A
_JUMP_EQUAL_INDEX: Final = 0x1D  # A == X


class ProcessChange(Enum):
    """The process events that are used (PROC_EVENT_*)."""

    FORK = 0x1
    EXEC = 0x2
    RENAME = 0x200
    EXIT = 0x80000000


def _filter() -> list[Instruction]:
    """Create a filter that keeps the confirmation and the four events, without those of threads."""

    def same(left: int, right: int) -> list[Instruction]:
        first, second = ((_LOAD_WORD, 0, 0, _HEADER.size + 16 + 4 * number) for number in (left, right))
        return [first, (_COPY, 0, 0, 0), second, (_JUMP_EQUAL_INDEX, 0, 1, 0), KEEP, DROP]

    of_itself, of_child = same(0, 1), same(2, 3)
    others = [_CONFIRMED, *(change.value for change in ProcessChange if change is not ProcessChange.FORK)]
    behind = len(of_child) + 1
    return [
        (_LOAD_WORD, 0, 0, _HEADER.size),
        *((JUMP_EQUAL, len(others) - at + behind, 0, socket.htonl(what)) for at, what in enumerate(others)),
        (JUMP_EQUAL, 1, 0, socket.htonl(ProcessChange.FORK.value)),
        DROP,
        *of_child,
        *of_itself,
    ]


_CHANGES: Final = {change.value: change for change in ProcessChange}


@frozen
class ProcessEvent:
    """A process started, runs another program, got another name, or ended. Threads are not reported."""

    change: ProcessChange
    pid: int
    parent: int = 0
    """Process ID of the parent, for FORK."""


class ProcessEvents:
    """Receives process events. `fileno()` becomes readable when there are events to `read`."""

    def __init__(self, buffer: int = 0, *, force: bool = False) -> None:
        """`buffer` is the size of the receive buffer in bytes (process_monitor_rcv_bufs). Raises KernelError without
        permission."""
        try:
            with visit(namespace_path("")):
                self._socket = _open()
        except KernelError:  # then this is the first namespace, or it cannot be entered
            self._socket = _open()
        try:
            if buffer:
                set_receive_buffer(self._socket, buffer, force=force)
            attach(self._socket, _filter())
            self._socket.bind((0, _CN_IDX_PROC))
            number = int.from_bytes(os.urandom(3), "big")
            self._socket.send(_listen(number))
            if not self._is_confirmed(number):
                raise OSError(errno.EOPNOTSUPP, "")
        except OSError as error:
            self._socket.close()
            raise kernel_error(error.errno or 0, "listen to process events") from error
        except KernelError:
            self._socket.close()
            raise

    def _is_confirmed(self, number: int) -> bool:
        """Whether the kernel confirms the request with this number.

        In a container the request succeeds without a confirmation. Then there are no events, or those for other
        programs, whose process ids are not valid here.
        """
        end = time.monotonic() + _CONFIRM_TIMEOUT_SECONDS
        waiting = select.poll()
        waiting.register(self._socket, select.POLLIN)
        while waiting.poll(max(0.0, 1000 * (end - time.monotonic()))):
            try:
                data = self._socket.recv(4096)
            except OSError:  # ENOBUFS: events have filled the buffer
                data = b""
            if len(data) >= _HEADER.size and _HEADER.unpack_from(data)[_ACKNOWLEDGED] == number + 1:
                return True
            if time.monotonic() > end:
                break
        return False

    def fileno(self) -> int:
        return self._socket.fileno()

    def read(self) -> list[ProcessEvent] | None:
        """The events since the last call; None if events were lost, so that all processes must be read again."""
        events: list[ProcessEvent] = []
        lost = False
        while True:
            try:
                data = self._socket.recv(4096)
            except BlockingIOError:
                return None if lost else events
            except OSError:  # ENOBUFS: the buffer was full
                lost = True
                continue
            if len(data) < _HEADER.size + _EVENT.size:
                continue
            what, _, _, first, second, third, fourth = _EVENT.unpack_from(data, _HEADER.size)
            change = _CHANGES.get(what)
            if change is ProcessChange.FORK:
                if third == fourth:
                    events.append(ProcessEvent(change, third, second))
            elif change is not None and first == second:
                events.append(ProcessEvent(change, second))

    def close(self) -> None:
        self._socket.close()


def _open() -> socket.socket:
    with translated("listen to process events"):
        return socket.socket(socket.AF_NETLINK, socket.SOCK_DGRAM | socket.SOCK_NONBLOCK, _NETLINK_CONNECTOR)


def _listen(number: int) -> bytes:
    length = _HEADER.size + 4
    header = _HEADER.pack(length, _NLMSG_DONE, 0, 0, os.getpid(), _CN_IDX_PROC, 1, 0, number, 4, 0)
    return header + struct.pack("=I", _LISTEN)


def process_ids() -> list[int]:
    return [int(name) for name in os.listdir("/proc") if name.isascii() and name.isdigit()]


def process_name(pid: int) -> bytes | None:
    """The name of a process, at most 15 bytes; None if it has ended."""
    content = _read(pid, "comm")
    return None if content is None else content.rstrip(b"\n")


def process_command(pid: int) -> bytes | None:
    """The command line of a process, with a NUL byte after each word. Empty for kernel threads; None if ended."""
    return _read(pid, "cmdline")


def read_stat(pid: int) -> tuple[str, list[str]]:
    """Return the name in /proc/PID/stat, and the fields after it. Raises OSError if the process has exited."""
    text = Path(f"/proc/{pid}/stat").read_text(errors="surrogateescape")
    name, _, rest = text.partition("(")[2].rpartition(")")
    return name, rest.split()


def is_zombie(pid: int) -> bool:
    """Whether a process has ended, and stays in /proc until its parent reaps it."""
    return (_read(pid, "stat") or b"").rpartition(b") ")[2].startswith(b"Z")


def _read(pid: int, name: str) -> bytes | None:
    try:
        descriptor = os.open(f"/proc/{pid}/{name}", os.O_RDONLY | os.O_CLOEXEC)
    except OSError:
        return None
    try:
        return os.read(descriptor, _MAX_COMMAND_LINE_BYTES)
    except OSError:
        return None
    finally:
        os.close(descriptor)
