"""Diversions of dpkg. With one, dpkg installs, upgrades and removes a file of a package under another name."""

from __future__ import annotations

import subprocess
from pathlib import Path
from shutil import which
from typing import Final

_UNKNOWN_PACKAGE: Final = 1
"""An exit status of dpkg-query."""


class DiversionError(Exception):
    """dpkg-divert has failed. The message has the command and its output."""


def are_available(root: str) -> bool:
    """Return whether dpkg manages the packages of this system. Other systems can have the program too."""
    return Path(root, "etc/debian_version").exists() and which("dpkg-divert") is not None


def find(root: str, path: str) -> str | None:
    """Return the other name of a file. None if it has no diversion."""
    if not are_available(root):
        return None
    other_name = _dpkg_divert(root, "--truename", path)
    return None if other_name == path else other_name


def is_of_a_package(root: str, path: str) -> bool:
    """Return whether a package has diverted a file. Only that package can remove the diversion."""
    return are_available(root) and _dpkg_divert(root, "--listpackage", path) not in ("", "LOCAL")


def is_purged(root: str, package: str) -> bool:
    """Return whether dpkg knows no configuration files of a package."""
    command = ["dpkg-query", "--admindir", _database(root), "--show", "--showformat=${Conffiles}", package]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    return done.returncode in (0, _UNKNOWN_PACKAGE) and not done.stdout


def add(root: str, path: str, other_name: str) -> None:
    """Add a diversion, unless the file has one. It moves no file, and the package need not be installed."""
    if find(root, path) is None:
        _dpkg_divert(root, "--local", "--no-rename", "--divert", other_name, "--add", path)


def remove(root: str, path: str) -> None:
    """Remove the diversion of a file, if it has one. It moves no file."""
    if find(root, path) is not None:
        _dpkg_divert(root, "--local", "--no-rename", "--remove", path)


def _database(root: str) -> str:
    return str(Path(root, "var/lib/dpkg"))


def _dpkg_divert(root: str, *arguments: str) -> str:
    command = ["dpkg-divert", "--admindir", _database(root), *arguments]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    if done.returncode:
        raise DiversionError(f"dpkg-divert {' '.join(arguments)} failed: {done.stderr.strip()}")
    return done.stdout.strip()
