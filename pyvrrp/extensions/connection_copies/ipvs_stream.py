"""Receives the changes of IPVS connections from the kernel's master sync daemon, which runs on the loopback device.

The kernel reports a connection when it is established and when its client ends it, and repeats the report while the
client sends packets. It reports no expiry, no packet of a server, and nothing from the time before its start.

An nftables rule keeps local users from sending to the same group. The machine may lack nftables, or flush its rules. So
a socket filter also accepts only the source address and port of the kernel's socket. A user can imitate those with
IP_PKTINFO, so the sync ID and the TTL are random too, and the first wrong guess ends the stream. No user can read the
datagrams, because this socket does not share its port.
"""

from __future__ import annotations

import errno
import secrets
import socket
import sys
from contextlib import ExitStack, closing, suppress
from ipaddress import IPv4Address
from struct import Struct
from typing import Final

from pyvrrp.core.lvs.ipvs_settings import StartSync, StopSync, SyncRole
from pyvrrp.errors import KernelError, KernelFault
from pyvrrp.kernel.errors import translated
from pyvrrp.kernel.lvs.ipvs import STREAM_SYSCTLS, LinuxIpvs, restore_sync_sysctls
from pyvrrp.kernel.lvs.ipvs_connections import is_loaded
from pyvrrp.kernel.netfilter.nftables import LinuxFirewall
from pyvrrp.kernel.saved_settings import SavedSettings
from pyvrrp.kernel.sockets import bpf
from pyvrrp.kernel.sockets.socket_buffers import set_receive_buffer
from pyvrrp.kernel.sysctl import LinuxSysctls
from pyvrrp.model.globals import SyncDaemon

_GROUP: Final = IPv4Address("224.0.0.82")
_LOOPBACK: Final = "lo"
_PORTS: Final = "net/ipv4/vs/sync_ports"
_DATAGRAM_BYTES: Final = 1024
"""The kernel holds a datagram back for up to 3 s unless it is full."""
_BUFFER_BYTES: Final = 8 << 20
"""Room for about 200,000 reports. It uses memory only while they wait."""
_IP_RECVTTL: Final = 12
_SO_MEMINFO: Final = 55
_MEMINFO: Final = Struct("=II")
"""The used and the total bytes of the receive buffer."""
_MEMBERSHIP: Final = Struct("=4s4si").pack(_GROUP.packed, bytes(4), 1)
"""struct ip_mreqn: group, address, device."""
_SOURCE_ADDRESS: Final = 0xFFF00000 + 12
"""The offset for a socket filter (SKF_NET_OFF)."""
_TABLE: Final = "table ip pyvrrp_sync"
_REMOVAL: Final = f"add {_TABLE}\ndelete {_TABLE}\n"
_OPERATION: Final = "use the IPVS sync daemon"


class ForgedReportError(Exception):
    """A local program has imitated the kernel's socket."""


class Stream:
    """Starts the sync daemon. The constructor and all methods except `close` raise KernelError."""

    def __init__(self, saved: SavedSettings) -> None:
        self._id, self._ttl = secrets.randbelow(256), 1 + secrets.randbelow(255)
        with ExitStack() as stack, translated(_OPERATION):
            self._ipvs = stack.enter_context(closing(LinuxIpvs()))
            self._check_owner()
            self._socket = stack.enter_context(socket.socket(socket.AF_INET, socket.SOCK_DGRAM | socket.SOCK_NONBLOCK))
            port = self._listen()
            stack.callback(stop_stream, saved)
            block_local_users(saved)
            _change_sysctls(saved)
            daemon = SyncDaemon(
                interface=_LOOPBACK, id=self._id, maxlen=_DATAGRAM_BYTES, port=port, ttl=self._ttl, group=_GROUP
            )
            for _, error in self._ipvs.apply([StartSync(SyncRole.MASTER, daemon)]):
                raise error.copy()
            restore_sync_sysctls({_PORTS: saved.entries.get(_PORTS, "1")})  # each daemon reads it only at its start
            saved.forget(_PORTS)
            self._source, source_port = _find_sender(port)
            bpf.attach(self._socket, _source_filter(self._source, source_port))
            self._cleanup = stack.pop_all()

    def _listen(self) -> int:
        """Join the group, but accept nothing yet. Returns the port."""
        bpf.attach(self._socket, [bpf.DROP])
        set_receive_buffer(self._socket, _BUFFER_BYTES, force=True)
        self._socket.setsockopt(socket.IPPROTO_IP, _IP_RECVTTL, 1)
        self._socket.bind((str(_GROUP), 0))
        self._socket.setsockopt(socket.IPPROTO_IP, socket.IP_ADD_MEMBERSHIP, _MEMBERSHIP)
        return int(self._socket.getsockname()[1])

    def _check_owner(self) -> None:
        """Raise KernelError if another program runs a sync daemon. The sysctls then belong to that program."""
        for role, daemon in self._ipvs.settings().daemons.items():
            if daemon.interface != _LOOPBACK or (role is SyncRole.MASTER and daemon.group != _GROUP):
                raise KernelError(errno.EEXIST, _OPERATION, KernelFault.PRESENT, "another program has started it")

    def can_send(self) -> bool:
        """Whether this machine still has the address to which the daemon has bound its socket. See `_check_owner`."""
        self._check_owner()
        try:  # unlike bind, this ignores ip_nonlocal_bind
            self._socket.setsockopt(socket.IPPROTO_IP, socket.IP_MULTICAST_IF, self._source.to_bytes(4, "big"))
        except OSError as error:
            return error.errno != errno.EADDRNOTAVAIL
        return True

    def is_full(self) -> bool:
        """Whether the receive buffer is so full that reports may be lost."""
        with translated(_OPERATION):
            used, size = _MEMINFO.unpack(self._socket.getsockopt(socket.SOL_SOCKET, _SO_MEMINFO, _MEMINFO.size))
        return bool(used > 0.9 * size)

    def read(self, limit: int) -> list[bytes]:
        """Return at most `limit` datagrams without waiting. Raises ForgedReportError."""
        datagrams: list[bytes] = []
        control = [(socket.IPPROTO_IP, socket.IP_TTL, self._ttl.to_bytes(4, sys.byteorder))]
        with translated(_OPERATION), suppress(BlockingIOError):
            while len(datagrams) < limit:
                datagram, received, _, _ = self._socket.recvmsg(_DATAGRAM_BYTES, socket.CMSG_SPACE(4))
                if received != control or datagram[:2] != bytes((0, self._id)):
                    raise ForgedReportError("a local program has sent a forged message of the IPVS sync daemon")
                datagrams.append(datagram)
        return datagrams

    def close(self) -> None:
        self._cleanup.close()


