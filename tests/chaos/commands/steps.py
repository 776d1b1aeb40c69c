"""Chooses what the operator does next. There are few servers, so that the commands get in each other's way."""

from __future__ import annotations

from copy import deepcopy
from random import Random
from typing import NamedTuple

from tests.chaos.commands.model import Command, File, ModelDirector

_WEIGHTS = (1, 2, 5)
_ACTIONS = ("drain", "drain", "undrain", "add", "add", "add", "remove", "remove", "weight", "weight")
KILL, KILL_WORKER, STOP = "kill -9", "kill -9 of the checkers worker", "stop and start"


class Step(NamedTuple):
    commands: tuple[Command, ...] = ()
    """They run at the same time."""
    edit: File | None = None
    """It comes before them. A typo is corrected after them."""
    interruption: str = ""
    """A kill comes while they run, and a stop after them."""
    delay: float = 0
    """Seconds until the kill."""


class Operator:
    def __init__(self, seed: int) -> None:
        """Even seeds use IPv6."""
        self._dice = Random(seed)
        vip, machine = ("192.0.2.10", "198.51.100.{}") if seed % 2 else ("[fd00::10]", "[fd00:2::{}]")
        self.pools = (f"{vip}:80", f"{vip}:443")
        self.anchor = f"{machine.format(20)}:80"
        """The files always have this server. So no saved line can empty a pool, which would be an error in the file."""
        self._servers = [f"{machine.format(number)}:{port}" for number in (21, 22) for port in (80, 8080)]

    def first_file(self) -> File:
        return File({pool: dict.fromkeys((self.anchor, *self._servers[::2]), 2) for pool in self.pools})

    def next_step(self, director: ModelDirector) -> Step:
        dice = self._dice
        kinds = {"one": 6, "several": 6, "reload": 5, "undo": 3, "edit": 1, "typo": 1}
        kinds |= {"restart": 1, KILL: 1.5, KILL_WORKER: 0.7, STOP: 0.4}
        (kind,) = dice.choices(list(kinds), list(kinds.values()))
        others = self._commands(director, dice.choice((0, 0, 1, 2)))
        match kind:
            case "one" | "several":
                return Step(self._commands(director, 1 if kind == "one" else dice.randint(2, 4)))
            case "reload" | "restart":
                edit = self._edit(director.on_disk) if dice.random() < 0.8 else None
                return Step((Command(kind), *others), edit)
            case "undo":
                return Step((Command("previous"), *others))
            case "edit":
                return Step(edit=self._edit(director.on_disk))
            case "typo":
                typo = deepcopy(director.on_disk)
                typo.has_typo = True
                return Step((Command("reload"), *others), typo)
        return Step(self._commands(director, dice.randint(1, 3)), None, kind, dice.uniform(0, 0.2) ** 2)

    def _commands(self, director: ModelDirector, count: int) -> tuple[Command, ...]:
        """Half of them are about the server of the one before."""
        commands: list[Command] = []
        for _ in range(count):
            commands.append(self._command(director, commands[-1].server if commands and self._often() else None))
        return tuple(commands)

    def _often(self) -> bool:
        return self._dice.random() < 0.5

    def _command(self, director: ModelDirector, server: str | None) -> Command:
        dice = self._dice
        action, pool = dice.choice(_ACTIONS), dice.choice(self.pools)
        everyone = [self.anchor, *self._servers]
        fitting = [name for name in everyone if (name in director.servers(pool)) != (action == "add")]
        if action == "undrain":
            fitting = sorted(director.drains)
        server = server or dice.choice(fitting if fitting and dice.random() < 0.9 else everyone)
        weights = {"add": (None, None, *_WEIGHTS), "weight": (0, 0, *_WEIGHTS)}.get(action, (None,))
        return Command(
            action,
            server,
            pool if action == "add" or self._often() else None,
            dice.choice(weights),
            save=action in ("add", "remove", "weight") and server != self.anchor and dice.random() < 0.25,
            force=action in ("drain", "remove", "weight") and dice.random() < 0.25,
        )

    def _edit(self, before: File) -> File:
        dice, file = self._dice, deepcopy(before)
        blocks, server = file.blocks[dice.choice(self.pools)], dice.choice(self._servers)
        other_port = self._servers[self._servers.index(server) ^ 1]
        match dice.choice(("weight", "weight", "server", "port", "scheduler")):
            case "weight":
                server = dice.choice(sorted(blocks))
                blocks[server] = dice.choice([weight for weight in _WEIGHTS if weight != blocks[server]])
            case "scheduler":
                file.scheduler = "wlc" if file.scheduler == "wrr" else "wrr"
            case "port" if (server in blocks) != (other_port in blocks):
                old, new = (server, other_port) if server in blocks else (other_port, server)
                blocks[new] = blocks.pop(old)
            case _ if server in blocks:
                del blocks[server]
            case _:
                blocks[server] = dice.choice(_WEIGHTS)
        return file
