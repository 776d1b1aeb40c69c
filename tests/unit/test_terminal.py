"""Text on a terminal: where lines break, and which control characters pass."""

from __future__ import annotations

import io

import pytest

from pyvrrp.terminal import enable_colors, protect, wrap_for


class Terminal(io.StringIO):
    def isatty(self) -> bool:
        return True


def test_lines_break_between_words_and_not_in_a_command(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("COLUMNS", "20")
    text = "  because of /a/very/long/file-name\x1b[31m it stays backup until you run: pyvrrp resume a-long-name"
    assert wrap_for(Terminal(), text).splitlines() == [
        "  because of",
        "      /a/very/long/file-name\\x1b[31m",
        "      it stays",
        "      backup until",
        "      you run:",
        "      pyvrrp resume a-long-name",
    ]
    assert wrap_for(io.StringIO(), text) == text.replace("\x1b", "\\x1b")


def test_colours_pass_only_for_output_that_asks_for_them(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("NO_COLOR", "1")
    terminal = Terminal()
    protect(terminal)
    terminal.write("\x1b[31m ")
    assert not enable_colors(terminal)
    terminal.write("\x1b[1m \x1b[2J")
    assert terminal.getvalue() == "\\x1b[31m \x1b[1m \\x1b[2J"
