"""Reads lines with virtual and static addresses: ``ADDRESS[/LENGTH] OPTIONS``."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Mapping
from ipaddress import IPv4Address, IPv4Interface, IPv6Interface
from typing import Any, Final

from pyvrrp.config.language.arguments import (
    IFNAME_MAX,
    TOO_LONG,
    UINT_MAX,
    can_be_device,
    leading_integer,
    parse_address,
    parse_integer,
)
from pyvrrp.config.language.line_reader import SkipLineError, Words
from pyvrrp.config.language.misspellings import did_you_mean
from pyvrrp.config.language.mistyped_addresses import correct_address, suggest_address, suggest_host, suggest_lines
from pyvrrp.config.language.problems import Problems
from pyvrrp.config.language.schema import schema
from pyvrrp.config.language.statement import Statement
from pyvrrp.config.routing.names import SCOPES
from pyvrrp.errors import ProblemClass
from pyvrrp.model.addresses import VirtualAddress
from pyvrrp.net import Address, Interface

FLAGS: Final = frozenset({"home", "-nodad", "mngtmpaddr", "noprefixroute", "autojoin", "use_vmac"})
"""Options without an argument. They set the field of their name; -nodad sets `dad`."""
FOREVER: Final = UINT_MAX
DEVICE: Final = r"(?a)(?!ip|address|vip)[a-z]\w*[0-9][\w.@:-]*"
"""Typical names of network devices: eth0, ens3f1, bond1.20."""


def read_virtual_address(
    statement: Statement, problems: Problems, groups: frozenset[str] | None = None
) -> VirtualAddress | None:
    """Read a line. Returns None if it is not valid. Without the option dev, `dev` of the result is empty.

    `groups` has the track_groups before a static address; None for the addresses of an instance.
    """
    interface = read_interface(statement, problems)
    if interface is None:
        return None
    words = Words(statement, problems, "address", problems.source.names, [])
    words.at = 1
    try:
        return _Reader(words, interface, groups).read()
    except SkipLineError:
        return None


def split_repeated(
    addresses: Iterable[VirtualAddress],
) -> tuple[tuple[VirtualAddress, ...], tuple[tuple[int, Address], ...]]:
    """The addresses that a device can have together, and the repeated ones with their positions.

    A device can have an IPv4 address with several prefix lengths, but an IPv6 address only once.
    """
    unique: dict[object, VirtualAddress] = {}
    repeated: list[tuple[int, Address]] = []
    for position, vip in enumerate(addresses):
        key = vip.dev, vip.interface if vip.interface.version == 4 else vip.address
        if key in unique:
            repeated.append((position, vip.address))
        else:
            unique[key] = vip
    return tuple(unique.values()), tuple(repeated)


class _Reader:
    def __init__(self, words: Words, interface: Interface, groups: frozenset[str] | None) -> None:
        self.words = words
        self.interface = interface
        self.table = schema()["virtual_address" if groups is None else "static_ipaddress"]
        self.groups = groups or frozenset()
        self.fields: dict[str, Any] = {}
        self.broadcast: str | IPv4Address | None = None
        """An address, or + or -, which depend on the final prefix length."""

    def read(self) -> VirtualAddress:
        words, problems, line = self.words, self.words.problems, self.words.statement.line
        in_comment = False
        while words.more:
            word, at = words.word(), words.at - 1
            if word.startswith(("//", "/*")) and not in_comment:
                in_comment, fix = True, "a comment begins with `#` or `!`"
                problems.error(line, f"`{word}` is not an option of an address", word=at, suggestion=fix)
            elif word not in self.table or word == "<first word>":
                if in_comment:  # but as in keepalived, an option in it has its effect
                    continue
                advice = "write each address on a line of its own" if correct_address(word) else None
                if re.fullmatch(DEVICE, word):
                    advice = f"write `dev {word}`"
                suggestion = self._with_length(word) or did_you_mean(word, self.table, advice)
                problems.error(line, f"`{word}` is not an option of an address", word=at, suggestion=suggestion)
                if word in ("/", "netmask") and words.more:
                    words.word()  # the length
            elif word == "no_track":
                self.fields["track"] = False
            elif word in FLAGS:
                self.fields[word.removeprefix("-no")] = True
            elif not words.more:
                words.leave_out(f"`{word}` needs an argument")
            else:
                OPTIONS[word](self, words.word())
        return self._finish()

    def _with_length(self, word: str) -> str | None:
        """The suggestion for a prefix length as a separate word: ``192.0.2.1 /24``, ``192.0.2.1 netmask
        255.255.255.0``."""
        written, *others = self.words.statement.words
        length = others[1] if word in ("/", "netmask") and word == others[0] and len(others) > 1 else word.lstrip("/")
        correct = correct_address(f"{written.removesuffix('/')}/{length}")
        is_length = word[:1] == "/" or word == "netmask" or word.startswith("255.") or written[-1] == "/"
        return f"write `{correct}`" if correct and is_length and "/" not in written[:-1] else None

    def dev(self, value: str) -> None:
        if "dev" in self.fields:
            self.words.leave_out("`dev` is repeated")
        if not can_be_device(value):
            message = f"`{value}` {TOO_LONG}"
            self.words.problems.fatal(self.words.statement.line, message, word=self.words.at - 1)
            raise SkipLineError
        self.fields["dev"] = value

    def scope(self, value: str) -> None:
        number = self.words.names.number(SCOPES, value)
        if number is None:
            self.words.complain(f"`{value}` is not a scope", "scope global is used")
        else:
            self.fields["scope"] = number

    def label(self, value: str) -> None:
        if len(value) > IFNAME_MAX:
            self.words.leave_out(f"a label has at most {IFNAME_MAX} characters")
        self.fields["label"] = value

    def brd(self, value: str) -> None:
        if self.interface.version == 6:
            self.words.leave_out("IPv6 has no broadcast addresses")
        address = parse_address(value)
        if value in ("+", "-"):
            self.broadcast = value
        elif isinstance(address, IPv4Address):
            self.broadcast = address
        else:
            self.words.leave_out(f"`{value}` is not an IPv4 address")

    def peer(self, value: str) -> None:
        address = parse_address(value)
        if "peer" in self.fields:
            self.words.complain("`peer` is repeated", "the first one is used")
        elif address is None:
            message = f"`{value}` is not an IP address"
            self.words.complain(message, "the address has no peer", suggestion=suggest_host(value))
        elif address.version != self.interface.version:
            self.words.complain(f"{address} is not an IPv{self.interface.version} address", "the address has no peer")
        else:
            if self.interface.network.prefixlen != address.max_prefixlen:
                self.words.complain("an address with a peer has no prefix length", f"/{address.max_prefixlen} is used")
            self.interface = host_interface(self.interface.ip)
            self.fields["peer"] = address

    def preferred_lft(self, value: str) -> None:
        seconds = FOREVER if value == "forever" else parse_integer(value, 0, UINT_MAX)
        if isinstance(seconds, str):
            self.words.complain(f"preferred_lft: {seconds}", "ignored")
        else:
            self.fields["preferred_lft"] = seconds

    def track_group(self, value: str) -> None:
        if "track_group" in self.fields:
            self.words.complain("`track_group` is repeated", "the rest of the line is ignored")
            self.words.at = len(self.words.statement.words)
        elif value in self.groups:
            self.fields["track_group"] = value
        else:
            message = f"track_group {value} is not defined before this line"
            self.words.complain(message, "the address does not follow any track_group")

    def _finish(self) -> VirtualAddress:
        fields, problems, line = self.fields, self.words.problems, self.words.statement.line
        network = self.interface.network
        if self.broadcast is not None and "peer" in fields:
            problems.error(line, "broadcast cannot be used together with peer", "the address has no broadcast address")
        elif isinstance(self.broadcast, IPv4Address):
            fields["broadcast"] = self.broadcast
        elif self.broadcast is not None and network.prefixlen > 30:
            message = f"/{network.prefixlen} has no broadcast address"
            problems.error(line, message, "the address has no broadcast address")
        elif self.broadcast is not None:
            fields["broadcast"] = network.broadcast_address if self.broadcast == "+" else network.network_address
        if self.interface.version == 6:
            for word in ("scope", "label"):
                if fields.pop(word, None):
                    problems.error(line, f"{word} is for IPv4 only")
        elif "preferred_lft" in fields:
            problems.notice(line, "preferred_lft is for IPv6 only", "it is ignored, as in keepalived")
            del fields["preferred_lft"]
        return VirtualAddress(interface=self.interface, **{"dev": "", **fields})


OPTIONS: Final[Mapping[str, Callable[[_Reader, str], None]]] = {
    "dev": _Reader.dev,
    "scope": _Reader.scope,
    "label": _Reader.label,
    "brd": _Reader.brd,
    "broadcast": _Reader.brd,
    "peer": _Reader.peer,
    "preferred_lft": _Reader.preferred_lft,
    "track_group": _Reader.track_group,
}


def read_interface(statement: Statement, problems: Problems) -> Interface | None:
    """Read ADDRESS[/LENGTH], the first word of a line. Returns None, with a problem, if it is not an address."""
    interface = parse_prefix(statement.word, statement, 0, problems)
    if interface is None:
        message = f"`{statement.word}` is not an IP address"
        words = statement.words
        suggestion = suggest_lines(words) or _suggest_order(words) or suggest_address(words[0])
        problems.error(statement.line, message, "the line is ignored", word=0, suggestion=suggestion)
    return interface


def _suggest_order(words: list[str]) -> str | None:
    """The suggestion for a line that does not begin with its address: ``eth0 192.0.2.1/24``, ``- 192.0.2.1/24``."""
    if len(words) < 2 or parse_address(words[1].partition("/")[0]) is None:
        return None
    others = " ".join(words[1:])
    return f"write `{others} dev {words[0]}`" if re.fullmatch(DEVICE, words[0]) else f"write `{others}`"


def parse_prefix(text: str, statement: Statement, at: int, problems: Problems) -> Interface | None:
    """Parse ADDRESS[/LENGTH], which is word number `at`. Returns None if it is not an address.

    A wrong length is reported, and /32 or /128 is used.
    """
    host, slash, length = text.partition("/")
    address = parse_address(host)
    if address is None:
        return None
    prefix: int | str = address.max_prefixlen
    if slash and length:
        prefix = parse_integer(length, 0, address.max_prefixlen)
        if isinstance(prefix, str):
            message, digits = f"prefix length: {prefix}", leading_integer(length, 0, address.max_prefixlen)
            prefix = address.max_prefixlen if digits is None else digits
            effect, kind = f"/{prefix} is used", ProblemClass.INVALID_NUMBER
            suggestion = suggest_lines(statement.words[at:]) or suggest_address(text)
            problems.error(statement.line, message, effect, word=at, kind=kind, suggestion=suggestion)
    elif slash:
        message = "the prefix length after the / is missing"
        problems.notice(statement.line, message, f"/{prefix} is used", word=at)
    return IPv4Interface((address, prefix)) if isinstance(address, IPv4Address) else IPv6Interface((address, prefix))


def host_interface(address: Address) -> Interface:
    """The address with prefix length /32 or /128."""
    return IPv4Interface(address) if isinstance(address, IPv4Address) else IPv6Interface(address)
