"""Reads the running programs, and their listening sockets (sock_diag(7))."""

from __future__ import annotations

import os
from collections.abc import Iterable, Iterator, Mapping
from contextlib import closing, suppress
from dataclasses import replace
from ipaddress import IPv4Address, IPv6Address
from pathlib import Path
from socket import AF_INET, AF_INET6, IPPROTO_TCP, IPPROTO_UDP, if_indextoname
from struct import Struct
from typing import Final, NamedTuple

from pyvrrp.data_classes import frozen
from pyvrrp.errors import KernelError
from pyvrrp.kernel.netlink import Netlink, attributes
from pyvrrp.kernel.process.processlist import process_command, process_ids, read_stat
from pyvrrp.net import Address

NETLINK_SOCK_DIAG: Final = 4
SOCK_DIAG_BY_FAMILY: Final = 20
_KINDS: Final = (("tcp", IPPROTO_TCP, 10), ("udp", IPPROTO_UDP, 7))
"""Each protocol with the state of its listening sockets: TCP_LISTEN and TCP_CLOSE."""
_REQUEST: Final = Struct("=BB2xI48x")
"""struct inet_diag_req_v2: family, protocol and states."""
_ANSWER: Final = Struct("=B3x2s2x16s16xI12xII4xI")
"""struct inet_diag_msg: family, port, address, device, waiting connections, their limit, and inode."""
_V6ONLY: Final = 11
"""INET_DIAG_SKV6ONLY."""
_SOCKOPT: Final = 22
"""INET_DIAG_SOCKOPT, from Linux 5.10 on."""
_FREE_BIND: Final = 0b100100
"""Its bits for IP_FREEBIND and IP_TRANSPARENT."""


@frozen(kw_only=True)
class Process:
    """A running program."""

    name: str
    pid: int
    unit: str = ""
    """Its systemd unit; empty if none."""
    command: str = ""
    """Its command line, with NUL after each word."""
    is_stopped: bool = False


@frozen(kw_only=True)
class Listener:
    """A socket that accepts connections, or UDP packets."""

    protocol: str
    """`tcp` or `udp`."""
    address: Address
    port: int
    ipv6_only: bool = False
    """Otherwise a socket for all IPv6 addresses accepts IPv4, too."""
    free_bind: bool = False
    """It can bind an address that the machine does not have."""
    device: str = ""
    """The only device on which it receives; empty: all."""
    is_stuck: bool = False
    """Its accept queue is full, or a signal has stopped all its processes."""
    owners: tuple[Process, ...] = ()

    def accepts(self, address: Address) -> bool:
        """Whether it gets the packets to this address."""
        if not self.address.is_unspecified:
            return address == self.address
        return address.version == self.address.version or (address.version == 4 and not self.ipv6_only)

    def __str__(self) -> str:
        return f"[{self.address}]:{self.port}" if self.address.version == 6 else f"{self.address}:{self.port}"


class Sockets(NamedTuple):
    """The listening sockets of a network namespace."""

    by_inode: Mapping[int, Listener]
    """Without their owners."""
    unread: tuple[str, ...]
    """The protocols whose sockets the kernel does not list, because it lacks the module tcp_diag or udp_diag."""


def read_sockets() -> Sockets:
    """Return the listening sockets of the current network namespace. This reads no file. Raises OSError."""
    found: dict[int, Listener] = {}
    unread = []
    try:
        netlink = Netlink(NETLINK_SOCK_DIAG)
    except KernelError as error:
        raise OSError(error.errno, os.strerror(error.errno)) from error
    with closing(netlink):
        for name, protocol, state in _KINDS:
            for family in (AF_INET, AF_INET6):
                try:
                    bodies = netlink.dump(SOCK_DIAG_BY_FAMILY, 0, _REQUEST.pack(family, protocol, 1 << state))
                except KernelError:
                    if family == AF_INET:  # a kernel may lack IPv6
                        unread.append(name)
                else:
                    found.update(_decode(name, body) for body in bodies)
    return Sockets(found, tuple(unread))


def _decode(protocol: str, body: bytes) -> tuple[int, Listener]:
    family, port, packed, index, waiting, backlog, inode = _ANSWER.unpack_from(body)
    address = IPv4Address(packed[:4]) if family == AF_INET else IPv6Address(packed)
    options, device = attributes(body, _ANSWER.size), ""
    if index:
        with suppress(OSError):  # it was deleted
            device = if_indextoname(index)
    return inode, Listener(
        protocol=protocol,
        address=(address.ipv4_mapped if isinstance(address, IPv6Address) else None) or address,
        port=int.from_bytes(port, "big"),
        ipv6_only=any(options.get(_V6ONLY, b"")),
        free_bind=bool(options.get(_SOCKOPT, b"\0")[0] & _FREE_BIND),
        device=device,
        is_stuck=protocol == "tcp" and waiting > backlog,
    )


def read_listeners(programs: Iterable[Process]) -> Iterator[Listener]:
    """Return the sockets of the current network namespace. Only root sees the owners of all of them. Raises OSError."""
    return with_owners(read_sockets(), programs)


def with_owners(sockets: Sockets, programs: Iterable[Process]) -> Iterator[Listener]:
    """The sockets, each with those of the programs that have it open."""
    owners: dict[str, dict[int, Process]] = {f"socket:[{inode}]": {} for inode in sockets.by_inode}
    for program in programs:
        for link in _open_files(program.pid):
            if link in owners:
                owners[link][program.pid] = program
    for listener, found in zip(sockets.by_inode.values(), owners.values(), strict=True):
        is_stopped = {owner.is_stopped for owner in found.values()} == {True}
        yield replace(listener, owners=tuple(found.values()), is_stuck=listener.is_stuck or is_stopped)


def _open_files(pid: int) -> Iterator[str]:
    with suppress(OSError):  # it has exited, or belongs to another user
        for number in os.listdir(f"/proc/{pid}/fd"):
            with suppress(OSError):  # it was closed
                yield os.readlink(f"/proc/{pid}/fd/{number}")


def read_programs() -> Iterator[Process]:
    """All other processes, also those in other network namespaces."""
    for pid in process_ids():
        with suppress(OSError):  # it has exited
            name, (state, *_) = read_stat(pid)
            command = os.fsdecode(process_command(pid) or b"")
            if command and pid != os.getpid():  # zombies and kernel threads have none
                yield Process(name=name, pid=pid, unit=service_of(pid), command=command, is_stopped=state == "T")


def service_of(pid: int) -> str:
    """The service in whose control group a process runs; empty if there is none."""
    try:
        groups = Path(f"/proc/{pid}/cgroup").read_text(errors="replace").splitlines()
    except OSError:
        return ""
    names = [part for group in groups for part in group.split("/") if part.endswith((".service", ".scope"))]
    return names[-1] if names and names[-1].endswith(".service") else ""
