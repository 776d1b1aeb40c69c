"""A director with IPVS, for random sequences. It needs a kernel that has IPVS: tests/uml/run.

After each burst of steps, the IPVS table must be what the file, the health of the real servers and the commands say,
`pyvrrp show` must agree, and services of other programs must still be there.
"""

from __future__ import annotations

import contextlib
import os
import re
import shutil
import signal
import socket
import tempfile
import time
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from random import Random
from types import SimpleNamespace
from typing import Any

from examples.lab.tracebacks import find_tracebacks
from pyvrrp.observe.control import ControlError
from tests.chaos.helpers.director import LIMIT, ChaosDirector
from tests.chaos.helpers.directors import CALM
from tests.chaos.helpers.sequences import System
from tests.topology.helpers.net import Net, inside
from tests.waiting import stretched

SERVERS = range(1, 9)
SORRY = 9
"""The last part of the addresses of the real servers and of the sorry server."""
SERVICES = range(1, 6)
FOREIGN = ("-A -t 10.9.9.9:99 -s rr", "-a -t 10.9.9.9:99 -r 10.1.0.1:99 -m -w 1")
"""The service of another program."""
CHANGES = "reload|reload|signal|restart|bounce|file"
"""How the daemon gets a changed file. With `file`, it does not notice the change yet."""
STEPS = f"""
8 server R up|down
2 kill checkers
1 kill supervisor
2 crash
1 suspend checkers
2 continue
1 stop
5 start
2 restart
2 weight S R 1|2|5 {CHANGES}
1 without S R {CHANGES}
2 remove S {CHANGES}
3 add S {CHANGES}
1 set S kind address|mark|group {CHANGES}
1 set S scheduler rr|wrr|lc|sh {CHANGES}
1 set S method NAT|TUN {CHANGES}
1 set S persistence 0|50 {CHANGES}
1 set S sorry 0|1 {CHANGES}
1 set S inhibit 0|1 {CHANGES}
1 set S quorum 1|3 {CHANGES}
5 command S R 0|1|3|7
3 drain R
3 undrain R
3 others clear|delete|stranger|scheduler|weight S
"""
"""Weight and words of each step. R is a real server, S a virtual server."""
_TABLE = [line.split(maxsplit=1) for line in STEPS.strip().splitlines()]


def make() -> Balancer:
    return Balancer()


@dataclass
class Service:
    """A virtual server as the file has it."""

    number: int
    kind: str = "address"
    scheduler: str = "rr"
    method: str = "NAT"
    persistence: int = 0
    sorry: int = 0
    inhibit: int = 0
    quorum: int = 1
    weights: dict[int, int] = field(default_factory=dict)
    """Of its real servers."""

    @property
    def name(self) -> str:
        """Its name for commands."""
        return {"address": f"10.0.0.{self.number}:80", "mark": f"FWM {self.number}", "group": f"g{self.number}"}[
            self.kind
        ]

    @property
    def services(self) -> list[str]:
        """Its services in IPVS, as options of ipvsadm."""
        addresses = [f"-t 10.0.{self.number}.{last}:80" for last in (1, 2, 3)]
        return {"address": [f"-t 10.0.0.{self.number}:80"], "mark": [f"-f {self.number}"], "group": addresses}[
            self.kind
        ]

    def text(self) -> str:
        head = {
            "address": f"10.0.0.{self.number} 80",
            "mark": f"fwmark {self.number}",
            "group": f"group g{self.number}",
        }
        lines = [
            f"virtual_server_group g{self.number} {{\n10.0.{self.number}.1-3 80\n}}" if self.kind == "group" else "",
            f"virtual_server {head[self.kind]} {{",
            f"delay_loop 1\nretry 1\ndelay_before_retry 1\nconnect_timeout 3\nquorum {self.quorum}",
            f"lb_algo {self.scheduler}\nlb_kind {self.method}",
            "" if self.kind == "mark" else "protocol TCP",
            f"persistence_timeout {self.persistence}" if self.persistence else "",
            f"sorry_server 10.1.0.{SORRY} 80" if self.sorry else "",
        ]
        inhibit = "inhibit_on_failure\n" if self.inhibit else ""
        for server, weight in self.weights.items():
            lines.append(f"real_server 10.1.0.{server} 80 {{\nweight {weight}\n{inhibit}TCP_CHECK {{\n}}\n}}")
        return "\n".join((*lines, "}\n"))

    def entries(self, weights: dict[int, int], up: set[int], drained: set[int]) -> Iterator[str]:
        """What IPVS must have, as lines of `ipvsadm -Sn`."""
        alive = weights.keys() & up
        total = sum(weights[entry] for entry in alive) if alive - drained or not weights.keys() & drained else 0
        has_quorum = total >= max(1, min(self.quorum, sum(weights.values())))
        pool = {}
        for server, weight in weights.items():
            if server in alive - drained and (has_quorum or not self.sorry):
                pool[server] = weight
            elif self.inhibit or server in alive & drained:
                pool[server] = 0
        if self.sorry and not has_quorum:
            pool[SORRY] = 1
        persistence = f" -p {self.persistence}" if self.persistence else ""
        port = "" if self.kind == "mark" else ":80"
        for service in self.services:
            yield f"-A {service} -s {self.scheduler}{persistence}"
            for server, weight in pool.items():
                method = "-m" if self.method == "NAT" else "-i"
                yield f"-a {service} -r 10.1.0.{server}{port} {method} -w {weight}"


