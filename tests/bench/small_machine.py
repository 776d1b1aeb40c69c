"""Measure a pair of `pyvrrp init --service` in which each director has 256 MiB and a part of one core.

    sudo .venv/bin/python -m tests.bench.small_machine [--crashes] [--runs N] [PERCENT...]

It prints the tables of docs/reference/small-machines.md. It needs the cgroup controllers cpu and memory.
"""

from __future__ import annotations

import argparse
import re
import statistics
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing, contextmanager

from tests.bench.limits import Limits
from tests.bench.results import compile_modules
from tests.faults.sites import KINDS, FaultSite


@contextmanager
def limited_site() -> Iterator[tuple[FaultSite, dict[str, Limits]]]:
    with ExitStack() as stack:
        limits = {name: Limits(name, stack) for name in ("d1", "d2")}
        site = stack.enter_context(closing(FaultSite(KINDS["service"])))
        site.wrappers = {name: each.wrapper for name, each in limits.items()}
        yield site, limits


def crash(site: FaultSite) -> None:
    before = site.states("d1")
    site.kill("d1", "vrrp")
    site.until(lambda: site.states("d1") != before, "a new worker runs", 90)


def time_steps(percent: int) -> dict[str, float]:
    """The seconds for each row."""
    seconds = {}

    def step(what: str, work: Callable[[], object]) -> None:
        began, before = time.monotonic(), site.states("d2").count("MASTER")
        work()
        seconds[what] = time.monotonic() - began
        takeovers = site.states("d2").count("MASTER") - before
        print(f"{percent} %, {what}: {seconds[what]:.1f} s, {takeovers} takeovers", flush=True)

    with limited_site() as (site, limits):
        for each in limits.values():
            each.set_cpu(percent)
        step("start until the state BACKUP", lambda: site.boot("d1"))
        site.until_master("d1")
        step("start of a backup until it copies connections", site.begin)
        step("`pyvrrp show`", lambda: site.pyvrrp("d1", "show").check_returncode())
        step("`pyvrrp doctor`", lambda: site.pyvrrp("d1", "doctor"))  # it may find what this machine lacks
        step("`pyvrrp reload`", lambda: site.pyvrrp("d1", "reload").check_returncode())
        step("`pyvrrp restart`", lambda: site.pyvrrp("d1", "restart").check_returncode())
        site.wait(150 / percent)  # the other processes still start
        step("replacing a crashed VRRP worker", lambda: crash(site))
        print(f"{percent} %, the master's memory: at most {limits['d1'].peak_mib()} MiB", flush=True)
    return seconds


def count_kept(percent: int, runs: int, *, has_line: bool) -> int:
    """How often the master keeps its VIP when its VRRP worker crashes."""
    kept = 0
    with limited_site() as (site, limits):
        if not has_line:
            site.files = {name: re.sub(r" *down_timer_adverts .*\n", "", text) for name, text in site.files.items()}
        for _ in range(runs):
            site.begin()
            limits["d1"].set_cpu(percent)
            site.wait(2)  # the start has ended
            before = site.states("d2")
            crash(site)
            site.wait(1)
            kept += site.owners() == ["d1"] and site.states("d2") == before
            limits["d1"].set_cpu(None)
            site.stop("d1")  # the daemon would delay the next worker after a second crash
    return kept


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("parts", nargs="*", type=int, metavar="PERCENT", help="default: 10 5, or 100 50 25 10")
    parser.add_argument("--crashes", action="store_true", help="count how often the VIP stays after a worker's crash")
    parser.add_argument("--runs", type=int, default=3, metavar="N", help="default: 3")
    options = parser.parse_args()
    compile_modules()
    parts = options.parts or ([100, 50, 25, 10] if options.crashes else [10, 5])
    rows: dict[str, list[str]] = {}
    for percent in parts:
        if options.crashes:
            for what, has_line in (("with `down_timer_adverts 15`", True), ("without it", False)):
                kept = f"{count_kept(percent, options.runs, has_line=has_line)} of {options.runs}"
                print(f"{percent} %, {what}: {kept}", flush=True)
                rows.setdefault(what, []).append(kept)
            continue
        runs = [time_steps(percent) for _ in range(options.runs)]
        for what in runs[0]:
            times = sorted(run[what] for run in runs)
            rows.setdefault(what, []).append(f"{statistics.median(times):.1f} s ({times[0]:.1f} to {times[-1]:.1f})")
    print("\n| what |", *(f"{percent} % of a core |" for percent in parts))
    print("|---" * (1 + len(parts)) + "|")
    for what, cells in rows.items():
        print(f"| {what} | {' | '.join(cells)} |")


if __name__ == "__main__":
    main()
