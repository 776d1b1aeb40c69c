"""Requests for a reload or a dump that arrive while the daemon imports its first modules."""

from __future__ import annotations

import signal
import subprocess
from pathlib import Path

import pytest

from pyvrrp.runtime.signals import DUMPS, Request
from tests.topology.helpers.daemons import OURS, PROGRAMS
from tests.topology.helpers.lab import Lab, instance

pytestmark = pytest.mark.root

HOOK = """import os, signal, sys
numbers = os.environ.pop("EARLY_SIGNALS", "").split()
def send(event, arguments):
    while numbers and event == "import" and "pyvrrp.cli" in sys.modules:
        os.kill(os.getpid(), int(numbers.pop(0)))
sys.addaudithook(send)
"""


@pytest.fixture(autouse=True)
def signals_at_the_first_import(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (tmp_path / "sitecustomize.py").write_text(HOOK)
    monkeypatch.setenv("PYTHONPATH", str(tmp_path))
    monkeypatch.setenv("EARLY_SIGNALS", " ".join(f"{request.value:d}" for request in (Request.RELOAD, *DUMPS)))


@pytest.mark.parametrize("name", ["pyvrrpd", "keepalived"])
def test_the_daemon_starts(lab: Lab, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, name: str) -> None:
    (tmp_path / name).symlink_to(PROGRAMS[OURS])
    monkeypatch.setitem(PROGRAMS, OURS, str(tmp_path / name))
    monkeypatch.setenv("TMPDIR", str(tmp_path))
    lab.start("d1", OURS, instance())
    lab.until_master("d1")
    lab.until_logged("d1", "Reload complete")
    lab.daemons["d1"].process.send_signal(Request.DATA.value)
    lab.until((tmp_path / "keepalived.data").exists, what="a later request for a dump is answered")


def test_they_still_end_a_program_that_is_no_daemon(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("EARLY_SIGNALS", f"{signal.SIGUSR1:d}")
    assert subprocess.run([PROGRAMS[OURS], "--version"], check=False, timeout=60).returncode == -signal.SIGUSR1
