"""Scripts of real servers: what notify_down costs a pool that fails, and the CPU time of a MISC_CHECK.

It needs a kernel with IPVS. On another one it runs in user-mode-linux, which has one slow CPU: neither program makes
200 checks a second there, and the servers that fail are checked every 5 s and not every second.
"""

from __future__ import annotations

import os
import resource
import tempfile
import time
from collections.abc import Collection, Iterator, Mapping, Sequence
from contextlib import closing, contextmanager
from pathlib import Path

from tests.bench.lvs import REAL, VIRTUAL, AnsweringHost, until
from tests.bench.results import Row, main
from tests.bench.usage import processor_time
from tests.topology.helpers.daemons import Daemon

ROWS = (
    Row(name="notify-down", what="1,000 servers die: `notify_down` delays their removal by", unit="s", limit=1),
    Row(name="misc-check", what="200 `MISC_CHECK`s, each every second: CPU time of one", unit="ms", ratio=2.5),
)
PERIOD = 10.0
"""Seconds over which CPU time is counted."""
COUNT = "/usr/bin/truncate -s +1"
"""A small program that counts its runs in the size of a file."""


@contextmanager
def pool(program: str, directory: Path, servers: Sequence[str], delay_loop: int) -> Iterator[AnsweringHost]:
    """Run a virtual server. `servers`: the lines of each real server."""
    blocks = "".join(f"real_server {REAL + number} 80 {{\n{lines}\n}}\n" for number, lines in enumerate(servers))
    options = f"delay_loop {delay_loop}\nlb_algo rr\nlb_kind NAT\nprotocol TCP\n"
    text = f"global_defs {{\nscript_user root\n}}\nvirtual_server {VIRTUAL} 80 {{\n{options}{blocks}}}\n"
    with closing(AnsweringHost()) as director:
        daemon = Daemon(program, director.host, directory, text)
        try:
            until(lambda: director.held(0) == len(servers))
            time.sleep(delay_loop + 2)  # until each server had its first check
            yield director
        finally:
            daemon.kill()


def runs(directory: Path) -> int:
    return sum(file.stat().st_size for file in directory.glob("*.runs"))


def last_removal(program: str, *, scripts: bool) -> float:
    """Seconds from the death of all servers until the pool is empty."""
    with tempfile.TemporaryDirectory() as name:
        check = "TCP_CHECK {\nretry 0\nconnect_timeout 10\n}\n"
        servers = [check + scripts * f'notify_down "{COUNT} {name}/{number}.runs"' for number in range(1000)]
        with pool(program, Path(name), servers, 5 if os.environ.get("UML") else 1) as director:
            began = time.monotonic()
            director.host.run_ip(f"route add unreachable {REAL}/16 table local")
            while director.held(0):
                time.sleep(0.1)  # reading a large table takes CPU time from the daemon
            took = time.monotonic() - began
            until(lambda: runs(Path(name)) == scripts * len(servers))
            return took


def check_cost(program: str) -> float:
    """Milliseconds of CPU time for a MISC_CHECK, with those of its program."""
    with tempfile.TemporaryDirectory() as name:
        check = 'MISC_CHECK {{\nmisc_path "{}"\nmisc_timeout 60\n}}'
        servers = [check.format(f"{COUNT} {name}/{number}.runs") for number in range(200)]
        with pool(program, Path(name), servers, 1) as director:
            spent, made = processor_time(director.host, ended=True), runs(Path(name))
            time.sleep(PERIOD)
            return 1000 * (processor_time(director.host, ended=True) - spent) / (runs(Path(name)) - made)


def measure(program: str, names: Collection[str]) -> Mapping[str, float]:
    resource.setrlimit(resource.RLIMIT_NOFILE, (65536, 65536))  # keepalived has a descriptor for each check that runs
    values = {}
    if "notify-down" in names:
        values["notify-down"] = last_removal(program, scripts=True) - last_removal(program, scripts=False)
    if "misc-check" in names:
        values["misc-check"] = check_cost(program)
    return values


if __name__ == "__main__":
    main(__doc__, ROWS, measure, ipvs=True)
