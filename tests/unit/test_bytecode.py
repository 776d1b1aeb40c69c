"""The bytecode that the daemon's processes write."""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path

import pytest

from pyvrrp.daemon.start import STRICT_UMASK

PROGRAM = f"""
import os, sys
sys.argv[0] = sys.argv[1]
import pyvrrp
sys.pycache_prefix, sys.dont_write_bytecode = None, False
os.umask({STRICT_UMASK})
import library
assert os.umask(0) == {STRICT_UMASK}
"""


@pytest.mark.parametrize("program", ["/usr/bin/pyvrrpd", "/usr/sbin/keepalived", "pyvrrp.workers.worker"])
def test_all_users_can_read_it(program: str, tmp_path: Path) -> None:
    (tmp_path / "library.py").touch()
    (tmp_path / "library.py").chmod(0o644)
    paths = os.pathsep.join([str(tmp_path), *sys.path])
    subprocess.run([sys.executable, "-c", PROGRAM, program], env={**os.environ, "PYTHONPATH": paths}, check=True)
    cache = tmp_path / "__pycache__"
    assert [path.stat().st_mode & 0o777 for path in (cache, *cache.iterdir())] == [0o755, 0o644]
