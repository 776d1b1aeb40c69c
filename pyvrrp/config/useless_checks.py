"""Finds checks that always succeed, whatever the state of what they check."""

from __future__ import annotations

import re
from typing import Final

from pyvrrp.config.process_searches import Process, finds_itself
from pyvrrp.config.shell_syntax import find_shell_word

FAILS: Final = (
    r"\b(exit|return)([ \t]+[\"']?-?0*[1-9$`]|[ \t]*[;\n])|\bset (-\w+ )*-\w*e|\b(errexit|pipefail|kill)\b"
    r"|\bexec +[A-Za-z/]|(?:^|[\s;&])(?:\.|source) +[\"'$\w./~]"
)
"""How a list of commands can fail, whatever its last command does. A sourced file (`.`) can exit."""
_DAEMON: Final = r"\b(?:keepalived|pyvrrpd?)\b"
GIVES_UP_VIPS: Final = (
    rf"\b(?:(?:systemctl|supervisorctl|docker|podman) +(?:-\S+ +)*(?:stop|restart|disable +--now)"
    rf"|(?:killall|pkill|kill)(?! +-0))[ \t][^;&|\n]*{_DAEMON}"
    rf"|{_DAEMON}(?:\.service)? +(?:stop|restart|failover)\b|{_DAEMON}[^;&\n]*\bxargs +(?:-\S+ +)*kill\b"
    r"|\b(?:ip +l\w* +set|ifconfig) [^;&|\n]* down\b|\bifdown |(?<![\w-])(?:reboot|poweroff)(?= -| *(?:[;\n]|$))"
)
"""Commands with which a script causes a failover by itself, whatever its status is."""
SUCCEEDS: Final = r"(?s).*(?:\|\||;|\n)\s*(true|:|exit +0|(?:echo|printf)\b[^;&|]*)\s*;?\s*"
FILTERED: Final = r"(?s).*\|\s*((?:wc|cat|head|tail|sort|uniq|cut|tr|tee|sed|nl)\b[^|;&)`\n]*)"
"""A pipeline whose last command always succeeds."""
LINE_MAX: Final = 2000
"""Maximum length of a line that is searched for mistakes: the search takes quadratic time."""


def why_it_succeeds(command: str, *, in_shell: bool = False) -> tuple[str, str] | None:
    """Why a command always succeeds, and the fix. None if it can fail, or is very long.

    `in_shell`: a shell runs it. Otherwise one does so only if the command has its syntax.
    """
    if len(command) > LINE_MAX:
        return None
    if (last := why_it_ends_well(command)) is not None:
        return last
    has_shell = in_shell or find_shell_word(command) is not None
    search = finds_itself(command, Process("sh", f"sh -c {command}") if has_shell else None)
    if search is None:
        return None
    found = "itself in the list of processes" if search.command.startswith("grep") else "the shell that runs it"
    return f"`{search.command}` finds {found}", f"write the pattern as `[{search.pattern[:1]}]{search.pattern[1:]}`"


def why_it_ends_well(script: str) -> tuple[str, str] | None:
    """Why the last command of a shell script always succeeds, and the fix. None if the script can cause a failover."""
    last = re.fullmatch(SUCCEEDS, script) or re.fullmatch(FILTERED, script)
    if last is None or re.search(FAILS, script) or re.search(GIVES_UP_VIPS, script):
        return None
    return f"its status is that of `{last[1].strip()}`", "end it with a status other than 0 if the check fails"
