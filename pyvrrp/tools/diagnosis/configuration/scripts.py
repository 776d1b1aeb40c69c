"""Find scripts that do not do what they are for: checks that cannot fail, and commands for another program."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator
from functools import cache
from shlex import join, quote
from typing import Final, TypeAlias

from pyvrrp.config.language.commands import split_command, words_in_newer_keepalived
from pyvrrp.config.process_searches import Process, finds_itself, with_values
from pyvrrp.config.scripts import ScriptKind, ScriptUse
from pyvrrp.config.shell_commands import without_excluded
from pyvrrp.config.useless_checks import LINE_MAX, why_it_ends_well, why_it_succeeds
from pyvrrp.core.lvs.nftables_marks import MarkAllocator
from pyvrrp.errors import ConfigProblem, Severity
from pyvrrp.model.lvs import ServiceKey
from pyvrrp.model.scripts import VrrpScript
from pyvrrp.model.tracked import Tracker
from pyvrrp.site.script_texts import SHELLS, called_scripts, command_text, texts_of, without_comments
from pyvrrp.terminal import printable
from pyvrrp.time_units import format_seconds, seconds
from pyvrrp.tools.diagnosis.case import Case
from pyvrrp.tools.diagnosis.configuration.statuses import (
    never_ends,
    sends_a_request,
    sleep_before_giving_up,
    why_it_says_nothing,
)
from pyvrrp.tools.diagnosis.findings.evidence import Finding, Observation, trackers_succeed
from pyvrrp.tools.diagnosis.findings.finding import finding
from pyvrrp.tools.diagnosis.pools.ipvsadm_commands import may_change

_OTHER_USES: Final = r"""(?<!>)(?<!> )(?<!logger -t )"""
"""After these, the name is that of a log."""
_NAME: Final = rf"{_OTHER_USES}(?<![\w/.-])(?:/\S*/)?keepalived(?:\.service)?(?![\w/.-])"
_SEARCHED: Final = rf"(?:{_NAME}|{_OTHER_USES}(?<![\w/.-])(?:\[k\]eepalived?|keepalive)(?![\w/.-]))"
"""The name in a pattern."""
_BY_NAME: Final = {
    "process": (
        rf"\b(?:killall|pidof|start-stop-daemon)\b[^;&|#]*{_NAME}"
        rf"|\b(?:pkill|pgrep)\b[^;&|#]*{_SEARCHED}|\bps\b[^;&#]*{_SEARCHED}"
    ),
    "unit": rf"\b(?:systemctl|service|invoke-rc\.d|rc-service|rc\.d)\b[^;&|#]*{_NAME}",
    "init": r"/etc/(?:rc\.d/)?init\.d/keepalived\b",
}
"""Commands that look for, stop or restart a process or unit named keepalived."""
_ENDS: Final = (
    r"\b(?:killall|pkill|kill)\b(?! +(?:-s *|--signal[ =]|-)(?:0|1|(?:SIG)?(?:HUP|USR[12]))\b)"
    r"|\b(?:stop|start|restart|condrestart|force-reload)\b|--now\b"
)
"""A signal or an action that ends the daemon. A start of keepalived.service stops pyvrrp.service."""
_PRINTS: Final = (
    r"""\b(?:echo|printf?|logger|wall|mailx?|curl|wget)\b(?![/.-])|\blog(?:_\w+)? +["']"""
    r"""|(?i:(?:msg|message|subject|body|text)=["'])"""
)
_ONLY_PRINTED: Final = rf"(?:{_PRINTS})(?:(?!\$\()[^;&|`])*$"
"""The text before a command that is only a part of a message."""
_SUBSTITUTION: Final = r"\$\([^()]*\)|`[^`]*`"
_QUOTED: Final = r""""[^"]*"|'[^']*'"""
_PRINTED_DOCUMENT: Final = r"""\b(?:cat|mailx?|sendmail)\b[^<]*<<-? *["']?(\w+)\b(?!.*\| *\S*sh\b)"""
"""A command with a here-document for people, and the word that ends the document."""
_LOOP: Final = r"\bfor +(\w+) +in((?: +[^\s;]+)+)"
_IPVSADM: Final = (
    r"\bipvsadm\s(?:[^;&|#\n]*\s)??"
    r"(?:-(?P<letter>[aedADECR])\w*|--(?P<word>(?:add|edit|delete)-(?:server|service)|clear|restore))(?![\w-])"
)
"""A command that changes the IPVS table."""
_EDITS_SERVER: Final = ("e", "edit-server")
_PERSISTENT_COMMANDS: Final = {
    **dict.fromkeys(("a", "add-server"), "pyvrrp server add"),
    **dict.fromkeys(_EDITS_SERVER, "pyvrrp server weight"),
    **dict.fromkeys(("d", "delete-server"), "pyvrrp server remove"),
}
"""What to use instead. Virtual servers are changed in the configuration."""
_SHELL: Final = r"(?:ba|da|a|k|z)?sh"
_SHELL_SCRIPT: Final = rf"#!.*\b{_SHELL}\b"
_BY_ENV: Final = r"#! *\S*/env +(?:-S *)?(\w[\w.+-]*)(?!\S)"
_SERVICE_PATH: Final = ("/usr/local/sbin", "/usr/local/bin", "/usr/sbin", "/usr/bin", "/sbin", "/bin")
_OTHER_CHECKS: Final = r"\b(?:curl|wget|nc|ncat|dig|is-active|pidof|ps +-C|mysqladmin|pg_isready|redis-cli)\b|/dev/tcp/"
"""Commands that can notice a dead service although a search for its process cannot."""
_CALLS_A_SCRIPT: Final = r"(?:\bthen|\belse|\|\|)\s+(?:\S*sh +)?\S+\.(?:sh|py|pl)\b"
"""After a failure, the check runs another script, which may cause the failover."""
_SHELL_ERROR: Final = r"\S+: (?:line )?\d+: .+|\S*sh: .+|.+: command not found"
"""The forms of the messages of dash, bash and BusyBox."""
_NOTHING: Final = "(?!)"
"""A pattern that matches no text."""

