"""Find scripts that do not do what they are for: checks that cannot fail, and commands for another program."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator
from functools import cache
from shlex import join
from typing import Final

from pyvrrp.config.language.commands import words_in_newer_keepalived
from pyvrrp.config.process_searches import Process, finds_itself, with_values
from pyvrrp.config.scripts import ScriptKind, ScriptUse
from pyvrrp.config.useless_checks import LINE_MAX, why_it_ends_well, why_it_succeeds
from pyvrrp.errors import ConfigProblem, Severity
from pyvrrp.observe.script_texts import SHELLS, texts_of, without_comments
from pyvrrp.terminal import printable
from pyvrrp.tools.diagnosis.case import Case
from pyvrrp.tools.diagnosis.statuses import never_ends, sends_a_request, why_it_says_nothing

_NAME: Final = r"(?<![\w/.-])(?:/\S*/)?keepalived(?:\.service)?(?![\w/.-])"
_BY_NAME: Final = {
    "process": rf"\b(?:killall|pkill|pidof|pgrep)\b[^;&|#]*{_NAME}|\bps\b[^;&#]*{_NAME}",
    "unit": rf"\b(?:systemctl|service|invoke-rc\.d|rc-service|rc\.d)\b[^;&|#]*{_NAME}",
    "init": r"/etc/(?:rc\.d/)?init\.d/keepalived\b",
}
"""Commands that look for, stop or restart a process or unit named keepalived."""
_IPVSADM: Final = (
    r"\bipvsadm\s(?:[^;&|#\n]*\s)??"
    r"(?:-(?P<letter>[aedADECR])\w*|--(?P<word>(?:add|edit|delete)-(?:server|service)|clear|restore))(?![\w-])"
)
"""A command that changes the IPVS table."""
_PERSISTENT_COMMANDS: Final = {
    **dict.fromkeys(("a", "add-server"), "pyvrrp server add"),
    **dict.fromkeys(("e", "edit-server"), "pyvrrp server weight` or `pyvrrp drain"),
    **dict.fromkeys(("d", "delete-server"), "pyvrrp server remove"),
}
"""What to use instead. Virtual servers are changed in the configuration."""
_SHELL: Final = r"(?:ba|da|a|k|z)?sh"
_SHELL_SCRIPT: Final = rf"#!.*\b{_SHELL}\b"
_BY_ENV: Final = r"#! *\S*/env +(?:-S *)?(\w[\w.+-]*)(?!\S)"
_SERVICE_PATH: Final = ("/usr/local/sbin", "/usr/local/bin", "/usr/sbin", "/usr/bin", "/sbin", "/bin")
_OTHER_CHECKS: Final = r"\b(?:curl|wget|nc|ncat|dig|is-active|pidof|ps +-C|mysqladmin|pg_isready|redis-cli)\b|/dev/tcp/"
"""Commands that can notice a dead service although a search for its process cannot."""
_NOTHING: Final = "(?!)"
"""A pattern that matches no text."""


def other_names(case: Case) -> Iterator[ConfigProblem]:
    """Scripts that use the name keepalived for a daemon with another name."""
    missing = "|".join(rf"{re.escape(path)}\b" for path in case.programs.missing_init_scripts) or _NOTHING
    patterns = [f"(?!{missing})(?:{_BY_NAME[kind]})" for kind in case.programs.unlike_keepalived]
    for use, command, _ in _commands(case, "|".join(patterns) or _NOTHING):
        message = f"{command} does not find pyvrrp, which runs under another name"
        effect, fix = "the script cannot look for, stop or restart the daemon", "pyvrrp install --as-keepalived --yes"
        yield ConfigProblem(use.span, Severity.WARNING, message, effect, fix)
    for use, command, match in _commands(case, missing):
        message, effect = f"{command} does not exist on this machine", "the script cannot stop or restart the daemon"
        if case.programs.read(match[0]) is not None:
            message = f"{command} does not find pyvrrp"
        fix = "use systemctl in the script, such as `systemctl stop pyvrrp`"
        yield ConfigProblem(use.span, Severity.WARNING, message, effect, fix)


def foreign_changes(case: Case) -> Iterator[ConfigProblem]:
    """Scripts that change the IPVS table behind the daemon's back."""
    if not case.config.virtual_servers:
        return
    for use, command, match in _commands(case, _IPVSADM):
        message, effect = f"{command} changes the IPVS table", "the daemon undoes the change within 10 s"
        fix = f"use `{_PERSISTENT_COMMANDS.get(match['letter'] or match['word'], 'pyvrrp reload')}`, whose changes stay"
        yield ConfigProblem(use.span, Severity.WARNING, message, effect, fix)


def private_interpreters(case: Case) -> Iterator[ConfigProblem]:
    """Scripts with `#!/usr/bin/env` whose interpreter is in the PATH of this shell, but not in that of a service."""
    find = case.programs.find
    for use in (use for use in case.loaded.scripts if use.command.words):
        first_line = re.match(_BY_ENV, case.programs.read(use.command.words[0]) or "")
        if first_line is None or (path := find(name := first_line[1])) is None:
            continue
        if not any(find(f"{directory}/{name}") for directory in _SERVICE_PATH):
            message = f"{use.user}: {name}, which its first line names, is only in the PATH of this shell"
            effect = "the script always fails if systemd starts pyvrrpd"
            yield ConfigProblem(use.span, Severity.WARNING, message, effect, f"write `#!{path}` in its first line")


