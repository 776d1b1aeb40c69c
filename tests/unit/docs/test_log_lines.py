"""The log lines that the manual explains are lines of the program."""

from __future__ import annotations

import ast
import re
from functools import cache
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[3]
LOG = "".join(page.read_text().partition("# Log lines\n")[2] for page in sorted((ROOT / "docs").rglob("*.md")))
LINES = re.findall(r"`([^`]+)`", "\n".join(re.findall(r"^\| (`.*?) \| ", LOG, re.MULTILINE)))
OPTION = re.compile(r"-\w")


@cache
def texts() -> str:
    """Return all strings in the source, one a line."""
    trees = (ast.parse(path.read_text()) for path in (ROOT / "pyvrrp").rglob("*.py"))
    constants = (node.value for tree in trees for node in ast.walk(tree) if isinstance(node, ast.Constant))
    return "\n".join(value for value in constants if isinstance(value, str) and "\n" not in value)


def written(part: str) -> bool:
    """Whether the program has these words in one string, or in two that it puts together."""
    cuts = [0, *(space.start() for space in re.finditer(" ", part))]
    return any(part[:cut].strip() in texts() and part[cut:].strip() in texts() for cut in cuts)


@pytest.mark.slow
@pytest.mark.parametrize("line", [line for line in LINES if not OPTION.match(line)])
def test_the_program_writes_the_line(line: str) -> None:
    """Words in capitals stand for names, addresses and numbers."""
    parts = [part.strip(" :();[]") for part in re.split(r"\b[A-Z_]{2,}\b|\bN\b|…", line)]
    assert [part for part in parts if not written(part)] == [], "the page has words that the program does not write"
