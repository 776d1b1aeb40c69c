"""Creates socket filters (classic BPF), so that the kernel drops unneeded packets without waking this process.

Advertisements for unknown virtual routers are dropped, unless they contain a VIP of ours. Advertisements
for known ones with a wrong TTL must be counted and logged. They go to a separate socket with a small buffer, so that a
flood of them cannot displace others. The VRRP version is not checked.
"""

from __future__ import annotations

import socket
from array import array
from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from contextlib import suppress
from enum import Enum
from ipaddress import IPv4Address
from itertools import pairwise
from struct import Struct
from typing import Final, TypeAlias

from pyvrrp.errors import KernelError
from pyvrrp.kernel.errors import translated
from pyvrrp.net import IPPROTO_AH, IPPROTO_VRRP, VRRP_TTL, Address

Instruction: TypeAlias = tuple[int, int, int, int]
"""Operation code, jump if true, jump if false, operand (jumps are relative to the next instruction)."""

LOAD_WORD: Final = 0x20  # A = packet[k:k + 4]
LOAD_HALF: Final = 0x28
LOAD_BYTE: Final = 0x30  # A = packet[k]
LOAD_BYTE_INDEXED: Final = 0x50  # A = packet[X + k]
_LOAD_HALF_INDEXED: Final = 0x48
LOAD_HEADER_LENGTH: Final = 0xB1  # X = 4 * (packet[k] & 15)
AND: Final = 0x54  # A &= k
JUMP_EQUAL: Final = 0x15  # A == k
JUMP_EQUAL_X: Final = 0x1D  # A == X
RETURN: Final = 0x06  # bytes of the packet to keep
_LOAD_IMMEDIATE: Final = 0x00  # A = k
_LOAD_X_IMMEDIATE: Final = 0x01  # X = k
_LOAD_WORD_INDEXED: Final = 0x40  # A = packet[X + k:X + k + 4]
JUMP: Final = 0x05  # k instructions further
TO_X: Final = 0x07  # X = A
_JUMP_GREATER: Final = 0x25  # A > k
_JUMP_GREATER_X: Final = 0x2D  # A > X
_SUBTRACT: Final = 0x14  # A -= k
_OR_X: Final = 0x4C  # A |= X
_SHIFT_RIGHT_X: Final = 0x7C  # A >>= X
_STORE: Final = 0x02  # memory[k] = A
_LOAD_MEMORY: Final = 0x60  # A = memory[k]
_LOAD_X_MEMORY: Final = 0x61  # X = memory[k]
_FIND_ATTRIBUTE: Final = 0xFFFFF00C  # with LOAD_WORD: A = offset of netlink attribute X behind A, or 0

_FIND_MARK: Final = 0xFFFFF014  # with LOAD_WORD: A = the mark of the packet
_DISCARD, _CONTINUE = 2, 0xFFFFFFFF  # results of a filter for a device: drop the packet, or ask the next filter

DROP: Final[Instruction] = (RETURN, 0, 0, 0)
KEEP: Final[Instruction] = (RETURN, 0, 0, 0xFFFFFFFF)

_INSTRUCTION = Struct("=HBBI")
_PROGRAM = Struct("@HP")
_SO_ATTACH_FILTER: Final = 26
_SO_DETACH_FILTER: Final = 27
_TTL_OFFSET: Final = 8
_PROTOCOL_OFFSET: Final = 9
_HOP_LIMIT_OFFSET: Final = 7
_DESTINATION_OFFSET: Final = {4: 16, 6: 24}
"""Offset in the IP header, by IP version."""
_MULTICAST6: Final = 0xFF
"""The first byte of an IPv6 multicast address."""
_NETWORK_HEADER: Final = 0xFFF00000
"""SKF_NET_OFF: offsets count from the IP header, wherever the packet begins."""
_PORT_OFFSET: Final = 2
"""Offset of the destination port in the UDP header."""
_VIRTUAL_ROUTER_ID_OFFSET: Final = 1
_PRIORITY_OFFSET: Final = 2
_ADDRESS_OFFSET: Final = {4: 8, 6: 20}
"""Offset of the last four bytes of the first address in a VRRP message, by IP version."""
_AH_LENGTH: Final = 24
_BFD_STATE_OFFSET: Final = 9
_BFD_INIT_OR_UP: Final = 0x80
"""The bit that is set in the states Init and Up, but not in AdminDown and Down."""
_YOUR_DISCRIMINATOR_OFFSET: Final = 16
_IDS: Final = 256
_NETLINK_TYPE_OFFSET: Final = 4
_NETLINK_PORT_OFFSET: Final = 12
_FAMILY_OFFSET: Final = 16
_DESTINATION_LENGTH_OFFSET: Final = 17
_ATTRIBUTES_OFFSET: Final = 28
"""Offset of the attributes in netlink messages about routes and rules, from the netlink header."""
_ATTRIBUTE_HEADER: Final = 4
_ROUTE_TYPE_OFFSET: Final = 23
_RTN_UNICAST: Final = 1
_RTN_LOCAL: Final = 2
_RTM_NEWROUTE: Final = 24
_RTM_DELROUTE: Final = 25
_RTM_DELRULE: Final = 33
_RTA_DST: Final = 1
_FRA_PRIORITY: Final = 6
_LARGEST_JUMP: Final = 255
_MAX_NUMBERS: Final = 3500
"""Maximum number of addresses or BFD sessions in a filter, because it can have 4096 instructions."""
_MAX_COMPARISONS: Final = 250
"""Maximum number of comparisons, because a conditional jump has 8 bits."""
MAX_RANGES: Final = 640
"""Maximum number of IPv4 address ranges in a filter for routes. IPv6 gets half as many. Each needs 3 instructions."""

