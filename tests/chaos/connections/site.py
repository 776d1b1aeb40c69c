"""The machines of a history, and what their kernels show. It shares no reader with the daemon."""

from __future__ import annotations

import os
import re
import sys
from collections import Counter
from contextlib import closing
from ipaddress import ip_address
from pathlib import Path
from typing import NamedTuple
from unittest.mock import patch

from tests.bench.clients import Clients
from tests.chaos.connections.settings import FLOOD_VIP, GATEWAYS, Settings, vips
from tests.kernel.helpers.traffic_bed import FAMILIES, NAMES, PORT, TrafficBed, private, public
from tests.topology.helpers.daemons import OURS, Daemon
from tests.topology.helpers.net import inside

SOURCES = {"inet": [f"10.77.0.{129 + n}" for n in range(5)], "inet6": [f"fd77::1:{1 + n}" for n in range(5)]}
"""With five clients, round robin gives each another server in the next round."""
_NETWORKS = {"inet": "10.77.0.128/25", "inet6": "fd77::1:0/112"}
_SERVERS = {address(name, family): name for name in NAMES for family in FAMILIES for address in (private, public)}
_FLOOD_HEX = ip_address(FLOOD_VIP).packed.hex().upper()


class Flow(NamedTuple):
    client: str
    port: int
    """A persistence template has the port 0."""
    vip: str


class Row(NamedTuple):
    flow: Flow
    server: str
    state: str
    expires: int


def _address(text: str) -> str:
    return str(ip_address(bytes.fromhex(text.strip("[]").replace(":", ""))))


class ConnectionsBed(TrafficBed):
    def __init__(self, directory: Path, settings: Settings) -> None:
        super().__init__(directory, directors=2)
        self.settings = settings
        self.weights = dict.fromkeys(self.directors, 1)
        self.client.add_address("eth0", *SOURCES["inet"], *(f"{source} nodad" for source in SOURCES["inet6"]))
        commands = []
        for family in FAMILIES:
            if settings.method(family) == "NAT":
                commands.append(f"route add {_NETWORKS[family]} via {GATEWAYS[family]}")
            else:
                commands += (f"address add {address} dev lo" for address in vips(family))
        for host in self.servers.values():
            host.run_ip(*commands)
        for director in self.directors:
            (directory / director).mkdir()
            self.set_failed(director, *NAMES, "fault", is_failed=False)

    def set_failed(self, director: str, *files: str, is_failed: bool) -> None:
        for name in files:
            (new := self.directory / "new").write_text(f"{is_failed:d}\n")
            new.rename(self.directory / director / name)

    def configuration(self, director: str) -> str:
        return self.settings.configuration(self.directory / director, self.weights[director])

    def boot(self, director: str) -> None:
        host = self.directors[director]
        host.set_sysctls(*self.settings.sysctls)
        with patch.dict(os.environ, STATE_DIRECTORY=str(self.directory / f"{director}-state")):
            self.daemons[director] = Daemon(OURS, host, self.directory, self.configuration(director))

    def lose_power(self, director: str) -> None:
        """The director sends nothing more, and gets a new namespace with empty tables."""
        host = self.directors[director]
        ports = [self.net.port(host, device) for device in ("eth0", "eth1")]
        self.net.switch.run_ip(*(f"link set {port} nomaster" for port in ports))
        self.daemons.pop(director).kill()
        self.net.switch.run_ip(*(f"link delete {port}" for port in ports))
        self.net.hosts.remove(host)
        host.close()
        self.directors[director] = self._director(director)
        for other in self.directors.values():  # the MAC addresses are new too
            other.run_ip("neighbour flush all")

    def flood(self, director: str, count: int, seconds: int) -> None:
        """Add ended connections that stay for this time. Each call uses the same ports, so it can shorten the time."""
        host = self.directors[director]
        host.run("ipvsadm", "--set", "0", str(seconds), "0")
        with closing(Clients(self.client, FLOOD_VIP, PORT)) as clients:
            clients.send_to(host)
            clients.connect(count)
        host.run("ipvsadm", "--set", "0", "120", "0")

    def _read(self, director: str, file: str) -> str:
        with inside(self.directors[director].namespace):
            return Path("/proc/thread-self/net", file).read_text()

    def rows(self, director: str) -> list[Row]:
        """Return the connections and the valid templates, without those of a flood."""
        lines = (line.split() for line in self._read(director, "ip_vs_conn").splitlines()[1:] if _FLOOD_HEX not in line)
        return [
            Row(Flow(_address(client), int(port, 16), _address(vip)), _SERVERS[_address(real)], state, int(expires))
            for _, client, port, vip, _, real, real_port, state, expires in lines
            if real_port != "FFFF"
        ]

    def _destinations(self, director: str) -> list[tuple[str, str, str]]:
        pools = (text for text in re.split(r"\n(?=\w)", self._read(director, "ip_vs")) if _FLOOD_HEX not in text)
        return re.findall(r"-> (\S+):\d+ +\w+ +(\d+) +(\d+)", "\n".join(pools))

    def pools_of_servers(self, director: str) -> Counter[str]:
        """Count the pools in which each server has its configured weight."""
        wanted = str(self.weights[director])
        return Counter(_SERVERS[_address(real)] for real, weight, _ in self._destinations(director) if weight == wanted)

    def count_active(self, director: str) -> int:
        return sum(int(active) for *_, active in self._destinations(director))

    def has_stream(self, director: str) -> bool:
        """Whether a socket sends to the group of the master's sync daemon."""
        group = f"{int.from_bytes(ip_address('224.0.0.82').packed, sys.byteorder):08X}"
        return any(line.split()[2].startswith(group) for line in self._read(director, "udp").splitlines())

    def is_following(self, director: str) -> bool:
        """Whether it is a backup, and connected to port 3780 of the master."""
        is_backup = self.daemons[director].states() == {"VI": "BACKUP"}
        return is_backup and f":{3780:04X} 01 " in self._read(director, "tcp")

    def log(self, director: str) -> str:
        path = self.directory / f"{director}.log"
        return path.read_text(errors="replace") if path.exists() else ""
