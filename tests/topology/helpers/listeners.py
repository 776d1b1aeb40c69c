"""Sockets in the namespaces of hosts that answer like services: TCP ports, UDP ports, and a minimal name server."""

from __future__ import annotations

import select
import socket
import threading

from tests.topology.helpers.net import Host, inside


class Listeners:
    """The address "::" means all addresses of both families."""

    def __init__(self) -> None:
        self._sockets: list[socket.socket] = []
        self._name_servers: dict[socket.socket, int] = {}
        self._is_closed = threading.Event()
        self._thread = threading.Thread(target=self._answer)
        self._thread.start()

    def _open(self, host: Host, kind: socket.SocketKind, address: str, port: int) -> socket.socket:
        with inside(host.namespace):
            opened = socket.socket(socket.AF_INET6 if ":" in address else socket.AF_INET, kind)
        self._sockets.append(opened)
        opened.setsockopt(socket.IPPROTO_IP, 15, 1)  # IP_FREEBIND: a backup does not have the address
        opened.bind((address, port))
        return opened

    def tcp(self, host: Host, *ports: int, address: str = "::") -> list[socket.socket]:
        opened = [self._open(host, socket.SOCK_STREAM, address, port) for port in ports]
        for sock in opened:
            sock.listen(1024)
        return opened

    def udp(self, host: Host, port: int, address: str = "::") -> socket.socket:
        return self._open(host, socket.SOCK_DGRAM, address, port)

    def dns(self, host: Host, address: str, rcode: int = 0) -> None:
        self._name_servers[self.udp(host, 53, address)] = rcode

    def _answer(self) -> None:
        while not self._is_closed.is_set():
            for ready in select.select(list(self._name_servers), [], [], 0.02)[0]:
                query, client = ready.recvfrom(512)
                ready.sendto(query[:2] + bytes((0x80, self._name_servers[ready])) + query[4:], client)

    def close(self) -> None:
        self._is_closed.set()
        self._thread.join()
        for opened in self._sockets:
            opened.close()
