"""A traceback in the log of a daemon fails the test that started it."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path

import pytest

from examples.lab.tracebacks import find_tracebacks

TESTS = """
import pytest
from tests.logs import watch

@pytest.fixture
def daemon(tmp_path):
    watch(tmp_path / "log")
    yield
    (tmp_path / "log").write_text("Stopping\\nTraceback (most recent call last):\\nKeyError: 'a'\\n")

def test_unexpected(daemon): pass

@pytest.mark.traceback("KeyError")
def test_expected(daemon): pass

@pytest.mark.traceback("OSError")
def test_another_is_expected(daemon): pass
"""


@pytest.mark.slow
def test_only_an_expected_traceback_passes(tmp_path: Path) -> None:
    (tmp_path / "test_it.py").write_text(TESTS)
    options = ["-q", "-c", "pyproject.toml", "-p", "tests.conftest", "-p", "no:cacheprovider"]
    command = [sys.executable, "-m", "pytest", *options, f"--basetemp={tmp_path}/base", tmp_path / "test_it.py"]
    output = subprocess.run(command, cwd=Path(__file__).parents[2], capture_output=True, text=True).stdout
    failed = [line.split("::")[1].split()[0] for line in output.splitlines() if line.startswith("ERROR ")]
    assert failed == ["test_unexpected", "test_another_is_expected"], output


@pytest.mark.parametrize(
    ("log", "count"),
    [
        ("Entering MASTER STATE\nWarning: a script is slow\n", 0),
        ("Task exception was never retrieved\nfuture: <Task>\nTraceback (most recent call last):\nKeyError\n", 1),
        ("Task was destroyed but it is pending!\nsocket.send() raised exception.\n", 2),
        ("x.py:1: RuntimeWarning: coroutine 'run' was never awaited\n", 1),
    ],
)
def test_what_counts_as_a_traceback(log: str, count: int) -> None:
    assert len(find_tracebacks(log)) == count
