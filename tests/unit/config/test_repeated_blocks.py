"""Blocks with the same lines are parsed once. The result is the same as if each were parsed."""

from __future__ import annotations

import pytest

from pyvrrp.config.language.parser import Parser
from pyvrrp.config.loaded import Loaded
from tests.unit.config.helpers.files import loaded
from tests.unit.config.helpers.repeated_blocks import SERVERS, text


def line_by_line(text: str, monkeypatch: pytest.MonkeyPatch) -> Loaded:
    with monkeypatch.context() as patched:
        patched.setattr(Parser, "step", lambda self, lines, at: self.line(lines[at]) or at + 1)
        return loaded(text)


@pytest.mark.parametrize("kind", SERVERS)
def test_the_result_is_the_same(kind: str, monkeypatch: pytest.MonkeyPatch) -> None:
    config = text(SERVERS[kind])
    assert loaded(config) == line_by_line(config, monkeypatch)


def test_a_missing_brace_is_found(monkeypatch: pytest.MonkeyPatch) -> None:
    config = text(SERVERS["plain"])
    for removed in (config.rindex("}"), config.index("}", config.index("10.0.0.2"))):
        damaged = config[:removed] + config[removed + 1 :]
        found = loaded(damaged)
        assert found.problems
        assert found == line_by_line(damaged, monkeypatch)
