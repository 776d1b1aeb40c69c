"""Real clients. They remember the server that each connection and each persistent client must keep."""

from __future__ import annotations

import itertools
import select
import socket
import struct
import time
from collections.abc import Iterable
from contextlib import ExitStack
from dataclasses import dataclass

from pyvrrp.kernel.sockets import bpf
from tests.chaos.connections.settings import vip
from tests.chaos.connections.site import SOURCES, Flow
from tests.kernel.helpers.traffic_bed import PORT
from tests.topology.helpers.net import Host, inside
from tests.waiting import stretched

_TIMEOUT_SECONDS = 10


@dataclass(eq=False)
class Connection:
    kind: str
    flow: Flow
    sock: socket.socket
    server: str = ""

    def ask(self) -> str:
        """Return the name of the server that answers, or the error. A datagram is repeated, as TCP would do."""
        deadline = time.monotonic() + stretched(_TIMEOUT_SECONDS)
        try:
            while self.kind == "udp" and select.select([self.sock], [], [], 0)[0]:
                self.sock.recv(100)  # the answer to an earlier repetition
            self.sock.send(b"who\n")
            while not select.select([self.sock], [], [], 1)[0]:
                if time.monotonic() > deadline:
                    return "no answer"
                if self.kind == "udp":
                    self.sock.send(b"who\n")
            return self.sock.recv(100).decode().strip()
        except OSError as error:
            return str(error)


class Clients:
    def __init__(self, host: Host) -> None:
        self._host = host
        self._ports = itertools.count(10_000)
        self._sockets = ExitStack()
        self.open: list[Connection] = []
        self.ended: set[Flow] = set()
        self.templates: dict[Flow, Connection] = {}
        """The last connection of each persistent client."""

    def _bind(self, kind: str, source: str, target: str) -> Connection:
        family = socket.AF_INET6 if ":" in source else socket.AF_INET
        with inside(self._host.namespace):
            sock = socket.socket(family, socket.SOCK_DGRAM if kind == "udp" else socket.SOCK_STREAM)
        self._sockets.enter_context(sock).bind((source, port := next(self._ports)))
        return Connection(kind, Flow(source, port, target), sock)

    def connect(self, kind: str, source: str, target: str) -> Connection:
        made = self._bind(kind, source, target)
        made.sock.settimeout(stretched(_TIMEOUT_SECONDS))
        made.sock.connect((target, PORT))
        made.server = made.ask()
        assert made.server.startswith("rs"), f"the new {kind} connection {made.flow} fails: {made.server}"
        self.open.append(made)
        if kind in ("sticky", "brief"):
            self.templates[made.flow._replace(port=0)] = made
        return made

    def connect_all(self, kind: str, family: str) -> list[Connection]:
        return [self.connect(kind, source, vip(kind, family)) for source in SOURCES[family]]

    def half_open(self, family: str) -> None:
        """The client sends a SYN, and never sees the answer."""
        made = self._bind("tcp", SOURCES[family][0], vip("tcp", family))
        bpf.attach(made.sock, [bpf.DROP])
        made.sock.setblocking(False)
        made.sock.connect_ex((made.flow.vip, PORT))

    def end(self, connections: Iterable[Connection], *, by_reset: bool = False) -> None:
        for connection in list(connections):
            connection.sock.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", by_reset, 0))
            connection.sock.close()
            self.open.remove(connection)
            self.ended.add(connection.flow)

    def abandon(self, connections: Iterable[Connection]) -> None:
        """The clients vanish without a packet, and expect nothing more."""
        for connection in list(connections):
            self.open.remove(connection)

    def forget_templates(self, *, kind: str = "", server: str = "") -> None:
        kept = self.templates.items()
        self.templates = {flow: last for flow, last in kept if last.kind != kind and last.server != server}

    def close(self) -> None:
        self._sockets.close()
