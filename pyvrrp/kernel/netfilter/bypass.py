"""Keeps advertisements going while a table of the kernel is full. `core.vrrp.bypass` decides which ones.

With a full conntrack table, the kernel drops the packets of raw sockets. A packet socket then sends and receives them.
With a full neighbor table, the entries of the multicast groups and the unicast peers are pinned.
"""

from __future__ import annotations

import errno
import os
import socket
from collections import deque
from collections.abc import Callable, Collection, Hashable, Iterator, Mapping, Sequence
from contextlib import suppress
from functools import partial
from ipaddress import IPv4Address, IPv6Address
from select import EPOLLIN, epoll
from typing import TYPE_CHECKING, Final, NamedTuple

from pyvrrp.core.kernel_tables import NEIGHBORS, KernelTable, TableWarnings
from pyvrrp.core.vrrp.bypass import Admission, Copies, FirewallDrops, Surroundings
from pyvrrp.errors import KernelError
from pyvrrp.kernel import network_lock
from pyvrrp.kernel.devices.neighbor import NeighborEntries
from pyvrrp.kernel.netfilter import tables
from pyvrrp.kernel.routes import route_lookups
from pyvrrp.kernel.sockets import bpf, timestamps
from pyvrrp.kernel.sockets.raw_sockets import QUEUE_PRIORITY, Datagram, Outgoing, mac_address
from pyvrrp.kernel.sockets.socket_buffers import set_receive_buffer, set_send_buffer
from pyvrrp.kernel.sysctl import LinuxSysctls
from pyvrrp.kernel.timer import monotonic
from pyvrrp.net import IPPROTO_AH, IPPROTO_VRRP, VRRP_TTL, Address
from pyvrrp.time_units import MILLISECOND, SECOND, Micros
from pyvrrp.wire import frames, ip
from pyvrrp.wire.checksum import verify
from pyvrrp.wire.neighbors import ETHERTYPE_IPV4, ETHERTYPE_IPV6, PACKET
from pyvrrp.wire.vrrp import AH_LENGTH

if TYPE_CHECKING:
    from pyvrrp.core.notes import Log
    from pyvrrp.core.vrrp.messages import InterfaceFacts
    from pyvrrp.model.vrrp import VrrpInstance

_OPEN_FOR: Final = 5 * SECOND
"""The packet sockets stay open for so long after the conntrack table was full."""
_UPKEEP_INTERVAL: Final = SECOND
_NEIGHBORS_INTERVAL: Final = 1500 * MILLISECOND
"""A unicast peer goes on sending for three seconds after its first ARP request that gets no reply."""
_FRESH: Final = 20 * MILLISECOND
"""A reading that explains a lost packet also explains the others for so long. A thousand can be lost at once."""
_ETHERTYPES: Final = {4: ETHERTYPE_IPV4, 6: ETHERTYPE_IPV6}
_ARPHRD_ETHER: Final = 1
_BUFFER_BYTES: Final = 1 << 20
_MAX_FRAME_BYTES: Final = 65_535
_FRAMES_AT_ONCE: Final = 256
_DEFAULT_HOP_LIMIT: Final = 64


class _Hop(NamedTuple):
    """Where the frames for a destination go."""

    device: str
    mac: bytes | None
    """None if the neighbor has not answered."""


class _Neighbor(NamedTuple):
    device_index: int
    address: Address
    is_pinned: bool


class _Arrival(NamedTuple):
    at: Micros
    device: str
    advert: frames.Advert


