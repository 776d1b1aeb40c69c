"""How long the commands and `/metrics` take, beside the last release. None may be slower.

The first figure of each row is that of the last release, whose commands speak to its own daemon. The small site has
one instance and two real servers; the large one has 10,000. Each time is that of the whole command, so it includes the
work of the daemon. Each run counts the shortest of a few tries, because other programs can only add to it.
"""

from __future__ import annotations

import compileall
import os
import shutil
import subprocess
import tempfile
import time
from collections.abc import Collection, Mapping
from contextlib import ExitStack, closing
from pathlib import Path
from unittest.mock import patch

from tests.bench.lvs import METRICS, REAL, AnsweringHost, Size, scrape, until
from tests.bench.results import ROOT, Row, main
from tests.releases import LAST_RELEASE, LAST_VERSION, unpack
from tests.topology.helpers.daemons import BIN, OURS, Daemon
from tests.topology.helpers.lab import instance
from tests.topology.helpers.net import Host, inside

SITES = {
    "small": Size(1, 2, checked=True, more=f"metrics_address {METRICS}\n"),
    "large": Size(1_000, 10, checked=True, more=f"metrics_address {METRICS}\n"),
}
COMMANDS = {
    "show": "show",
    "status": "status --plugin",
    "check": "check {file}",
    "doctor": "doctor --listen 0",
    "reload": "reload",
    "drain": f"drain {REAL}:80",
}
ROWS = tuple(
    Row(name=f"{site}-{name}", what=f"{site} site, beside {LAST_VERSION}: {name}", unit="ms", ratio=1)
    for site in SITES
    for name in (*COMMANDS, "metrics")
)
TRIES = {"small": 7, "large": 3}
SETTLE_SECONDS = {"small": 3, "large": 16}
"""The work that follows a start is over after this time, and the daemon's cached metrics are too old."""


def time_command(host: Host, line: str) -> float:
    """Seconds. Status 1 is an answer too: `check` and `doctor` may find a problem."""
    with inside(host.namespace):
        began = time.monotonic()
        done = subprocess.run([BIN / "pyvrrp", *line.split()], capture_output=True, text=True, check=False)
        took = time.monotonic() - began
    allowed = (0, 1) if line.startswith(("check", "doctor")) else (0,)
    assert done.returncode in allowed, done.stdout + done.stderr
    assert "Traceback" not in done.stderr, done.stderr
    return took


def time_row(site: str, name: str, daemon: Daemon) -> float:
    if name == "metrics":
        time.sleep(SETTLE_SECONDS[site])
        return scrape(daemon.host)
    took = time_command(daemon.host, COMMANDS[name].format(file=daemon.conf))
    if name == "drain":
        time_command(daemon.host, f"un{COMMANDS[name]}")
    return took


def measure_site(site: str, names: Collection[str], directory: Path) -> dict[str, float]:
    size = SITES[site]
    text = size.text() + instance(device="lan", interval=1, vips=("10.1.0.2/24",))
    with closing(AnsweringHost()) as director:
        host = director.host
        host.run_ip("link add lan type bridge", "link set lan up", "address add 10.1.0.1/24 dev lan")
        with Daemon(OURS, host, directory, text) as daemon:
            until(lambda: director.held(size.virtual_servers - 1) == size.real_servers)
            until(lambda: "MASTER" in daemon.states().values())
            time.sleep(SETTLE_SECONDS[site])
            return {
                f"{site}-{name}": 1000 * min(time_row(site, name, daemon) for _ in range(TRIES[site])) for name in names
            }


def measure(program: str, names: Collection[str]) -> Mapping[str, float]:
    found: dict[str, float] = {}
    with ExitStack() as stack:
        directory = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        # Both packages lie in the same file system, because a guest reads the files of its host slowly.
        package = directory / "package"
        if program == OURS:
            shutil.copytree(ROOT / "pyvrrp", package / "pyvrrp")
        else:
            unpack(LAST_RELEASE, package)
        compileall.compile_dir(package, quiet=1)
        stack.enter_context(patch.dict(os.environ, PYTHONPATH=str(package)))
        for site in SITES:
            if chosen := [name.removeprefix(f"{site}-") for name in names if name.startswith(f"{site}-")]:
                found |= measure_site(site, chosen, directory)
    return found


if __name__ == "__main__":
    main(__doc__, ROWS, measure, ipvs=True, programs=(LAST_VERSION, OURS))
