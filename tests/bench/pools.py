"""CPU time of `track_virtual_servers` with 2,500 virtual servers, while no result changes. Not a test.

    sudo .venv/bin/python -m tests.bench.pools

A master with the keyword and one without it run at the same time, so that other programs disturb both alike.
"""

from __future__ import annotations

import os
import tempfile
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Final

from tests.bench.checks import CHECKS, FIRST, PORT, Server, cpu
from tests.topology.helpers.daemons import OURS, Daemon
from tests.topology.helpers.lab import VIP, instance
from tests.topology.helpers.net import Host
from tests.waiting import until

COUNT: Final = 2500
SECONDS: Final = 60


@contextmanager
def master(keyword: str) -> Iterator[dict[str, int]]:
    """The pids of its processes, after all servers were checked twice."""
    text = instance(interval=1, more=keyword) + "".join(
        f"virtual_server {VIP} {1000 + number} {{\nprotocol TCP\nlb_algo rr\nlb_kind NAT\ndelay_loop 6\n"
        f"real_server {FIRST + number} {PORT} {{\n{CHECKS['TCP']}}}\n}}\n"
        for number in range(COUNT)
    )
    host = Host("bench", f"bench-pools-{os.getpid()}-{keyword}")
    host.run_ip("link add eth0 type veth peer name peer0", *(f"link set {name} up" for name in ("lo", "eth0", "peer0")))
    host.add_address("eth0", "192.0.2.1/24")
    server = Server(host, [str(FIRST)])
    with tempfile.TemporaryDirectory() as directory:
        daemon = Daemon(OURS, host, Path(directory), text)
        try:
            until(lambda: server.count() > 2 * COUNT, "all are checked", within=120, describe=daemon.log)
            workers = daemon.show()["daemon"]["workers"]
            yield {"supervisor": daemon.pid} | {worker["role"]: worker["pid"] for worker in workers}
        finally:
            daemon.kill()
            server.close()
            host.close()


def main() -> None:
    with master("") as plain, master("track_virtual_servers") as tracking:
        before = {pid: cpu(pid) for pid in (*plain.values(), *tracking.values())}
        time.sleep(SECONDS)
        spent = {pid: cpu(pid) - start for pid, start in before.items()}
    print(f"CPU seconds in {SECONDS} s   without     with")
    for role, pid in plain.items():
        print(f"{role:20}{spent[pid]:9.2f}{spent[tracking[role]]:9.2f}")


if __name__ == "__main__":
    main()