DROP_ALL: Final[Sequence[Instruction]] = (DROP,)


class Part(Enum):
    """The part of the advertisements that a socket receives."""

    ALL = "all"
    STRAY = "a TTL other than 255"
    """Forwarded by a router, or forged. These are only counted and logged."""


def vrrp_filter(
    version: int,
    virtual_router_ids: Iterable[int],
    part: Part = Part.ALL,
    protocol: int = IPPROTO_VRRP,
    *,
    on_link: bool = False,
    group: Address | None = None,
    addresses: Iterable[Address] = (),
) -> Sequence[Instruction]:
    """Create a filter that keeps advertisements for these virtual routers. `version` is the IP version.

    Those of other virtual routers are kept too if their first address is one of `addresses`.

    A packet from a raw IPv4 socket begins with the IP header, one from a raw IPv6 socket with the VRRP message. With
    the protocol AH (IPv4 only) the VRRP message is behind an authentication header. With `on_link` the TTL must be 255,
    so no router has forwarded the packet. With `group` the destination must be this address; ``::`` stands for all that
    are not multicast.
    """
    to_group = () if group is None else _check_destination(group)
    if version == 6:
        # The packet has no IP header, but the filter can still read it.
        hop_limit = _check_ttl(_NETWORK_HEADER + _HOP_LIMIT_OFFSET, part, on_link=on_link)
        return *to_group, *hop_limit, *_check_routers(version, virtual_router_ids, addresses)
    behind: Sequence[Instruction] = ()
    offset = 0
    if protocol == IPPROTO_AH:
        behind = ((LOAD_BYTE_INDEXED, 0, 0, 0), (JUMP_EQUAL, 1, 0, IPPROTO_VRRP), DROP)
        offset = _AH_LENGTH
    return (
        (LOAD_BYTE, 0, 0, _PROTOCOL_OFFSET),
        (JUMP_EQUAL, 1, 0, protocol),
        DROP,
        *to_group,
        *_check_ttl(_TTL_OFFSET, part, on_link=on_link),
        (LOAD_HEADER_LENGTH, 0, 0, 0),
        *behind,
        *_check_routers(version, virtual_router_ids, addresses, offset),
    )


def _check_destination(group: Address) -> Sequence[Instruction]:
    """Drop packets with another destination."""
    start = _NETWORK_HEADER + _DESTINATION_OFFSET[group.version]
    if group.is_unspecified:
        return (LOAD_BYTE, 0, 0, start), (JUMP_EQUAL, 0, 1, _MULTICAST6), DROP
    words = [int.from_bytes(group.packed[at : at + 4], "big") for at in range(0, len(group.packed), 4)]
    steps: list[Instruction] = []
    for number, word in enumerate(words):
        steps += [(LOAD_WORD, 0, 0, start + 4 * number), (JUMP_EQUAL, 1, 0, word), DROP]
    return steps


def _check_ttl(offset: int, part: Part, *, on_link: bool) -> Sequence[Instruction]:
    if not on_link:
        return ()
    wrong = part is Part.STRAY
    return (LOAD_BYTE, 0, 0, offset), (JUMP_EQUAL, int(not wrong), int(wrong), VRRP_TTL), DROP


