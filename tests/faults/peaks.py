"""A pair whose conntrack table or neighbor table is full, with pyvrrpd and with keepalived.

    sudo .venv/bin/python -m tests.faults.peaks                     print the table of README.md
    sudo .venv/bin/python -m tests.faults.peaks gateway service     only these sites

Each site gets a guest kernel, because all namespaces share the limits. Ten sessions ask nginx five times a second.

- master, backup: new clients keep their connections open, until the conntrack table of that director is full.
  After the peak they send resets, so the kernel keeps their entries for ten more seconds.
- large: the same for the master, with 65,536 entries. All but 512 of them are added by netlink, and 5,000
  datagrams a second stand for more new clients.
- neighbors: active hosts fill the neighbor table of the master, which looks for a hundred more each second.
"""

from __future__ import annotations

import argparse
import json
import os
import resource
import socket
import struct
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing, contextmanager, suppress
from dataclasses import replace
from ipaddress import IPv4Address
from itertools import count, islice
from pathlib import Path
from typing import NamedTuple

from pyvrrp.kernel.netfilter.conntrack import Conntrack
from pyvrrp.kernel.netlink import Netlink
from pyvrrp.kernel.sysctl import conntrack_size
from pyvrrp.wire.connections import Connection, FourTuple
from tests.faults.gaps import guest_command
from tests.faults.sites import GATEWAY, KINDS, SERVERS, FaultSite, Kind
from tests.kernel.helpers.full_tables import FullTables, track_connections
from tests.topology.helpers.daemons import KEEPALIVED, OURS
from tests.topology.helpers.lab import VIP
from tests.topology.helpers.net import Host, inside

SMALL, LARGE = 512, 65_536
PEAK_SECONDS = 10
RECOVERY_SECONDS = 15
SESSIONS = 10
SILENCE_SECONDS = 3
"""A session without an answer for so long counts as broken."""
REQUEST = b"GET / HTTP/1.1\r\nHost: peak\r\n\r\n"
OTHER_PORT = 16_000
TCP_ESTABLISHED = 3
RESET_AT_CLOSE = struct.pack("ii", 1, 0)
NETLINK_NETFILTER, FLUSH_CONNTRACK = 12, 0x0102


class Gateway(Kind):
    """It masquerades the connections to one server."""

    has_ipvs = False


SITES = {
    "lab": replace(KINDS["example"], title="the lab's file"),
    "server": replace(KINDS["nat"], title="`init --server`"),
    "service": replace(KINDS["service"], title="`init --service`"),
    "gateway": Gateway("NAT gateway", "", "NAT"),
}
PEAKS = {
    "master": "conntrack, master",
    "backup": "conntrack, backup",
    "neighbors": "neighbors, master",
    "large": "conntrack, master, 65,536 entries",
}


class Result(NamedTuple):
    two_masters: float
    no_master: float
    broken: int
    recovery: float | None


def connect(host: Host, target: tuple[str, int]) -> socket.socket:
    with inside(host.namespace):
        connection = socket.socket(socket.AF_INET, socket.SOCK_STREAM | socket.SOCK_NONBLOCK)
    connection.connect_ex(target)
    return connection


class Observer(threading.Thread):
    """Counts the masters, and uses the sessions."""

    def __init__(self, site: FaultSite) -> None:
        super().__init__(daemon=True)
        self._site, self._is_over = site, threading.Event()
        self.seconds = [0.0, 0.0, 0.0]
        """By the number of masters."""
        self.broken: set[socket.socket] = set()
        with inside(site.client.namespace):
            sessions = [socket.create_connection(site.target, 10) for _ in range(SESSIONS)]
        for session in sessions:
            session.sendall(REQUEST)
            session.setblocking(False)
        self._answered = dict.fromkeys(sessions, time.monotonic())
        self.start()

    def run(self) -> None:
        last = time.monotonic()
        while not self._is_over.wait(0.2):
            now = time.monotonic()
            self.seconds[len(self._site.owners())] += now - last
            last = now
            for session in self._answered.keys() - self.broken:
                if not self._works(session, now):
                    self.broken.add(session)

    def _works(self, session: socket.socket, now: float) -> bool:
        try:
            if not session.recv(4096):
                return False
            session.send(REQUEST)
        except BlockingIOError:
            return now - self._answered[session] < SILENCE_SECONDS
        except OSError:
            return False
        self._answered[session] = now
        return True

    def close(self) -> None:
        self._is_over.set()
        self.join()
        for session in self._answered:
            session.close()


