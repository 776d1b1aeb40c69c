"""The commands of doctor make passive FTP work through NAT and the real ufw."""

from __future__ import annotations

import shutil
import subprocess

import pytest

from tests.chaos.pools.guest import ROOT, python_command


@pytest.mark.release
@pytest.mark.root
@pytest.mark.timeout(1000)
@pytest.mark.skipif(not shutil.which("linux.uml"), reason="needs linux.uml (Debian's package user-mode-linux)")
@pytest.mark.skipif(not shutil.which("ufw", path="/usr/sbin"), reason="needs ufw")
def test_a_client_is_served_after_the_last_command() -> None:
    command = python_command(["-m", "tests.chaos.pools.ftp"], timeout=900)
    done = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
    assert done.stdout.splitlines() == [
        "firewall: no login",
        "ipvs-conntrack: no transfer",
        "ftp: no transfer",
        "ftp: served",
        "problems: []",
    ]
