"""The operator's command of `pyvrrp failover --test --check`."""

from __future__ import annotations

import asyncio
import signal
import subprocess
import sys
from pathlib import Path

import pytest

from pyvrrp.extensions.failover_test import checks as failover_checks
from pyvrrp.observe.failover_report import CheckRun, Stage
from pyvrrp.tools.failover_client import CheckRunner, run_test
from tests.waiting import lives, until


@pytest.mark.parametrize(
    ("command", "failure", "output"),
    [
        ("true", "", ()),
        ("echo out; echo error >&2; exit 22", "exit status 22", ("out", "error")),
        ("seq 100000", "", ("99996", "99997", "99998", "99999", "100000")),
        ("printf '\\377'", "", ("\N{REPLACEMENT CHARACTER}",)),
        ("kill -9 $$", "killed by signal 9", ()),
        ("read password", "exit status 1", ()),
        ("exec > /dev/null 2>&1; sleep 0.1", "", ()),
        ("\0", "cannot be started: embedded null byte", ()),
    ],
)
def test_a_run(command: str, failure: str, output: tuple[str, ...]) -> None:
    assert CheckRunner(command, 60).run(Stage.OTHER) == CheckRun(stage=Stage.OTHER, failure=failure, output=output)


@pytest.mark.parametrize("command", ["sleep 300", "yes", "trap '' TERM; sleep 300 | cat"])
def test_the_time_limit(command: str) -> None:
    assert CheckRunner(command, 0.05).run(Stage.OTHER).failure == "no result in 0.05 s"


@pytest.mark.slow
def test_a_check_ends_with_a_caller_that_dies_at_its_start() -> None:
    code = """
import os, subprocess
from pyvrrp.observe.failover_report import Stage
from pyvrrp.tools.failover_client import CheckRunner

class Popen(subprocess.Popen):
    def __enter__(self):
        if "sleep 100" in self.args:
            print(self.pid, flush=True)
            os._exit(0)
        return self

subprocess.Popen = Popen
CheckRunner("sleep 100", 300).run(Stage.OTHER)
"""
    pid = int(subprocess.run([sys.executable, "-c", code], stdout=subprocess.PIPE, check=True).stdout)
    until(lambda: not lives(pid), "the check has ended")


@pytest.mark.slow
@pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGHUP, signal.SIGKILL])
def test_a_check_ends_with_its_caller(number: int, tmp_path: Path) -> None:
    file = tmp_path / "pid"
    # The output fills the pipe, so the check continues only when its caller reads.
    check = f"seq 100000; sleep 300 & echo $! > {file}; wait"
    code = (
        "import signal; signal.signal(signal.SIGHUP, signal.SIG_DFL)\n"
        f"from pyvrrp.tools.failover_client import CheckRunner; CheckRunner({check!r}, 300).run(None)"
    )
    with subprocess.Popen([sys.executable, "-c", code]) as caller:
        until(lambda: file.exists() and file.read_text(), "the check runs")
        caller.send_signal(number)
    until(lambda: not lives(int(file.read_text())), "the child of the check has ended")


def test_an_empty_check_would_always_succeed() -> None:
    with pytest.raises(ValueError, match="empty"):
        run_test("/nonexistent", "web", check=" ")


async def test_the_daemon_does_not_wait_for_a_suspended_caller(monkeypatch: pytest.MonkeyPatch) -> None:
    check = failover_checks.Check("token", 0)
    run = asyncio.create_task(check.run(Stage.BEFORE))
    assert await check.next_stage() is Stage.BEFORE
    check.report("exit status 1")
    assert await run == "exit status 1"
    monkeypatch.setattr(failover_checks, "_SLACK_SECONDS", 0)
    with pytest.raises(failover_checks.CallerSilentError):
        await check.run(Stage.OTHER)
