"""Plays the same edits, changes of networks and tunings for pyvrrpd and other programs, and compares their routes.

sudo .venv/bin/python -m tests.chaos.reloads.route_programs --steps 100 keepalived OTHER_RELEASE/bin/pyvrrpd

Each program has a machine of its own. The run fails if pyvrrpd breaks a rule of `Machine.problems`. Differences between
the programs are only listed, because docs/reference/differences.md has intended ones.
"""

from __future__ import annotations

import argparse
import json
import os
import tempfile
from collections import Counter
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, closing, suppress
from dataclasses import dataclass, field
from pathlib import Path
from random import Random
from subprocess import run
from typing import NamedTuple

from typer import echo

from examples.lab.tracebacks import find_tracebacks
from tests.chaos.reloads.edits import braces, listed
from tests.topology.helpers.daemons import KEEPALIVED, OURS, PROGRAMS, Daemon
from tests.topology.helpers.lab import VIP, instance
from tests.topology.helpers.net import Host, Net
from tests.waiting import until

LENGTH = 20
"""Number of steps in a sequence."""
DESTINATIONS = {"10.1.0.0/16": 4, "10.2.0.0/16": 4, "fd01::/64": 6, "fd02::/64": 6}
GATEWAYS = {4: "203.0.113.1", 6: "2001:db8:1::1"}
SOURCES = {4: "192.0.2.1", 6: "2001:db8::1"}
WAYS = {
    "network": ("address add 203.0.113.2/24", "address add 2001:db8:1::2/64"),
    "peer": (f"address add 100.64.0.2 peer {GATEWAYS[4]}", f"address add fd64::2 peer {GATEWAYS[6]}"),
    "host route": (f"route add {GATEWAYS[4]}", f"route add {GATEWAYS[6]}"),
}
"""The commands with which a device gets the gateways."""


class Found(NamedTuple):
    """A route in the kernel."""

    device: str
    is_tuned: bool

    def __repr__(self) -> str:
        return f"{self.device[:3]}{' tuned' * self.is_tuned}"


class Difference(NamedTuple):
    program: str
    step: str
    text: str


@dataclass
class World:
    """What all machines have in common."""

    options: dict[str, str] = field(default_factory=lambda: dict.fromkeys(DESTINATIONS, ""))
    """The end of each configured route."""
    home: str | None = None
    """The device that has the gateways."""
    is_master: bool = False

    def text(self, alarm: Path) -> str:
        routes = [f"{to} via {GATEWAYS[DESTINATIONS[to]]} {options}" for to, options in self.options.items()]
        rules = braces("virtual_rules", "from 10.50.0.0/24 table 7 priority 1000")
        more = "\n".join((listed("virtual_routes", routes), rules, braces("track_file", "alarm")))
        return braces("track_file alarm", f"file {alarm}", "weight 0") + "\n" + instance(more=more)

    def change(self, random: Random) -> tuple[str, list[str]]:
        """Choose the next step. Returns its name, and its commands for `ip`."""
        step = random.choice(("edit", "edit", "edit", "network", "network", "uplink", "tune", "tune", "failover"))
        if not self.is_master or step == "failover":
            self.is_master = not self.is_master
            return "takeover" if self.is_master else "failover", []
        if step == "edit":
            to = random.choice(list(DESTINATIONS))
            self.options[to] = random.choice(sorted({"", "mtu 1400", "metric 5", "table 7"} - {self.options[to]}))
        elif step == "network":
            return "network goes" if self.home else "network comes", self.move_network(random)
        elif step == "uplink":
            return "uplink reconnects", ["link del ppp0", *uplink(random)]
        return step, []

    def move_network(self, random: Random) -> list[str]:
        if old := self.home:
            self.home = None
            return [f"link set {old} down", f"address flush dev {old}", f"link set {old} up"]
        self.home = random.choice(("eth1", "eth2"))
        return [f"{command} dev {self.home}" for command in random.choice(list(WAYS.values()))]


