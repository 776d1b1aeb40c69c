"""Hides secrets where a message quotes a line of the configuration.

The option ``secret`` of a keyword declares them (`schema`). Such a line usually has a mistake, so a keyword also counts
if it is misspelled, is in the wrong block, or has ``=`` before its value. A key is also recognized by its form, because
its keyword is too short for that, and because an editor can wrap its long line. A secret without any keyword is
recognized by the word before it. A parameter may have a password as its value, or may stand for its keyword.
"""

from __future__ import annotations

import re
from functools import lru_cache
from typing import Final

from pyvrrp.config.language.commands import decode
from pyvrrp.config.language.misspellings import similar
from pyvrrp.config.language.schema import blocks_of, schema, secret_words
from pyvrrp.url_passwords import HIDDEN, hide_url_passwords

_KEYWORD: Final = r"""(?:^\s*["'+>-]|(?<![^\s{}=]))([A-Za-z_][\w-]*+)(?:[=:]\s*|\s+|(?=["{]\S))"""
_VALUE: Final = r'(?:[#!](?=\S)|\{\s+(?=[^\s}#!]))?(?:"[^"]*"?|[^{}#!"]|(?<!\s)[#!]|[{}]++(?=\S))*'
"""The text up to a brace or a comment. A brace, ``#`` or ``!`` in a word was probably meant as a part of the value."""
_NO_ADDRESS: Final = r"(?![0-9A-Fa-f:./]++(?!\S))"
_NAME: Final = r"[$%]++[({\s]?[\w-]++[)}]?"
_DEFINITION: Final = rf"(?:export\s+)?(?:{_NAME}\s*+(?::?=|:{_NO_ADDRESS})|[A-Z][A-Z0-9_]*+\s*+=)\s*+"
"""``$NAME=``, also with a typing mistake, or as a shell has it. ``${PREFIX}::1`` is an address."""
_LEADING_PARAMETER: Final = r"\$\{?\w++\}?\s++"
_HOST: Final = r"\s*+(?:@\S++\s++)?"
_SHORT: Final = 5
"""A keyword of up to this length must be spelled correctly, because too many words are similar to it."""
_OTHER_NAMES: Final = frozenset({"pass", "_pass", "pwd", "auth_pwd", "auth_key"})
"""What people write for auth_pass, or what a space leaves of it."""
SECRET_BLOCKS: Final = ("authentication", "auth_hmac")
_BEFORE_SECRETS: Final = frozenset({*SECRET_BLOCKS, "auth_type", "PASS", "PAS", "PSK", "AH"})
"""If a secret lacks its keyword, it follows one of these words."""
_AUTH_TYPES: Final = ("pass", "pas", "psk", "ah", "password", "none", "simple", "md5")
"""What people write after auth_type."""
_BASE64_KEY: Final = r"(?<![^\s\"'{}=])[\w+/-]{32,}+=*+(?![^\s\"'{}])"
_MIN_CASE_CHANGES: Final = 3
"""A random key has at least so many capitals or digits after a small letter. A path or a long name has fewer."""
_QUOTATION: Final = r"there is no .*|(?<=: ).*: No such file|`.*`"
"""The part of a message that can quote a command. With wrong quotes, arguments are read as a program or a user."""
_LIKE_A_KEY: Final = r"(?<=\bhex:)\w{8,}|(?<![\w/.-])[A-Za-z0-9+]{32,}(?![\w/.-])"


@lru_cache(8)  # each word of a long line can have a problem
def mask_line(line: str) -> str:
    """Replace each character of a secret with ``*``, so that all columns stay the same."""
    for found in _secrets(line):
        line = line[: found.start()] + mask_all(found[0]) + line[found.end() :]
    return hide_url_passwords(line, mask_all)


def mask_message(message: str, statement: str) -> str:
    """Hide the secrets of a statement in a message. A short one counts only in backticks."""
    words = [word for found in _secrets(statement) for word in re.findall(r"""\w[^\s"'`;,{}]*""", found[0])]
    if not words:
        return message
    choices = "|".join(map(re.escape, sorted(words, key=len, reverse=True)))
    keyword = re.match(_KEYWORD, statement)
    start = r"\b" if keyword is None else rf"(?:\b|(?<={keyword[1]}))"
    secret = rf"{start}(?:{choices})(?!\w)"
    message = re.sub(_LIKE_A_KEY, "***", message)
    return re.sub(r"`[^`]*`", lambda quoted: re.sub(secret, "***", quoted[0]), message)


