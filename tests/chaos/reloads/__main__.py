"""Reloads generated files, and compares each result with a fresh start.

sudo .venv/bin/python -m tests.chaos.reloads instances --edits 1000
sudo .venv/bin/python -m tests.chaos.reloads routes --edits 500
sudo tests/uml/run --timeout 7200 -- .venv/bin/python -m tests.chaos.reloads pools --edits 300
"""

from __future__ import annotations

import argparse
import math
import os
import signal
import sys
import tempfile
import time
from functools import partial
from multiprocessing import Pool
from pathlib import Path

from typer import echo

from tests.chaos.reloads.runs import edits_in, play, shortest

LENGTH = 10
"""Number of edited files in a sequence. Each is reloaded, undone with --previous, and reloaded again."""
_SIGNALS = (signal.SIGINT, signal.SIGTERM)


def search(kind: str, directory: Path, patience: float, seed: int) -> tuple[int, bool]:
    """Play one sequence. Returns the number of edited files, and whether all was right."""
    failure = play(kind, seed, LENGTH)
    if failure is None:
        echo(f"seed {seed}: {LENGTH} edits, right")
        return LENGTH, True
    count, path = edits_in(failure.steps), directory / f"{kind}-{seed}.txt"
    path.write_text(f"{failure}\n\n{failure.report}\n")
    echo(f"seed {seed}: {count} edits, WRONG (see {path}): {shortest(failure, time.monotonic() + patience)}\n")
    return count, False


def exit_on_signals() -> None:
    """Let the first signal raise SystemExit, so that the daemons and namespaces are removed."""

    def leave(*_: object) -> None:
        for number in _SIGNALS:
            signal.signal(number, signal.SIG_IGN)
        sys.exit(1)

    for number in _SIGNALS:
        signal.signal(number, leave)


def main() -> int:
    parser = argparse.ArgumentParser(prog="python -m tests.chaos.reloads", description=__doc__)
    parser.formatter_class = argparse.RawDescriptionHelpFormatter
    parser.add_argument("kind", choices=("instances", "pools", "routes"))
    parser.add_argument("--edits", type=int, default=100, help="number of edited files (%(default)s)")
    parser.add_argument("--seed", type=int, default=100, help="number of the first random sequence (%(default)s)")
    parser.add_argument("--jobs", type=int, default=2, help="sequences at the same time (%(default)s)")
    parser.add_argument("--shorten", type=float, default=5, metavar="MINUTES", help="for each failure (%(default)s)")
    options = parser.parse_args()
    exit_on_signals()
    directory = Path(tempfile.mkdtemp(prefix="chaos-"))
    os.environ.setdefault("STATE_DIRECTORY", str(directory / "state"))
    seeds = range(options.seed, options.seed + math.ceil(options.edits / LENGTH))
    with Pool(options.jobs, exit_on_signals) as pool:
        results = list(pool.imap(partial(search, options.kind, directory, 60 * options.shorten), seeds))
    failures = sum(not is_right for _, is_right in results)
    echo(f"{sum(count for count, _ in results)} edits, {failures} failures")
    return 1 if failures else 0


if __name__ == "__main__":
    raise SystemExit(main())
