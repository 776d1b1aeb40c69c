"""The checks of script security with real files. Only root can create these owners and modes."""

from __future__ import annotations

import os
import shutil
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from pyvrrp.config.scripts import Finding, script_problems
from pyvrrp.kernel.user_scripts.file_access import FileUser
from pyvrrp.kernel.user_scripts.scripts import ScriptFiles
from tests.unit.config.helpers.files import loaded

pytestmark = pytest.mark.root
NOBODY = 65534


@pytest.fixture
def script(tmp_path: Path) -> Iterator[Path]:
    """A script in a directory that script security accepts."""
    folder = Path(f"/run/vrrp-test-{os.getpid()}")
    folder.mkdir(mode=0o755)
    file = folder / "it's"
    file.write_text("#!/bin/sh\n")
    file.chmod(0o755)
    try:
        yield file
    finally:
        file.unlink()
        folder.rmdir()


def test_a_secure_script(script: Path) -> None:
    finding = ScriptFiles().inspect(str(script), 0, 0)
    assert (finding.missing, finding.refused, finding.weakness) == (None, None, None)


@pytest.mark.parametrize(
    ("owner", "group", "mode", "reason"),
    [
        (NOBODY, 0, 0o755, "is owned by nobody"),
        (0, NOBODY, 0o775, "may be written by group"),
        (0, 0, 0o757, "everybody (mode 0757)"),
        (0, 0, 0o775, None),
    ],
)
def test_insecure_scripts_and_the_commands_that_repair_them(
    script: Path, owner: int, group: int, mode: int, reason: str | None
) -> None:
    for target in (script, script.parent):
        os.chown(target, owner, group)
        target.chmod(mode)
        weakness = ScriptFiles().inspect(str(script), 0, 0).weakness
        if reason is None:
            assert weakness is None
        else:
            assert weakness is not None
            assert weakness.path == str(target)
            assert reason in weakness.reason
            subprocess.run(["sh", "-c", weakness.cure], check=True)
            assert ScriptFiles().inspect(str(script), 0, 0).weakness is None
        os.chown(target, 0, 0)
        target.chmod(0o755)
    script.chmod(0o757)
    assert ScriptFiles().inspect(str(script), NOBODY, NOBODY).weakness is None


def test_a_user_who_may_not_run_it(script: Path) -> None:
    files = ScriptFiles()
    script.chmod(0o644)
    assert "mode 0644" in (files.inspect(str(script), 0, 0).refused or "")
    script.chmod(0o700)
    assert files.inspect(str(script), NOBODY, NOBODY).refused
    script.parent.chmod(0o700)
    assert files.inspect(str(script), NOBODY, NOBODY).missing
    assert files.inspect(str(script.parent), 0, 0).irregular


@pytest.mark.parametrize(("mode", "others"), [(0o644, 0o5), (0o700, 0), (0o711, 0o1)])
def test_the_command_that_lets_another_user_run_a_script(script: Path, mode: int, others: int) -> None:
    script.chmod(mode)
    finding = ScriptFiles().inspect(str(script), NOBODY, NOBODY)
    subprocess.run(["sh", "-c", finding.cure or "false"], check=True)
    subprocess.run([script], user=NOBODY, group=NOBODY, extra_groups=[], check=True)
    assert ScriptFiles().inspect(str(script), NOBODY, NOBODY).failing is None
    assert script.stat().st_mode & 0o7 == others, "who may not read it still may not"


def test_missing_files() -> None:
    files = ScriptFiles()
    assert "No such file" in (files.inspect("/nosuch/script", 0, 0).missing or "")
    assert "PATH" in (files.inspect("no-such-program", 0, 0).missing or "")
    assert files.inspect("a\0b", 0, 0).missing
    assert files.inspect("sh", 0, 0).missing is None


