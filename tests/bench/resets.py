"""What `reset_broken_connections` gains and costs: .venv/bin/python -m tests.bench.resets clients|many [options]

`clients` prints how long real clients need to notice a failover, beside keepalived. `many` opens many connections,
prints the CPU time of the master with and without the keyword, how long the resets take after a power loss, and
whether they delay an advertisement.
"""

from __future__ import annotations

import argparse
import multiprocessing
import os
import resource
import socket
import struct
import tempfile
import time
from collections import deque
from contextlib import ExitStack, closing, suppress
from itertools import count, pairwise
from multiprocessing.synchronize import Semaphore
from pathlib import Path

from tests.bench.usage import running
from tests.topology.helpers.commands import until_reloaded
from tests.topology.helpers.lab import CALM, VIP, Lab
from tests.topology.helpers.net import Host, inside
from tests.topology.helpers.real_waiters import CLIENTS, EVENTS, RealWaiters
from tests.topology.helpers.routed_network import VIP_6
from tests.topology.helpers.tap import SO_TIMESTAMPNS, VRRP_PROTOCOL, receive_with_time
from tests.topology.helpers.waiting_clients import KEYWORD, WaitingSite
from tests.waiting import until

_PER_PROCESS = 5000
"""Connections. A process has both ends, and a limit for its open files."""
_FIRST_PORT = 8000


def measure_clients(seconds: float) -> None:
    os.environ.pop("STATE_DIRECTORY", None)
    for program in ("keepalived", "pyvrrp"):
        for event in EVENTS:
            with tempfile.TemporaryDirectory() as directory, ExitStack() as stack:
                noticed = RealWaiters(Path(directory), stack, with_keepalived=program == "keepalived").play(
                    event, seconds
                )
            for name, _ in CLIENTS.values():
                result = f"{noticed[name]:.1f} s" if name in noticed else f"over {seconds:.0f} s"
                print(f"{program}, {event}, {name}: {result}", flush=True)


def hold_connections(site: WaitingSite, vip: str, port: int, number: int, per_second: float, ready: Semaphore) -> None:
    """Open the connections. Then replace the oldest one at this rate, until the master fails."""
    resource.setrlimit(resource.RLIMIT_NOFILE, (2 * _PER_PROCESS + 1000,) * 2)
    family = socket.AF_INET6 if ":" in vip else socket.AF_INET
    with inside(site.lab.hosts["d1"].namespace):
        listener = socket.create_server(("", port), family=family)
    ends: deque[socket.socket] = deque()
    with inside(site.network.client.namespace):
        for opened in count(1):
            try:
                ends += socket.create_connection((vip, port), timeout=2), listener.accept()[0]
            except OSError:
                break
            if opened == number:
                ready.release()
            if opened > number:
                ends.popleft().close()
                ends.popleft().close()
            if opened >= number:
                time.sleep(1 / per_second if per_second else 9999)
        time.sleep(9999)


def count_established(host: Host) -> int:
    names, values = (line.split() for line in host.read_net("snmp").splitlines() if line.startswith("Tcp:"))
    return int(values[names.index("CurrEstab")])


def cpu_share(host: Host, seconds: float) -> float:
    before = running(host)
    time.sleep(seconds)
    return (running(host) - before) / seconds


def listen_for_advertisements(host: Host) -> socket.socket:
    """The tap of the lab would overflow, because it also gets the packets of the connections."""
    with inside(host.namespace):
        sock = socket.socket(socket.AF_INET, socket.SOCK_RAW | socket.SOCK_NONBLOCK, VRRP_PROTOCOL)
    sock.setsockopt(socket.SOL_SOCKET, SO_TIMESTAMPNS, 1)
    membership = struct.pack("=4s4xi", socket.inet_aton("224.0.0.18"), host.index("eth0"))
    sock.setsockopt(socket.IPPROTO_IP, socket.IP_ADD_MEMBERSHIP, membership)
    return sock


def read_arrival_times(sock: socket.socket) -> list[float]:
    times = []
    with suppress(BlockingIOError):
        while True:
            times.append(receive_with_time(sock, 2048)[1])
    return times


def measure_many(number: int, per_second: float, seconds: float, vip: str) -> None:
    with tempfile.TemporaryDirectory() as directory, closing(Lab(Path(directory))) as lab, ExitStack() as stack:
        site = WaitingSite(lab, stack)
        site.start_files(*(site.conf(name).replace(KEYWORD, "") for name in lab.hosts))
        context = multiprocessing.get_context("fork")
        ready = context.Semaphore(0)
        for port, start in enumerate(range(0, number, _PER_PROCESS), _FIRST_PORT):
            share = min(_PER_PROCESS, number - start)
            arguments = site, vip, port, share, per_second * share / number, ready
            process = context.Process(target=hold_connections, args=arguments)
            process.start()
            stack.callback(process.kill)
            ready.acquire()
        without = {name: cpu_share(host, seconds) for name, host in lab.hosts.items()}
        for name in lab.hosts:
            lab.reload(name, site.conf(name))
            until_reloaded(lab, name)
        until(
            lambda: site.resets("d1").listed and site.resets("d2").has_partner,
            "the list is sent",
            lasting=10,
            within=90,
        )
        for name, role in (("d1", "master"), ("d2", "backup")):
            share = cpu_share(lab.hosts[name], seconds)
            print(f"{role}: {without[name]:.1%} of a CPU without the keyword, {share:.1%} with it", flush=True)
        print(site.resets("d1").view.text)
        site.network.power_off("d1")
        advertisements = stack.enter_context(listen_for_advertisements(site.network.router))
        until(lambda: lab.hosts["d2"].holds(vip), "d2 takes over")
        began = last_reset = time.monotonic()
        left, before = count_established(site.network.client), running(lab.hosts["d2"])
        while left and time.monotonic() < last_reset + 5:
            time.sleep(0.05)
            if (now := count_established(site.network.client)) < left:
                left, last_reset = now, time.monotonic()
        cpu = running(lab.hosts["d2"]) - before
        print(f"the last reset came {last_reset - began:.1f} s after the takeover; {left:,} of {number:,} still wait")
        print(f"the new master needed {cpu:.1f} s of CPU time")
        delays = [later - earlier - CALM for earlier, later in pairwise(read_arrival_times(advertisements))]
        print(f"its next {len(delays)} advertisements were at most {max(delays, default=0) * 1000:.1f} ms late")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("what", choices=("clients", "many"))
    parser.add_argument("--seconds", type=float, help="the wait for a client (120), or the length of a CPU sample (30)")
    parser.add_argument("--connections", type=int, default=20_000)
    parser.add_argument("--per-second", type=float, default=0, help="how many connections are replaced each second")
    parser.add_argument("--ipv6", action="store_true")
    options = parser.parse_args()
    if options.what == "clients":
        measure_clients(options.seconds or 120)
    else:
        measure_many(options.connections, options.per_second, options.seconds or 30, VIP_6 if options.ipv6 else VIP)


if __name__ == "__main__":
    main()
