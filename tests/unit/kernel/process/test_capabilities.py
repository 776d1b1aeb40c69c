"""Capabilities that a process gives up."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path

import pytest

ABORT = "import os, resource as r; r.setrlimit(r.RLIMIT_CORE, (1 << 20, 1 << 20)); {}; os.abort()"
FORBID = "from pyvrrp.kernel.process.rights import forbid_core_files as f; f()"


@pytest.mark.parametrize(("code", "files"), [("0", 1), (FORBID, 0)])
def test_core_files(code: str, files: int, tmp_path: Path) -> None:
    if not Path("/proc/sys/kernel/core_pattern").read_text().startswith("core"):
        pytest.skip("core files are not written to the working directory")
    done = subprocess.run([sys.executable, "-c", ABORT.format(code)], cwd=tmp_path, capture_output=True, check=False)
    assert done.returncode < 0
    assert len(list(tmp_path.iterdir())) == files


@pytest.mark.root
def test_kept_capabilities_and_those_of_programs_of_root() -> None:
    show = "print(open('/proc/self/status').read().partition('CapPrm:')[2].split()[0])"
    code = f"""
import subprocess, sys
from pyvrrp.kernel.process.rights import forbid_new_privileges, keep_capabilities
keep_capabilities(["CAP_NET_ADMIN", "CAP_CHOWN"])
{show}
for _ in range(2):
    print(subprocess.run([sys.executable, "-c", {show!r}], capture_output=True, text=True).stdout.strip())
    forbid_new_privileges()
"""
    done = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, check=True)
    own, program, limited = (int(line, 16) for line in done.stdout.split())
    assert own == limited == 1 << 12 | 1
    assert program & own == own
    assert program > own


@pytest.mark.root
@pytest.mark.parametrize("kept", ["", "'CAP_NET_RAW'"])
def test_a_process_of_nobody_never_gets_more_rights(kept: str) -> None:
    code = f"""
import ctypes
from pyvrrp.runtime.helper_process import become_nobody
become_nobody({kept})
print(open('/proc/self/status').read())
print('Dumpable:', ctypes.CDLL(None).prctl(3))
"""
    done = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, check=True)
    rows = dict(line.split(":", 1) for line in done.stdout.splitlines() if line)
    assert rows["Uid"].split() == ["65534"] * 4
    assert int(rows["CapPrm"], 16) == (1 << 13 if kept else 0)
    assert (int(rows["NoNewPrivs"]), int(rows["Dumpable"])) == (1, 0)


@pytest.mark.root
def test_a_missing_capability_does_not_cost_the_others() -> None:
    code = """
from pyvrrp.kernel.process.rights import change_to_nobody, keep_for_other_user, use_only
keep_for_other_user()
change_to_nobody()
use_only(["CAP_NET_ADMIN", "CAP_NET_BIND_SERVICE"])
print(open("/proc/self/status").read())
"""
    command = ["setpriv", "--bounding-set=-net_bind_service", sys.executable, "-c", code]
    assert "CapPrm:\t0000000000001000\nCapEff:\t0000000000001000\n" in subprocess.check_output(command, text=True)
