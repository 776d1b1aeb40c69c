"""Asks which machines have an address, with ARP or neighbor discovery. It never blocks, so a worker can use it.

The sockets are bound to no device. So they go on working when a device is deleted and made again.
"""

from __future__ import annotations

import errno
import socket
from collections.abc import Collection, Iterable, Iterator
from typing import Final, NamedTuple

from pyvrrp.kernel.sockets import bpf
from pyvrrp.kernel.sockets.packet_socket import Frame, PacketSocket
from pyvrrp.net import Address
from pyvrrp.wire import neighbors

_PROTOCOLS: Final = {4: neighbors.ETHERTYPE_ARP, 6: neighbors.ETHERTYPE_IPV6}
_BUFFER_BYTES: Final = 1 << 20

_LOAD_HELD_ADDRESS: Final[dict[int, tuple[bpf.Instruction, ...]]] = {
    4: (  # of a reply or a gratuitous ARP
        (bpf.LOAD_HALF, 0, 0, neighbors.ARP_OPERATION.start),
        (bpf.JUMP_EQUAL, 5, 0, neighbors.REPLY),
        (bpf.LOAD_WORD, 0, 0, neighbors.ARP_TARGET.start),
        (bpf.TO_X, 0, 0, 0),
        (bpf.LOAD_WORD, 0, 0, neighbors.ARP_SENDER.start),
        (bpf.JUMP_EQUAL_X, 1, 0, 0),
        bpf.DROP,
        (bpf.LOAD_WORD, 0, 0, neighbors.ARP_SENDER.start),
    ),
    6: (  # of a neighbor advertisement; only its last four bytes
        (bpf.LOAD_BYTE, 0, 0, neighbors.IPV6_NEXT_HEADER),
        (bpf.JUMP_EQUAL, 0, 2, neighbors.IPPROTO_ICMPV6),
        (bpf.LOAD_BYTE, 0, 0, neighbors.IPV6_PAYLOAD),
        (bpf.JUMP_EQUAL, 1, 0, neighbors.NEIGHBOR_ADVERTISEMENT),
        bpf.DROP,
        (bpf.LOAD_WORD, 0, 0, neighbors.NEIGHBOR_TARGET.stop - 4),
    ),
}
_MAX_FILTERED: Final = 250
"""With more addresses, the filter passes those for any address. The kernel limits its size."""


class Holder(NamedTuple):
    """A machine that says that it has an address."""

    device: str
    address: Address
    mac: bytes
    is_answer: bool
    """False for an announcement, which does not show that its sender hears this machine."""
    may_be_proxy: bool = False
    """It answers an ordinary ARP request. A router with proxy ARP does that too, but it answers no probe."""


class Holders:
    def __init__(self) -> None:
        self._sockets: dict[int, PacketSocket] = {}
        self._addresses: dict[bytes, Address] = {}

    def listen_for(self, addresses: Iterable[Address]) -> None:
        """Receive the answers and announcements for these addresses too. Raises OSError or KernelError."""
        new = {address.packed: address for address in addresses if address.packed not in self._addresses}
        if not new:
            return
        wanted = self._addresses | new
        for version in {address.version for address in new.values()}:
            program = _filter(version, [address for address in wanted.values() if address.version == version])
            if version in self._sockets:
                self._sockets[version].replace_filter(program)
            else:
                self._sockets[version] = PacketSocket(program, protocol=_PROTOCOLS[version])
                self._sockets[version].set_buffer(_BUFFER_BYTES)
        self._addresses = wanted

    def ask(self, device: str, address: Address, frame: bytes) -> bool:
        """Send a `neighbors.question`. Return False if it was not sent, or if its answer could not be received."""
        if address.packed not in self._addresses:
            return False
        try:
            self._sockets[address.version].send(device, frame, _PROTOCOLS[address.version])
        except OSError as error:
            return error.errno == errno.ENOBUFS  # the device has lost it, as a bond without an LACP partner does
        return True

    def read(self) -> Iterator[Holder]:
        """Yield the senders of the answers and announcements that have arrived."""
        for receiver in self._sockets.values():
            for frame in receiver.receive():
                if frame.kind != socket.PACKET_OTHERHOST and (holder := self._decode(frame)) is not None:
                    yield holder

    def _decode(self, frame: Frame) -> Holder | None:
        found = neighbors.decode_ownership(frame.data)
        if found is None or found.address.packed not in self._addresses:
            return None
        if found.is_reply and found.is_gratuitous:
            return None  # a proxy answers our own announcement
        if found.address.version == 6:
            return Holder(frame.device, found.address, frame.data[neighbors.SOURCE_MAC], is_answer=found.is_reply)
        may_be_proxy = found.is_reply and not found.is_for_all
        return Holder(frame.device, found.address, found.mac, is_answer=found.is_reply, may_be_proxy=may_be_proxy)

    def close(self) -> None:
        for receiver in self._sockets.values():
            receiver.close()
        self._sockets.clear()
        self._addresses.clear()


def _filter(version: int, addresses: Collection[Address]) -> list[bpf.Instruction]:
    program = list(_LOAD_HELD_ADDRESS[version])
    if len(addresses) > _MAX_FILTERED:
        return [*program, bpf.KEEP]
    last_words = [int.from_bytes(address.packed[-4:]) for address in addresses]
    return [*program, *bpf.keep_any_of(last_words), bpf.DROP]
