"""Hides secrets where a message quotes a line of the configuration.

The option ``secret`` of a keyword declares them (`schema`). Such a line usually has a mistake, so a keyword also counts
if it is misspelled, is in the wrong block, or has ``=`` before its value.
"""

from __future__ import annotations

import re
from functools import lru_cache
from typing import Final

from pyvrrp.config.language.misspellings import similar
from pyvrrp.config.language.schema import blocks_of, secret_words
from pyvrrp.url_passwords import hide_url_passwords

_KEYWORD: Final = r"""(?:^\s*["']|(?<![^\s{}=]))([A-Za-z][\w-]*+)(?:[=:]\s*|\s+|(?="\w))"""
_VALUE: Final = r'(?:[#!](?=\S))?(?:"[^"]*"?|[^{}#!"]|(?<!\s)[#!])*'
"""The text up to a brace or a comment. A ``#`` or ``!`` in a word was probably meant as a part of the value."""
_SHORT: Final = 5
"""A keyword of up to this length must be spelled correctly, because too many words are similar to it."""


@lru_cache(8)  # each word of a long line can have a problem
def mask_line(line: str) -> str:
    """Replace each character of a secret with ``*``, so that all columns stay the same."""
    for keyword in re.finditer(_KEYWORD, line):
        if value := _secret_after(keyword):
            line = line[: keyword.end()] + _stars(value) + line[keyword.end() + len(value) :]
    return hide_url_passwords(line, _stars)


def mask_message(message: str, statement: str) -> str:
    """Hide the secret of a statement in the parts of a message that are in backticks."""
    keyword = re.match(_KEYWORD, statement)
    words = re.findall(r"""\w[^\s"'`;,]*""", _secret_after(keyword)) if keyword else []
    if keyword is None or not words:
        return message
    choices = "|".join(map(re.escape, sorted(words, key=len, reverse=True)))
    secret = rf"(?:\b|(?<={keyword[1]}))(?:{choices})(?!\w)"
    return re.sub(r"`[^`]*`", lambda quoted: re.sub(secret, "***", quoted[0]), message)


def _secret_after(keyword: re.Match[str]) -> str:
    """The value of a secret keyword; empty after any other word."""
    value = re.compile(_VALUE).match(keyword.string, keyword.end()) if _is_secret(keyword[1].lower()) else None
    return value[0] if value else ""


@lru_cache(256)
def _is_secret(word: str) -> bool:
    if word in secret_words():
        return True
    long = tuple(secret for secret in secret_words() if len(secret) > _SHORT)
    return bool(word.startswith(long) or similar(word, long)) and not blocks_of(word)


def _stars(text: str) -> str:
    return re.sub(r"\S", "*", text)
