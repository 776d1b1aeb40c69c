"""The rules of doctor and of the NAT guide let the real servers call the VIP, and reach the outside."""

from __future__ import annotations

import shutil
import subprocess

import pytest

from tests.chaos.pools.guest import ROOT, python_command


@pytest.mark.root
@pytest.mark.release
@pytest.mark.usefixtures("high_priority")
@pytest.mark.timeout(1900)
@pytest.mark.skipif(not shutil.which("linux.uml"), reason="needs linux.uml (Debian's package user-mode-linux)")
def test_the_web_servers_are_served() -> None:
    command = python_command(["-m", "tests.chaos.pools.nat_neighbors"], timeout=1800)
    done = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
