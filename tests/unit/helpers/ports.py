"""Ports on loopback that no test which runs at the same time can take."""

from __future__ import annotations

import socket
from collections.abc import Iterator
from contextlib import contextmanager


@contextmanager
def reserved_port() -> Iterator[int]:
    """A TCP port that refuses connections, until a server with SO_REUSEADDR listens on it."""
    with socket.socket() as holder:
        holder.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        holder.bind(("127.0.0.1", 0))
        yield holder.getsockname()[1]


@contextmanager
def closed_udp_port(host: str = "127.0.0.1") -> Iterator[int]:
    """A UDP port that refuses datagrams: its socket accepts only its own."""
    with socket.socket(socket.AF_INET6 if ":" in host else socket.AF_INET, socket.SOCK_DGRAM) as holder:
        holder.bind((host, 0))
        holder.connect(holder.getsockname())
        yield holder.getsockname()[1]
