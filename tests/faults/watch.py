"""Watches a pair of directors from outside: who has the virtual address, and whether a client is served.

A thread opens 20 connections a second from the client to the virtual address. The directors answer with their names
from sockets of this thread, so that a fault of the daemons or of their file systems cannot affect the answers.
"""

from __future__ import annotations

import contextlib
import fcntl
import itertools
import selectors
import socket
import struct
import threading
import time
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass

from pyroute2 import netns

from tests.topology.helpers.net import Host, inside

PORT = 80
PATIENCE = 1.0
"""Seconds after which a connection without an answer counts as lost."""
EVERY = 0.05
"""Seconds between two connections."""
_TICK = 0.02
"""Seconds between two looks at the addresses."""
_VRRP = 112
_GROUP = socket.inet_aton("224.0.0.18")
_ADVERTS = "adverts"
_SIOCGIFFLAGS = 0x8913
_IFF_RUNNING = 0x40


@dataclass(frozen=True, slots=True)
class Span:
    """The same directors had the address from `begin` to `end`, in seconds of CLOCK_MONOTONIC."""

    begin: float
    end: float
    owners: tuple[str, ...]


class _Owner:
    """Tells whether a host has the address on a working interface."""

    def __init__(self, host: Host, address: str, device: str) -> None:
        self._address = socket.inet_aton(address)
        self._request = struct.pack("16sH14x", device.encode(), 0)
        with inside(host.namespace):
            self._socket = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)

    def holds(self) -> bool:
        """The kernel refuses to send multicast from the address of another host."""
        try:
            flags = struct.unpack("16xH14x", fcntl.ioctl(self._socket, _SIOCGIFFLAGS, self._request))[0]
            self._socket.setsockopt(socket.IPPROTO_IP, socket.IP_MULTICAST_IF, self._address)
        except OSError:
            return False
        return bool(flags & _IFF_RUNNING)

    def close(self) -> None:
        self._socket.close()


class Watch:
    def __init__(
        self,
        directors: Mapping[str, Host],
        client: Host,
        address: str,
        ports: Collection[int],
        server: Host | None = None,
    ) -> None:
        """`ports`: where the directors answer, or `server` in their place. IPVS may lead PORT to them."""
        self._client = client
        self._address = address
        self._owners = {name: _Owner(host, address, "eth0") for name, host in directors.items()}
        self._selector = selectors.DefaultSelector()
        self.failing: set[int] = set()
        """Ports at which nobody answers any more."""
        self._listeners: dict[socket.socket, int] = {}
        for name, host in (directors if server is None else {"server": server}).items():
            for port in ports:
                with inside(host.namespace):
                    listener = socket.create_server(("0.0.0.0", port), backlog=64)
                listener.setblocking(False)
                self._listeners[listener] = port
                self._selector.register(listener, selectors.EVENT_READ, name)
        with inside(client.namespace):
            adverts = socket.socket(socket.AF_INET, socket.SOCK_RAW, _VRRP)
        adverts.setsockopt(socket.IPPROTO_IP, socket.IP_ADD_MEMBERSHIP, _GROUP + socket.inet_aton("192.0.2.9"))
        self._selector.register(adverts, selectors.EVENT_READ, _ADVERTS)
        self.advert_at = 0.0
        """When a director advertised last."""
        self._asking: dict[socket.socket, float] = {}
        self._changes: list[tuple[float, tuple[str, ...]]] = [(time.monotonic(), ())]
        self._answers: list[tuple[float, float, str]] = []
        """Begin, end and who answered; an empty name for a lost connection."""
        self._open = True
        self._thread = threading.Thread(target=self._run, daemon=True)
        self._thread.start()

    # The thread

    def _run(self) -> None:
        netns.setns(self._client.namespace)
        next_one = time.monotonic()
        while self._open:
            for key, _ in self._selector.select(_TICK):
                self._ready(key.fileobj, key.data)
            for listener, port in list(self._listeners.items()):
                if port in self.failing:
                    self._selector.unregister(listener)
                    del self._listeners[listener]
                    listener.close()
            now = time.monotonic()
            owners = tuple(name for name, owner in self._owners.items() if owner.holds())
            if owners != self._changes[-1][1]:
                self._changes.append((now, owners))
            for asking, began in list(self._asking.items()):
                if now - began > PATIENCE:
                    self._ended(asking, "")
            if now >= next_one:
                next_one = max(next_one + EVERY, now - PATIENCE)
                self._ask(now)

    def _ask(self, now: float) -> None:
        made = socket.socket()
        made.setblocking(False)
        self._asking[made] = now
        self._selector.register(made, selectors.EVENT_READ, None)
        try:
            made.connect((self._address, PORT))
        except BlockingIOError:
            pass
        except OSError:
            self._ended(made, "")

    def _ready(self, ready: object, name: str | None) -> None:
        assert isinstance(ready, socket.socket)
        if name is None:
            try:
                self._ended(ready, ready.recv(16).decode())
            except OSError:
                self._ended(ready, "")
            return
        if name == _ADVERTS:
            ready.recv(2048)
            self.advert_at = time.monotonic()
            return
        with contextlib.suppress(OSError):
            accepted, _ = ready.accept()
            with accepted:
                accepted.send(name.encode())

    def _ended(self, asking: socket.socket, answer: str) -> None:
        self._answers.append((self._asking.pop(asking), time.monotonic(), answer))
        self._selector.unregister(asking)
        asking.close()

    # Results

    def owners(self) -> tuple[str, ...]:
        return self._changes[-1][1]

    def spans(self, since: float, until: float) -> Sequence[Span]:
        changes = [*self._changes, (until, ())]
        return [
            Span(max(begin, since), min(end, until), owners)
            for (begin, owners), (end, _) in itertools.pairwise(changes)
            if end > since and begin < until
        ]

    def lost(self, since: float) -> list[tuple[float, float]]:
        """Begin and end of the lost connections."""
        return [(begin, end) for begin, end, name in list(self._answers) if not name and begin >= since]

    def is_served(self, seconds: float) -> bool:
        """Whether all connections of the last seconds were answered."""
        ended = [name for _, end, name in list(self._answers) if end > time.monotonic() - seconds]
        return len(ended) > seconds / EVERY / 2 and all(ended)

    def close(self) -> None:
        self._open = False
        self._thread.join()
        for key in list(self._selector.get_map().values()):
            assert isinstance(key.fileobj, socket.socket)
            key.fileobj.close()
        self._selector.close()
        for owner in self._owners.values():
            owner.close()
