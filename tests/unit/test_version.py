"""A build knows its commit, and a later commit makes a higher Debian package."""

import os
import shutil
import subprocess
from itertools import pairwise

import pytest

from conf.package.contents import package_version
from pyvrrp import __version__
from pyvrrp.version import find_commit
from tests.releases import ROOT, VERSIONS

pytestmark = pytest.mark.skipif(not shutil.which("git"), reason="needs git")
NOON = 1_800_000_000


class Checkout:
    def __init__(self, path):
        self.path = path
        (path / "pyvrrp").mkdir(parents=True)
        (path / "pyvrrp/commit.txt").write_text("$Format:%H %ct$\n")
        shutil.copy(ROOT / ".gitattributes", path)
        self.git("init")
        self.git("add", ".")

    def git(self, *arguments, time=NOON):
        environment = {"PATH": os.environ["PATH"], "GIT_COMMITTER_DATE": f"{time} +0000"}
        command = ["git", "-c", "user.name=Test", "-c", "user.email=test@example.org", *arguments]
        return subprocess.run(command, cwd=self.path, env=environment, check=True, capture_output=True).stdout

    def commit(self, time=NOON):
        self.git("commit", "--allow-empty", "-m", "Change", time=time)
        return self.git("rev-parse", "HEAD").decode()[:8]

    def archive(self, directory):
        directory.mkdir()
        subprocess.run(["tar", "-x"], input=self.git("archive", "HEAD"), cwd=directory, check=True)
        return directory

    def copy_without_git(self, directory):
        return shutil.copytree(self.path, directory, ignore=shutil.ignore_patterns(".git"))


@pytest.fixture
def checkout(tmp_path):
    return Checkout(tmp_path / "checkout")


def test_a_checkout_and_its_archive_know_the_commit(checkout, tmp_path):
    expected = (checkout.commit(), NOON)
    assert find_commit(checkout.path / "pyvrrp") == expected
    assert find_commit(checkout.archive(tmp_path / "archive") / "pyvrrp") == expected


def test_a_copy_does_not_use_the_repository_around_it(checkout, tmp_path):
    checkout.commit()
    copy = checkout.copy_without_git(tmp_path / "copy").rename(checkout.path / "copy")
    assert find_commit(copy / "pyvrrp") is None


def test_a_machine_without_git(checkout, monkeypatch):
    checkout.commit()
    monkeypatch.setenv("PATH", "/nonexistent")
    assert find_commit(checkout.path / "pyvrrp") is None


@pytest.mark.slow
@pytest.mark.skipif(not shutil.which("dpkg"), reason="needs dpkg")
def test_a_later_commit_makes_a_higher_package_whenever_it_is_built(checkout, tmp_path):
    build_times = iter(range(NOON + 10**6, NOON, -1000))  # each package is built before the last one

    # As text, 0.10.0 would be lower than 0.9.0.
    earlier = dict.fromkeys(version for version in VERSIONS.values() if version != __version__)
    versions = [f"{version}+20991231.235959" for version in earlier]
    versions.append(package_version(checkout.copy_without_git(tmp_path / "copy"), NOON + 10**7))
    for time in (NOON, NOON, NOON - 500, NOON + 1):  # in the same second, and with a wrong clock
        name = checkout.commit(time)
        versions.append(package_version(checkout.path, next(build_times)))
        assert name in versions[-1]
    (checkout.path / "pyvrrp/new.py").touch()
    versions += [package_version(checkout.path, NOON + 10**8), package_version(checkout.path, NOON + 10**8 + 1)]
    checkout.commit(NOON + 2)
    versions.append(package_version(checkout.archive(tmp_path / "archive"), NOON))

    for lower, higher in pairwise(versions):
        assert subprocess.run(["dpkg", "--compare-versions", lower, "lt", higher]).returncode == 0, (lower, higher)
        if shutil.which("rpm"):
            order = subprocess.check_output(["rpm", "--eval", f"%{{lua:print(rpm.vercmp('{lower}', '{higher}'))}}"])
            assert order == b"-1\n", (lower, higher)