@contextmanager
def crowd(site: FaultSite, director: str, target: tuple[str, int]) -> Iterator[None]:
    """A hundred new clients a second, from before the table is full until the end of the block."""
    clients: list[socket.socket] = []
    is_over = threading.Event()

    def arrive() -> None:
        waiting: list[tuple[float, socket.socket]] = []
        while not is_over.wait(0.1):
            now = time.monotonic()
            while waiting and now - waiting[0][0] > 0.8:
                client = waiting.pop(0)[1]
                if client.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, 1) != b"\1":
                    client.close()  # it gives up
            new = [connect(site.client, target) for _ in range(10)]
            clients.extend(new)
            waiting += [(now, client) for client in new]

    def is_full() -> bool:
        with inside(site.hosts[director].namespace):
            entries, limit = conntrack_size()
        return entries >= limit - 2

    thread = threading.Thread(target=arrive, daemon=True)
    thread.start()
    try:
        site.until(is_full, "the table is full", 60)
        yield
    finally:
        is_over.set()
        thread.join()
        for client in clients:
            with suppress(OSError):  # it has given up
                client.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, RESET_AT_CLOSE)
            client.close()


@contextmanager
def datagrams(host: Host, batch: int, target: Callable[[int], tuple[str, int]]) -> Iterator[None]:
    """Send ten batches a second. Each datagram needs a new entry, so the kernel looks for one to evict."""
    is_over, numbers = threading.Event(), count()
    with inside(host.namespace):
        sender = socket.socket(socket.AF_INET, socket.SOCK_DGRAM | socket.SOCK_NONBLOCK)

    def send() -> None:
        while not is_over.wait(0.1):
            for number in islice(numbers, batch):
                with suppress(OSError):
                    sender.sendto(b"", target(number))

    thread = threading.Thread(target=send, daemon=True)
    thread.start()
    try:
        yield
    finally:
        is_over.set()
        thread.join()
        sender.close()


@contextmanager
def other_connections(host: Host, total: int) -> Iterator[None]:
    """A guest has no memory for so many sockets."""
    first, server = IPv4Address("198.18.0.0"), IPv4Address("203.0.113.1").packed
    ways = (FourTuple((first + number).packed, server, 40_000, 443) for number in range(total))
    connections = [Connection(socket.IPPROTO_TCP, 0, 0, way, way.reverse(), TCP_ESTABLISHED, (0, 0), 0) for way in ways]
    with closing(Conntrack()) as table:
        with inside(host.namespace):
            assert not table.add(connections, 3600)
        yield
        table.remove(connections)


def exempt_others(site: FaultSite) -> None:
    """In a real network, the other machines have neighbor tables of their own."""
    networks = {
        "192.0.2.": [VIP, "192.0.2.1", "192.0.2.2", "192.0.2.9"],
        "10.71.12.": [GATEWAY, "10.71.12.11", "10.71.12.12", *SERVERS["NAT"]],
    }
    for host in set(site.net.hosts) - {site.hosts["d1"]}:
        for device in json.loads(host.run("ip", "-j", "-4", "address")):
            own = [address["local"] for address in device["addr_info"]]
            for prefix, addresses in networks.items():
                if own and own[0].startswith(prefix):
                    entry = f"neighbor replace {{}} dev {device['ifname']} extern_learn nud {{}}"
                    others = (entry.format(address, "none") for address in addresses)
                    host.run_ip(*others, entry.format("224.0.0.18 lladdr 01:00:5e:00:00:12", "noarp"))


def prepare(site: FaultSite) -> None:
    """Each director gets a stateful firewall."""
    for host in site.hosts.values():
        if isinstance(site.kind, Gateway):
            host.run("iptables-legacy", "-t", "nat", "-A", "POSTROUTING", "-o", "eth1", "-j", "MASQUERADE")
        else:
            track_connections(host)
        if site.kind.has_ipvs:
            host.set_sysctls("net.ipv4.vs.conntrack=1")
    if isinstance(site.kind, Gateway):
        site.client.run_ip(f"route add default via {VIP}")
        site.target = SERVERS["NAT"][0], 80


def forget_connections(host: Host) -> None:
    """The entries of one peak must not count for the next one."""
    with inside(host.namespace), closing(Netlink(NETLINK_NETFILTER)) as netlink:
        assert not netlink.transact([(FLUSH_CONNTRACK, 0, bytes(4))], "empty the conntrack table")


