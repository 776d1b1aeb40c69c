"""A pair under traffic: pyvrrpd with keep_connections, beside keepalived with lvs_sync_daemon.

    sudo .venv/bin/python -m tests.bench.traffic               replace the table in docs/busy-director.md
    sudo .venv/bin/python -m tests.bench.traffic ENTRIES...    print the table for these sizes; the page stays as it is
    sudo .venv/bin/python -m tests.bench.traffic --open 199000 250000    the same, with so many open connections

Use an idle machine. Each program and size gets a new guest with the installed user-mode-linux kernel. Debian 12 has
Linux 6.1, which needs quadratic time to list the connections of IPVS; a newer kernel would hide that cost.
"""

from __future__ import annotations

import argparse
import json
import platform
import re
import subprocess
import sys
import tempfile
import time
from collections.abc import Mapping, Sequence
from contextlib import closing
from pathlib import Path
from typing import Any

from pyvrrp import __version__
from tests.bench.busy_pair import OPEN, BusyPair, count_working
from tests.bench.clients import BATCH, FLAGS
from tests.bench.page import cpu_model
from tests.bench.results import GUEST_SECONDS, PROGRAMS, ROOT, RUNS, compile_modules, figure
from tests.bench.usage import processor_time, resident
from tests.topology.helpers.daemons import OURS, keepalived_version

PAGE = ROOT / "docs/busy-director.md"
BEGIN, END = "<!-- results of tests.bench.traffic -->\n", "<!-- end -->"
SIZES = (25_000, 250_000)
FIN_TIMEOUT = 120
"""Seconds for which IPVS keeps an ended connection by default."""
REAL = 20
"""The number of real connections of each age."""
SETTLE, BUSY, BURST, NEWEST = 4, 60, 4, 5
"""Seconds: the pause before a measurement, the two measurements, and the age of the newest connections.

A master polls a large table about twice a minute, so a shorter average of its CPU time would depend on chance."""

ROWS = {
    "busy-rate": ("new connections a second", "", 0),
    "entries-d2": ("entries on the backup", "", 0),
    "busy-d1": ("CPU time of the master's daemon", "%", 1),
    "busy-d2": ("CPU time of the backup's daemon", "%", 1),
    "memory-d1": ("master's daemon: more memory than without clients", "MiB", 0),
    "memory-d2": ("backup's daemon: more memory than without clients", "MiB", 0),
    "memory-kernel": ("kernel: more memory than without clients", "MiB", 0),
    "peak": ("forwarded connections a second at full load", "", 0),
    "show": ("time of `pyvrrp show`", "s", 1),
    "doctor": ("time of `pyvrrp doctor --listen 0`", "s", 1),
    "old": ("power loss: old connections that continue", f"of {REAL}", 0),
    "new": (f"power loss: {NEWEST} s old connections that continue", f"of {REAL}", 0),
}
"""The text, the unit and the decimal places of each value."""

# ---- in the guest


def progress(step: str) -> None:
    print(f"{time.monotonic():5.0f} s after the boot: {step}", file=sys.stderr, flush=True)


def kernel_memory() -> float:
    """MiB that the kernel has allocated for objects that it cannot reclaim, such as connections."""
    return int(Path("/proc/meminfo").read_text().partition("SUnreclaim:")[2].split()[0]) / 1024


def totals(pair: BusyPair) -> dict[str, float]:
    """Counters that grow with the time. CPU times are in hundredths of a second, so that their rates are percent."""
    found = {"time": time.monotonic(), "rate": pair.packets_at_servers() / len(FLAGS)}
    return found | {name: 100 * processor_time(host, ended=True) for name, host in pair.directors.items()}


def rates(before: Mapping[str, float], after: Mapping[str, float]) -> dict[str, float]:
    return {name: (after[name] - value) / (after["time"] - before["time"]) for name, value in before.items()}


def watch(pair: BusyPair) -> dict[str, float]:
    time.sleep(SETTLE)
    before = totals(pair)
    time.sleep(BUSY)
    return {f"busy-{name}": value for name, value in rates(before, totals(pair)).items()}


