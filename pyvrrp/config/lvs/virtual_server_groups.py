"""Reads virtual_server_group blocks."""

from __future__ import annotations

import re
from collections.abc import Iterator
from ipaddress import ip_network
from typing import Final

from pyvrrp.config.language.arguments import UINT_MAX, parse_address, parse_integer
from pyvrrp.config.language.mistyped_addresses import suggest_address
from pyvrrp.config.language.problems import Problems
from pyvrrp.config.language.statement import Statement
from pyvrrp.errors import ProblemClass, Severity
from pyvrrp.model.lvs import AddressRange, GroupMark, VirtualServerGroup
from pyvrrp.net import AF_INET, AF_INET6, Address

SKIPPED: Final = "the line is ignored"
FAMILIES: Final = {"inet": AF_INET, "inet6": AF_INET6}
RANGE_MAX: Final = 65536
"""Maximum number of addresses in a line. Each one needs a service in IPVS."""
UNUSABLE: Final = "the group is ignored, with the virtual servers that use it"


def build_groups(root: Statement, problems: Problems) -> dict[str, VirtualServerGroup]:
    """The groups with a valid entry, by name. Names are unique, as in keepalived: the first group is used."""
    found: dict[str, VirtualServerGroup] = {}
    blocks: dict[str, Statement] = {}
    for block in root.children:
        if block.words[0] != "virtual_server_group" or len(block.words) != 2:
            continue
        name = block.words[1]
        group = _group(block, problems)
        if name in found:
            first = problems.source.describe_earlier(blocks[name].line, block.line)
            message = f"virtual_server_group {name} is already defined in {first}"
            problems.add(block.line, Severity.ERROR, message, "the first one is used", word=1)
        elif group is not None:
            found[name], blocks[name] = group, block
    return found


def _group(block: Statement, problems: Problems) -> VirtualServerGroup | None:
    ranges: list[AddressRange] = []
    marks: list[GroupMark] = []
    known = len(problems.found)
    for line in block.children:
        if line.words[0] == "fwmark":
            mark = _mark(line, problems)
            if mark is not None:
                marks.append(mark)
        else:
            ranges += _range(line, problems)
    group = VirtualServerGroup(name=block.words[1], ranges=tuple(ranges), marks=tuple(marks))
    if not ranges and not marks:
        if block.children:  # the parser has reported an empty block
            refused = sum(1 for problem in problems.found[known:] if problem.kind)
            kind = ProblemClass.GENERAL if refused >= len(block.children) else ProblemClass.OK
            message = f"virtual_server_group {group.name} has no valid entry"
            problems.error(block.line, message, UNUSABLE, kind=kind)
        return None
    families = {range_.first.version for range_ in ranges}
    if len(families) > 1 and any(mark.family is None for mark in marks):
        message = f"virtual_server_group {group.name} has IPv4 and IPv6 addresses, and a fwmark without inet or inet6"
        problems.error(block.line, message, UNUSABLE, suggestion="write `fwmark N inet` or `fwmark N inet6`")
        return None
    return group


def _mark(line: Statement, problems: Problems) -> GroupMark | None:
    words = line.words
    if len(words) < 2:
        problems.fatal(line.line, "`fwmark` needs an argument", kind=ProblemClass.MISSING_PARAMETER)
        return None
    number = parse_integer(words[1], 0, UINT_MAX)
    if isinstance(number, str):
        problems.error(line.line, f"fwmark: {number}", SKIPPED, word=1, kind=ProblemClass.INVALID_NUMBER)
        return None
    if number == 0:
        message = "0 is not a firewall mark: it means that a packet has no mark"
        problems.add(line.line, Severity.ERROR, message, SKIPPED, word=1)
        return None
    if len(words) < 3:
        return GroupMark(number)
    if words[2] not in FAMILIES:
        message = f"`{words[2]}` is not a family"
        problems.error(line.line, message, SKIPPED, word=2, suggestion="write inet or inet6")
        return None
    return GroupMark(number, FAMILIES[words[2]])


def _range(line: Statement, problems: Problems) -> Iterator[AddressRange]:
    words = line.words
    port: int | str = 0
    if len(words) > 1 and words[1].strip("0"):
        port = parse_integer(words[1], 1, 65535)
    if isinstance(port, str):
        problems.error(line.line, f"port: {port}", SKIPPED, word=1, kind=ProblemClass.INVALID_NUMBER)
        return
    if len(words) > 2:
        message, effect = "a line takes an address and a port", "the other words are ignored"
        suggestion = "write each address on its own line"
        problems.notice(line.line, message, effect, word=2, suggestion=suggestion)
    head, mark, tail = words[0].partition("-")
    if not mark:
        head, mark, tail = words[0].partition("/")
    first = parse_address(head)
    if first is None:
        _no_address(line, problems)
        return
    if not mark:
        yield AddressRange(first, first, port)
        return
    last: Address | None
    if mark == "/":
        length = parse_integer(tail, 1, first.max_prefixlen)
        if isinstance(length, str):
            problems.error(line.line, f"prefix length: {length}", SKIPPED, word=0)
            return
        network = ip_network((first, length), strict=False)
        if network.network_address != first:
            message = f"{words[0]} is not the first address of its network"
            suggestion = f"write `{network}`, or an address without a length"
            problems.error(line.line, message, SKIPPED, word=0, suggestion=suggestion)
            return
        last = network.broadcast_address
    elif "." in tail or ":" in tail:
        last = parse_address(tail)
        if last is None or last.version != first.version:
            _no_address(line, problems)
            return
        if int(first) > int(last):
            problems.error(line.line, "the range ends before it begins", SKIPPED, word=0)
            return
    else:
        last = _short_end(line, first, tail, problems)
        if last is None:
            return
    if int(last) - int(first) >= RANGE_MAX:
        message = f"{words[0]} has more than {RANGE_MAX} addresses"
        suggestion = "mark its packets with nftables or iptables, and use a fwmark"
        problems.add(line.line, Severity.ERROR, message, SKIPPED, word=0, suggestion=suggestion)
        return
    yield AddressRange(first, last, port)


def _short_end(line: Statement, first: Address, tail: str, problems: Problems) -> Address | None:
    """The last address of a range from its last part, which is decimal for IPv4 and hexadecimal for IPv6."""
    top, digits, base = (255, "[0-9]*", 10) if first.version == 4 else (0xFFFF, "[0-9a-fA-F]*", 16)
    match = re.match(digits, tail)
    text = match[0] if match is not None else ""
    end = int(text or "0", base) if len(text) < 20 else top + 1
    start = int(first) & top
    if end > top:
        maximum = top if base == 10 else f"{top:x}"
        problems.error(line.line, f"the range ends at {text}, but the maximum is {maximum}", SKIPPED, word=0)
        return None
    if len(text) < len(tail):
        effect = "the range is used without it" if end > start else SKIPPED
        problems.error(line.line, f"`{tail[len(text) :]}` after the range is not valid", effect, word=0)
    elif end <= start:
        problems.error(line.line, "the end of the range must be greater than its beginning", SKIPPED, word=0)
    return first + (end - start) if end > start else None


def _no_address(line: Statement, problems: Problems) -> None:
    word = line.words[0]
    message = f"`{word}` is neither an address nor a range"
    problems.error(line.line, message, SKIPPED, word=0, suggestion=suggest_address(word, ""))
