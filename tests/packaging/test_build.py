"""conf/deb/build and conf/rpm/build on a system that lacks something."""

from __future__ import annotations

import ast
import os
import subprocess
import sys
from pathlib import Path

import pytest

from conf.package import contents, deb
from tests.releases import ROOT

KINDS = ["deb", "rpm"]


def build(kind: str, directory: Path, *, is_old: bool) -> subprocess.CompletedProcess[str]:
    """With only the programs in `directory`. `is_old`: the first Python claims to be version 3.6."""
    pretend = "import platform; sys.version_info = (3, 6); platform.python_version = lambda: '3.6.8'" if is_old else ""
    code = f"import runpy, sys; {pretend}\nsys.argv.pop(0); runpy.run_path(sys.argv[0])"
    command = [sys.executable, "-c", code, f"conf/{kind}/build", directory / "dist"]
    return subprocess.run(command, cwd=ROOT, env={"PATH": str(directory)}, capture_output=True, text=True)


@pytest.mark.parametrize("name", ["deb/build", "rpm/build", "release/build", "package/start.py"])
def test_python_3_6_can_read_the_first_files(name: str) -> None:
    text = (ROOT / "conf" / name).read_text()
    ast.parse(text, feature_version=(3, 6))
    assert "__future__" not in text


@pytest.mark.parametrize("kind", KINDS)
def test_an_old_python_says_what_to_do(kind: str, tmp_path: Path) -> None:
    done = build(kind, tmp_path, is_old=True)
    assert (done.returncode, done.stderr.count("\n")) == (2, 1)
    assert done.stderr.startswith(f"conf/{kind}/build: needs Python 3.11 or newer, but python3 is 3.6.8. Install ")


@pytest.mark.parametrize(("kind", "program"), [("deb", "dpkg-deb"), ("rpm", "rpmbuild")])
def test_a_newer_python_beside_it_continues(kind: str, program: str, tmp_path: Path) -> None:
    (tmp_path / "python3.12").symlink_to("/bin/false")  # as a broken link of a version manager
    (tmp_path / "python3.11").symlink_to(os.path.realpath(sys.executable))
    done = build(kind, tmp_path, is_old=True)
    assert (done.returncode, done.stderr.count("\n")) == (1, 1)
    assert done.stderr.startswith(f"conf/{kind}/build: {program} is missing: install the package ")


def test_rhel_is_told_its_own_packages(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("platform.freedesktop_os_release", lambda: {"ID": "rocky", "ID_LIKE": "rhel centos fedora"})
    monkeypatch.setattr("sys.executable", "/bin/false")
    with pytest.raises(SystemExit, match=rf"\(dnf install python3\.{sys.version_info.minor}-pip\)"):
        contents.python_with_pip(tmp_path)


def test_the_debian_package_uses_the_python_beside_an_old_one(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    minor, old = sys.version_info.minor, tmp_path / "python3"
    old.symlink_to("/bin/true")
    monkeypatch.setattr(deb, "SYSTEM_PYTHON", str(old))
    assert deb.choose_python()[0] == str(old)
    assert "this machine cannot install it" in capsys.readouterr().err
    Path(f"{old}.{minor}").touch()
    assert deb.choose_python() == (f"{old}.{minor}", range(minor, minor + 1), f"python3.{minor}")


@pytest.mark.parametrize(("folder", "kept_in"), [("dist", "dist/earlier"), ("repository", "repository")])
def test_dist_has_only_the_last_build(
    folder: str, kept_in: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Otherwise `apt-get install ./dist/pyvrrp_*.deb` prefers 0.9.0 to 0.10.0."""
    monkeypatch.setattr(contents, "DIST", tmp_path / "dist")
    old, new = tmp_path / folder / "pyvrrp_0.9.0_all.deb", tmp_path / folder / "pyvrrp_0.10.0_all.deb"
    old.parent.mkdir()
    old.touch()
    new.touch()
    contents.move_earlier_builds(new, "pyvrrp_*.deb")
    assert set(tmp_path.rglob("*.deb")) == {new, tmp_path / kept_in / old.name}
