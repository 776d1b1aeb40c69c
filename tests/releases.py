"""The released versions, from the history of this repository."""

from __future__ import annotations

import io
import shutil
import subprocess
import tarfile
from pathlib import Path

import pytest

ROOT = Path(__file__).resolve().parents[1]
RELEASES = sorted(path.parent.name for path in ROOT.glob("tests/unit/released/*/attributes.json"))
"""Their commits."""


def git(*arguments: str | Path, cwd: Path = ROOT) -> subprocess.CompletedProcess[bytes]:
    """Run git. Skips the test if git is not installed."""
    if not shutil.which("git"):
        pytest.skip("needs git")
    return subprocess.run(["git", "-c", "safe.directory=*", *arguments], cwd=cwd, capture_output=True, check=False)


def unpack(commit: str, directory: Path, *others: str) -> Path:
    """The package of a release, and `others` folders. Skips the test if this checkout does not have the commit."""
    archive = git("archive", commit, "pyvrrp", *others)
    if archive.returncode:
        origin = Path(git("remote", "get-url", "origin").stdout.decode().strip().removeprefix("file://"))
        if origin.is_absolute() and origin.is_dir():  # a shallow clone of a repository on this machine
            archive = git("archive", commit, "pyvrrp", *others, cwd=origin)
    if archive.returncode:
        pytest.skip(f"this checkout has no commit {commit} (a shallow clone?): git fetch --unshallow")
    with tarfile.open(fileobj=io.BytesIO(archive.stdout)) as files:
        files.extraction_filter = getattr(tarfile, "data_filter", None)  # since Python 3.11.4
        files.extractall(directory)
    return directory
