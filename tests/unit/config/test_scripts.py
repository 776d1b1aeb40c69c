from __future__ import annotations

import re
from dataclasses import dataclass, field

import pytest

from pyvrrp.config.load import load
from pyvrrp.config.scripts import Finding, ScriptKind, Weakness, script_problems
from pyvrrp.errors import ConfigProblem, ProblemClass, Severity
from tests.unit.config.helpers.files import source

INSTANCE = "vrrp_instance V {\ninterface eth0\nvirtual_router_id 5\n%s\nvirtual_ipaddress {\n10.0.0.1\n}\n}\n"
TRACKED = 'vrrp_script chk {\nscript "/prog"\n%s\n}\n' + INSTANCE % "track_script {\nchk\n}"
NOTIFYING = INSTANCE % 'notify_master "/prog"'
SECURE = "global_defs {\nenable_script_security\n%s\n}\n"


@dataclass
class Machine:
    """A machine with the users root and nobody. `finding` is the result for each program."""

    finding: Finding = field(default_factory=Finding)
    has_default: bool = False
    sh: str = "bash"
    asked: list[tuple[str, int, int]] = field(default_factory=list)

    def account(self, user: str | None, group: str | None) -> tuple[int, int] | str:
        if user is None and not self.has_default:
            raise KeyError
        ids = {None: 77, "root": 0, "nobody": 99}
        return (ids[user], ids[user]) if user in ids else f"there is no user {user}"

    def shell(self) -> str:
        return self.sh

    def inspect(self, program: str, uid: int, gid: int) -> Finding:
        self.asked.append((program, uid, gid))
        return self.finding


def judge(text: str, machine: Machine) -> list[ConfigProblem]:
    loaded = load(source(text))
    return list(script_problems(loaded.scripts, loaded.config.global_defs.scripts, machine))


@pytest.mark.parametrize("text", [TRACKED % "", NOTIFYING])
def test_any_script_without_enable_script_security_is_reported(text: str) -> None:
    (problem,) = judge(text, Machine())
    assert problem.kind is ProblemClass.SECURITY
    assert problem.severity is Severity.WARNING
    assert judge(SECURE % "script_user root" + text, Machine()) == []


@pytest.mark.parametrize(("text", "kind"), [(TRACKED % "", ProblemClass.GENERAL), (NOTIFYING, ProblemClass.OK)])
def test_a_missing_script_is_reported_once(text: str, kind: ProblemClass) -> None:
    (problem,) = judge(text, Machine(Finding(missing="/prog: No such file or directory")))
    assert (problem.kind, problem.severity) == (kind, Severity.ERROR)
    assert "No such file" in problem.message


@pytest.mark.parametrize(("text", "kind"), [(TRACKED % "", ProblemClass.GENERAL), (NOTIFYING, ProblemClass.OK)])
def test_a_script_that_others_can_change_is_ignored_with_enable_script_security(text: str, kind: ProblemClass) -> None:
    machine = Machine(Finding(weakness=Weakness("/prog", "is owned by deploy", "chown root /prog")))
    (problem,) = judge(SECURE % "script_user root" + text, machine)
    assert (problem.kind, problem.suggestion) == (kind, "chown root /prog")
    assert "not run" in problem.effect
    violation, weak = judge(text, machine)
    assert violation.kind is ProblemClass.SECURITY
    assert (weak.kind, weak.severity) == (ProblemClass.OK, Severity.WARNING)


@pytest.mark.parametrize("text", [TRACKED % "", NOTIFYING])
def test_enable_script_security_needs_an_account(text: str) -> None:
    (problem,) = judge(SECURE % "" + text, Machine())
    assert problem.kind is ProblemClass.GENERAL
    assert judge(SECURE % "" + text, Machine(has_default=True)) == []


