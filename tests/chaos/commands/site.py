"""Plays the steps on a real daemon, and compares it with the model."""

from __future__ import annotations

import os
import re
import signal
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from copy import deepcopy
from ipaddress import ip_address
from pathlib import Path
from pprint import pformat

from pyvrrp import api
from pyvrrp.observe.control import NoDaemonError, RefusedError, SilentError
from tests.chaos.commands.model import Answer, Command, File, ModelDirector, View, Weights, after_step, distinct
from tests.chaos.commands.steps import KILL, KILL_WORKER, STOP, Operator, Step
from tests.topology.helpers.daemons import OURS, Daemon
from tests.topology.helpers.lab import Lab
from tests.waiting import until


def play(lab: Lab, seed: int, steps: int, *, has_ipvs: bool = False) -> None:
    operator = Operator(seed)
    site = OperatedDirector(lab, operator.first_file(), operator.anchor, has_ipvs=has_ipvs)
    for _ in range(steps):
        site.play(operator.next_step(site.possible[0]))


class OperatedDirector:
    def __init__(self, lab: Lab, file: File, anchor: str, *, has_ipvs: bool) -> None:
        self._lab, self._anchor, self._has_ipvs = lab, anchor, has_ipvs
        self._history: list[str] = []
        self.possible = [ModelDirector.started_with(file)]
        """All that the director can be, by what it has shown."""
        lab.start("d1", OURS, self._text(file))
        self._compare()

    @property
    def _daemon(self) -> Daemon:
        return self._lab.daemons["d1"]

    def play(self, step: Step) -> None:
        self._history.append(f"step {sum(line.startswith('step') for line in self._history) + 1}")
        correct = self.possible[0].on_disk
        if step.edit is not None:
            self._write(step.edit)
        answers = self._run_all(step)
        possible = after_step(self.possible, answers)
        assert possible, self._report("no order of the commands explains their answers")
        self.possible = possible
        if step.edit is not None and step.edit.has_typo:
            self._write(correct)
        if step.interruption == STOP:
            self._lab.stop("d1")
        if step.interruption in (KILL, STOP):
            self._lab.start("d1", OURS, self._text(self.possible[0].on_disk))
            self.possible = [deepcopy(director) for director in self.possible]
            for director in self.possible:
                director.start()
        self._compare()

    def _write(self, file: File) -> None:
        self._history.append(f"  the file becomes {file}")
        self._daemon.conf.write_text(self._text(file))
        for director in self.possible:
            director.on_disk = deepcopy(file)

    def _text(self, file: File) -> str:
        text = ""
        for pool, weights in file.blocks.items():
            text += f"virtual_server {_words(pool)} {{\nprotocol TCP\nlb_kind NAT\nlb_algo {file.scheduler}\n"
            for server, weight in sorted(weights.items()):
                words = (
                    _words(server).replace(" ", "; ") if file.has_typo and server == self._anchor else _words(server)
                )
                text += f"real_server {words} {{\nweight {weight}\n}}\n"
            text += "}\n"
        return text + "include pyvrrp-servers.conf\n"

    # ---- commands

    def _run_all(self, step: Step) -> list[tuple[Command, Answer]]:
        worker = self._daemon.worker_pids()["checkers"] if step.interruption == KILL_WORKER else 0
        with ThreadPoolExecutor(len(step.commands) or 1) as threads:
            running = [threads.submit(self._run, command, step) for command in step.commands]
            if step.interruption in (KILL, KILL_WORKER):
                time.sleep(step.delay)
                os.kill(worker or self._daemon.pid, signal.SIGKILL)
            if step.interruption == KILL:
                self._lab.kill("d1")
            answers = [future.result() for future in running]
        if step.interruption:
            self._history.append(f"  {step.interruption}")
        if worker:
            until(lambda: self._daemon.worker_pids()["checkers"] not in (None, worker), "a new worker runs")
        return [pair for pair in zip(step.commands, answers, strict=True) if pair[1] is not None]

    def _run(self, command: Command, step: Step) -> Answer | None:
        """None: it was refused for a reason that the model does not know. It must then have changed nothing."""
        has_restart = any(other.action == "restart" for other in step.commands)
        answer: Answer | None = Answer.DONE
        said = ""
        try:
            _call(command, self._daemon.socket)
        except RefusedError as error:
            answer, said = Answer.REFUSED, str(error)
            if step.interruption == KILL_WORKER and "worker" in said:
                answer = (
                    Answer.NONE if command.action in ("drain", "undrain") else None
                )  # a drain says that it is saved
        except (NoDaemonError, SilentError) as error:
            if step.interruption != KILL and (command.action == "restart" or not has_restart):
                raise
            answer, said = Answer.NONE, str(error)
        self._history.append(f"  {command}: {said or 'done'}")
        return answer

    # ---- what the director shows

    def _compare(self) -> None:
        """It does not wait for the right state: a command that has returned must be in effect."""
        view = self._view()
        matching = distinct(director for director in self.possible if director.view() == view)
        assert matching, self._report(f"pyvrrp show --json has\n{pformat(view._asdict())}")
        self.possible = matching
        if self._has_ipvs:
            table = self._table()
            assert table == view.weights, self._report(f"IPVS has\n{pformat(table)}")

    def _view(self) -> View:
        shown = []

        def is_ready() -> bool:
            with suppress(NoDaemonError, SilentError):
                shown.append(status := self._daemon.show())
                has_problem = any(worker["problem"] or not worker["pid"] for worker in status["daemon"]["workers"])
                return status["lvs"] is not None and not has_problem
            return False

        until(is_ready, "the checkers worker runs")
        pools = {pool["address"]: pool for pool in shown[-1]["lvs"]["virtual_servers"]}
        servers = {name: pool["real_servers"] for name, pool in pools.items()}
        changes = shown[-1]["daemon"]["server_changes"]
        return View(
            schedulers={name: pool["scheduler"] for name, pool in pools.items()},
            weights={name: {one["address"]: one["weight"] for one in servers[name]} for name in pools},
            drained={name: {one["address"] for one in servers[name] if one["drained"]} for name in pools},
            changes={
                name: {one["server"]: one["weight"] for one in changes if one["virtual_server"] == name}
                for name in pools
            },
        )

    def _table(self) -> dict[str, Weights]:
        table: dict[str, Weights] = {}
        servers: Weights = {}
        for line in Path(f"/proc/{self._daemon.pid}/net/ip_vs").read_text().splitlines()[3:]:
            kind, place, *rest = line.split()
            if kind == "->":
                servers[_endpoint(place)] = int(rest[1])
            else:
                servers = table[_endpoint(place)] = {}
        return table

    def _report(self, problem: str) -> str:
        expected = "\nor\n".join(pformat(director) for director in self.possible[:3])
        return "\n".join((*self._history, problem, f"The model has\n{expected}"))


def _call(command: Command, socket: str) -> None:
    server, options = command.server, {"virtual_server": command.pool, "socket": socket}
    match command.action:
        case "drain":
            api.drain(server, force=command.force, **options)
        case "undrain":
            api.undrain(server, **options)
        case "add":
            api.add_server(server, weight=command.weight, save=command.save, **options)
        case "remove":
            api.remove_server(server, save=command.save, force=command.force, **options)
        case "weight":
            api.set_weight(server, command.weight, save=command.save, force=command.force, **options)
        case "restart":
            api.restart(socket=socket)
        case _:
            api.reload(previous=command.action == "previous", socket=socket)


def _words(endpoint: str) -> str:
    address, _, port = endpoint.rpartition(":")
    return f"{address.strip('[]')} {port}"


def _endpoint(hexadecimal: str) -> str:
    """Read an address and a port of /proc/net/ip_vs."""
    digits, _, port = hexadecimal.rpartition(":")
    address = ip_address(bytes.fromhex(re.sub(r"[][:]", "", digits)))
    return f"{f'[{address}]' if address.version == 6 else address}:{int(port, 16)}"