_Filter: TypeAlias = Callable[[re.Match[str]], bool]


def other_names(case: Case) -> Iterator[ConfigProblem]:
    """Scripts that use the name keepalived for a daemon with another name.

    That is a problem for `doctor` if a failover can depend on it: the script ends the daemon, or it is a check.
    """
    missing = "|".join(rf"{re.escape(path)}\b" for path in case.programs.missing_init_scripts) or _NOTHING
    by_name = "|".join(f"(?!{missing})(?:{_BY_NAME[kind]})" for kind in case.programs.unlike_keepalived) or _NOTHING
    for use in case.loaded.scripts:
        for path, text in _with_called_scripts(case, use.command.words):
            if (found := _find_name(without_excluded(text, _SEARCHED), by_name)) is not None:
                line, match, ends = found
                message = (
                    f"{_quote_command(use, path, line, match)} does not find pyvrrp, which runs under another name"
                )
                effect = "the script cannot look for, stop or restart the daemon"
                is_check = use.kind in (ScriptKind.TRACK, ScriptKind.CHECK) and not _is_printed(match)
                is_minor = not (ends or is_check) or _knows_pyvrrp(text) or _is_untracked(case, use)
                fix = "pyvrrp install --as-keepalived --yes"
                yield ConfigProblem(use.span, Severity.WARNING, message, effect, fix, minor=is_minor)
    for use, command, match in _commands(case, missing):
        exists = case.programs.read(match[0]) is not None  # otherwise it did not work with keepalived either
        message = f"{command} does not find pyvrrp" if exists else f"{command} does not exist on this machine"
        effect = "the script cannot stop or restart the daemon"
        fix = "use systemctl in the script, such as `systemctl stop pyvrrp`"
        is_minor = not (exists and _has_ending_action(match))
        yield ConfigProblem(use.span, Severity.WARNING, message, effect, fix, minor=is_minor)


