"""Help pages fit the terminal, break no line early and show no types."""

import io
import os
import re
import shlex
from contextlib import redirect_stdout
from functools import reduce
from itertools import pairwise
from unittest.mock import patch

import pytest
from typer.main import get_command

from pyvrrp.cli import main
from pyvrrp.cli.parser import app, summary


def paths(group, path=()):
    """The words of each command, genhash apart: its help is keepalived's."""
    yield path
    for name, command in getattr(group, "commands", {}).items():
        if name != "genhash":
            yield from paths(command, (*path, name))


ROOT = get_command(app)
COMMANDS = list(paths(ROOT))


def find(words):
    return reduce(lambda group, word: group.commands[word], words, ROOT)


def page(width, *words):
    output = io.StringIO()
    with patch.dict(os.environ, COLUMNS=str(width)), redirect_stdout(output), pytest.raises(SystemExit) as end:
        app([*words, "--help"], prog_name="pyvrrp")
    assert not end.value.code
    return output.getvalue().splitlines()


def broken(lines):
    """Lines after which the next word would have fitted. Text in the same column belongs together."""
    widest = max(map(len, lines))
    for line, after in pairwise(lines):
        column = len(after) - len(after.lstrip())
        is_text = column and line[column : column + 1].strip() and not line[column - 1 : column].strip()
        starts_row = re.match(r" {2}\S+.* {2}", after) or re.match(r" +-", after)
        if is_text and after.strip() and not starts_row and len(line) + 1 + len(after.split()[0]) <= widest - 1:
            yield line


@pytest.mark.parametrize("width", [50, 80, 120])
@pytest.mark.parametrize("words", COMMANDS, ids=" ".join)
def test_help_pages(words, width):
    lines = [line for line in page(width, *words) if not line.startswith("  pyvrrp ")]  # examples do not wrap
    text = "\n".join(lines).partition("\n\n")[2]
    assert max(map(len, lines)) <= width
    assert list(broken(lines)) == []
    assert re.findall(r"<\w+>|\[required\]|[A-Z]=?>=|\u2026|\w ?\.\.\.$", text, re.MULTILINE) == []
    assert lines[0].startswith("Usage: pyvrrp")


def test_the_example_of_status_can_be_copied():
    assert "  pyvrrp status --exit-code >/dev/null && only-on-master" in page(80, "status")


def test_a_broken_line_is_found():
    assert list(broken(["  one two", "  three four five six"])) == ["  one two"]
    assert list(broken(["  --all   one two", "          three four five six"])) == ["  --all   one two"]


def test_each_command_and_option_has_a_help_text():
    for words in COMMANDS:
        one = find(words)
        assert one.help, words
        for parameter in one.params:
            assert parameter.help.endswith("."), (words, parameter.name)
            assert parameter.help[0].isupper(), (words, parameter.name)


def test_examples_and_summaries_fit_into_one_line():
    for words in COMMANDS:
        command = find(words)
        assert all(len(line) <= 78 for line in command.examples), words
        assert not words or len(summary(command.help)) <= 66, words


def test_the_commands_stand_under_headings():
    lines = page(80)
    titles = [line for line in lines if re.fullmatch(r"[A-Z]\w+:", line)]
    assert titles == ["Examples:", "Look:", "Change:", "Prepare:", "Diagnose:", "Options:"]
    assert lines[lines.index("Look:") + 1].startswith("  show ")


@pytest.mark.parametrize("words", [words for words in COMMANDS if words], ids=" ".join)
def test_the_examples_are_valid_command_lines(words):
    command = find(words)
    for line in command.examples:
        arguments = main.complete_watch(shlex.split(line.partition(" >")[0]))
        assert tuple(arguments[: len(words) + 1]) == ("pyvrrp", *words)
        command.make_context(words[-1], arguments[len(words) + 1 :])  # raises if it is wrong
