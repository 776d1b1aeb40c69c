"""Pools with `reset_broken_connections` in a `TrafficBed`, and clients whose connections stay open."""

from __future__ import annotations

import contextlib
import socket
import struct
from pathlib import Path

from tests.kernel.helpers.copying_pair import INSIDE
from tests.kernel.helpers.traffic_bed import CLIENT, CLIENT6, FAMILIES, PORT, VIP, VIP6, TrafficBed, private, public
from tests.topology.helpers.daemons import pyvrrp
from tests.topology.helpers.net import inside
from tests.topology.helpers.waiting_clients import KEYWORD, LINK, is_established

INSIDE6 = "fd71::1"
MARK = 7
ADVERT_SECONDS = 2
_CHECK = "TCP_CHECK {\n connect_timeout 2\n retry 1\n delay_before_retry 1\n}"
"""As in the files of `pyvrrp init`."""
_TCP_REPAIR = 19


class LastingBed(TrafficBed):
    def __init__(self, directory: Path, method: str = "NAT", directors: int = 1) -> None:
        super().__init__(directory, directors)
        self.method = method
        self._clients = contextlib.ExitStack()
        if method == "NAT":
            for host in self.servers.values():
                host.run_ip(f"route add {CLIENT}/32 via {INSIDE}", f"route add {CLIENT6}/128 via {INSIDE6}")
        else:
            self.answer_through(method)

    def close(self) -> None:
        self._clients.close()
        super().close()

    def address(self, name: str, family: str = "inet") -> str:
        return (private if self.method == "NAT" else public)(name, family)

    def pool(self, family: str = "inet", *, more: str = "inhibit_on_failure", has_mark: bool = False) -> str:
        service = f"fwmark {MARK}" if has_mark else f"{FAMILIES[family]} {PORT}"
        servers = "".join(
            f"real_server {self.address(name, family)} {PORT} {{\n{_CHECK}\n}}\n" for name in self.servers
        )
        return (
            f"virtual_server {service} {{\n delay_loop 2\n lvs_sched rr\n lvs_method {self.method}\n protocol TCP\n"
            f" ip_family {family}\n {more}\n{servers}}}\n"
        )

    def mark_packets_to_vips(self) -> None:
        for host in self.directors.values():
            host.run(*["tc", "qdisc", "add", "dev", "eth0", "ingress"])
            for match in (f"protocol ip u32 match ip dst {VIP}/32", f"protocol ipv6 u32 match ip6 dst {VIP6}/128"):
                host.run(*f"tc filter add dev eth0 ingress {match} action skbedit mark {MARK}".split())

    def start_pools(self, pools: str, lines: str = f"{LINK}{KEYWORD}") -> None:
        """d1 becomes master."""
        vips = f"virtual_ipaddress {{\n {VIP}/24\n {INSIDE}/24 dev eth1\n}}\n"
        # With /64, the checks would come from the VIP, which the servers of direct routing have too.
        vips += f"virtual_ipaddress_excluded {{\n {VIP6}/128\n {INSIDE6}/64 dev eth1\n}}\n"
        for name, priority in zip(self.directors, (150, 100), strict=False):
            self.directors[name].set_sysctls("net.ipv4.vs.expire_nodest_conn=1")
            head = f"version 3\n interface eth0\n virtual_router_id 5\n advert_int {ADVERT_SECONDS}\n nopreempt"
            self.start(f"vrrp_instance VI {{\n {head}\n priority {priority}\n{lines}\n{vips}}}\n{pools}", name)
            self.until(lambda: self.directors["d1"].holds(VIP) and self.directors["d1"].holds(INSIDE6), what="a master")
            count = pools.count("real_server")
            self.until(lambda name=name, count=count: sum(self.weights(name)) == count, what=f"{name} has the pools")

    def weights(self, director: str = "d1") -> list[int]:
        return [int(line.split("-w ")[1].split()[0]) for line in self.table(director) if "-w " in line]

    def open(self, family: str = "inet") -> dict[str, socket.socket]:
        """Return a connection to each real server."""
        clients: dict[str, socket.socket] = {}
        for _ in self.servers:
            with inside(self.client.namespace):
                client = self._clients.enter_context(socket.create_connection((FAMILIES[family], PORT), timeout=30))
            clients[ask(client)] = client
        assert clients.keys() == self.servers.keys()
        return clients

    def until_tracked(self, count: int, director: str = "d1", *, within: float = 60) -> None:
        def is_tracked() -> bool:
            return (self.daemons[director].show()["connections"] or {}).get("copied", 0) >= count

        self.until(is_tracked, within=within, what=f"{director} knows {count} connections")

    def set_cable(self, name: str, *, up: bool) -> None:
        """The links of all machines stay up."""
        host = self.servers.get(name) or self.directors[name]
        device, bridge = ("eth1", "private") if self.method == "NAT" else ("eth0", "public")
        self.net.switch.run_ip(f"link set {self.net.port(host, device)} {f'master {bridge}' if up else 'nomaster'}")

    def forget_connections(self, name: str) -> None:
        """As after a reboot: the server sends no packet about that."""
        with self.answers._lock:
            for key in list(self.answers._selector.get_map().values()):
                if key.data == (self.answers._reply, name):
                    self.answers._selector.unregister(key.fileobj)
                    key.fileobj.setsockopt(socket.IPPROTO_TCP, _TCP_REPAIR, struct.pack("i", 1))
                    key.fileobj.close()

    def sessions(self, name: str) -> set[int]:
        """Return the clients' ports of the connections that this server has."""
        lines = self.servers[name].run("ss", "-Htn", "state", "established").splitlines()
        peers = (line.split()[-1].rpartition(":") for line in lines)
        return {int(port) for host, _, port in peers if host.strip("[]") in (CLIENT, CLIENT6)}

    def command(self, director: str, *words: str) -> tuple[int, str]:
        done = pyvrrp(*words, "--socket", self.daemons[director].socket)
        return done.returncode, " ".join((done.stdout + done.stderr).split())

    def until_reset(self, *clients: socket.socket) -> None:
        self.until(lambda: not any(map(is_established, clients)), what="the clients are reset")


def ask(client: socket.socket) -> str:
    """Return the name of the server that answers."""
    client.sendall(b"who\n")
    return client.recv(100).decode().strip()