def fill(pair: BusyPair, entries: int, open_count: int) -> None:
    """Make the table that two minutes of traffic would leave: its entries expire at the rate of the new ones."""
    pair.clients.connect(min(open_count, OPEN), stay_open=True)
    time.sleep(SETTLE)  # the rest comes much faster than that traffic would, and could outrun the first poll
    pair.clients.connect(open_count - OPEN, stay_open=True)
    timeouts = range(FIN_TIMEOUT, 0, -10)
    for timeout in timeouts:
        pair.set_fin_timeout(timeout)
        pair.clients.connect((entries - open_count) // len(timeouts))
    pair.set_fin_timeout(FIN_TIMEOUT)


def peak_rate(pair: BusyPair) -> float:
    """Send as fast as the master forwards. These entries expire after a second, so that the table grows little."""
    pair.set_fin_timeout(1)
    before, end = totals(pair), time.monotonic() + BURST
    while time.monotonic() < end:
        pair.clients.connect(BATCH)
    rate = rates(before, totals(pair))["rate"]
    pair.set_fin_timeout(FIN_TIMEOUT)
    return rate


def duration(pair: BusyPair, *arguments: str) -> float:
    began = time.monotonic()
    done = pair.run_pyvrrp(*arguments, within=60)
    assert not done.stderr, done.stderr
    return time.monotonic() - began


def measure(pair: BusyPair, program: str, entries: int, open_count: int) -> dict[str, float]:
    progress(f"starting {program}")
    pair.start_both(program, interval=1)
    if program == OURS:
        for command in (["show"], ["doctor", "--listen", "0"]):  # the guest reads their modules into its cache
            duration(pair, *command)
    idle = {name: resident(host) for name, host in pair.directors.items()}
    old, empty = pair.open_connections(REAL), kernel_memory()
    progress(f"making {entries:,} entries")
    fill(pair, entries, open_count)
    progress("steady traffic")
    rate = (entries - open_count) / FIN_TIMEOUT
    with pair.clients.connecting(rate, at_most=2 * entries):
        found = watch(pair)
        found["memory-kernel"] = kernel_memory() - empty
        for name, host in pair.directors.items():
            found[f"entries-{name}"] = pair.entries(name)
            if open_count > OPEN:  # with few open connections, the growth is no larger than the noise
                found[f"memory-{name}"] = resident(host) - idle[name]
        if program == OURS:
            found |= {"show": duration(pair, "show"), "doctor": duration(pair, "doctor", "--listen", "0")}
    progress("full load")
    peak = peak_rate(pair)
    if entries <= min(SIZES):  # both directors share one hash table, so many copies would slow keepalived's master down
        found["peak"] = peak
    with pair.clients.connecting(rate, at_most=2 * entries):
        time.sleep(SETTLE)
        new = pair.open_connections(REAL)
        time.sleep(NEWEST)
        assert "Entering MASTER" not in pair.daemons["d2"].log(), pair.describe()
        progress("power loss")
        pair.lose_power()
        return found | {"old": count_working(old, within=5), "new": count_working(new, within=5)}


def measure_here(program: str, entries: int, open_count: int) -> None:
    with tempfile.TemporaryDirectory() as directory, closing(BusyPair(Path(directory))) as pair:
        values = measure(pair, program, entries, open_count)
        buckets = int(re.findall(r"size=(\d+)", pair.read_ipvs("ip_vs"))[0])
        kernel = f"Linux {'.'.join(platform.release().split('.')[:2])} with {buckets:,} buckets"
        print(json.dumps({"kernel": kernel, "values": values}))


# ---- on the host


def run_guest(program: str, size: int, open_count: int) -> dict[str, Any]:
    guest = [str(ROOT / "tests/uml/run"), "--verbose", "--timeout", str(GUEST_SECONDS), "--"]
    command = [sys.executable, "-m", "tests.bench.traffic", "--in-guest", "--only", program]
    return json.loads(subprocess.check_output([*guest, *command, f"--open={open_count}", str(size)], cwd=ROOT))


def table(columns: Mapping[str, Sequence[Mapping[str, float]]]) -> str:
    """`columns` has the values of each run."""
    lines = [["what", *columns], ["---"] * (1 + len(columns))]
    for name, (what, unit, places) in ROWS.items():
        values = [[run[name] for run in runs if name in run] for runs in columns.values()]
        if any(values):
            lines.append([what, *(figure(cell, unit, places) for cell in values)])
    return "".join(f"| {' | '.join(cells)} |\n" for cells in lines)


def rewritten(page: str, results: str) -> str:
    begin = page.index(BEGIN) + len(BEGIN)
    return page[:begin] + results + page[page.index(END, begin) :]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("sizes", nargs="*", type=int, metavar="ENTRIES", help="sizes of the connection table")
    parser.add_argument("--open", type=int, default=OPEN, help="the entries that are open connections (%(default)s)")
    parser.add_argument("--only", choices=PROGRAMS, help="one program alone; the page stays as it is")
    parser.add_argument("--runs", type=int, default=RUNS, help="with fewer than %(default)s, the page stays as it is")
    parser.add_argument("--in-guest", action="store_true", help=argparse.SUPPRESS)
    options = parser.parse_args()
    if options.open >= min(options.sizes or SIZES):
        parser.error("--open must be less than the number of entries")
    if options.in_guest:
        measure_here(options.only, *options.sizes, options.open)
        return
    compile_modules()
    cases = [
        (program, size) for size in options.sizes or SIZES for program in PROGRAMS if options.only in (None, program)
    ]
    columns: dict[str, list[dict[str, float]]] = {}
    for program, size in options.runs * cases:
        try:
            answer = run_guest(program, size, options.open)
        except subprocess.CalledProcessError:
            sys.exit(f"{table(columns)}\nThe run of {program} with {size:,} entries failed. {PAGE.name} is unchanged.")
        columns.setdefault(f"{program}, {size:,}", []).append(answer["values"])
    results = (
        f"pyvrrp {__version__} and keepalived {'.'.join(map(str, keepalived_version()))}, medians of {options.runs}"
        f" runs in user-mode {answer['kernel']}, on one core of {cpu_model()}.\n\n{table(columns)}"
    )
    print(results, end="")
    if not options.sizes and not options.only and options.open == OPEN and options.runs >= RUNS:
        PAGE.write_text(rewritten(PAGE.read_text(), results))


if __name__ == "__main__":
    main()
