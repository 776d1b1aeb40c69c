"""How long clients wait when many instances take over at the same time, also on a slow machine.

The instances have version 3 at 0.1 s, and one address each. Both directors run the same program with -D, and each has
one CPU. The master is killed. The main figure is the largest delay of an address's first gratuitous ARP, counted from
the end of the master down interval of its instance. Times are those of the packets on the bridges.

In the rows `burst`, the master is keepalived for both programs. It sends all its advertisements at once, so all
instances of the backup are due within a few milliseconds. pyvrrpd spreads its advertisements over the interval. In the
row `quota-spread`, it is the master for both programs.

In the rows `quota`, the backup gets a fifth of its CPU, in turns of 1 ms, and the interval is 0.2 s. The high weight of
its control group keeps other programs from changing the result much.

The results vary much: use `--runs 10`.
"""

from __future__ import annotations

import contextlib
import itertools
import os
import socket
import tempfile
import time
from collections import defaultdict
from collections.abc import Collection, Mapping
from dataclasses import dataclass
from pathlib import Path

from tests.bench.instances import BACKUP, ETH_P_ARP, ETH_P_IP, FAST, MASTER, PER_SEGMENT, Case, configuration
from tests.bench.limits import Limits
from tests.bench.results import Row, main
from tests.topology.helpers.daemons import KEEPALIVED, OURS
from tests.topology.helpers.lab import Lab, master_down
from tests.topology.helpers.net import Host, inside
from tests.topology.helpers.tap import ETH_P_ALL, SO_RCVBUFFORCE, SO_TIMESTAMPNS, receive_with_time
from tests.waiting import until

VERSION, INTERVAL = FAST
QUOTA_PERCENT, QUOTA_INTERVAL = 20, 0.2
"""At 0.1 s, the advertisements of 1,000 instances alone would need the whole quota."""
SETTLE_SECONDS = 2.0
"""The time for the work that a daemon does after its start."""
WATCHED_SECONDS = 2.5
"""How long packets are captured after the kill."""


@dataclass(frozen=True, slots=True)
class Takeover:
    count: int
    has_quota: bool = False
    """Whether the backup gets only a part of its CPU."""
    has_groups: bool = False
    """Whether each two instances form a sync group."""
    master: str | None = None
    """The program of the master, if it differs from that of the backup."""

    @property
    def title(self) -> str:
        master = f", master {self.master}" if self.master else ""
        groups = f" in {self.count // 2:,} sync groups" if self.has_groups else ""
        quota = f", {QUOTA_PERCENT} % of a CPU" if self.has_quota else ""
        return f"{self.count:,} instances{groups} take over{master}{quota}"

    @property
    def interval(self) -> float:
        return QUOTA_INTERVAL if self.has_quota else INTERVAL

    @property
    def goal(self) -> float:
        """The largest ratio to keepalived that is wanted."""
        return 1.1 if self.has_quota else 0.5

    def configuration(self, priority: int) -> str:
        firsts = range(0, self.count, 2) if self.has_groups else ()
        groups = (
            f"vrrp_sync_group G{n} {{\n    group {{\n        V{n}\n        V{n + 1}\n    }}\n}}\n" for n in firsts
        )
        return "".join(groups) + configuration(Case(self.count, VERSION, self.interval), priority)


SITES = {
    "mass-255": Takeover(255),
    "mass-1000": Takeover(1000),
    "burst-255": Takeover(255, master=KEEPALIVED),
    "burst-1000": Takeover(1000, master=KEEPALIVED),
    "quota-250": Takeover(250, has_quota=True),
    "quota-spread": Takeover(250, has_quota=True, master=OURS),
    "quota-1000": Takeover(1000, has_quota=True),
    "quota-burst": Takeover(1000, has_quota=True, master=KEEPALIVED),
    "quota-groups": Takeover(1000, has_quota=True, has_groups=True),
}
ROWS = tuple(
    row
    for name, site in SITES.items()
    for row in (
        Row(name=f"{name}-garp", what=f"{site.title}: last gratuitous ARP late by", unit="ms", ratio=site.goal),
        Row(name=f"{name}-first", what="… latest first advertisement", unit="ms"),
        Row(name=f"{name}-later", what="… latest of the later advertisements", unit="ms"),
    )
)