def time_to_recover(site: FaultSite) -> float | None:
    began = time.monotonic()
    while time.monotonic() - began < RECOVERY_SECONDS:
        if len(site.owners()) == 1 and site.answers():
            return time.monotonic() - began
        time.sleep(0.1)
    return None


def measure(site: FaultSite, peak: str) -> Result:
    for host in site.hosts.values():
        forget_connections(host)
    site.begin()
    if peak == "neighbors":
        exempt_others(site)
    with FullTables() as limits, closing(Observer(site)) as observer:
        limits.shrink_conntrack(LARGE if peak == "large" else SMALL)
        with ExitStack() as load:
            if peak == "neighbors":
                load.enter_context(FullTables()).fill_neighbors(4, site.hosts["d1"])
                load.enter_context(datagrams(site.hosts["d1"], 10, lambda number: (f"10.8.0.{128 + number % 120}", 9)))
            elif peak == "backup":
                with inside(site.hosts["d2"].namespace):
                    load.enter_context(socket.create_server(("", OTHER_PORT), backlog=4 * SMALL))
                load.enter_context(crowd(site, "d2", (site.address("d2"), OTHER_PORT)))
            else:
                if peak == "large":
                    load.enter_context(other_connections(site.hosts["d1"], LARGE - SMALL))
                load.enter_context(crowd(site, "d1", site.target))
                if peak == "large":  # each attempt evicts an entry only from eight buckets
                    load.enter_context(datagrams(site.client, 500, lambda number: (VIP, 1 + number % 65_535)))
            time.sleep(PEAK_SECONDS)
        recovery = time_to_recover(site)
    return Result(observer.seconds[2], observer.seconds[0], len(observer.broken), recovery)


def peaks_of(site: str) -> list[str]:
    return [peak for peak in PEAKS if peak != "large" or site == "service"]


def measure_site(site: str, peaks: list[str], results: Path) -> None:
    resource.setrlimit(resource.RLIMIT_NOFILE, (20_000, 20_000))
    ours = SITES[site]
    # keepalived cannot track a process in a network namespace.
    options = None if ours.options is None else f"{ours.options.removeprefix('--service nginx')} --password secret"
    for kind in (ours, replace(ours, options=options, program=KEEPALIVED)):
        with closing(FaultSite(kind)) as pair:
            prepare(pair)
            for peak in peaks:
                result = measure(pair, peak)
                print(site, peak, kind.program, result, file=sys.stderr, flush=True)
                (results / f"{site}.{peak}.{kind.program}").write_text(json.dumps(result))


def row(site: str, peak: str, results: Path) -> str:
    pair = [Result(*json.loads((results / f"{site}.{peak}.{name}").read_text())) for name in (OURS, KEEPALIVED)]
    cells = (
        " / ".join(f"over {RECOVERY_SECONDS}" if value is None else f"{round(value, 1):g}" for value in values)
        for values in zip(*pair, strict=True)
    )
    return f"| {PEAKS[peak]} | {SITES[site].title} | {' | '.join(cells)} |"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("sites", nargs="*", metavar="SITE", help=", ".join(SITES))
    parser.add_argument("--peak", choices=PEAKS, help="only this row of each site")
    parser.add_argument("--in-guest", type=Path, help=argparse.SUPPRESS)
    options = parser.parse_args()
    if unknown := set(options.sites) - SITES.keys():
        parser.error(f"unknown site: {unknown.pop()}")
    rows = {site: [p for p in peaks_of(site) if options.peak in (None, p)] for site in options.sites or SITES}
    if options.in_guest:
        measure_site(*rows.popitem(), options.in_guest)
        return
    if unpacked := os.environ.pop("PYVRRP_UNPACKED", None):  # only the installed kernel has iptables
        os.environ["PATH"] = os.environ["PATH"].replace(f"{unpacked}/usr/bin:", "")
    with tempfile.TemporaryDirectory(dir="/var/tmp") as directory:
        results = Path(directory)
        for site in rows:
            command = [sys.executable, "-m", __spec__.name, site, f"--in-guest={results}"]
            command += [f"--peak={options.peak}"] if options.peak else []
            subprocess.run([*guest_command(results, fast=site != "gateway"), *command], check=True)
        print("| full table | site | two masters | no master | broken sessions | recovery |\n|---|---|---|---|---|---|")
        print(*(row(site, peak, results) for peak in PEAKS for site in rows if peak in rows[site]), sep="\n")


if __name__ == "__main__":
    main()
