"""How long the commands and `/metrics` take beside the last release, and how much memory the daemon needs.

    sudo nice -n -15 .venv/bin/python -m tests.bench.last_release [--tries N] [SITE...]

The speed of a machine drifts by more than the 5 % that a release may be slower. So both daemons run side by side, and
their commands take turns. A ratio is the median over these turns, with the quartiles. Each time is that of the whole
command, so it includes the work of the daemon. The small site has one instance and two real servers; the large one has
10,000. It takes about 15 minutes, in a user-mode-linux kernel if this one has no IPVS.
"""

from __future__ import annotations

import argparse
import compileall
import os
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager
from dataclasses import dataclass
from pathlib import Path
from unittest.mock import patch

from tests.bench.lvs import METRICS, REAL, AnsweringHost, Size, scrape, until
from tests.bench.results import copy_checkout, need_ipvs
from tests.bench.usage import resident
from tests.releases import LAST_RELEASE, LAST_VERSION, unpack
from tests.topology.helpers.daemons import BIN, OURS, Daemon
from tests.topology.helpers.lab import instance
from tests.topology.helpers.net import inside

SITES = {
    "small": Size(1, 2, checked=True, more=f"metrics_address {METRICS}\n"),
    "large": Size(1_000, 10, checked=True, more=f"metrics_address {METRICS}\n"),
}
COMMANDS = {
    "show": "show",
    "status": "status --plugin",
    "events": "events",
    "check": "check {file}",
    "doctor": "doctor --listen 0",
    "reload": "reload",
    "drain": f"drain {REAL}:80",
}
TRIES = {"small": 20, "large": 6}
SETTLE_SECONDS = {"small": 3, "large": 16}
"""The work that follows a start is over after this time, and the daemon's cached metrics are too old."""


@dataclass(frozen=True)
class RunningRelease:
    daemon: Daemon
    environment: dict[str, str]
    """It selects the release."""

    def time_command(self, line: str) -> float:
        """Seconds. Status 1 is an answer too: `check` and `doctor` may find a problem."""
        command = [BIN / "pyvrrp", *line.format(file=self.daemon.conf).split()]
        with inside(self.daemon.host.namespace):
            began = time.monotonic()
            done = subprocess.run(command, env=self.environment, capture_output=True, text=True, check=False)
            took = time.monotonic() - began
        allowed = (0, 1) if line.startswith(("check", "doctor")) else (0,)
        assert done.returncode in allowed, done.stdout + done.stderr
        assert "Traceback" not in done.stderr, done.stderr
        return took

    def time_row(self, name: str) -> float:
        if name == "metrics":
            return scrape(self.daemon.host)
        took = self.time_command(COMMANDS[name])
        if name == "drain":
            self.time_command(f"un{COMMANDS[name]}")
        return took


@contextmanager
def running(size: Size, package: Path) -> Iterator[RunningRelease]:
    text = size.text() + instance(device="lan", interval=1, vips=("10.1.0.2/24",))
    with ExitStack() as stack:
        directory = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        machine = stack.enter_context(closing(AnsweringHost()))
        machine.host.run_ip("link add lan type bridge", "link set lan up", "address add 10.1.0.1/24 dev lan")
        with patch.dict(os.environ, PYTHONPATH=str(package), STATE_DIRECTORY=str(directory / "state")):
            director = RunningRelease(
                stack.enter_context(Daemon(OURS, machine.host, directory, text)), dict(os.environ)
            )
        until(lambda: machine.held(size.virtual_servers - 1) == size.real_servers)
        until(lambda: "MASTER" in director.daemon.states().values())
        yield director


def compare(site: str, tries: int, old: RunningRelease, new: RunningRelease) -> None:
    time.sleep(SETTLE_SECONDS[site])
    before, after = resident(old.daemon.host), resident(new.daemon.host)
    print(f"{site} | memory | {before:.1f} MiB | {after:.1f} MiB | {after / before:.2f}", flush=True)
    for name in (*COMMANDS, "metrics"):
        old_times, new_times = [], []
        turns = [(old, old_times), (new, new_times)]
        for _ in range(tries):
            if name == "metrics":
                time.sleep(SETTLE_SECONDS[site])
            for director, times in turns:
                times.append(1000 * director.time_row(name))
            turns.reverse()
        low, ratio, high = statistics.quantiles(
            ours / theirs for ours, theirs in zip(new_times, old_times, strict=True)
        )
        before, after = statistics.median(old_times), statistics.median(new_times)
        print(f"{site} | {name} | {before:.1f} ms | {after:.1f} ms | {ratio:.2f} ({low:.2f} to {high:.2f})", flush=True)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("sites", nargs="*", metavar="SITE", help=", ".join(SITES))
    parser.add_argument("--tries", type=int, metavar="N", help="of each command (20, and 6 on the large site)")
    options = parser.parse_args()
    if unknown := set(options.sites) - SITES.keys():
        parser.error(f"unknown sites: {', '.join(sorted(unknown))}")
    need_ipvs(seconds=3600, memory="2G")
    if os.geteuid() != 0:
        sys.exit("needs root, for network namespaces")
    os.environ.pop("PYTHONDONTWRITEBYTECODE", None)
    with tempfile.TemporaryDirectory() as directory:
        # Both packages lie in the same file system, because a guest reads the files of its host slowly.
        old_package = unpack(LAST_RELEASE, Path(directory, "old"))
        new_package = copy_checkout(Path(directory, "new"))
        compileall.compile_dir(directory, quiet=1)
        print(f"site | what | {LAST_VERSION} | this checkout | ratio", flush=True)
        for site in options.sites or SITES:
            with running(SITES[site], old_package) as old, running(SITES[site], new_package) as new:
                compare(site, options.tries or TRIES[site], old, new)


if __name__ == "__main__":
    main()