def _check_routers(
    version: int, virtual_router_ids: Iterable[int], addresses: Iterable[Address], offset: int = 0
) -> Sequence[Instruction]:
    """The last part of a filter. The message begins at `offset`, for IPv4 behind the IP header.

    If a packet is too short, a load fails and the packet is dropped. If all 256 IDs are wanted, none is compared.
    """
    byte, word = (LOAD_BYTE_INDEXED, _LOAD_WORD_INDEXED) if version == 4 else (LOAD_BYTE, LOAD_WORD)
    ids = sorted(set(virtual_router_ids))
    load_id = byte, 0, 0, offset + _VIRTUAL_ROUTER_ID_OFFSET
    if len(ids) == _IDS:
        return load_id, KEEP
    words = sorted({int.from_bytes(address.packed[-4:], "big") for address in addresses if address.version == version})
    load_address = word, 0, 0, offset + _ADDRESS_OFFSET[version]
    others = (load_address, *keep_any_of(words[:_MAX_NUMBERS])) if words else ()
    return load_id, *keep_any_of(ids), *others, DROP


def keep_any_of(numbers: Sequence[int]) -> Iterator[Instruction]:
    """Keep the packet if A is one of these numbers. Otherwise continue."""
    for start in range(0, len(numbers), _LARGEST_JUMP):
        part = numbers[start : start + _LARGEST_JUMP]
        yield from ((JUMP_EQUAL, len(part) - position, 0, number) for position, number in enumerate(part))
        yield from ((JUMP, 0, 0, 1), KEEP)


def netlink_filter(kind: int | None, port: int) -> Sequence[Instruction]:
    """Create a filter for netlink messages. It drops those that the socket with this port caused.

    `kind`: only those of this type.
    """
    # The filter reads numbers in network byte order, but netlink uses that of the machine.
    is_kind: Sequence[Instruction] = ()
    if kind is not None:
        is_kind = (LOAD_HALF, 0, 0, _NETLINK_TYPE_OFFSET), (JUMP_EQUAL, 0, 3, socket.htons(kind))
    return (
        *is_kind,
        (LOAD_WORD, 0, 0, _NETLINK_PORT_OFFSET),
        (JUMP_EQUAL, 0, 1, socket.htonl(port)),
        DROP,
        KEEP,
    )


def udp_filter(port: int) -> Sequence[Instruction]:
    """Create a filter for IPv4 packets that keeps those to this UDP port."""
    return (
        (LOAD_BYTE, 0, 0, _PROTOCOL_OFFSET),
        (JUMP_EQUAL, 1, 0, socket.IPPROTO_UDP),
        DROP,
        (LOAD_HEADER_LENGTH, 0, 0, 0),
        (_LOAD_HALF_INDEXED, 0, 0, _PORT_OFFSET),
        (JUMP_EQUAL, 1, 0, port),
        DROP,
        KEEP,
    )


def raw_port_filter(version: int, ports: Sequence[int]) -> Sequence[Instruction]:
    """Create a filter for a raw socket of TCP that keeps the packets to these ports. Only IPv4 has its header there."""
    skip_header = (LOAD_HEADER_LENGTH if version == 4 else _LOAD_X_IMMEDIATE, 0, 0, 0)
    comparisons = ((JUMP_EQUAL, len(ports) - index, 0, port) for index, port in enumerate(ports))
    return (skip_header, (_LOAD_HALF_INDEXED, 0, 0, _PORT_OFFSET), *comparisons, DROP, KEEP)


def unmarked_filter(group: IPv4Address, mark: int) -> Sequence[Instruction]:
    """Create a filter for a device (tc) that drops packets to this address unless they have the mark (SO_MARK)."""
    return (
        (LOAD_WORD, 0, 0, _FIND_MARK),
        (JUMP_EQUAL, 3, 0, mark),
        (LOAD_WORD, 0, 0, _NETWORK_HEADER + _DESTINATION_OFFSET[4]),
        (JUMP_EQUAL, 0, 1, int(group)),
        (RETURN, 0, 0, _DISCARD),
        (RETURN, 0, 0, _CONTINUE),
    )


