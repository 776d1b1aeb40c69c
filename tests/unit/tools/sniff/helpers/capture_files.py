"""Write capture files."""

from __future__ import annotations

from struct import pack

FRAME = bytes(12) + b"\x08\x00" + b"payload!"


def pcap(order: str = "<", magic: int = 0xA1B2C3D4, fraction: int = 5, link: int = 1, data: bytes = FRAME) -> bytes:
    header = pack(f"{order}IHHIIII", magic, 2, 4, 0, 0, 65535, link)
    return header + pack(f"{order}4I", 7, fraction, len(data), len(data)) + data
