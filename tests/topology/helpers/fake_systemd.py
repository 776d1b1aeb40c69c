"""Run `systemd_units.py` on a private bus."""

from __future__ import annotations

import signal
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.topology.helpers.private_bus import Bus

POLICY = """<busconfig>
  <policy user="root"><allow own="org.freedesktop.systemd1"/></policy>
  <policy context="default"><allow send_destination="org.freedesktop.systemd1"/></policy>
</busconfig>
"""


class Systemd:
    def __init__(self, bus: Bus, file: Path) -> None:
        self._file = file
        self._process: subprocess.Popen[bytes] | None = None
        self.set("active")
        program = Path(__file__).with_name("systemd_units.py")
        self._process = subprocess.Popen([sys.executable, program, file], env=bus.environment)

    def set(self, state: str) -> None:
        self.write(f"nginx.service {state}\n")
        if self._process is not None:
            self._process.send_signal(signal.SIGHUP)

    def write(self, text: str) -> None:
        """Replace the file at once: the program may read it at this moment."""
        new = self._file.with_name("units.test")
        new.write_text(text)
        new.replace(self._file)

    def stop(self) -> None:
        if self._process is not None:
            self._process.kill()
            self._process.wait()


@pytest.fixture
def bus(monkeypatch: pytest.MonkeyPatch) -> Iterator[Bus]:
    made = Bus(POLICY)
    monkeypatch.setenv("DBUS_SYSTEM_BUS_ADDRESS", made.environment["DBUS_SYSTEM_BUS_ADDRESS"])
    try:
        yield made
    finally:
        made.close()
