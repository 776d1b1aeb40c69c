"""Finds the DHCP clients that may ask for an IPv4 address, from the command lines of their processes."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator
from typing import Final, NamedTuple

from pyvrrp.tools.diagnosis.facts import DhcpClient

_ONLY_IPV6: Final = frozenset({"-6", "--ipv6only", "[ip6]"})
"""Options, and a word in the title of dhcpcd. Such a client may run beside `dhcp_address`."""
_LAUNCHER: Final = "[launcher]"
"""The title of the process that waits until dhcpcd goes into the background."""


class ClientProcess(NamedTuple):
    pid: int
    parent: int
    name: str
    words: list[str]
    """Its command line, or the title that has replaced it."""


def ipv4_clients(processes: Iterable[ClientProcess], devices: Collection[str]) -> Iterator[DhcpClient]:
    """Yields each client once. The children of dhcpcd end with it, and their titles may name its devices."""
    by_pid = {process.pid: process for process in processes if _LAUNCHER not in process.words}
    used: dict[int, list[str]] = {}
    for process in by_pid.values():
        main = process
        while main.name.startswith("dhcpcd") and main.parent in by_pid:
            main = by_pid[main.parent]
        used.setdefault(main.pid, []).extend(word for word in process.words if word in devices)
    for pid, names in used.items():
        main = by_pid[pid]
        if "[ip4]" in main.words or _ONLY_IPV6.isdisjoint(main.words):
            yield DhcpClient(name=main.name, pid=pid, devices=tuple(dict.fromkeys(names)))
