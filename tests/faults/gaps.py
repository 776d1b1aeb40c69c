"""Measure pauses and network faults with open connections, with each kind of file of `pyvrrp init` and with keepalived.

    sudo .venv/bin/python -m tests.faults.gaps [--write] [--kind KIND]... [FAULT...]

One pair goes through several faults, and pairs run side by side. Each result is saved with the logs of both directors,
and a second run measures only what is missing. README.md describes the clients and the tables.
"""

from __future__ import annotations

import argparse
import json
import os
import random
import subprocess
import sys
import time
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from dataclasses import asdict, dataclass
from pathlib import Path

from tests.faults.catalog import BY_NAME
from tests.faults.clients import OPEN, Clients
from tests.faults.handover import ROOT, write
from tests.faults.sites import KINDS, FaultSite, Kind
from tests.topology.helpers.daemons import OURS

RATE = 10
"""New connections in a second."""
TAKEOVER_SECONDS = 4
"""After this time, each of the pairs has reacted to a fault."""
RECOVERY_SECONDS = 120
"""A client can keep the MAC address of the wrong director for more than a minute."""
FAST_KERNEL = Path(sys.prefix, "kernel")
"""`tests/run kernel` unpacks it. It lacks iptables."""


@dataclass(frozen=True, slots=True)
class Fault:
    text: str
    act: Callable[[FaultSite], object]
    applies_to: Callable[[Kind], bool] = lambda _: True
    master: str = "d1"
    rate: int = RATE
    """More connections show a short silence better. They would overload a guest kernel, which always gets RATE."""
    in_guest: bool = False
    """Needs the installed user-mode-linux kernel, in which each pair gets bonds."""


@dataclass(frozen=True, slots=True)
class Outcome:
    takeovers: int
    broken: int
    silence: float

    def __str__(self) -> str:
        return f"{self.takeovers} / {self.broken} / {self.silence:.1f}"


def three_times(act: Callable[[FaultSite, str, float], None], name: str) -> Callable[[FaultSite], None]:
    def repeat(site: FaultSite) -> None:
        for rest in (2.33, 2.33, 0):  # each at another point between two advertisements
            act(site, name, 2)
            site.wait(rest)

    return repeat


def late_port(site: FaultSite, seconds: float, only_bridge: str = "") -> None:
    site.stop("d1")
    with site.blocked("d1", only_bridge):
        site.boot("d1")
        site.until(lambda: site.states("d1")[-1] != "FAULT", "d1 listens")
        site.wait(seconds)


def pull(site: FaultSite, seconds: float, device: str = "") -> None:
    with site.unplugged("d1", device):
        site.wait(seconds)


def hand_over(site: FaultSite) -> None:
    if site.program == OURS:
        done = site.pyvrrp("d1", "failover")
        assert done.returncode == 0, f"{done}\n{site.describe()}"
    site.stop("d1")


def lose_power(site: FaultSite) -> None:
    site.power_off("d1")
    site.until_master("d2")
    site.plug("d1")


def _stays_backup(kind: Kind) -> bool:
    return not kind.has("--preempt")


def _has_two_networks(kind: Kind) -> bool:
    return kind.forwarding in ("NAT", "uplink")


_OF_CATALOG = "loss-10", "loss-30", "loss-50", "delay", "duplicates", "reordering", "deaf", "mute", "intruder"
FAULTS = {
    "pause": Fault("the master pauses three times for 2 s", three_times(FaultSite.pause, "d1")),
    "gap": Fault("the master's frames are lost three times for 2 s", three_times(FaultSite.gap, "d1")),
    "pause-backup": Fault("the backup pauses three times for 2 s", three_times(FaultSite.pause, "d2")),
    "handover": Fault("`pyvrrp failover`, or a stop of keepalived", hand_over, rate=50),
    "pause-higher": Fault("the backup with the higher priority pauses three times for 2 s",
                          three_times(FaultSite.pause, "d1"), _stays_backup, "d2"),
    "gap-higher": Fault("its frames are lost three times for 2 s",
                        three_times(FaultSite.gap, "d1"), _stays_backup, "d2"),
    "late-port": Fault("it starts, and its switch port is 2 s late", lambda s: late_port(s, 2), _stays_backup, "d2"),
    "long-pause-higher": Fault("it pauses for 6 s", lambda s: s.pause("d1", 6), _stays_backup, "d2"),
    "later-port": Fault("it starts, and its switch port is 6 s late", lambda s: late_port(s, 6), _stays_backup, "d2"),
    "late-front-port": Fault("it starts, and only its port towards the clients is 6 s late",
                             lambda s: late_port(s, 6, only_bridge="br0"), _has_two_networks, "d2"),
    "long-pause": Fault("the master pauses for 6 s", lambda s: s.pause("d1", 6)),
    "service": Fault("the master's nginx dies", lambda s: s.kill_service("d1"), lambda kind: kind.has("--service")),
    "kill-vrrp": Fault(BY_NAME["kill-vrrp"].text, BY_NAME["kill-vrrp"].act),
    "short-carrier": Fault("the master's cable is out for 2 s", lambda s: pull(s, 2)),
    **{name: Fault(BY_NAME[name].text, BY_NAME[name].act) for name in ("carrier", "flapping", *_OF_CATALOG)},
    "cut-off": Fault("the master is cut off from all hosts for 10 s", lambda s: s.gap("d1", 10)),
    "power": Fault("the master loses power", lose_power),
    "bond": Fault("the active cable of the master's bond is out for 5 s", lambda s: pull(s, 5, "eth0"),
                  _stays_backup, in_guest=True),
    "conntrack": Fault("the master's conntrack table is full for 10 s", lambda s: s.fill_conntrack("d1", 10),
                       _stays_backup, in_guest=True),
}  # fmt: skip


