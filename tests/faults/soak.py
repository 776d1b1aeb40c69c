"""A long run with lasting errors, reloads and failovers, to find processes that grow.

    sudo .venv/bin/python -m tests.faults.soak --minutes 60 [--write | --large]

README.md describes the three directors, and --write updates the result there. The exit status is 1 if a
process has grown or was replaced, or if one of the errors has not occurred.
"""

from __future__ import annotations

import argparse
import os
import platform
import re
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, suppress
from pathlib import Path
from typing import NamedTuple
from unittest.mock import patch

from pyvrrp import __version__
from tests.faults.lasting_errors import DIRECTORS, ERRORS, FLAPPING, ISOLATED, configuration, large_site
from tests.topology.helpers.daemons import OURS, Daemon
from tests.topology.helpers.net import Net
from tests.waiting import until

PAGE = Path(__file__).with_name("README.md")
ROUND_SECONDS = 4.0
"""A round has two failovers and a reload. On a busy machine, it takes longer."""
MIN_ROUNDS = 25
CLOUDS = "AWS_ENDPOINT_URL_EC2", "AWS_EC2_METADATA_SERVICE_ENDPOINT", "HCLOUD_ENDPOINT", "HCLOUD_METADATA_ENDPOINT"


class Usage(NamedTuple):
    memory: int
    """KiB."""
    descriptors: int
    children: int
    """Including zombies."""


ALLOWED_GROWTH = Usage(memory=1024, descriptors=3, children=2)
"""Work in progress needs a little of each."""


def allowed_memory(director: str, process: str, seconds: float) -> int:
    """The limit in KiB between two samples that are `seconds` apart: the usual steps, and 1 KiB a second."""
    if director == FLAPPING and process in ("supervisor", "vrrp"):
        steps = 768  # reloads fill Python's caches, and freeze any garbage for a long time
    elif director == ISOLATED and process == "supervisor":
        steps = 768  # it is master only for moments, so it imports `quiet_network` at any time of the run
    elif process in ("supervisor", "connections"):
        steps = 384
    else:
        steps = 128
    return min(steps + round(seconds), ALLOWED_GROWTH.memory)


class Sample(NamedTuple):
    at: float
    processes: dict[int, Usage]
    disk: int
    log: int


def process_tree(pid: int) -> Iterator[tuple[int, Usage]]:
    with suppress(OSError):  # it has ended
        if memory := re.search(r"Anonymous: *(\d+)", Path(f"/proc/{pid}/smaps_rollup").read_text()):
            children = Path(f"/proc/{pid}/task/{pid}/children").read_text().split()
            yield pid, Usage(int(memory[1]), len(os.listdir(f"/proc/{pid}/fd")), len(children))
            for child in children:
                yield from process_tree(int(child))


