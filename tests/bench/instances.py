"""Many instances in one daemon: CPU time at rest, and the delay when all become MASTER at the same time.

Up to 250 virtual routers on each segment, an address each. CPU time is that of all processes of the
daemon. Then the master is killed. A takeover is `late` by the time between the end of the master down interval of that
instance and its first advertisement, by the kernel's time stamps of the packets. Addresses are seen by a netlink
listener in the backup's namespace.
"""

from __future__ import annotations

import contextlib
import socket
import statistics
import struct
import tempfile
import threading
import time
from collections.abc import Collection, Mapping
from dataclasses import dataclass
from pathlib import Path

from tests.bench.results import Row, main
from tests.bench.usage import resident, running
from tests.topology.helpers.lab import Lab, instance, master_down
from tests.topology.helpers.net import Host, inside
from tests.topology.helpers.tap import SO_RCVBUFFORCE, SO_TIMESTAMPNS, receive_with_time

PER_SEGMENT = 250
MASTER, BACKUP = 150, 100
ETH_P_IP = 0x0800
ETH_P_ARP = 0x0806
RTMGRP_IPV4_IFADDR = 0x10
RTM_NEWADDR = 20
QUIET = 5.0
"""Seconds over which CPU time is counted."""
WATCHED = 20.0
"""Seconds in which the latest advertisement is searched."""
REPEATED = 6.0
"""Seconds after which a new master has repeated its gratuitous ARPs (garp_master_delay is 5)."""


class Listener:
    """A thread that records the messages of a socket until `close`."""

    def __init__(self, sock: socket.socket) -> None:
        sock.setsockopt(socket.SOL_SOCKET, SO_RCVBUFFORCE, 64 << 20)
        sock.settimeout(0.2)
        self._socket = sock
        self._open = True
        self._thread = threading.Thread(target=self._listen)
        self._thread.start()

    def _listen(self) -> None:
        while self._open:
            with contextlib.suppress(TimeoutError):
                self.note()

    def note(self) -> None:
        raise NotImplementedError

    def receive(self) -> tuple[bytes, float]:
        return receive_with_time(self._socket, 65536)

    def close(self) -> None:
        self._open = False
        self._thread.join()
        self._socket.close()


class Wire(Listener):
    """First and last advertisement of each sender and virtual router, on one bridge."""

    def __init__(self, switch: Host, bridge: str) -> None:
        self.first: dict[tuple[int, int], float] = {}
        self.last: dict[tuple[int, int], float] = {}
        self.sent: dict[int, int] = {}
        self.longest_gap = 0.0
        with inside(switch.namespace):
            sock = socket.socket(socket.AF_PACKET, socket.SOCK_RAW, socket.htons(ETH_P_IP))
        sock.setsockopt(socket.SOL_SOCKET, SO_TIMESTAMPNS, 1)
        sock.bind((bridge, ETH_P_IP))
        super().__init__(sock)

    def note(self) -> None:
        frame, at = self.receive()
        if frame[23] == 112 and frame[34] in (0x21, 0x31):  # an advertisement of version 2 or 3
            who = frame[29], frame[35]  # last octet of the source, virtual router id
            self.first.setdefault(who, at)
            self.longest_gap = max(self.longest_gap, at - self.last.get(who, at))
            self.last[who] = at
            self.sent[who[0]] = self.sent.get(who[0], 0) + 1


class Addresses(Listener):
    """The times at which addresses were added."""

    def __init__(self, host: Host) -> None:
        self.came: list[float] = []
        with inside(host.namespace):
            sock = socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, socket.NETLINK_ROUTE)
        sock.bind((0, RTMGRP_IPV4_IFADDR))
        super().__init__(sock)

    def note(self) -> None:
        data, at = self.receive()
        offset = 0
        while offset < len(data):
            length, kind = struct.unpack_from("=IH", data, offset)
            if kind == RTM_NEWADDR:
                self.came.append(at)
            offset += (length + 3) & ~3


@dataclass(frozen=True, slots=True)
class Case:
    count: int
    version: int
    interval: float
    more: str = ""
    """A line of each instance."""


FAST, SLOW = (3, 0.1), (2, 1.0)
"""Version and advertisement interval."""
CASES = {
    "many-1000": Case(1000, *FAST),
    "many-255": Case(255, *FAST),
    "many-50": Case(50, *SLOW),
    "moves-1000": Case(1000, *SLOW),
    "notify-250": Case(250, *SLOW, more="notify_master /bin/true"),
}
"""By the beginning of the names of the rows."""

