"""Opens the sockets between directors. asyncio itself cannot do it for a link-local IPv6 address."""

from __future__ import annotations

import asyncio
import socket
from contextlib import suppress
from errno import EACCES, EADDRINUSE, ENODEV
from random import sample
from typing import Final

from pyvrrp.extensions.link.director_link import PEER_TIMEOUT_SECONDS, PORT, DirectorLink
from pyvrrp.extensions.link.helper_settings import HelperSettings
from pyvrrp.extensions.link.messages import Messages

_ROOT_PORTS: Final = (*range(914, 943), *range(954, 989))
"""Privileged ports that IANA has not assigned, so that a service that starts later finds its own port free."""
_MAX_SEGMENT: Final = 1200
"""Bytes. Segments of this size also pass a tunnel or switch that silently drops large frames."""
_MAX_NAME_BYTES: Final = 16
"""Of a device (IFNAMSIZ)."""
_HOPS: Final = {
    socket.AF_INET: (socket.IPPROTO_IP, socket.IP_TTL, 21),
    socket.AF_INET6: (socket.IPPROTO_IPV6, socket.IPV6_UNICAST_HOPS, 73),
}
"""Options for the number of hops that a packet can still make: of sent packets, and the minimum for received ones
(IP_MINTTL, IPV6_MINHOPCOUNT)."""


async def connect(settings: HelperSettings, master: str, messages: Messages | None = None) -> DirectorLink:
    """Connect to the master."""
    sock = _socket(settings, master)
    try:
        _bind(settings, sock)
        await asyncio.get_running_loop().sock_connect(sock, _address(settings, master, PORT))
        _refuse_routed(settings, sock)  # not earlier, because the kernel refuses a connection with fewer hops
        return DirectorLink(*await asyncio.open_connection(sock=sock), messages)
    except BaseException:
        sock.close()
        raise


def _bind(settings: HelperSettings, sock: socket.socket) -> None:
    """Choose the address and the port from which the master sees this director.

    A master that shares no key with this director accepts only a privileged port.
    """
    address = settings.own_address or ("::" if sock.family == socket.AF_INET6 else "0.0.0.0")
    root_ports = [] if settings.keys.required else sample(_ROOT_PORTS, len(_ROOT_PORTS))
    for port in (*root_ports, 0):
        try:
            sock.bind(_address(settings, address, port))
            return
        except OSError as error:  # without CAP_NET_BIND_SERVICE, a key may still admit this director
            if port == 0 or error.errno not in (EACCES, EADDRINUSE):
                raise


def listen(settings: HelperSettings) -> socket.socket:
    """Wait for other directors, as master."""
    assert settings.own_address is not None
    sock = _socket(settings, settings.own_address)
    try:
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        if sock.family == socket.AF_INET6:
            sock.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, 1)
        _refuse_routed(settings, sock)
        sock.bind(_address(settings, settings.own_address, PORT))
    except BaseException:
        sock.close()
        raise
    return sock


def has_lost_device(sock: socket.socket) -> bool:
    """Whether the device of a socket has been deleted. The socket gets nothing from a new one with the same name."""
    try:
        sock.getsockopt(socket.SOL_SOCKET, socket.SO_BINDTODEVICE, _MAX_NAME_BYTES)
    except OSError as error:
        return error.errno == ENODEV
    return False


def _socket(settings: HelperSettings, address: str) -> socket.socket:
    sock = socket.socket(socket.AF_INET6 if ":" in address else socket.AF_INET, socket.SOCK_STREAM)
    sock.setblocking(False)
    sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT, round(1000 * PEER_TIMEOUT_SECONDS))
    sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_MAXSEG, _MAX_SEGMENT)
    try:
        with suppress(PermissionError):  # kernels before 5.7
            sock.setsockopt(socket.SOL_SOCKET, socket.SO_BINDTODEVICE, settings.interface.encode())
    except OSError:  # the device has been deleted
        sock.close()
        raise
    if not settings.peers:  # then all directors are in the network of the interface
        level, hops, _ = _HOPS[sock.family]
        sock.setsockopt(level, hops, 255)
    return sock


def _refuse_routed(settings: HelperSettings, sock: socket.socket) -> None:
    """Without unicast peers, ignore packets from behind a router, which has made their number of hops smaller."""
    if not settings.peers:
        level, _, fewest = _HOPS[sock.family]
        sock.setsockopt(level, fewest, 255)


def _address(settings: HelperSettings, address: str, port: int) -> tuple[str, int] | tuple[str, int, int, int]:
    if ":" not in address:
        return address, port
    return address, port, 0, socket.if_nametoindex(settings.interface) if address.startswith("fe80:") else 0