@pytest.mark.parametrize("has_default", [False, True])
@pytest.mark.parametrize(("text", "user"), [(TRACKED, ""), (TRACKED, "user nobody"), (NOTIFYING + "%s", "")])
def test_after_the_advice_for_script_security_all_scripts_run(text: str, user: str, has_default: bool) -> None:
    machine = Machine(has_default=has_default)
    (problem,) = judge(text % user, machine)
    written = re.findall("`(.*?)`", problem.suggestion or "")
    assert ("script_user root" in written) == (not user and not has_default)
    before = set(machine.asked)
    assert judge("global_defs {\n" + "\n".join(written) + "\n}\n" + text % user, machine) == []
    assert set(machine.asked) == before, "with the same user"


def test_the_user_of_a_script() -> None:
    machine = Machine()
    judge(TRACKED % "user nobody", machine)
    judge(INSTANCE % 'notify "/prog x" nobody', machine)
    judge("global_defs {\nscript_user nobody\n}\n" + NOTIFYING, machine)
    judge(NOTIFYING, machine)
    assert machine.asked == [("/prog", 99, 99)] * 3 + [("/prog", 0, 0)]


def test_unknown_accounts() -> None:
    (tracked,) = judge(TRACKED % "user gone", Machine())
    (notifying,) = judge(INSTANCE % 'notify "/prog" gone', Machine())
    assert (tracked.kind, notifying.kind) == (ProblemClass.GENERAL, ProblemClass.OK)
    (default,) = judge("global_defs {\nscript_user gone\n}\n" + INSTANCE % "", Machine())
    assert (default.kind, default.span.line, default.suggestion) == (ProblemClass.GENERAL, 2, None)
    (usual,) = judge("global_defs {\nscript_user keepalived_script\n}\n" + INSTANCE % "", Machine())
    assert usual.suggestion == "useradd --system keepalived_script"


def test_redirections_have_no_script_file() -> None:
    assert judge(TRACKED.replace("/prog", "</etc/passwd") % "", Machine()) == []


def test_commands_have_their_places() -> None:
    text = NOTIFYING + NOTIFYING + 'virtual_server 10.0.0.1 80 {\nquorum_up "/up"\nreal_server 10.0.0.2 80 {\n'
    text += 'MISC_CHECK {\nmisc_path "/misc a"\nuser nobody\n}\n}\n}\n'
    first, second, third = load(source(text)).scripts
    assert (first.user, first.kind, first.span.line) == ("notify_master of V", ScriptKind.NOTIFY, 4)
    assert (second.kind, second.command.words) == (ScriptKind.NOTIFY, ("/up",))
    assert (third.kind, third.command.words, third.command.user) == (ScriptKind.CHECK, ("/misc", "a"), "nobody")


def script(command: str, machine: Machine | None = None) -> list[ConfigProblem]:
    """The problems of a vrrp_script, without script security."""
    text = (TRACKED % "").replace('"/prog"', command)
    loaded = load(source(SECURE % "script_user root" + text))
    found = script_problems(loaded.scripts, loaded.config.global_defs.scripts, machine or Machine())
    return [*loaded.problems, *found]


@pytest.mark.parametrize(
    ("command", "word"),
    [
        ("/usr/bin/test -e /a && /usr/bin/test -e /b", "&&"),
        ("/bin/echo x | grep y", "|"),
        ("/bin/a || /bin/b", "||"),
        ("/bin/a; /bin/b", "/bin/a;"),
        ("/bin/a &", "&"),
        ("/usr/bin/test $(date +%H) -gt 8", "$(date"),
        ("/usr/bin/test `date` x", "`date`"),
        ("/usr/bin/test -e /a ||/bin/b", "||/bin/b"),
        ("/usr/bin/test -e /a||/bin/b", "/a||/bin/b"),
        ("/usr/bin/test -e /a &&/bin/b", "&&/bin/b"),
        ("/sbin/ip addr|grep x", "addr|grep"),
        ("/sbin/ip addr |/bin/grep x", "|/bin/grep"),
        ("/sbin/ip addr| /bin/grep x", "addr|"),
        ("/bin/a b;/bin/c", "b;/bin/c"),
        ("/bin/a ;/bin/c", ";/bin/c"),
        ("/bin/a x&/bin/c", "x&/bin/c"),
        ("/bin/a x&", "x&"),
        ("/bin/a 2>/dev/null|grep x", "2>/dev/null|grep"),
    ],
)
def test_a_command_that_needs_a_shell_is_refused(command: str, word: str) -> None:
    (problem,) = script(f'"{command}"')
    assert problem.severity is Severity.ERROR
    assert problem.message == f"script of chk: `{word}` needs a shell, and no shell runs this command"
    assert problem.suggestion == f"write `script \"/bin/sh -c '{command}'\"`"


