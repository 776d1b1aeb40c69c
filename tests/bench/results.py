"""The form of the results in docs/reliability.md, and the command line of the modules that measure them.

A module has a table `ROWS`, a function that measures one program once, and this at its end:

    if __name__ == "__main__":
        main(__doc__, ROWS, measure)

`measure(program, names)` returns a value for each row in `names` that it can measure for this program, by the name
of the row. `tests/bench/run` finds each module that imports `main`.
"""

from __future__ import annotations

import argparse
import compileall
import dataclasses
import json
import os
import shutil
import statistics
import subprocess
import sys
import tempfile
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager, nullcontext
from dataclasses import dataclass
from pathlib import Path

import pytest

from tests.releases import LAST_VERSION
from tests.topology.helpers.commands import add_program, add_release
from tests.topology.helpers.daemons import KEEPALIVED, OURS

PROGRAMS = (KEEPALIVED, OURS)
ROOT = Path(__file__).resolve().parents[2]
RUNS = 3
GUEST_SECONDS = 900
"""The time limit of a guest kernel for one run of both programs."""

Measure = Callable[[str, Collection[str]], Mapping[str, float]]


@dataclass(frozen=True, slots=True, kw_only=True)
class Row:
    """A row of the table. A goal is a ratio to keepalived (`ratio`) or a value in `unit` (`limit`)."""

    name: str
    what: str
    unit: str
    ratio: float | None = None
    limit: float | None = None

    @property
    def goal(self) -> str:
        if self.ratio is not None:
            return f"≤ {self.ratio:g}×"
        return "" if self.limit is None else f"≤ {self.limit:g} {self.unit}"


@dataclass(frozen=True, slots=True, kw_only=True)
class Result:
    """A row with the median of several runs; None if a program has no such value."""

    name: str
    what: str
    unit: str
    keepalived: float | None
    pyvrrp: float | None
    ratio: float | None
    goal: str
    runs: Mapping[str, Sequence[float]]
    """All values of each program."""

    def cells(self) -> list[str]:
        ratio = ""
        if self.ratio is not None and self.ratio >= 0:  # a difference of two times can be negative
            ratio = f"{self.ratio:.2f}" if self.ratio < 10 else f"{self.ratio:.0f}"
        return [self.name, self.what, *(figure(values, self.unit) for values in _sides(self.runs)), ratio, self.goal]


def figure(values: Sequence[float], unit: str, places: int | None = None) -> str:
    """The median, and the range if the values differ."""
    if not values:
        return ""
    middle = statistics.median(values)
    if places is None:
        places = 0 if abs(middle) >= 100 else 1 if abs(middle) >= 10 else 2
    median, lowest, highest = (f"{value:z,.{places}f}" for value in (middle, min(values), max(values)))
    return f"{median} {unit}".strip() + (f" ({lowest} to {highest})" if lowest != highest else "")


def _sides(runs: Mapping[str, Sequence[float]]) -> tuple[Sequence[float], Sequence[float]]:
    """The values of the other program, and ours."""
    return next((values for program, values in runs.items() if program != OURS), ()), runs.get(OURS, ())


def result(row: Row, runs: Mapping[str, Sequence[float]]) -> Result:
    theirs, ours = (statistics.median(values) if values else None for values in _sides(runs))
    return Result(
        name=row.name,
        what=row.what,
        unit=row.unit,
        keepalived=theirs,
        pyvrrp=ours,
        ratio=ours / theirs if ours is not None and theirs else None,
        goal=row.goal,
        runs=runs,
    )


def measured(rows: Iterable[Row], measure: Measure, runs: int, programs: Sequence[str] = PROGRAMS) -> list[Result]:
    """The programs take turns, in changing order, so that both meet the same machine."""
    rows = list(rows)
    names = [row.name for row in rows]
    values: dict[str, dict[str, list[float]]] = {name: {program: [] for program in programs} for name in names}
    for run in range(runs):
        for program in reversed(programs) if run % 2 else programs:
            print(f"run {run + 1} of {runs}: {program}", file=sys.stderr, flush=True)
            for name, value in measure(program, names).items():
                if name in values:
                    values[name][program].append(value)
    return [result(row, values[row.name]) for row in rows]