ROWS = (
    Row(name="many-1000-backup", what="1,000 instances, 10 adverts/s each: backup's CPU time", unit="%", ratio=2),
    Row(name="many-255-backup", what="255 instances, 10 adverts/s each: backup's CPU time", unit="%", ratio=2),
    Row(name="many-50-backup", what="50 instances, an advert/s each: backup's CPU time", unit="%", limit=1),
    Row(name="many-1000-master", what="1,000 instances, 10 adverts/s each: master's CPU time", unit="%", ratio=1.5),
    Row(name="many-255-master", what="255 instances, 10 adverts/s each: master's CPU time", unit="%", ratio=1.5),
    Row(name="many-1000-late", what="1,000 instances, 10 adverts/s each: latest advertisement late by", unit="ms"),
    Row(name="many-1000-last", what="1,000 instances, version 3 at 0.1 s: last takeover late by", unit="ms"),
    Row(name="moves-1000-last", what="1,000 instances, version 2 at 1 s: last takeover late by", unit="ms", ratio=1),
    Row(name="moves-1000-median", what="1,000 instances, version 2 at 1 s: median takeover late by", unit="ms"),
    Row(name="moves-1000-vip", what="1,000 instances, version 2 at 1 s: last address late by", unit="ms", ratio=1),
    Row(name="notify-250-last", what="250 instances with notify scripts: last takeover late by", unit="ms", ratio=1),
    Row(name="notify-250-vip", what="250 instances with notify scripts: last address late by", unit="ms", ratio=1),
    Row(name="moves-1000-memory", what="1,000 instances: backup's memory", unit="MiB", limit=30),
)


def configuration(case: Case, priority: int) -> str:
    return "".join(
        instance(
            f"V{number}",
            priority=priority,
            vrid=number % PER_SEGMENT + 1,
            device=f"eth{number // PER_SEGMENT}",
            version=case.version,
            interval=case.interval,
            more=case.more,
            vips=(f"10.{number // PER_SEGMENT}.{number % PER_SEGMENT}.1/32",),
        )
        for number in range(case.count)
    )


def measure(program: str, names: Collection[str]) -> Mapping[str, float]:
    found: dict[str, float] = {}
    for begin, case in CASES.items():
        wanted = {name.rpartition("-")[2] for name in names if name.startswith(begin)}
        if wanted:
            found |= {f"{begin}-{name}": value for name, value in _measure(program, case, wanted).items()}
    return found


def _measure(program: str, case: Case, wanted: set[str]) -> Mapping[str, float]:
    segments = -(-case.count // PER_SEGMENT)
    with contextlib.ExitStack() as stack:
        directory = stack.enter_context(tempfile.TemporaryDirectory())
        lab = stack.enter_context(contextlib.closing(Lab(Path(directory), segments=segments)))
        for tap in lab.taps:
            tap.close()
        one, two = lab.hosts.values()
        came = stack.enter_context(contextlib.closing(Addresses(one)))
        lab.start("d1", program, configuration(case, MASTER))
        lab.until(lambda: len(came.came) >= case.count, within=60, what="d1 holds all addresses")
        lab.start("d2", program, configuration(case, BACKUP))
        log = lab.daemons["d2"].log
        lab.until(lambda: log().count("Entering BACKUP STATE") >= case.count, within=60, what="d2 listens everywhere")
        time.sleep(3 * case.interval + 1)
        found: dict[str, float] = {}
        if "memory" in wanted:
            found["memory"] = resident(two)
        if wanted & {"master", "backup"}:
            time.sleep(REPEATED)
            before, began = [running(host) for host in (one, two)], time.monotonic()
            time.sleep(QUIET)
            after, took = [running(host) for host in (one, two)], time.monotonic() - began
            found["master"], found["backup"] = (
                100 * (later - earlier) / took for earlier, later in zip(before, after, strict=True)
            )
        if "late" in wanted:
            time.sleep(REPEATED)
            with contextlib.closing(Wire(lab.net.switch, "br0")) as wire:
                time.sleep(WATCHED)
            found["late"] = 1000 * (wire.longest_gap - case.interval)
        return found | (_move(lab, case, stack) if wanted & {"last", "median", "vip"} else {})


def _move(lab: Lab, case: Case, stack: contextlib.ExitStack) -> dict[str, float]:
    """Kill the master and measure when the backup takes over."""
    wires = [
        stack.enter_context(contextlib.closing(Wire(lab.net.switch, f"br{number}"))) for number in range(len(lab.taps))
    ]
    came = stack.enter_context(contextlib.closing(Addresses(lab.hosts["d2"])))
    time.sleep(2 * case.interval)
    lab.kill("d1")
    wait = master_down(BACKUP, version=case.version, interval=case.interval)
    lab.until(lambda: len(came.came) >= case.count, within=60, what="d2 holds all addresses")

    def taken_over() -> int:
        return sum(1 for wire in wires for sender, _ in wire.first if sender == 2)

    lab.until(lambda: taken_over() >= case.count, within=60, what="d2 advertises everywhere")
    due = {
        (number, router): at + wait
        for number, wire in enumerate(wires)
        for (sender, router), at in wire.last.items()
        if sender == 1
    }
    late = [wires[number].first[2, router] - at for (number, router), at in due.items()]
    return {
        "median": 1000 * statistics.median(late),
        "last": 1000 * max(late),
        "vip": 1000 * (came.came[-1] - max(due.values())),
    }


if __name__ == "__main__":
    main(__doc__, ROWS, measure)
