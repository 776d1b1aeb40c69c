"""The commands notice that the Python of a daemon has another version now, or is gone."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

import pytest

from pyvrrp.observe.replaced_python import python_problem
from tests.unit.observe.helpers.example_status import DAEMON


@pytest.mark.parametrize(
    ("target", "reason"),
    [
        ("python3.11", ""),
        ("python", ""),
        ("python3.13", "Python 3.13 has replaced its Python 3.11"),
        ("missing", "{} was removed. Install pyvrrp again in the same place"),
    ],
)
def test_the_link_to_python_decides(target: str, reason: str, tmp_path: Path) -> None:
    for name in ("python", "python3.11", "python3.13", "pid"):
        (tmp_path / name).touch()
    (link := tmp_path / "python3").symlink_to(target)
    daemon = replace(DAEMON, python=str(link), python_version="3.11", pid_file=str(tmp_path / "pid"))
    assert python_problem(daemon).partition("because ")[2] == reason.format(link)
    assert not python_problem(replace(daemon, python=None, python_version=None)), "an earlier release"
    assert not python_problem(replace(daemon, pid_file=str(tmp_path / "elsewhere"))), "a daemon in a container"