def device(name: str) -> list[str]:
    return [f"link add {name} up type veth peer name {name}p", f"link set {name}p up"]


def uplink(random: Random) -> list[str]:
    """Default routes without a gateway: in the main table, in that of some routes, or behind a policy rule."""
    table = random.choice(("main", "main", "7", "9"))
    routes = (f"route add {default} dev ppp0 table {table}" for default in ("0.0.0.0/0", "::/0"))
    return [*device("ppp0"), "address add 198.51.100.2 peer 198.51.100.1 dev ppp0", *routes]


class Machine:
    def __init__(self, program: str, host: Host, directory: Path, world: World, commands: list[str]) -> None:
        self.host, self._world = host, world
        host.set_sysctls("net.ipv6.conf.default.accept_dad=0")
        host.run_ip(*device("eth0"), *device("eth1"), *device("eth2"), *commands)
        for family, length in ((4, 24), (6, 64)):
            host.run_ip(f"address add {SOURCES[family]}/{length} dev eth0")
            host.run("ip", f"-{family}", "rule", "add", "not", "fwmark", "9", "lookup", "9")
        self._alarm = directory / f"{host.name}.alarm"
        self._alarm.write_text("1\n")
        self.daemon = Daemon(program, host, directory, world.text(self._alarm))
        self.last_devices: dict[str, str] = {}
        self._last_routes = self.routes()

    def routes(self) -> dict[str, list[Found]]:
        shown = json.loads(self.host.run("ip", "-json", "route", "show", "table", "all"))
        found: dict[str, list[Found]] = {to: [] for to in DESTINATIONS}
        for route in shown:
            if route["dst"] in found:
                found[route["dst"]] += (Found(hop["dev"], "prefsrc" in route) for hop in route.get("nexthops", [route]))
        return found

    def play(self, step: str, commands: list[str]) -> None:
        if commands:
            self.host.run_ip(*commands)
        elif step == "edit":
            end = "VRRP sockpool" if self.daemon.program == KEEPALIVED else "Reload complete"
            reloads = self.daemon.log().count(end)
            self.daemon.reload(self._world.text(self._alarm))
            until(lambda: self.daemon.log().count(end) > reloads, describe=self.daemon.log)
        elif step == "tune":
            for to, family in DESTINATIONS.items():
                for line in self.host.run("ip", f"-{family}", "route", "show", "table", "all", to).splitlines()[:1]:
                    self._try(f"route change {line} src {SOURCES[family]} initcwnd 20")
        else:
            until(lambda: "Startup complete" in self.daemon.log(), describe=self.daemon.log)
            self._alarm.write_text("0\n" if self._world.is_master else "1\n")
        until(lambda: (VIP in self.host.run("ip", "address")) == self._world.is_master, describe=self.daemon.log)

    def _try(self, command: str) -> bool:
        return run(self.host.command("ip", *command.split()), capture_output=True, check=False).returncode == 0

    def choice_of_kernel(self, to: str) -> str | None:
        """The device that the kernel would give this route now."""
        family = DESTINATIONS[to]
        other = "10.99.0.0/16" if family == 4 else "fd99::/64"
        route = f"{other} via {GATEWAYS[family]} {self._world.options[to]}"
        if not self._try(f"route add {route}"):
            return None
        [shown] = json.loads(self.host.run("ip", f"-{family}", "-json", "route", "show", "table", "all", other))
        self.host.run_ip(f"route del {route}")
        return str(shown["dev"])

    def problems(self, step: str) -> Iterator[str]:
        """The rules that pyvrrpd breaks after this step."""
        yield from find_tracebacks(self.daemon.log())
        for to, routes in self.routes().items():
            if not self._world.is_master:
                allowed: set[str | None] = {None}
            elif step in ("takeover", "edit"):
                allowed = {self.choice_of_kernel(to), *(route.device for route in self._last_routes[to])}
            elif self.last_devices.get(to) == "ppp0":
                allowed = {self._world.home, "ppp0"}
            else:
                allowed = {self._world.home}
            if len(routes) > 1 or (routes[0].device if routes else None) not in allowed:
                yield f"{to} {self._world.options[to]} is on {routes}, not on one of {allowed}"
            elif routes and step in ("tune", "edit") and routes[0].is_tuned != (step == "tune"):
                yield f"{to} has the wrong options: {routes}"
            elif step == "uplink reconnects" and self._world.home:
                tuned = [Found(self._world.home, is_tuned=True)]
                if self._last_routes[to] == tuned != routes:
                    yield f"{to} has lost its tuning"

    def check(self, step: str, history: list[str]) -> dict[str, list[Found]]:
        """Wait until pyvrrpd keeps all rules. Returns its routes."""
        until(
            lambda: not any(self.problems(step)),
            lasting=0.3,
            describe=lambda: "\n".join((self.daemon.log(), *history, *self.problems(step))),
        )
        routes = self._last_routes = self.routes()
        self.last_devices |= {to: found[0].device for to, found in routes.items() if found}
        return routes

    def differences(self, step: str, ours: dict[str, list[Found]]) -> Iterator[tuple[str, str]]:
        """Yield each destination whose routes differ from those of pyvrrpd, and how."""
        with suppress(AssertionError):
            until(lambda: self.routes() == ours, within=1.5 if step in ("takeover", "network comes") else 0.3)
        for to, routes in self.routes().items():
            if routes != ours[to]:
                yield to, f"IPv{DESTINATIONS[to]}: it has {routes}, pyvrrpd has {ours[to]}"


