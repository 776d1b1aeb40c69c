"""tests/suites.py decides whether CI passes, so it must lose no failure."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path

import pytest

from tests.releases import ROOT
from tests.suites import summarize

pytestmark = pytest.mark.slow

PASSES = "def test_good(): pass\n"
SKIPS = "def test_other(): pytest.skip('needs a browser')\n"
FAILS = """
def test_bad(tmp_path):
    watch(tmp_path / "d1.log")
    (tmp_path / "d1.log").write_text("Entering FAULT STATE")
    assert 1 + 1 == 3
"""


@pytest.fixture
def results(tmp_path: Path) -> Path:
    (tmp_path / "results").mkdir()
    return tmp_path / "results"


def run(folder: Path, *command: str | Path, timeout: float = 600) -> None:
    runner = [sys.executable, "-m", "tests.suites", "run", f"--timeout={timeout}", folder]
    subprocess.run([*runner, *command], cwd=ROOT, check=True, capture_output=True)


def run_pytest(folder: Path, tests: str) -> None:
    file = folder.parents[1] / "test_it.py"
    file.write_text(f"import os, pytest\nfrom tests.logs import watch\n{tests}")
    options = ["-c", "pyproject.toml", "-p", "tests.conftest", "-p", "no:cacheprovider", f"--basetemp={file}.tmp"]
    run(folder, sys.executable, "-m", "pytest", *options, f"--junitxml={folder}/junit.xml", file)


def test_a_failure_is_printed_last_and_its_log_is_kept(results, capsys) -> None:
    run_pytest(results / "unit", PASSES + SKIPS + FAILS)
    assert not summarize(results, is_strict=False)
    before, _, failure = capsys.readouterr().out.partition("FAILED unit")
    assert "1 skipped: needs a browser" in before
    assert "assert 1 + 1 == 3" in failure
    assert failure.endswith("\n1 passed, 1 failed\n")
    assert [log.read_text() for log in results.glob("unit/failed/*/*d1.log")] == ["Entering FAULT STATE"]


def test_a_failure_is_printed_although_pytest_is_killed(results, capsys) -> None:
    run_pytest(results / "unit", FAILS + "def test_killed(): os.kill(os.getpid(), 9)")
    assert not summarize(results, is_strict=False)
    assert "assert 1 + 1 == 3" in capsys.readouterr().out


@pytest.mark.parametrize("tests", ["", "import missing", PASSES + "def test_exit(): pytest.exit('early')"])
def test_an_empty_or_incomplete_run_fails(results, tests) -> None:
    run_pytest(results / "unit", tests)
    assert not summarize(results, is_strict=False)


def test_only_ci_fails_if_a_layer_skips_all_its_tests(results) -> None:
    run_pytest(results / "kernel.1", SKIPS)
    assert summarize(results, is_strict=False)
    assert not summarize(results, is_strict=True)
    run_pytest(results / "kernel.2", PASSES)
    assert summarize(results, is_strict=True)


def test_only_ci_fails_if_a_layer_cannot_run(results, capsys) -> None:
    run(results / "style", "true")
    (results / "lab").mkdir()
    (results / "lab/skipped.txt").write_text("needs root\n")
    assert summarize(results, is_strict=False)
    assert not summarize(results, is_strict=True)
    assert "FAILED lab: the layer ran no test\nskipped: needs root\n" in capsys.readouterr().out


def test_a_suite_without_results_fails(results) -> None:
    (results / "unit").mkdir()
    assert not summarize(results, is_strict=False)


def test_the_timeout_ends_a_command_that_keeps_suspending_itself(results, capsys) -> None:
    run(results / "unit", "sh", "-c", "trap '' INT; while :; do kill -STOP $$; done", timeout=0.5)
    assert not summarize(results, is_strict=False)
    assert "FAILED unit: the command was ended by its timeout of 0.5 s" in capsys.readouterr().out
