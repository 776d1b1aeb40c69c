"""Measure a reboot of the master of a pair with HAProxy under systemd: pyvrrp with `drain_timeout`, and keepalived.

    sudo .venv/bin/python -m tests.faults.reboot [--write] [--rate N]

The client of `handover` runs for 20 seconds during the shutdown, and again during the boot, after which the director
preempts. Both daemons stop before HAProxy. --write updates the table in README.md.
"""

from __future__ import annotations

import argparse
import asyncio
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import ExitStack

from tests.faults.handover import HEAD, PROXIES, Client, Outcome, add_host, start_backend, write
from tests.packaging.helpers.booted_pair import BOOT, IS_DOWN, SHUTDOWN, boot_pair
from tests.packaging.helpers.director import CONF
from tests.topology.helpers.lab import VIP, instance
from tests.topology.helpers.net import inside

SECONDS = 20
HAS_VIP = f"ip address show dev eth0 | grep -q {VIP}/"


def measure(unit: str, rate: int) -> tuple[Outcome, Outcome]:
    with ExitStack() as stack:
        directory, net = start_backend(stack, SECONDS)
        client = add_host(net, "client", "192.0.2.9")
        first, second = boot_pair(stack, net, directory)
        more = "keep_connections\ndrain_timeout 60" if unit == "pyvrrp" else ""
        for director, priority in ((first, 150), (second, 100)):
            director.write(CONF, instance(priority=priority, version=2, interval=1, more=more))
            director.write("/etc/haproxy/haproxy.cfg", PROXIES["haproxy"])
            director.write(f"/etc/systemd/system/{unit}.service.d/proxy.conf", "[Unit]\nAfter=haproxy.service\n")
            director(f"systemctl daemon-reload; systemctl enable --now haproxy {unit}")
            first.until(HAS_VIP)
        second.until(f"journalctl -u {unit} | grep -q '{'copied from' if more else 'BACKUP'}'")

        def during(command: str) -> Outcome:
            runs: list[Future[str]] = []
            with ThreadPoolExecutor() as pool, inside(client.namespace):
                outcome = asyncio.run(Client().run(rate, lambda: runs.append(pool.submit(first, command)), SECONDS))
            runs[0].result()
            return outcome

        shutdown = during(SHUTDOWN)
        second(HAS_VIP)
        first.until(IS_DOWN)
        boot = during(BOOT)
        first(HAS_VIP)
        return shutdown, boot


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--write", action="store_true", help="update the table in README.md")
    parser.add_argument("--rate", type=int, default=100, metavar="N", help="new connections in a second (100)")
    options = parser.parse_args()
    lines = [HEAD[0].replace("planned handover", f"{options.rate:,} new connections a second"), HEAD[1]]
    outcomes = [measure(unit, options.rate) for unit in ("pyvrrp", "keepalived")]
    for step, ours, theirs in zip(("shutdown", "boot and preemption"), *outcomes, strict=True):
        cells = " | ".join(f"{one} / {other}" for one, other in zip(ours.cells, theirs.cells, strict=True))
        lines.append(f"| {step} | {cells} |")
    print("\n".join(lines))
    if options.write:
        write("reboot", lines)


if __name__ == "__main__":
    main()