def bfd_filter(discriminators: Iterable[int]) -> Sequence[Instruction]:
    """Create a filter that keeps BFD packets for these sessions, and those that have no session number yet.

    The packets of a UDP socket begin with the UDP header. With too many sessions for a filter, all numbers are kept.
    """
    known = tuple(discriminators)
    any_number = (JUMP_EQUAL, 1, 0, 0), KEEP
    return (
        (LOAD_WORD, 0, 0, _YOUR_DISCRIMINATOR_OFFSET),
        *(keep_any_of(known) if len(known) <= _MAX_NUMBERS else any_number),
        (JUMP_EQUAL, 1, 0, 0),
        DROP,
        (LOAD_BYTE, 0, 0, _BFD_STATE_OFFSET),
        (AND, 0, 0, _BFD_INIT_OR_UP),
        (JUMP_EQUAL, 0, 1, 0),
        KEEP,
        DROP,
    )


def detach(sock: socket.socket) -> None:
    """Remove the socket's filter, if it has one."""
    with translated("detach a socket filter"), suppress(FileNotFoundError):
        sock.setsockopt(socket.SOL_SOCKET, _SO_DETACH_FILTER, 0)


def removed_routing_filter(
    port: int, prefixes: Iterable[tuple[int, bytes]], priorities: Iterable[int], max_ranges: int = MAX_RANGES
) -> Sequence[Instruction]:
    """Create a filter for netlink messages that keeps removals of certain routes and rules, and additions of routes.

    Changes by the socket with the netlink port `port` are dropped. `prefixes` are the destinations of the routes:
    length and address. `priorities` are those of the rules. If there are many of either, others are kept too.
    """
    destinations = set(prefixes)
    lengths = sorted({length for length, _ in destinations})
    routes = (
        (LOAD_BYTE, 0, 0, _DESTINATION_LENGTH_OFFSET),
        *((JUMP_EQUAL, len(lengths) - position, 0, length) for position, length in enumerate(lengths)),
        DROP,
        *_routes_that_contain([address for _, address in destinations], max_ranges),
    )
    # The filter reads numbers in network byte order, but netlink uses that of the machine.
    rules = (
        *_attribute(_FRA_PRIORITY),
        (_LOAD_WORD_INDEXED, 0, 0, _ATTRIBUTE_HEADER),
        *_any_of(sorted(socket.htonl(priority) for priority in priorities)),
    )
    return (
        (LOAD_WORD, 0, 0, _NETLINK_PORT_OFFSET),
        (JUMP_EQUAL, 0, 1, socket.htonl(port)),
        DROP,
        (LOAD_HALF, 0, 0, _NETLINK_TYPE_OFFSET),
        (JUMP_EQUAL, 0, 1, socket.htons(_RTM_DELRULE)),
        (JUMP, 0, 0, len(routes) + 3),
        (JUMP_EQUAL, 2, 0, socket.htons(_RTM_NEWROUTE)),
        (JUMP_EQUAL, 1, 0, socket.htons(_RTM_DELROUTE)),
        DROP,
        *routes,
        *rules,
    )


def network_filter(
    gateways: Collection[bytes], without: Iterable[int], max_ranges: int = MAX_RANGES
) -> Sequence[Instruction]:
    """Create a filter for netlink messages that keeps local routes, and unicast routes that contain a gateway.

    It drops unicast routes that have one of the attributes `without`.
    """
    program = [(LOAD_BYTE, 0, 0, _ROUTE_TYPE_OFFSET), (JUMP_EQUAL, 0, 1, _RTN_LOCAL), KEEP]
    program += (JUMP_EQUAL, 1, 0, _RTN_UNICAST), DROP
    for kind in without:
        program += (*_attribute(kind), (JUMP_EQUAL, 1, 0, 0), DROP)
    return (*program, *_routes_that_contain(gateways, max_ranges))


