"""Reads the number in a tracked file."""

from __future__ import annotations

import re
from typing import Final

READ: Final = 127
"""Maximum number of bytes that are read from the file."""
_NUMBER: Final = re.compile(rb"[ \t\n\v\f\r]*([+-]?)(0[xX][0-9a-fA-F]+|0[0-7]*|[1-9][0-9]*)")
_RANGE: Final = range(-(1 << 31), 1 << 31)


def number_in(content: bytes | None) -> int | None:
    """Parse a number like strtol(3) with base 0.

    Returns 0 if the file is missing (None) or does not begin with a number, and None if the number has more than 32
    bits. The previous number then stays valid.
    """
    found = _NUMBER.match(content or b"")
    if found is None:
        return 0
    sign, digits = found[1], found[2]
    if digits[:2] in (b"0x", b"0X"):
        value = int(digits, 16)
    elif digits[:1] == b"0":
        value = int(digits, 8)
    else:
        value = int(digits)
    value = -value if sign == b"-" else value
    return value if value in _RANGE else None
