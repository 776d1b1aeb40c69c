"""Sends and receives advertisements with raw sockets, and sends gratuitous ARPs.

Each interface and group has one socket for sending and receiving.
Advertisements that are only counted and logged arrive at one socket for all interfaces.
"""

from __future__ import annotations

import errno
import os
import select
import socket
from collections.abc import Callable, Iterable, Sequence
from contextlib import suppress
from dataclasses import field
from functools import lru_cache, partial
from ipaddress import IPv4Address
from operator import attrgetter, itemgetter
from struct import Struct
from typing import TYPE_CHECKING, Final

from pyvrrp.data_classes import mutable
from pyvrrp.errors import KernelError, KernelFault
from pyvrrp.kernel.devices.rtnetlink import forwards_ipv6
from pyvrrp.kernel.errors import kernel_error, sending_error, translated
from pyvrrp.kernel.netlink import NETLINK_ROUTE, Netlink
from pyvrrp.kernel.sockets import bpf, raw_sockets, timestamps
from pyvrrp.kernel.sockets.raw_sockets import (
    FAMILIES,
    Ancillary,
    Datagram,
    Family,
    Interpreted,
    Outgoing,
    Send,
    mac_address,
)
from pyvrrp.kernel.sockets.socket_buffers import set_receive_buffer, set_send_buffer
from pyvrrp.net import IPPROTO_AH, IPPROTO_VRRP, VRRP_TTL, Address
from pyvrrp.time_units import MILLISECOND, Micros
from pyvrrp.wire import neighbors

if TYPE_CHECKING:
    from pyvrrp.kernel.netfilter.bypass import Bypass

_IP_RECVERR: Final = 11
_SO_RXQ_OVFL: Final = 40
_SO_MEMINFO: Final = 55
_MEMINFO_BYTES: Final = 36
"""Nine numbers; the last one counts dropped packets."""
_U32 = Struct("@I")
_ANCILLARY_BYTES: Final = timestamps.ANCILLARY + socket.CMSG_SPACE(_U32.size) + raw_sockets.ANCILLARY_BYTES

_MAX_PACKET_BYTES: Final = 65_535
_STRAY_BUFFER: Final = 8192
"""Receive buffer in bytes for packets that are only counted and logged. It holds one or two dozen; the kernel counts
the others."""
_STRAY_FULL: Final = 6
"""With fewer packets than this the buffer cannot have been full."""
_RECEIVE_BUFFER: Final = 1 << 20
"""Default receive buffer in bytes. It holds the advertisements that arrive while the worker is stalled."""
_SEND_BUFFER: Final = 8 << 20
"""The limit of the send buffer in bytes. The packets for each dead unicast peer wait there for ARP, up to
unres_qlen_bytes (208 KiB), and must leave room for those to the other peers."""
_READ_BATCH_SIZE: Final = 128
"""Number of packets that are read from one socket before the next socket."""
_JUST_NOW: Final = 5 * MILLISECOND
"""If the first waiting packet is not older, the worker was not stalled."""
_MAX_CACHED_MESSAGES: Final = 2048
_LINK_TROUBLE: Final = frozenset((errno.ENETDOWN, errno.ENODEV, errno.ENETUNREACH, errno.EHOSTUNREACH, errno.ENOBUFS))
"""Errors of a receiving socket whose device was removed or is down. netlink reports this too."""
_MAYBE_FULL_TABLE: Final = frozenset((errno.EPERM, errno.ENOBUFS, errno.EINVAL))
"""Errors of sending that a full conntrack table or neighbor table can cause."""
_IDS_BEHIND: Final = {IPPROTO_VRRP: 1, IPPROTO_AH: 25}
"""Offset of the virtual router ID in the payload, by IP protocol."""

_Key = tuple[str, Address, int]
"""Interface, multicast group and IP protocol."""
Received = Callable[[Micros, str, Address, Address, int, bytes, int, int, int], None]
"""Called with: time of arrival (CLOCK_MONOTONIC), interface, source, destination, TTL, payload, IP protocol,
identification of the IPv4 header (0 for IPv6), and the number of similar packets that the kernel dropped before: with a
wrong TTL."""


@mutable(eq=False)
class _Listener:
    """The sockets of one interface for one group and IP protocol."""

    key: _Key
    index: int
    family: Family
    buffer: int | None
    sender: socket.socket

    @property
    def interface(self) -> str:
        return self.key[0]

    @property
    def has_recverr(self) -> bool:
        """Without IP_RECVERR, a raw IPv4 socket hides that the neighbor table is full. With it, a socket also gets ICMP
        errors, but only forged ones can match a socket that is bound to a multicast group."""
        return self.key[1].version == 4 and self.key[1].is_multicast


