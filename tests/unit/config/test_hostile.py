"""Malicious configuration files are read quickly and lead to a limited number of problems."""

from __future__ import annotations

import time
from importlib import import_module

import pytest

from pyvrrp.config import exit_status, load
from pyvrrp.config.expand import LONGEST
from pyvrrp.config.language.problems import SHOWN_MAX
from pyvrrp.errors import Severity
from pyvrrp.tools.diagnosis.findings.compiler_format import render_problems as render
from tests.unit.config.helpers.files import source

EXPAND = import_module("pyvrrp.config.expand")
MEGABYTE = 1_000_000
SOON = 60.0
"""Seconds. Without limits, these files would take hours."""
REPEATED_MAX = 10_000
"""Lower than the real limit, so that the tests take less time."""

CASES: dict[str, str | bytes] = {
    "a repeat of a billion": "~SEQ(I,1000000000) k$I",
    "repeats in repeats": "~SEQ(I,1000) ~SEQ(J,1000) ~SEQ(K,1000) k$I$J$K",
    "a repeated long line": "~SEQ(I,1000000000) k$I " + "a" * 60_000,
    "repeated braces": "~SEQ(I,1000000000) " + "{" * 1000,
    "lines that double": "$A0=k\\\nl\n" + "".join(f"$A{i}=$A{i - 1}\\\n$A{i - 1}\n" for i in range(1, 60)) + "$A59",
    "values that double": "$A0=k\n" + "".join(f"$A{i}=${{A{i - 1}}}${{A{i - 1}}}\n" for i in range(1, 60)) + "${A59}",
    "lines that lead back": "$A=k\\\n$A\n$A",
    "a value that leads back": "$A=x ${A}${A}\n${A}",
    "deep blocks": "virtual_server 10.0.0.1 80 {\n" * 50_000,
    "deep braces": "{\n" * 100_000,
    "closing braces": "}\n" * 100_000,
    "a line of braces": "}" * LONGEST,
    "a line of references": "${U}" * (LONGEST // 4),
    "a line of values": "~LST(A" + ",b" * (LONGEST // 2 - 10) + ") k$A",
    "an include of braces": "include " + "{a,b}" * 1000,
    "an include of open braces": "include " + "{a," * 20_000,
    "a megabyte in a word": "a" * MEGABYTE,
    "megabytes of quotes": '"' * MEGABYTE,
    "megabytes of backslashes": "\\" * MEGABYTE,
    "megabytes of NUL": "\0" * MEGABYTE,
    "megabytes of no UTF-8": b"\xff" * MEGABYTE,
    "lines of no UTF-8": b"k \xff\n" * 20_000,
    "unknown keywords": "".join(f"x{i}\n" for i in range(20_000)),
    "digits": "vrrp_instance V {\nvirtual_router_id " + "9" * 60_000 + "\n}",
    "a file that includes itself": "include keepalived.conf\n" * 1000,
}


@pytest.mark.slow
@pytest.mark.parametrize("name", CASES)
def test_hostile_files_are_read_quickly(name: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(EXPAND, "REPEATED_MAX", REPEATED_MAX)
    began = time.process_time()
    expanded = source(CASES[name])
    loaded = load(expanded)
    text = render(loaded.problems, color=False, width=80)
    assert time.process_time() - began < SOON
    assert loaded.problems
    assert exit_status(loaded.problems) in (0, 5)
    assert len(expanded.lines) <= REPEATED_MAX + len(CASES[name].splitlines()) + LONGEST
    assert len(loaded.problems) <= SHOWN_MAX + 10
    assert len(text) < 50 * MEGABYTE


def test_the_size_of_included_files_is_limited(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(EXPAND, "SIZE_MAX", MEGABYTE)
    files = {f"f{i}": f"include f{i + 1}.conf\n" * 10 for i in range(40)}
    began = time.process_time()
    expanded = source("include f0.conf\n", "host", **files)
    assert time.process_time() - began < SOON
    assert any("all files together are larger than" in problem.message for problem in expanded.problems)


def test_only_nested_includes_count_as_nested() -> None:
    many = {f"part{i}": f"~LST(N,{i}) k$N\n" for i in range(200)}
    expanded = source("include part*.conf\n", "host", **many)
    assert not expanded.problems
    assert len(expanded.lines) == 200

    deep = {f"f{i}": f"include f{i + 1}.conf\nk{i}\n" for i in range(70)}
    expanded = source("include f0.conf\n", "host", **deep)
    assert [problem.message for problem in expanded.problems] == [EXPAND.TOO_DEEP]
    assert len(expanded.lines) == 63


def test_parameters_that_refer_to_themselves_twice() -> None:
    """Each use would make two more."""
    began = time.process_time()
    expanded = source("$M=a$M\\\nb$M\n_$M\nfoo\n")
    assert time.process_time() - began < SOON
    assert [problem.message for problem in expanded.problems] == [EXPAND.TOO_DEEP]
    assert [line.text for line in expanded.lines] == ["foo"]


@pytest.mark.slow
def test_the_number_of_problems_is_limited() -> None:
    text = "foo\n" * (SHOWN_MAX + 100) + 'bar "\ninclude nothing\nincluder bad.conf\nvrrp_instance\n'
    problems = load(source(text, bad=None)).problems
    assert len(problems) < SHOWN_MAX + 10
    assert exit_status(problems) in (2, 6)
    assert {p.severity for p in problems} >= {Severity.ERROR, Severity.FATAL, Severity.NOTICE}
    assert "more problems" in problems[-1].message


def test_a_very_long_line_is_not_in_messages() -> None:
    (problem,) = load(source("foo " + "a" * 5000)).problems[1:]
    assert problem.span.text == ""
    assert "foo" in render([problem], color=False, width=80)
