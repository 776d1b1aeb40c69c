"""How long `pyvrrp failover --drain` needs until the VIP of a busy master has moved, beside the last release.

keepalived has no drains, so the first figure of each row is that of the last release. The master has a stateful
firewall. Each client has its own address, and conntrack has four ended connections for each open one.
The CPU time and the peak memory are those of all processes of the master's daemon.
In the rows `drain-nat`, the firewall redirects the port.
"""

from __future__ import annotations

import multiprocessing
import resource
import signal
import socket
import tempfile
import time
from collections.abc import Collection, Mapping
from contextlib import ExitStack, closing
from ipaddress import IPv4Address
from pathlib import Path

from tests.bench.results import Row, main
from tests.bench.usage import processor_time, resident
from tests.releases import LAST_VERSION
from tests.topology.helpers.daemons import OURS
from tests.topology.helpers.drains import Pair
from tests.topology.helpers.lab import VIP, Lab, instance
from tests.topology.helpers.net import Host, inside

PORT, REDIRECTED_PORT = 80, 81
CASES = {
    "drain-5000": (5000, PORT),
    "drain": (20_000, PORT),
    "drain-50000": (50_000, PORT),
    "drain-nat": (20_000, REDIRECTED_PORT),
}
"""The number of open connections, and the port to which clients connect."""
IN_A_PROCESS = 1000
FIREWALL = f"""table ip firewall {{
    chain in {{ type filter hook input priority 0; ct state established accept; }}
    chain first {{ type nat hook prerouting priority -100; tcp dport {REDIRECTED_PORT} redirect to {PORT}; }}
}}"""
ROWS = tuple(
    Row(name=name + suffix, what=f"drain of {number:,} connections, beside {LAST_VERSION}: {what}", unit=unit, ratio=1)
    for name, (number, _) in CASES.items()
    for suffix, what, unit in (("", "handover", "s"), ("-cpu", "CPU time", "s"), ("-memory", "memory", "MiB"))
)


def connect_clients(stack: ExitStack, client: Host, server: socket.socket, number: int, port: int) -> None:
    """Open this many connections, and four times as many that end. Other processes hold the open ones."""
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    for first in range(0, 5 * number, IN_A_PROCESS):
        with ExitStack() as sockets:
            with inside(client.namespace):
                clients = [socket.socket() for _ in range(IN_A_PROCESS)]
            for index, sock in enumerate(clients, first):
                sock.bind((str(IPv4Address("10.0.0.1") + index), 20_000 + index % 30_000))
                sock.connect((VIP, port))
                sockets.enter_context(server.accept()[0])
                sockets.enter_context(sock)
            if first < number:
                holder = multiprocessing.get_context("fork").Process(target=signal.pause)
                holder.start()
                stack.callback(holder.join)
                stack.callback(holder.kill)


def measure_case(program: str, number: int, port: int) -> dict[str, float]:
    with tempfile.TemporaryDirectory() as directory, closing(Lab(Path(directory))) as lab, ExitStack() as stack:
        client, pair, servers = lab.net.add_host("client"), Pair(lab, stack), {}
        lab.net.plug(client, "eth0", "br0")
        client.run_ip("link set eth0 up", "address add 192.0.2.50/24 dev eth0", "route add local 10.0.0.0/8 dev lo")
        for name, priority in (("d1", 150), ("d2", 100)):
            host = lab.hosts[name]
            host.run_ip("route add default via 192.0.2.50")
            host.run("nft", FIREWALL)
            host.set_sysctls("net.netfilter.nf_conntrack_tcp_timeout_time_wait=600")
            with inside(host.namespace):
                servers[name] = stack.enter_context(socket.create_server(("", PORT)))
            lab.start(name, program, instance("web", priority=priority, interval=1, more="keep_connections"))
            lab.until_master("d1")
        pair.until_connected("d1", "d2")
        lab.tap.close()  # it would keep the packets of all clients
        connect_clients(stack, client, servers["d1"], number, port)

        master, memory = lab.hosts["d1"], 0.0
        cpu_before, began = processor_time(master, ended=True), time.monotonic()
        command = pair.command("failover", "web", "--drain", "5m")
        while "Entering MASTER STATE" not in lab.daemons["d2"].log():
            assert command.poll() is None, command.communicate()[0]
            memory = max(memory, resident(master))
            time.sleep(0.05)
        return {
            "": time.monotonic() - began,
            "-cpu": processor_time(master, ended=True) - cpu_before,
            "-memory": memory,
        }


def measure(program: str, names: Collection[str]) -> Mapping[str, float]:
    cases = dict.fromkeys(name.removesuffix("-cpu").removesuffix("-memory") for name in names)
    return {case + suffix: value for case in cases for suffix, value in measure_case(program, *CASES[case]).items()}


if __name__ == "__main__":
    main(__doc__, ROWS, measure, programs=(LAST_VERSION, OURS))
