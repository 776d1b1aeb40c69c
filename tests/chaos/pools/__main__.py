"""Generates pools, and compares what doctor reports with what clients get. It starts a user-mode kernel for that.

sudo .venv/bin/python -m tests.chaos.pools --setups 200 --results pools.txt
sudo .venv/bin/python -m tests.chaos.pools 'method=tun ip=6 without=server:tunnel'
"""

from __future__ import annotations

import argparse
import os
import sys
from multiprocessing import get_context
from pathlib import Path

from typer import echo

from tests.chaos.pools import guest
from tests.chaos.pools.examples import EXAMPLES
from tests.chaos.pools.results import Verdict, read_results, result_line, summary
from tests.chaos.pools.setups import Setup
from tests.chaos.pools.steps import generate, needed_steps

_MODULE = "tests.chaos.pools"
_TIMEOUT_SECONDS = 600
"""For each setup."""


def _setup(text: str) -> Setup:
    try:
        setup = EXAMPLES.get(text) or Setup.parse(text.split())
    except ValueError as error:
        raise argparse.ArgumentTypeError(str(error)) from None
    if setup.without not in (Setup.without, *needed_steps(setup)):
        raise argparse.ArgumentTypeError(f"without={setup.without} is unknown; choose from {needed_steps(setup)}")
    return setup


def run(setups: dict[str, Setup], results: Path | None, *, jobs: int, verbose: bool) -> int:
    from tests.chaos.pools.verdicts import judge  # only the guest needs to import the daemon

    guest.prepare()
    earlier = read_results(results)
    known = {label: earlier.get(str(setup), Verdict.ERROR) for label, setup in setups.items()}
    verdicts = [verdict for verdict in known.values() if not verdict.is_wrong]
    remaining = {label: setup for label, setup in setups.items() if known[label].is_wrong}
    with get_context("fork").Pool(min(jobs, len(setups)), guest.hide_other_daemons) as pool:
        outcomes = pool.imap(judge, remaining.values())
        for (label, setup), (verdict, transcript) in zip(remaining.items(), outcomes, strict=True):
            echo(line := result_line(label, verdict, str(setup)))
            if verdict.is_wrong or verbose:
                echo("\n".join(f"    {event}" for event in transcript))
            if verdict.is_wrong:
                echo(f"    To repeat it: .venv/bin/python -m {_MODULE} '{setup}'")
            if results is not None:
                with results.open("a") as file:
                    file.write(f"{line}\n")
            verdicts.append(verdict)
    echo(summary(verdicts))
    return int(any(verdict.is_wrong for verdict in verdicts))


def main() -> int:
    parser = argparse.ArgumentParser(prog=f"python -m {_MODULE}", description=__doc__)
    parser.formatter_class = argparse.RawDescriptionHelpFormatter
    parser.add_argument("named", nargs="*", type=_setup, metavar="SETUP", help="a setup, as a result line has it")
    parser.add_argument("--setups", type=int, help="number of random setups (20, or none after SETUP)")
    parser.add_argument("--seed", type=int, default=100, help="number of the first random setup (%(default)s)")
    parser.add_argument("--jobs", type=int, default=2, help="setups at the same time (%(default)s)")
    parser.add_argument("--results", type=Path, metavar="FILE", help="add a line for each setup; skip the right ones")
    parser.add_argument("--verbose", action="store_true", help="also print what happened in the right setups")
    options = parser.parse_args()
    count = options.setups or (0 if options.named else 20)
    setups = {f"setup {number}": setup for number, setup in enumerate(options.named, 1)}
    setups |= {f"seed {seed}": generate(seed) for seed in range(options.seed, options.seed + count)}
    if not guest.is_inside():
        writable = [options.results.resolve().parent] if options.results else []
        timeout = _TIMEOUT_SECONDS * len(setups)
        command = guest.python_command(["-m", _MODULE, *sys.argv[1:]], timeout=timeout, writable=writable)
        os.execvp(command[0], command)
    return run(setups, options.results, jobs=options.jobs, verbose=options.verbose)


if __name__ == "__main__":
    raise SystemExit(main())