def measure(site: FaultSite, fault: Fault) -> Outcome:
    """The site must be ready, with the master that the fault needs."""
    with closing(Clients(site.client, site.target, RATE if "UML" in os.environ else fault.rate)) as clients:
        site.until(lambda: clients.served() > 2 * OPEN, "the clients are connected")
        assert not clients.broken, f"connections broke before the fault\n{site.describe()}"
        began, takeovers = time.monotonic(), site.takeovers()
        fault.act(site)
        site.wait(TAKEOVER_SECONDS)
        ended = time.monotonic()
        site.until(lambda: len(site.owners()) == 1 and clients.served(ended) > OPEN, "it recovers", RECOVERY_SECONDS)
    assert "Traceback" not in site.describe(), site.describe()
    return Outcome(site.takeovers() - takeovers, clients.broken, clients.silence(began))


def run_pair(kind: str, names: Sequence[str], results: Path) -> None:
    with closing(FaultSite(KINDS[kind], bonded=FAULTS[names[0]].in_guest)) as site:
        for name in names:
            site.begin(FAULTS[name].master)
            site.wait(4 + random.random())  # a new master announces its VIPs again after 5 s, which could hide a fault
            before = {director: len(site.log(director)) for director in site.hosts}
            outcome = measure(site, FAULTS[name])
            logs = (f"--- {director}\n{site.log(director)[start:]}" for director, start in before.items())
            (results / f"{name}.{kind}.log").write_text("".join(logs))
            (results / f"{name}.{kind}.json").write_text(json.dumps(asdict(outcome)))
            print(f"{name}, {kind}: {outcome}", file=sys.stderr, flush=True)


def guest_command(results: Path, *, fast: bool) -> list[str]:
    """The words before a command that runs in a guest kernel. `fast`: prefer FAST_KERNEL to the installed one."""
    guest = [str(ROOT / "tests/uml/run"), "--timeout=3600", f"--rw={results}", "--"]
    if fast and (FAST_KERNEL / "usr/bin/linux.uml").exists():
        return ["env", f"PATH={FAST_KERNEL}/usr/bin:{os.environ['PATH']}", f"PYVRRP_UNPACKED={FAST_KERNEL}", *guest]
    return guest


def commands(kinds: Sequence[str], names: Sequence[str], results: Path) -> Iterator[list[str]]:
    """One command for each pair that has faults without a result."""
    for in_guest in (False, True):
        for kind in kinds:
            wanted = (name for name in names if FAULTS[name].in_guest == in_guest)
            missing = (name for name in wanted if not (results / f"{name}.{kind}.json").exists())
            if faults := [name for name in missing if FAULTS[name].applies_to(KINDS[kind])]:
                kernel = guest_command(results, fast=not in_guest) if in_guest or KINDS[kind].has_ipvs else []
                yield [*kernel, sys.executable, "-m", __spec__.name, f"--pair={kind}", f"--results={results}", *faults]


def tables(kinds: Sequence[str], names: Sequence[str], results: Path) -> Iterator[str]:
    def cell(name: str, kind: str) -> str:
        path = results / f"{name}.{kind}.json"
        if not FAULTS[name].applies_to(KINDS[kind]):
            return "–"
        return str(Outcome(**json.loads(path.read_text()))) if path.exists() else "?"

    for forwards, title in ((False, "nginx runs on the directors"), (True, "the directors forward to nginx")):
        if columns := [kind for kind in kinds if bool(KINDS[kind].forwarding) == forwards]:
            yield f"| {title} | {' | '.join(KINDS[kind].title for kind in columns)} |"
            yield "|---" * (1 + len(columns)) + "|"
            for name in names:
                if set(cells := [cell(name, kind) for kind in columns]) != {"–"}:
                    yield f"| {FAULTS[name].text} | {' | '.join(cells)} |"
            yield ""


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("names", nargs="*", metavar="FAULT", help=f"default: all of {', '.join(FAULTS)}")
    parser.add_argument("--kind", action="append", choices=list(KINDS), help="only this kind of pair")
    parser.add_argument("--at-once", type=int, default=4, metavar="N", help="number of pairs at the same time (4)")
    parser.add_argument("--results", type=Path, default=ROOT / "tests/out/gaps", help="a directory (tests/out/gaps)")
    parser.add_argument("--write", action="store_true", help="update the tables in README.md")
    parser.add_argument("--pair", help=argparse.SUPPRESS)
    options = parser.parse_args()
    if unknown := set(options.names) - set(FAULTS):
        parser.error(f"there is no fault {min(unknown)}; --help lists them")
    if options.write and (options.names or options.kind):
        parser.error("--write needs all faults and all kinds")
    if os.geteuid() != 0:
        sys.exit("needs root, for network namespaces")
    if options.pair:
        run_pair(options.pair, options.names, options.results)
        return
    options.results.mkdir(parents=True, exist_ok=True)
    selection = options.kind or list(KINDS), options.names or list(FAULTS), options.results.resolve()
    with ThreadPoolExecutor(options.at_once) as threads:
        statuses = list(threads.map(lambda command: subprocess.call(command, cwd=ROOT), commands(*selection)))
    lines = list(tables(*selection))
    print("\n".join(lines))
    if any(statuses):
        sys.exit("A pair has failed: see above. Run the command again to measure the rest.")
    if options.write:
        write("gaps", lines)


if __name__ == "__main__":
    main()
