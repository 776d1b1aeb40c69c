"""Finds out whether DNAT can lead a connection of this machine to another place, as for the port of a container.

Only the destination port of a rule is compared. So in doubt, a rule applies. iptables counts too: it is either a front
end of nftables, or its legacy table `nat` applies to each port.
"""

from __future__ import annotations

import errno
import operator
from collections.abc import Iterator
from contextlib import closing, suppress
from pathlib import Path
from struct import Struct
from typing import Final, NamedTuple

from pyvrrp.errors import KernelError
from pyvrrp.kernel.netlink import Netlink, attribute, attributes

_NETLINK_NETFILTER: Final = 12
_GET_CHAIN, _GET_RULE = 10 << 8 | 4, 10 << 8 | 7
_HEADER: Final = Struct("=B3x")
"""struct nfgenmsg: the family."""
_FAMILIES: Final = {4: (1, 2), 6: (1, 10)}
"""By IP version: inet, and ip or ip6."""
_LEGACY_TABLES: Final = {4: "/proc/thread-self/net/ip_tables_names", 6: "/proc/thread-self/net/ip6_tables_names"}
_NO_NFTABLES: Final = (errno.EINVAL, errno.EOPNOTSUPP, errno.EPROTONOSUPPORT)
_MAX_RULES: Final = 1000
"""Advertisements wait while the rules are read. With more of them, one may apply."""

# The attributes of chains, rules and expressions (linux/netfilter/nf_tables.h). Their numbers are big-endian.
_TABLE, _CHAIN_NAME, _CHAIN_HOOK, _CHAIN_TYPE, _HOOK_NUMBER = 1, 3, 4, 7, 1
_RULE_CHAIN, _RULE_EXPRESSIONS = 2, 4
_NAME, _DATA = 1, 2
_VALUE, _VERDICT, _VERDICT_CHAIN = 1, 2, 2
_OPERATOR, _OPERAND, _LAST_OPERAND = 2, 3, 4
_PAYLOAD_PLACE: Final = (2, 3, 4)
_LOOKUP_RESULT, _MATCH_INFO = 3, 3
_LENGTH: Final = Struct("=H")
_OUTPUT: Final = 3
_DESTINATION_PORT: Final = (2, 2, 2)
"""In the transport header, at offset 2, with 2 bytes."""
_COMPARISONS: Final = (operator.eq, operator.ne, operator.lt, operator.le, operator.gt, operator.ge)
_PORT_MATCHES: Final = {b"tcp\0": Struct("=4xHH3xB"), b"udp\0": Struct("=4xHHB")}
"""struct xt_tcp and xt_udp of iptables: the first and the last destination port, and what is inverted."""
_INVERTED_PORT: Final = 2
_NAT_TARGETS: Final = (b"DNAT\0", b"REDIRECT\0", b"NETMAP\0")


class _Chain(NamedTuple):
    """Its names end with a null byte. An empty `name` stands for all chains of the table."""

    family: int
    table: bytes
    name: bytes


class _Expression(NamedTuple):
    name: bytes
    data: dict[int, bytes]

    def number(self, kind: int) -> int:
        return int.from_bytes(self.data.get(kind, b""))

    def value(self, kind: int) -> int:
        return int.from_bytes(attributes(self.data[kind])[_VALUE])


def may_redirect(version: int, port: int) -> bool:
    """Whether a rule may change the destination of a local program's connection to this port."""
    with suppress(FileNotFoundError):
        if b"nat" in Path(_LEGACY_TABLES[version]).read_bytes().split():
            return True
    try:
        with closing(Netlink(_NETLINK_NETFILTER)) as netlink:
            return _finds_nat(netlink, list(_output_chains(netlink, version)), port)
    except KernelError as error:
        return error.errno not in _NO_NFTABLES


def _output_chains(netlink: Netlink, version: int) -> Iterator[_Chain]:
    for family in _FAMILIES[version]:
        for body in netlink.dump(_GET_CHAIN, 0, _HEADER.pack(family), "list the chains of nftables"):
            found = attributes(body, _HEADER.size) if b"nat\0" in body else {}
            hook = int.from_bytes(attributes(found.get(_CHAIN_HOOK, b"")).get(_HOOK_NUMBER, b""))
            if found.get(_CHAIN_TYPE) == b"nat\0" and hook == _OUTPUT:
                yield _Chain(family, found[_TABLE], found[_CHAIN_NAME])


def _finds_nat(netlink: Netlink, chains: list[_Chain], port: int) -> bool:
    """Follow the rules that can apply to the port. The chains to which they jump are added to `chains`."""
    count = 0
    for chain in chains:
        for rule in _rules(netlink, chain):
            if (count := count + 1) > _MAX_RULES:
                return True
            for expression in rule if _can_apply(rule, port) else ():
                if _is_nat(expression):
                    return True
                if (name := _jump_target(expression)) is not None and chain._replace(name=name) not in chains:
                    chains.append(chain._replace(name=name))
    return False


def _rules(netlink: Netlink, chain: _Chain) -> Iterator[list[_Expression]]:
    request = _HEADER.pack(chain.family) + attribute(_TABLE, chain.table)
    request += attribute(_RULE_CHAIN, chain.name) if chain.name else b""
    for bodies in netlink.dump_in_parts(_GET_RULE, request, "list the rules of nftables"):
        for body in bodies:
            yield list(_expressions(attributes(body, _HEADER.size).get(_RULE_EXPRESSIONS, b"")))


def _expressions(elements: bytes) -> Iterator[_Expression]:
    """Each is a nested attribute with the same number."""
    while elements:
        (length,) = _LENGTH.unpack_from(elements)
        found = attributes(elements[4:length])
        yield _Expression(found[_NAME].rstrip(b"\0"), attributes(found.get(_DATA, b"")))
        elements = elements[length:]


def _can_apply(rule: list[_Expression], port: int) -> bool:
    """False if the rule demands other destination ports."""
    is_port_loaded = False
    for expression in rule:
        name, data = expression
        if name == b"payload":
            is_port_loaded = tuple(map(expression.number, _PAYLOAD_PLACE)) == _DESTINATION_PORT
        elif name == b"cmp" and is_port_loaded:
            if not _COMPARISONS[expression.number(_OPERATOR)](port, expression.value(_OPERAND)):
                return False
        elif name == b"range" and is_port_loaded:
            is_inside = expression.value(_OPERAND) <= port <= expression.value(_LAST_OPERAND)
            if is_inside == bool(expression.number(_OPERATOR)):
                return False
        elif name == b"match" and data[_NAME] in _PORT_MATCHES:
            first, last, inverted = _PORT_MATCHES[data[_NAME]].unpack_from(data[_MATCH_INFO])
            if (first <= port <= last) == bool(inverted & _INVERTED_PORT):
                return False
        else:
            is_port_loaded = False
    return True


def _is_nat(expression: _Expression) -> bool:
    name, data = expression
    return name in (b"nat", b"redir") or (name == b"target" and data[_NAME] in _NAT_TARGETS)


def _jump_target(expression: _Expression) -> bytes | None:
    """The name of a chain. It is empty for a verdict map, which can name any chain."""
    name, data = expression
    if name == b"immediate":
        return attributes(attributes(data[_DATA]).get(_VERDICT, b"")).get(_VERDICT_CHAIN)
    return b"" if name == b"lookup" and data.get(_LOOKUP_RESULT) == bytes(4) else None
