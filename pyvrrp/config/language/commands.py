"""Splits commands into words, like keepalived."""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Final, NamedTuple

from pyvrrp.model.scripts import Command

ESCAPE: Final = r"(?s)\\(x[0-9a-fA-F]+|c.|[0-7]{1,3}|.)"
TOKEN: Final = ESCAPE + r"""|([ \t\n\v\f\r]+)|(["'])|([^\\ \t\n\v\f\r"']+|\\$)"""
"""An escape, blanks, a quote, or other text."""
LETTERS: Final[Mapping[str, str]] = {
    "a": "\a",
    "b": "\b",
    "E": "\x1b",
    "f": "\f",
    "n": "\n",
    "r": "\r",
    "t": "\t",
    "v": "\v",
}


class Piece(NamedTuple):
    """A part of a word."""

    text: str
    plain: bool
    """Neither quoted nor escaped."""


def split_command(text: str) -> list[str] | None:
    """Split the text into words and decode them. Returns None if a quote is not closed or a backslash ends the text."""
    if text.isascii() and re.search(r"[\\\"']", text) is None:
        return text.split()
    words = split_pieces(text)
    return None if words is None else [_join_bytes("".join(piece.text for piece in word)) for word in words]


def decode(text: str) -> str:
    """Replace the escape sequences in the text."""
    return _join_bytes(re.sub(ESCAPE, lambda match: _character(match[1]), text))


def parse_command(line: str) -> Command | str | None:
    """Parse the command in a line that begins with a keyword.

    Returns None if it is empty, and an error message if it is wrong.
    """
    words = split_command(line)
    inner = split_command(words[1]) if words is not None and len(words) > 1 else []
    if words is None or inner is None:
        return "a quote in the command is not closed, or its last character is a backslash"
    if any("\0" in word for word in inner):
        return "a command must not contain the character NUL"
    if not inner:
        return None
    user, group, *_ = [*words[2:4], None, None]
    return Command(tuple(inner), user, group)


def words_in_newer_keepalived(line: str) -> list[str] | None:
    """The words of the command for keepalived 2.3.2 and later, which decodes escapes once. 2.2.7 does it twice."""
    # Escape each escape, so that the first pass leaves it as it is.
    words = split_command(re.sub(r"\\(\W)?", lambda match: "\\\\" + (match[0] if match[1] else ""), line))
    return split_command(words[1]) if words is not None and len(words) > 1 else None


def split_pieces(text: str) -> list[list[Piece]] | None:
    """Split the text into words, and each word into pieces. Returns None like `split_command`."""
    words: list[list[Piece]] = []
    inside = False
    quote = ""
    for match in re.finditer(TOKEN, text):
        escape, blanks, mark, other = match.groups()
        if other == "\\":
            return None
        if blanks and not quote:
            inside = False
            continue
        if not inside:
            words.append([])
            inside = True
        if mark and quote in ("", mark):
            quote = "" if quote else mark
        else:
            words[-1].append(Piece(match[0] if escape is None else _character(escape), plain=bool(other and not quote)))
    return None if quote else words


def _character(escape: str) -> str:
    """Decode the text after a backslash. A byte above 0x7f becomes a surrogate, for `_join_bytes`."""
    if escape in LETTERS:
        return LETTERS[escape]
    if len(escape) > 1 and escape[0] == "c":
        return chr(ord(escape[1]) & 0x1F)
    if len(escape) > 1 and escape[0] == "x":
        code = int(escape[1:], 16) & 0xFF
    elif escape[0] in "01234567":
        code = int(escape, 8) & 0xFF
    else:
        return escape
    return chr(code) if code < 0x80 else chr(0xDC00 + code)


def _join_bytes(word: str) -> str:
    """Decode the bytes from escape sequences as UTF-8."""
    return word if word.isascii() else word.encode("utf-8", "surrogateescape").decode("utf-8", "surrogateescape")