def mask_arguments(message: str, statement: str) -> str:
    """Hide the arguments of a command and the query of a URL where a message quotes them, for the daemon's log."""
    words = set(_arguments(statement))
    if not words:
        return message
    choices = "|".join(map(re.escape, sorted(words, key=len, reverse=True)))
    argument = rf"(?<![\w/.-])(?:{choices})(?![\w/.-])"
    return re.sub(_QUOTATION, lambda quoted: re.sub(argument, HIDDEN, quoted[0]), message)


def _arguments(statement: str) -> list[str]:
    """The words after a program or in a query, as they are written and as they are decoded. Operators are left out."""
    rest = ""
    for keyword in re.finditer(r"\b[a-z_]+(?=\s)", statement):
        if keyword[0] in ("process", "path") or any(
            schema()[path][keyword[0]].is_command for path in blocks_of(keyword[0])
        ):
            rest = re.sub(r"""^[\s"']*[^\s=?]*.?""", "", statement[keyword.end() :])
            break
    return [word for word in re.findall(r"""[^\s"'`]+""", f"{rest} {decode(rest)}") if re.search(r"\w", word)]


@lru_cache(8)
def _secrets(line: str) -> tuple[re.Match[str], ...]:
    """The values of the secret keywords in a line, and the words that look like a key."""
    values = []
    for keyword in re.finditer(_KEYWORD, line):
        is_declared = keyword[1] in _OTHER_NAMES or _is_secret(keyword[1].lower())
        if is_declared or keyword[1] in _BEFORE_SECRETS:
            value = re.compile(_VALUE).match(line, keyword.end())
            if value is not None and (is_declared or not _begins_with_known_word(value[0])):
                values.append(value)
    if (value := _text_after_parameter(line)) is not None:
        values.append(value)
    keys = list(re.finditer(_LIKE_A_KEY, line))
    keys += (word for word in re.finditer(_BASE64_KEY, line) if _looks_random(word[0]))
    if keys and _is_about_something_else(line.split(maxsplit=1)[0]):
        keys = []
    return (*values, *keys)


def _text_after_parameter(line: str) -> re.Match[str] | None:
    """The rest of a line that defines a parameter, or begins with one. ``$VIP dev eth0`` has no secret."""
    rest = re.compile(r".+")
    if definition := re.match(_HOST + _DEFINITION, line):
        return rest.match(line, definition.end())
    parameter = re.match(_HOST + _LEADING_PARAMETER, line)
    if parameter is None:
        return None
    words = line[parameter.end() :].split()
    if not words or words[0] in ("{", "}", "#", "!") or (len(words) > 1 and blocks_of(words[0])):
        return None
    return rest.match(line, parameter.end())


def _begins_with_known_word(text: str) -> bool:
    """Whether its first word is a keyword or an authentication type, perhaps misspelled."""
    first = re.search(r"""[^\s{}="';:]+""", text)
    if first is None:
        return True
    word = first[0].lower()
    return word in _AUTH_TYPES or bool(blocks_of(word)) or bool(similar(word, ("auth_type", "auth_pass", "active_key")))


def _looks_random(word: str) -> bool:
    return len(re.findall(r"[a-z][A-Z0-9]", word)) >= _MIN_CASE_CHANGES


def _is_about_something_else(word: str) -> bool:
    """Whether it is a keyword that has nothing to do with keys, such as ``digest``."""
    blocks = blocks_of(word)
    return bool(blocks) and not any("auth_hmac" in name for name in (word, *blocks))


@lru_cache(256)
def _is_secret(word: str) -> bool:
    if word.rstrip("0123456789_-") in secret_words():  # key1
        return True
    long = tuple(secret for secret in secret_words() if len(secret) > _SHORT)
    return not blocks_of(word) and bool(word.startswith(long) or similar(word, long))


def mask_all(text: str) -> str:
    """Replace each visible character with ``*``."""
    return re.sub(r"\S", "*", text)
