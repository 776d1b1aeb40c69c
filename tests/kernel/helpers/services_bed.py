"""Two directors, two real servers and a client, for the commands of docs/balance-other-services.md."""

from __future__ import annotations

import itertools
import re
import shlex
import subprocess
import sys
from collections.abc import Sequence
from contextlib import ExitStack
from pathlib import Path

from tests.kernel.helpers.guide_bed import GuideBed
from tests.topology.helpers.machines import commands

DOCS = Path(__file__).parents[3] / "docs"
UNPACKED = Path(sys.prefix, "servers")
"""tests/run unpacks the servers' packages here."""
DIRECTORS = ("director1", "director2")
SERVERS = ("server1", "server2")
ON = {
    "the first director": ("director1",),
    "each director": DIRECTORS,
    "each web server": SERVERS,
    "a client": ("client",),
    "another machine": ("client",),
}
ADDRESSES = {
    "One network": {
        "director1": ["192.0.2.1"],
        "director2": ["192.0.2.2"],
        "server1": ["192.0.2.21"],
        "server2": ["192.0.2.22"],
        "client": ["192.0.2.99"],
    },
    "Two networks": {
        "director1": ["192.0.2.1", "10.0.0.2"],
        "director2": ["192.0.2.2", "10.0.0.3"],
        "server1": ["10.0.0.21"],
        "server2": ["10.0.0.22"],
        "client": ["192.0.2.99"],
    },
}
"""For each setup of docs/balance-a-web-service.md."""


def steps(heading: str, page: str = "balance-other-services.md") -> list[tuple[Sequence[str], str]]:
    """Return the machines and the commands of each code block between this heading and the next."""
    _, text = (DOCS / page).read_text().split(f"# {heading}\n")
    return list(commands(text.partition("\n##")[0], ON))


class ServicesBed(GuideBed):
    """No machine has a route to the outside, so no query or mail can leave."""

    def __init__(self, directory: Path, setup: str, stack: ExitStack) -> None:
        super().__init__(directory, ADDRESSES[setup], stack)
        self._served = directory / "served"
        self._served.touch()
        self._first_ports = itertools.count(20000, 100)
        for name in DIRECTORS:
            self.machines.run(name, "mount -t tmpfs tmpfs /etc/modules-load.d")  # the page writes into it
        if (UNPACKED / "usr").exists():
            for name in (*SERVERS, "client"):
                self.machines.run(name, f"mount -t overlay -o lowerdir={UNPACKED}/usr:/usr overlay /usr")

    def play(self, heading: str) -> None:
        for where, block in steps(heading):
            self.machines.play(where, block)

    def attempt(self, machine: str, script: str) -> subprocess.CompletedProcess[str]:
        """Run commands that may fail. The report of a failed test shows their output."""
        command = self.machines.command(machine, f"set -e; exec 2>&1; {script}")
        done = subprocess.run(command, check=False, stdout=subprocess.PIPE, text=True)
        sys.stdout.write(f"{machine}: {script}\n{done.stdout}status {done.returncode}\n")
        return done

    def start(self, machine: str, script: str, name: str = "") -> None:
        """Run a script in the background, until `kill` gets its name: by default, that of the machine."""
        name = name or machine
        variables = f"export NAME={machine} ADDRESS={self.address(machine)} SERVED={self._served}"
        # The end of the input ends the first process of a PID namespace, and with it all others.
        script = f"hostname $NAME; ({script}) </dev/null & read"
        isolated = f"{variables}; exec unshare --uts --pid --fork bash -c {shlex.quote(script)}"
        command = self.machines.command(machine, isolated)
        process = subprocess.Popen(command, stdin=subprocess.PIPE)
        self._programs[name] = self._stack.enter_context(process)

    def kill(self, name: str) -> None:
        self._programs.pop(name).communicate()

    def served(self) -> list[str]:
        """Return the servers that have served a client since `forget_served`."""
        return re.findall(r"server\d", self._served.read_text())

    def forget_served(self) -> None:
        self._served.write_text("")

    def use_new_client_ports(self) -> None:
        """A UDP client that got the port of an earlier one by chance would also get its server."""
        first = next(self._first_ports)
        self.machines.run("client", f"echo {first} {first + 99} >/proc/sys/net/ipv4/ip_local_port_range")

    def ask(self, client: str) -> bool:
        """Run a client's command, and return whether it succeeded. `served` then has the server."""
        self.use_new_client_ports()
        done = self.attempt("client", f"timeout 30 sh -c {shlex.quote(client)}")
        if done.returncode == 0 and (server := re.search(r"server\d", done.stdout)):
            with self._served.open("a") as file:
                print(server[0], file=file)
        return done.returncode == 0

    def until_shown(self, director: str, text: str) -> None:
        self.until(lambda: text in self.machines.run(director, "pyvrrp show"), f"{director} shows {text}")
