from __future__ import annotations

import re
import select
import subprocess
import sys
from pathlib import Path

import pytest

from pyvrrp.config.scripts import Finding
from pyvrrp.kernel.user_scripts.obstacles import find_obstacle
from pyvrrp.kernel.user_scripts.processes import start
from pyvrrp.kernel.user_scripts.scripts import ScriptFiles
from pyvrrp.model.scripts import Command

MISSING = "there is no /no/such/python, which its first line names"


@pytest.fixture
def script(tmp_path: Path) -> Path:
    file = tmp_path / "check it"
    file.touch(0o755)
    return file


def problem_of(script: Path) -> str | None:
    """Why the program could not be started."""
    process = start(Command((str(script),)), None)
    select.select([process], [], [])
    process.status()
    return process.problem


@pytest.mark.slow
@pytest.mark.parametrize(
    ("text", "reason"),
    [
        ("#!/bin/sh\r\nexit 0\r\n", "carriage return"),
        ("#! /bin/sh\r\n", "carriage return"),
        ("#!/no/such/python\n", MISSING),
        ("#!/no/such/python -u\n", MISSING),
        ("#! /no/such/python", MISSING),
        ("#!/etc\n", "/etc, which its first line names, is not a program"),
        ("#!/etc/passwd\n", "/etc/passwd, which its first line names, is not a program"),
    ],
)
def test_a_script_that_cannot_start(script: Path, text: str, reason: str) -> None:
    script.write_text(text, newline="")
    assert reason in (problem_of(script) or "")
    found = find_obstacle(str(script))
    assert found is not None
    assert reason in found.reason
    assert not found.starts


@pytest.mark.slow
@pytest.mark.parametrize(
    "text",
    [
        "#!/usr/bin/env no-such-python\n",
        "#!/usr/bin/env -S no-such-python -u\n",
        "#!/bin/sh -e\r\n",
        "#!/bin/sh \r\n",
        "#!/usr/bin/env sh\r\n",
    ],
)
def test_a_script_whose_interpreter_fails(script: Path, text: str) -> None:
    script.write_text(text, newline="")
    assert problem_of(script) is None
    assert subprocess.run([script], check=False, capture_output=True).returncode
    found = find_obstacle(str(script))
    assert found is not None
    assert found.starts


@pytest.mark.parametrize(
    "text", ["#!/bin/sh\n", "#! /bin/sh -e\n", "#!/usr/bin/env sh\n", "#!/usr/bin/env -S A=1 sh -e\n", "exit 0\n", ""]
)
def test_a_script_that_runs(script: Path, text: str) -> None:
    script.write_text(text)
    assert subprocess.run(["sh", "-c", '"$0"', script], check=False, capture_output=True).returncode == 0
    assert find_obstacle(str(script)) is None


def test_the_command_that_removes_carriage_returns(script: Path) -> None:
    script.write_text("#!/bin/sh\r\nexit 0\r\n", newline="")
    found = find_obstacle(str(script))
    assert found is not None
    subprocess.run(["sh", "-c", found.cure], check=True)
    assert script.read_bytes() == b"#!/bin/sh\nexit 0\n"


def test_a_program_for_another_distribution(script: Path) -> None:
    program = Path("/bin/true").resolve().read_bytes()
    (loader,) = re.findall(rb"/lib[^\0]+", program[:4096])
    script.write_bytes(program.replace(loader, loader[:-1] + b"9"))
    assert f"its loader {loader[:-1].decode()}9 is missing" in (problem_of(script) or "")


@pytest.mark.root
def test_a_disk_without_programs(tmp_path: Path) -> None:
    """The programs run in a mount namespace of their own."""
    text = f"""
import os, sys
from pathlib import Path
from tests.unit.kernel.user_scripts.test_obstacles import problem_of
from pyvrrp.kernel.user_scripts.scripts import ScriptFiles
script = Path({str(tmp_path)!r}, "check")
script.write_text("#!/bin/sh\\n")
script.chmod(0o755)
print(problem_of(script))
print(ScriptFiles().inspect(str(script), 0, 0).refused)
"""
    mount = 'mount -t tmpfs -o noexec tmpfs "$0"; exec "$1" -c "$2"'
    command = ["unshare", "-m", "sh", "-ec", mount, tmp_path, sys.executable, text]
    lines = subprocess.run(command, check=True, capture_output=True, text=True).stdout.splitlines()
    reason = f"the disk {tmp_path} is mounted with noexec"
    assert lines == [f"cannot run {tmp_path}/check: {reason}", f"{tmp_path}/check cannot run: {reason}"]


def test_a_program_without_an_interpreter_on_a_disk_with_noexec(script: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    script.write_bytes(b"\x7fELF")
    monkeypatch.setattr("pyvrrp.kernel.user_scripts.obstacles.forbids_programs", lambda path: True)
    obstacle = find_obstacle(str(script))
    assert obstacle is not None
    assert obstacle.reason.endswith("is mounted with noexec")
    assert obstacle.cure == "copy it to another disk"


@pytest.mark.root
def test_the_command_that_lets_a_script_run(script: Path) -> None:
    script.write_text("#!/bin/sh\n")
    script.chmod(0o644)
    found = ScriptFiles().inspect(str(script), 0, 0)
    assert "mode 0644" in (found.refused or "")
    assert found.cure is not None
    subprocess.run(["sh", "-c", found.cure], check=True)
    assert ScriptFiles().inspect(str(script), 0, 0) == Finding(weakness=found.weakness)


def test_env_without_an_interpreter(script: Path) -> None:
    """It would run the script again and again, so this test does not start it."""
    script.write_text("#!/usr/bin/env\n")
    found = find_obstacle(str(script))
    assert found is not None
    assert "no interpreter" in found.reason
