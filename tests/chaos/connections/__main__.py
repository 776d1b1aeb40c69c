"""Plays histories of a pair with keep_connections. Five seeds in a row share one pair in a user-mode kernel.

sudo .venv/bin/python -m tests.chaos.connections --histories 40 --jobs 4 --results tests/out/histories
sudo .venv/bin/python -m tests.chaos.connections --histories 5 --kernel .venv/kernel
sudo .venv/bin/python -m tests.chaos.connections inet=DR start 'open tcp inet' 'flood large' 'takeover power'
"""

from __future__ import annotations

import argparse
import os
import platform
import shlex
import subprocess
import sys
import tempfile
from concurrent.futures import ThreadPoolExecutor
from itertools import groupby
from pathlib import Path

from typer import echo

from tests.chaos.connections.histories import generate, series_of, settings_of
from tests.chaos.connections.pair import play
from tests.chaos.pools.guest import ROOT, is_inside
from tests.topology.helpers.daemons import OURS, PROGRAMS

_MODULE = "tests.chaos.connections"
_HOLDS = "holds"


def _run_guest(options: argparse.Namespace, *arguments: str) -> int:
    command = [str(ROOT / "tests/uml/run"), "--timeout=3600"]
    command += (f"--rw={directory}" for directory in (ROOT, sys.prefix, options.results))
    command += ["--", sys.executable, "-m", _MODULE, f"--daemon={options.daemon}", f"--results={options.results}"]
    if kernel := options.kernel and options.kernel.resolve():
        command = ["env", f"PATH={kernel}/usr/bin:{os.environ['PATH']}", f"PYVRRP_UNPACKED={kernel}", *command]
    return subprocess.call([*command, *arguments])


def _holds(results: Path, seed: int) -> bool:
    path = results / f"{seed}.txt"
    return path.exists() and path.read_text().startswith(_HOLDS)


def _play(settings: str, histories: dict[str, list[str]], results: Path) -> bool:
    """Write a report for each history. After a failure, the remaining ones get a new pair."""
    all_hold = True
    while histories:
        played = [settings]
        for holds, report in play(settings, list(histories.values())):
            played += histories.pop(name := next(iter(histories)))
            text = f"{_HOLDS if holds else 'FAILS'} on Linux {platform.release()}: {report}\n"
            text += f"To repeat it: .venv/bin/python -m {_MODULE} {shlex.join(played)}\n"
            (results / f"{name}.txt").write_text(text)
            echo(f"{name} {text.splitlines()[0]}")
            all_hold &= holds
    return all_hold


def main() -> int:
    parser = argparse.ArgumentParser(prog=f"python -m {_MODULE}", description=__doc__)
    parser.formatter_class = argparse.RawDescriptionHelpFormatter
    parser.add_argument("steps", nargs="*", help="play these steps, not random ones; the first has the settings")
    parser.add_argument("--histories", type=int, default=5, help="number of random histories (%(default)s)")
    parser.add_argument("--seed", type=int, default=0, help="number of the first one (%(default)s)")
    parser.add_argument("--jobs", type=int, default=2, help="guests at the same time (%(default)s)")
    parser.add_argument("--results", type=Path, metavar="DIR", help="for the reports; skip the seeds that hold there")
    parser.add_argument("--kernel", type=Path, metavar="DIR", help="the kernel that `tests/run kernel` has unpacked")
    parser.add_argument("--daemon", default=PROGRAMS[OURS], metavar="PATH", help="the pyvrrpd of another release")
    options = parser.parse_args()
    results = options.results = (options.results or Path(tempfile.mkdtemp(prefix="histories-"))).resolve()
    results.mkdir(parents=True, exist_ok=True)
    seeds = [seed for seed in range(options.seed, options.seed + options.histories) if not _holds(results, seed)]
    if is_inside():
        PROGRAMS[OURS] = options.daemon
        if options.steps:
            return int(not _play(options.steps[0], {"history": options.steps[1:]}, results))
        return int(not _play(settings_of(options.seed), {str(seed): generate(seed) for seed in seeds}, results))
    echo(f"The reports go to {results}")
    if options.steps:
        return _run_guest(options, *options.steps)
    all_series = [list(series) for _, series in groupby(seeds, series_of)]
    jobs = [(f"--seed={series[0]}", f"--histories={series[-1] - series[0] + 1}") for series in all_series]
    with ThreadPoolExecutor(options.jobs) as threads:
        list(threads.map(lambda job: _run_guest(options, *job), jobs))
    failures = sum(not _holds(results, seed) for seed in seeds)
    echo(f"{options.histories} histories, {failures} failures")
    return int(failures > 0)


if __name__ == "__main__":
    raise SystemExit(main())
