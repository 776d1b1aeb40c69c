"""Measure faults with two pyvrrpd and with two keepalived, and print a table.

    sudo .venv/bin/python -m tests.faults [--write] [NAME...]

NAME is the name of a fault, or the beginning of names; default: all. --write updates the table in README.md.
Several faults run at the same time, because they mostly wait.
"""

from __future__ import annotations

import argparse
import json
import multiprocessing
import os
import subprocess
import sys
import traceback
from collections.abc import Iterator, Sequence
from dataclasses import asdict
from pathlib import Path

from tests.faults import table
from tests.faults.catalog import BY_NAME, FAULTS, SUDDEN, Fault, pair, random_pairs
from tests.faults.measure import Outcome, measure
from tests.faults.stage import EXTRA_LINES
from tests.topology.helpers.daemons import KEEPALIVED, OURS

ROOT = Path(__file__).resolve().parents[2]
GUEST_SECONDS = 150
"""The time limit of a guest kernel for each fault."""

Job = tuple[str, str]
"""Fault and program."""


def run(job: Job) -> tuple[Job, Outcome | None, str]:
    """Measure one fault in a separate process. The text contains the logs, or the reason of a failure."""
    accounts: list[str] = []
    try:
        outcome = measure(BY_NAME[job[0]], job[1], accounts)
    except Exception:
        return job, None, "\n".join([*accounts, traceback.format_exc()])
    return job, outcome, "\n".join(accounts)


def run_here(jobs: Sequence[Job], at_once: int) -> Iterator[tuple[Job, Outcome | None, str]]:
    with multiprocessing.get_context("fork").Pool(at_once, maxtasksperchild=1) as pool:
        yield from pool.imap_unordered(run, jobs, chunksize=1)


def run_in_guest(jobs: Sequence[Job]) -> Iterator[tuple[Job, Outcome | None, str]]:
    """The same in user-mode-linux, one fault after the other, because they share a clock and a processor.

    Each program has a kernel of its own.
    """
    guests = []
    for program in dict.fromkeys(program for _, program in jobs):
        names = [name for name, each in jobs if each == program]
        kernel = [str(ROOT / "tests/uml/run"), "--timeout", str(len(names) * GUEST_SECONDS), "--rw", "none", "--"]
        command = [sys.executable, "-m", "tests.faults", "--json", "--at-once", "1", "--only", program]
        command += [*(f"--line={line}" for line in EXTRA_LINES), *names]
        guests.append(subprocess.Popen([*kernel, *command], stdout=subprocess.PIPE, text=True, cwd=ROOT))
    for guest in guests:
        with guest:
            assert guest.stdout is not None
            for line in guest.stdout:
                found = json.loads(line)
                outcome = None if found["outcome"] is None else Outcome(**found["outcome"])
                yield (found["fault"], found["program"]), outcome, found["account"]


def chosen(names: Sequence[str]) -> list[Fault]:
    """The faults with these names, or whose names begin like this. ONE+OTHER: both at the same time."""
    found = {} if names else dict(BY_NAME)
    for name in names:
        one, plus, other = name.partition("+")
        if plus and one in SUDDEN and other in BY_NAME:
            found[name] = pair(BY_NAME[one], BY_NAME[other])
        elif name in BY_NAME:
            found[name] = BY_NAME[name]
        elif alike := {each: fault for each, fault in BY_NAME.items() if each.startswith(name)}:
            found |= alike
        else:
            sys.exit(f"there is no fault {name}; there are {', '.join(BY_NAME)}, and pairs such as {SUDDEN[0]}+power")
    return list(found.values())


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("names", nargs="*", metavar="NAME")
    parser.add_argument("--write", action="store_true", help="update the table in README.md")
    parser.add_argument("--only", choices=(OURS, KEEPALIVED), help="one program alone")
    parser.add_argument("--at-once", type=int, default=8, metavar="N", help="number of faults at the same time (8)")
    parser.add_argument("--pairs", type=int, metavar="N", help="instead of NAME: N random pairs of faults at once")
    parser.add_argument("--seed", type=int, default=0, help="choose other pairs")
    parser.add_argument("--line", action="append", default=[], help="add a line to the vrrp_instance, or replace one")
    parser.add_argument("--logs", type=Path, metavar="DIRECTORY", help="save the logs of the directors there")
    parser.add_argument("--json", action="store_true", help=argparse.SUPPRESS)
    options = parser.parse_args()
    if os.geteuid() != 0:
        sys.exit("needs root, for network namespaces")
    if options.write and (options.line or options.pairs):
        parser.error("the table has neither pairs nor results with --line")
    EXTRA_LINES.extend(options.line)
    programs = [options.only] if options.only else [OURS, KEEPALIVED]
    faults = random_pairs(options.pairs, options.seed) if options.pairs else chosen(options.names)
    BY_NAME.update((fault.name, fault) for fault in faults)
    jobs = [(fault.name, program) for fault in faults for program in programs]
    is_guest = "UML" in os.environ
    here = [job for job in jobs if is_guest or not BY_NAME[job[0]].in_guest]
    there = [job for job in jobs if job not in here]
    outcomes: dict[Job, Outcome] = {}
    for results in (run_here(here, options.at_once), run_in_guest(there) if there else ()):
        for job, outcome, account in results:
            if options.json:
                found = None if outcome is None else asdict(outcome)
                text = {"fault": job[0], "program": job[1], "outcome": found, "account": account}
                print(json.dumps(text), flush=True)
                continue
            print(*job, outcome or f"failed:\n{account}", file=sys.stderr, flush=True)
            if options.logs:
                options.logs.mkdir(parents=True, exist_ok=True)
                (options.logs / f"{job[0]}.{job[1]}").write_text(account)
            if outcome is not None:
                outcomes[job] = outcome
                if options.write:
                    measured = table.rows(FAULTS, outcomes, complete=True)
                    table.write(ROOT / "tests/faults/README.md", FAULTS, measured)
    if not options.json:
        print("\n".join([*table.HEAD, *table.rows(faults, outcomes).values()]))
        if missing := [f"{name} ({program})" for name, program in jobs if (name, program) not in outcomes]:
            sys.exit(f"not measured: {', '.join(missing)}")


if __name__ == "__main__":
    main()
