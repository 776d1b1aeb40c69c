from __future__ import annotations

import gzip
import sys

import pytest

from pyvrrp.config import expand
from pyvrrp.config.expand import DEPTH_MAX, REPEATED_MAX, expand_braces
from pyvrrp.errors import ForbiddenError, ProblemClass, Severity
from tests.unit.config.helpers.files import MAIN, MemoryFiles, lines, loaded, only, reported, source


@pytest.mark.parametrize("separator", ["\u2028", "\u2029", "\u0085"])
def test_an_unusual_line_end_within_a_line_is_an_ordinary_character(separator: str) -> None:
    assert source(f"# title\nrouter_id a{separator}b\n").lines[0].text == f"router_id a{separator}b"


def test_lines_have_their_places() -> None:
    expanded = source("a {\n\n   b c  # comment\n}\n")
    assert [(line.number, line.column, line.text) for line in expanded.lines] == [
        (1, 1, "a"),
        (1, 3, "{"),
        (3, 4, "b c"),
        (4, 1, "}"),
    ]
    span = expanded.span(expanded.lines[2], 1)
    assert (span.file, span.line, span.column, span.length) == (MAIN, 3, 6, 1)


@pytest.mark.parametrize(
    "text", ["a {\r\nb c\r\n}\r\n", "a {\n\tb c\n\t}", "a\n{\nb c\n}", "a{\nb c}", "  a  {  b c  }"]
)
def test_different_layouts_have_the_same_result(text: str) -> None:
    assert lines(text) == ["a", "{", "b c", "}"]


def test_replaced_parameters_are_in_the_origin_of_a_line() -> None:
    expanded = source("$IF=eth0\ninterface $IF\n")
    (line,) = expanded.lines
    assert line.text == "interface eth0"
    assert expanded.span(line, 1).origin == (f"expanded from $IF ({MAIN}:1)",)
    assert expanded.span(line, 1).text == "interface $IF"


def test_conditions() -> None:
    text = "@left a\n@^left b\n@right c\n@ d\n@\n@left $X=1\n@^right e ${X}\n"
    assert lines(text, "left") == ["a", "e 1"]
    assert lines("@left @left x", "left") == ["@left x"]


def test_multi_line_definitions() -> None:
    assert lines("$A=one \\\n two\\\n\n# c \\\n$A\n") == ["one", "two"]
    assert lines("$A=one \\\ntwo\nthree\n$A\n") == ["three", "one", "two"]
    assert lines("$A=\\\n one x=$B\n$B=5\npre $A\n") == ["pre one x=5"]
    assert lines("$A=x \\\n") == []


def test_repeats() -> None:
    assert lines("~SEQ(N, 2) ~LST(L, a, b) x$N $L\n") == ["x1 a", "x1 b", "x2 a", "x2 b"]
    assert lines("~SEQ(N, 2) ~LST(L, a, b) x${N}${L}\n") == ["x1a", "x1b", "x2a", "x2b"]
    assert lines("$N=2\n$M=a $I \\\n b $I\n~SEQ(I, $N) $M\n") == ["a 1", "b 1", "a 2", "b 2"]


def test_parameters_can_contain_conditions_and_repeats() -> None:
    assert lines("$C=@left\n${C} x\n$T=~SEQ(I, 2) y ${I}\n$T\n", "left") == ["x", "y 1", "y 2"]


def test_includes() -> None:
    text = "a\ninclude sub*.conf\nb\n"
    assert lines(text, sub1="one\n", sub2="two\n$X=3\n") == ["a", "one", "two", "b"]
    expanded = source("include one.conf\n", one="include two.conf\n", two="x\n")
    span = expanded.span(expanded.lines[0])
    assert span.file == "/etc/two.conf"
    assert span.origin == (f"included from {MAIN}:1", "included from /etc/one.conf:1")
    assert lines("$X=1\n@host include {one,two}.conf\n", one="a ${X}\n", two="b ${X}\n") == ["a 1", "b 1"]


