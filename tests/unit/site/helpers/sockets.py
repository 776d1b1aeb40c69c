"""Listening TCP sockets, written as short texts."""

from __future__ import annotations

from ipaddress import ip_address

from pyvrrp.kernel.sockets.listeners import Listener, Process


def listener(text: str) -> Listener:
    """Read `PROGRAM PORT` or `PROGRAM ADDRESS PORT`. The owner of `? PORT` is unknown."""
    program, *address, port = text.split()
    owners = () if program == "?" else (Process(name=program, pid=1, command=program),)
    return Listener(protocol="tcp", address=ip_address(*address or ["0.0.0.0"]), port=int(port), owners=owners)
