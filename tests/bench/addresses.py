"""A master with 1,000 virtual addresses: the longest time without an advertisement at a reload, and the time of a stop.

A backup with an interval of a second takes over after 3 to 4 s without an advertisement.
"""

from __future__ import annotations

import tempfile
import time
from collections.abc import Collection, Mapping
from contextlib import closing
from itertools import pairwise
from pathlib import Path

from tests.bench.results import Row, main
from tests.topology.helpers.lab import VIP, Lab, instance

MANY = 1000
ROWS = (
    Row(name="vips-reload", what=f"{MANY:,} addresses, reload: longest time without an advertisement", unit="s"),
    Row(name="vips-stop", what=f"{MANY:,} addresses: time of a stop", unit="s"),
)
LAST = f"10.9.{(MANY - 1) // 250}.{(MANY - 1) % 250 + 1}"
AFTER = 15.0
"""Seconds after the reload in which advertisements are looked at."""


def _configuration(priority: int) -> str:
    more = [f"        10.9.{number // 250}.{number % 250 + 1}/32" for number in range(MANY)]
    excluded = "\n".join(["virtual_ipaddress_excluded {", *more, "    }"])
    return instance(priority=priority, interval=1, more=excluded)


def measure(program: str, names: Collection[str]) -> Mapping[str, float]:
    """Both values of one daemon."""
    with tempfile.TemporaryDirectory() as directory, closing(Lab(Path(directory), directors=1)) as lab:
        lab.start("d1", program, _configuration(100))
        lab.until_master("d1")
        lab.until(lambda: lab.hosts["d1"].holds(LAST), what="the last address is there")
        at = lab.reload("d1", _configuration(110))
        time.sleep(AFTER)
        sent = [advert.at for advert in lab.adverts("d1", since=at - 2)]
        assert lab.hosts["d1"].holds(VIP)
        began = time.monotonic()
        lab.daemons["d1"].stop(within=60)
        ended = time.monotonic()
        return {
            "vips-reload": max(later - earlier for earlier, later in pairwise(sent)),
            "vips-stop": ended - began,
        }


if __name__ == "__main__":
    main(__doc__, ROWS, measure)
