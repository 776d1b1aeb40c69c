"""Runs one suite of tests/run with a timeout, and summarizes the results of all suites.

    python -m tests.suites run [--live] --timeout SECONDS FOLDER COMMAND...
    python -m tests.suites summarize [--strict] RESULTS

Each suite has a folder in RESULTS, named LAYER or LAYER.PART:

    output.txt   what the command printed
    exit.json    its exit status and times
    junit.xml    the results of pytest. A command without them, such as a linter, counts as one test
    failed/      the report and the daemons' logs of each failed test (tests/conftest.py)
    kernel.txt   the version of its guest kernel, if it has one
    skipped.txt  instead of all others: why the suite could not run
"""

from __future__ import annotations

import argparse
import ctypes
import json
import os
import re
import signal
import subprocess
import sys
import time
from collections import Counter, defaultdict
from contextlib import suppress
from dataclasses import dataclass, field
from fnmatch import fnmatchcase
from pathlib import Path
from xml.etree import ElementTree

GRACE_SECONDS = 30
"""After SIGINT, pytest has this time to stop its daemons and to write its results."""
NO_TESTS = 5
"""pytest's exit status if it selected no test."""
EXCERPT_LINES = 25
SLOWEST_FILES = 10
SLOW_FILE_SECONDS = 30
"""The summary names no faster file, so that it stays short after a small run."""
PR_SET_CHILD_SUBREAPER = 36
ALLOWED_SKIPS = {
    "tests.unit.kernel.lvs.test_ipvs_absent::*": "this kernel has IPVS or can load it",
    "tests.topology.routes.test_routing::*": "this kernel renames no interface that is up",
    "tests.unit.kernel.process.test_capabilities::*": "core files are not written to the working directory",
}
"""The tests that CI may skip, and the reason that they must give. They depend on the kernel, which CI cannot choose."""


def run(folder: Path, command: list[str], timeout: float, *, is_live: bool) -> None:
    """Run the command in its own process group, so that a timeout also ends its children, even suspended ones.

    Its output goes to a file: a leftover process would keep a pipe open. No process of the command and none of its
    network namespaces remain afterwards.
    """
    ctypes.CDLL(None).prctl(PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0)  # orphaned daemons become children of this process
    folder.mkdir(exist_ok=True)
    started, ended_by = time.monotonic(), None
    signals: list[int] = []
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, lambda number, _: signals.append(number))
    with (folder / "output.txt").open("wb") as output, (folder / "output.txt").open("rb") as unread:
        process = subprocess.Popen(_with_own_namespaces(command), stdout=output, stderr=output, process_group=0)

        def show_output() -> None:
            sys.stdout.buffer.write(unread.read())
            sys.stdout.flush()

        try:
            while process.poll() is None and not ended_by:
                time.sleep(0.02)
                _reap_orphans(process)
                if is_live:
                    show_output()
                if signals:
                    ended_by = signal.Signals(signals[0]).name
                elif time.monotonic() - started > timeout:
                    ended_by = f"its timeout of {timeout:g} s"
        finally:
            if process.poll() is None:
                _end_group(process, min(GRACE_SECONDS, timeout))
            _kill_orphans()
        used = os.times()
        times = {
            "started": started,
            "seconds": time.monotonic() - started,
            "cpu": used.children_user + used.children_system,
        }
        (folder / "exit.json").write_text(json.dumps({"status": process.returncode, "ended_by": ended_by, **times}))
        if not is_live:
            print(f"== {folder.name} has ended", flush=True)
        show_output()
    if signals:  # the shell ends its script only if the command died of the signal
        signal.signal(signals[0], signal.SIG_DFL)
        signal.raise_signal(signals[0])


def _with_own_namespaces(command: list[str]) -> list[str]:
    """Give the command a private /run/netns, if permitted. The kernel removes its namespaces with its last process."""
    script = 'mkdir -p /run/netns && mount -t tmpfs -o mode=755 netns /run/netns && exec "$@"'
    prefix = ["unshare", "--mount", "sh", "-c", script, "sh"]
    try:
        subprocess.run([*prefix, "true"], capture_output=True, check=True)
    except (OSError, subprocess.CalledProcessError):
        return command
    return prefix + command


