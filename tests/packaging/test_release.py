"""What conf/release/build refuses. A whole run takes minutes, and is a step of each release."""

from __future__ import annotations

import hashlib
import shutil
import subprocess
import sys
import zipfile
from pathlib import Path

import pytest

from conf.package import release
from pyvrrp import __version__
from tests.packaging.helpers import smoke_test
from tests.packaging.helpers.checkout import ROOT, run

pytestmark = pytest.mark.release


def commit(checkout: Path, name: str, text: str) -> None:
    (checkout / name).write_text(text)
    git = ("git", "-C", checkout, "-c", "user.name=test", "-c", "user.email=test@example.com")
    run(*git, "add", "--all")
    run(*git, "commit", "--no-gpg-sign", "--message", name)


@pytest.fixture
def checkout(tmp_path: Path) -> Path:
    """A clean checkout with the command, and without libraries."""
    root = tmp_path / "checkout"
    for folder in ("conf/package", "conf/release"):
        shutil.copytree(ROOT / folder, root / folder)
    (root / "pyvrrp").symlink_to(ROOT / "pyvrrp")
    shutil.copy(ROOT / ".gitignore", root)
    (root / "conf/release/requirements.txt").write_text("")
    run("git", "init", root)
    commit(root, "CHANGELOG.md", f"# Changelog\n\n## {__version__} - 2027-01-15\n")
    return root


@pytest.fixture
def library(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """The only wheel that pip can find."""
    wheel = tmp_path / "library-1-py3-none-any.whl"
    with zipfile.ZipFile(wheel, "w") as archive:
        archive.writestr("library-1.dist-info/METADATA", "Metadata-Version: 2.1\nName: library\nVersion: 1\n")
        archive.writestr("library-1.dist-info/WHEEL", "Wheel-Version: 1.0\nRoot-Is-Purelib: true\n")
        archive.writestr("library-1.dist-info/RECORD", "")
    monkeypatch.setenv("PIP_NO_INDEX", "1")
    monkeypatch.setenv("PIP_FIND_LINKS", tmp_path.as_uri())
    return wheel


def refusal(checkout: Path, *arguments: Path) -> str:
    done = subprocess.run([sys.executable, checkout / "conf/release/build", *arguments], capture_output=True, text=True)
    assert (done.returncode, done.stdout) == (1, "")
    assert "Traceback" not in done.stderr
    assert "== building" not in done.stderr
    assert not (checkout / "dist").exists()
    return done.stderr


@pytest.mark.parametrize(("name", "status"), [("CHANGELOG.md", " M"), ("new.md", "??")])
def test_a_dirty_checkout(checkout: Path, name: str, status: str) -> None:
    run("git", "-C", checkout, "config", "status.showUntrackedFiles", "no")
    (checkout / name).write_text("changed")
    assert refusal(checkout).endswith(f"not clean. Commit or remove these changes:\n{status} {name}\n")


def test_files_without_a_repository(checkout: Path) -> None:
    shutil.rmtree(checkout / ".git")
    assert "git cannot read the status" in refusal(checkout)


def test_a_shallow_clone(checkout: Path, tmp_path: Path) -> None:
    commit(checkout, "CHANGELOG.md", "")
    run("git", "clone", "--depth=1", checkout.as_uri(), clone := tmp_path / "clone")
    run("env", "-C", clone, *refusal(clone).split("Run: ")[1].split())
    assert "CHANGELOG.md" in refusal(clone), "the next check"


def test_time_and_maintainer_are_those_of_the_commit(checkout: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    for name, value in (("DATE", "1700000000 +0200"), ("NAME", "committer"), ("EMAIL", "committer@example.com")):
        monkeypatch.setenv(f"GIT_COMMITTER_{name}", value)
    commit(checkout, "new.md", "")
    monkeypatch.setattr(release, "ROOT", checkout)
    monkeypatch.setenv("SOURCE_DATE_EPOCH", "1")
    monkeypatch.delenv("DEBEMAIL", raising=False)
    wanted = {"SOURCE_DATE_EPOCH": "1700000000", "DEBFULLNAME": "committer", "DEBEMAIL": "committer@example.com"}
    assert {name: release.build_environment(checkout).get(name) for name in wanted} == wanted
    monkeypatch.setenv("DEBEMAIL", "team@example.com")
    assert release.build_environment(checkout)["DEBEMAIL"] == "team@example.com"


@pytest.mark.parametrize("heading", ["0.1.0 - 2027-01-16", f"{__version__}1 - 2027-01-16", f"{__version__} - soon"])
def test_version_and_changelog_differ(checkout: Path, heading: str) -> None:
    commit(checkout, "CHANGELOG.md", f"# Changelog\n\n## {heading}\n\n## {__version__} - 2027-01-15\n")
    assert f'version {__version__}, but the first section of CHANGELOG.md is "{heading}"' in refusal(checkout)


def test_a_directory_with_other_files(checkout: Path, tmp_path: Path) -> None:
    assert f"{tmp_path} is not empty" in refusal(checkout, tmp_path)


@pytest.mark.root
@pytest.mark.parametrize("option", [f"--hash=sha256:{'0' * 64}", ""], ids=["wrong", "missing"])
def test_a_library_without_the_right_hash(checkout: Path, library: Path, option: str) -> None:
    commit(checkout, "conf/release/requirements.txt", f"library==1 {option}\n")
    assert hashlib.sha256(library.read_bytes()).hexdigest() in refusal(checkout), "pip names the hash that it found"


def test_a_build_finds_only_the_checked_libraries(
    checkout: Path, library: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(release, "ROOT", checkout)
    (checked := tmp_path / "checked").mkdir()
    command = [sys.executable, "-m", "pip", "download", "--dest", tmp_path / "found", "library"]
    environment = release.build_environment(checked)
    assert environment["PIP_NO_INDEX"] == "1"
    assert subprocess.run(command, env=environment, capture_output=True).returncode == 1
    shutil.copy(library, checked)
    assert subprocess.run(command, env=environment, capture_output=True).returncode == 0


@pytest.mark.root
@pytest.mark.timeout(600)
def test_a_package_that_does_not_start(tmp_path: Path) -> None:
    stage, packages = tmp_path / "stage", tmp_path / "packages"
    packages.mkdir()
    (stage / "DEBIAN").mkdir(parents=True)
    (stage / "DEBIAN").chmod(0o755)
    (stage / "DEBIAN/control").write_text("Package: pyvrrp\nVersion: 1\nArchitecture: all\n")
    run("dpkg-deb", "--build", stage, packages / "empty.deb")
    with pytest.raises(SystemExit, match=r"The test of empty\.deb has failed: .*systemctl start pyvrrp"):
        smoke_test.main(tmp_path, "empty.deb")


def test_sha256sum_reads_the_checksums(library: Path) -> None:
    release.write_checksums(library.parent)
    said = run("env", "-C", library.parent, "LC_ALL=C", "sha256sum", "--check", "--strict", "SHA256SUMS")
    assert said == f"{library.name}: OK\n"
