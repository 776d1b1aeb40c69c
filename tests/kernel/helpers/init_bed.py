"""The network of `traffic_bed` with web servers that can fail, and the files that `pyvrrp init` writes for it."""

from __future__ import annotations

import contextlib
import re
import socket

from tests.kernel.helpers.traffic_bed import CLIENT, NAMES, PORT, VIP, Answers, TrafficBed, private
from tests.topology.helpers.daemons import BIN
from tests.topology.helpers.net import Host

GATEWAY = "10.71.12.1"


class WebServers(Answers):
    """They also answer HTTP health checks, with the status in `statuses`."""

    def __init__(self) -> None:
        self.statuses = dict.fromkeys(NAMES, 200)
        super().__init__()

    def _reply(self, connection: socket.socket, name: str) -> None:
        with contextlib.suppress(OSError):
            if connection.recv(4, socket.MSG_PEEK) == b"GET ":
                connection.recv(4096)
                connection.sendall(f"HTTP/1.0 {self.statuses[name]} Status\r\nContent-Length: 0\r\n\r\n".encode())
                connection.shutdown(socket.SHUT_WR)
                return
        super()._reply(connection, name)

    def stop(self, name: str) -> None:
        """Close the listener and all connections of a server, as the end of its process does."""
        self.die(name, "inet")
        with self._lock:
            for key in list(self._selector.get_map().values()):
                if key.data[1] == name:
                    self._selector.unregister(key.fileobj)
                    key.fileobj.close()


class InitBed(TrafficBed):
    answers: WebServers
    web_servers = WebServers

    def start_web_servers(self) -> None:
        self.answers.close()
        self.answers = self.web_servers()
        for host in self.servers.values():
            self.answers.serve(host, "inet")

    def init(self, servers: tuple[str, ...] = NAMES) -> None:
        """Start the web servers, and run `pyvrrp init` for a NAT pool. Sets `files` and the advised `sysctls`."""
        self.start_web_servers()
        for host in self.servers.values():
            host.run_ip(f"route replace {CLIENT}/32 via {GATEWAY}")
        paths = {name: self.directory / f"init-{name}.conf" for name in self.directors}
        options = ["--interface", "eth0", "--vip", f"{VIP}/24", "--gateway", f"{GATEWAY}/24"]
        options += [f"--server={private(name)}:{PORT}" for name in servers]
        steps = self.directors["d1"].run(str(BIN / "pyvrrp"), "init", *map(str, paths.values()), *options)
        self.sysctls = re.findall(r"sysctl -w (net\.ipv4\.vs\.\S+)", steps)
        self.files = {name: path.read_text() for name, path in paths.items()}

    def cut_off(self, host: Host) -> None:
        """Disconnect a machine from the network of the servers. Its link stays up."""
        self.net.switch.run_ip(f"link set {self.net.port(host, 'eth1')} nomaster")

    def read_ipvs(self, file: str, director: str = "d1") -> str:
        return self.directors[director].read_net(file)

    def in_use(self, director: str = "d1") -> set[str]:
        """Return the servers to which IPVS gives new connections."""
        found = re.findall(r"-> (\w{8}):\w+ +\w+ +[1-9]", self.read_ipvs("ip_vs", director))
        return {name for name in NAMES if socket.inet_aton(private(name)).hex().upper() in found}