def _reap_orphans(process: subprocess.Popen[bytes]) -> None:
    """Do the job of init: tests wait until the pid of a stopped daemon is gone."""
    while (ended := os.waitid(os.P_ALL, 0, os.WEXITED | os.WNOHANG | os.WNOWAIT)) and ended.si_pid != process.pid:
        os.waitpid(ended.si_pid, 0)


def _kill_orphans() -> None:
    """Kill all descendants. The children of a killed process become children of this one."""
    deadline = time.monotonic() + GRACE_SECONDS
    with suppress(FileNotFoundError):  # a kernel without CONFIG_PROC_CHILDREN
        while (pids := Path("/proc/thread-self/children").read_text().split()) and time.monotonic() < deadline:
            for pid in map(int, pids):
                os.kill(pid, signal.SIGKILL)
                os.waitpid(pid, os.WNOHANG)
            time.sleep(0.01)


def _end_group(process: subprocess.Popen[bytes], grace: float) -> None:
    os.killpg(process.pid, signal.SIGINT)
    os.killpg(process.pid, signal.SIGCONT)
    deadline = time.monotonic() + grace
    while process.poll() is None and time.monotonic() < deadline:
        time.sleep(0.02)
        _reap_orphans(process)
    with suppress(ProcessLookupError):
        os.killpg(process.pid, signal.SIGKILL)
    process.wait()


@dataclass
class Times:
    started: float
    """On the monotonic clock, which all processes of a machine share."""
    seconds: float
    cpu: float


@dataclass
class Suite:
    name: str
    summary: str = ""
    passed: list[str] = field(default_factory=list)
    failed: list[tuple[str, str]] = field(default_factory=list)
    """The name and the report of each failure."""
    skipped: dict[str, str] = field(default_factory=dict)
    """The reason for each test."""
    times: Times | None = None
    """None if the suite has not run to its end."""
    file_seconds: dict[str, float] = field(default_factory=lambda: defaultdict(float))
    """For each file, the sum of the times of its tests."""

    @property
    def layer(self) -> str:
        return self.name.partition(".")[0]


def read_suite(folder: Path) -> Suite:
    suite = Suite(folder.name)
    if (folder / "skipped.txt").exists():
        suite.summary = f"skipped: {(folder / 'skipped.txt').read_text().strip()}"
        return suite
    try:
        end = json.loads((folder / "exit.json").read_text())
        reports = [ElementTree.parse(file) for file in folder.rglob("junit.xml")]
    except (OSError, ValueError, ElementTree.ParseError) as error:
        return Suite(folder.name, "has no results", failed=[("its results cannot be read", str(error))])
    for case in (case for report in reports for case in report.iterfind(".//testcase[@name]")):
        name = f"{case.get('classname')}::{case.get('name')}"
        suite.file_seconds[_file_of(case)] += float(case.get("time", 0))
        if errors := [*case.iter("failure"), *case.iter("error")]:
            suite.failed.append((name, "\n".join(error.text or "" for error in errors)))
        elif (skip := case.find("skipped")) is not None:
            suite.skipped[name] = skip.get("message", "")
        else:
            suite.passed.append(name)
    if not reports:  # pytest was killed, but it has saved each failure at once
        suite.failed += [(file.parent.name, file.read_text()) for file in folder.rglob("report.txt")]
    is_explained = suite.failed or end["status"] == 0 or (reports and end["status"] == NO_TESTS)
    if end["ended_by"] or not is_explained:
        cause = f"was ended by {end['ended_by']}" if end["ended_by"] else f"exited with status {end['status']}"
        suite.failed.append((f"the command {cause}", (folder / "output.txt").read_text(errors="replace")))
    elif not reports and not suite.failed:
        suite.passed.append(suite.name)
    suite.times = Times(end["started"], end["seconds"], end["cpu"])
    counts = f"{len(suite.passed)} passed, {len(suite.failed)} failed"
    suite.summary = f"{counts} in {end['seconds']:.0f} s, {end['cpu']:.0f} s of CPU time"
    if (folder / "kernel.txt").exists():
        suite.summary += f", guest kernel {(folder / 'kernel.txt').read_text().strip()}"
    return suite


def _file_of(case: ElementTree.Element) -> str:
    """pytest writes the module of a test, and then its classes: tests.unit.test_api.TestErrors."""
    module = case.get("classname", "").partition(".Test")[0]
    return module.replace(".", "/") + ".py"