def _is_untracked(case: Case, use: ScriptUse) -> bool:
    """Whether it is a vrrp_script that the daemon never runs."""
    if use.kind is not ScriptKind.TRACK:
        return False
    config = case.written or case.config
    names = {script.name for script in config.vrrp_scripts if script.script.words == use.command.words}
    return not any(track.name in names for instance in config.vrrp_instances for track in instance.track_script)


def _with_called_scripts(case: Case, words: tuple[str, ...]) -> Iterator[tuple[str, str]]:
    """Like `texts_of`, but also the scripts that these call. Variables are replaced by their values."""
    texts = list(texts_of(words, case.programs.read))
    for path, text in texts:
        yield path, _expanded(text, words[words.index(path) + 1 :] if path else ())
    seen = {path for path, _ in texts}
    for path, text in called_scripts("\n".join(without_comments(text) for _, text in texts), case.programs.read):
        if path not in seen and re.fullmatch(_BY_NAME["init"], path) is None:
            yield path, _expanded(text, ())


@cache
def _expanded(text: str, arguments: tuple[str, ...]) -> str:
    """The script with the values of its variables. Its lines keep their numbers."""
    text = "\n".join(_with_echo_in_documents(text.replace("\\\n", "\n")))
    return with_values(re.sub(_LOOP, _loop_as_assignment, text), arguments)


def _with_echo_in_documents(text: str) -> Iterator[str]:
    """Yields the lines of a script. Those of a here-document for people become messages."""
    last_word = None
    for line in text.split("\n"):
        if last_word is not None:
            yield f"echo {line}"
            last_word = None if line.strip() == last_word else last_word
        else:
            yield line
            found = re.search(_PRINTED_DOCUMENT, line[:LINE_MAX].partition("#")[0])
            last_word = found and found[1]


def _loop_as_assignment(loop: re.Match[str]) -> str:
    """Of the values of a `for` loop, only the name keepalived matters."""
    return f"{loop[1]}=keepalived" if re.search(_NAME, loop[2]) else loop[0]


@cache
def _find_name(text: str, pattern: str) -> tuple[int, re.Match[str], bool] | None:
    """The line and the text of a command with the name, and whether it ends the daemon. Such a one is preferred."""
    kills = re.search(rf"(?=\bkill\b)(?:{_ENDS})", without_comments(text)) is not None
    if ending := _find(text, pattern, _has_ending_action) or (kills and _find(text, pattern, _finds_processes)):
        return *ending, True
    found = _find(text, pattern, lambda match: not _is_printed(match)) or _find(text, pattern)
    return None if found is None else (*found, False)


def _has_ending_action(match: re.Match[str]) -> bool:
    command = re.split(r"[;&|#]", match.string[match.start() :])[0]
    return not _is_printed(match) and re.search(_ENDS, command) is not None


def _finds_processes(match: re.Match[str]) -> bool:
    """Whether the command prints process IDs, which the script can pass to `kill`."""
    return not _is_printed(match) and re.match(r"pidof|pgrep|ps\b", match[0]) is not None


def _is_printed(match: re.Match[str]) -> bool:
    """Whether the command is only in a message or in a comment."""
    before = re.sub(_SUBSTITUTION, "", match.string[: match.start()])
    is_comment = re.match(r"""[^"']*\s#""", re.sub(_QUOTED, "", before)) is not None
    return is_comment or re.search(_ONLY_PRINTED, before) is not None


@cache
def _knows_pyvrrp(text: str) -> bool:
    """Whether the script is written for both daemons."""
    pattern = r"\b(?:killall|pkill|pidof|pgrep|systemctl|service)\b[^;&|#\n]*\bpyvrrpd?\b"
    return re.search(pattern, without_comments(text)) is not None


