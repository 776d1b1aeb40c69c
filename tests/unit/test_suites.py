"""tests/suites.py decides whether CI passes, so it must lose no failure."""

from __future__ import annotations

import json
import os
import shutil
import subprocess
import sys
from contextlib import suppress
from pathlib import Path

import pytest

from tests.releases import ROOT
from tests.suites import ALLOWED_SKIPS, summarize
from tests.waiting import lives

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


def test_ci_fails_on_a_skip_unless_it_is_listed_with_its_reason(results, capsys, monkeypatch) -> None:
    run_pytest(results / "user", PASSES + SKIPS)
    assert summarize(results, is_strict=False)
    assert not summarize(results, is_strict=True)
    assert "does not list this skip: needs a browser" in capsys.readouterr().out
    monkeypatch.setitem(ALLOWED_SKIPS, "*::test_good", "needs a browser")
    monkeypatch.setitem(ALLOWED_SKIPS, "*::test_other", "needs git")
    assert not summarize(results, is_strict=True)
    monkeypatch.setitem(ALLOWED_SKIPS, "*::test_other", "needs a browser")
    assert summarize(results, is_strict=True)


def test_the_summary_names_the_guest_kernel(results, capsys) -> None:
    run(results / "kernel.1", "true")
    (results / "kernel.1/kernel.txt").write_text("6.1.153\n")
    summarize(results, is_strict=True)
    assert "of CPU time, guest kernel 6.1.153\n" in capsys.readouterr().out


def write_results(folder: Path, cases: list[tuple[str, float]], *, started: float = 0) -> None:
    """Write the results of a suite that took 100 s. Each case has a module or class, and its seconds."""
    folder.mkdir()
    end = {"status": 0, "ended_by": None, "started": started, "seconds": 100, "cpu": 20}
    (folder / "exit.json").write_text(json.dumps(end))
    lines = [f'<testcase classname="{place}" name="test" time="{seconds}"/>' for place, seconds in cases]
    (folder / "junit.xml").write_text(f"<testsuite>{''.join(lines)}</testsuite>")


def test_the_time_of_a_layer_counts_parallel_suites_once(results, capsys) -> None:
    for name, started in {"kernel.page": 500, "kernel.1": 600, "kernel.2": 610, "unit": 0}.items():
        write_results(results / name, [("tests.test_fast", 1)], started=started)
    summarize(results, is_strict=True)
    assert capsys.readouterr().out.splitlines()[3:6] == [
        "unit               1 passed, 0 failed in 100 s, 20 s of CPU time",
        "The whole layer kernel took 210 s, 60 s of CPU time",
        f"Results and logs are in {results}",
    ]


def test_the_summary_names_the_ten_slowest_files(results, capsys) -> None:
    write_results(results / "kernel.1", [(f"tests.test_{seconds}", seconds) for seconds in range(40, 52)])
    write_results(results / "unit", [("tests.unit.test_api", 29), ("tests.unit.test_api.TestErrors", 28)])
    summarize(results, is_strict=True)
    files = [line for line in capsys.readouterr().out.splitlines() if ".py" in line]
    assert files[0] == "    57 s  tests/unit/test_api.py (unit)"
    assert files[1] == "    51 s  tests/test_51.py (kernel.1)"
    assert len(files) == 10


@pytest.mark.root
@pytest.mark.parametrize("end", ["kill -TERM $PPID; sleep 600", "kill -KILL $$"], ids=["interrupted", "killed"])
def test_a_suite_leaves_no_daemon_and_no_namespace(results, tmp_path, end) -> None:
    name, worker = f"suite{os.getpid()}", tmp_path / "pid"
    script = f"""ip netns add {name} || exit
        setsid -f ip netns exec {name} sh -c 'sleep 600 & echo $! >{worker}; wait'
        until [ -s {worker} ]; do sleep 0.01; done; {end}"""
    with suppress(subprocess.CalledProcessError):
        run(results / "topology", "sh", "-c", script)
    assert not lives(int(worker.read_text()))
    assert not Path("/run/netns", name).exists()


def test_only_ci_fails_if_a_layer_skips_all_its_tests(results, monkeypatch) -> None:
    monkeypatch.setitem(ALLOWED_SKIPS, "*::test_other", "needs a browser")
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


@pytest.mark.root
def test_ci_fails_instead_of_using_the_slow_kernel(results, tmp_path) -> None:
    """Runs a copy of tests/run that installs nothing, and whose downloads fail."""
    for folder in ("tests", ".venv/bin"):
        (tmp_path / folder).mkdir(parents=True)
    for name in ("run", "suites.py", "setup.sh", "__init__.py"):
        shutil.copy(ROOT / "tests" / name, tmp_path / "tests")
    with (tmp_path / "tests/setup.sh").open("a") as setup:
        setup.write("has() { true; }\nset_up_python() { true; }\ninstall_packaged_typer() { true; }\n")
        setup.write("use_own_apt() { false; }\n")
    (tmp_path / ".venv/bin/python").symlink_to(sys.executable)
    environment = {"PATH": os.environ["PATH"], "PYVRRP_STRICT": "1", "PYVRRP_RESULTS": str(results)}

    done = subprocess.run(["bash", tmp_path / "tests/run", "kernel"], env=environment, capture_output=True, text=True)

    assert done.returncode == 1, done.stderr
    failure = done.stdout.partition("FAILED kernel: the layer ran no test")[2]
    assert "the download of Debian testing's kernel failed" in failure


@pytest.mark.parametrize(
    ("words", "status", "said"),
    [
        ("--help", 0, "tests/run all "),
        ("topology -h", 0, "tests/run all "),
        ("help", 2, "unknown layer help"),
        ("--version", 2, "write the layer first"),
        ("topology tests/nothing", 2, "there is no file or folder tests/nothing"),
    ],
)
def test_help_and_unknown_words_install_nothing(words, status, said, tmp_path) -> None:
    (tmp_path / "tests").mkdir()
    shutil.copy(ROOT / "tests/run", tmp_path / "tests")
    stubs = "check_python() { true; }\ninstall_packages() { exit 99; }\n"
    (tmp_path / "tests/setup.sh").write_text((ROOT / "tests/setup.sh").read_text() + stubs)

    done = subprocess.run(["bash", tmp_path / "tests/run", *words.split()], capture_output=True, text=True)

    assert done.returncode == status
    assert said in done.stdout + done.stderr
