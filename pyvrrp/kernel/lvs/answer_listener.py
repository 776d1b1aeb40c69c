"""Listens for answers to clients: UDP datagrams, and TCP segments with data.

The counters of IPVS cannot tell that. They also count the resets and ICMP errors with which a dead server refuses its
clients. The socket filter decides alone, and passes on only a number, so this process reads no foreign data.
"""

from __future__ import annotations

import socket
from collections.abc import Iterator, Sequence
from typing import Final, NamedTuple

from pyvrrp.kernel.sockets import bpf
from pyvrrp.kernel.sockets.packet_socket import PacketSocket
from pyvrrp.model.endpoint import Endpoint

MAX_GROUPS: Final = 16
"""The filter cuts a packet to the number of its group, so each packet must have this many bytes."""
MAX_SENDERS: Final = 4
"""The limit for each group. All packets of this machine pass the filter, so it must be short."""
_ETHERTYPE: Final = 0xFFFFF000
"""SKF_AD_PROTOCOL: it also exists on devices without an Ethernet header."""
_IP_HEADER: Final = 0xFFF00000
"""SKF_NET_OFF."""
_JUMP_IF_SET: Final = 0x45
_TCP_FLAGS_AT: Final = 13
_PUSH: Final = 0x08
"""The last segment of each answer has this flag."""


class _Layout(NamedTuple):
    ethertype: int
    protocol_at: int
    source_at: int
    length: int


_LAYOUTS: Final = {4: _Layout(0x0800, 9, 12, 20), 6: _Layout(0x86DD, 6, 8, 40)}


class Sender(NamedTuple):
    protocol: int
    """IPPROTO_TCP or IPPROTO_UDP."""
    endpoint: Endpoint
    """Port 0 means any port."""


class AnswerListener:
    def __init__(self) -> None:
        """Raises OSError and KernelError."""
        self._socket = PacketSocket()

    def fileno(self) -> int:
        return self._socket.fileno()

    def close(self) -> None:
        self._socket.close()

    def listen(self, groups: Sequence[Sequence[Sender]]) -> None:
        """Listen for these groups of senders, and forget what was heard before. Raises KernelError."""
        program: list[bpf.Instruction] = []
        for index, senders in enumerate(groups):
            for sender in senders:
                program += _match(sender, index + 1)
        self._socket.replace_filter(bpf.DROP_ALL)
        self.heard()
        self._socket.replace_filter([*program, bpf.DROP])

    def heard(self) -> set[int]:
        """Return the indexes of the groups that have sent an answer since the last call."""
        return {len(frame.data) - 1 for frame in self._socket.receive()}


def _match(sender: Sender, result: int) -> Iterator[bpf.Instruction]:
    """Return `result` for an answer of this sender. Otherwise continue."""
    address, port = sender.endpoint.address, sender.endpoint.port
    layout = _LAYOUTS[address.version]
    tests = [(bpf.LOAD_WORD, _ETHERTYPE, bpf.JUMP_EQUAL, layout.ethertype)]
    for at in reversed(range(0, len(address.packed), 4)):
        word = int.from_bytes(address.packed[at : at + 4])
        tests.append((bpf.LOAD_WORD, _IP_HEADER + layout.source_at + at, bpf.JUMP_EQUAL, word))
    tests.append((bpf.LOAD_BYTE, _IP_HEADER + layout.protocol_at, bpf.JUMP_EQUAL, sender.protocol))
    if port:
        tests.append((bpf.LOAD_HALF, _IP_HEADER + layout.length, bpf.JUMP_EQUAL, port))
    if sender.protocol == socket.IPPROTO_TCP:
        tests.append((bpf.LOAD_BYTE, _IP_HEADER + layout.length + _TCP_FLAGS_AT, _JUMP_IF_SET, _PUSH))
    for number, (load, offset, jump, value) in enumerate(tests, 1):
        yield load, 0, 0, offset
        yield jump, 0, 2 * (len(tests) - number) + 1, value
    yield bpf.RETURN, 0, 0, result
