"""Measure each single fault of the network of a NAT site, with pyvrrpd and with keepalived.

    sudo .venv/bin/python -m tests.faults.network [--write] [--program PROGRAM] [FAULT...]

Each result is saved with the logs of both directors, and a second run measures only what is missing. README.md
describes the table. tests/kernel/test_network_faults.py has the same faults as tests.
"""

from __future__ import annotations

import argparse
import itertools
import json
import os
import subprocess
import sys
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import AbstractContextManager, closing
from dataclasses import asdict, dataclass
from pathlib import Path

from tests.faults.clients import OPEN, Clients
from tests.faults.gaps import RATE, RECOVERY_SECONDS, TAKEOVER_SECONDS, guest_command
from tests.faults.handover import ROOT, write
from tests.faults.sites import GATEWAY, KINDS, SERVERS, FaultSite, Kind
from tests.topology.helpers.daemons import KEEPALIVED, OURS

PAIRS = {
    OURS: KINDS["nat"],
    KEEPALIVED: Kind("keepalived, NAT", f"--password secret --gateway {GATEWAY}/24", "NAT", KEEPALIVED),
}
DEVICES = {"clients": "eth0", "servers": "eth1"}
FAILURES = {"down": "link down", "silent": "silent", "mute": "cannot send", "deaf": "cannot receive"}
FAULT_SECONDS = 25
"""Longer than `track_virtual_servers` needs for a failover."""
SECOND_BURST_SECONDS = 5
"""A new master announces its VIPs again after this time, which could hide a fault."""


@dataclass(frozen=True, slots=True)
class NetworkFault:
    machine: str
    """The master, the backup or the router."""
    side: str
    """A key of DEVICES."""
    failure: str
    """A key of FAILURES."""

    @property
    def needs_health_checks(self) -> bool:
        """Whether only `track_virtual_servers` can cause the failover."""
        return self.machine == "master" and self.side == "servers" and self.failure != "down"

    def applied(self, site: FaultSite) -> AbstractContextManager[None]:
        """The fault lasts until the end of the context."""
        (master,) = site.owners()
        (backup,) = site.hosts.keys() - {master}
        host = {"master": site.hosts[master], "backup": site.hosts[backup], "router": site.router}[self.machine]
        device = DEVICES[self.side]
        if self.failure == "down":
            return site.unplugged(host.name, device)
        return site.dropping(host, device, sent=self.failure != "deaf", received=self.failure != "mute")


_ROWS = *itertools.product(("backup", "master"), DEVICES, FAILURES), ("router", "clients", "silent")
FAULTS = {"-".join(row): NetworkFault(*row) for row in _ROWS}


@dataclass(frozen=True, slots=True, kw_only=True)
class Outcome:
    outage: float | None
    """Seconds from the fault to the last lost connection. None: the outage lasted until the repair."""
    lost: int
    """New connections that were lost during the fault."""
    lost_after_repair: int
    broken: int
    """Connections that were refused or reset, or have timed out."""
    gateway_owners: list[str]
    """The directors that had the servers' gateway just before the repair."""
    takeovers: int


def prepare(site: FaultSite, master: str) -> None:
    """Wait until `master` serves the client, and the site has recovered from earlier faults."""

    def has_all_servers(name: str) -> bool:
        lines = (line.split() for line in site.hosts[name].read_net("ip_vs").splitlines())
        weights = [words[3] for words in lines if "Masq" in words]
        return len(weights) == len(SERVERS["NAT"]) and "0" not in weights

    takeovers = site.takeovers()
    site.begin(master)
    site.until(lambda: all(map(has_all_servers, site.hosts)), "both directors use all real servers")
    if site.takeovers() != takeovers:
        site.wait(SECOND_BURST_SECONDS)


def until_served(site: FaultSite, clients: Clients) -> None:
    """Wait until the new connections of two seconds in a row are served."""
    first = len(clients.attempts)

    def is_served() -> bool:
        recent = list(clients.attempts.values())[first:][-2 * RATE :]
        return recent.count(True) == 2 * RATE

    site.until(is_served, "the client is served", RECOVERY_SECONDS)