def compare(seed: int, steps: int, others: Sequence[str], played: Counter[str] | None = None) -> list[Difference]:
    """Play one sequence. Returns each difference with the step at which it began. `played` counts the steps."""
    random, world, found = Random(seed), World(), list[Difference]()
    commands = uplink(random) + world.move_network(random)
    history = [f"seed {seed}: {commands}"]
    with tempfile.TemporaryDirectory() as directory, closing(Net()) as net, ExitStack() as stack:
        machines = []
        for number, program in enumerate((OURS, *others)):
            machines.append(Machine(program, net.add_host(f"m{number}"), Path(directory), world, commands))
            stack.enter_context(machines[-1].daemon)
        differing: dict[Machine, dict[str, str]] = {machine: {} for machine in machines[1:]}
        for _ in range(steps):
            step, commands = world.change(random)
            history.append(f"{step} {commands or world.options}")
            if played is not None:
                played[step] += 1
            for machine in machines:
                machine.play(step, commands)
            ours = machines[0].check(step, history)
            for machine, before in differing.items():
                differing[machine] = now = dict(machine.differences(step, ours))
                found += (Difference(machine.daemon.program, step, now[to]) for to in now if to not in before)
        for machine in machines:
            machine.daemon.stop()
        world.is_master = False
        machines[0].check("stop", history)
    return found


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("programs", nargs="*", help="keepalived, or the path of a program")
    parser.add_argument("--steps", type=int, default=100, help="number of edits and other changes (%(default)s)")
    parser.add_argument("--seed", type=int, default=100, help="number of the first random sequence (%(default)s)")
    options = parser.parse_args()
    for program in options.programs:
        PROGRAMS.setdefault(program, program)
    differences, played = Counter[Difference](), Counter[str]()
    with tempfile.TemporaryDirectory() as state:
        os.environ.setdefault("STATE_DIRECTORY", state)
        for seed, done in enumerate(range(0, options.steps, LENGTH), options.seed):
            differences.update(compare(seed, min(LENGTH, options.steps - done), options.programs, played))
            echo(f"seed {seed}: right")
    echo(", ".join(f"{step}: {count}" for step, count in played.most_common()))
    for (program, step, text), count in sorted(differences.items()):
        echo(f"{count:4} {program}, {step}, {text}")


if __name__ == "__main__":
    main()