def compile_modules() -> None:
    """Store the bytecode, as an installed package has it. A daemon that compiles modules needs more time and memory."""
    os.environ.pop("PYTHONDONTWRITEBYTECODE", None)
    compileall.compile_dir(ROOT / "pyvrrp", quiet=1)


def need_ipvs(*, seconds: int, memory: str = "1G") -> None:
    """If this kernel has no IPVS, run the whole command again in a user-mode-linux kernel, and exit with its status."""
    if Path("/proc/net/ip_vs").exists():
        return
    if os.environ.get("UML"):
        sys.exit("the kernel of the guest has no IPVS")
    guest = [ROOT / "tests/uml/run", "--mem", memory, "--timeout", str(seconds), "--"]
    sys.exit(subprocess.call([*guest, sys.executable, *sys.orig_argv[1:]], cwd=ROOT))


def copy_checkout(directory: Path) -> Path:
    """Copy the package of this checkout into the directory, and return the directory."""
    shutil.copytree(ROOT / "pyvrrp", directory / "pyvrrp")
    return directory


@contextmanager
def last_release_installed() -> Iterator[None]:
    """Let `LAST_VERSION` be the name of a program. Ours also starts from a copy, because the place affects times."""
    with tempfile.TemporaryDirectory() as directory, pytest.MonkeyPatch.context() as monkeypatch:
        add_release(LAST_VERSION, Path(directory), monkeypatch)
        add_program(OURS, copy_checkout(Path(directory, "new")), monkeypatch)
        compileall.compile_dir(directory, quiet=1)
        yield


def main(
    description: str | None,
    rows: Sequence[Row],
    measure: Measure,
    *,
    ipvs: bool = False,
    programs: Sequence[str] = PROGRAMS,
    accepts_releases: bool = False,
) -> None:
    """The command line of a module. With `ipvs`, it runs in user-mode-linux if this kernel has no IPVS.

    For a feature that keepalived lacks, `programs` can name the last release in its place. With `accepts_releases`,
    the option `--last-release` does that.
    """
    parser = argparse.ArgumentParser(description=description, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument(
        "names", nargs="*", metavar="NAME", help=f"only these rows: {' '.join(row.name for row in rows)}"
    )
    parser.add_argument("--runs", type=int, default=RUNS, help=f"of each program; the medians count ({RUNS})")
    others = parser.add_mutually_exclusive_group()
    others.add_argument("--only", choices=programs, help="one program alone")
    if accepts_releases:
        others.add_argument("--last-release", action="store_true", help=f"compare with pyvrrp {LAST_VERSION}")
    parser.set_defaults(last_release=False)
    parser.add_argument("--json", action="store_true", help="a JSON object for each row, with the values of all runs")
    options = parser.parse_args()
    if unknown := set(options.names) - {row.name for row in rows}:
        parser.error(f"no such row: {' '.join(sorted(unknown))}")
    if os.geteuid() != 0:
        sys.exit("needs root, for network namespaces")
    if not os.environ.get("UML"):
        compile_modules()
    if ipvs:
        need_ipvs(seconds=options.runs * GUEST_SECONDS, memory="2G")
    if options.only:
        programs = [options.only]
    elif options.last_release:
        programs = [LAST_VERSION, OURS]
    wanted = [row for row in rows if not options.names or row.name in options.names]
    with last_release_installed() if LAST_VERSION in programs else nullcontext():
        results = measured(wanted, measure, options.runs, programs)
    for found in results:
        if options.json:
            print(json.dumps(dataclasses.asdict(found)), flush=True)
        else:
            name, what, *figures = found.cells()
            print(f"{name:<18}{what:<64}", *figures, sep=" | ", flush=True)
