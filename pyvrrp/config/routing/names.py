"""Looks up names of routing tables, scopes, protocols and so on, which iproute2 has in files.

The files are read when the first name is looked up. Most configurations have none.
"""

from __future__ import annotations

import glob
import re
from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import Final, NamedTuple

from pyvrrp.errors import UnreadableError

DIRECTORY: Final = "/etc/iproute2/"
_USR_DIRECTORY: Final = "/usr/share/iproute2/"
"""Newer versions of iproute2 install their files here."""
PROTOCOL_FILE: Final = "/etc/protocols"
C_NUMBER: Final = r"[ \t\n\v\f\r]*([+-]?)(0[xX][0-9a-fA-F]+|0[0-7]*|[1-9][0-9]*)"
ULONG: Final = 2**64


class NameTable(NamedTuple):
    file: str
    most: int
    """The largest valid number."""
    builtin: Mapping[str, int]
    """Names for numbers that have no name in the file."""


TABLES: Final = NameTable("rt_tables", 2**32 - 1, {"default": 253, "main": 254, "local": 255})
DSFIELDS: Final = NameTable("rt_dsfield", 255, {})
REALMS: Final = NameTable("rt_realms", 255, {})
GROUPS: Final = NameTable("group", 2**31 - 1, {})
SCOPES: Final = NameTable("rt_scopes", 255, {"global": 0, "nowhere": 255, "host": 254, "link": 253, "site": 200})
PROTOCOLS: Final = NameTable(
    "rt_protos",
    255,
    {
        "none": 0,
        "redirect": 1,
        "kernel": 2,
        "boot": 3,
        "static": 4,
        "gated": 8,
        "ra": 9,
        "mrt": 10,
        "zebra": 11,
        "bird": 12,
        "dnrouted": 13,
        "xorp": 14,
        "ntk": 15,
        "dhcp": 16,
        "babel": 42,
    },
)


class Names:
    """The names on this machine."""

    def __init__(
        self, read: Callable[[str], bytes] | None = None, find: Callable[[str], Sequence[str]] = lambda pattern: ()
    ) -> None:
        """`read` is `FileReader.read`, and `find` is `FileReader.glob`. Without them, only built-in names are known."""
        self._read = read
        self._find = find
        self._directories: tuple[str, ...] = (_USR_DIRECTORY, DIRECTORY)
        self._known: dict[str, dict[str, int]] = {}
        self._used: dict[str, NameTable] = {}

    def look_in(self, usual: str | None, own: str | None) -> None:
        """Set the directories of the files (iproute_usr_dir, iproute_etc_dir). The second one has precedence."""
        self._directories = tuple(f"{place.rstrip('/')}/" for place in (usual or _USR_DIRECTORY, own or DIRECTORY))
        self._known.clear()
        self._used.clear()

    def have_changed(self) -> bool:
        """Whether the files of iproute2 now have other names than when they were read."""
        return any(self._names(kind) != self._known[file] for file, kind in self._used.items())

    def number(self, kind: NameTable, name: str) -> int | None:
        """The number for a name, which can also be a number. None if it does not exist or is too large."""
        number = c_integer(name)
        if number is not None:
            number &= 2**32 - 1
            return number if number <= kind.most else None
        if kind.file not in self._known:
            self._known[kind.file] = self._names(kind)
            self._used[kind.file] = kind
        return self._known[kind.file].get(name)

    def ip_protocol(self, name: str) -> int | None:
        """The number of an IP protocol from /etc/protocols."""
        if PROTOCOL_FILE not in self._known:
            found: dict[str, int] = {}
            for line in self._lines(PROTOCOL_FILE):
                if len(line) > 1 and line[1].isdecimal():
                    found |= {alias: int(line[1]) for alias in (line[0], *line[2:]) if alias not in found}
            self._known[PROTOCOL_FILE] = found
        return self._known[PROTOCOL_FILE].get(name)

    def _lines(self, path: str) -> Iterator[list[str]]:
        """The words of each line; nothing if the file cannot be read."""
        try:
            content = self._read(path) if self._read is not None else b""
        except UnreadableError:
            return
        for line in content.decode("utf-8", "replace").splitlines():
            yield line.partition("#")[0].split()

    def _files(self, kind: NameTable) -> list[str]:
        """The main files, then the drop-in files. A drop-in file in /etc hides one with the same name in /usr."""
        drop_ins = {
            path.removeprefix(directory): path
            for directory in self._directories
            for path in self._find(f"{glob.escape(directory)}{kind.file}.d/*.conf")
        }
        return [*(directory + kind.file for directory in reversed(self._directories)), *drop_ins.values()]

    def _names(self, kind: NameTable) -> dict[str, int]:
        found: dict[str, int] = {}
        for path in self._files(kind):
            for words in self._lines(path):
                number = c_integer(words[0]) if len(words) == 2 else None
                if number is not None and number <= kind.most:
                    found.setdefault(words[1], number)
        numbers = set(found.values())
        return {name: number for name, number in kind.builtin.items() if number not in numbers} | found


def c_integer(text: str) -> int | None:
    """Parse a number like strtoul(3) with base 0: 10, 0x0a, 012. None if other text follows."""
    match = re.fullmatch(C_NUMBER, text)
    if match is None:
        return None
    digits = match[2]
    octal = digits[0] == "0" and digits[1:2] not in ("x", "X")
    number = min(int(digits, 8) if octal else int(digits, 0), ULONG - 1)
    return -number % ULONG if match[1] == "-" else number