class Bypass:
    """`LinuxPackets` passes on what it cannot send, and what it has received. `update` must be called regularly."""

    def __init__(
        self,
        devices: Mapping[str, InterfaceFacts],
        known_directors: Callable[[], Collection[str]],
        report: Callable[[list[Log]], None],
        readable: epoll,
        clock: timestamps.ArrivalClock,
    ) -> None:
        """The packet sockets are added to `readable`. `devices` belongs to the caller, which keeps it up to date."""
        self._readable = readable
        self._clock = clock
        self._devices = devices
        self._known_directors = known_directors
        self._report = report
        self._warnings = TableWarnings()
        self._instances: Sequence[VrrpInstance] = ()
        self._peers: dict[tuple[str, Address], Address | None] = {}
        """By interface and peer: the source address, if the routing table must choose the interface."""
        self._versions: set[int] = set()
        self._peer_versions: set[int] = set()
        self._hops: dict[tuple[str, Address], _Hop] = {}
        self._upkeep_at: Micros = 0
        # The conntrack table.
        self._sockets: dict[int, socket.socket] = {}
        """By IP version. Empty while the table has room."""
        self._open_until: Micros = 0
        self._dropping_until: Micros = 0
        self._drop_counts: deque[int | None] = deque(maxlen=2)
        """The kernel's counter after the last two rounds of reading. The first is older than all waiting frames."""
        self._admission = Admission(())
        self._peer_macs: dict[Address, bytes] = {}
        self._surroundings = Surroundings((), (), self._peer_macs)
        self._firewall = FirewallDrops()
        self._copies = Copies()
        # The neighbor tables.
        self._entries = NeighborEntries()
        self._macs = network_lock.Readings(partial(_resolve, self._entries))
        self._crowded: set[int] = set()
        """The IP versions whose table was full, and has no room yet."""
        self._neighbors_read_at: dict[int, Micros] = dict.fromkeys(NEIGHBORS, -_NEIGHBORS_INTERVAL)

    def configure(self, instances: Sequence[VrrpInstance]) -> None:
        """Call this also if a device has changed."""
        self._upkeep_at = 0
        if instances is self._instances:
            return
        self._instances = instances
        self._peers = {
            (instance.advert_dev, peer): None if instance.advert_dev else instance.mcast_src_ip
            for instance in instances
            for peer in instance.unicast_peer
        }
        self._versions = {instance.family for instance in instances}
        self._peer_versions = {peer.version for _, peer in self._peers}
        self._admission = Admission(instances)
        self._firewall.configure(instances)
        for version, sock in self._sockets.items():
            with suppress(KernelError):
                self._filter(sock, version)

    @property
    def is_active(self) -> bool:
        return bool(self._sockets or self._crowded)

    def update(self, at: Micros) -> None:
        """Read the tables, and begin or end what a full one needs."""
        conntrack = tables.read_conntrack()
        if conntrack is not None and conntrack.is_full:
            self._open(at)
        elif self._sockets and at > self._open_until:
            self._close_sockets()
        if conntrack is not None:
            self._report(self._warnings.update(conntrack))
        for version in self._crowded | self._peer_versions:
            if at - self._neighbors_read_at[version] > _NEIGHBORS_INTERVAL:
                self._read_neighbors(version, at)
        if self.is_active and at >= self._upkeep_at:
            self._upkeep(at)

    def close(self) -> None:
        self._close_sockets()
        network_lock.finish_requests()
        for version in self._crowded:
            self._entries.unpin_all(version)
        self._crowded.clear()

    # ---- Sending.

    def passed(self, interface: str, destination: Address, message: bytes, protocol: int) -> None:
        """A raw socket has sent this message."""
        if self._firewall.has_dropped_any:
            self._firewall.passed((interface, destination, _router_id(message, protocol)))

    def rescue(self, packet: Outgoing, number: int, send_again: Callable[[], object]) -> KernelTable | None:
        """Send a packet that a raw socket has refused with this errno. Raises OSError if no full table is the cause.

        Returns the full table if the packet cannot be sent in another way either.
        """
        at = monotonic()
        if number == errno.EPERM:
            return self._pass_conntrack(packet, at, send_again)
        version = packet.destination.version
        if version not in self._crowded and at - self._neighbors_read_at[version] > _FRESH:
            self._read_neighbors(version, at)
        if version not in self._crowded:
            raise OSError(number, os.strerror(number))
        self._find_hop(packet.interface, packet.destination)
        try:
            send_again()
        except OSError:
            if (table := tables.read_neighbors(version)) is None or not table.is_full:
                raise
            return table
        return None

    def _pass_conntrack(self, packet: Outgoing, at: Micros, send_again: Callable[[], object]) -> KernelTable | None:
        """The firewall and a full table give the same error. A second attempt shows whether conntrack drops packets."""
        table = tables.read_conntrack()
        has_dropped = at < self._dropping_until
        if table is not None and table.is_nearly_full and not has_dropped:
            drops = tables.count_conntrack_drops()
            try:
                send_again()
            except PermissionError:
                if drops is None:
                    has_dropped = table.is_full or (tables.read_conntrack() or table).is_full
                else:
                    has_dropped = tables.count_conntrack_drops() != drops
                if has_dropped:
                    self._dropping_until = at + _FRESH
            else:
                self._firewall.passed(_series(packet))
                return None
        if not self._firewall.may_bypass(_series(packet), at, conntrack_has_dropped=has_dropped):
            raise OSError(errno.EPERM, "dropped by the firewall")
        self._open(at)
        return None if self._send_frame(packet) else table

    def _send_frame(self, packet: Outgoing) -> bool:
        """Returns False if that is impossible on this device. Raises OSError."""
        interface, source, destination, message, identification, ttl, protocol = packet
        hop = self._hops.get((interface, destination))
        if destination.is_multicast:
            hop = _Hop(interface, ip.multicast_mac(destination))
        elif hop is None or hop.mac is None:
            hop = self._find_hop(interface, destination)
        sock = self._sockets.get(source.version)
        if hop is None or sock is None or (own_mac := mac_address(sock, hop.device)) is None:
            return False
        if hop.mac is None:
            return True  # a raw socket gives no error for a dead peer either
        if isinstance(source, IPv4Address) and isinstance(destination, IPv4Address):
            header = ip.encode_ipv4_header(
                source, destination, identification, len(message), ttl or VRRP_TTL, protocol=protocol
            )
        else:
            hop_limit = ttl or int(LinuxSysctls().read(f"net/ipv6/conf/{hop.device}/hop_limit") or _DEFAULT_HOP_LIMIT)
            header = ip.encode_ipv6_header(IPv6Address(source), IPv6Address(destination), len(message), hop_limit)
        ethertype = _ETHERTYPES[source.version]
        sock.sendto(hop.mac + own_mac + ethertype.to_bytes(2) + header + message, (hop.device, ethertype))
        return True

    # ---- Receiving.

    def complete(self, datagrams: list[Datagram]) -> int:
        """Add those that conntrack has dropped to the datagrams of the raw sockets. Returns the number of frames."""
        if not self._sockets:
            return 0
        arrivals = [arrival for sock in self._sockets.values() for arrival in self._read(sock)]
        admitted = self._admit([arrival for arrival in arrivals if arrival is not None])
        if not admitted and not datagrams:
            return len(arrivals)
        now, drops = self._clock.now, tables.count_conntrack_drops()
        has_dropped = drops is None or drops != self._drop_counts[0]
        if len(arrivals) < _FRAMES_AT_ONCE:
            self._drop_counts.append(drops)
        for datagram in datagrams:
            self._firewall.passed(_received_series(datagram))
        new, lost = self._copies.compare(now, [*map(_content, datagrams)], [*map(_content, admitted)])
        datagrams[:] = [datagrams[position] for position in new]
        for datagram in (admitted[position] for position in lost):
            if self._firewall.may_bypass(_received_series(datagram), now, conntrack_has_dropped=has_dropped):
                self._copies.bypassed(now, _content(datagram))
                datagrams.append(datagram)
        return len(arrivals)

    def _admit(self, arrivals: Sequence[_Arrival]) -> list[Datagram]:
        """The advertisements of our own clusters, as the raw sockets would deliver them."""
        senders = {arrival.advert.source for arrival in arrivals}
        for interface, peer in [place for place, hop in self._hops.items() if hop.mac is None] if senders else ():
            if peer in senders:  # its ARP reply may have come since the last upkeep
                self._find_hop(interface, peer)
        return [
            (at, interface, one.source, one.destination, one.ttl, one.payload, one.protocol, one.identification, 0)
            for at, device, one in arrivals
            for interface in self._admission.interfaces(device, one, self._surroundings)
        ]

    def _read(self, sock: socket.socket) -> Iterator[_Arrival | None]:
        """Yields None for a frame that the kernel would not deliver to a raw socket."""
        for _ in range(_FRAMES_AT_ONCE):
            try:
                frame, ancillary, _, (device, _, kind, hardware, _) = sock.recvmsg(
                    _MAX_FRAME_BYTES, timestamps.ANCILLARY
                )
            except OSError:
                return
            is_for_us = hardware == _ARPHRD_ETHER and kind not in (socket.PACKET_OTHERHOST, socket.PACKET_OUTGOING)
            advert = frames.decode(frame) if is_for_us else None
            if isinstance(advert, frames.Advert) and not advert.cut and _has_sound_header(frame[PACKET]):
                yield _Arrival(self._clock.at(timestamps.read_timestamp(ancillary)), device, advert)
            else:
                yield None

    # ---- The packet sockets.

    def _open(self, at: Micros) -> None:
        """A socket that cannot be opened is tried again at the next call."""
        self._open_until = at + _OPEN_FOR
        if not self._sockets:
            self._drop_counts.extend(2 * [tables.count_conntrack_drops()])
            self._upkeep(at)
        for version in self._versions - self._sockets.keys():
            with suppress(OSError, KernelError):
                self._sockets[version] = self._open_socket(version)

    def _open_socket(self, version: int) -> socket.socket:
        """It is bound to no device. So it gets a frame where IP would get it: behind bonds, bridges and VLANs."""
        kind = socket.SOCK_RAW | socket.SOCK_NONBLOCK
        sock = socket.socket(socket.AF_PACKET, kind, socket.htons(_ETHERTYPES[version]))
        try:
            self._filter(sock, version)
            timestamps.enable_timestamps(sock)
            sock.setsockopt(socket.SOL_SOCKET, socket.SO_PRIORITY, QUEUE_PRIORITY)
            set_receive_buffer(sock, _BUFFER_BYTES, force=True)
            set_send_buffer(sock, _BUFFER_BYTES)
            self._readable.register(sock, EPOLLIN)
        except BaseException:
            sock.close()
            raise
        return sock

    def _filter(self, sock: socket.socket, version: int) -> None:
        ids = {instance.virtual_router_id for instance in self._instances if instance.family == version}
        peers = {peer for _, peer in self._peers if peer.version == version}
        bpf.attach(sock, _frame_filter(version, ids, peers))

    def _close_sockets(self) -> None:
        """The kernel needs 10 to 30 ms to close one, so a thread waits for that."""
        while self._sockets:
            _, sock = self._sockets.popitem()
            self._readable.unregister(sock)
            try:
                network_lock.start_thread(sock.close)
            except RuntimeError:  # there is no room for a thread
                sock.close()

    # ---- Neighbors.

    def _read_neighbors(self, version: int, at: Micros) -> None:
        table = tables.read_neighbors(version)
        if not network_lock.is_busy():  # otherwise the next call gets the late answer
            self._neighbors_read_at[version] = at
        if table is None:
            return
        self._report(self._warnings.update(table))
        if table.is_full:
            self._crowded.add(version)
        elif version in self._crowded and not self._warnings.is_active(table.name):
            self._crowded.remove(version)
            network_lock.Request(partial(self._entries.unpin_all, version)).wait()

    def _upkeep(self, at: Micros) -> None:
        """Keep the MAC addresses of the peers known. Without an entry for a peer, the kernel does not even answer its
        ARP requests. And packets that conntrack drops cause none."""
        self._upkeep_at = at + _UPKEEP_INTERVAL
        own = {address for facts in self._devices.values() for address in facts.addresses}
        self._hops.clear()
        self._peer_macs.clear()
        for interface, peer in self._peers:
            if peer not in own:
                self._find_hop(interface, peer)
        self._surroundings = Surroundings(own, frozenset(self._known_directors()), self._peer_macs)

    def _find_hop(self, interface: str, destination: Address) -> _Hop | None:
        """Look for the neighbor, and pin its entry if its table is full. None if there is no route."""
        facts = self._devices.get(interface)
        index, gateway = 0 if facts is None else facts.index, None
        try:
            if not destination.is_multicast:
                source = self._peers.get((interface, destination))
                (route,) = route_lookups.next_hops([route_lookups.Packet(destination, source, output_device=index)])
                index, gateway = route or (index, None)
            device = socket.if_indextoname(index)
            mac = self._macs.read(_Neighbor(index, gateway or destination, destination.version in self._crowded))
        except (OSError, KernelError):
            return None
        hop = self._hops[interface, destination] = _Hop(device, mac)
        if mac is not None and gateway is None:
            self._peer_macs[destination] = mac
        return hop


