"""Run commands of a daemon in a lab, and replace its files."""

from __future__ import annotations

import json
import os
import shutil
import subprocess
import zipfile
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from importlib.util import cache_from_source
from pathlib import Path
from typing import Any

import pytest

from tests.releases import VERSIONS, unpack
from tests.topology.helpers import daemons
from tests.topology.helpers.daemons import BIN, OURS, Daemon, pyvrrp
from tests.topology.helpers.lab import VIP, Lab
from tests.topology.helpers.net import monitored


def events(daemon: Daemon, *arguments: str) -> list[dict[str, Any]]:
    said = pyvrrp("events", "--json", "--socket", daemon.socket, *arguments)
    assert said.returncode in (0, 1, 3), said.stderr
    return [json.loads(line) for line in said.stdout.splitlines()]


def until_reloaded(lab: Lab, name: str, result: str = "complete") -> None:
    daemon = lab.daemons[name]
    lab.until(lambda: result in str(daemon.show()["daemon"]["last_reload"]), what=f"{name} says: reload {result}")


def restart(lab: Lab, *options: str, name: str = "d1", status: int = 0) -> str:
    command = [BIN / "pyvrrp", "restart", "--socket", lab.daemons[name].socket, *options]
    done = subprocess.run(command, capture_output=True, text=True, timeout=100)
    assert done.returncode == status, done.stdout + done.stderr
    return done.stdout + done.stderr


@contextmanager
def watched_address(lab: Lab) -> Iterator[None]:
    """Fail if the kernel reports a removal of the virtual address in this context."""
    with monitored(lab.hosts["d1"], "address") as lines:
        yield
    assert not [line for line in lines if "Deleted" in line and VIP in line], lines


@pytest.fixture
def program(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """A copy of the daemon's program, so that a test can replace it."""
    path = tmp_path / "pyvrrpd"
    path.write_text(Path(daemons.PROGRAMS[OURS]).read_text())
    path.chmod(0o755)
    monkeypatch.setitem(daemons.PROGRAMS, OURS, str(path))
    return path


SIGNATURE = f"auth_hmac {{\nkey 1 {'k' * 32}\nactive_key 1\n}}\n"
"""Lines of an instance that signs its advertisements and its link."""


def add_release(version: str, directory: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Let a test start the daemon of an earlier release, with its version as the name of the program."""
    (commit,) = (commit for commit, its_version in VERSIONS.items() if its_version == version)
    add_program(version, unpack(commit, directory / "old"), monkeypatch)


def add_program(name: str, directory: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Let the program with this name be the daemon of the package in this directory."""
    script = directory.with_name(f"{directory.name}-pyvrrpd")
    script.write_text(f'#!/bin/sh\nPYTHONPATH={directory} exec {BIN / OURS} "$@"\n')
    script.chmod(0o755)
    monkeypatch.setitem(daemons.PROGRAMS, name, str(script))


def install_program(program: Path, directory: Path) -> None:
    """Write a program that runs the package in this directory."""
    lines = (BIN / OURS).read_text().splitlines()
    again = (
        f"import os, sys; path = {str(directory)!r}",
        "if os.environ.get('PYTHONPATH') != path:",
        "    os.execve(sys.argv[0], sys.argv, {**os.environ, 'PYTHONPATH': path})",
    )
    program.write_text("\n".join([lines[0], *again, *lines[1:]]) + "\n")
    program.chmod(0o755)


def insert(program: Path, line: str, place: int = 1) -> None:
    """Let the program do something first."""
    lines = program.read_text().splitlines()
    program.write_text("\n".join([*lines[:place], line, *lines[place:]]) + "\n")


def replace_files(site: Path, source: Path) -> None:
    """Replace the files of the program in place, as `apt upgrade` and `pip install -U` do."""
    shutil.rmtree(site / "pyvrrp", ignore_errors=True)
    shutil.copytree(source / "pyvrrp", site / "pyvrrp", ignore=shutil.ignore_patterns("__pycache__"))
    for module in source.glob("pyvrrp/**/*.py"):  # they install bytecode too
        if (compiled := Path(cache_from_source(module))).exists():
            copy = Path(cache_from_source(site / module.relative_to(source)))
            copy.parent.mkdir(parents=True, exist_ok=True)
            shutil.copyfile(compiled, copy)


def own_package(pid: int) -> bytes:
    """`pyvrrp/__init__` from the daemon's copy of its program, which it writes soon after its start."""
    for file in Path(f"/proc/{pid}/fd").iterdir():
        with suppress(FileNotFoundError):  # closed meanwhile
            if "pyvrrp-program" in os.readlink(file) and zipfile.is_zipfile(file):
                with zipfile.ZipFile(file) as copy:
                    return b"".join(copy.read(name) for name in copy.namelist() if name.startswith("pyvrrp/__init__."))
    return b""
