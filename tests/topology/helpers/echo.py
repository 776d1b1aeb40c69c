"""A TCP echo server on each director, and a client that counts what it notices."""

from __future__ import annotations

import selectors
import socket
import threading
from contextlib import suppress

from tests.topology.helpers.lab import Lab
from tests.topology.helpers.net import Host, inside

PORT = 80
TIMEOUT = 20


class Echo:
    """The servers listen on all addresses of both IP versions. Each begins a connection with its director's name."""

    def __init__(self, lab: Lab, vip: str) -> None:
        self.vip = vip
        self.client = lab.net.add_host("client")
        lab.net.connect(self.client, "eth0", "br0", "192.0.2.50/24")
        for number, host in enumerate((*lab.hosts.values(), self.client), 1):
            host.run_ip(f"address add 2001:db8::{number}/64 dev eth0 nodad")
        self.aborted: list[str] = []
        """The directors whose server has got an error, once for each connection."""
        self.opened = 0
        self.failures: list[str] = []
        """What the short connections have noticed."""
        self._selector = selectors.DefaultSelector()
        self._listeners = {name: self._listen(host) for name, host in lab.hosts.items()}
        self._connections: list[socket.socket] = []
        self._is_closed, self._is_quiet = threading.Event(), threading.Event()
        self._server = threading.Thread(target=self._serve)
        self._traffic = threading.Thread(target=self._open_many)
        self._server.start()

    def _listen(self, host: Host) -> socket.socket:
        with inside(host.namespace):
            listener = socket.create_server(("::", PORT), family=socket.AF_INET6, dualstack_ipv6=True)
        self._selector.register(listener, selectors.EVENT_READ, host.name)
        return listener

    def stop_listening(self, director: str) -> None:
        self._selector.unregister(self._listeners[director])
        self._listeners[director].close()

    def _serve(self) -> None:
        while not self._is_closed.is_set():
            for key, _ in self._selector.select(0.05):
                sock, name = key.fileobj, key.data
                if sock is self._listeners[name]:
                    with suppress(OSError):  # a probe has reset it
                        accepted = sock.accept()[0]
                        self._selector.register(accepted, selectors.EVENT_READ, name)
                        accepted.send(name.encode())
                    continue
                try:
                    if data := sock.recv(65536):
                        sock.sendall(data)
                        continue
                except ConnectionAbortedError:
                    self.aborted.append(name)
                except OSError:
                    pass
                self._selector.unregister(sock)
                sock.close()

    def _connect(self) -> tuple[socket.socket, str]:
        with inside(self.client.namespace):
            sock = socket.socket(socket.AF_INET6 if ":" in self.vip else socket.AF_INET)
        try:
            sock.settimeout(TIMEOUT)
            sock.connect((self.vip, PORT))
            return sock, sock.recv(2).decode()
        except OSError:
            sock.close()
            raise

    def connect(self, director: str) -> socket.socket:
        """Open a connection, which this director must get."""
        sock, name = self._connect()
        self._connections.append(sock)
        assert name == director
        return sock

    def server(self) -> str:
        """The director that gets a new connection."""
        sock, name = self._connect()
        sock.close()
        return name

    def start_traffic(self) -> None:
        """Open short connections, one after the other."""
        self._traffic.start()

    def stop_traffic(self) -> None:
        self._is_quiet.set()
        if self._traffic.is_alive():
            self._traffic.join()

    def _open_many(self) -> None:
        while not self._is_quiet.is_set():
            self.opened += 1
            try:
                with self._connect()[0] as sock:
                    self._is_quiet.wait(0.05)
                    if not works(sock):
                        self.failures.append("no echo")
            except OSError as error:
                self.failures.append(repr(error))

    def close(self) -> None:
        self.stop_traffic()
        self._is_closed.set()
        self._server.join()
        for sock in (*self._connections, *(key.fileobj for key in self._selector.get_map().values())):
            sock.close()
        self._selector.close()


def works(sock: socket.socket, size: int = 20_000) -> bool:
    """Whether some full-sized packets arrive and come back."""
    with suppress(OSError):
        sock.sendall(bytes(size))
        while size and (data := sock.recv(size)):
            size -= len(data)
    return not size
