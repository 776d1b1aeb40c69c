"""The CPU time of tracked scripts, with that of the scripts themselves, which do nothing; the memory for scripts."""

from __future__ import annotations

import tempfile
import time
from collections.abc import Collection, Mapping
from contextlib import closing
from pathlib import Path

from tests.bench.results import Row, main
from tests.bench.usage import processor_time, resident
from tests.topology.helpers.daemons import OURS
from tests.topology.helpers.lab import Lab, instance

ROWS = (
    Row(name="trackers", what="50 tracked scripts, each every second: CPU time", unit="%", ratio=2.5),
    Row(name="scripts-memory", what="more memory with scripts than without", unit="MiB", limit=5),
)
SCRIPTS = [f"S{number}" for number in range(50)]
PERIOD = 10.0
"""Seconds over which CPU time is counted."""


def cpu_share(program: str) -> float:
    blocks = "".join(f"vrrp_script {name} {{\n    script /bin/true\n    interval 1\n}}\n" for name in SCRIPTS)
    tracked = "\n".join(["track_script {", *SCRIPTS, "}"])
    with tempfile.TemporaryDirectory() as directory, closing(Lab(Path(directory), directors=1)) as lab:
        lab.start("d1", program, blocks, instance(interval=1, more=tracked))
        lab.until_master("d1")
        time.sleep(2)
        before, began = processor_time(lab.hosts["d1"], ended=True), time.monotonic()
        time.sleep(PERIOD)
        spent = processor_time(lab.hosts["d1"], ended=True) - before
        return 100 * spent / (time.monotonic() - began)


def memory(program: str, *, scripts: bool) -> float:
    """MiB for an instance and a real server, with or without scripts for checks and notifications."""
    block = "vrrp_script S {\n script /bin/true\n user nobody\n interval 1\n}\n"
    more = "track_script {\n S\n}\nnotify /bin/true root"
    checks = "TCP_CHECK {\n}\n" + scripts * "notify_down /bin/true\nMISC_CHECK {\n misc_path /bin/true\n}\n"
    server = f"virtual_server 192.0.2.50 80 {{\ndelay_loop 1\nreal_server 192.0.2.1 80 {{\n{checks}}}\n}}\n"
    has_pool = program == OURS or Path("/proc/net/ip_vs").exists()  # keepalived stops without IPVS
    with tempfile.TemporaryDirectory() as directory, closing(Lab(Path(directory), directors=1)) as lab:
        lab.start("d1", program, scripts * block, instance(more=scripts * more), has_pool * server)
        lab.until_master("d1")
        time.sleep(3)
        return resident(lab.hosts["d1"])


def measure(program: str, names: Collection[str]) -> Mapping[str, float]:
    values = {}
    if "trackers" in names:
        values["trackers"] = cpu_share(program)
    if "scripts-memory" in names:
        values["scripts-memory"] = memory(program, scripts=True) - memory(program, scripts=False)
    return values


if __name__ == "__main__":
    main(__doc__, ROWS, measure)
