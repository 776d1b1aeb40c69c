"""Text from outside (names, answers of servers, recordings) must not control the terminal that shows it.

Control characters, direction marks and undecodable bytes are written as in Python: ``\\x1b``, ``\\u202e``.
"""

from __future__ import annotations

import os
import re
from functools import partial
from typing import Final, TextIO

_LAYOUT: Final = r"\r?\n|\t"
_COLOURS: Final = r"\x1b\[(?:[0-2]|3[1-6]|[0-2];3[1-6])m"
"""The colours that pyvrrp itself uses. They can neither hide text nor move it."""
_WORD: Final = r"(?:^|(?<=: ))(?:pyvrrpd?|systemctl|ip|sudo) (?:(?!: ).)*$|\S+"
"""A word, or a command at the end of a line, which must stay in one piece so that it can be pasted."""


def printable(text: str) -> str:
    """Escape everything in a part of a line that is not visible as a character of its own."""
    if text.isprintable():
        return text
    return "".join(c if c.isprintable() else ascii(c)[1:-1] for c in text)


def printable_lines(text: str, kept: str = _LAYOUT) -> str:
    """Apply `printable` to a text of several lines. What matches the regular expression `kept` stays as it is."""
    if text.isprintable():
        return text
    parts = re.split(f"({kept})", text)
    parts[::2] = map(printable, parts[::2])
    return "".join(parts)


def wrap_for(stream: TextIO, text: str) -> str:
    """Escape a text. On a terminal, also break its long lines between words, and indent the rest of each."""
    lines = [printable(line) for line in text.split("\n")]
    if stream.isatty():
        from shutil import get_terminal_size

        width = get_terminal_size().columns
        lines = [part for line in lines for part in _wrapped(line, width)]
    return "\n".join(lines)


def _wrapped(line: str, width: int) -> list[str]:
    if text_width(line) <= width:
        return [line]
    text = line.lstrip()
    margin, (first, *others) = line.removesuffix(text), re.findall(_WORD, text) or [""]
    lines = [margin + first]
    for word in others:
        if text_width(f"{lines[-1]} {word}") <= width:
            lines[-1] += f" {word}"
        else:
            lines.append(f"{margin}    {word}")
    return lines


def without_colors(text: str) -> str:
    return re.sub(_COLOURS, "", text)


def protect(*streams: TextIO | None) -> None:
    """From now on, escape all text that is written to these streams."""
    for stream in streams:
        if stream is not None:  # it is closed
            stream.write = partial(_write, stream, _LAYOUT)  # type: ignore[method-assign]


def enable_colors(stream: TextIO) -> bool:
    """Let colours pass to a terminal, for output that escapes names itself. Returns whether the user wants colours."""
    if not stream.isatty():
        return False
    if "write" in vars(stream):
        stream.write = partial(_write, stream, f"{_LAYOUT}|{_COLOURS}")  # type: ignore[method-assign]
    return "NO_COLOR" not in os.environ


def unprotect(stream: TextIO) -> None:
    """End this for a program that moves the cursor. It has to escape names itself."""
    vars(stream).pop("write", None)


def _write(stream: TextIO, kept: str, text: str) -> int:
    return type(stream).write(stream, printable_lines(text, kept))


def text_width(text: str) -> int:
    """How many columns of a terminal the text needs. Chinese, Japanese and Korean letters need two."""
    if text.isascii():
        return len(text)
    from unicodedata import combining, east_asian_width

    return sum(2 if east_asian_width(letter) in "WF" else int(not combining(letter)) for letter in text)
