"""No line that waits in a FIFO is lost at a reload, even if the reload replaces the worker or takes its work away."""

from __future__ import annotations

import os
import signal
from pathlib import Path

import pytest

from tests.topology.helpers.daemons import OURS, pyvrrp
from tests.topology.helpers.lab import Lab, instance
from tests.waiting import lives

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


def test_a_detached_reader_of_two_workers_never_gets_a_rival(lab: Lab, tmp_path: Path) -> None:
    """No signal reaches it, so it ends only if both workers close its FIFO."""
    pids, seen, reader = tmp_path / "pids", tmp_path / "seen", tmp_path / "reader"
    reader.write_text(f"#!/bin/sh\nsetsid sh -c 'echo $$ >>{pids}; exec cat >>{seen}' <$1 &\nwait\n")
    reader.chmod(0o755)
    pids.touch()
    definitions = f"global_defs {{\nscript_user root\nnotify_fifo {tmp_path}/fifo\nnotify_fifo_script {reader}\n}}\n"
    blocks = definitions, instance(), "virtual_server 192.0.2.100 80 {\n protocol TCP\n}\n"

    def until_only_reader(number: int) -> None:
        expected = [False] * (number - 1) + [True]
        lab.until(lambda: [lives(int(pid)) for pid in pids.read_text().split()] == expected, what=f"reader {number}")

    lab.start("d1", OURS, *blocks)
    daemon = lab.daemons["d1"]
    lab.until_master("d1")
    until_only_reader(1)
    lab.reload("d1", *blocks, "vrrp_instance broken {\n interface missing0\n}\n")
    assert pyvrrp("reload", "--socket", str(daemon.socket)).returncode != 0
    until_only_reader(1)
    lab.reload("d1", *blocks)
    until_only_reader(2)
    os.kill(int(next(tmp_path.rglob("d1.checkers.pid")).read_text()), signal.SIGKILL)
    until_only_reader(3)
    assert pyvrrp("restart", "--socket", str(daemon.socket)).returncode == 0
    until_only_reader(4)
    lab.hosts["d1"].run("ip", "link", "set", "eth0", "down")
    lab.until(lambda: "FAULT" in seen.read_text(), what="the last reader gets the event")
    assert [line.split()[2] for line in seen.read_text().splitlines()] == ["BACKUP", "MASTER", "FAULT"]
