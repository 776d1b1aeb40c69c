"""The network of the scenario: two directors between a client and a server. It uses the standard library only.

Each program that starts costs much time in an emulator. So this process enters the namespaces itself, to look at
addresses and to be client and server.
"""

from __future__ import annotations

import ctypes
import os
import socket
import subprocess
import threading
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

PLUGS = {
    "d1": {"front": ["192.0.2.1/24"], "back": ["198.51.100.1/24"]},
    "d2": {"front": ["192.0.2.2/24"], "back": ["198.51.100.2/24"]},
    "client": {"front": ["192.0.2.50/24", "2001:db8::50/64 nodad"]},
    "server": {"back": ["198.51.100.11/24", "198.51.100.12/24", "198.51.100.13/24"]},
}
"""The devices of each host, which have the names of their bridges, and their addresses."""
GATEWAYS = {"client": "192.0.2.100", "server": "198.51.100.100"}
CLONE_NEWNET = 0x40000000
LIBC = ctypes.CDLL(None)


@contextmanager
def inside(host: str) -> Iterator[None]:
    """Sockets and programs of the body belong to the host."""
    with open("/proc/thread-self/ns/net") as home, open(f"/run/netns/{host}") as there:
        assert LIBC.setns(there.fileno(), CLONE_NEWNET) == 0
        try:
            yield
        finally:
            LIBC.setns(home.fileno(), CLONE_NEWNET)


def ip(*commands: str) -> str:
    text = "".join(f"{command}\n" for command in commands)
    return subprocess.run(["ip", "-batch", "-"], input=text, stdout=subprocess.PIPE, text=True, check=True).stdout


def build() -> None:
    ip(
        *(f"link add {bridge} up type bridge mcast_snooping 0" for bridge in ("front", "back")),
        *(f"netns add {host}" for host in PLUGS),
        *(
            f"link add {host}-{bridge} up master {bridge} type veth peer name {bridge} netns {host}"
            for host, plugs in PLUGS.items()
            for bridge in plugs
        ),
    )
    for host, plugs in PLUGS.items():
        with inside(host):
            ip(
                *(f"link set {device} up" for device in ("lo", *plugs)),
                *(f"address add {address} dev {device}" for device in plugs for address in plugs[device]),
                *([f"route add default via {GATEWAYS[host]}"] if host in GATEWAYS else []),
            )


def set_cables(host: str, *, connected: bool) -> None:
    """The links stay up, so the host does not notice."""
    ip(*(f"link set {host}-{bridge} {f'master {bridge}' if connected else 'nomaster'}" for bridge in PLUGS[host]))


def new_socket(host: str, address: str) -> socket.socket:
    with inside(host):
        return socket.socket(socket.AF_INET6 if ":" in address else socket.AF_INET)


def holders(address: str) -> list[str]:
    """The directors that have the address."""
    found = []
    for host in ("d1", "d2"):
        with new_socket(host, address) as probe, suppress(OSError):
            probe.bind((address, 0))
            found.append(host)
    return found


def table(host: str, name: str) -> str:
    """A file of /proc/net."""
    with inside(host):
        return Path("/proc/thread-self/net", name).read_text()


def has_table(name: str) -> bool:
    return os.path.exists(f"/proc/net/{name}")


def is_answered(address: str) -> bool:
    """Whether the client gets a refusal from a closed port. False if its packets are dropped."""
    with new_socket("client", address) as client:
        client.settimeout(1.5)
        try:
            client.connect((address, 9))
        except OSError as error:
            return isinstance(error, ConnectionRefusedError)
    return True


class Server:
    """Answers HTTP requests on port 80, and echoes everything else."""

    def __init__(self) -> None:
        self.page = b"all is well"
        with inside("server"):
            self._listener = socket.create_server(("", 80))
        threading.Thread(target=self._accept, daemon=True).start()

    def _accept(self) -> None:
        while True:
            threading.Thread(target=self._serve, args=(self._listener.accept()[0],), daemon=True).start()

    def _serve(self, connection: socket.socket) -> None:
        with connection, suppress(OSError):
            while (request := connection.recv(4096)) and not request.startswith(b"GET "):
                connection.sendall(request)
            connection.sendall(b"HTTP/1.0 200 OK\r\n\r\n" + self.page)