class Machine(ChaosDirector):
    """The daemon, and how the steps control it."""

    def __init__(self, balancer: Balancer) -> None:  # a director without VRRP
        self.name = "director"
        self.cluster: Any = balancer
        self.model: Any = SimpleNamespace()
        self.host = balancer.net.add_host(self.name)
        self.daemon = None
        self.may_end = True
        self.suspended = set()
        self.jobs = []

    def text(self) -> str:
        services = self.cluster.services.values()
        return "".join(
            ("global_defs {\nrouter_id one\n}\n", *(service.text() for service in services if service.weights))
        )


class Balancer(System):
    """The system: see `sequences.System`."""

    def __init__(self) -> None:
        self.directory = Path(tempfile.mkdtemp(prefix="chaos-"))
        self.net = Net()
        self.machine = Machine(self)
        self.host = self.machine.host
        self.host.set_link("lo", up=True)
        self.host.add_address("lo", *(f"10.1.0.{server}/32" for server in (*SERVERS, SORRY)))
        self.services: dict[int, Service] = {}
        """Those in the file."""
        self.removed: dict[int, Service] = {}
        self.listeners: dict[int, socket.socket] = {}
        self.drained: set[int] = set()
        self.commanded: list[dict[str, Any]] = []
        """The changes of `pyvrrp server` that the daemon reports. It may not have seen each version of the file."""
        self.is_known = True
        """Whether the daemon uses the present file, and every command had an answer."""
        for server in SERVERS:
            self.do_server(str(server), "up")
        self.do_others("clear", "1")

    def close(self) -> None:
        self.host.kill_all()
        if self.machine.daemon is not None:
            self.machine.daemon.process.wait()
        for listener in self.listeners.values():
            listener.close()
        self.net.close()
        shutil.rmtree(self.directory)

    # Random steps.

    def prepare(self, random: Random) -> Iterator[str]:
        for number in random.sample(SERVICES, 3):
            for server in random.sample(SERVERS, random.randint(1, 4)):
                yield f"weight {number} {server} {random.randint(1, 4)} file"
            for line in STEPS.splitlines():
                if " set S " in line and random.random() < 0.4:
                    yield " ".join([*fill(line.split()[1:-1], random, [number]), "file"])
        yield "start"

    def choose(self, random: Random) -> str:
        [[_, words]] = random.choices(_TABLE, [int(weight) for weight, _ in _TABLE])
        return " ".join(fill(words.split(), random, SERVICES))

    # Steps.

    def play(self, *words: str) -> None:
        getattr(self, f"do_{words[0]}")(*words[1:])

    def do_server(self, server: str, state: str) -> None:
        number = int(server)
        if state == "down" and number in self.listeners:
            self.listeners.pop(number).close()
        elif state == "up" and number not in self.listeners:
            with inside(self.host.namespace):
                self.listeners[number] = socket.create_server((f"10.1.0.{number}", 80), backlog=4096)
            self.listeners[number].setblocking(False)

    def do_start(self) -> None:
        if not self.machine.runs:
            self.machine.start()
            self.is_known = True

    def do_stop(self) -> None:
        self.machine.stop()

    def do_restart(self) -> None:
        self._apply("restart")

    def do_kill(self, role: str) -> None:
        if role == "supervisor" and self.machine.runs:
            self.machine.may_end = True
            # Before that, nobody removes what an earlier crash has left.
            self.is_known &= "Startup complete" in self.machine.daemon.log()
        self.machine.signal(role, signal.SIGKILL)

    def do_crash(self) -> None:
        """All processes die at the same moment: everything stays in IPVS."""
        self.machine.may_end, self.is_known = True, False
        self.host.kill_all()

    def do_suspend(self, role: str) -> None:
        if (pid := self.machine.signal(role, signal.SIGSTOP)) is not None:
            self.machine.suspended.add(pid)

    def do_continue(self) -> None:
        for pid in self.machine.suspended.intersection(self.host.processes()):
            os.kill(pid, signal.SIGCONT)
        self.machine.suspended.clear()

    def do_weight(self, service: str, server: str, weight: str, how: str) -> None:
        self._service(service).weights[int(server)] = int(weight)
        self._apply(how)

    def do_without(self, service: str, server: str, how: str) -> None:
        weights = self._service(service).weights
        if len(weights) > 1:
            weights.pop(int(server), None)
        self._apply(how)

    def do_remove(self, service: str, how: str) -> None:
        if len(self.services) > 1 and int(service) in self.services:
            self.removed[int(service)] = self.services.pop(int(service))
        self._apply(how)

    def do_add(self, service: str, how: str) -> None:
        self._service(service)
        self._apply(how)

    def do_set(self, service: str, setting: str, value: str, how: str) -> None:
        setattr(self._service(service), setting, int(value) if value.isdecimal() else value)
        self._apply(how)

    def do_command(self, service: str, server: str, weight: str) -> None:
        """Add a server, change its weight, or remove it (weight 0) with `pyvrrp server`."""
        if (one := self.services.get(int(service))) is None:
            return
        arguments: dict[str, Any] = {"server": f"10.1.0.{server}:80", "virtual_server": one.name, "save": False}
        self._read_commanded()
        action = "remove" if weight == "0" else "weight" if int(server) in self._weights(one) else "add"
        answer = self._command("server", **arguments, action=action, weight=int(weight) or None)
        if isinstance(answer, dict) and self.is_known and self._read_commanded():
            assert self._weights(one).get(int(server), 0) == int(weight), self.describe()

    def _read_commanded(self) -> bool:
        """Returns whether the daemon has answered."""
        if self.machine.suspended or not self.machine.runs or self.machine.daemon is None:
            return False
        try:
            self.commanded = self.machine.daemon.part("daemon")["server_changes"]
        except (AssertionError, ControlError):  # it may start or end at this moment
            return False
        return True

    def do_drain(self, server: str) -> None:
        if isinstance(self._command("drain", server=f"10.1.0.{server}:80", force=True), dict):
            self.drained.add(int(server))

    def do_undrain(self, server: str) -> None:
        if isinstance(self._command("undrain", server=f"10.1.0.{server}:80"), bool):
            self.drained.discard(int(server))

    def do_others(self, what: str, service: str) -> None:
        """Another program changes the table."""
        place = self.services.get(int(service), Service(1)).services[0]
        commands = {
            "clear": ["-C", *FOREIGN],
            "delete": [f"-D {place}"],
            "stranger": [f"-a {place} -r 10.1.0.77:80 -m"],
            "scheduler": [f"-E {place} -s nq"],
            "weight": [f"-e {place} -r 10.1.0.{server}:80 -m -w 9" for server in SERVERS],
        }[what]
        for command in commands:
            self.host.run("ipvsadm", *command.split(), check=False)

    def _service(self, number: str) -> Service:
        """The service, from now on in the file."""
        service = self.removed.pop(int(number), None) or self.services.get(int(number)) or Service(int(number))
        service.weights = service.weights or {int(number): 1}
        return self.services.setdefault(int(number), service)

    def _apply(self, how: str) -> None:
        if how == "file":
            self.machine.write()
            self.is_known &= not self.machine.runs
            return
        self.machine.apply(how)
        self._join()
        if self.machine.runs:  # after a crash, the table stays until the next start
            self.is_known = how != "signal" and not self.machine.suspended

    def _command(self, name: str, /, **arguments: Any) -> Any:
        if self.machine.suspended or not self.machine.runs:
            return None
        answer = self.machine.command(name, **arguments)
        self.is_known &= answer is not None
        return answer

    # Judgement.

    def judge(self) -> list[str]:
        self._join()
        if not (self.machine.runs or self.machine.may_end):
            return ["the daemon has ended by itself"]
        if self.is_known and not self.machine.suspended and (found := self._settle()):
            return [f"before the repair: {entry}" for entry in found]
        self.do_continue()
        self.do_start()
        self._apply("reload")
        self.is_known = True
        text = "" if self.machine.daemon is None else self.machine.daemon.whole_log()
        return self._settle() or find_tracebacks(text)

    def _join(self) -> None:
        for job in self.machine.jobs:
            job.join(2 * LIMIT)
        self.machine.jobs.clear()

    def _settle(self) -> list[str]:
        """Wait until the table is as expected. Returns what is not."""
        began, good = time.monotonic(), 0
        while True:
            for listener in self.listeners.values():
                with contextlib.suppress(BlockingIOError):
                    while True:
                        listener.accept()[0].close()
            found = self._problems()
            good = 0 if found else good + 1
            if good == CALM:
                return []
            took = time.monotonic() - began
            if found and took > LIMIT and took > stretched(LIMIT):
                return found
            time.sleep(0.3)

    def _problems(self) -> list[str]:
        self._read_commanded()
        wanted, present = {*FOREIGN, *self._wanted()}, set(self._table())
        found = [f"missing: {entry}" for entry in sorted(wanted - present)]
        found += [f"too much: {entry}" for entry in sorted(present - wanted)]
        if not found and self.machine.runs and self.machine.daemon is not None:
            try:
                status = self.machine.daemon.part("lvs")
            except (AssertionError, ControlError) as error:  # it may end at this moment
                return [f"no status: {str(error)[:200]}"]
            for virtual in status["virtual_servers"]:
                found += [f"{virtual['name']}: show says {difference}" for difference in virtual["drift"]]
        return found

    def _wanted(self) -> Iterator[str]:
        if self.machine.runs:
            for service in self.services.values():
                yield from service.entries(self._weights(service), set(self.listeners), self.drained)

    def _weights(self, service: Service) -> dict[int, int]:
        weights = dict(service.weights)
        for change in self.commanded:
            if change["virtual_server"] in (service.name, f"[{service.name}]:0"):
                weights[int(change["server"].removeprefix("10.1.0.").removesuffix(":80"))] = change["weight"]
        return {server: weight for server, weight in weights.items() if weight is not None}

    def _table(self) -> Iterator[str]:
        for line in self.host.run("ipvsadm", "-Sn").splitlines():
            text = re.sub(r" --tun-\S+ \S+", "", line).strip()
            yield re.sub(r"^(-a -f \d+ -r [\d.]+):\d+", r"\1", text)

    def describe(self) -> str:
        table = self.host.run("ipvsadm", "-Sn")
        daemon = "" if self.machine.daemon is None else self.machine.daemon.describe()
        state = f"up: {sorted(self.listeners)}, drained: {self.drained}, commanded: {self.commanded}"
        return f"{state}\n{self.machine.text()}\n{table}\n{daemon}"


def fill(words: Iterable[str], random: Random, services: Sequence[int]) -> Iterator[str]:
    """Choose a value for each word that stands for several."""
    for word in words:
        yield str(random.choice({"R": SERVERS, "S": services}.get(word) or word.split("|")))