@pytest.mark.parametrize(
    "command",
    ["exit 0", "cd /", "! pidof x", "VAR=x /bin/true", "~/x", "(exit 0)", "$(x)", "<x", "/a;/b", "/a||/b", "/a>/b"],
)
def test_shell_syntax_is_not_reported_as_a_missing_program(command: str) -> None:
    (problem,) = script(f'"{command}"', Machine(Finding(missing="there is no such program in PATH")))
    assert "needs a shell" in problem.message
    assert problem.suggestion == f"write `script \"/bin/sh -c '{command}'\"`"
    assert problem.kind is ProblemClass.GENERAL


@pytest.mark.parametrize("word", [">/dev/null", "2>&1", "x>/dev/null", "/run/*.pid", "~/flag", "$USER", "nginx;"])
def test_shell_syntax_in_arguments_is_a_warning(word: str) -> None:
    (problem,) = script(f'"/bin/pidof nginx {word}"')
    assert problem.severity is Severity.WARNING
    assert problem.effect == f"/bin/pidof gets `{word}` as an argument"


@pytest.mark.parametrize(
    "command",
    [
        "/bin/sh -c 'a && b | c; d $(e)'",
        "/bin/pgrep -f java|tomcat",
        "/bin/pgrep -f /opt/java.*jar",
        "/bin/mysql -e 'commit;'",
        "/lib/check_http -u /status?full&x=1",
        "/usr/bin/curl http://localhost/a?b=1&c=2;d",
        "/bin/pgrep -x nginx|apache2|httpd",
    ],
)
def test_commands_without_shell_syntax(command: str) -> None:
    assert script(f'"{command}"') == []


def test_a_redirection_runs_in_a_shell_as_with_keepalived() -> None:
    assert script('"</etc/passwd"', Machine(sh="dash")) == []
    assert script('"</dev/tcp/127.0.0.1/80"') == []
    (problem,) = script('"</dev/tcp/127.0.0.1/80"', Machine(sh="dash"))
    assert (problem.severity, problem.effect) == (Severity.WARNING, "the command always fails")
    assert problem.suggestion == "write `script \"/bin/bash -c '</dev/tcp/127.0.0.1/80'\"`"


def test_arguments_of_a_command_without_quotes_are_ignored() -> None:
    (problem,) = script("/usr/bin/killall -0 haproxy")
    assert problem.severity is Severity.WARNING
    assert problem.effect == "`-0` and `haproxy` are ignored"
    assert problem.suggestion == 'put the whole command in quotes: `script "/usr/bin/killall -0 haproxy"`'
    (problem,) = judge(INSTANCE % "notify_master /x master now", Machine())
    assert problem.message == "notify_master of V: there is no user master"
    assert problem.suggestion == 'put the whole command in quotes: `notify_master "/x master now"`'


@pytest.mark.parametrize("kind", ["notify", "vrrp_notify", "lvs_notify"])
def test_the_script_of_a_fifo_gets_its_name_by_itself(kind: str) -> None:
    text = f'global_defs {{\n{kind}_fifo /run/f\n{kind}_fifo_script "/x %s"\n}}\n'
    (problem,) = load(source(text % "-v /run/f")).problems
    assert (problem.span.line, problem.suggestion) == (3, "delete `/run/f`")
    assert load(source(text % "-v")).problems == ()


