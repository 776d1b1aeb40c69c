"""Splits a shell script into pipelines and commands. It runs and expands nothing, and ignores the control flow."""

from __future__ import annotations

import re
import shlex
from collections.abc import Iterator, Sequence
from contextlib import suppress
from functools import cache
from itertools import dropwhile, pairwise
from typing import Final, TypeAlias

Pipeline: TypeAlias = list[list[str]]
"""The words of each command, without quotes, redirections and the path of its program."""

GREPS: Final = ("grep", "egrep", "fgrep")
_COMMAND: Final = r"""(?:(?<!\S)#.*|\\.|'[^'\n]*'|"(?:\\.|[^"\\\n])*"|[<>]&|&>|[^|;&()`\n'"])*"""
_PIPELINE: Final = rf"{_COMMAND}(?:\|(?!\|)&?\s*{_COMMAND})*"
_REDIRECTION: Final = r"(?:(?<!\S)\d|&)?>[>&]?\s*[\w/.$-]+"
_KEYWORDS: Final = frozenset(
    {"if", "elif", "then", "else", "fi", "while", "until", "do", "done", "!", "{", "}", "time"}
)


def all_pipelines(script: str) -> Iterator[Pipeline]:
    """Raises ValueError if a quote does not end in its line."""
    for found in re.finditer(rf"""(?=[^|;&()`\s])({_PIPELINE})(['"]?)""", script.replace("\\\n", " ")):
        if found[2]:
            raise ValueError("a quote is not closed")
        if pipeline := _split(found[1]):
            yield pipeline


def pipelines(script: str, programs: str) -> Iterator[Pipeline]:
    """The pipelines that begin with a program that matches `programs`, also behind `sudo` or in the text of `sh -c`."""
    for found in re.finditer(rf"(?<![\w.-])(?:{programs})(?=[ \t|]){_PIPELINE}", script):
        with suppress(ValueError):
            yield _split(found[0])


def _split(pipeline: str) -> Pipeline:
    """Raises ValueError."""
    commands = []
    for text in re.findall(_COMMAND, pipeline):
        if words := list(dropwhile(_KEYWORDS.__contains__, shlex.split(re.sub(_REDIRECTION, "", text), comments=True))):
            program = words[0] if "=" in words[0] else words[0].rpartition("/")[2]
            commands.append([program, *words[1:]])
    return commands


def options_of(words: Sequence[str]) -> str:
    """The letters of the options of a command."""
    letters = {"--full": "f", "--exact": "x", "--count": "c", "--quiet": "q", "--invert-match": "v"}
    return "".join(letters.get(word, "" if word[1:2] == "-" else word[1:]) for word in words if word.startswith("-"))


def operands_of(words: Sequence[str]) -> list[str]:
    """The words of a command that are neither options nor the numbers for those of grep."""
    return [word for before, word in pairwise(words) if word[:1] != "-" and before not in ("-m", "-A", "-B", "-C")]


@cache
def without_excluded(script: str, pattern: str) -> str:
    """Replace what matches `pattern` in each `grep -v` with an ellipsis: such a command does not look for it."""

    def replaced(found: re.Match[str]) -> str:
        commands = next(pipelines(found[0], "|".join(GREPS)), [])
        return re.sub(pattern, "…", found[0]) if commands and "v" in options_of(commands[0]) else found[0]

    return re.sub(rf"\b(?:{'|'.join(GREPS)})\b{_COMMAND}", replaced, script)
