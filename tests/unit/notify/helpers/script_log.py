"""Run notify scripts, and collect the log."""

from __future__ import annotations

from pathlib import Path

from pyvrrp.kernel.user_scripts.processes import start
from pyvrrp.model.scripts import Command
from pyvrrp.notify.scripts import Notifier
from tests.fakes.log import LogLines


class ScriptLog:
    def __init__(self, directory: Path) -> None:
        self.lines = LogLines()
        self.notes = directory / "notes"
        self.script = directory / "note.sh"
        self.script.write_text(f'#!/bin/sh\necho "$@" >> {self.notes}\n')
        self.script.chmod(0o755)
        self.notifier = Notifier(lambda command, more: start(command, None, variables=more), self.lines)

    def command(self, *words: str) -> Command:
        return Command((str(self.script), *words))

    def noted(self) -> list[str]:
        return sorted(self.notes.read_text().splitlines()) if self.notes.exists() else []
