"""No line that waits in a FIFO is lost at a reload, even if the reload replaces the worker or takes its work away."""

from __future__ import annotations

import os
from pathlib import Path

import pytest

from tests.topology.helpers.daemons import OURS
from tests.topology.helpers.lab import Lab, instance

pytestmark = pytest.mark.root


def test_lines_outlast_the_last_instance_and_the_worker(lab: Lab, tmp_path: Path) -> None:
    fifo, seen, reader = tmp_path / "fifo", tmp_path / "seen", tmp_path / "reader"
    reader.write_text(f"#!/bin/sh\nexec cat $1 >>{seen}\n")
    reader.chmod(0o755)
    seen.touch()
    definitions = f"global_defs {{\nscript_user root\nvrrp_notify_fifo {fifo}\n%s\n}}\n"
    lab.start("d1", OURS, definitions % "", instance())
    lab.until_master("d1")
    lab.until(fifo.exists, what="the FIFO")
    created = os.stat(fifo)

    lab.reload("d1", definitions % "")
    lab.until_logged("d1", "Reload complete")
    lab.reload("d1", definitions % f"vrrp_notify_fifo_script {reader}")
    lab.until_logged("d1", "needs more privileges")
    lab.until(lambda: "FAULT" in seen.read_text(), what="the first reader gets the lines")
    assert [line.split()[2] for line in seen.read_text().splitlines()] == ["BACKUP", "MASTER", "FAULT"]
    assert os.path.samestat(created, os.stat(fifo))


def test_a_removed_fifo_keeps_no_old_lines(lab: Lab, tmp_path: Path) -> None:
    """A later reader would take them for new events."""
    fifo = tmp_path / "fifo"
    os.mkfifo(fifo)
    lab.start("d1", OURS, f"global_defs {{\nvrrp_notify_fifo {fifo}\n}}\n", instance())
    lab.until_master("d1")
    lab.reload("d1", instance())
    lab.until_logged("d1", "Reload complete")

    def has_reader() -> bool:
        try:
            os.close(os.open(fifo, os.O_WRONLY | os.O_NONBLOCK))
        except OSError:
            return False
        return True

    lab.until(lambda: not has_reader(), what="no process has the FIFO open")
