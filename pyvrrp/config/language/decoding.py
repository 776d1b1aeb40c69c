"""Turns the bytes of a file that a user has saved into text, or says why that is not possible."""

from __future__ import annotations

import re
from typing import Final

_COMPRESSIONS: Final = {
    b"\x1f\x8b": "gzip",
    b"BZh": "bzip2",
    b"\xfd7zXZ\0": "xz",
    b"\x28\xb5\x2f\xfd": "zstd",
    b"\x04\x22\x4d\x18": "lz4",
    b"PK\3\4": "zip",
    b"7z\xbc\xaf": "7z",
}
_UTF_16_OR_32: Final = r"\0*(\udcff\udcfe|\udcfe\udcff|([^\0]\0+){2})"
"""How such a file begins: with its byte order mark, or with NUL bytes between its letters."""
_OTHER_LINE_ENDS: Final = {"\r": "a carriage return", "\x85": "U+0085", "\u2028": "U+2028", "\u2029": "U+2029"}


def find_compression(start: bytes) -> str | None:
    """The format of a file that begins with these bytes, such as `gzip`. None: it is not compressed."""
    return next((name for magic, name in _COMPRESSIONS.items() if start.startswith(magic)), None)


def decode_file(content: bytes) -> str:
    """Decode UTF-8. Other bytes become surrogates, so that a name in Latin-1 reaches the kernel unchanged."""
    return content.decode("utf-8-sig", "surrogateescape")


def has_mark_before_statement(content: bytes) -> bool:
    """Whether a file begins with the byte order mark of UTF-8, and has a statement in its first line.

    keepalived takes the mark for a keyword, or for a part of it. Before a comment, that does no harm.
    """
    return re.match(rb"\xef\xbb\xbf[ \t]*[^\s#!]", content) is not None


def why_not_plain_text(text: str) -> str | None:
    """Say why no line of a decoded file can be understood. None: it is plain text."""
    if re.match(_UTF_16_OR_32, text):
        return "it is saved as UTF-16 or UTF-32"
    text = text.rstrip()
    for end, name in _OTHER_LINE_ENDS.items():
        if text.count(end) > 2 * text.count("\n"):  # a file that was converted for Windows twice has CR CR LF
            return f"its lines end with {name} instead of a line feed"
    return None
