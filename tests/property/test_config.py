"""Any file can be read. Mistakes in it become problems, never exceptions."""

from __future__ import annotations

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from pyvrrp.config import exit_status, load
from pyvrrp.errors import Severity
from pyvrrp.tools.diagnosis.findings.compiler_format import render_problems as render
from tests.profiles import examples
from tests.property.helpers.strategies import ARGUMENTS, LINES
from tests.unit.config.helpers.files import source
from tests.unit.config.helpers.reference import TEXT


def judge(text: str | bytes) -> None:
    expanded = source(text, one="include keepalived.conf\nfoo\n")
    loaded = load(expanded)
    assert exit_status(loaded.problems) in (0, 2, 4, 5, 6)
    assert render(loaded.problems, color=True, width=80)
    for problem in loaded.problems:
        assert problem.message
        assert problem.effect
        assert problem.span.column >= 1
        assert problem.span.length >= 1
        assert problem.severity is not Severity.NOTICE or problem.kind <= 14


@given(st.binary(max_size=400))
def test_any_bytes(data: bytes) -> None:
    judge(data)


@given(st.text(max_size=400))
def test_any_text(text: str) -> None:
    judge(text.encode("utf-8", "replace"))


@settings(max_examples=examples(300))
@given(LINES)
def test_keywords_in_any_order(lines: list[str]) -> None:
    judge("\n".join(lines).encode("utf-8", "replace"))


REFERENCE = TEXT.splitlines(keepends=True)


@pytest.mark.slow
@settings(max_examples=examples(300))
@given(st.data())
def test_the_reference_configuration_with_random_changes(data: st.DataObject) -> None:
    lines = list(REFERENCE)
    for _ in range(data.draw(st.integers(1, 4))):
        at = data.draw(st.integers(0, len(lines) - 1))
        match data.draw(st.sampled_from(["drop", "repeat", "swap", "cut", "insert", "replace"])):
            case "drop":
                lines[at] = ""
            case "repeat":
                lines.insert(at, lines[data.draw(st.integers(0, len(lines) - 1))])
            case "swap":
                other = data.draw(st.integers(0, len(lines) - 1))
                lines[at], lines[other] = lines[other], lines[at]
            case "cut":
                lines[at] = lines[at][: data.draw(st.integers(0, len(lines[at])))]
            case "insert":
                lines.insert(at, data.draw(st.sampled_from(ARGUMENTS)) + "\n")
            case _:
                words = lines[at].split() or [""]
                words[-1] = data.draw(st.sampled_from(ARGUMENTS))
                lines[at] = " ".join(words) + "\n"
    judge("".join(lines).encode("utf-8", "replace"))
