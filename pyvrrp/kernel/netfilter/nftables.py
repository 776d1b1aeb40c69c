"""Changes nftables with libnftables, the library of the `nft` program. It accepts the same commands.

The library needs at most 2 ms. Starting the `nft` program would take too long between an advertisement and adding the
addresses. Using netlink directly would require a compiler for rules, which this library already has.
"""

from __future__ import annotations

import ctypes
import errno
import os
import re
import signal
from collections.abc import Container
from contextlib import closing, suppress
from typing import Final, NamedTuple

from pyvrrp.errors import KernelError
from pyvrrp.kernel.errors import kernel_error
from pyvrrp.kernel.netlink import Monitor, Netlink, attributes

_LIBRARY: Final = "libnftables.so.1"
_NETLINK_NETFILTER: Final = 12
_GROUP_NFTABLES: Final = 1 << 6
_SUBSYSTEM: Final = 10
_GET_TABLE: Final = 1
_TABLE_NAME, _TABLE_FLAGS = 1, 2
_DORMANT: Final = 1
_FAMILIES: Final = {1: "inet", 2: "ip", 3: "arp", 5: "netdev", 7: "bridge", 10: "ip6"}
_DELETIONS: Final = frozenset({2, 5, 8, 11, 14})
"""NFT_MSG_DELTABLE, DELCHAIN, DELRULE, DELSET, DELSETELEM. The first attribute of each is the name of the table."""
_NFGENMSG: Final = 4
_SIGNALS: Final = signal.valid_signals()
_RESERVED_NAME: Final = re.compile(r"^(\s*chain (?:in|out)) \{", re.MULTILINE)
"""keepalived's names of chains. For nftables 0.9.8 and older they are keywords, so the chains are `input` and `output`
there."""


class LinuxFirewall:
    """Changes the packet filter with nftables commands, in the network namespace in which it is created.

    Raises KernelError(UNSUPPORTED) without the library.
    """

    def __init__(self) -> None:
        try:
            library = ctypes.CDLL(_LIBRARY)
        except OSError as error:
            raise kernel_error(errno.EOPNOTSUPP, f"load {_LIBRARY}", "install nftables") from error
        Netlink(_NETLINK_NETFILTER).close()  # if the library cannot open this socket, it ends the process
        library.nft_ctx_new.restype = ctypes.c_void_p
        library.nft_ctx_get_error_buffer.restype = ctypes.c_char_p
        self._library = library
        before = _sockets()
        self._context = ctypes.c_void_p(library.nft_ctx_new(ctypes.c_uint32(0)))
        self._library_sockets = _sockets() - before
        self._port: int | None = None
        """The netlink port of the library's socket; None if it is unknown."""
        library.nft_ctx_buffer_error(self._context)
        library.nft_ctx_buffer_output(self._context)
        self._monitor: Monitor | None = None

    def close(self) -> None:
        self._library.nft_ctx_free(self._context)
        if self._monitor is not None:
            self._monitor.close()

    def apply(self, text: str) -> None:
        """Perform these commands in one transaction."""
        try:
            self._run(text)
        except KernelError:
            renamed, count = _RESERVED_NAME.subn(r"\1put {", text)
            if not count:
                raise
            self._run(renamed)

    def dry_run(self, text: str) -> None:
        """Let the library and the kernel check these commands. Nothing changes.

        Raises KernelError if they refuse one.
        """
        self._library.nft_ctx_set_dry_run(self._context, ctypes.c_bool(True))
        try:
            self.apply(text)
        finally:
            self._library.nft_ctx_set_dry_run(self._context, ctypes.c_bool(False))

    def _run(self, text: str) -> None:
        # If a signal interrupts its select(2), the library reports an error although the kernel has made the change.
        before = signal.pthread_sigmask(signal.SIG_BLOCK, _SIGNALS)
        try:
            status = self._library.nft_run_cmd_from_buffer(self._context, ctypes.c_char_p(text.encode()))
        finally:
            signal.pthread_sigmask(signal.SIG_SETMASK, before)
        messages = self._library.nft_ctx_get_error_buffer(self._context) or b""
        if self._monitor is not None and self._port is None:
            self._monitor.read()  # discard messages about our own changes
        if status:
            first = messages.decode(errors="replace").strip().splitlines()
            raise kernel_error(_number(first), "change the nftables rules", first[0] if first else "")

    def watch(self) -> int:
        """A file descriptor that becomes readable when another program changes rules."""
        with suppress(KernelError):
            self.apply("list tables")  # the socket has no port before it is used
        self._port = _port(self._library_sockets)
        own = None if self._port is None else (None, self._port)
        self._monitor = Monitor(_NETLINK_NETFILTER, _GROUP_NFTABLES, without=own)
        return self._monitor.fileno()

    def read(self, table: str) -> bool:
        """Whether something was deleted from the table since the last call."""
        if self._monitor is None:
            return False
        messages, lost = self._monitor.read()
        return lost or any(_deletes(kind, body, table) for kind, body in messages)


class Table(NamedTuple):
    family: str
    name: str
    is_dormant: bool
    """Its chains see no packets."""


def read_tables() -> list[Table]:
    """The tables of all families. It needs no library. Raises KernelError."""
    with closing(Netlink(_NETLINK_NETFILTER)) as netlink:
        bodies = netlink.dump(_SUBSYSTEM << 8 | _GET_TABLE, 0, bytes(_NFGENMSG), "list the tables of nftables")
    tables = []
    for body in bodies:
        parts = attributes(body, _NFGENMSG)
        name = parts[_TABLE_NAME].rstrip(b"\0").decode(errors="replace")
        flags = int.from_bytes(parts.get(_TABLE_FLAGS, b""), "big")
        tables.append(Table(_FAMILIES.get(body[0], str(body[0])), name, is_dormant=bool(flags & _DORMANT)))
    return tables


def has_tables() -> bool:
    """Whether nftables has a table of any family. Raises KernelError."""
    return bool(read_tables())


def _sockets() -> frozenset[str]:
    """The inode numbers of this process's sockets. Empty if /proc cannot be read."""
    try:
        links = [os.readlink(entry) for entry in os.scandir("/proc/self/fd")]
    except OSError:
        return frozenset()
    return frozenset(link[8:-1] for link in links if link.startswith("socket:["))


def _port(inodes: Container[str]) -> int | None:
    """The port of the netlink socket that is one of these."""
    try:
        with open("/proc/self/net/netlink") as table:
            return next((int(row[2]) for row in map(str.split, table) if row[-1] in inodes), None)
    except OSError:
        return None


def _deletes(kind: int, body: bytes, table: str) -> bool:
    if kind >> 8 != _SUBSYSTEM or kind & 0xFF not in _DELETIONS:
        return False
    return attributes(body, _NFGENMSG).get(1, b"").rstrip(b"\0").decode(errors="replace") == table


def _number(messages: list[str]) -> int:
    """Read the errno from an error message of the library."""
    text = messages[0] if messages else ""
    known = (errno.EPERM, errno.EOPNOTSUPP, errno.ENOENT)
    return next((number for number in known if os.strerror(number) in text), errno.EINVAL)
