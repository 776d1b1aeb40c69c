from __future__ import annotations

import resource
import select
import subprocess
from pathlib import Path

import pytest

from pyvrrp.kernel.user_scripts.processes import Identity, spawn, start
from pyvrrp.model.scripts import Command
from pyvrrp.runtime.own_program import memory_file
from tests.topology.helpers.process_limit import USER


def status(*words: str) -> int:
    process = start(Command(words), None)
    select.select([process], [], [])
    return process.status()


@pytest.mark.slow
def test_a_redirection_is_run_by_a_shell(tmp_path: Path) -> None:
    (tmp_path / "there").touch()
    assert status(f"<{tmp_path}/there") == 0
    assert status(f"<{tmp_path}/missing") != 0
    assert status(f"<{tmp_path}/there", "test", "a b", "=", "a b") == 0


def test_a_script_without_a_shebang_is_run_by_a_shell(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    script = tmp_path / "check"
    script.write_text('exit "$1"\n')
    script.chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path))
    assert status(str(script), "3") == 3
    assert status("check", "4") == 4


def test_a_python_that_was_built_on_an_old_machine(monkeypatch: pytest.MonkeyPatch) -> None:
    """Such as that of conda-forge. The C library knows what it lacks."""
    monkeypatch.delattr("os.memfd_create", raising=False)
    with open(memory_file("text"), "w+") as file:
        assert file.write("text") == 4


def test_a_program_that_does_not_exist() -> None:
    process = start(Command(("/no/such/program",)), None)
    select.select([process], [], [])
    assert process.status() == 127
    assert process.problem == "cannot run /no/such/program: No such file or directory"


@pytest.mark.root
def test_a_user_with_too_many_processes_says_nothing_about_the_program() -> None:
    before = resource.getrlimit(resource.RLIMIT_NPROC)
    with subprocess.Popen(["sleep", "60"], user=USER) as other:
        resource.setrlimit(resource.RLIMIT_NPROC, (0, before[1]))  # it does not concern root
        try:
            process = spawn(("/bin/true",), Identity(USER, USER))
            select.select([process], [], [], 60)
        finally:
            resource.setrlimit(resource.RLIMIT_NPROC, before)
            other.kill()
    assert process.status() == 127
    assert (process.problem, process.is_transient) == ("cannot run /bin/true: Resource temporarily unavailable", True)