@pytest.mark.parametrize(
    ("line", "severity"),
    [
        ("include no.conf", Severity.WARNING),
        ("includer no.conf", Severity.WARNING),
        ("includem no.conf", Severity.FATAL),
        ("includem no*.conf", Severity.WARNING),
        ("includew no*.conf", Severity.FATAL),
        ("includeb {one,no}.conf", Severity.FATAL),
        ("includea no.conf", Severity.FATAL),
        ("include bad.conf", Severity.WARNING),
        ("includer bad.conf", Severity.FATAL),
        ("global_defs {\ninclude_check +match\n}\ninclude no.conf", Severity.FATAL),
        ("global_defs {\ninclude_check\ninclude_check -match\n}\ninclude no.conf", Severity.WARNING),
    ],
)
def test_severity_of_a_missing_include(line: str, severity: Severity) -> None:
    problem = only(source(line, one="x", bad=None).problems)
    assert problem.severity is severity
    assert problem.kind is (ProblemClass.FILE_NOT_FOUND if severity is Severity.FATAL else ProblemClass.OK)


def test_the_file_of_saved_servers_may_be_missing() -> None:
    assert source("include pyvrrp-servers.conf").problems == []
    assert only(source("includem pyvrrp-servers.conf").problems).severity is Severity.FATAL


def test_a_missing_main_file() -> None:
    problem = only(expand("/no", MemoryFiles({}), "h", {}).problems)
    assert (problem.severity, problem.kind, problem.span.line) == (Severity.FATAL, ProblemClass.OK, 0)
    problem = only(expand("/bad", MemoryFiles({"/bad": None}), "h", {}).problems)
    assert problem.severity is Severity.FATAL
    assert "not a regular file" in problem.message


def test_several_main_files_are_one_configuration() -> None:
    files = MemoryFiles({"/e/1": "a", "/e/2": "b", "/e/3": None})
    expanded = expand("/e/*", files, "h", {})
    assert [line.text for line in expanded.lines] == ["a", "b"]
    assert [problem.severity for problem in expanded.problems] == [Severity.ERROR, Severity.WARNING]


@pytest.mark.parametrize(
    "text",
    [
        "$A=$A\nx $A\n",
        "$A=${B}\n$B=${A}\nx $A\n",
        "$A=x \\\n$A\n$A\n",
        "include keepalived.conf\n",
        "include one.conf\n",
        "~SEQ(A, 1, 2\n",
        "a\0b\n",
    ],
)
def test_lines_with_which_keepalived_hangs_are_reported(text: str) -> None:
    expanded = source(text, one="include keepalived.conf\n")
    assert expanded.problems
    assert all(problem.span.line for problem in expanded.problems)


def test_the_number_of_repeated_lines_is_limited() -> None:
    expanded = source("~SEQ(A, 100000000) x\n")
    assert only(expanded.problems).severity is Severity.FATAL
    assert len(expanded.lines) <= REPEATED_MAX


@pytest.mark.parametrize(
    "line",
    [
        "~SEQ(X, 1, 10000000000) w$X",
        "~SEQ(X, 2147483647) w$X",
        "~SEQ(A, 0, 7) ~SEQ(B, 0, 31) ~SEQ(C, 1, 254) $LINES",
        "~SEQ(A, 0, 999) ~LST(B, 1, 2, 3) ${LINES}",
        "~SEQ(A, 1, 1000) ~SEQ(B, 1, 1000) ~SEQ(C, $A, 1000) x",
    ],
)
def test_too_many_repeated_lines_are_refused_before_they_are_made(line: str) -> None:
    lines = "".join(f"x{number} \\\n" for number in range(100))
    expanded = source(f"$LINES= \\\n{lines}\n{line}\n")
    assert [problem.severity for problem in expanded.problems] == [Severity.FATAL]
    assert len(expanded.lines) <= 100