@mutable(eq=False)
class _SharedListener:
    """A socket that receives from all interfaces. Its packets are only counted and logged."""

    family: Family
    part: bpf.Part
    socket: socket.socket
    interfaces: dict[int, tuple[str, frozenset[int]]] = field(default_factory=dict)
    """Name and virtual router IDs of each interface, by index."""
    indexes: dict[str, int] = field(default_factory=dict)
    ids: frozenset[int] = frozenset()
    """Virtual router IDs that the filter accepts."""

    def interface(self, ancillary: Ancillary, datagram: Interpreted) -> str | None:
        """The interface on which the datagram arrived; None if it has no such virtual router."""
        name, ids = self.interfaces.get(self.family.device_index(ancillary), (None, frozenset[int]()))
        return name if datagram[3][_IDS_BEHIND[datagram[4]]] in ids else None


def _prepare(listener: socket.socket, buffer: int) -> None:
    """Set the buffer size and enable timestamps. Discards packets that arrived before the first filter was set."""
    timestamps.enable_timestamps(listener)
    set_receive_buffer(listener, buffer, force=True)
    while True:
        try:
            listener.recv(1)
        except BlockingIOError:
            return


def _dropped_since(listener: socket.socket, first: Ancillary) -> int:
    """The approximate number of packets that were dropped since `first` arrived, because the buffer was full.

    The control messages of `first` contain the number of packets dropped before. Newer kernels also count packets that
    the filter drops, which are one or two in such a short time.
    """
    before = next((data for _, kind, data in first if kind == _SO_RXQ_OVFL), bytes(_U32.size))
    dropped = listener.getsockopt(socket.SOL_SOCKET, _SO_MEMINFO, _MEMINFO_BYTES)[-_U32.size :]
    return (int(_U32.unpack(dropped)[0]) - int(_U32.unpack(before)[0])) & 0xFFFFFFFF


def _describe_sending(interface: str, source: Address) -> str:
    return f"send an advertisement on {interface}" if interface else f"send an advertisement from {source}"


