"""Sets the sizes of the buffers of a socket."""

from __future__ import annotations

import socket
from contextlib import suppress
from typing import Final

_SO_SNDBUFFORCE: Final = 32
_SO_RCVBUFFORCE: Final = 33
_MAX_BYTES: Final = (1 << 30) - 1
"""The kernel doubles the size, and stores it in an int."""


def set_receive_buffer(sock: socket.socket, size: int, *, force: bool) -> None:
    """With `force`, the size may exceed net.core.rmem_max. That needs CAP_NET_ADMIN on the host: without it, as in a
    rootless container, the limit applies."""
    size = min(size, _MAX_BYTES)
    if force:
        with suppress(OSError):
            sock.setsockopt(socket.SOL_SOCKET, _SO_RCVBUFFORCE, size)
            return
    sock.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, size)


def set_send_buffer(sock: socket.socket, size: int) -> None:
    """Without CAP_NET_ADMIN on the host, net.core.wmem_max limits the size."""
    try:
        sock.setsockopt(socket.SOL_SOCKET, _SO_SNDBUFFORCE, size)
    except OSError:
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, size)