def _own_services(case: Case) -> Iterator[ServiceKey]:
    """With nftables_ipvs, a group has a mark, or its addresses if the firewall refuses the rules."""
    pools = list(case.config.virtual_servers)
    firewall = case.config.global_defs.firewall
    if firewall is not None and firewall.nftables_ipvs is not None:
        pools += MarkAllocator({}).apply(pools, firewall)
    for pool in pools:
        yield from pool.services()


def foreign_changes(case: Case) -> Iterator[ConfigProblem]:
    """Scripts that change the IPVS table behind the daemon's back. It leaves other programs' services alone."""
    if not case.config.virtual_servers:
        return

    def is_undone(match: re.Match[str]) -> bool:
        whole_command = re.split(r"[;&|#]", match.string[match.start() :])[0]
        return may_change(whole_command, _own_services(case))

    for use, command, match in _commands(case, _IPVSADM, is_undone):
        message, effect = f"{command} changes the IPVS table", "the daemon undoes the change within 10 s"
        action = match["letter"] or match["word"]
        instead = f"`{_PERSISTENT_COMMANDS.get(action, 'pyvrrp reload')}`"
        if action in _EDITS_SERVER and not case.config.shares_drains:  # the script means only this director
            instead += " or `pyvrrp drain`"
        fix = f"use {instead}, whose changes stay"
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
            works = _succeeds(case, use) if any(daemon.unit for daemon in case.host.daemons) else None
            yield Finding(
                use.span,
                Severity.WARNING,
                message,
                effect,
                f"write `#!{path}` in its first line",
                contradicted_by=works,
            )


def ambiguous_escapes(case: Case) -> Iterator[ConfigProblem]:
    """Commands with backslashes whose arguments depend on the version of keepalived that they were written for."""
    for use in (use for use in case.loaded.scripts if "\\" in use.line):
        if words_in_newer_keepalived(use.line) != split_command(use.written):
            message = f"{use.user}: keepalived 2.3.2 and later read the backslashes in this command differently"
            effect = printable(f"pyvrrpd runs `{join(use.command.words)}`, as keepalived 2.2.7 does")
            fix = "if that is wrong, put the command into a script"
            yield ConfigProblem(use.span, Severity.NOTICE, message, effect, fix)


def _commands(
    case: Case, pattern: str, is_wanted: _Filter | None = None
) -> Iterator[tuple[ScriptUse, str, re.Match[str]]]:
    """The first command in each script that matches, and the beginning of a message about it."""
    for use in case.loaded.scripts:
        for name, text in texts_of(use.command.words, case.programs.read):
            if (found := _find(text, pattern, is_wanted)) is not None:
                line, match = found
                yield use, _quote_command(use, name, line, match), match


def _quote_command(use: ScriptUse, path: str, line: int, match: re.Match[str]) -> str:
    place = f"{path}, line {line}:" if path else "the command"
    return f"{use.user}: {place} `{' '.join(match[0].split())}`"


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
            fix = "write `ping -c 1 -W 1 ADDRESS`"
            yield Finding(use.span, Severity.WARNING, message, effect, fix, contradicted_by=_succeeds(case, use))
        always = why_it_succeeds(text, in_shell=in_shell) or why_it_ends_well(content)
        found = always or why_it_says_nothing(text) or why_it_says_nothing(content)
        if found is not None:
            reason, fix = found
            message = f"{use.user}: {'this command cannot fail: ' if always else ''}{reason}"
            effect = "the check succeeds even if the service is down"
            if not always and (sends_a_request(text) or sends_a_request(content)):
                effect = "the check notices a service that is down, but not one that answers with errors"
            is_guess = bool(always) and _may_report_elsewhere(case, f"{text}\n{content}")
            yield Finding(use.span, Severity.WARNING, message, effect, fix, is_guess=is_guess)
        elif (problem := _finds_own_file(use, case.programs.read)) is not None:
            yield problem