def test_a_repeat_at_the_limit(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(sys.modules["pyvrrp.config.expand"], "REPEATED_MAX", 60)
    assert len(source("~SEQ(A, 1, 60) x$A\n").lines) == 60
    assert source("~SEQ(A, 1, 10) ~SEQ(B, 5, 1, 9) x\n").problems == []
    assert len(source("~SEQ(A, 1, 61) x$A\n").problems) == 1


def test_too_many_repeated_lines_are_the_only_problem(monkeypatch: pytest.MonkeyPatch) -> None:
    """Not the brace after them."""
    monkeypatch.setattr(sys.modules["pyvrrp.config.expand"], "REPEATED_MAX", 50)
    text = "virtual_server_group marks {\n~SEQ(N, 1, 60) fwmark $N\n~SEQ(N, 1, 60) fwmark 2$N\n}\nglobal_defs {\n}\n"
    assert reported(loaded(text).problems) == [
        (2, Severity.FATAL, "repeats and multi-line parameters produce more than 50 lines")
    ]


def test_the_depth_of_nesting_is_limited() -> None:
    definitions = "".join(f"$A{n}=x \\\n$A{n + 1}\n" for n in range(DEPTH_MAX + 5))
    assert only(source(f"{definitions}$A0\n").problems).kind is ProblemClass.GENERAL


def test_undefined_parameters_and_wrong_bytes_are_reported() -> None:
    assert reported(source("x $NO\n").problems) == [(1, Severity.NOTICE, "parameter NO is not defined")]
    expanded = source(b"router_id \xe9t\xe9 # \xff\n# \xff\n")
    assert only(expanded.problems).severity is Severity.NOTICE
    assert expanded.lines[0].text.encode("utf-8", "surrogateescape") == b"router_id \xe9t\xe9"


def test_braces_of_patterns() -> None:
    assert expand_braces("a{b,c{d,e}}f") == ["abf", "acdf", "acef"]
    assert expand_braces("a{b}c") == ["a{b}c"]
    assert len(expand_braces("{a,b}" * 30)) <= 1000


def test_a_parameter_that_is_defined_for_other_hosts() -> None:
    text = "@lb-1 $P=150\n@lb-2 $P=100\nvrrp_instance V {\ninterface eth0\nvirtual_router_id 5\npriority $P\n"
    problem = only(loaded(text + "virtual_ipaddress {\n10.0.0.1\n}\n}\n").problems)
    assert problem.message == "parameter P is defined for lb-1 and lb-2 only, and this machine is host"
    assert "@host $P=" in (problem.suggestion or "")
    assert problem.effect == "`priority` is ignored; the default is used: 100"


@pytest.mark.parametrize(
    ("name", "message"),
    [
        ("$%s", "parameter %s is not defined"),
        ("${%s}", "parameter %s is not defined"),
        ("{{ %s }}", "`{{ %s }}` was not filled in: this file is a template"),
        ("{{%s}}", "`{{%s}}` was not filled in: this file is a template"),
        ("{%% %s %%}", "`{%% %s %%}` was not filled in: this file is a template"),
    ],
)
def test_a_template_that_was_not_filled_in_has_one_problem_for_each_placeholder(name: str, message: str) -> None:
    text = f"interface eth0\nstate {name}\npriority {name}\nvirtual_router_id {name}\nvirtual_ipaddress {{\n{name}\n}}"
    found = loaded(f"vrrp_instance V {{\n{text}\n}}\n" % ("STATE", "PRIORITY", "ID", "ADDRESS")).problems
    assert reported(found) == [
        (3, Severity.ERROR, message % "STATE"),
        (4, Severity.ERROR, message % "PRIORITY"),
        (5, Severity.FATAL, message % "ID"),
        (7, Severity.ERROR, message % "ADDRESS"),
    ]


@pytest.mark.parametrize(
    ("commands", "notices"),
    [("a=$(id); id $a -u", 0), ("a=1; id $b $a", 1), ("x --a=1 $a y", 1), ("a=$a check", 1), ("a=${a} check", 1)],
)
def test_a_variable_that_the_command_sets_is_no_parameter(commands: str, notices: int) -> None:
    assert len(source(f"vrrp_script s {{\nscript \"/bin/sh -c '{commands}'\"\n}}\n").problems) == notices


def test_placeholders_in_quotes_belong_to_the_command() -> None:
    script = "\"/usr/bin/docker inspect -f '{{.State.Running}}' ${NAME}\""
    problem = only(source(f"vrrp_script s {{\nscript {script}\n}}\n").problems)
    assert (problem.severity, problem.message, problem.suggestion) == (
        Severity.NOTICE,
        "parameter NAME is not defined",
        None,
    )


@pytest.mark.parametrize(
    ("line", "message", "suggestion"),
    [
        ("$VIP/24", "parameter VIP is not replaced: other text follows it", "write `${VIP}`"),
        ('"$VIP"', "parameter VIP is not replaced: other text follows it", "write `${VIP}`"),
        ("$VPI", "parameter VPI is not defined", "did you mean `VIP`?"),
    ],
)
def test_an_undefined_parameter_in_an_address(line: str, message: str, suggestion: str) -> None:
    instance = (
        f"vrrp_instance V {{\ninterface eth0\nvirtual_router_id 5\nvirtual_ipaddress {{\n10.0.0.2\n{line}\n}}\n}}\n"
    )
    problem = only(loaded(f"$VIP=10.0.0.1\n{instance}").problems)
    assert (problem.message, problem.suggestion, problem.severity) == (message, suggestion, Severity.ERROR)


def test_a_default_value_in_shell_syntax() -> None:
    problem = next(
        problem for problem in loaded("vrrp_instance V {\npriority ${P:-100}\n}\n").problems if problem.span.line == 2
    )
    assert problem.message == "`${P:-100}` is shell syntax, which is not supported for parameters"
    assert problem.suggestion == "define `$P=100` in a line before, and write `${P}`"


class ClosedDirectory(MemoryFiles):
    """Files in /closed may exist, but the user may not enter it."""

    def read(self, path: str) -> bytes:
        if path.startswith("/closed/"):
            raise ForbiddenError("permission denied")
        return super().read(path)


def test_a_compressed_file_is_not_read() -> None:
    """It can be an old copy beside the files that are included."""
    packed = gzip.compress(b"use_pid_dir")
    reason = "it is compressed (gzip): decompress it first"
    files = MemoryFiles({MAIN: "include /d/*\n", "/d/a": packed, "/packed": packed})
    (problem,) = expand(MAIN, files, "host", {}).problems
    assert (problem.message, problem.damage) == (f"/d/a cannot be included: {reason}", False)
    (problem,) = expand("/packed", files, "host", {}).problems
    assert (problem.message, problem.severity) == (f"/packed cannot be read: {reason}", Severity.FATAL)
    assert problem.kind is ProblemClass.UNKNOWN_KEYWORD, "the exit status is that of keepalived"


def test_a_closed_directory_may_have_the_file() -> None:
    files = ClosedDirectory({MAIN: "include /closed/*.conf\n"})
    for path, message in (
        ("/closed/k.conf", "/closed/k.conf cannot be read: permission denied"),
        (MAIN, "/closed/*.conf cannot be included: permission denied"),
    ):
        assert [problem.message for problem in expand(path, files, "host", {}).problems] == [message]


@pytest.mark.parametrize(
    ("path", "message"),
    [
        ("/my file", "configuration file /my file does not exist: `pyvrrp init '/my file'` writes a first one"),
        ("/none/*.conf", "no configuration file matches /none/*.conf"),
    ],
)
def test_the_cure_for_a_missing_file_is_a_command_that_works(path: str, message: str) -> None:
    assert [problem.message for problem in expand(path, MemoryFiles({}), "host", {}).problems] == [message]
