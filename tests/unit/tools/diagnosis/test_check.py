from __future__ import annotations

import json
import os
import re
import subprocess
import sys
from dataclasses import replace
from pathlib import Path

import pytest

from pyvrrp.errors import ConfigProblem, ProblemClass, Severity, Span
from pyvrrp.tools.diagnosis.check import against_other, check, examine
from pyvrrp.tools.diagnosis.findings.compiler_format import render_problems as render

PYVRRP = Path(sys.executable).parent / "pyvrrp"


def problem(
    text: str = "  state SLAVE",
    column: int = 9,
    length: int = 5,
    *,
    line: int = 3,
    severity: Severity = Severity.ERROR,
    suggestion: str | None = None,
    origin: tuple[str, ...] = (),
) -> ConfigProblem:
    span = Span("k.conf", line, column, length, text, origin)
    return ConfigProblem(span=span, severity=severity, message="wrong", effect="ignored", suggestion=suggestion)


def test_a_problem_is_shown_with_line_and_effect() -> None:
    reported = problem(suggestion="write BACKUP", origin=("included from a.conf:1", "expanded from $X (a.conf:2)"))
    assert render([reported], color=False, width=80) == (
        "k.conf:3:9: error: wrong\n"
        "    3 |   state SLAVE\n"
        "      |         ^^^^^\n"
        "      = effect: ignored\n"
        "      = help: write BACKUP\n"
        "      = expanded from $X (a.conf:2)\n"
        "      = included from a.conf:1\n"
        "1 error; the daemon starts\n"
    )


def caret(text: str, column: int, length: int, width: int = 80) -> tuple[str, str]:
    """The source line and the line with the caret, without the margin."""
    _, line, mark, *_ = render([problem(text, column, length)], color=False, width=width).splitlines()
    return line.partition("| ")[2], mark.partition("| ")[2]


@pytest.mark.parametrize(
    ("text", "column", "length", "line", "mark"),
    [
        ("\tstate X", 8, 1, "        state X", "              ^"),
        ("a\tb", 3, 1, "a       b", "        ^"),
        ("路由 x", 4, 1, "路由 x", "     ^"),
        ("路由 x", 1, 2, "路由 x", "^^^^"),
        ("e\u0301 x", 4, 1, "e\u0301 x", "  ^"),
        ("abc", 4, 1, "abc", "   ^"),
        ("abc", 1, 99, "abc", "^^^"),
        ("", 1, 1, "", ""),
    ],
)
def test_tabs_and_wide_characters_do_not_move_the_caret(
    text: str, column: int, length: int, line: str, mark: str
) -> None:
    if text:
        assert caret(text, column, length) == (line, mark)
    else:
        assert "^" not in render([problem(text, column, length)], color=False, width=80)


def test_a_long_line_is_cut_around_the_problem() -> None:
    line, mark = caret("x" * 300 + " here " + "y" * 300, 302, 4, width=60)
    assert len(line) <= 60
    start = mark.index("^")
    assert line[start : start + mark.count("^")] == "here"
    assert line.startswith("…")


def test_colours_are_optional() -> None:
    assert "\x1b" not in render([problem()], color=False, width=80)
    assert "\x1b[31merror\x1b[0m" in render([problem()], color=True, width=80)


@pytest.mark.parametrize(
    ("severities", "summary"),
    [
        ([], "no problems; the daemon starts"),
        ([Severity.FATAL], "1 fatal error; the daemon does not start"),
        (
            [Severity.ERROR, Severity.ERROR, Severity.WARNING, Severity.NOTICE, Severity.DEPRECATED],
            "2 errors, 1 warning, 1 deprecated spelling, 1 notice; the daemon starts",
        ),
    ],
)
def test_the_summary(severities: list[Severity], summary: str) -> None:
    text = render([problem(severity=severity) for severity in severities], color=False, width=80)
    assert text.splitlines()[-1] == summary


def test_repeated_problems_are_listed_by_line() -> None:
    text = render([problem(line=number) for number in range(1, 31)], color=False, width=80)
    assert text.count("= effect") == 3
    assert "the same 27 times more, in lines 4, 5, 6," in text
    assert text.splitlines()[-1] == "30 errors; the daemon starts"


def test_a_problem_of_the_whole_file_has_no_line() -> None:
    whole = ConfigProblem(span=Span("k.conf", 0), severity=Severity.FATAL, message="no file", effect="no start")
    assert render([whole], color=False, width=80).startswith("k.conf: fatal: no file\n      = effect: no start\n")


def test_control_characters_in_file_names_are_escaped() -> None:
    odd = ConfigProblem(span=Span("k\x1b[2J.conf", 1), severity=Severity.ERROR, message="m", effect="e")
    assert "\x1b" not in render([odd], color=False, width=80)