def _resolve(entries: NeighborEntries, neighbor: _Neighbor) -> bytes | None:
    return entries.resolve(neighbor.device_index, neighbor.address, pin=neighbor.is_pinned)


def _router_id(payload: bytes, protocol: int) -> bytes:
    return payload[AH_LENGTH if protocol == IPPROTO_AH else 0 :][1:2]


def _series(packet: Outgoing) -> Hashable:
    return packet.interface, packet.destination, _router_id(packet.message, packet.protocol)


def _received_series(datagram: Datagram) -> Hashable:
    _, interface, source, _, _, payload, protocol, _, _ = datagram
    return "from", interface, source, _router_id(payload, protocol)


def _content(datagram: Datagram) -> Hashable:
    """All but the time of arrival, and the number of packets that were dropped before."""
    return datagram[1:-1]


def _has_sound_header(packet: bytes) -> bool:
    """An IPv4 packet must have the right checksum, and be no fragment."""
    if packet[0] >> 4 == 6:
        return True
    return verify(packet[: 4 * (packet[0] & 15)]) and not int.from_bytes(packet[6:8]) & 0x3FFF


def _frame_filter(version: int, ids: Collection[int], peers: Collection[Address]) -> list[bpf.Instruction]:
    """Keep advertisements of these virtual routers that have the TTL 255 or come from a peer.

    The filter sees each packet of a busy director, so it looks at the protocol first.
    """
    protocol, ttl, end_of_source = (PACKET.start + offset for offset in ((9, 8, 12) if version == 4 else (6, 7, 20)))
    words = sorted({int.from_bytes(peer.packed[-4:]) for peer in peers})
    from_peer: list[bpf.Instruction] = [(bpf.LOAD_WORD, 0, 0, end_of_source)]
    for position, word in enumerate(words, 1):
        from_peer += (bpf.JUMP_EQUAL, 0, 1, word), (bpf.JUMP, 0, 0, 2 * (len(words) - position) + 1)
    from_peer.append(bpf.DROP)
    load_id: list[bpf.Instruction] = [(bpf.LOAD_BYTE, 0, 0, PACKET.start + ip.IPV6_HEADER_LENGTH + 1)]
    if version == 4:
        load_id = [
            (bpf.LOAD_HEADER_LENGTH, 0, 0, PACKET.start),
            (bpf.LOAD_BYTE, 0, 0, protocol),
            (bpf.JUMP_EQUAL, 2, 0, IPPROTO_AH),
            (bpf.LOAD_BYTE_INDEXED, 0, 0, PACKET.start + 1),
            (bpf.JUMP, 0, 0, 1),
            (bpf.LOAD_BYTE_INDEXED, 0, 0, PACKET.start + AH_LENGTH + 1),
        ]
    return [
        (bpf.LOAD_BYTE, 0, 0, protocol),
        (bpf.JUMP_EQUAL, 2, 0, IPPROTO_VRRP),
        (bpf.JUMP_EQUAL, 1, 0, IPPROTO_AH),
        bpf.DROP,
        (bpf.LOAD_BYTE, 0, 0, ttl),
        (bpf.JUMP_EQUAL, 0, 1, VRRP_TTL),
        (bpf.JUMP, 0, 0, len(from_peer)),
        *from_peer,
        *load_id,
        *bpf.keep_any_of(sorted(ids)),
        bpf.DROP,
    ]
