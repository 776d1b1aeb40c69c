"""The time from SIGTERM until the daemon sends the advertisement of priority 0.

Several directors on one segment are MASTER of a virtual router each, and are stopped one after another.
"""

from __future__ import annotations

import contextlib
import statistics
import tempfile
import time
from collections.abc import Collection, Mapping
from pathlib import Path

from tests.bench.results import Row, main
from tests.topology.helpers.lab import Lab, instance

DIRECTORS = 6
INTERVAL = 0.1

ROWS = (Row(name="stop", what="SIGTERM until priority 0 is sent", unit="ms", ratio=1.5),)


def measure(program: str, names: Collection[str]) -> Mapping[str, float]:
    with (
        tempfile.TemporaryDirectory() as directory,
        contextlib.closing(Lab(Path(directory), directors=DIRECTORS)) as lab,
    ):
        for number, name in enumerate(lab.hosts, 1):
            vip = f"192.0.2.{100 + number}"
            lab.start(name, program, instance(vrid=number, interval=INTERVAL, vips=(f"{vip}/24",)))
        for name in lab.hosts:
            lab.until(lambda: len(lab.adverts(name)) > 20, what=f"{name} is MASTER")  # noqa: B023
        times = []
        for name in lab.hosts:
            at = time.time()
            lab.daemons[name].process.terminate()
            lab.until(lambda: any(a.priority == 0 for a in lab.adverts(name, since=at)), what="priority 0")  # noqa: B023
            times.append(1000 * (next(a.at for a in lab.adverts(name, since=at) if a.priority == 0) - at))
    return {"stop": statistics.median(times)}


if __name__ == "__main__":
    main(__doc__, ROWS, measure)