def _print_layer_times(suites: list[Suite]) -> None:
    """Print the total of each layer that has several suites. The others already have their line."""
    layers: dict[str, list[Times]] = defaultdict(list)
    for suite in suites:
        if suite.times:
            layers[suite.layer].append(suite.times)
    for layer, parts in layers.items():
        if len(parts) == 1:
            continue
        # Guests run at the same time, so the sum of their times would be too long.
        started = min(part.started for part in parts)
        ended = max(part.started + part.seconds for part in parts)
        cpu = sum(part.cpu for part in parts)
        print(f"The whole layer {layer} took {ended - started:.0f} s, {cpu:.0f} s of CPU time")


def _print_slowest_files(suites: list[Suite]) -> None:
    slow_files = []
    for suite in suites:
        for file, seconds in suite.file_seconds.items():
            if seconds >= SLOW_FILE_SECONDS:
                slow_files.append((seconds, file, suite.name))
    if slow_files:
        print("The slowest files, with the sum of the times of their tests:")
    for seconds, file, suite_name in sorted(slow_files, reverse=True)[:SLOWEST_FILES]:
        print(f"{seconds:6.0f} s  {file} ({suite_name})")


def excerpt(report: str) -> str:
    """Return the failed statements, their places and the error. If the report marks none, return its end."""
    lines = report.splitlines()
    marked = [line for line in lines if re.match(r"[>E] |\S+\.py:\d+:", line)]
    return "\n".join(line[:300] for line in marked[:EXCERPT_LINES] or lines[-EXCERPT_LINES:])


def _unlisted_skips(skipped: dict[str, str]) -> list[tuple[str, str]]:
    """Return one failure for each reason, with the names of its tests."""
    names: dict[str, list[str]] = {}
    for name, reason in skipped.items():
        if not any(fnmatchcase(name, pattern) and reason == allowed for pattern, allowed in ALLOWED_SKIPS.items()):
            names.setdefault(reason, []).append(name)
    title = "ALLOWED_SKIPS in tests/suites.py does not list this skip"
    return [(f"{title}: {reason}", "\n".join(tests)) for reason, tests in names.items()]


def summarize(results: Path, *, is_strict: bool) -> bool:
    """Print the suites, their times, the skips, the failures and the totals. Returns whether nothing failed."""
    suites = [read_suite(folder) for folder in sorted(results.glob("*/"))]
    for suite in suites:
        print(f"{suite.name:<18} {suite.summary}")
    _print_layer_times(suites)
    _print_slowest_files(suites)
    passed = [name for suite in suites for name in suite.passed]
    skipped = {name: reason for suite in suites for name, reason in suite.skipped.items()}
    for name in passed:  # another layer may have what the test needs
        skipped.pop(name, None)
    for reason, number in Counter(skipped.values()).most_common():
        print(f"{number} skipped: {reason}")
    print(f"Results and logs are in {results}")

    failures = [(f"{suite.name}: {name}", report) for suite in suites for name, report in suite.failed]
    if is_strict:
        tested = {suite.layer for suite in suites if suite.passed or suite.failed}
        for layer, suite in {suite.layer: suite for suite in suites if suite.layer not in tested}.items():
            failures.append((f"{layer}: the layer ran no test", "\n".join({*suite.skipped.values()}) or suite.summary))
        failures += _unlisted_skips(skipped)
    elif suites and not (passed or failures or skipped or any(results.glob("*/skipped.txt"))):
        failures.append(("no test matches the selection", ""))
    for title, report in failures:
        print(f"\nFAILED {title}\n{excerpt(report)}")
    print(f"{len(passed)} passed, {len(failures)} failed")
    return not failures


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    actions = parser.add_subparsers(dest="action", required=True)
    runner = actions.add_parser("run")
    runner.add_argument("--live", action="store_true", help="print the output at once, not at the end")
    runner.add_argument("--timeout", type=float, required=True)
    runner.add_argument("folder", type=Path)
    runner.add_argument("command", nargs=argparse.REMAINDER)
    summary = actions.add_parser("summarize")
    summary.add_argument("--strict", action="store_true", help="fail on an unlisted skip, or a layer without tests")
    summary.add_argument("results", type=Path)
    options = parser.parse_args()
    if options.action == "run":
        run(options.folder, options.command, options.timeout, is_live=options.live)
    elif not summarize(options.results, is_strict=options.strict):
        sys.exit(1)


if __name__ == "__main__":
    main()