def block_local_users(saved: SavedSettings) -> None:
    """Drop what users other than root send to the group, until `stop_stream`. The kernel's socket has no user."""
    chain = f"type filter hook output priority 0; ip daddr {_GROUP} meta skuid != 0 drop;"
    saved.save(_TABLE, "")
    _try_nftables(f"{_REMOVAL}{_TABLE} {{\nchain output {{ {chain} }}\n}}\n")


def _try_nftables(commands: str) -> None:
    with suppress(KernelError), closing(LinuxFirewall()) as firewall:
        firewall.apply(commands)


def stop_stream(saved: SavedSettings) -> None:
    """Stop our sync daemon, and restore the firewall and the sysctls. This also cleans up after a killed process."""
    if is_loaded():
        with suppress(KernelError), closing(LinuxIpvs()) as ipvs:
            daemon = ipvs.settings().daemons.get(SyncRole.MASTER)
            if daemon is not None and (daemon.interface, daemon.group) == (_LOOPBACK, _GROUP):
                ipvs.apply([StopSync(SyncRole.MASTER)])
    if _TABLE in saved.entries:
        _try_nftables(_REMOVAL)
        with suppress(KernelError):
            saved.forget(_TABLE)
    with suppress(KernelError):  # the entries stay for the next attempt
        restore_sync_sysctls(saved.entries)
        saved.update(dict.fromkeys(STREAM_SYSCTLS))


def _change_sysctls(saved: SavedSettings) -> None:
    sysctls = LinuxSysctls()
    for path, value in STREAM_SYSCTLS.items():
        original = sysctls.read(path)
        if original is None:  # its value could not be restored
            reason = f"/proc/sys/{path} cannot be read"
            raise KernelError(errno.EACCES, _OPERATION, KernelFault.OTHER, reason)
        if original != value:
            saved.save(path, original)
            sysctls.write(path, value)


def _find_sender(port: int) -> tuple[int, int]:
    """Return the address and port of the kernel's socket. It must be the only one that is connected to our port."""
    destination = b"%08X:%04X" % (socket.htonl(int(_GROUP)), port)
    with open("/proc/thread-self/net/udp", "rb") as file:
        sources = {fields[1] for fields in map(bytes.split, file) if fields[2] == destination}
    if len(sources) != 1:
        raise KernelError(errno.EADDRINUSE, _OPERATION, KernelFault.OTHER, "its socket cannot be identified")
    address, source_port = sources.pop().split(b":")
    return socket.ntohl(int(address, 16)), int(source_port, 16)


def _source_filter(address: int, port: int) -> list[bpf.Instruction]:
    return [
        (bpf.LOAD_HALF, 0, 0, 0),
        (bpf.JUMP_EQUAL, 0, 3, port),
        (bpf.LOAD_WORD, 0, 0, _SOURCE_ADDRESS),
        (bpf.JUMP_EQUAL, 0, 1, address),
        bpf.KEEP,
        bpf.DROP,
    ]
