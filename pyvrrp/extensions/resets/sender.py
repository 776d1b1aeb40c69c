"""Sends the tickles, and lets the answers of the clients pass the firewall of this director.

A firewall that drops invalid packets would drop an answer, because it belongs to no known connection. So each
connection gets an entry in conntrack first. The reset of the kernel ends that entry.
"""

from __future__ import annotations

import errno
import os
import socket
from collections.abc import Container, Mapping, Sequence
from contextlib import closing, suppress
from functools import cache
from ipaddress import ip_address
from typing import Final

from pyvrrp.errors import KernelError, KernelFault, reason_of
from pyvrrp.extensions.resets.core.schedule import Tickle
from pyvrrp.extensions.resets.core.tickles import encode_probe, encode_tickle
from pyvrrp.kernel.devices.rtnetlink import device_index
from pyvrrp.kernel.devices.vmacs import LinuxVmacs
from pyvrrp.kernel.errors import translated
from pyvrrp.kernel.netfilter import conntrack
from pyvrrp.kernel.netfilter.tables import TABLE_IS_FULL, explain_drop
from pyvrrp.kernel.sockets import bpf
from pyvrrp.time_units import SECOND, Micros
from pyvrrp.wire.connections import Connection, FourTuple

_ENTRY_SECONDS: Final = 10
"""How long an entry stays after the last tickle."""
_SO_SNDBUFFORCE: Final = 32
_IP_PKTINFO: Final = 8
_IP_NODEFRAG: Final = 22
"""IPVS ignores the packets of a socket with this option. Without NAT, it takes a tickle for the answer of a server."""
_TRANSPARENT: Final = {4: (socket.IPPROTO_IP, 19), 16: (socket.IPPROTO_IPV6, 75)}
"""IP_TRANSPARENT and IPV6_TRANSPARENT, by the length of an address. They allow any source."""
_BUFFER_BYTES: Final = 16 << 20
"""A packet for a client that answers no ARP request stays in the buffer for seconds."""


class Sender:
    def __init__(self) -> None:
        self._table = conntrack.Conntrack()
        self._entries: dict[FourTuple, Micros] = {}
        """The entries that this process has added, and when it sent their last tickle."""

    def send(self, at: Micros, tickles: Sequence[Tickle], devices: Mapping[bytes, str]) -> dict[FourTuple, KernelError]:
        """Return the errors of the tickles that were not sent. `devices` has the device of each VIP."""
        self._admit(at, [tickle.connection for tickle in tickles])
        return send_tickles(tickles, devices)

    def close(self) -> None:
        self._table.close()

    def make_room(self, broken: Sequence[FourTuple]) -> None:
        """Remove the entries of connections that cannot continue."""
        with suppress(KernelError):
            self._table.remove(list(map(_entry, broken)))

    def release(self, connections: Sequence[FourTuple]) -> None:
        """Remove the entries that were added for these connections. With NAT, they lack the real server."""
        self.make_room([flow for flow in connections if self._entries.pop(flow, None) is not None])

    def _admit(self, at: Micros, connections: Sequence[FourTuple]) -> None:
        refused = set(range(len(connections)))
        with suppress(KernelError):  # without conntrack, no firewall has a state
            refused = {index for index, _ in self._table.add(list(map(_entry, connections)), _ENTRY_SECONDS)}
        for index, flow in enumerate(connections):
            if index not in refused or flow in self._entries:
                self._entries[flow] = at

    def remove_entries(self, at: Micros | None, in_use: Container[FourTuple]) -> None:
        """Remove the entries that are no longer needed; without a time, all of them.

        A tickle can extend an entry to days, and no reset ends it if the client is gone. An entry stays if its client
        has connected again from the same port.
        """
        old = [flow for flow, sent_at in self._entries.items() if at is None or at - sent_at >= _ENTRY_SECONDS * SECOND]
        for flow in old:
            del self._entries[flow]
        with suppress(KernelError):
            self._table.remove([_entry(flow) for flow in old if flow not in in_use])


def _entry(flow: FourTuple) -> Connection:
    return Connection(conntrack.TCP, 0, 0, flow, flow.reverse(), conntrack.OPEN, (0, 0), 0)