def measure(site: FaultSite, fault: NetworkFault, wait: Callable[[Clients], object]) -> Outcome:
    """Cause the fault in a prepared site, and repair it when `wait` returns."""
    takeovers = site.takeovers()
    with closing(Clients(site.client, site.target, RATE)) as clients:
        site.until(lambda: clients.served() > OPEN, "the clients are connected")
        with fault.applied(site):
            began = time.monotonic()
            wait(clients)
            gateway_owners = site.owners(GATEWAY)
            repair_began = time.monotonic()
        repaired = time.monotonic()
        site.until(lambda: all(site.states(name)[-1] != "FAULT" for name in site.hosts), "no director is in FAULT")
        site.wait(TAKEOVER_SECONDS)
        site.until(lambda: len(site.owners()) == 1, "one director has the VIP")
        until_served(site, clients)
    assert "Traceback" not in site.describe(), site.describe()
    lost = clients.lost(0, repaired)
    # On a busy machine, no connection may begin in the last second before the repair.
    last_attempt = max(attempt for attempt in clients.attempts if attempt < repair_began)
    has_lasted = bool(clients.lost(last_attempt - 1, repair_began))
    return Outcome(
        outage=None if has_lasted else max([began, *clients.lost(began, repair_began)]) - began,
        lost=len(lost),
        lost_after_repair=len(clients.lost(repaired, time.monotonic())),
        broken=clients.broken,
        gateway_owners=gateway_owners,
        takeovers=site.takeovers() - takeovers,
    )


def run_pair(program: str, names: Sequence[str], results: Path) -> None:
    remaining = list(names)
    while remaining:
        with closing(FaultSite(PAIRS[program])) as site:
            while remaining:
                name = remaining.pop(0)
                prepare(site, "d1")
                outcome = measure(site, FAULTS[name], lambda _: time.sleep(FAULT_SECONDS))
                (results / f"{name}.{program}.log").write_text(site.describe())
                (results / f"{name}.{program}.json").write_text(json.dumps(asdict(outcome)))
                print(f"{name}, {program}: {outcome}", file=sys.stderr, flush=True)
                if FAULTS[name].needs_health_checks:
                    break  # start new daemons, because the backoff of track_virtual_servers could delay the next row


def _cells(path: Path) -> list[str]:
    if not path.exists():
        return ["?"] * 4
    outcome = Outcome(**json.loads(path.read_text()))
    outage = "**lasts**" if outcome.outage is None else f"{round(outcome.outage, 1):g}"
    return [outage, str(outcome.lost), str(outcome.lost_after_repair), str(len(outcome.gateway_owners))]


def table(names: Sequence[str], results: Path) -> Iterator[str]:
    yield "| machine | towards | fault | outage | lost connections | lost after the repair | gateways |"
    yield "|---" * 7 + "|"
    for name in names:
        fault = FAULTS[name]
        ours, theirs = (_cells(results / f"{name}.{program}.json") for program in PAIRS)
        cells = map(" / ".join, zip(ours, theirs, strict=True))
        yield f"| {fault.machine} | {fault.side} | {FAILURES[fault.failure]} | {' | '.join(cells)} |"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("names", nargs="*", metavar="FAULT", help=f"default: all of {', '.join(FAULTS)}")
    parser.add_argument("--program", choices=list(PAIRS), help="only this program")
    parser.add_argument("--results", type=Path, default=ROOT / "tests/out/network", help="default: tests/out/network")
    parser.add_argument("--write", action="store_true", help="update the table in README.md")
    parser.add_argument("--pair", help=argparse.SUPPRESS)
    options = parser.parse_args()
    if unknown := set(options.names) - set(FAULTS):
        parser.error(f"there is no fault {min(unknown)}; --help lists them")
    if options.write and (options.names or options.program):
        parser.error("--write needs all faults and both programs")
    if os.geteuid() != 0:
        sys.exit("needs root, for network namespaces")
    names = options.names or list(FAULTS)
    results = options.results.resolve()
    if options.pair:
        run_pair(options.pair, names, results)
        return
    results.mkdir(parents=True, exist_ok=True)
    command = [*guest_command(results, fast=True), sys.executable, "-m", __spec__.name, f"--results={results}"]
    guests = []
    for program in [options.program] if options.program else PAIRS:
        missing = [name for name in names if not (results / f"{name}.{program}.json").exists()]
        if missing:
            guests.append(subprocess.Popen([*command, f"--pair={program}", *missing], cwd=ROOT))
    statuses = [guest.wait() for guest in guests]
    lines = list(table(names, results))
    print("\n".join(lines))
    if any(statuses):
        sys.exit("A pair has failed: see above. Run the command again to measure the rest.")
    if options.write:
        write("network", lines)


if __name__ == "__main__":
    main()
