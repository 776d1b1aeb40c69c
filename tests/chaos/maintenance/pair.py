"""Two directors, a client, and the steps that are played on them."""

from __future__ import annotations

import re
import shutil
import tempfile
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing
from itertools import groupby
from pathlib import Path
from random import Random

from examples.lab.tracebacks import find_tracebacks
from pyvrrp.observe.control import DAEMON, ControlError, read_status, run_command
from pyvrrp.time_units import SECOND
from tests.chaos.helpers.director import LIMIT
from tests.chaos.helpers.sequences import System
from tests.chaos.maintenance.client import Client
from tests.chaos.maintenance.machine import Machine, connect_host
from tests.chaos.maintenance.outages import Outage, Situation, find_outages, must_serve
from tests.chaos.maintenance.settings import CHOICES, INSTANCE, PRIORITIES, Settings
from tests.topology.helpers.net import Net
from tests.waiting import stretched

STEPS = {
    "restart master|master|backup": 6,
    "reboot master|master|backup": 2,
    "stop master|backup": 1,
    "start all": 1,
    "upgrade master|backup": 1,
    "reload master|backup": 1,
    "failover master 0|4|120|120": 5,
    "failover backup 0": 1,
    "resume master|backup|backup 0|120": 2,
    "test master 0|4": 3,
    "poweroff master|master|backup": 3,
    "crash master|backup": 1,
    "kill master|master|backup": 2,
    "proxy master|master|backup dies": 5,
    "proxy backup returns": 2,
}
"""The weight of each step. `master` is the director that has served the client last. A number is for `--drain`."""
HANDOVERS = {"restart master": 3, "reboot master": 1, "failover master 120": 3, "test master 4": 1}
"""A history begins with one of these steps, so that the others meet a drain."""
WATCH_SECONDS = 4
"""The repair waits this long after the last step, whose outage may begin late."""
CALM = 10
"""The number of attempts in a row that one director must serve."""


