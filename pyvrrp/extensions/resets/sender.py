"""Sends the tickles, and lets the answers of the clients pass the firewall of this director.

A firewall that drops invalid packets would drop an answer, because it belongs to no known connection. So each
connection gets an entry in conntrack first. The reset of the kernel ends that entry.
"""

from __future__ import annotations

import errno
import socket
from collections.abc import Container, Mapping, Sequence
from contextlib import suppress
from ipaddress import ip_address
from typing import Final

from pyvrrp.errors import KernelError, KernelFault, reason_of
from pyvrrp.extensions.resets.core.schedule import Tickle
from pyvrrp.extensions.resets.core.tickles import encode_tickle
from pyvrrp.kernel import bpf, conntrack
from pyvrrp.kernel.errors import translated
from pyvrrp.kernel.rtnetlink import device_index
from pyvrrp.time_units import SECOND, Micros
from pyvrrp.wire.connections import Connection, Way

_ENTRY_SECONDS: Final = 10
"""How long an entry stays after the last tickle."""
_SO_SNDBUFFORCE: Final = 32
_BUFFER_BYTES: Final = 16 << 20
"""A packet for a client that answers no ARP request stays in the buffer for seconds."""


class Sender:
    def __init__(self) -> None:
        self._table = conntrack.Conntrack()
        self._entries: dict[Way, Micros] = {}
        """The entries that this process has added, and when it sent their last tickle."""

    def send(self, at: Micros, tickles: Sequence[Tickle], devices: Mapping[bytes, str]) -> dict[Way, KernelError]:
        """Return the errors of the tickles that were not sent. `devices` has the device of each VIP."""
        self._admit(at, [tickle.connection for tickle in tickles])
        by_vip: dict[bytes, list[Tickle]] = {}
        for tickle in tickles:
            by_vip.setdefault(tickle.connection.destination, []).append(tickle)
        errors: dict[Way, KernelError] = {}
        for vip, of_vip in by_vip.items():
            try:
                with _open(vip, devices[vip]) as sock:
                    errors |= _send(sock, of_vip)
            except KernelError as error:
                errors |= dict.fromkeys((tickle.connection for tickle in of_vip), error.copy())
        return errors

    def _admit(self, at: Micros, connections: Sequence[Way]) -> None:
        refused = set(range(len(connections)))
        with suppress(KernelError):  # without conntrack, no firewall has a state
            refused = {index for index, _ in self._table.add(list(map(_entry, connections)), _ENTRY_SECONDS)}
        for index, way in enumerate(connections):
            if index not in refused or way in self._entries:
                self._entries[way] = at

    def remove_entries(self, at: Micros | None, in_use: Container[Way]) -> None:
        """Remove the entries that are no longer needed; without a time, all of them.

        A tickle can extend an entry to days, and no reset ends it if the client is gone. An entry stays if its client
        has connected again from the same port.
        """
        old = [way for way, sent_at in self._entries.items() if at is None or at - sent_at >= _ENTRY_SECONDS * SECOND]
        for way in old:
            del self._entries[way]
        with suppress(KernelError):
            self._table.remove([_entry(way) for way in old if way not in in_use])


def _entry(way: Way) -> Connection:
    return Connection(conntrack.TCP, 0, 0, way, way.reverse(), conntrack.OPEN, (0, 0), 0)


def _open(vip: bytes, device: str) -> socket.socket:
    """Return a socket that sends from the VIP, and receives nothing. Raises KernelError."""
    address = ip_address(vip)
    with translated(f"send packets from {address}", needs=("CAP_NET_RAW",)):
        family = socket.AF_INET if address.version == 4 else socket.AF_INET6
        sock = socket.socket(family, socket.SOCK_RAW | socket.SOCK_NONBLOCK, socket.IPPROTO_TCP)
        try:
            bpf.attach(sock, bpf.DROP_ALL)
            with suppress(PermissionError):  # in a rootless container
                sock.setsockopt(socket.SOL_SOCKET, _SO_SNDBUFFORCE, _BUFFER_BYTES)
            sock.bind((str(address), 0) if address.version == 4 else (str(address), 0, 0, device_index(device)))
        except BaseException:
            sock.close()
            raise
    return sock


def _send(sock: socket.socket, tickles: Sequence[Tickle]) -> dict[Way, KernelError]:
    errors = {}
    for connection, has_syn, _ in tickles:
        client = socket.inet_ntop(sock.family, connection.source)
        try:
            sock.sendto(encode_tickle(connection, has_syn=has_syn), (client, 0))
        except OSError as error:
            reason = "the firewall of this director drops it" if error.errno == errno.EPERM else reason_of(error)
            operation = f"send a packet to the client {client}"
            errors[connection] = KernelError(error.errno or 0, operation, KernelFault.OTHER, reason)
    return errors
