"""Lists the test functions of the last release, or of another commit, that this checkout no longer has.

A test that has only moved to another file is not listed. Parameters are not compared.
"""

from __future__ import annotations

import argparse
import subprocess
from collections import Counter
from pathlib import Path
from typing import NamedTuple

from tests.releases import LAST_RELEASE, ROOT, git

_DEFINITION = r"^ *(async )?def test_[[:alnum:]_]+"


class Function(NamedTuple):
    file: str
    name: str


def _find_tests(root: Path, source: str) -> set[Function]:
    """`source` tells git grep where to search: a commit, or --untracked for the present files."""
    found = git("grep", "--only-matching", "--null", "-E", "-e", _DEFINITION, source, "--", "*/test_*.py", cwd=root)
    found.check_returncode()
    functions = set()
    for line in found.stdout.decode().splitlines():
        place, *_, definition = line.split("\0")
        functions.add(Function(place.removeprefix(f"{source}:"), definition.split()[-1]))
    return functions


def removed_tests(commit: str, root: Path = ROOT) -> list[str]:
    before = _find_tests(root, commit)
    now = _find_tests(root, "--untracked")
    # Different files can use the same name.
    lost_names = Counter(test.name for test in before) - Counter(test.name for test in now)
    return [f"{test.file}::{test.name}" for test in sorted(before - now) if test.name in lost_names]


def main() -> None:
    parser = argparse.ArgumentParser(prog="python -m tests.removed", description=__doc__)
    parser.add_argument("commit", nargs="?", default=LAST_RELEASE)
    commit = parser.parse_args().commit
    try:
        removed = removed_tests(commit)
    except subprocess.CalledProcessError as error:
        parser.error(f"git finds no tests in {commit}. {error.stderr.decode().strip()}")
    print(*removed, f"Tests of {commit} that are gone: {len(removed)}", sep="\n")  # noqa: T201


if __name__ == "__main__":
    main()
