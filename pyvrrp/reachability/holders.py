"""Asks which machines have an address, with ARP or neighbor discovery. It never blocks, so a worker can use it.

The sockets are bound to no device. So they go on working when a device is deleted and made again.
"""

from __future__ import annotations

import errno
import socket
from collections.abc import Collection, Iterable, Iterator
from typing import Final, NamedTuple

from pyvrrp.kernel import bpf
from pyvrrp.kernel.packet_socket import Frame, PacketSocket
from pyvrrp.net import Address
from pyvrrp.wire import neighbors

_PROTOCOLS: Final = {4: neighbors.ETHERTYPE_ARP, 6: neighbors.ETHERTYPE_IPV6}
_BUFFER_BYTES: Final = 1 << 20
# Positions in an Ethernet frame.
_SOURCE_MAC: Final = slice(6, 12)
_ARP_OPERATION: Final = slice(20, 22)
_ARP_SENDER_MAC: Final = slice(22, 28)
_ARP_SENDER: Final = slice(28, 32)
_ARP_TARGET: Final = slice(38, 42)
_NEXT_HEADER: Final = 20
_HOP_LIMIT: Final = 21
_ICMP_TYPE: Final = 54
_NEIGHBOR_FLAGS: Final = 58
_NEIGHBOR_TARGET: Final = slice(62, 78)
_SOLICITED: Final = 0x40

_LOAD_CLAIMED_ADDRESS: Final[dict[int, tuple[bpf.Instruction, ...]]] = {
    4: (  # of a reply or a gratuitous ARP
        (bpf.LOAD_HALF, 0, 0, _ARP_OPERATION.start),
        (bpf.JUMP_EQUAL, 5, 0, neighbors.REPLY),
        (bpf.LOAD_WORD, 0, 0, _ARP_TARGET.start),
        (bpf.TO_X, 0, 0, 0),
        (bpf.LOAD_WORD, 0, 0, _ARP_SENDER.start),
        (bpf.JUMP_EQUAL_X, 1, 0, 0),
        bpf.DROP,
        (bpf.LOAD_WORD, 0, 0, _ARP_SENDER.start),
    ),
    6: (  # of a neighbor advertisement; only its last four bytes
        (bpf.LOAD_BYTE, 0, 0, _NEXT_HEADER),
        (bpf.JUMP_EQUAL, 0, 2, neighbors.IPPROTO_ICMPV6),
        (bpf.LOAD_BYTE, 0, 0, _ICMP_TYPE),
        (bpf.JUMP_EQUAL, 1, 0, neighbors.NEIGHBOR_ADVERTISEMENT),
        bpf.DROP,
        (bpf.LOAD_WORD, 0, 0, _NEIGHBOR_TARGET.stop - 4),
    ),
}
_MAX_FILTERED: Final = 250
"""With more addresses, the filter passes all claims. The kernel limits its size."""


class Claim(NamedTuple):
    """A machine says that it has an address."""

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
        """Receive the claims of these addresses too. Raises OSError or KernelError."""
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

    def read(self) -> Iterator[Claim]:
        """Yield the claims that have arrived."""
        for version, receiver in self._sockets.items():
            decode = self._decode_arp if version == 4 else self._decode_advertisement
            for frame in receiver.receive():
                if frame.kind != socket.PACKET_OTHERHOST and (claim := decode(frame)) is not None:
                    yield claim

    def _decode_arp(self, frame: Frame) -> Claim | None:
        data = frame.data
        address = self._addresses.get(data[_ARP_SENDER])
        if address is None or len(data) < _ARP_TARGET.stop:
            return None
        is_reply = int.from_bytes(data[_ARP_OPERATION]) == neighbors.REPLY
        is_gratuitous = data[_ARP_SENDER] == data[_ARP_TARGET]
        if is_reply and is_gratuitous:
            return None  # a proxy answers our own announcement
        if is_reply and data[_ARP_TARGET] != bytes(4):
            return Claim(frame.device, address, data[_ARP_SENDER_MAC], is_answer=True, may_be_proxy=True)
        return Claim(frame.device, address, data[_ARP_SENDER_MAC], is_answer=is_reply)

    def _decode_advertisement(self, frame: Frame) -> Claim | None:
        data = frame.data
        address = self._addresses.get(data[_NEIGHBOR_TARGET])
        if address is None or data[_HOP_LIMIT] != neighbors.HOP_LIMIT:  # a lower one comes from another network
            return None
        return Claim(frame.device, address, data[_SOURCE_MAC], is_answer=bool(data[_NEIGHBOR_FLAGS] & _SOLICITED))

    def close(self) -> None:
        for receiver in self._sockets.values():
            receiver.close()
        self._sockets.clear()
        self._addresses.clear()


def _filter(version: int, addresses: Collection[Address]) -> list[bpf.Instruction]:
    program = list(_LOAD_CLAIMED_ADDRESS[version])
    if len(addresses) > _MAX_FILTERED:
        return [*program, bpf.KEEP]
    last_words = [int.from_bytes(address.packed[-4:]) for address in addresses]
    return [*program, *bpf.keep_any_of(last_words), bpf.DROP]
