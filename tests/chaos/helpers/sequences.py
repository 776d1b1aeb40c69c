"""Plays random sequences of steps on a system, and finds the shortest one that fails.

A step is a line of words, such as `kill d1 vrrp`. Each system has its own steps, and these two:

- `wait SECONDS`
- `judge`: wait until the system is as it must be. If it never is, the sequence has failed.
"""

from __future__ import annotations

import re
import shlex
import time
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from importlib import import_module
from random import Random
from types import ModuleType
from typing import Protocol

JUDGE = "judge"


class System(Protocol):
    """What the steps are played on. The function `make` of its module creates one."""

    bursts: int = 6
    """How often it is judged before a new one begins."""
    pauses: tuple[str, ...] = "", "", "wait 0.05", "wait 0.2", "wait 0.5", "wait 1", "wait 1.5", "wait 2"
    """What follows a random step. After a short pause, the next step meets its effects half way."""

    def prepare(self, random: Random) -> Iterable[str]:
        """Random steps that configure and start the system."""

    def choose(self, random: Random) -> str:
        """A random step."""

    def play(self, *words: str) -> None:
        """Carry out a step. One that makes no sense now does nothing: there are such steps in shortened sequences."""

    def judge(self) -> list[str]:
        """What is still wrong after enough time, and after the repair of everything that steps have broken."""

    def summary(self) -> str:
        """Some figures about a sequence that holds."""
        return ""

    def describe(self) -> str:
        """The state of the system, and its logs."""

    def close(self) -> None:
        """End all processes and remove everything."""


@dataclass
class Failure:
    """A sequence that ends with something wrong."""

    system: str
    """The name of the system, for `import_system`."""
    steps: list[str]
    problems: list[str]
    report: str

    @property
    def kind(self) -> str:
        """The first problem without names, numbers and lists: another sequence with the same one fails equally."""
        return re.sub(r"\S*\d\S*|[\[({].*", "", self.problems[0])[:60]

    def __str__(self) -> str:
        command = f"sudo .venv/bin/python -m tests.chaos {self.system} {shlex.join(self.steps)}"
        return "\n".join([*self.problems[:20], "", f"To repeat it: {command}"])


def import_system(system: str) -> ModuleType:
    package = "tests.chaos.helpers" if system in ("directors", "balancer") else "tests.chaos"
    return import_module(f"{package}.{system}")


def make(system: str) -> System:
    made: System = import_system(system).make()
    return made


def perform(system: System, step: str) -> list[str]:
    """Carry out one step. Returns what is wrong."""
    word, *arguments = step.split()
    if word == "wait":
        time.sleep(float(arguments[0]))
    elif word == JUDGE:
        return system.judge()
    else:
        system.play(word, *arguments)
    return []


def replay(name: str, steps: Iterable[str]) -> Failure | None:
    """Play this sequence."""
    system, played = make(name), []
    try:
        for step in steps:
            played.append(step)
            if problems := perform(system, step):
                return Failure(name, played, problems, system.describe())
    finally:
        system.close()
    return None


def explore(name: str, seed: int, end: float, say: Callable[[str], None] = str) -> tuple[int, Failure | None]:
    """Play a random sequence, at most until `end` (time.monotonic). Returns the number of random steps too.

    `say` gets the summary of a sequence that holds.
    """
    random, played, count = Random(seed), list[str](), 0
    system = make(name)

    def play(step: str) -> Failure | None:
        played.append(step)
        problems = perform(system, step)
        return Failure(name, played, problems, system.describe()) if problems else None

    try:
        for step in (*system.prepare(random), JUDGE):
            if failure := play(step):
                return count, failure
        for _ in range(system.bursts):
            if time.monotonic() > end:
                break
            for _ in range(random.randint(3, 8)):
                play(system.choose(random))
                count += 1
                if pause := random.choice(system.pauses):
                    play(pause)
            if failure := play(JUDGE):
                return count, failure
        say(system.summary())
    finally:
        system.close()
    return count, None


def shorten(failure: Failure, end: float, say: Callable[[str], None] = str) -> Failure:
    """Leave out steps as long as the sequence fails in the same way, at most until `end` (time.monotonic)."""
    size = len(failure.steps) // 2
    while size:
        at = 0
        while at < len(failure.steps) - 1:  # the last step judges
            if time.monotonic() > end:
                return failure
            shorter = replay(failure.system, failure.steps[:at] + failure.steps[at + size :] or [JUDGE])
            if shorter is not None and shorter.kind == failure.kind:
                failure = shorter
                say(f"{len(failure.steps)} steps fail too: {shlex.join(failure.steps)}")
            else:
                at += size
        size //= 2
    return failure