def _routes_that_contain(addresses: Collection[bytes], max_ranges: int) -> Iterator[Instruction]:
    """Keep the message if the destination of its route contains one of these addresses. Otherwise drop it.

    Some other routes pass too: the four words of IPv6 addresses are compared independently of each other, and many
    addresses are merged into ranges.
    """
    for family, size, limit in ((socket.AF_INET, 4, max_ranges), (socket.AF_INET6, 16, max_ranges // 8)):
        if of_family := [address for address in addresses if len(address) == size]:
            steps: list[Instruction] = []
            for offset in range(0, size, 4):
                words = {int.from_bytes(address[offset : offset + 4]) for address in of_family}
                steps += (*_load_destination_word(offset), *_check_overlap(_ranges(words, limit)))
            yield from ((LOAD_BYTE, 0, 0, _FAMILY_OFFSET), (JUMP_EQUAL, 1, 0, family), (JUMP, 0, 0, len(steps) + 1))
            yield from (*steps, KEEP)
    yield DROP


def _load_destination_word(offset: int) -> Sequence[Instruction]:
    """Set A to the lowest and X to the highest value that the word at this offset has within a route's destination.

    Keep the message if the prefix ends before this word.
    """
    host_mask, lowest = 0, 1  # places in the filter's memory
    return (
        (LOAD_BYTE, 0, 0, _DESTINATION_LENGTH_OFFSET),
        (_JUMP_GREATER, 1, 0, 8 * offset),
        KEEP,
        # The host mask is 0xFFFFFFFF >> min(32, prefix bits in this word). The kernel shifts by 31 bits at most.
        (_SUBTRACT, 0, 0, 8 * offset + 1),
        (_JUMP_GREATER, 0, 1, 31),
        (_LOAD_IMMEDIATE, 0, 0, 31),
        (TO_X, 0, 0, 0),
        (_LOAD_IMMEDIATE, 0, 0, 0x7FFFFFFF),
        (_SHIFT_RIGHT_X, 0, 0, 0),
        (_STORE, 0, 0, host_mask),
        *_attribute(_RTA_DST),
        (_LOAD_WORD_INDEXED, 0, 0, _ATTRIBUTE_HEADER + offset),
        (_STORE, 0, 0, lowest),
        (_LOAD_X_MEMORY, 0, 0, host_mask),
        (_OR_X, 0, 0, 0),
        (TO_X, 0, 0, 0),
        (_LOAD_MEMORY, 0, 0, lowest),
    )


def _check_overlap(ranges: Sequence[tuple[int, int]]) -> Iterator[Instruction]:
    """Drop the message unless the numbers from A to X overlap one of these sorted ranges.

    The first range that does not end before A decides: it must not begin after X.
    """
    for position, (first, last) in enumerate(ranges, 1):
        to_decision = 3 * (len(ranges) - position) + 1
        yield from ((_JUMP_GREATER, 2, 0, last), (_LOAD_IMMEDIATE, 0, 0, first), (JUMP, 0, 0, to_decision))
    yield from (DROP, (_JUMP_GREATER_X, 0, 1, 0), DROP)


def _ranges(numbers: Collection[int], limit: int) -> list[tuple[int, int]]:
    """Cover the numbers with at most `limit` ranges, which leave out the widest gaps."""
    gaps = sorted(pairwise(sorted(numbers)), key=lambda gap: gap[0] - gap[1])[: limit - 1]
    bounds = [min(numbers), *(bound for gap in sorted(gaps) for bound in gap), max(numbers)]
    return list(zip(bounds[::2], bounds[1::2], strict=True))


def _attribute(kind: int) -> Sequence[Instruction]:
    """Set X to the offset of an attribute in a netlink message about routing, or to 0 if it is missing."""
    return (
        (_LOAD_IMMEDIATE, 0, 0, _ATTRIBUTES_OFFSET),
        (_LOAD_X_IMMEDIATE, 0, 0, kind),
        (LOAD_WORD, 0, 0, _FIND_ATTRIBUTE),
        (TO_X, 0, 0, 0),
    )


def _any_of(words: Sequence[int]) -> Sequence[Instruction]:
    """Keep the packet if A is one of these numbers. Otherwise drop it."""
    if len(words) > _MAX_COMPARISONS:
        return (KEEP,)
    compare = ((JUMP_EQUAL, len(words) - position, 0, word) for position, word in enumerate(words))
    return (*compare, DROP, KEEP)


def pack(program: Sequence[Instruction]) -> bytes:
    """The program in the kernel's format."""
    return b"".join(_INSTRUCTION.pack(*instruction) for instruction in program)


def attach(sock: socket.socket, program: Sequence[Instruction]) -> None:
    """Set the filter of a socket. It applies to packets that arrive from then on."""
    code = array("B", pack(program))
    with translated("attach a socket filter"):
        sock.setsockopt(socket.SOL_SOCKET, _SO_ATTACH_FILTER, _PROGRAM.pack(len(program), code.buffer_info()[0]))


def attach_what_fits(
    sock: socket.socket, program: Sequence[Instruction], shorter: Callable[[], Sequence[Instruction]]
) -> None:
    """Set a filter whose size depends on the configuration. If it does not fit, use the one that `shorter` creates.

    The old and the new filter must fit into net.core.optmem_max together, which is 20 KiB before Linux 6.9.
    """
    try:
        attach(sock, program)
    except KernelError:
        detach(sock)
        attach(sock, shorter())
        with suppress(KernelError):
            attach(sock, program)
