"""What `reset_broken_connections` costs a master with many open connections in a pool with direct routing.

    sudo .venv/bin/python -m tests.bench.pool_resets [CONNECTIONS]

It prints the CPU time with and without the keyword while all is well. Then one of three servers loses its power, and it
prints how long the first tickles take, and whether they delay an advertisement.
"""

from __future__ import annotations

import argparse
import time
from contextlib import closing
from itertools import pairwise
from pathlib import Path
from tempfile import TemporaryDirectory

from tests.bench.clients import FIRST_CLIENT, Clients
from tests.bench.resets import cpu_share, listen_for_advertisements, read_arrival_times
from tests.bench.results import need_ipvs
from tests.kernel.helpers.lasting_bed import ADVERT_SECONDS, LastingBed
from tests.kernel.helpers.traffic_bed import CLIENT, PORT, VIP
from tests.topology.helpers.waiting_clients import KEYWORD, LINK

SAMPLE_SECONDS = 30


def measure(bed: LastingBed, count: int) -> None:
    director = bed.directors["d1"]
    director.run_ip(f"route add {FIRST_CLIENT - 1}/24 via {CLIENT}")
    bed.start_pools(bed.pool(), f"{LINK}#{KEYWORD}")
    daemon = bed.daemons["d1"]
    with closing(Clients(bed.client, VIP, PORT)) as clients:
        clients.send_to(director)
        for _ in range(0, count, 1280):
            clients.connect(1280, stay_open=True)
            time.sleep(0.2)
    for label in ("without", "with"):
        if label == "with":
            bed.reload(daemon.conf.read_text().replace(f"#{KEYWORD}", KEYWORD))
            bed.until(lambda: daemon.show()["resets"], what="the keyword is in effect")
        bed.until_tracked(min(count, 200_000), within=300)
        time.sleep(SAMPLE_SECONDS)  # the first listings of the table
        print(f"{label} the keyword: {cpu_share(director, SAMPLE_SECONDS):.1%} of a CPU", flush=True)

    def count_tickles() -> int:
        names, values = (line.split() for line in bed.client.read_net("snmp").splitlines()[:2])
        return int(values[names.index("InAddrErrors")])

    with listen_for_advertisements(bed.servers["rs2"]) as advertisements:
        before, began = count_tickles(), time.monotonic()
        bed.set_cable("rs1", up=False)
        bed.until(lambda: count_tickles() > before + 10, what="the first tickles")
        verdict = time.monotonic()
        bed.until(lambda: "sent tickle ACKs" in daemon.log(), within=300, what="each client has got one")
        print(
            f"the verdict came after {verdict - began:.1f} s, the last tickle {time.monotonic() - verdict:.1f} s later"
        )
        time.sleep(15)
        delays = [later - earlier - ADVERT_SECONDS for earlier, later in pairwise(read_arrival_times(advertisements))]
    print(*(line for line in daemon.log().splitlines() if "sent tickle ACKs" in line), sep="\n")
    print(f"{len(delays)} advertisements were at most {max(delays) * 1000:.0f} ms late; weights: {bed.weights()}")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("connections", nargs="?", type=int, default=60_000)
    count = parser.parse_args().connections
    need_ipvs(seconds=1200)
    with TemporaryDirectory() as directory, closing(LastingBed(Path(directory), "DR")) as bed:
        measure(bed, count)


if __name__ == "__main__":
    main()
