"""Run the benchmarks and write their results to docs/reliability.md.

    sudo tests/bench/run                  all rows
    sudo tests/bench/run NAME...          some rows, or all rows of a module; the others stay as they are

Each row is printed; the page has those in SHOWN. Use a quiet machine. Each module runs keepalived and pyvrrpd in turn,
and the results are medians.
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
from collections.abc import Iterable, Mapping, Sequence
from pathlib import Path

from tests.bench.results import ROOT, Result, Row
from tests.topology.daemons import keepalived_version

PAGE = ROOT / "docs/reliability.md"
BEGIN, END = "<!-- results of tests/bench/run -->\n", "<!-- end -->"
SHOWN = (
    "start",
    "memory",
    "slow-advert",
    "slow-garp",
    "moves-1000-vip",
    "moves-1000-memory",
    "vips-stop",
    "trackers",
    "notify-down",
    "misc-check",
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


def machine() -> str:
    """One line about this machine and the versions."""
    model = re.search(r"^model name\s*: (.*)", Path("/proc/cpuinfo").read_text(), re.MULTILINE)
    kernel = ".".join(platform.release().split(".")[:2])
    python = ".".join(platform.python_version_tuple()[:2])
    keepalived = ".".join(map(str, keepalived_version()))
    return (
        f"{os.cpu_count()} cores of {model[1] if model else platform.machine()}, Linux {kernel}, Python {python}, "
        f"keepalived {keepalived}"
    )


def rewritten(page: str, order: Iterable[str], machine: str, new: Mapping[str, str]) -> str:
    """The page with `new` lines, by what they measure. The other lines stay if they are of this machine."""
    before, begin, rest = page.partition(BEGIN)
    block, end, after = rest.partition(END)
    if not begin or not end:
        raise ValueError(f"{PAGE.name} has no lines '{BEGIN.strip()}' and '{END}'")
    lines = {line.split("|")[1].strip(): line for line in block.partition("|---|")[2].splitlines()[1:]}
    if not block.startswith(f"{machine}.\n"):
        lines = {}
    table = "".join(f"{(lines | new)[what]}\n" for what in order if what in lines or what in new)
    return f"{before}{BEGIN}{machine}.\n\n{HEAD}{table}{END}{after}"


def line(result: Result) -> str:
    _, *cells, _ = result.cells()
    return f"| {' | '.join(cells)} |"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    rows = modules()
    texts = {row.name: row.what for module in rows.values() for row in module}
    parser.add_argument("names", nargs="*", metavar="NAME", help=f"modules: {' '.join(rows)}; rows: {' '.join(texts)}")
    parser.add_argument("--runs", type=int, help="of each program")
    parser.add_argument("--json", action="store_true", help="print JSON objects with the values of all runs")
    parser.add_argument("--keep-page", action="store_true", help="print the results only")
    options = parser.parse_args()
    if unknown := set(options.names) - set(texts) - set(rows):
        parser.error(f"no such row or module: {' '.join(sorted(unknown))}")
    wanted = {
        module: [row.name for row in its if {module, row.name} & set(options.names or rows)]
        for module, its in rows.items()
    }
    here = machine()
    missing = set(SHOWN) - {name for chosen in wanted.values() for name in chosen}
    options.keep_page |= missing == set(SHOWN)
    if missing and not options.keep_page and f"\n{here}.\n" not in PAGE.read_text():
        sys.exit(f"the page has rows of another machine: measure these too, or use --keep-page: {' '.join(missing)}")
    failed = False
    for module, chosen in wanted.items():
        if not chosen:
            continue
        more = [] if options.runs is None else ["--runs", str(options.runs)]
        command = [sys.executable, "-m", f"tests.bench.{module}", "--json", *more, *chosen]
        done = subprocess.run(command, cwd=ROOT, stdout=subprocess.PIPE, text=True, check=False)
        failed |= bool(done.returncode)
        new = {}
        for text in done.stdout.splitlines():
            result = Result(**json.loads(text))
            new[result.what] = line(result)
            print(text if options.json else f"{result.name:<18}{new[result.what]} {result.goal}", flush=True)
        if not options.keep_page:  # after each module, so that a later failure loses nothing
            PAGE.write_text(rewritten(PAGE.read_text(), [texts[name] for name in SHOWN], here, new))
    sys.exit(failed)


if __name__ == "__main__":
    main()
