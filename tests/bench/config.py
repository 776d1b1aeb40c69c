"""CPU time of `-t` with large configurations, pyvrrpd beside keepalived. Not a test: no result makes it fail.

    sudo .venv/bin/python -m tests.bench.config [--runs N] [NAME...]

It counts whole processes, from exec to exit, user and system time, so that other programs do not matter much. One row
has all real servers behind one virtual server: keepalived compares each of them with each other one.
"""

from __future__ import annotations

import os
import sys
import tempfile
from collections.abc import Collection, Iterator
from pathlib import Path

from tests.bench.results import Row, main
from tests.topology.helpers.daemons import BIN, KEEPALIVED, OURS, PROGRAMS

SIZES = {
    "config-1000": (100, 10),
    "config-10000": (1_000, 10),
    "config-20000": (2_000, 10),
    "config-pool": (1, 20_000),
}
"""Virtual servers, and real servers of each."""
RATIOS = {"config-10000": 4, "config-20000": 4}

ROWS = tuple(
    Row(
        name=name,
        what=f"`-t`, {virtual:,} virtual server{'s' * (virtual > 1)} × {real:,} real servers, CPU time",
        unit="s",
        ratio=RATIOS.get(name),
    )
    for name, (virtual, real) in SIZES.items()
)


def configuration(virtual_servers: int, real_servers: int) -> Iterator[str]:
    """The text, a block at a time. It has no mistake, so that nothing is reported."""
    real = 0
    for virtual in range(virtual_servers):
        yield f"virtual_server 10.{virtual >> 16}.{virtual >> 8 & 255}.{virtual & 255} 80 {{\n"
        yield "    delay_loop 6\n    lb_algo rr\n    lb_kind NAT\n    protocol TCP\n"
        for _ in range(real_servers):
            real += 1
            yield f"    real_server 172.{16 + (real >> 16)}.{real >> 8 & 255}.{real & 255} 80 {{\n"
            yield "        weight 1\n        TCP_CHECK {\n            connect_timeout 3\n        }\n    }\n"
        yield "}\n\n"


def processor_time(*argv: str) -> float:
    """Seconds of a process and its children, from exec to exit."""
    child = os.fork()
    if child == 0:
        silence = os.open(os.devnull, os.O_RDWR)
        for descriptor in range(3):
            os.dup2(silence, descriptor)
        os.execvp(argv[0], argv)
    _, status, usage = os.wait4(child, 0)
    if status:
        sys.exit(f"{' '.join(argv)}: ended with wait status {status:#x}")
    return usage.ru_utime + usage.ru_stime


def command(program: str, file: Path) -> list[str]:
    """keepalived 2.2.7 must be process 1, or it signals itself."""
    if program == OURS:
        return [str(BIN / OURS), "-t", "-f", str(file)]
    return ["unshare", "--pid", "--fork", PROGRAMS[KEEPALIVED], "-t", "-n", "-l", "-f", str(file)]


def measure(program: str, names: Collection[str]) -> dict[str, float]:
    """The CPU time of `-t` for each size."""
    values = {}
    with tempfile.TemporaryDirectory() as directory:
        file = Path(directory) / "keepalived.conf"
        for name in names:
            with file.open("w") as text:
                text.writelines(configuration(*SIZES[name]))
            values[name] = processor_time(*command(program, file))
    return values


if __name__ == "__main__":
    main(__doc__, ROWS, measure)