class Pair(System):
    bursts = 1
    pauses = "", "wait 0.2", "wait 0.5", "wait 1", "wait 2", "wait 4", "served", "served", "served"

    def __init__(self) -> None:
        self.settings = Settings()
        self.machines: dict[str, Machine] = {}
        self.client: Client
        self._began = time.monotonic()
        self._timeline: list[tuple[float, str]] = []
        self._commands: list[threading.Thread] = []
        self._problems: list[str] = []
        self._last_choice = ""
        self._watch_until = 0.0
        self._stretch = 1.0
        """The highest overload of the processors so far."""
        self._stack = ExitStack()

    def close(self) -> None:
        self._stack.close()
        for command in self._commands:
            command.join()

    def _note(self, text: str) -> None:
        self._timeline.append((time.monotonic(), text))

    # Steps.

    def prepare(self, random: Random) -> Iterator[str]:
        yield " ".join(["begin", *(f"{name}={_fill(values, random)}" for name, values in CHOICES.items())])

    def choose(self, random: Random) -> str:
        """The choice depends only on the seed, and not on what the daemons have done."""
        steps = STEPS if self._last_choice else HANDOVERS
        if self._last_choice.startswith(("stop", "poweroff", "kill")):  # little can go wrong with only one director
            steps = STEPS | {"start all": 60}
        self._last_choice = _fill(random.choices(list(steps), list(steps.values()))[0], random)
        return self._last_choice

    def play(self, *words: str) -> None:
        if words[0] == "begin":
            self._begin(*words[1:])
        if not self.machines or self._problems:
            return
        master = next((attempt.server for attempt in reversed(self.client.attempts()) if attempt.server), "d1")
        roles = {"master": master, "backup": "d2" if master == "d1" else "d1"}
        step = [roles.get(word, word) for word in words]
        self._note(f"STEP {' '.join(step)}")
        self._watch_until = time.monotonic() + WATCH_SECONDS
        match [self.machines.get(word, word) for word in step]:
            case "begin", *_:
                self._watch_until = 0
            case ["served"]:
                self._until_served()
            case "draining", machine:
                self._until(lambda: "" if self._is_draining(machine) else f"{machine.name} does not drain")
            case "start", "all":
                for machine in self.machines.values():
                    machine.systemctl("start")
            case "start" | "stop" | "restart" | "reboot" as job, machine:
                machine.systemctl(job)
            case "upgrade" | "reload" as command, machine:
                self._command(machine, command.replace("upgrade", "restart"))
            case "failover" | "resume" | "test" as command, machine, seconds:
                drain = {"drain": int(seconds) * SECOND} if int(seconds) else {}
                self._command(machine, command.replace("test", "failover-test"), name=INSTANCE, **drain)
            case "kill", machine if self.settings.vip_lifetime:  # without the keyword, the VIP would stay for ever
                machine.kill()
            case "kill" | "poweroff", machine:
                machine.power_off()
            case "crash", machine:
                machine.crash()
            case "proxy", machine, "dies" | "returns" as event:
                machine.set_proxy(runs=event == "returns")
            case _:
                raise ValueError(f"unknown step: {' '.join(words)}")

    def _begin(self, *settings: str) -> None:
        """Start both directors with these settings. d1 becomes master."""
        values = (setting.split("=") for setting in settings)
        self.settings = Settings(**{name: int(value) if value.isdecimal() else value for name, value in values})
        directory = Path(tempfile.mkdtemp(prefix="chaos-"))
        self._stack.callback(shutil.rmtree, directory)
        net = self._stack.enter_context(closing(Net()))
        net.add_bridge("br0")
        if self.settings.flood:
            net.switch.run_ip("link set br0 type bridge ageing_time 0")
        for name in PRIORITIES:
            machine = Machine(name, net, directory / name, self.settings, self._note)
            self.machines[name] = self._stack.enter_context(closing(machine))
        client = Client(connect_host(net, "client", 50), self.settings, self._situation)
        self.client = self._stack.enter_context(closing(client))
        self.machines["d1"].systemctl("start")
        self._until(lambda: "" if any(attempt.server for attempt in client.attempts()) else "d1 does not serve")
        self.machines["d2"].systemctl("start")

    def _command(self, machine: Machine, command: str, /, **arguments: object) -> None:
        """Run a command of `pyvrrp` while the next steps are played. The daemon may refuse it."""

        def run() -> None:
            try:
                answer = run_command(machine.socket, command, arguments, timeout=10 * LIMIT)
            except ControlError as error:
                answer = str(error)
            self._note(f"ANSWER of {machine.name} to {command}: {str(answer)[:400]}")

        self._commands.append(threading.Thread(target=run))
        self._commands[-1].start()

    # Judgement.

    def judge(self) -> list[str]:
        """Test the pair as the steps have left it, and again after a repair."""
        if not self.machines:
            return []
        self._note("JUDGE")
        self._until(self._unfinished_start)
        self._until(lambda: "the last step is recent" if time.monotonic() < self._watch_until else "")
        self._until_served()
        self._until(self._ignored_maintenance)
        self._note("REPAIR")
        self.client.keeps_connections = False
        self._until(self._repair)
        self.client.keeps_connections = True
        self._until_served()
        for machine in self.machines.values():
            self._problems += machine.problems + find_tracebacks(machine.daemon.whole_log() if machine.daemon else "")
        return self._problems

    def _until(self, obstacle: Callable[[], str]) -> None:
        """Wait until there is no obstacle. One that stays is a problem, and so is a long outage meanwhile."""
        began = time.monotonic()
        while not self._problems:
            self._stretch = max(self._stretch, stretched(1))
            try:
                found = obstacle()
            except ControlError as error:
                found = str(error)
            for outage in self._outages():
                if outage.seconds > (limit := self._limit(outage)):
                    self._problems.append(
                        f"new clients were not served for more than {limit:.1f} s, "
                        f"from second {outage.began - self._began:.1f} ({_describe(outage.situation)})"
                    )
            if not found:
                return
            if time.monotonic() - began > (LIMIT + self.settings.slack) * self._stretch:
                self._problems.append(found)
            time.sleep(0.25)

    def _situation(self) -> Situation:
        return tuple(machine.condition for machine in self.machines.values())

    def _must_serve(self, situation: Situation) -> bool:
        return must_serve(situation, has_weight=self.settings.mode == "weight")

    def _outages(self) -> list[Outage]:
        return [outage for outage in find_outages(self.client.attempts()) if self._must_serve(outage.situation)]

    def _limit(self, outage: Outage) -> float:
        has_stale_vip = any(condition.service == "killed" for condition in outage.situation)
        seconds = max(self.settings.failover_seconds, self.settings.vip_lifetime * has_stale_vip)
        return seconds + self.settings.slack * self._stretch

    def _server(self, since: float = 0) -> str | None:
        """The director that has served all of the latest attempts."""
        servers = [attempt.server for attempt in self.client.attempts()[-CALM:] if attempt.at > since]
        return servers[0] if len(servers) == CALM and len(set(servers)) == 1 else None

    def _until_served(self) -> None:
        """Wait until new clients are served, unless no director is healthy or about to start."""
        began = time.monotonic()

        def obstacle() -> str:
            is_possible = self._must_serve(self._situation()) or self._unfinished_start()
            return "new clients are not served" if is_possible and not self._server(began) else ""

        self._until(obstacle)

    def _unfinished_start(self) -> str:
        return next((f"{name} does not start" for name, machine in self.machines.items() if machine.is_starting), "")

    def _is_draining(self, machine: Machine) -> bool:
        drains = read_status(machine.socket, part=DAEMON).drains
        has_moved = self._server() not in (None, machine.name)
        return has_moved and any(drain.began and drain.result is None for drain in drains)

    def _ignored_maintenance(self) -> str:
        server = self._server()
        if server is not None and self.machines[server].condition.in_maintenance:
            for other in self.machines.values():
                if other.is_steady and other.condition.has_proxy and not other.condition.in_maintenance:
                    return f"{server} is in maintenance, but keeps the VIP although {other.name} is healthy"
        return ""

    def _repair(self) -> str:
        """Undo the steps. Returns what still differs from a pair that has just started."""
        for machine in self.machines.values():
            machine.systemctl("start")
            if not machine.condition.has_proxy:
                machine.set_proxy(runs=True)
        if any(command.is_alive() for command in self._commands):
            return "a command does not end"
        for name, machine in self.machines.items():
            if not machine.is_steady:
                return f"{name} is still {machine.condition.service}"
            if machine.condition.in_maintenance:
                self._command(machine, "resume", name=INSTANCE)
                return f"{name} is still in maintenance"
        holders = [name for name, machine in self.machines.items() if machine.has_vip]
        if holders != [self._server()] or (self.settings.mode != "nopreempt" and holders != ["d1"]):
            return f"the VIP is on {holders}, and {self._server()} serves"
        if not any(other.address for other in read_status(self.machines[holders[0]].socket).successors.values()):
            return "the directors are not connected"
        for name, machine in self.machines.items():
            if "drain" in machine.host.run("nft", "list", "tables"):
                return f"{name} still has the nftables table of a drain"
        return ""

    def summary(self) -> str:
        drains = sum("drain began: this director serves" in text for _, text in self._timeline)
        longest = max((outage.seconds for outage in self._outages()), default=0)
        return f"{len(self.client.attempts())} connections, {drains} drains, longest outage {longest:.1f} s"

    def describe(self) -> str:
        """One timeline with the steps, the logs of both daemons, and what the client saw."""
        events = [(at, re.sub(r"\w+ \w+ +\d+ [\d:]{8} \d{4}: ", "", text)) for at, text in self._timeline]
        attempts = self.client.attempts()
        for server, group in groupby(attempts, lambda attempt: attempt.server):
            times = [attempt.at for attempt in group]
            events.append((times[0], f"CLIENT {len(times)} times {f'served by {server}' if server else 'NOT SERVED'}"))
        for situation, group in groupby(attempts, lambda attempt: attempt.situation):
            events.append((next(group).at, f"NOW {_describe(situation)}"))
        lines = [f"{self.settings}; overload {self._stretch:.1f}"]
        lines += [f"{at - self._began:6.2f}  {text}" for at, text in sorted(events)]
        for name, machine in self.machines.items():
            lines += [f"--- {name}", machine.describe()]
        return "\n".join(lines)


def _fill(words: str, random: Random) -> str:
    return " ".join(random.choice(word.split("|")) for word in words.split())


def _describe(situation: Situation) -> str:
    return "; ".join(
        f"{name} {service}{'' if has_proxy else ', no proxy'}{', in maintenance' if in_maintenance else ''}"
        for name, (service, has_proxy, in_maintenance) in zip(PRIORITIES, situation, strict=True)
    )
