"""A pair with a large connection table, in the installed user-mode-linux kernel.

On Debian 12, that is Linux 6.1, which needs quadratic time to list the connections of IPVS. The newer guest of the
layer `kernel` does not, so it would not notice a process that reads the whole table.
"""

from __future__ import annotations

import subprocess
import sys

import pytest

from tests.cluster.helpers.kernels import ROOT

pytestmark = pytest.mark.root


@pytest.mark.usefixtures("high_priority")
def test_commands_do_no_harm_and_connections_survive_a_power_loss() -> None:
    guest = [str(ROOT / "tests/uml/run"), "--timeout", "850", "--rw", str(ROOT), "--rw", sys.prefix, "--"]
    subprocess.run([*guest, sys.executable, "-m", "tests.cluster.helpers.busy_guest"], cwd=ROOT, check=True)
