"""Plays random sequences for hours, or one sequence again.

sudo .venv/bin/python -m tests.chaos directors --minutes 60 --jobs 3      # random sequences, several at a time
sudo .venv/bin/python -m tests.chaos directors start 'kill d1 vrrp' judge  # this one
sudo .venv/bin/python -m tests.chaos maintenance --sequences 100 --jobs 5 --shorten 0
"""

from __future__ import annotations

import argparse
import math
import os
import signal
import sys
import tempfile
import time
from concurrent.futures import FIRST_COMPLETED, Future, ProcessPoolExecutor, wait
from pathlib import Path

from typer import echo

from tests.chaos.helpers.sequences import explore, import_system, replay, shorten

STAGGER = 2
"""Seconds between the starts of two sequences, so that their daemons do not all start at once."""


def search(system: str, seed: int, end: float, directory: Path, patience: float) -> tuple[int, bool]:
    """Play the sequence of a seed. Returns its number of steps, and whether it failed.

    A failure is written to the directory, and then shortened for up to `patience` seconds.
    """
    summary: list[str] = []
    count, failure = explore(system, seed, end, summary.append)
    if failure is None:
        echo(", ".join([f"seed {seed} holds: {count} steps", *filter(None, summary)]))
        return count, False
    path = directory / f"{system}-{seed}.txt"
    path.write_text(f"{failure}\n\n{failure.report}")
    echo(f"\nseed {seed} FAILS; more is in {path}\n{failure}\n")
    if patience:
        echo(f"\nThe shortest sequence of seed {seed}:\n{shorten(failure, time.monotonic() + patience)}\n")
    return count, True


def main() -> int:
    parser = argparse.ArgumentParser(prog="python -m tests.chaos", description=__doc__)
    parser.formatter_class = argparse.RawDescriptionHelpFormatter
    parser.add_argument("system", help="directors, balancer or maintenance")
    parser.add_argument("steps", nargs="*", help="play these steps, not random ones")
    parser.add_argument("--seed", type=int, default=1, help="number of the first random sequence (%(default)s)")
    parser.add_argument("--minutes", type=float, default=2, help="for all random sequences (%(default)s)")
    parser.add_argument("--sequences", type=int, help="play so many random sequences, without a limit of time")
    parser.add_argument("--jobs", type=int, default=2, help="sequences at the same time (%(default)s)")
    parser.add_argument("--shorten", type=float, default=10, metavar="MINUTES", help="for each failure (%(default)s)")
    options = parser.parse_args()
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))  # so that all systems are closed
    directory = Path(tempfile.mkdtemp(prefix="chaos-"))
    os.environ.setdefault("STATE_DIRECTORY", str(directory / "state"))
    if options.steps:
        failure = replay(options.system, options.steps)
        echo("It holds." if failure is None else f"{failure.report}\n{failure}")
        return 0 if failure is None else 1
    end = math.inf if options.sequences else time.monotonic() + 60 * options.minutes
    jobs: list[Future[tuple[int, bool]]] = []
    import_system(options.system)  # once for all jobs
    with ProcessPoolExecutor(options.jobs) as pool:
        for seed in range(options.seed, options.seed + (options.sequences or 1 << 30)):
            if len(running := [job for job in jobs if not job.done()]) == options.jobs:
                wait(running, return_when=FIRST_COMPLETED)
            if time.monotonic() > end:
                break
            jobs.append(pool.submit(search, options.system, seed, end, directory, 60 * options.shorten))
            time.sleep(STAGGER)
    steps, failures = map(sum, zip(*(job.result() for job in jobs), strict=True))
    echo(f"{len(jobs)} sequences, {steps} steps, {failures} failures")
    return 1 if failures else 0


if __name__ == "__main__":
    raise SystemExit(main())