def ambiguous_escapes(case: Case) -> Iterator[ConfigProblem]:
    """Commands with backslashes whose arguments depend on the version of keepalived that they were written for."""
    for use in (use for use in case.loaded.scripts if "\\" in use.line):
        if words_in_newer_keepalived(use.line) != list(use.command.words):
            message = f"{use.user}: keepalived 2.3.2 and later read the backslashes in this command differently"
            effect = printable(f"pyvrrpd runs `{join(use.command.words)}`, as keepalived 2.2.7 does")
            fix = "if that is wrong, put the command into a script"
            yield ConfigProblem(use.span, Severity.NOTICE, message, effect, fix)


def _commands(case: Case, pattern: str) -> Iterator[tuple[ScriptUse, str, re.Match[str]]]:
    """The first command in each script that matches, and the beginning of a message about it."""
    for use in case.loaded.scripts:
        for name, text in texts_of(use.command.words, case.programs.read):
            if (found := _find(text, pattern)) is not None:
                line, match = found
                place = f"{name}, line {line}:" if name else "the command"
                yield use, f"{use.user}: {place} `{' '.join(match[0].split())}`", match


def useless_scripts(case: Case) -> Iterator[ConfigProblem]:
    """Checks by commands that always succeed or always fail, or that keepalived does not run."""
    for use in case.loaded.scripts:
        if use.kind not in (ScriptKind.TRACK, ScriptKind.CHECK):
            continue
        words = use.command.words
        if words and "/" not in words[0] and (path := case.programs.find(words[0])) is not None:
            message = f"{use.user}: `{words[0]}` has no path"
            effect = f"{path} is run; keepalived 2.2.7 does not run it if the account keepalived_script exists"
            yield ConfigProblem(use.span, Severity.NOTICE, message, effect, f"write `{path}`")
        in_shell = len(words) > 2 and words[0].rpartition("/")[2] in SHELLS and words[1] == "-c"
        text, content = words[2] if in_shell else use.written, _shell_script(case.programs.read(words[0]) or "")
        if never_ends(text) or never_ends(content):
            message = f"{use.user}: `ping` without `-c` never ends"
            effect = "it is killed at its timeout, and counts as failed"
            yield ConfigProblem(use.span, Severity.WARNING, message, effect, "write `ping -c 1 -W 1 ADDRESS`")
        always = why_it_succeeds(text, in_shell=in_shell) or why_it_ends_well(content)
        found = always or why_it_says_nothing(text) or why_it_says_nothing(content)
        if found is not None:
            reason, fix = found
            message = f"{use.user}: {'this command cannot fail: ' if always else ''}{reason}"
            is_minor = not always and (sends_a_request(text) or sends_a_request(content))
            effect = "the check succeeds even if the service is down"
            if is_minor:
                effect = "the check notices a service that is down, but not one that answers with errors"
            yield ConfigProblem(use.span, Severity.WARNING, message, effect, fix, minor=is_minor)
        elif (problem := _finds_own_file(use, case.programs.read)) is not None:
            yield problem


def _finds_own_file(use: ScriptUse, read: Callable[[str], str | None]) -> ConfigProblem | None:
    """A script file whose search for a process finds the script itself, or its `grep`."""
    words = use.command.words
    has_shell = re.fullmatch(_SHELL, words[0].rpartition("/")[2]) is not None
    path, *arguments = words[1:] if has_shell and words[1:] else words
    text, name = read(path) or "", path.rpartition("/")[2]
    script = without_comments(text) if has_shell or not text.startswith("#!") else _shell_script(text)
    # The process has the name of the script only if the kernel starts the shell itself.
    is_named = not has_shell and re.match(r"#!(?!.*\benv\b)", text) is not None
    own = Process(name if is_named else "sh", " ".join(words if has_shell else ("/bin/sh", *words)))
    search = finds_itself(with_values(script, arguments), own)
    if search is None or (name in search.pattern and "." in name):  # a script may look for another run of itself
        return None
    found = "itself in the list of processes" if search.finds_grep else f"the script itself, {' '.join(words)}"
    has_more = re.search(_OTHER_CHECKS, script) is not None
    message = f"{use.user}: {'' if has_more else 'this check cannot fail: '}`{search.command}` finds {found}"
    effect = f"{'this search' if has_more else 'the check'} succeeds even if the service is down"
    program = re.sub(r"[][^$]", "", search.pattern)
    fix = f"write `pgrep -x {program}`" if re.fullmatch(r"[\w.-]{1,15}", program) else "search with `pgrep -x NAME`"
    if name == program:
        fix = "rename the script"
    return ConfigProblem(use.span, Severity.WARNING, message, effect, fix, minor=has_more)


@cache
def _shell_script(text: str) -> str:
    """The commands of a shell script. Empty if it is for another interpreter."""
    return without_comments(text) if re.match(_SHELL_SCRIPT, text) else ""


@cache
def _find(text: str, pattern: str) -> tuple[int, re.Match[str]] | None:
    """The first command that matches, with its line number."""
    for number, line in enumerate(text.splitlines(), 1):
        match = None if line.lstrip().startswith("#") or len(line) > LINE_MAX else re.search(pattern, line)
        if match is not None:
            return number, match
    return None