def test_a_script_without_an_interpreter_line() -> None:
    (problem,) = script('"/prog"', Machine(Finding(is_bare_text=True)))
    assert (problem.severity, problem.suggestion) == (Severity.WARNING, "write `#!/bin/sh` in its first line")


def test_a_script_that_cannot_start_and_one_that_always_fails() -> None:
    (problem,) = script('"/prog"', Machine(Finding(refused="/prog cannot run: no shell", cure="install it")))
    assert (problem.severity, problem.kind, problem.suggestion) == (Severity.ERROR, ProblemClass.OK, "install it")
    assert problem.effect == "it is not run, and no instance tracks it"
    (problem,) = script('"/prog"', Machine(Finding(failing="/prog cannot run: no python2", cure="install it")))
    assert (problem.severity, problem.effect) == (Severity.WARNING, "it always fails")


def test_the_name_of_a_fifo_behind_its_script() -> None:
    text = SECURE % "script_user root\nvrrp_notify_fifo /run/x\nvrrp_notify_fifo_script /prog %s" + INSTANCE % ""
    suggestions = []
    for words in ("/run/x", "--fifo /run/x"):
        (problem,) = judge(text % words, Machine())
        suggestions.append(problem.suggestion)
    assert suggestions == [
        "delete `/run/x`: the script gets the name of the FIFO by itself",
        'put the whole command in quotes: `vrrp_notify_fifo_script "/prog --fifo /run/x"`',
    ]


def test_a_missing_interpreter_comes_before_a_weak_mode() -> None:
    finding = Finding(failing="/prog cannot run: no python2", weakness=Weakness("/prog", "is owned by a", "chown"))
    text = INSTANCE % "notify_master /prog"
    assert "it always fails" in [problem.effect for problem in judge(text, Machine(finding))]


@pytest.mark.parametrize("ending", [" || exit 1", "  ||  exit  255 ", " ||exit 3", "||exit 2"])
@pytest.mark.parametrize(
    "check", ["systemctl is-active web", "/usr/bin/systemctl -q is-active a b", "/bin/systemctl is-active web --quiet"]
)
def test_a_final_exit_after_systemctl_is_active_is_ignored(check: str, ending: str) -> None:
    assert script(f'"{check}{ending}"') == []
    (tracked,) = load(source((TRACKED % "").replace("/prog", check + ending))).config.vrrp_scripts
    assert tracked.script.words == tuple(check.split())


@pytest.mark.parametrize(
    "command",
    [
        "systemctl is-active web || exit 0",
        "systemctl is-active web || exit 256",
        "systemctl is-active web || exit",
        "systemctl is-active web || exit 1; true",
        "systemctl is-active web && exit 0 || exit 1",
        "systemctl is-active web >/dev/null || exit 1",
        "systemctl is-active a || systemctl is-active b || exit 1",
        "systemctl is-active `unit` || exit 1",
        "systemctl is-active --quiet || exit 1",
        "systemctl status web || exit 1",
        "/bin/other is-active web || exit 1",
        "/bin/pidof web || exit 1",
    ],
)
def test_other_commands_with_a_final_exit_are_refused(command: str) -> None:
    (problem,) = script(f'"{command}"')
    assert problem.severity is Severity.ERROR


@pytest.mark.parametrize(
    "text",
    [NOTIFYING, 'virtual_server 10.0.0.1 80 {\nreal_server 10.0.0.2 80 {\nMISC_CHECK {\nmisc_path "/prog"\n}\n}\n}\n'],
)
def test_a_final_exit_is_refused_outside_of_a_vrrp_script(text: str) -> None:
    text = text.replace("/prog", "systemctl is-active web || exit 1")
    (problem,) = judge(SECURE % "script_user root" + text, Machine())
    assert problem.severity is Severity.ERROR
