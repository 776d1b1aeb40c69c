"""Directors, real servers and a client, on which the commands of a guide about pools run as they are printed."""

from __future__ import annotations

import re
import subprocess
from collections.abc import Callable, Mapping, Sequence
from contextlib import ExitStack
from pathlib import Path

from tests.topology.helpers.machines import Machines
from tests.waiting import until


class GuideBed:
    def __init__(self, directory: Path, addresses: Mapping[str, Sequence[str]], stack: ExitStack) -> None:
        self.machines = Machines(directory, addresses, stack)
        self.directors = [name for name in addresses if name.startswith("director")]
        self._servers = [name for name in addresses if name not in (*self.directors, "client")]
        self._addresses = addresses
        self._directory = directory
        self._stack = stack
        self._programs: dict[str, subprocess.Popen[bytes]] = {}

    def address(self, machine: str) -> str:
        return self._addresses[machine][0]

    def in_use(self, director: str) -> set[str]:
        """Return the servers to which IPVS gives new connections."""
        table = self.machines.run(director, "ipvsadm -Ln")
        addresses = re.findall(r"-> (\S+):\d+ +\w+ +[1-9]", table)
        return {name for name in self._servers if self.address(name) in addresses}

    def until_in_use(self, *servers: str) -> None:
        """Wait until all directors give new connections to exactly these servers."""
        self.until(lambda: all(self.in_use(name) == set(servers) for name in self.directors), f"all use {servers}")

    def until(self, condition: Callable[[], object], what: str) -> None:
        until(condition, what, within=60, describe=self.describe)

    def describe(self) -> str:
        script = "pyvrrp show; ipvsadm -Lnc | grep -v _WAIT; ip -br addr"
        shown = [self.machines.run(name, script) for name in self.directors]
        return "\n".join([*shown, (self._directory / "daemons.log").read_text()])