def send_tickles(tickles: Sequence[Tickle], devices: Mapping[bytes, str]) -> dict[FourTuple, KernelError]:
    """Like `Sender.send`, but it leaves conntrack alone."""
    by_vip: dict[bytes, list[Tickle]] = {}
    for tickle in tickles:
        by_vip.setdefault(tickle.connection.destination, []).append(tickle)
    errors: dict[FourTuple, KernelError] = {}
    for vip, of_vip in by_vip.items():
        try:
            with _open(vip, devices[vip]) as sock:
                errors |= _send(sock, of_vip)
        except KernelError as error:
            errors |= dict.fromkeys((tickle.connection for tickle in of_vip), error.copy())
    return errors


def send_probes(
    connections: Sequence[FourTuple], devices: Mapping[bytes, str], *, has_syn: bool = True, is_balanced: bool = False
) -> None:
    """Send each socket a probe from the address of its client. Raises KernelError.

    `is_balanced`: the sockets are on real servers, so IPVS must forward the probes.
    """
    for vip in {flow.destination for flow in connections}:
        with _open(vip, devices[vip]) as sock, translated(f"probe the connections to {ip_address(vip)}"):
            if is_balanced and len(vip) == 4:
                sock.setsockopt(socket.IPPROTO_IP, _IP_NODEFRAG, 0)
            target = sock.getsockname()
            sock.setsockopt(*_TRANSPARENT[len(vip)], 1)
            for flow in connections:
                if flow.destination == vip:
                    probe = encode_probe(flow, has_syn=has_syn)
                    sock.sendmsg([probe], [_source_option(flow.source)], 0, (target[0], 0, *target[2:]))


def _source_option(address: bytes) -> tuple[int, int, bytes]:
    """Return struct in_pktinfo or in6_pktinfo with only the source address."""
    if len(address) == 4:
        return socket.IPPROTO_IP, _IP_PKTINFO, bytes(4) + address + bytes(4)
    return socket.IPPROTO_IPV6, socket.IPV6_PKTINFO, address + bytes(4)


def _open(vip: bytes, device: str) -> socket.socket:
    """Return a socket that sends from the VIP, and receives nothing. Raises KernelError."""
    address = ip_address(vip)
    with translated(f"send packets from {address}", needs=("CAP_NET_RAW",)):
        family = socket.AF_INET if address.version == 4 else socket.AF_INET6
        sock = socket.socket(family, socket.SOCK_RAW | socket.SOCK_NONBLOCK, socket.IPPROTO_TCP)
        try:
            bpf.attach(sock, bpf.DROP_ALL)
            if address.version == 4:
                sock.setsockopt(socket.IPPROTO_IP, _IP_NODEFRAG, 1)
            with suppress(PermissionError):  # in a rootless container
                sock.setsockopt(socket.SOL_SOCKET, _SO_SNDBUFFORCE, _BUFFER_BYTES)
            if vrf := _find_vrf(device):
                sock.setsockopt(socket.SOL_SOCKET, socket.SO_BINDTODEVICE, os.fsencode(socket.if_indextoname(vrf)))
            sock.bind((str(address), 0) if address.version == 4 else (str(address), 0, 0, device_index(device)))
        except BaseException:
            sock.close()
            raise
    return sock


def _find_vrf(device: str) -> int:
    """Return the index of the VRF of a device; 0 for none. Only its routing table has the VIP and the clients."""
    with closing(LinuxVmacs()) as devices:
        found = devices.find(device_index(device))
        return 0 if found is None else devices.vrf_of(found)


def _send(sock: socket.socket, tickles: Sequence[Tickle]) -> dict[FourTuple, KernelError]:
    errors = {}
    explain = cache(explain_drop)
    for connection, has_syn, _ in tickles:
        client = socket.inet_ntop(sock.family, connection.source)
        try:
            sock.sendto(encode_tickle(connection, has_syn=has_syn), (client, 0))
        except OSError as error:
            if error.errno == errno.EPERM and (full_table := explain("send packets to the clients")):
                errors[connection] = full_table
                continue
            reason = "the firewall of this director drops it" if error.errno == errno.EPERM else reason_of(error)
            operation = f"send a packet to the client {client}"
            errors[connection] = KernelError(error.errno or 0, operation, KernelFault.OTHER, reason)
    return errors


def stopped_by_full_table(tickles: Sequence[Tickle], errors: Mapping[FourTuple, KernelError]) -> list[FourTuple]:
    """Return the connections whose first tickle must wait for room in the conntrack table."""
    firsts = (tickle.connection for tickle in tickles if tickle.is_first)
    return [flow for flow in firsts if flow in errors and errors[flow].errno == TABLE_IS_FULL]
