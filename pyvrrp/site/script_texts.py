"""Reads the text of the user's scripts, to find the commands that they run."""

from __future__ import annotations

import os
import re
import stat
from collections.abc import Callable, Collection, Iterator
from shutil import which
from typing import Final, TypeAlias

from pyvrrp.config.process_searches import with_values
from pyvrrp.config.useless_checks import LINE_MAX
from pyvrrp.model.scripts import Command

Read: TypeAlias = Callable[[str], str | None]
"""A function like `read_script`."""

SHELLS: Final = frozenset({"sh", "bash", "dash", "ash", "ksh", "zsh", "python", "python3", "perl"})
_ON: Final = r"(?:\b1|\$\{?\w+)"
"""The value 1, or a variable that may have it."""
_FORWARDING: Final = (
    rf"""(?:ip_forward|[./]forwarding)\s*=\s*["']?{_ON}"""
    rf"|{_ON}\W*(?:>|\|\s*(?:sudo\s+)?tee\b)\s*\S*(?:ip_forward|/forwarding)\b"
)
_TEXT_MAX: Final = 256 * 1024
"""Maximum number of bytes that are read of a script."""
_MAX_NESTED: Final = 20
"""Maximum number of other scripts that are read for a script."""


def read_script(program: str) -> str | None:
    """The text of a script. None if the file is not text, or cannot be read."""
    path = program if "/" in program else which(program)
    try:
        if path is None or not stat.S_ISREG(os.stat(path).st_mode):
            return None
        with open(path, "rb") as file:
            content = file.read(_TEXT_MAX)
    except (OSError, ValueError):
        return None
    return None if b"\0" in content else content.decode("utf-8", "surrogateescape")


def without_comments(text: str) -> str:
    """Returns the lines of a script, without comments and very long ones."""
    lines = (line for line in text.splitlines() if len(line) <= LINE_MAX)
    return "\n".join(line for line in lines if line.strip() and not line.lstrip().startswith("#"))


def texts_of(words: tuple[str, ...], read: Callable[[str], str | None]) -> Iterator[tuple[str, str]]:
    """The texts of a command: scripts with their path; the command, or the text that a shell runs, without a path."""
    direct = bool(words) and words[0].rpartition("/")[2] not in SHELLS
    if direct and len(words) > 1:
        yield "", " ".join(words)
    possible_scripts = words[:1] if direct else words[1:]
    for word in possible_scripts:
        if " " in word:
            yield "", word
        elif not word.startswith("-") and (text := read(word)) is not None:
            yield word, text


def enables_forwarding(commands: Collection[tuple[str, ...]], read: Read) -> bool:
    """Whether one of these commands, or a script that it calls, switches IP forwarding on."""
    as_written = [text for words in commands for _, text in texts_of(words, read)]  # a variable can have two values
    expanded = [with_called_scripts(Command(words), read) for words in commands]
    return any(re.search(_FORWARDING, without_comments(text)) for text in (*as_written, *expanded))


def command_text(command: Command, read: Read) -> str:
    """What a command runs: its own words, and the scripts in it, with the values of their arguments."""
    words = command.words
    texts = [" ".join(words)]
    for path, text in texts_of(words, read):
        texts.append(with_values(without_comments(text), words[words.index(path) + 1 :] if path else ()))
    return "\n".join(dict.fromkeys(texts))


def with_called_scripts(command: Command, read: Read) -> str:
    """The `command_text`, followed by the texts of the scripts whose paths it has."""
    text = command_text(command, read)
    return "\n".join([text, *(script for _, script in called_scripts(text, read))])


def called_scripts(text: str, read: Read) -> Iterator[tuple[str, str]]:
    """The path and the text of each script whose path is in this text."""
    paths = dict.fromkeys(re.findall(r"/(?:etc|usr|opt|srv|root|home|tmp|run|var|mnt|data)/[\w./-]+", text))
    for path in list(paths)[:_MAX_NESTED]:
        if (script := read(path)) and script.startswith("#!"):
            yield path, script
