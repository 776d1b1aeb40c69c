"""Fills the conntrack table and the neighbor tables. All namespaces share their limits, so this needs a guest."""

from __future__ import annotations

import socket
from contextlib import ExitStack, suppress
from pathlib import Path

from pyvrrp.kernel.netfilter.tables import read_neighbors
from tests.topology.helpers.net import Host, inside

LIMIT = 64


def track_connections(host: Host) -> None:
    """Turn conntrack on. The newer guest kernel has rules only for bridges, which have the same effect."""
    host.run("nft", "table bridge peak { chain c { type filter hook input priority 0; ct state new accept; }; }")


class FullTables(ExitStack):
    """Leaving it gives the tables room again."""

    def set_limit(self, name: str, value: int) -> None:
        assert "User Mode Linux" in Path("/proc/cpuinfo").read_text(), "this would harm the machine of the tests"
        path = Path("/proc/sys", *name.split("."))
        self.callback(path.write_text, path.read_text())
        path.write_text(str(value))

    def shrink_conntrack(self, limit: int) -> None:
        """As on a real machine, the table has one bucket for each entry. So the kernel finds entries to evict.

        It has at least 512 buckets.
        """
        for name in ("buckets", "max"):
            self.set_limit(f"net.netfilter.nf_conntrack_{name}", limit)

    def fill_conntrack(self, *hosts: Host) -> None:
        """Open connections fill the tables of these hosts in one moment. Each other packet needs a new entry."""
        for host in hosts:
            host.set_sysctls("net.netfilter.nf_conntrack_generic_timeout=0")
            with inside(host.namespace):
                server = self.enter_context(socket.create_server(("127.0.0.1", 0), backlog=4 * LIMIT))
                for _ in range(2 * LIMIT):
                    self.enter_context(socket.create_connection(server.getsockname()))
        self.set_limit("net.netfilter.nf_conntrack_max", LIMIT)

    def fill_neighbors(self, version: int, host: Host) -> None:
        """Active neighbors of this host fill the table. The kernel evicts the entries that are not in use."""
        network = "10.8.0.{}" if version == 4 else "fd08::{}"
        host.run_ip(
            "link add crowd type dummy",
            "link set crowd arp on up",
            f"route add {network.format(0)}/{120 if version == 6 else 24} dev crowd",
        )
        self.callback(host.run_ip, "link del crowd")
        host.set_sysctls(f"net.ipv{version}.neigh.crowd.base_reachable_time_ms=1000000")
        entry = "neighbor add {} lladdr 02:00:00:00:00:99 dev crowd nud reachable"
        host.run_ip(*(entry.format(network.format(number)) for number in range(1, 2 * LIMIT)))
        for name in ("gc_thresh2", "gc_thresh3"):
            self.set_limit(f"net.ipv{version}.neigh.default.{name}", LIMIT)
        family = socket.AF_INET if version == 4 else socket.AF_INET6
        with inside(host.namespace), socket.socket(family, socket.SOCK_DGRAM) as one_more, suppress(OSError):
            one_more.sendto(b"", (network.format(2 * LIMIT), 9))

    def crowd_neighbors(self, host: Host) -> None:
        """The IPv4 neighbor table is nearly full, and has room for new entries."""
        self.fill_neighbors(4, host)
        neighbors = read_neighbors(4)
        assert neighbors is not None
        self.set_limit("net.ipv4.neigh.default.gc_thresh3", neighbors.entries * 8 // 7)
