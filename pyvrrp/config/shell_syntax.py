"""Finds shell syntax in commands that run without a shell."""

from __future__ import annotations

import re
from typing import Final, NamedTuple

from pyvrrp.config.language.commands import split_command, split_pieces

SPECIAL: Final = r"[;&|`<>*~]|\$[(A-Za-z_]"
"""Characters of shell syntax. A command without them has none."""
OPERATORS: Final = frozenset({"&&", "||", "|", ";", "&"})
JOINED: Final = (
    r"(?s)[;&|].+|.+[&|]|.*(?:&&|\|\||[;&|]\.{0,2}/).*"
    r"|.*\|(?:[ef]?grep|awk|sed|wc|head|tail|cut|sort|uniq|tr|xargs|tee|cat|jq|logger|mailx?|sh|bash)"
)
"""A word with an operator without blanks around it: ``||/x``, ``addr|grep``. But ``a|b`` can be a pattern."""
SUBSTITUTION: Final = r"\$\(|`"
REDIRECTION: Final = r"[0-9&]*[<>].*|.*>(?:/|&[0-9]).*"
PATTERN: Final = r"(?!.*\.\*)/.*\*.*|~(/.*)?"
"""A path with ``*`` (but not ``.*``, which is a regular expression), or a home directory."""
VARIABLE: Final = r".*\$[A-Za-z_].*|[^;]+;"
"""A variable of the shell, or a `;` at the end of the command."""
FIRST: Final = r"!|[({:~`].*|\$\(.*|[A-Za-z_]\w*\+?=.*|[^;&|]+[;&|]+[^;&|].*|" + REDIRECTION
"""First words of a command that are shell syntax, not names of programs."""
BUILTINS: Final = {
    *(".", "[[", "alias", "break", "builtin", "case", "cd", "command", "continue", "declare", "eval", "exec", "exit"),
    *("export", "for", "function", "getopts", "if", "let", "local", "read", "readonly", "return", "select", "set"),
    *("shift", "source", "time", "trap", "type", "typeset", "ulimit", "umask", "unset", "until", "wait", "while"),
}


class ShellWord(NamedTuple):
    """A word of shell syntax. Without a shell, the program gets it as an argument."""

    text: str
    separates: bool
    """Whether it separates or contains commands, so that the program cannot work as intended."""


def find_shell_word(command: str) -> ShellWord | None:
    """Find shell syntax after the program; None if there is none. Quoted words are ignored."""
    if re.search(SPECIAL, command) is None:
        return None
    found = None
    words = split_pieces(command) or []
    for at, word in enumerate(words):
        plain = "".join(piece.text if piece.plain else "\0" for piece in word)
        text = "".join(piece.text for piece in word)
        is_last = at == len(words) - 1
        if plain in OPERATORS or re.search(SUBSTITUTION, plain) or (plain.endswith(";") and not is_last):
            return ShellWord(text, separates=True)
        if at and re.fullmatch(JOINED, re.sub(r"[0-9&]*[<>]+&?[^;&|]*", "", plain)):
            return ShellWord(text, separates=True)
        if found is None and at and re.fullmatch(f"(?s){REDIRECTION}|{PATTERN}|{VARIABLE}", plain):
            found = ShellWord(text, separates=False)
    return found


def is_shell_word(program: str) -> bool:
    """Whether the first word of a command is shell syntax: ``exit``, ``!``, ``NAME=value``."""
    return program in BUILTINS or re.fullmatch(f"(?s){FIRST}", program) is not None


def without_final_exit(command: str) -> tuple[str, ...] | None:
    """The words of ``systemctl is-active UNIT || exit N`` without ``|| exit N``. None for any other command.

    This check works under keepalived, because systemctl takes the extra words for inactive units. Other programs may
    fail on them, so their checks may never have worked.
    """
    check, _, ending = command.rpartition("||")
    status = re.fullmatch(r"\s*exit\s+([0-9]{1,3})\s*", ending)
    if status is None or not 1 <= int(status[1]) <= 255 or find_shell_word(check) is not None:
        return None
    words = split_command(check) or [""]
    operands = [word for word in words[1:] if not word.startswith("-")]
    is_systemctl = words[0].rpartition("/")[2] == "systemctl" and not is_shell_word(words[0])
    return tuple(words) if is_systemctl and "is-active" in operands[:-1] else None
