"""The commit from which this build was made, and the releases that it works with.

`git archive` and the build of a wheel (`conf/hatch_build.py`) write its hash and time into `commit.txt`. In a checkout,
that file has only a placeholder, and git is asked.
"""

from __future__ import annotations

import re
import subprocess
from functools import cache
from pathlib import Path
from typing import Final, NamedTuple

PACKAGE: Final = Path(__file__).parent
OLDEST_SUPPORTED: Final = "0.16.0"
"""The oldest release whose running daemon this one can change or replace, and to which it can return."""
_SHORT_HASH: Final = 8
_GIT_TIMEOUT_SECONDS: Final = 10


class Commit(NamedTuple):
    hash: str
    time: int
    """Seconds since 1970."""


def git(checkout: Path, *arguments: str) -> str:
    """The output of a git command. Empty if it fails, if git is missing, or if the directory is no checkout."""
    if not (checkout / ".git").exists():  # git would use a repository further up, such as that of a home directory
        return ""
    # The owner of the checkout may be another user. We run that user's code anyway.
    command = [
        "git",
        "-c",
        f"safe.directory={checkout}",
        "-c",
        "log.showSignature=false",
        "-C",
        str(checkout),
        *arguments,
    ]
    try:
        done = subprocess.run(
            command, stdin=subprocess.DEVNULL, capture_output=True, timeout=_GIT_TIMEOUT_SECONDS, check=True
        )
    except (OSError, subprocess.SubprocessError):
        return ""
    return done.stdout.decode(errors="replace")


def find_commit(package: Path = PACKAGE) -> Commit | None:
    """The commit of the package in this directory, or None if it is unknown."""
    try:
        text = (package / "commit.txt").read_text()
    except OSError:
        return None
    if text.startswith("$Format"):
        text = git(package.parent, "log", "-1", "--format=%H %ct")
    match text.split():
        case [name, time] if time.isdecimal():
            return Commit(name[:_SHORT_HASH], int(time))
    return None


@cache
def own_commit() -> str | None:
    """The short hash of this build. The daemon asks at its start, because an upgrade replaces the files."""
    commit = find_commit()
    return commit.hash if commit else None


def describe(version: str, commit: str | None) -> str:
    """A version for people: ``1.2.3 (commit 1a2b3c4d)``."""
    return f"{version} (commit {commit})" if commit else version


def is_too_old(version: str) -> bool:
    """Whether a daemon or a program with this version is older than OLDEST_SUPPORTED."""
    return _numbers(version) < _numbers(OLDEST_SUPPORTED)


def _numbers(version: str) -> list[int]:
    return [int(number) for number in re.findall(r"[0-9]+", version)]
