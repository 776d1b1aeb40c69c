"""Suggests how to correct words that are almost IP addresses."""

from __future__ import annotations

import re
from collections.abc import Sequence
from contextlib import suppress
from ipaddress import IPv4Network, IPv6Address, ip_network
from typing import Final

from pyvrrp.config.language.arguments import parse_address

HOST_NAME: Final = r"(?a)[A-Za-z][\w-]*(\.[\w-]+)+"


def separate_port(word: str, before: str = "") -> str | None:
    """The suggestion for ADDRESS:PORT, which must be written with a blank. `before` is the text before it."""
    host, colon, port = word.rpartition(":")
    if not colon or not port.isdigit() or parse_address(host.strip("[]")) is None:
        return None
    return f"write `{before}{host.strip('[]')} {port}`"


def correct_address(word: str) -> str | None:
    """Correct common mistakes in ADDRESS or ADDRESS/LENGTH. Returns None if the word is not similar to an address."""
    host, _, length = re.sub(r"[][]|%\w+", "", word).strip("'\"`;,()<>").replace("\\", "/").partition("/")
    if ":" not in host:
        host = re.sub(r"\b0+(?=[0-9])", "", host.replace(",", "."))
    if parse_address(host) is None:
        return None
    if "." in length:
        try:
            length = str(IPv4Network(f"0.0.0.0/{length}").prefixlen)
        except ValueError:
            return None
    elif isinstance(mask := parse_address(length), IPv6Address):
        length = str(int(mask).bit_count())
    return f"{host}/{length}" if length.isdigit() else host


def suggest_address(word: str, before: str | None = None) -> str | None:
    """The suggestion for a word that is not a valid address.

    `before` is the text before it, if a port may follow the address; None if no port is allowed.
    """
    host, colon, port = word.rpartition(":")
    has_port = bool(colon) and port.isdigit() and parse_address(host.strip("[]")) is not None
    if has_port and before is not None:
        return separate_port(word, before)
    correct = correct_address(host if has_port else word)
    if correct is not None and correct != word:
        return f"write `{correct}`"
    return "write an IP address: host names are not supported here" if re.fullmatch(HOST_NAME, word) else None


def suggest_lines(words: Sequence[str]) -> str | None:
    """The suggestion for a line that begins with several addresses, such as ``192.0.2.1, 192.0.2.2``."""
    found = [word for word in (*re.split("[,;]", words[0]), *words[1:2]) if parse_address(word.partition("/")[0])]
    return "write each address on a line of its own" if len(found) > 1 else None


def suggest_host(word: str) -> str | None:
    """The suggestion for a word that is not the address of a host: ``192.0.2.1/24``."""
    correct = correct_address(word)
    if correct is None:
        return None
    with suppress(ValueError):  # it is not the first address of its subnet
        if ip_network(correct).num_addresses > 2:  # in a /31 or /127, both addresses are for machines
            return f"write the address of one machine: {correct} is a subnet"
    return f"write `{correct.partition('/')[0]}`"
