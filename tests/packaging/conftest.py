"""The Debian package and the RPM, built once for all tests."""

from __future__ import annotations

import subprocess
from pathlib import Path

import pytest

ROOT = Path(__file__).resolve().parents[2]


def build(kind: str, directory: Path) -> Path:
    done = subprocess.run([ROOT / "conf" / kind / "build", directory], capture_output=True, text=True)
    assert done.returncode == 0, done.stdout + done.stderr
    assert (done.stdout.count("\n"), done.stderr) == (1, ""), "it prints the path of the package"
    return Path(done.stdout.strip())


@pytest.fixture(scope="session")
def package(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Return the directory with the Debian package."""
    return build("deb", tmp_path_factory.mktemp("package")).parent


@pytest.fixture(scope="session")
def rpm(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return build("rpm", tmp_path_factory.mktemp("rpm"))