class Capture:
    """The packets on one bridge. They wait in the kernel until `read`, so that the capture needs no CPU time before."""

    def __init__(self, switch: Host, bridge: str) -> None:
        self.adverts: defaultdict[tuple[int, int], list[float]] = defaultdict(list)
        """The times of the advertisements, by the number of the director and the virtual router ID."""
        self.first_garps: dict[int, float] = {}
        """When the backup first announced the address, by virtual router ID."""
        with inside(switch.namespace):
            self._socket = socket.socket(socket.AF_PACKET, socket.SOCK_RAW | socket.SOCK_NONBLOCK, 0)
        self._socket.setsockopt(socket.SOL_SOCKET, SO_RCVBUFFORCE, 64 << 20)
        self._socket.setsockopt(socket.SOL_SOCKET, SO_TIMESTAMPNS, 1)
        self._socket.bind((bridge, ETH_P_ALL))

    def read(self) -> None:
        with contextlib.suppress(BlockingIOError):
            while True:
                self._note(*receive_with_time(self._socket, 128))

    def _note(self, frame: bytes, at: float) -> None:
        director = frame[11]  # the last byte of its MAC address
        protocol = int.from_bytes(frame[12:14])
        if protocol == ETH_P_IP and frame[23] == 112:
            self.adverts[director, frame[35]].append(at)
        elif protocol == ETH_P_ARP and director == 2:
            self.first_garps.setdefault(frame[30] + 1, at)  # `configuration` puts the ID into the address

    def close(self) -> None:
        self._socket.close()


def share_cpu(pid: int, cpu: int) -> None:
    """Bind a process to one CPU. It gets the usual policy: real-time processes take turns of 0.1 s."""
    os.sched_setaffinity(pid, {cpu})
    os.sched_setscheduler(pid, os.SCHED_OTHER, os.sched_param(0))  # noqa: TID251


def start(lab: Lab, name: str, program: str, site: Takeover, cpu: int, limits: Limits | None) -> None:
    priority, state = (MASTER, "MASTER") if name == "d1" else (BACKUP, "BACKUP")
    lab.start(name, program, site.configuration(priority), wait=False)

    def has_started() -> bool:
        return list(lab.daemons[name].states().values()).count(state) == site.count

    until(has_started, f"all instances of {name} are {state}", within=60)
    for pid in lab.hosts[name].processes():
        share_cpu(pid, cpu)
        if limits is not None:
            limits.limit_cpu_of(pid)
    time.sleep(SETTLE_SECONDS)


def capture_takeover(program: str, site: Takeover) -> list[Capture]:
    cpus = sorted(os.sched_getaffinity(0))
    segments = -(-site.count // PER_SEGMENT)
    with contextlib.ExitStack() as stack:
        directory = stack.enter_context(tempfile.TemporaryDirectory())
        limits = {name: Limits(name, stack) for name in ("d1", "d2")} if site.has_quota else {}
        for each in limits.values():
            each.set_cpu(100)
        lab = stack.enter_context(contextlib.closing(Lab(Path(directory), segments=segments)))
        for tap in lab.taps:
            tap.close()
        start(lab, "d1", site.master or program, site, cpus[0], limits.get("d1"))
        start(lab, "d2", program, site, cpus[-1], limits.get("d2"))
        captures = [Capture(lab.net.switch, f"br{number}") for number in range(segments)]
        for capture in captures:
            stack.callback(capture.close)
        time.sleep(3 * site.interval)
        lab.kill("d1")
        if site.has_quota:
            limits["d2"].set_cpu(QUOTA_PERCENT)
        time.sleep(WATCHED_SECONDS)
        lab.kill("d2")
        for capture in captures:
            capture.read()
        return captures


def delays(captures: list[Capture], site: Takeover) -> Mapping[str, float]:
    """The largest delays in milliseconds."""
    wait = master_down(BACKUP, version=VERSION, interval=site.interval)
    late: dict[str, list[float]] = {"garp": [], "first": [], "later": []}
    for capture in captures:
        for vrid, announced_at in capture.first_garps.items():
            due = capture.adverts[1, vrid][-1] + wait
            adverts = capture.adverts[2, vrid]
            assert adverts[0] > due - site.interval, "the backup has taken over while the master was running"
            late["garp"].append(announced_at - due)
            late["first"].append(adverts[0] - due)
            late["later"] += [after - before - site.interval for before, after in itertools.pairwise(adverts)]
    assert len(late["garp"]) == site.count, f"only {len(late['garp'])} of {site.count} addresses were announced"
    return {name: 1000 * max(values) for name, values in late.items()}


def measure(program: str, names: Collection[str]) -> Mapping[str, float]:
    found: dict[str, float] = {}
    for begin, site in SITES.items():
        if any(name.startswith(f"{begin}-") for name in names):
            captures = capture_takeover(program, site)
            found |= {f"{begin}-{name}": value for name, value in delays(captures, site).items()}
    return found


if __name__ == "__main__":
    main(__doc__, ROWS, measure, accepts_releases=True)
