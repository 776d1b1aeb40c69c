"""Decodes text files of any encoding."""

from __future__ import annotations

import codecs
from typing import Final

WIDE: Final = (
    (codecs.BOM_UTF32_LE, "utf-32"),  # before UTF-16, because its mark begins with the one of UTF-16
    (codecs.BOM_UTF32_BE, "utf-32"),
    (codecs.BOM_UTF16_LE, "utf-16"),
    (codecs.BOM_UTF16_BE, "utf-16"),
)
SEPARATORS: Final = "\u2028\u2029\u0085"
"""Unusual line terminators. In a file with line feeds, they are ordinary characters."""
SAMPLE: Final = 256
"""Number of bytes from the start of a file that are searched for signs of UTF-16 without a byte-order mark."""


def decode_file(content: bytes) -> str:
    """Decode a file. The lines of the result end with ``\\n``. Bytes that are not UTF-8 become surrogates."""
    text = _decode(content)
    if text.count("\r") - text.count("\r\n") > text.count("\n"):
        text = text.replace("\r\n", "\n").replace("\r", "\n")
    return text


def find_separator(text: str) -> str | None:
    """The character between the lines of a text, if it is one of `SEPARATORS`."""
    return None if text.isascii() else next((end for end in SEPARATORS if text.count(end) > text.count("\n")), None)


def _decode(content: bytes) -> str:
    for mark, encoding in WIDE:
        if content.startswith(mark):
            return content.decode(encoding, "replace")
    start = content[:SAMPLE]
    if b"\0" in start:
        for zeros, others, encoding in ((start[1::2], start[::2], "utf-16-le"), (start[::2], start[1::2], "utf-16-be")):
            if zeros.count(0) * 2 > len(zeros) and 0 not in others:
                return content.decode(encoding, "replace")
    return content.removeprefix(codecs.BOM_UTF8).decode("utf-8", "surrogateescape")
