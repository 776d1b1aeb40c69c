"""The released versions, from the history of this repository."""

from __future__ import annotations

import io
import shutil
import subprocess
import tarfile
from pathlib import Path

import pytest

ROOT = Path(__file__).resolve().parents[1]
VERSIONS = {
    "8a9fe8d": "0.1.0",
    "287b4ef": "0.1.0",
    "d37dff1": "0.1.0",
    "1cddff1": "0.1.0",
    "b85d49cd": "0.1.0",
    "9b3d5c53": "0.1.0",
    "3e632a49": "0.1.0",
    "949b8bc4": "0.2.0",
    "aa14db6c": "0.3.0",
    "614adc46": "0.4.0",
    "ad7284af": "0.5.0",
    "091dcf3c": "0.6.0",
    "c4efc713": "0.7.0",
    "8db9d5cf": "0.7.1",
    "13c19c9f": "0.8.0",
    "3d7c0cbd": "0.9.0",
    "cedd08d5": "0.10.0",
    "60f2c43a": "0.11.0",
    "f364234e": "0.12.0",
    "585b7c90": "0.13.0",
    "d224d33a": "0.14.0",
    "8075d320": "0.15.0",
    "811002c4": "0.16.0",
}
"""The version of each commit, from the oldest."""
LAST_RELEASE = list(VERSIONS)[-1]
"""The commit against which upgrades, downgrades and mixed pairs are tested."""
LAST_VERSION = VERSIONS[LAST_RELEASE]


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
