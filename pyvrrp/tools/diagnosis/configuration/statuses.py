"""Finds checks whose exit status does not say whether a service works: `docker inspect NAME`, `curl URL`."""

from __future__ import annotations

import re
from collections.abc import Iterator
from functools import cache
from typing import Final, NamedTuple

from pyvrrp.config.shell_commands import GREPS, all_pipelines, operands_of
from pyvrrp.config.useless_checks import GIVES_UP_VIPS

_CONTAINERS: Final = r"(?:docker|podman|nerdctl|crictl)"
_IP: Final = r"ip (?:-\S+ )*(?:a|addr|address|(?:r|route)(?! get)|(?:l|link)(?: show| list)?(?! \S))"
"""`ip route get` and `ip link show NAME` can fail."""
_SILENT: Final = (
    (
        rf"{_CONTAINERS}(?: container)? inspect",
        "`{}` succeeds if the container is stopped",
        "compare its output: `docker inspect -f '{{.State.Running}}' NAME | grep -qx true`",
    ),
    (
        rf"{_CONTAINERS}(?: container| compose)? (?:ps|ls|list)|docker-compose ps",
        "`{}` succeeds with an empty list",
        "add `| grep -q .`, with the option that prints only ids, `-q`",
    ),
    (
        r"systemctl (?:show|is-enabled|list-\S+)",
        "`{}` succeeds if the unit is stopped",
        "write `systemctl is-active --quiet NAME`",
    ),
    (
        rf"(?:ss|netstat|ps (?:-?[aefxuw]+|-e.*)|ipvsadm -\w*[lL]|{_IP})(?!\S)",
        "`{}` prints a list, and succeeds if it is empty",
        "add `| grep -q PATTERN`",
    ),
    (
        r"(?:nginx|sshd|httpd|apache2) -t|haproxy(?= .*-\w*c\b)|apache2?ctl (?:-t|configtest)|named-checkconf",
        "`{}` checks the configuration file, and succeeds if the service is stopped",
        "write `systemctl is-active --quiet NAME`",
    ),
    (
        r"curl(?!.* -[a-zA-Z]*f| .*--fail\b)(?! .*\b(?!https?:)[a-z]+://)",
        "`{}` without `-f` succeeds if the page has status 500",
        "add `-f`, if the page needs no login",
    ),
)
"""Commands that print what they find: how they begin, why their status says nothing, and the fix."""
_OPPOSITES: Final = {
    "healthy": "unhealthy",
    "active": "inactive",
    "available": "unavailable",
    "reachable": "unreachable",
    "connected": "disconnected",
}
"""Words that a search for the first one finds, too."""
_NEUTRAL: Final = r"(?:exit|return|true|:|echo|printf|sleep|logger|set|export|cd|exec|\w+=.*)(?: .*)?"
"""Commands that decide nothing themselves."""
_SLEEP: Final = r"""\bsleep +["']?(?P<number>\d*\.?\d+)(?P<unit>[smh]?)\b"""
_SECONDS: Final = {"": 1, "s": 1, "m": 60, "h": 3600}
_BRANCH: Final = r"(?:^|(?<=[;\n]))[ \t]*(?P<keyword>then|elif|else|fi|case|esac|exit)\b|(?P<next_case>;;)"
_BACKGROUND: Final = r"(?m)(?:\([^()]*\)|\{[^{}]*\}|\bsleep +[\w.]+|^.*)[^;&|\n]{0,99}(?:2>&1 *)?(?<!&)&[ \t]*$"


class _Command(NamedTuple):
    words: tuple[str, ...]
    """Without the path of the program and without quotes."""
    is_read: bool
    """Another command reads its output."""

    @property
    def text(self) -> str:
        return " ".join(self.words)


@cache
def why_it_says_nothing(script: str) -> tuple[str, str] | None:
    """Why the status of a command or a shell script says nothing about a service, and the fix.

    None if another command decides, or if the script is not understood.
    """
    try:
        commands = list(_commands(script))
    except ValueError:  # a quoted string over several lines
        return None
    if (opposite := _finds_the_opposite(commands)) is not None:
        return opposite
    deciding = [command for command in commands if not command.is_read and re.fullmatch(_NEUTRAL, command.text) is None]
    reasons = [_reason(command.text) for command in deciding]
    return reasons[0] if reasons and None not in reasons else None


@cache
def sends_a_request(script: str) -> bool:
    """Whether a command or a shell script asks a web server. That fails without one, whatever the page is."""
    try:
        return any(re.match(r"(?:curl|wget) ", command.text) for command in _commands(script))
    except ValueError:
        return False


@cache
def never_ends(script: str) -> bool:
    """Whether a command or a shell script waits for a `ping` that never exits."""
    try:
        return any(re.match(r"ping6? (?!.*-[a-zA-Z]*[cw])", command.text) for command in _commands(script))
    except ValueError:
        return False


@cache
def sleep_before_giving_up(script: str) -> float | None:
    """Returns how many seconds a shell script sleeps before it stops the daemon; None if it never does that.

    A loop counts once.
    """
    if re.search(GIVES_UP_VIPS, script) is None:
        return None
    longest, branches = 0.0, [0.0]  # the sleeps of the script, and of each open branch
    for found in re.finditer(f"{_SLEEP}|{_BRANCH}|{GIVES_UP_VIPS}", re.sub(_BACKGROUND, "", script)):
        keyword = found["keyword"] or found["next_case"]
        if found["number"]:
            branches[-1] += float(found["number"]) * _SECONDS[found["unit"]]
        elif keyword is None:
            longest = max(longest, sum(branches))
        elif keyword in ("then", "case"):
            branches.append(0.0)
        elif keyword in ("else", ";;", "exit"):
            branches[-1] = 0.0
        elif len(branches) > 1:
            slept = branches.pop()
            branches[-1] += slept if keyword == "fi" else 0.0
    return longest


def _reason(command: str) -> tuple[str, str] | None:
    for pattern, reason, fix in _SILENT:
        if (found := re.match(rf"(?:{pattern})(?= |$)", command)) is not None:
            return reason.replace("{}", found[0]), fix
    return None


def _finds_the_opposite(commands: list[_Command]) -> tuple[str, str] | None:
    searches = [command for command in commands if command.words[0] in GREPS]
    searched = " ".join(search.text for search in searches)
    for search in searches:
        pattern = "".join(operands_of(search.words)[:1])
        if pattern not in _OPPOSITES or re.search(r" -\S*[wxv]", search.text):
            continue
        # A further search can tell the two apart.
        if _OPPOSITES[pattern] not in searched and not (pattern == "active" and "running" in searched):
            return f"`grep {pattern}` succeeds for `{_OPPOSITES[pattern]}`, too", f"write `grep -qw {pattern}`"
    return None


def _commands(script: str) -> Iterator[_Command]:
    """The simple commands of a shell script. Raises ValueError."""
    for *read, last in all_pipelines(script):
        yield from (_Command(tuple(words), is_read=True) for words in read)
        yield _Command(tuple(last), is_read=False)
