"""Splits lines into words, and removes comments.

Only the blanks of ASCII separate words. A no-break space is a part of a word, as in keepalived.
"""

from __future__ import annotations

import re
from functools import lru_cache
from typing import Final

BLANKS: Final = " \t\r\n\f\v"
CODE = re.compile(r'(?:[^"\\#!]+|\\.|\\$|"(?:[^"\\]|\\.|\\$)*(?:"|$))*+')
"""The text before the comment. ``#`` and ``!`` start no comment after a backslash or in double quotes."""
ESCAPED = re.compile(r"\\.")
UNQUOTED_MARK = re.compile(r'"(?:[^"\\]|\\.)*(?:"|\\?$)|\\([#!])|\\.')
"""``\\#`` and ``\\!`` outside of double quotes, where the backslash is removed."""
QUOTED: Final = r'"[^"]*(?:"|$)'
PLACEHOLDER: Final = r"\$\{[^{}]*\}|\{\{[^{}]*\}\}|\{%[^{}]*%\}"
"""A template placeholder that was not filled in: ``${NAME}``, ``{{ name }}``, ``{% if name %}``."""
PIECE = re.compile(rf'(?:{PLACEHOLDER}|[^{{}}"]|{QUOTED})+|[{{}}]')
WORD = re.compile(r'"([^"]*)("?)|[^ \t\r\n\f\v"]+')


def keep_backslash(text: str) -> str:
    """Restore the backslash at the end of a line, after comments were removed.

    It is a part of the last word. In a definition, it means that the next line belongs to the value, even if the
    backslash is in a comment.
    """
    if text[-1] == "\\":
        return text[:-1].rstrip(BLANKS) + "\\"
    return text + "\\" if text[0] == "$" else text


def strip_comment(text: str) -> tuple[str, bool]:
    """Remove the comment and the outer blanks. The second value is True if a double quote is not closed."""
    match = CODE.match(text)
    code = text[: match.end()] if match else text
    odd = '"' in code and ESCAPED.sub("", code).count('"') % 2 == 1
    if "\\" in code:
        code = UNQUOTED_MARK.sub(lambda found: found[1] or found[0], code)
    return code.strip(BLANKS), odd


def split_braces(text: str) -> list[tuple[int, str]]:
    """Split a line at each brace outside of double quotes and placeholders.

    Returns the offset and text of each part.
    """
    pieces = []
    for match in PIECE.finditer(text):
        piece = match[0].lstrip(BLANKS)
        start = match.end() - len(piece)
        piece = piece.rstrip(BLANKS)
        if piece:
            pieces.append((start, piece))
    return pieces


def find_placeholders(text: str) -> list[re.Match[str]]:
    """The placeholders outside of double quotes."""
    if "{" not in text:
        return []
    return list(re.finditer(PLACEHOLDER, re.sub(QUOTED, lambda found: '"' * len(found[0]), text)))


def split_words(text: str) -> tuple[list[str], bool]:
    """Split a line into words without quotes.

    The second value is True if a quote is not closed. The text after that quote is ignored.
    """
    if '"' not in text and text.isascii():
        return text.split(), False
    words = []
    for match in WORD.finditer(text):
        if match[1] is None:
            words.append(match[0])
        elif match[2]:
            words.append(match[1])
        else:
            return words, True
    return words, False


@lru_cache(4)  # a line can have thousands of words, each with a problem
def word_spans(text: str) -> list[tuple[int, int]]:
    """Offset and length of each word, including its quotes."""
    return [(match.start(), match.end() - match.start()) for match in WORD.finditer(text)]