def test_colours_in_names_do_not_reach_the_terminal() -> None:
    odd = ConfigProblem(
        span=Span("k.conf", 1, text="\x1b[31mred"),
        severity=Severity.ERROR,
        message="\x1b[31mred has no address",
        effect="\x1b[31mred is ignored",
        suggestion="delete \x1b[31mred",
    )
    assert "\x1b[31mred" not in render([odd], color=True, width=200)


CONFIG = """\
vrrp_instance V {
  state BACKUP
  interface %s
  virtual_router_id 5
  virtual_ipaddress {
    10.0.0.1
  }
  @left priority 300
}
"""


def written(folder: Path, interface: str = "lo") -> str:
    path = folder / "keepalived.conf"
    path.write_text(CONFIG % interface)
    return str(path)


def test_a_missing_file_is_an_error(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    """keepalived -t has status 0 here, pyvrrp check has not."""
    assert check(str(tmp_path / "nosuch.conf")) == 6
    assert "the daemon does not start" in capsys.readouterr().out


def test_the_exit_status_is_the_same_as_in_keepalived(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    path = tmp_path / "k.conf"
    for text, status in (("", 0), ("foo\n", 5), ("child_wait_time\n", 2), ("includea nosuch\n", 6)):
        path.write_text(text)
        assert check(str(path)) == status
    assert "1 error; the daemon starts" in capsys.readouterr().out


@pytest.mark.slow
def test_an_error_that_keepalived_does_not_report_changes_the_status(tmp_path: Path) -> None:
    path = tmp_path / "k.conf"
    first = CONFIG % "eth0\n run_unit web"
    second = first.replace("instance V", "instance W").replace("id 5", "id 6").replace("10.0.0.1", "10.0.0.2")
    path.write_text("global_defs {\n dynamic_interfaces\n}\n" + first + second)
    said = subprocess.run([PYVRRP, "check", path], capture_output=True, text=True, check=False)
    assert "run_unit web.service is in V and W" in said.stdout
    assert said.returncode == 1
    assert check(str(path), strict=True) == 5
    assert subprocess.run([f"{PYVRRP}d", "-t", "-f", path], capture_output=True, check=False).returncode == 0


def test_a_script_that_many_checks_use_is_read_once(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    read: list[str] = []
    monkeypatch.setattr("pyvrrp.tools.diagnosis.examinations.read_script", read.append)
    checks = "".join(
        f'real_server 10.0.0.{n} 80 {{\nMISC_CHECK {{\nmisc_path "/bin/true {n}"\n}}\n}}\n' for n in range(9)
    )
    path = tmp_path / "k.conf"
    path.write_text(f"virtual_server 10.0.0.99 80 {{\nlb_algo rr\nlb_kind NAT\nprotocol TCP\n{checks}}}\n")
    check(str(path))
    assert read == ["/bin/true"]


def test_strict_counts_all_problems_except_notices(tmp_path: Path) -> None:
    path = tmp_path / "k.conf"
    path.write_text("")
    assert (check(str(path)), check(str(path), strict=True)) == (0, 5)
    path.write_text("global_defs {\nrouter_id a b\n}\n")
    assert check(str(path), strict=True) == 0


def test_the_config_id_is_passed_on(tmp_path: Path) -> None:
    path = tmp_path / "k.conf"
    path.write_text("@left foo\n")
    assert check(str(path), config_id="left") == 5
    assert check(str(path), config_id="right") == 0


def test_json(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    path = tmp_path / "k.conf"
    path.write_text("global_defs {\n  roter_id x\n}\n")
    status = check(str(path), json_output=True)
    reported = json.loads(capsys.readouterr().out)
    assert (reported["status"], reported["starts"], status) == (5, True, 5)
    assert reported["problems"] == [
        {
            "file": str(path),
            "line": 2,
            "column": 3,
            "length": 8,
            "text": "  roter_id x",
            "origin": [],
            "severity": "error",
            "class": ProblemClass.UNKNOWN_KEYWORD.name,
            "message": "`roter_id` is not a keyword of global_defs",
            "effect": "ignored",
            "suggestion": "did you mean `router_id`?",
        }
    ]


def test_a_missing_interface_is_reported(tmp_path: Path) -> None:
    found = examine(written(tmp_path, "nosuch0"), "right")
    assert [(problem.severity, problem.span.line, problem.span.column) for problem in found] == [
        (Severity.ERROR, 3, 13)
    ]


def test_no_secret_is_printed(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    path = tmp_path / "k.conf"
    path.write_text("vrrp_instance V {\nauthentication {\nauth_pass geheimnis99\nauth_pas geheim2\n}\n}\n")
    for json_output in (True, False):
        check(str(path), json_output=json_output)
    assert "geheim" not in capsys.readouterr().out


def test_long_texts_are_wrapped_to_the_terminal() -> None:
    words = " ".join(["word"] * 40)
    long = ConfigProblem(
        span=Span("k.conf", 3, 1, 1, "x", ("included from " + words,)),
        severity=Severity.ERROR,
        message=words,
        effect=words,
        suggestion=words,
    )
    for color in (False, True):
        text = render([long], color=color, width=60)
        plain = re.sub(r"\x1b\[[0-9;]*m", "", text).splitlines()
        assert max(map(len, plain)) <= 60
        assert " ".join(plain).split().count("word") == 160
    assert plain[0].startswith("k.conf:3:1: error: word word")
    assert plain[1].startswith("    word")


def test_output_to_a_pipe_does_not_wrap() -> None:
    words = " ".join(["word"] * 40)
    long = ConfigProblem(span=Span("k.conf", 3, 1, 1, "x"), severity=Severity.ERROR, message=words, effect=words)
    text = render([long], color=False, width=60, wrap=False).splitlines()
    assert text[0] == f"k.conf:3:1: error: {words}"
    assert text[3] == f"      = effect: {words}"


def test_long_words_are_not_broken() -> None:
    path = "/etc/" + "x" * 80
    long = ConfigProblem(span=Span("k.conf", 0), severity=Severity.ERROR, message=f"no {path} here", effect="e")
    assert path in render([long], color=False, width=40)


def test_advice_does_not_change_the_exit_status(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    path = tmp_path / "k.conf"
    path.write_text("vrrp_instance V {\ninterface lo0\nvirtual_router_id 5\nvirtual_ipaddress {\n10.0.0.1\n}\n}\n")
    check(str(path), json_output=True)
    reported = json.loads(capsys.readouterr().out)
    assert [row["message"] for row in reported["problems"] if row["severity"] == "notice"] == [
        "10.0.0.1 has no prefix length"
    ]
    assert not any("prefix" in problem.message for problem in examine(str(path)))


def test_an_owner_is_compared_with_the_hosts_addresses(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    path = tmp_path / "k.conf"
    text = "vrrp_instance V {\ninterface lo0\nvirtual_router_id 5\npriority 255\nvirtual_ipaddress {\n%s/32\n}\n}\n"
    for address, expected in (("127.0.0.1", 0), ("198.51.100.77", 1)):
        path.write_text(text % address)
        check(str(path))
        assert capsys.readouterr().out.count("is not an address of this machine") == expected


def test_sarif(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    path = tmp_path / "k.conf"
    path.write_text("foo\n")
    assert check(str(path), sarif=True) == 5
    [result] = json.loads(capsys.readouterr().out)["runs"][0]["results"]
    assert result["ruleId"] == "error/unknown-keyword"


def test_against_compares_two_files(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    one, two = tmp_path / "one.conf", tmp_path / "two.conf"
    one.write_text(CONFIG % "eth0")
    two.write_text((CONFIG % "eth0").replace("id 5", "id 6"))
    assert check(str(one), config_id="x", against=[str(two)]) == 1
    reported = capsys.readouterr().out
    assert f"= the other: {two}:4:3: virtual_router_id 6" in reported
    assert reported.endswith("; the two files do not make a pair\n")
    two.write_text((CONFIG % "eth1").replace("state BACKUP", "priority 90"))
    assert check(str(one), config_id="x", against=[str(two)]) == 0
    assert capsys.readouterr().out == "no problems; the two files make a pair\n"
    assert check(str(one), against=[str(tmp_path / "nosuch")]) == 6
    capsys.readouterr()
    two.write_text((CONFIG % "eth1").replace("id 5", "id 5l") + "virtual_server 192.0.2.1 80 {\nlb_algo rr\n}\n")
    assert check(str(one), against=[str(two)]) != 0
    reported = capsys.readouterr().out
    assert "no valid virtual_router_id" in reported
    assert reported.endswith("\n1 fatal error; the two files do not make a pair\n")


def test_one_file_for_both_directors(tmp_path: Path) -> None:
    path = tmp_path / "k.conf"
    router = "vrrp_instance V {\ninterface eth0\nvirtual_router_id 5\n@a priority 101\n@b priority 100\n"
    path.write_text(router + "virtual_ipaddress {\n192.0.2.1/24\n}\n}\n")
    assert against_other(f"a={path}", [f"b={path}"]) == ()
    (same,) = against_other(f"a={path}", [f"a={path}"])
    assert "both have priority 101" in same.message


@pytest.mark.slow
def test_against_compares_any_number_of_files(tmp_path: Path) -> None:
    files = [tmp_path / name for name in ("a", "b", "c")]
    for number, path in enumerate(files):
        path.write_text((CONFIG % "eth0").replace("state BACKUP", f"priority {90 + number}"))
    command = [PYVRRP, "check", "--against", *map(str, files)]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    assert (done.stdout, done.returncode) == ("no problems; the 3 files fit together\n", 0)
    done = subprocess.run([PYVRRP, "check", *map(str, files)], capture_output=True, text=True, check=False)
    assert done.returncode == 2
    assert "to compare directors, add --against" in done.stderr


def test_an_empty_file_is_reported(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    path = tmp_path / "k.conf"
    path.write_text("# nothing\n")
    assert check(str(path)) == 0
    assert "warning: the file contains no configuration" in capsys.readouterr().out


def test_the_worst_problems_come_first(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    path = tmp_path / "k.conf"
    path.write_text("foo\nbar\nvrrp_instance V {\ninterface lo\nvirtual_router_id 5\n}\n")
    check(str(path))
    shown = re.findall(r"^\S+:\d+: (\w+): ", capsys.readouterr().out, re.MULTILINE)
    assert shown == ["fatal", "error", "error", "error", "warning"]
    check(str(path), json_output=True)
    assert [problem["severity"] for problem in json.loads(capsys.readouterr().out)["problems"]] == shown


def test_a_missing_script_is_one_problem(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    path = tmp_path / "k.conf"
    notify = "\n".join(f'notify_{state} "/no/such.sh {state}"' for state in ("master", "backup", "fault", "stop"))
    path.write_text((CONFIG % "eth0").replace("state BACKUP", notify))
    check(str(path))
    reported = capsys.readouterr().out
    assert "error: notify_master, notify_backup, notify_fault and notify_stop of V: /no/such.sh: " in reported
    assert reported.count("such.sh: ") == 1


def test_the_same_mistake_in_several_places_is_shown_for_each(
    capsys: pytest.CaptureFixture[str], tmp_path: Path
) -> None:
    path = tmp_path / "k.conf"
    tracked = "track_interface {\neth1 weight high\neth2 weight high\n}"
    path.write_text((CONFIG % "eth0").replace("state BACKUP", tracked))
    check(str(path))
    assert capsys.readouterr().out.count("error: weight: `high` is not a whole number") == 2


def test_semicolons_are_one_problem(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    path = tmp_path / "k.conf"
    path.write_text(re.sub(r"(?<![{}\n])\n", ";\n", (CONFIG % "eth0").replace("  @left", "  advert_int 2\n  @left")))
    check(str(path))
    reported = capsys.readouterr().out
    assert "fatal: a line does not end with `;`" in reported
    assert reported.count("= help: delete the `;` at the end of all lines, on both directors\n") == 1
    assert reported.endswith("1 fatal error; the daemon does not start\n")


def test_thousands_of_similar_problems_are_summed_up() -> None:
    alike = [replace(problem(line=at), message=f"server 10.0.0.{at} has weight {at}") for at in range(1, 5001)]
    text = render(alike, color=False, width=80)
    assert "4997 similar ones, in lines 4, 5, 6," in text
    assert text.count("\n") < 20


@pytest.mark.slow
def test_standard_input_and_pipes(tmp_path: Path) -> None:
    path = tmp_path / "k.conf"
    path.write_text(CONFIG % "eth0")
    command = f"{PYVRRP} check - --against <(sed 's/id 5/id 6/' {path}) < {path}"
    done = subprocess.run(["bash", "-c", command], capture_output=True, text=True, check=False)
    assert "virtual_router_id is 5 here and 6 there" in done.stdout
    assert done.returncode == 1


@pytest.mark.root
@pytest.mark.parametrize(
    ("module", "command", "last"),
    [
        ("check", "check", "the configuration is not checked"),
        ("effective", "config", "denied; run the command as root"),
    ],
)
def test_a_file_that_only_root_can_read(module: str, command: str, last: str) -> None:
    """The daemon can read it nevertheless."""
    path = Path(f"/run/vrrp-test-{os.getpid()}.conf")
    path.write_text(CONFIG % "eth0")
    path.chmod(0o600)
    try:
        code = f"""if 1:
            import os, sys
            from pyvrrp.tools.diagnosis.{module} import {command}
            os.seteuid(65534)
            sys.exit({command}(sys.argv[1]))"""
        done = subprocess.run([sys.executable, "-c", code, str(path)], capture_output=True, text=True, check=False)
    finally:
        path.unlink()
    assert done.returncode == 6
    assert "run the command as root" in done.stdout + done.stderr
    assert (done.stdout + done.stderr).endswith(f"{last}\n")