class LinuxPackets:
    """Sends and receives advertisements, and sends gratuitous ARPs, in the network namespace in which it is created.

    An empty interface name means unicast by routing table.
    It always has the same file descriptor to wait for, whatever sockets are opened and closed.
    """

    def __init__(self) -> None:
        self._listeners: dict[_Key, _Listener] = {}
        self._shared: dict[tuple[Address, int, bpf.Part], _SharedListener] = {}
        """By group, IP protocol and part."""
        self._by_descriptor: dict[int, tuple[_Listener | _SharedListener, socket.socket]] = {}
        self._by_interface: dict[tuple[str, int], dict[_Key, _Listener]] = {}
        """By interface and IP version. Any of them can send."""
        self._packed: dict[bytes, tuple[object, _Listener, list[Send]]] = {}
        """By message: its parameters, its socket, and the functions that send it. A MASTER repeats its message."""
        self._muted: set[_Listener] = set()
        """Their IP_RECVERR is off until `unmute`, so that a flood of forged ICMP errors stops no advertisement."""
        self._bypass: Bypass | None = None
        self.need_bypass: Callable[[], object] = lambda: None
        """Called if a full table may have dropped a packet. It can call `add_bypass`."""
        self._identification = 0
        """Of the last packet without an authentication header."""
        self._clock = timestamps.ArrivalClock()
        self._buffer = bytearray(_MAX_PACKET_BYTES)
        self._view = memoryview(self._buffer)
        # Everything that gratuitous ARPs need is opened now, so that a takeover needs no new file descriptor.
        self._netlink = Netlink(NETLINK_ROUTE)
        with translated("open a socket for gratuitous ARP"):
            # With protocol 0 it receives nothing.
            self._link_layer = socket.socket(
                socket.AF_PACKET, socket.SOCK_RAW | socket.SOCK_NONBLOCK | socket.SOCK_CLOEXEC, 0
            )
        self._epoll = select.epoll()

    def open(
        self,
        interface: str,
        index: int,
        group: Address,
        virtual_router_ids: Iterable[int],
        protocol: int = IPPROTO_VRRP,
        buffer: int | None = None,
        *,
        shared: bool = False,
        addresses: Iterable[Address] = (),
    ) -> None:
        """Open sockets for advertisements to `group` on `interface`, or change their settings.

        Advertisements of other virtual routers are received too if their first address is one of `addresses`.
        `protocol` is VRRP or AH. `buffer` is the size of the receive buffer in bytes, None for the default. With
        `shared`, packets are only counted and logged, so that one socket for all interfaces is enough.

        `group` may be one of this machine's own addresses, or 0.0.0.0 or :: for all of them (unicast). An interface may
        be opened for several groups. Another call for the same group changes the index, IDs and buffer. With `shared`,
        nothing can be sent, and a flood may displace packets of other interfaces.
        """
        key = interface, group, protocol
        ids = frozenset(virtual_router_ids)
        with translated(f"listen for VRRP on {interface or 'any interface'} to {group}"):
            if shared:
                self._close_one(key)
                self._share(interface, index, group, ids, protocol, bpf.Part.ALL)
                return
            self._listen(key, index, ids, buffer, addresses)
            self._unshare(interface, group, protocol, bpf.Part.ALL)
            if group.is_multicast:
                self._share(interface, index, group, ids, protocol, bpf.Part.STRAY)

    def close(self, interface: str) -> None:
        """Close all sockets of the interface."""
        self._packed.clear()
        for version in FAMILIES:
            for key in list(self._by_interface.get((interface, version), ())):
                self._close_one(key)
        for group, protocol, part in list(self._shared):
            self._unshare(interface, group, protocol, part)

    def close_all(self) -> None:
        """Close all sockets. This object cannot be used afterwards."""
        shared = {name for listener in self._shared.values() for name in listener.indexes}
        for interface in {key[0] for key in self._listeners} | shared:
            self.close(interface)
        if self._bypass is not None:
            self._bypass.close()
        self._netlink.close()
        self._link_layer.close()
        self._epoll.close()

    def add_bypass(self, create: Callable[[select.epoll, timestamps.ArrivalClock], Bypass]) -> Bypass:
        self._bypass = create(self._epoll, self._clock)
        return self._bypass

    def _mute(self, listener: _Listener) -> None:
        """This also discards the errors that the socket has queued."""
        listener.sender.setsockopt(socket.IPPROTO_IP, _IP_RECVERR, 0)
        self._muted.add(listener)

    def unmute(self) -> None:
        while self._muted:
            self._muted.pop().sender.setsockopt(socket.IPPROTO_IP, _IP_RECVERR, 1)

    def _listen(
        self, key: _Key, index: int, ids: frozenset[int], buffer: int | None, addresses: Iterable[Address]
    ) -> None:
        """Open or update the socket of an interface."""
        interface, group, protocol = key
        known = self._listeners.get(key)
        if known is None or (known.index, known.buffer) != (index, buffer):
            family = FAMILIES[group.version]
            sock = family.listen(interface, index, group, protocol)
            try:
                _prepare(sock, _RECEIVE_BUFFER if buffer is None else buffer)
                sock.setsockopt(socket.SOL_SOCKET, socket.SO_PRIORITY, raw_sockets.QUEUE_PRIORITY)
                set_send_buffer(sock, _SEND_BUFFER)
            except BaseException:
                sock.close()
                raise
            self._close_one(key)
            known = self._listeners[key] = _Listener(key, index, family, buffer, sock)
            self._by_interface.setdefault((interface, group.version), {})[key] = known
            self._read_from(known, sock)
            if known.has_recverr:
                sock.setsockopt(socket.IPPROTO_IP, _IP_RECVERR, 1)
        # Older kernels also deliver packets to other groups and addresses: see `raw_sockets`.
        only = None if group.is_unspecified else group
        by_id = partial(
            bpf.vrrp_filter, group.version, ids, bpf.Part.ALL, protocol, on_link=group.is_multicast, group=only
        )
        # The addresses only find directors with another virtual router ID, for the log.
        bpf.attach_what_fits(known.sender, by_id(addresses=addresses), by_id)

    def _close_one(self, key: _Key) -> None:
        listener = self._listeners.pop(key, None)
        if listener is None:
            return
        self._packed.clear()
        self._muted.discard(listener)
        del self._by_interface[key[0], key[1].version][key]
        self._close_socket(listener.sender)

    def _share(
        self, interface: str, index: int, group: Address, ids: frozenset[int], protocol: int, part: bpf.Part
    ) -> None:
        """Receive from this interface with a shared socket."""
        listener = self._shared.get((group, protocol, part))
        if listener is None:
            family = FAMILIES[group.version]
            sock = family.listen_everywhere(protocol, multicast=group.is_multicast)
            try:
                _prepare(sock, _STRAY_BUFFER)
                sock.setsockopt(socket.SOL_SOCKET, _SO_RXQ_OVFL, 1)
            except BaseException:
                sock.close()
                raise
            listener = self._shared[group, protocol, part] = _SharedListener(family, part, sock)
            self._read_from(listener, sock)
        if group.is_multicast and part is bpf.Part.ALL and index:
            with suppress(OSError):  # it has joined already, or is in as many groups as the system allows
                listener.family.join(listener.socket, group, index)
        listener.interfaces.pop(listener.indexes.get(interface, index), None)
        listener.interfaces[index] = interface, ids
        listener.indexes[interface] = index
        if not ids <= listener.ids:
            self._filter(listener, group, protocol, listener.ids | ids)

    def _unshare(self, interface: str, group: Address, protocol: int, part: bpf.Part) -> None:
        """Do not receive from this interface with the shared socket any more."""
        listener = self._shared.get((group, protocol, part))
        if listener is None or interface not in listener.indexes:
            return
        del listener.interfaces[listener.indexes.pop(interface)]
        if listener.interfaces:
            remaining = frozenset[int]().union(*(ids for _, ids in listener.interfaces.values()))
            if remaining != listener.ids:
                self._filter(listener, group, protocol, remaining)
        else:
            del self._shared[group, protocol, part]
            self._close_socket(listener.socket)

    def _filter(self, listener: _SharedListener, group: Address, protocol: int, ids: frozenset[int]) -> None:
        listener.ids = ids
        program = bpf.vrrp_filter(
            group.version,
            ids,
            listener.part,
            protocol,
            on_link=listener.part is bpf.Part.STRAY,
            # A raw IPv6 socket for all addresses gets multicast too, whatever its options are.
            group=group if group.is_multicast or group.version == 6 else None,
        )
        bpf.attach(listener.socket, program)

    def _read_from(self, listener: _Listener | _SharedListener, sock: socket.socket) -> None:
        self._by_descriptor[sock.fileno()] = listener, sock
        self._epoll.register(sock, select.EPOLLIN)

    def _close_socket(self, sock: socket.socket) -> None:
        del self._by_descriptor[sock.fileno()]
        self._epoll.unregister(sock)
        sock.close()

    def filenos(self) -> Sequence[int]:
        """File descriptors that become readable when a datagram arrives."""
        return (self._epoll.fileno(),)

    def receive(self, received: Received) -> int:
        """Read waiting datagrams from all sockets, the oldest first. Returns their number, 0 if none is left."""
        # All datagrams are read before the first one is handled, because handling it may close sockets.
        self._clock.begin()
        datagrams: list[Datagram] = []
        count = 0
        for descriptor, _ in self._epoll.poll(0):
            if (readable := self._by_descriptor.get(descriptor)) is not None:  # the others are those of the bypass
                count += self._read(*readable, datagrams)
        if self._bypass is not None:
            count += self._bypass.complete(datagrams)
        if count < _READ_BATCH_SIZE:
            self._clock.emptied()
        datagrams.sort(key=itemgetter(0))  # necessary because the sockets were read one after another
        for datagram in datagrams:
            received(*datagram)
        return count

    def _read(self, listener: _Listener | _SharedListener, sock: socket.socket, datagrams: list[Datagram]) -> int:
        """Read waiting packets of one socket, and add them to `datagrams`. Returns their number.

        The kernel notes when each packet arrived. A worker that was stalled needs these times. Otherwise all packets
        get the time of the first one, because reading data alone is faster.
        """
        shared = listener if isinstance(listener, _SharedListener) else None
        interface = None if isinstance(listener, _SharedListener) else listener.interface
        interpret, can_read_data = listener.family.interpret, shared is None and sock.family == socket.AF_INET
        at, sender = self._clock.now, ""
        first = ancillary = list[tuple[int, int, bytes]]()
        known, count, data_only = len(datagrams), 0, False
        for _ in range(_READ_BATCH_SIZE):
            try:
                if data_only:  # the rest is in the IP header
                    length = sock.recv_into(self._buffer)
                else:
                    length, ancillary, _, (sender, *_) = sock.recvmsg_into((self._buffer,), _ANCILLARY_BYTES)
                    at = self._clock.at(timestamps.read_timestamp(ancillary))
                    data_only = can_read_data and self._clock.now - at < _JUST_NOW
                    first = first or ancillary
            except BlockingIOError:
                break
            except OSError as error:
                if isinstance(listener, _Listener) and listener.has_recverr:
                    self._mute(listener)
                    continue
                if error.errno in _LINK_TROUBLE:
                    continue
                raise kernel_error(error.errno or 0, "receive advertisements") from error
            count += 1
            if (datagram := interpret(bytes(self._view[:length]), ancillary, sender)) is None:
                continue
            if shared is not None:
                interface = shared.interface(ancillary, datagram)
            if interface is not None:
                datagrams.append((at, interface, *datagram, 0))
        if shared is not None and count >= _STRAY_FULL and len(datagrams) > known:
            datagrams[-1] = *datagrams[-1][:-1], _dropped_since(sock, first)
        return count

    def send(
        self,
        interface: str,
        source: Address,
        destinations: Sequence[Address],
        message: bytes,
        identification: int,
        ttl: int | None = VRRP_TTL,
        protocol: int = IPPROTO_VRRP,
    ) -> None:
        """Send to each destination. Raises KernelError with the first error, after trying all."""
        if not identification:
            self._identification = identification = self._identification % 0xFFFF + 1
        number = identification.to_bytes(2, "big")
        envelope = interface, source, destinations, ttl, protocol
        known = self._packed.get(message)
        if known is None or known[0] != envelope:
            known = self._packed[message] = envelope, *self._pack(message, *envelope)
        refusal: KernelError | None = None
        for position, send in enumerate(known[2]):
            try:
                send(number)
            except OSError as error:
                packet = Outgoing(interface, source, destinations[position], message, identification, ttl, protocol)
                failure = self._send_again(packet, error.errno or 0, known[1], partial(send, number))
                refusal = refusal or failure
            else:
                if self._bypass is not None:
                    self._bypass.passed(interface, destinations[position], message, protocol)
        if refusal is not None:
            raise refusal.copy()  # the traceback of the original would form a cycle

    def _send_again(
        self, packet: Outgoing, number: int, listener: _Listener, send: Callable[[], object]
    ) -> KernelError | None:
        """Try to overcome the error with this number. Returns the error that remains."""
        operation = _describe_sending(packet.interface, packet.source)
        try:
            if number in _MAYBE_FULL_TABLE:
                self.need_bypass()
            elif listener.has_recverr:
                self._mute(listener)
                send()
                return None
            if number not in _MAYBE_FULL_TABLE or self._bypass is None:
                raise OSError(number, os.strerror(number))
            table = self._bypass.rescue(packet, number, send)
        except OSError as error:
            is_queue_full = error.errno == errno.ENOBUFS and packet.source.version == 4  # no error in keepalived
            return None if is_queue_full else sending_error(error, operation)
        return None if table is None else KernelError(number, operation, KernelFault.OTHER, table.drop_reason)

    def _pack(
        self,
        message: bytes,
        interface: str,
        source: Address,
        destinations: Sequence[Address],
        ttl: int | None,
        protocol: int,
    ) -> tuple[_Listener, list[Send]]:
        """The socket for this message, and the functions that send it, one for each destination."""
        listeners = self._by_interface.get((interface, source.version))
        if not listeners:
            raise kernel_error(errno.ENODEV, _describe_sending(interface, source), "no socket is open there")
        listener = max(listeners.values(), key=attrgetter("has_recverr"))
        make_sender = listener.family.make_sender
        if len(self._packed) > _MAX_CACHED_MESSAGES:  # remove old ones; messages with auth_hmac are sent only once
            self._packed.clear()
        return listener, [
            make_sender(listener.sender, listener.index, source, destination, message, ttl, protocol)
            for destination in destinations
        ]

    def announce(self, interface: str, address: Address) -> None:
        """Send one gratuitous ARP or unsolicited neighbor advertisement with the present MAC address of the device.

        Raises KernelError if it is not an Ethernet device.
        """
        try:
            mac = mac_address(self._link_layer, interface)  # it may change: a bond takes that of a member
            if mac is None:
                raise kernel_error(errno.EOPNOTSUPP, f"announce {address} on {interface}", "no Ethernet device")
            if isinstance(address, IPv4Address):
                frame, protocol = _gratuitous_arp(mac, address), neighbors.ETHERTYPE_ARP
            else:
                forwards = forwards_ipv6(self._netlink, interface)
                frame, protocol = neighbors.unsolicited(mac, address, router=forwards), neighbors.ETHERTYPE_IPV6
            self._link_layer.sendto(frame, (interface, protocol))
        except OSError as error:
            raise kernel_error(error.errno or 0, f"announce {address} on {interface}") from error


@lru_cache(maxsize=4096)
def _gratuitous_arp(mac: bytes, address: IPv4Address) -> bytes:
    """The frame. Each is sent several times."""
    return neighbors.encode_arp(neighbors.gratuitous(mac, address))
