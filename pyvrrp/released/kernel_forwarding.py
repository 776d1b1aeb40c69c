"""What `pyvrrp.kernel.forwarding` had in version 0.14.0."""

from __future__ import annotations

import socket

from pyvrrp.kernel.forwarding import is_guest_bridge


def has_guest_bridge() -> bool:
    return any(is_guest_bridge(name) for _, name in socket.if_nameindex())
