"""Normalizes a statement, so that lines with the same meaning have the same text.

Each new text is read again. If it has another meaning than the old one, the line stays as it was written.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import Final

from pyvrrp.config.language.arguments import parse_address
from pyvrrp.config.language.commands import parse_command
from pyvrrp.config.language.schema import Keyword
from pyvrrp.config.language.statement import Statement
from pyvrrp.config.language.words import BLANKS, split_words, strip_comment
from pyvrrp.model.scripts import Command

NUMBER: Final = r"(?a)([+-]?)0*([0-9]+)(?:\.([0-9]*))?"
NUMBERED: Final = frozenset({"virtual_server", "real_server", "sorry_server"})
"""Blocks and keywords whose words after the first argument are ports."""
WEIGHTS: Final = frozenset({"weight", "min_ttl", "max_ttl"})
"""Options in lines of data before a number."""


def quoted(text: str) -> str:
    """Write a text as one word, in quotes if necessary."""
    return text if text and not re.search(rf"[{BLANKS}{{}}!#]", text) else f'"{text}"'


def spell(statement: Statement) -> str:
    """The line of a statement without redundant blanks, quotes, zeros and signs of numbers."""
    words, text = statement.words, statement.line.text
    if isinstance(statement.value, Command):
        found = _spell_command(statement.value, words[0])
        return found if found is not None and parse_command(found) == statement.value else _protected(text)
    if text and split_words(text)[1]:
        return _protected(text)  # a quote is not closed
    row = statement.row
    plain = [*words[:1], *map(_plain, words[1:])] if row is not None and row.read is not None else words
    if row is None:
        plain = list(_spell_data(words))
    elif row.word in NUMBERED:
        plain = [*words[:1], *(_plain_address(word) for word in words[1:2]), *map(_plain, words[2:])]
    elif plain != words and not _is_same(row, words, plain):
        plain = words
    for candidate in (plain, words):
        line = " ".join(map(quoted, candidate))
        if split_words(strip_comment(line)[0]) == (candidate, False):
            return line
    return _protected(text)


def _protected(text: str) -> str:
    """The text with a backslash before each ``#`` and ``!`` outside of double quotes."""
    return re.sub(r'"[^"]*(?:"|$)|(?<!\\)[#!]', lambda match: match[0] if match[0][0] == '"' else f"\\{match[0]}", text)


def _spell_command(command: Command, keyword: str) -> str | None:
    """The line with the command in double quotes. None if a word has quotes or backslashes."""
    if any(re.search(r"[\"'\\]", word) for word in command.words):
        return None
    inner = " ".join(word if re.fullmatch(r"\S+", word) else f"'{word}'" for word in command.words)
    return " ".join([f'{keyword} "{inner}"', *(quoted(word) for word in (command.user, command.group) if word)])


def _is_same(row: Keyword, words: list[str], plain: list[str]) -> bool:
    """Whether the keyword has the same value with the other words, and no problems."""
    complaints: list[str] = []
    assert row.read is not None
    value = row.read(words, lambda message, *_: complaints.append(message))
    return row.read(plain, lambda message, *_: complaints.append(message)) == value and not complaints


def _plain(word: str) -> str:
    """A number or an address in its shortest form."""
    found = re.fullmatch(NUMBER, word)
    if found is None:
        return _plain_address(word)
    fraction = (found[3] or "").rstrip("0")
    return found[1].replace("+", "") + found[2] + (f".{fraction}" if fraction else "")


def _plain_address(word: str) -> str:
    host, slash, length = word.partition("/")
    address = parse_address(host)
    if address is None:
        return word
    return f"{address}{slash}{_plain(length) if length.isdigit() else length}"


def _spell_data(words: list[str]) -> Iterator[str]:
    for before, word in zip(["", *words], words, strict=False):
        yield _plain(word) if before in WEIGHTS else _plain_address(word)
