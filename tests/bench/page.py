"""Run the benchmarks and write their results to docs/reliability.md.

    sudo tests/bench/run                  measure the rows of the page, and replace its table
    sudo tests/bench/run NAME...          print some rows, or all rows of a module; the page stays as it is

Use an idle machine. Each module runs keepalived and pyvrrpd in turn, and the results are medians. The page gets only
the results of one complete run, so that it never mixes versions or machines.
"""

from __future__ import annotations

import argparse
import importlib
import json
import os
import platform
import re
import subprocess
import sys
from collections.abc import Mapping, Sequence
from pathlib import Path

from pyvrrp import __version__
from tests.bench.results import ROOT, RUNS, Result, Row
from tests.topology.helpers.daemons import keepalived_version

PAGE = ROOT / "docs/reliability.md"
BEGIN, END = "<!-- results of tests/bench/run -->\n", "<!-- end -->"
SHOWN = (
    "start",
    "memory",
    "service-memory",
    "server-memory",
    "slow-advert",
    "slow-garp",
    "moves-1000-memory",
    "vips-stop",
    "trackers",
    "notify-down",
    "many-255-master",
    "many-255-backup",
    "many-1000-master",
    "config-10000",
    "lvs-memory",
    "reload",
    "site-start",
    "site-memory",
    "site-idle",
    "scrape",
    "command-show",
)
"""The rows that help a reader to decide."""
HEAD = "| what | keepalived | pyvrrpd | ratio |\n|---|---|---|---|\n"


def modules() -> dict[str, Sequence[Row]]:
    """The rows of each module in this folder that has some."""
    found = {}
    for file in sorted(Path(__file__).parent.glob("*.py")):
        if re.search(r"^from tests.bench.results import .*\bmain\b", file.read_text(), re.MULTILINE):
            found[file.stem] = importlib.import_module(f"tests.bench.{file.stem}").ROWS
    return found


def cpu_model() -> str:
    model = re.search(r"^model name\s*: (.*)", Path("/proc/cpuinfo").read_text(), re.MULTILINE)
    return model[1] if model else platform.machine()


def python_build() -> str:
    """The version of Python, and who built it. Debian's build needs a fifth less CPU time than a default one."""
    if sys.base_prefix == "/usr":
        system = platform.freedesktop_os_release()["PRETTY_NAME"]
        return f"Python {platform.python_version()} of {system}"
    return f"Python {platform.python_version()}, which is not the system's build"


def conditions(runs: int) -> str:
    """One sentence about the versions, this machine and the method."""
    kernel = ".".join(platform.release().split(".")[:2])
    keepalived = ".".join(map(str, keepalived_version()))
    return (
        f"pyvrrp {__version__} and keepalived {keepalived}, medians of {runs} runs on {os.cpu_count()} cores of "
        f"{cpu_model()}, Linux {kernel}, {python_build()}."
    )


def rewritten(page: str, conditions: str, results: Mapping[str, Result]) -> str:
    """Return the page with a new table. Raises ValueError unless `results` has each of its rows, by name."""
    before, begin, rest = page.partition(BEGIN)
    _, end, after = rest.partition(END)
    if not begin or not end:
        raise ValueError(f"it has no lines '{BEGIN.strip()}' and '{END}'")
    if missing := [name for name in SHOWN if name not in results]:
        raise ValueError(f"these rows were not measured: {' '.join(missing)}")
    table = "".join(f"{line(results[name])}\n" for name in SHOWN)
    return f"{before}{BEGIN}{conditions}\n\n{HEAD}{table}{END}{after}"


def line(result: Result) -> str:
    _, *cells, _ = result.cells()
    return f"| {' | '.join(cells)} |"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    rows = modules()
    names = [row.name for module in rows.values() for row in module]
    parser.add_argument("names", nargs="*", metavar="NAME", help=f"modules: {' '.join(rows)}; rows: {' '.join(names)}")
    parser.add_argument("--runs", type=int, default=RUNS, help=f"of each program ({RUNS})")
    parser.add_argument("--json", action="store_true", help="print JSON objects with the values of all runs")
    options = parser.parse_args()
    if unknown := set(options.names) - set(names) - set(rows):
        parser.error(f"no such row or module: {' '.join(sorted(unknown))}")
    if not options.names and options.runs < RUNS:
        parser.error(f"the page needs at least {RUNS} runs")
    wanted = options.names or SHOWN
    results: dict[str, Result] = {}
    failed = False
    for module, its_rows in rows.items():
        chosen = [row.name for row in its_rows if row.name in wanted or module in options.names]
        if not chosen:
            continue
        command = [sys.executable, "-m", f"tests.bench.{module}", "--json", "--runs", str(options.runs), *chosen]
        done = subprocess.run(command, cwd=ROOT, stdout=subprocess.PIPE, text=True, check=False)
        failed |= bool(done.returncode)
        for text in done.stdout.splitlines():
            result = Result(**json.loads(text))
            results[result.name] = result
            print(text if options.json else f"{result.name:<18}{line(result)} {result.goal}", flush=True)
    if not options.names:
        try:
            PAGE.write_text(rewritten(PAGE.read_text(), conditions(options.runs), results))
        except ValueError as error:
            sys.exit(f"{PAGE.name} is unchanged: {error}")
    sys.exit(failed)


if __name__ == "__main__":
    main()
