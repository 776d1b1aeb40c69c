"""Messages of a DHCP server."""

from __future__ import annotations

from ipaddress import IPv4Address
from struct import pack

from pyvrrp.extensions.dhcp.core.packets import Kind, Option

MAC = bytes.fromhex("525400123456")
ADDRESS, SERVER = IPv4Address("203.0.113.57"), IPv4Address("203.0.113.1")


def packed(*addresses: str) -> bytes:
    return b"".join(IPv4Address(address).packed for address in addresses)


def answer(
    kind: Kind,
    number: int,
    options: dict[int, bytes] | None = None,
    *,
    address: IPv4Address = ADDRESS,
    seconds: int = 3600,
    mac: bytes = MAC,
    file: bytes = b"",
    name: bytes = b"",
) -> bytes:
    """A message to the client with this MAC address. `options` replace the usual ones."""
    head = pack(
        "!BBBBIHH4s4s4s4s16s64s128s", 2, 1, 6, 0, number, 0, 0, bytes(4), address.packed, bytes(4), bytes(4), mac, name,
        file,
    )  # fmt: skip
    found = {Option.KIND: bytes((kind,)), Option.SERVER: SERVER.packed}
    if kind is not Kind.NAK:
        found[Option.LEASE_TIME] = seconds.to_bytes(4, "big")
    text = b"".join(bytes((code, len(value))) + value for code, value in (found | (options or {})).items())
    return head + bytes.fromhex("63825363") + text + b"\xff"
