"""Recognizes compressed files by their first bytes."""

from __future__ import annotations

from typing import Final

_FORMATS: Final = {
    b"\x1f\x8b": "gzip",
    b"BZh": "bzip2",
    b"\xfd7zXZ\0": "xz",
    b"\x28\xb5\x2f\xfd": "zstd",
    b"\x04\x22\x4d\x18": "lz4",
    b"PK\3\4": "zip",
    b"7z\xbc\xaf": "7z",
}


def find_compression(start: bytes) -> str | None:
    """The format of a file that begins with these bytes, such as `gzip`. None: it is not compressed."""
    return next((name for magic, name in _FORMATS.items() if start.startswith(magic)), None)