def _succeeds(case: Case, use: ScriptUse) -> Observation:
    scripts = (case.written or case.config).vrrp_scripts
    return trackers_succeed((Tracker.SCRIPT, s.name) for s in scripts if s.script.words == use.command.words)


def _may_report_elsewhere(case: Case, script: str) -> bool:
    """Whether a check may cause a failover through a tracked file or another script, and not by its status."""
    return any(file.file in script for file in case.config.track_files) or bool(re.search(_CALLS_A_SCRIPT, script))


def _giving_up(case: Case) -> Iterator[tuple[VrrpScript, float, bool]]:
    """Yields the scripts that stop the daemon, how long they sleep before, and whether their timeout allows that."""
    for script in (case.written or case.config).vrrp_scripts:
        texts = texts_of(script.script.words, case.programs.read)
        commands = with_values("\n".join(without_comments(text) for _, text in texts), script.script.words[1:])
        if (sleep := sleep_before_giving_up(commands)) is not None:
            yield script, sleep, sleep < seconds(script.timeout or script.interval)


def scripts_that_give_up(case: Case) -> set[str]:
    """Returns the names of the scripts that cause a failover by themselves, whatever their weight is."""
    return {script.name for script, _, is_in_time in _giving_up(case) if is_in_time}


def long_sleeps(case: Case) -> Iterator[ConfigProblem]:
    """Scripts that time out before they stop the daemon. The timeout is a failure, which may still move the VIPs."""
    for script, sleep, is_in_time in _giving_up(case):
        if not is_in_time:
            limit = (
                f"{format_seconds(script.timeout or script.interval)} s{'' if script.timeout else ' (its interval)'}"
            )
            message = f"vrrp_script {script.name} sleeps for {sleep:g} s, but its timeout is {limit}"
            effect = "it is killed before its command that gives up the VIPs, and only counts as failed"
            line = case.block("vrrp_script", script.name).line
            yield case.problem(line, message, effect, f"write `timeout {sleep + 5:.0f}` in this block", word=1)


def shell_errors(case: Case) -> Iterator[ConfigProblem]:
    """Scripts that the daemon runs with success, although their shell prints an error."""
    if case.status is None or case.status.vrrp is None:
        return
    errors = {tracker.name: tracker.stderr for tracker in case.status.vrrp.trackers if tracker.stderr}
    for script in case.config.vrrp_scripts:
        error = errors.get(script.name, "")
        if not (re.fullmatch(_SHELL_ERROR, error) and trackers_succeed([(Tracker.SCRIPT, script.name)])(case)):
            continue
        # Such a condition is never true. Another error may be in a command that decides nothing.
        needs_bash = "[[: not found" in error or (
            "unexpected operator" in error and " == " in command_text(script.script, case.programs.read)
        )
        message = f"vrrp_script {script.name} succeeds, but prints the error `{error}`"
        effect = "it may also succeed when the service is down"
        fix = "the script needs bash: write `#!/bin/bash` in its first line" if needs_bash else "correct the script"
        command, hint = f"pyvrrp show {quote(script.name)}", f"{fix}. This shows its last result"
        yield finding("script-error", message, effect, command, hint=hint, is_guess=not needs_bash)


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
    return ConfigProblem(use.span, Severity.WARNING, message, effect, fix)


@cache
def _shell_script(text: str) -> str:
    """The commands of a shell script. Empty if it is for another interpreter."""
    text = re.sub(r"\A(#!.*) (-[a-z]+) *\n", r"\1\nset \2\n", text)  # as in `#!/bin/sh -e`
    return without_comments(text) if re.match(_SHELL_SCRIPT, text) else ""


@cache
def _find(text: str, pattern: str, is_wanted: _Filter | None = None) -> tuple[int, re.Match[str]] | None:
    """The first command that matches, with its line number."""
    for number, line in enumerate(text.splitlines(), 1):
        if line.lstrip().startswith("#") or len(line) > LINE_MAX:
            continue
        for match in re.finditer(pattern, line):
            if is_wanted is None or is_wanted(match):
                return number, match
    return None
