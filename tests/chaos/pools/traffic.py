"""Servers that answer each request, and clients that send one each."""

from __future__ import annotations

import itertools
import select
import socket
import threading
from collections.abc import Iterator, Mapping
from contextlib import ExitStack, contextmanager, suppress

from tests.chaos.pools.setups import Setup
from tests.topology.helpers.net import Host, inside

_REQUEST = bytes.fromhex("1234 0100 0001 0000 0000 0000 00 0002 0001")
"""A DNS query. The other services take it as any data."""
_IP_FREEBIND = 15
_QUIET_ROUNDS, _ROUND_SECONDS = 26, 0.05
"""Clients give up after this many rounds without an event, which allows TCP one retransmission. If the machine stalls,
that costs only one round."""
_ports = itertools.cycle(range(20000, 30000))
"""Each request has a new port, so that no earlier connection decides its way."""


def _socket(setup: Setup, protocol: str, address: str, port: int) -> socket.socket:
    family = socket.AF_INET if setup.ip == "4" else socket.AF_INET6
    made = socket.socket(family, socket.SOCK_STREAM if protocol == "tcp" else socket.SOCK_DGRAM)
    made.setsockopt(socket.IPPROTO_IP, _IP_FREEBIND, 1)
    made.setblocking(False)
    made.bind((address, port))
    return made


def _answer(request: bytes) -> bytes:
    """Return the request with the flags of a DNS response."""
    return request[:2] + b"\x81\x80" + request[4:]


@contextmanager
def serving(setup: Setup, hosts: Mapping[str, Host]) -> Iterator[None]:
    """Run the services of all real servers in a thread."""
    sockets = []
    for name, own in setup.servers.items():
        needs_vips = not setup.is_nat and setup.variant != "redirect-port"
        with inside(hosts[name].namespace):
            for port in {setup.check_port, setup.server_port} if setup.protocol == "tcp" else {setup.check_port}:
                sockets.append(_socket(setup, "tcp", "" if needs_vips else own, port))
                sockets[-1].listen(128)
            if setup.protocol == "udp":  # a socket for all addresses would not answer from the VIP
                addresses = [own, *setup.vips] if needs_vips else [own]
                sockets += (_socket(setup, "udp", address, setup.server_port) for address in addresses)
    stop, stopped = socket.socketpair()
    thread = threading.Thread(target=_serve, args=(sockets, stopped))
    thread.start()
    try:
        yield
    finally:
        stop.close()
        thread.join()
        for server in (stopped, *sockets):
            server.close()


def _serve(sockets: list[socket.socket], stopped: socket.socket) -> None:
    listeners = set(sockets)
    while stopped not in (ready := select.select([stopped, *sockets], [], [])[0]):
        for server in ready:
            with suppress(OSError):  # a health check has reset its connection, or there is no route to the client
                if server.type == socket.SOCK_DGRAM:
                    request, client = server.recvfrom(512)
                    server.sendto(_answer(request), client)
                elif server in listeners:
                    sockets.append(server.accept()[0])
                else:
                    sockets.remove(server)
                    with server:
                        server.send(_answer(server.recv(512)))


@contextmanager
def request_of_stranger(setup: Setup, router: Host) -> Iterator[int]:
    """Send a request without waiting for its answer. Yields its source port."""
    with inside(router.namespace):
        stranger = _socket(setup, setup.protocol, setup.stranger, next(_ports))
    with stranger:
        stranger.connect_ex((setup.vips[0], setup.port))
        with suppress(OSError):  # with TCP, the SYN is enough
            stranger.send(_REQUEST)
        yield stranger.getsockname()[1]


def answered_ports(setup: Setup, host: Host) -> set[int]:
    """Send a request from each address of the client. Returns the source ports of those that got their answer."""
    answered, quiet_rounds = set(), 0
    with ExitStack() as stack, inside(host.namespace):
        connecting, waiting = [], []
        for address, vip in zip(setup.clients, itertools.cycle(setup.vips)):
            connecting.append(stack.enter_context(_socket(setup, setup.protocol, address, next(_ports))))
            connecting[-1].connect_ex((vip, setup.port))
        while (connecting or waiting) and quiet_rounds < _QUIET_ROUNDS:
            readable, writable, _ = select.select(waiting, connecting, [], _ROUND_SECONDS)
            quiet_rounds = 0 if readable or writable else quiet_rounds + 1
            for client in writable:
                connecting.remove(client)
                with suppress(OSError):
                    client.send(_REQUEST)
                    waiting.append(client)
            for client in readable:
                waiting.remove(client)
                with suppress(OSError):
                    if client.recv(512) == _answer(_REQUEST):
                        answered.add(client.getsockname()[1])
    return answered