def test_accounts() -> None:
    files = ScriptFiles()
    assert files.account("root", None) == (0, 0)
    assert files.account("root", ":nogroup") == (0, NOBODY)
    assert files.account("root", ":") == (0, 0)
    assert "user" in str(files.account("no-such-user", None))
    assert "group" in str(files.account("root", "no-such-group"))


def test_scripts_without_a_shebang(script: Path) -> None:
    assert not ScriptFiles().inspect(str(script), 0, 0).is_bare_text
    assert not ScriptFiles().inspect("/bin/true", 0, 0).is_bare_text
    script.write_text("exit 0\n")
    assert ScriptFiles().inspect(str(script), 0, 0).is_bare_text


def set_acl(path: Path, entry: str) -> None:
    if shutil.which("setfacl") is None:
        pytest.skip("needs Debian's package acl")
    subprocess.run(["setfacl", "-m", entry, path], check=True)


def nobody_can_run(script: Path) -> bool:
    return not subprocess.run(["env", script], user=NOBODY, group=NOBODY, extra_groups=[], check=False).returncode


@pytest.mark.parametrize("on_directory", [False, True])
@pytest.mark.parametrize(
    ("mode", "entry", "runs"),
    [
        (0o700, "u:nobody:rx", True),
        (0o700, "g:nogroup:rx", True),
        (0o700, "u:nobody:rx,m::r", False),
        (0o750, "u:daemon:rx", False),
        (0o755, "u:nobody:-", False),
    ],
)
def test_an_acl_decides(
    script: Path, monkeypatch: pytest.MonkeyPatch, on_directory: bool, mode: int, entry: str, runs: bool
) -> None:
    target, before = script.parent if on_directory else script, (os.getresuid(), os.getresgid(), os.getgroups())
    target.chmod(mode)
    set_acl(target, entry)
    monkeypatch.setenv("PATH", str(script.parent), prepend=":")
    assert nobody_can_run(script) == runs
    for program in (script.name, str(script)):
        finding = ScriptFiles().inspect(program, NOBODY, NOBODY)
        assert (finding == Finding()) == runs
    assert (os.getresuid(), os.getresgid(), os.getgroups()) == before
    if not (runs or on_directory):
        subprocess.run(["sh", "-c", finding.cure or "false"], check=True)
        assert nobody_can_run(script)


def test_without_root_an_acl_is_not_taken_for_a_refusal(script: Path) -> None:
    other = FileUser(1, 1, ())
    script.chmod(0o700)
    with other.impersonate():
        assert ScriptFiles().inspect(str(script), NOBODY, NOBODY).refused
    set_acl(script, "u:nobody:rx")
    with other.impersonate():
        assert ScriptFiles().inspect(str(script), NOBODY, NOBODY) == Finding()


def test_a_link_in_a_closed_directory(script: Path) -> None:
    script.unlink()
    script.symlink_to("/bin/true")
    script.parent.chmod(0o700)
    assert ScriptFiles().inspect(str(script), NOBODY, NOBODY).missing == f"{script.parent} cannot be entered by nobody"


@pytest.mark.parametrize(
    ("lines", "user", "runs"),
    [
        ("script_user nobody", "", False),
        ("script_user nobody\nset_supplementary_groups", "", True),
        ("script_user nobody :nogroup", "", True),
        ("script_user nobody :nogroup", "nobody", False),
        ("", "nobody :", True),
    ],
)
def test_supplementary_groups_count_if_the_script_gets_them(
    script: Path, monkeypatch: pytest.MonkeyPatch, lines: str, user: str, runs: bool
) -> None:
    monkeypatch.setattr(os, "getgrouplist", lambda name, gid: [gid, 77])
    os.chown(script.parent, 0, 77)
    script.parent.chmod(0o750)
    found = loaded(
        f"global_defs {{\nenable_script_security\n{lines}\nstartup_script {script.parent}/../../bin/true {user}\n}}\n"
    )
    assert (script_problems(found.scripts, found.config.global_defs.scripts, ScriptFiles()) == ()) == runs
