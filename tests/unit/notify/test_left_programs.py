"""Which processes count as the reader of a FIFO."""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path

import pytest

SEARCH = """
import os
from pyvrrp.notify.left_programs import has_reader
path = os.environ["FIFO"]
print(has_reader(-1, path, os.open(path, os.O_RDWR | os.O_NOFOLLOW)))
"""


@pytest.mark.slow
def test_the_command_that_has_started_the_daemon_is_no_reader(tmp_path: Path) -> None:
    """The first process of a container can have `mkfifo PATH && pyvrrpd` on its command line for ever."""
    path = tmp_path / "fifo"
    command = ["/bin/sh", "-c", f'mkfifo {path} && "$0" -c "$1"; exit', sys.executable, SEARCH]
    done = subprocess.run(command, env={**os.environ, "FIFO": str(path)}, capture_output=True, text=True, check=True)
    assert done.stdout == "False\n"
