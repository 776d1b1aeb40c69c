"""The memory of a master with the files that `pyvrrp init` writes for a pair.

    sudo .venv/bin/python -m tests.bench.init_files [--runs N] [NAME...]

Only the master runs: two daemons in one kernel would share pages, and each would seem smaller. keepalived cannot read
these files.
"""

from __future__ import annotations

import shutil
import subprocess
import tempfile
import time
from collections.abc import Collection, Sequence
from contextlib import ExitStack, closing
from pathlib import Path

from tests.bench.results import Row, main
from tests.bench.usage import resident
from tests.kernel.helpers.init_bed import InitBed
from tests.kernel.helpers.traffic_bed import NAMES, PORT, VIP, public
from tests.topology.helpers.daemons import BIN, OURS

ROWS = (
    Row(name="service-memory", what="the file of `init --service`: memory", unit="MiB"),
    Row(name="server-memory", what="the file of `init --server`: memory", unit="MiB"),
)
OPTIONS = {
    "service-memory": ["--service=proxy"],
    "server-memory": [f"--server={public(name)}:{PORT}" for name in NAMES],
}
REST = 6.0
"""Seconds until the memory is read: parts of the daemon are loaded after the start."""


def memory(options: Sequence[str]) -> float:
    with ExitStack() as stack:
        directory = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        bed = stack.enter_context(closing(InitBed(directory)))
        bed.start_web_servers()
        proxy = stack.enter_context(subprocess.Popen([shutil.copy("/bin/sleep", directory / "proxy"), "600"]))
        stack.callback(proxy.kill)
        master, files = bed.directors["d1"], [directory / "first.conf", directory / "second.conf"]
        master.run(str(BIN / "pyvrrp"), "init", *map(str, files), "--interface=eth0", f"--vip={VIP}/24", *options)
        bed.start(files[0].read_text())
        bed.until(lambda: master.holds(VIP), what="d1 is master")
        time.sleep(REST)
        return resident(master)


def measure(program: str, names: Collection[str]) -> dict[str, float]:
    return {name: memory(OPTIONS[name]) for name in names}


if __name__ == "__main__":
    main(__doc__, ROWS, measure, ipvs=True, programs=[OURS])
