"""What copied connections cost: .venv/bin/python -m tests.bench.connections [NUMBER] [SECONDS]

Two gateways in network namespaces. The firewall of the master gets NUMBER connections (10,000). It prints how long it
takes until the backup has them all, and then the CPU time and memory of the two processes that copy them.
"""

from __future__ import annotations

import sys
import tempfile
import time
from pathlib import Path

from pyvrrp.kernel.netfilter.conntrack import Conntrack
from pyvrrp.wire.connections import Connection, FourTuple
from tests.topology.helpers.gateways import GATEWAY, OUTSIDE, SERVER, Gateways, helper
from tests.topology.helpers.lab import Lab
from tests.topology.helpers.net import inside
from tests.waiting import until


def ticks(pid: int) -> int:
    """CPU time in hundredths of a second."""
    fields = Path(f"/proc/{pid}/stat").read_text().rpartition(") ")[2].split()
    return int(fields[11]) + int(fields[12])


def memory(pid: int) -> tuple[int, int]:
    """MiB: resident, and the proportional share."""
    lines = Path(f"/proc/{pid}/smaps_rollup").read_text().splitlines()
    found = {words[0]: int(words[1]) >> 10 for line in lines if (words := line.split())[0] in ("Rss:", "Pss:")}
    return found["Rss:"], found["Pss:"]


def connection(number: int) -> Connection:
    client, server, outside = (bytes(map(int, text.split("."))) for text in ("10.0.0.0", SERVER, OUTSIDE))
    client = (int.from_bytes(client) + number).to_bytes(4)
    return Connection(
        6,
        0,
        0,
        FourTuple(client, server, 4000, 443),
        FourTuple(server, outside, 443, 1024 + number % 60_000),
        3,
        (0, 0),
        7,
    )


def main() -> None:
    given = [int(argument) for argument in sys.argv[1:]]
    number, seconds = (*given, *(10_000, 60)[len(given) :])
    with tempfile.TemporaryDirectory() as directory:
        lab = Lab(Path(directory), segments=2)
        try:
            gateways = Gateways(lab)
            gateways.start("d1")
            lab.until_master("d1", GATEWAY)
            gateways.start("d2")
            until(lambda: "connections: copied from" in lab.daemons["d2"].log())
            with inside(lab.hosts["d1"].namespace):
                assert not Conntrack().add([connection(index) for index in range(number)], 86_400)
            took = until(lambda: len(gateways.connections("d2")) == number, within=120)
            print(f"{number:,} connections: all copied after {took:.0f} s")
            pids = {name: helper(lab, name) for name in ("d1", "d2")}
            before = {name: ticks(pid) for name, pid in pids.items()}
            time.sleep(seconds)
            for name, pid in pids.items():
                used = (ticks(pid) - before[name]) / seconds
                print(f"{'master' if name == 'd1' else 'backup'}: {used:.1f} % of a processor, {memory(pid)} MiB")
        finally:
            lab.close()


if __name__ == "__main__":
    main()
