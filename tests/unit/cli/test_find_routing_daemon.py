"""The search for BIRD and FRR reads the names of all processes, which any user can choose."""

from __future__ import annotations

import os
import shutil
import subprocess
from pathlib import Path

from pyvrrp.tools.routing_daemon import find_routing_daemon
from tests.waiting import until


def test_a_process_name_that_is_not_utf8(tmp_path: Path) -> None:
    program = tmp_path / os.fsdecode(b"\xff")
    program.symlink_to(str(shutil.which("sh")))
    with subprocess.Popen([program], stdin=subprocess.PIPE) as process:
        until(lambda: Path(f"/proc/{process.pid}/comm").read_bytes() == b"\xff\n", "the process has its name")
        found = find_routing_daemon(namespace=0)
    assert found is None or found.name in ("BIRD", "FRR")  # without root, those of other namespaces count
