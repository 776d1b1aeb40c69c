"""A fake worker process for tests of a role. It records log lines and reports."""

from __future__ import annotations

import os
from collections.abc import Callable, Coroutine
from contextlib import suppress
from pathlib import Path
from typing import Any

import pytest

from pyvrrp.core.notes import Level, Note
from pyvrrp.kernel.user_scripts.processes import Process, start
from pyvrrp.model.scripts import Command, ScriptRules
from pyvrrp.notify.fifo import Fifos
from pyvrrp.runtime.options import Options
from pyvrrp.time_units import Micros


class FakeWorker:
    """`runtime.role.Host`."""

    def __init__(self, options: Options | None = None) -> None:
        self.options = options or Options()
        self.session_lines = ()
        self.said: list[tuple[Level, str]] = []
        self.mails: list[tuple[str, str]] = []
        self.delays: list[Micros] = []
        self.history: list[Note] = []
        self.changes = 0
        self.rules: ScriptRules | None = None

    def start_command(self, command: Command, **options: Any) -> Process:
        return start(command, self.rules, **options)

    def log(self, level: Level, text: str) -> None:
        self.said.append((level, text))

    def mail(self, subject: str, body: str) -> None:
        self.mails.append((subject, body))

    def report_fifo(self, path: str, is_replaced: bool) -> None:
        """There is no other worker."""

    def happened(self, note: Note) -> None:
        self.history.append(note)

    def state_changed(self) -> None:
        self.changes += 1

    async def delay_stop(self, duration: Micros) -> None:
        self.delays.append(duration)

    def report_lateness(self, by: Micros) -> None:
        self.delays.append(by)

    def event_handler(self, machine: Any) -> Callable[[Any], list[Any]]:
        handle: Callable[[Any], list[Any]] = machine.handle
        return handle

    @property
    def texts(self) -> list[str]:
        return [text for _, text in self.said]


class WorkerWithScripts(FakeWorker):
    """A host whose role runs scripts and writes to FIFOs in a directory."""

    def __init__(self, directory: Path) -> None:
        super().__init__()
        self.directory = directory

    def command(self, word: str) -> Command:
        """The command of a script that records the word and its arguments."""
        return Command(("/bin/sh", "-c", f'echo "$0 $*" >> {self.directory}/notes', word))

    def notes(self) -> list[str]:
        """The records of all scripts, in alphabetical order."""
        notes = self.directory / "notes"
        return sorted(notes.read_text().splitlines()) if notes.exists() else []

    def lines(self, name: str = "fifo") -> list[str]:
        """Lines from a FIFO since the last call."""
        descriptor = os.open(self.directory / name, os.O_RDONLY | os.O_NONBLOCK)
        try:
            return os.read(descriptor, 65536).decode().splitlines()
        except BlockingIOError:
            return []
        finally:
            os.close(descriptor)


def open_fifos_at_once(patch: pytest.MonkeyPatch) -> None:
    """Let `Fifos` open its files itself, and not in a child process later."""

    async def call(function: Callable[[], Any], limit: float, keep: object = ()) -> Any:
        return function()

    def run(fifos: Fifos, work: Coroutine[Any, Any, None]) -> None:
        with suppress(StopIteration):
            work.send(None)

    patch.setattr("pyvrrp.notify.open_fifo.in_child", call)
    patch.setattr(Fifos, "_run", run)
