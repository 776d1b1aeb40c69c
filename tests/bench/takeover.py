"""How fast a backup takes over after the master was killed, and what a master still sends under forged packets.

Several pairs of directors are on one segment, each with a virtual router of its own, and their masters are killed one
after another. The master is always keepalived: the end of a larger process would take CPU time from the backup.

Times are the kernel's (packets on the bridge) and, for the address, those at which a netlink listener in the backup's
namespace is woken. They count from the end of the master down interval.
"""

from __future__ import annotations

import contextlib
import socket
import statistics
import tempfile
import threading
import time
from collections.abc import Collection, Iterator, Mapping
from dataclasses import dataclass
from pathlib import Path

from scapy.layers.inet import IP
from scapy.layers.l2 import Ether
from scapy.layers.vrrp import VRRPv3

from tests.bench.results import Row, main
from tests.topology.helpers.daemons import KEEPALIVED
from tests.topology.helpers.lab import VIP, Lab, instance, master_down
from tests.topology.helpers.net import Host, inside

RTMGRP_IPV4_IFADDR = 0x10
ETH_P_IP = 0x0800
PAIRS = 4
FORGED_PER_SECOND = 20
FORGED_FOR = 5.0
"""Seconds."""


@dataclass(frozen=True, slots=True)
class Case:
    version: int
    interval: float


CASES = {"slow": Case(2, 1), "fast": Case(3, 0.01)}
ROWS = (
    Row(name="slow-advert", what="takeover, version 2 at 1 s: first advertisement late by", unit="ms", limit=1.5),
    Row(name="slow-vip", what="… virtual address present", unit="ms", ratio=1),
    Row(name="slow-garp", what="… first gratuitous ARP", unit="ms", ratio=1),
    Row(name="fast-advert", what="takeover, version 3 at 0.01 s: first advertisement late by", unit="ms", limit=1.5),
    Row(name="fast-vip", what="… virtual address present", unit="ms", ratio=1),
    Row(name="fast-garp", what="… first gratuitous ARP", unit="ms", ratio=1),
    Row(name="forged", what="adverts that a master still sends under 20 forged packets a second", unit="%"),
)


class AddressWatch:
    """The times at which the host's IPv4 addresses changed, by CLOCK_REALTIME."""

    def __init__(self, host: Host) -> None:
        self.changes: list[float] = []
        with inside(host.namespace):
            self._socket = socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, socket.NETLINK_ROUTE)
        self._socket.bind((0, RTMGRP_IPV4_IFADDR))
        self._socket.settimeout(0.2)
        self._open = True
        self._thread = threading.Thread(target=self._watch)
        self._thread.start()

    def _watch(self) -> None:
        while self._open:
            with contextlib.suppress(TimeoutError):
                self._socket.recv(65536)
                self.changes.append(time.time())

    def close(self) -> None:
        self._open = False
        self._thread.join()
        self._socket.close()


def killed(case: Case, program: str) -> Mapping[str, float]:
    """Milliseconds beyond the master down interval."""
    with contextlib.ExitStack() as stack:
        directory = stack.enter_context(tempfile.TemporaryDirectory())
        lab = stack.enter_context(contextlib.closing(Lab(Path(directory), directors=2 * PAIRS)))
        pairs = [(f"d{2 * number - 1}", f"d{2 * number}", f"192.0.2.{100 + number}") for number in range(1, PAIRS + 1)]
        for master, backup, vip in pairs:
            vrid = int(vip.rpartition(".")[2])
            for name, priority in ((master, 150), (backup, 100)):
                text = instance(
                    priority=priority, vrid=vrid, version=case.version, interval=case.interval, vips=(f"{vip}/24",)
                )
                lab.start(name, KEEPALIVED if name == master else program, text)
                if name == master:
                    lab.until(lambda: lab.adverts(master), what=f"{master} is MASTER")  # noqa: B023
        for master, backup, _ in pairs:
            lab.until_backup(backup)
            received = len(lab.adverts(master))
            lab.until(lambda: len(lab.adverts(master)) >= received + 3, what=f"{master} advertises")  # noqa: B023
        late: dict[str, list[float]] = {"advert": [], "vip": [], "garp": []}
        for master, backup, vip in pairs:
            watch = stack.enter_context(contextlib.closing(AddressWatch(lab.hosts[backup])))
            before = len(lab.adverts(backup))
            at = lab.kill(master)
            lab.until(lambda: lab.garps(backup, vip, since=at) and watch.changes, what="takeover")  # noqa: B023
            due = lab.adverts(master)[-1].at + master_down(100, version=case.version, interval=case.interval)
            late["advert"].append(1000 * (lab.adverts(backup)[before].at - due))
            late["vip"].append(1000 * (watch.changes[0] - due))
            late["garp"].append(1000 * (lab.garps(backup, vip, since=at)[0].at - due))
        return {name: statistics.median(values) for name, values in late.items()}


@contextlib.contextmanager
def elected(program: str) -> Iterator[Lab]:
    """d1 is MASTER; d2 listens."""
    with tempfile.TemporaryDirectory() as directory, contextlib.closing(Lab(Path(directory))) as lab:
        lab.start("d1", program, instance(priority=150))
        lab.until_master("d1")
        lab.start("d2", program, instance(priority=100))
        lab.until_backup("d2")
        yield lab


def forged(program: str) -> float:
    """Share of its advertisements that a master still sends while a forger sends packets with the wrong TTL."""
    with elected(program) as lab:
        frame = bytes(
            Ether(dst="01:00:5e:00:00:12", src="02:00:00:00:00:99")
            / IP(src="192.0.2.99", dst="224.0.0.18", ttl=64, proto=112)
            / VRRPv3(vrid=51, priority=150, adv=10, addrlist=[VIP])
        )
        with inside(lab.net.switch.namespace), socket.socket(socket.AF_PACKET, socket.SOCK_RAW) as wire:
            wire.bind(("br0", ETH_P_IP))
            began = time.time()
            for number in range(int(FORGED_FOR * FORGED_PER_SECOND)):
                wire.send(frame)
                time.sleep(max(0.0, began + (number + 1) / FORGED_PER_SECOND - time.time()))
        sent = [advert for advert in lab.adverts("d1", since=began) if advert.at < began + FORGED_FOR]
        return 100 * len(sent) / (FORGED_FOR / 0.1)


def measure(program: str, names: Collection[str]) -> Mapping[str, float]:
    found: dict[str, float] = {}
    for begin, case in CASES.items():
        if any(name.startswith(begin) for name in names):
            found |= {f"{begin}-{name}": value for name, value in killed(case, program).items()}
    if "forged" in names:
        found["forged"] = forged(program)
    return found


if __name__ == "__main__":
    main(__doc__, ROWS, measure, accepts_releases=True)
