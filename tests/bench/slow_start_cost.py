"""CPU time of the balancer's state machine while a server returns in 2,500 pools. Not a test.

    .venv/bin/python -m tests.bench.slow_start_cost [SECONDS ...]

SECONDS are values of `slow_start`, by default 0 and 30. The clock is simulated, and no kernel is used.
"""

from __future__ import annotations

import sys
import time
from typing import Final

from pyvrrp.core.lvs.messages import CheckFinished, StartCheck, TimePassed
from pyvrrp.time_units import SECOND
from tests.unit.config.helpers.files import loaded
from tests.unit.core.lvs.helpers.samples import RS1, RS2, RS3, Driver, target_of

POOLS: Final = 2500
SECONDS: Final = 40


def file(slow_start: int) -> str:
    servers = "".join(f"real_server {place.address} 80 {{\nTCP_CHECK {{\n}}\n}}\n" for place in (RS1, RS2, RS3))
    options = "protocol TCP\nlb_algo wrr\nlb_kind NAT\ndelay_loop 2\n"
    if slow_start:
        options += f"slow_start {slow_start}\n"
    return "".join(f"virtual_server 192.0.2.10 {port} {{\n{options}{servers}}}\n" for port in range(1, POOLS + 1))


def run(driver: Driver, seconds: int) -> int:
    """Returns the number of operations for IPVS."""
    end, operations = driver.at + seconds * SECOND, 0
    while (due := driver.balancer.deadline()) is not None and due < end:
        driver.at = max(driver.at, due)
        checks = [action for action in driver.handle(TimePassed(driver.at)) if isinstance(action, StartCheck)]
        operations += len(driver.operations)
        for check in checks:
            driver.handle(CheckFinished(driver.at, check.id, "refused" if target_of(check) in driver.dead else None))
            operations += len(driver.operations)
    return operations


def measure(slow_start: int) -> str:
    driver = Driver(loaded(file(slow_start)).config, table={})
    driver.dead.add(RS3)
    run(driver, 10)
    driver.dead.clear()
    began = time.process_time()
    operations = run(driver, SECONDS)
    returned = time.process_time()
    run(driver, SECONDS)
    quiet = time.process_time() - returned
    return f"{returned - began:.2f} s and {operations} operations in {SECONDS} s; then {quiet:.2f} s"


if __name__ == "__main__":
    for value in map(int, sys.argv[1:] or (0, 30)):
        sys.stdout.write(f"slow_start {value}: {measure(value)}\n")
