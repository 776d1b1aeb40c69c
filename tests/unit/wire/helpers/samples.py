"""Frames of other protocols."""

from __future__ import annotations

from ipaddress import IPv4Address

from pyvrrp.wire.ip import encode_ipv4_header


def carp(virtual_host_id: int, skew: int = 0, base: int = 1) -> bytes:
    """A frame as pfSense sends it."""
    message = bytes([0x21, virtual_host_id, skew, 7, 0, base, 0, 0]) + bytes(range(28))
    header = encode_ipv4_header(IPv4Address("192.0.2.9"), IPv4Address("224.0.0.18"), 1, len(message))
    return bytes(6) + b"\0\0\x5e\0\1" + bytes([virtual_host_id]) + b"\x08\0" + header + message