class SampledDaemon:
    def __init__(self, name: str, net: Net, directory: Path, stack: ExitStack) -> None:
        self.name, self.directory = name, directory
        self.samples: list[Sample] = []
        self._files: dict[Path, os.stat_result] = {}
        self._written = 0
        self.host = host = net.add_host(name)
        net.plug(host, "eth0", "br0")
        host.run_ip("link add own0 type veth peer own1", "link add wan0 type veth peer wan1")
        host.set_sysctls("net.ipv6.conf.own0.disable_ipv6=1")
        for device in ("lo", "eth0", "own0", "own1", "wan0", "wan1"):
            host.set_link(device, up=True)
        host.add_address("eth0", f"192.0.2.{DIRECTORS.index(name) + 1}/24")
        host.add_address("own0", "198.51.100.1/24")
        rule = "meta l4proto tcp reject with tcp reset" if name == ISOLATED else "ip daddr 203.0.113.9 drop"
        host.run("nft", f"add table ip soak; add chain ip soak out {{ type filter hook output priority 0; {rule}; }}")
        (directory / "state").mkdir(parents=True)
        self.set_broken(False)
        os.mkfifo(directory / "fifo")
        fifo = os.open(directory / "fifo", os.O_RDWR | os.O_NONBLOCK)
        stack.callback(os.close, fifo)
        os.write(fifo, b"\n" * (1 << 20))  # as much as fits
        environment = dict.fromkeys(CLOUDS, "http://127.0.0.1:1") | {
            "DBUS_SYSTEM_BUS_ADDRESS": f"unix:path={directory}/bus",
            "STATE_DIRECTORY": str(directory / "state"),
        }
        with patch.dict(os.environ, environment):
            self.daemon = stack.enter_context(Daemon(OURS, host, directory, configuration(name, str(directory))))

    def set_broken(self, is_broken: bool) -> None:
        (self.directory / "broken").write_text(f"{is_broken:d}\n")

    def count_writes(self) -> None:
        """The daemon either appends to a file, or replaces it."""
        for path in self.directory.glob("state/*/[!.]*"):
            with suppress(FileNotFoundError):
                now, before = path.stat(), self._files.get(path)
                if before is None or now.st_mtime_ns != before.st_mtime_ns:
                    is_appended = before and before.st_ino == now.st_ino and before.st_size < now.st_size
                    self._written += now.st_size - (before.st_size if is_appended else 0)
                self._files[path] = now

    def sample(self) -> None:
        log = (self.directory / f"{self.name}.log").stat().st_size
        self.samples.append(Sample(time.monotonic(), dict(process_tree(self.daemon.pid)), self._written, log))

    def _process_name(self, pid: int) -> str:
        if found := re.search(rf"Starting (\w+) worker, pid={pid}\b", self.daemon.log()):
            return found[1]
        with suppress(OSError):
            command = Path(f"/proc/{pid}/cmdline").read_text()
            for word, name in (
                ("kernel.starter", "script starter"),
                ("notify.smtp", "mail"),
                ("\0bfd\0", "bfd standby"),
            ):
                if word in command:
                    return name
        return "supervisor" if pid == self.daemon.pid else "file reader"

    def compare(self) -> Iterator[tuple[str, Usage, Usage]]:
        """Each lasting process, with its lowest usage at the beginning and at the end of the second half."""
        half = [sample.processes for sample in self.samples[len(self.samples) // 2 :]]
        count = min(len(half) // 4, 60)
        for pid in sorted(set(half[0]).intersection(*half)):
            first, last = (
                Usage(*map(min, *(processes[pid] for processes in part))) for part in (half[:count], half[-count:])
            )
            yield self._process_name(pid), first, last

    def missing_errors(self) -> list[str]:
        seen = self.daemon.log()
        return [error.name for error in ERRORS if error.director == self.name and not re.search(error.proof, seen)]

    def problems(self, *, is_large: bool) -> Iterator[str]:
        yield from (f"this error has not occurred: {name}" for name in self.missing_errors())
        yield from (line for line in self.daemon.log().splitlines() if re.search(r"Traceback|starting a new one", line))
        seconds = self.samples[-1].at - self.samples[len(self.samples) // 2].at
        for name, first, last in self.compare():
            memory = ALLOWED_GROWTH.memory if is_large else allowed_memory(self.name, name, seconds)
            limits = ALLOWED_GROWTH._replace(memory=memory)
            for what, before, after, allowed in zip(Usage._fields, first, last, limits, strict=True):
                if after - before > allowed:
                    yield f"{name}: {what} grew from {before} to {after}, but the limit is {allowed} more"


def play_round(directors: dict[str, SampledDaemon], number: int, more: str) -> None:
    def wait(condition: Callable[[], bool], what: str) -> None:
        def poll() -> bool:
            for director in directors.values():
                director.count_writes()
            return condition() or bool(time.sleep(0.1))

        until(poll, what, within=120, describe=lambda: flapping.daemon.log()[-5000:])
        for director in directors.values():
            director.sample()

    def holders() -> list[str]:
        return [name for name in (FLAPPING, ISOLATED) if directors[name].host.holds("10.88.1.1")]

    end, flapping = time.monotonic() + ROUND_SECONDS, directors[FLAPPING]
    flapping.set_broken(True)
    wait(lambda: holders() == [ISOLATED], "the backup takes over")
    flapping.set_broken(False)
    wait(lambda: holders() == [FLAPPING], "the master returns")
    flapping.daemon.reload(configuration(FLAPPING, str(flapping.directory), number) + more)
    wait(lambda: len(re.findall("Reload (?:complete|done)", flapping.daemon.log())) >= number, "the reload ends")
    wait(lambda: time.monotonic() >= end, "the round ends")


def tables(directors: list[SampledDaemon]) -> Iterator[str]:
    yield "| director | process | memory, KiB | descriptors | children |\n|---|---|---|---|---|"
    for director in directors:
        for name, first, last in director.compare():
            cells = (f"{a:,}" if a == b else f"{a:,} to {b:,}" for a, b in zip(first, last, strict=True))
            yield f"| `{director.name}` | {name} | {' | '.join(cells)} |"
    yield "\n| director | written to `/var/lib/pyvrrp`, MB a day | log, MB a day |\n|---|---|---|"
    for director in directors:
        first, last = director.samples[len(director.samples) // 2], director.samples[-1]
        scale = 86400 / (last.at - first.at) / 1e6
        yield f"| `{director.name}` | {(last.disk - first.disk) * scale:.1f} | {(last.log - first.log) * scale:.1f} |"


def run(minutes: float, directory: Path, more: str = "") -> tuple[str, list[str]]:
    """Returns the report and the problems. The first reload adds `more` to the configuration."""
    with ExitStack() as stack:
        net = Net()
        stack.callback(net.close)
        net.add_bridge("br0")
        directors = {name: SampledDaemon(name, net, directory / name, stack) for name in DIRECTORS}
        for daemon in (director.daemon for director in directors.values()):
            until(
                lambda daemon=daemon: "Startup complete" in daemon.log(), "it starts", within=120, describe=daemon.log
            )
        began, rounds = time.monotonic(), 0
        while rounds < MIN_ROUNDS or time.monotonic() < began + 60 * minutes:
            rounds += 1
            play_round(directors, rounds, more)
        title = (
            f"pyvrrp {__version__} with Python {platform.python_version()} on {platform.machine()} ran for "
            f"{(time.monotonic() - began) / 60:.0f} minutes, with {len(ERRORS)} lasting errors, {rounds:,} reloads and "
            f"{2 * rounds:,} failovers:\n"
        )
        report = "\n".join((title, *tables(list(directors.values()))))
        return report, [
            f"{name}: {text}" for name, director in directors.items() for text in director.problems(is_large=bool(more))
        ]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--minutes", type=float, default=60)
    kinds = parser.add_mutually_exclusive_group()
    kinds.add_argument("--large", action="store_true", help=large_site.__doc__)
    kinds.add_argument("--write", action="store_true", help="update the tables in README.md")
    parser.add_argument("--keep", type=Path, metavar="DIRECTORY", help="keep the logs in this new directory")
    options = parser.parse_args()
    if os.geteuid() != 0:
        sys.exit("needs root, for network namespaces")
    with tempfile.TemporaryDirectory() as directory:
        report, problems = run(
            options.minutes, (options.keep or Path(directory)).resolve(), options.large * large_site()
        )
    print(report, "", *problems or ["No problem found."], sep="\n")
    if options.write:
        before, rest = PAGE.read_text().split("<!-- soak -->\n", 1)
        PAGE.write_text(f"{before}<!-- soak -->\n{report}\n{rest[rest.index('<!-- end -->') :]}")
    sys.exit(bool(problems))


if __name__ == "__main__":
    main()
