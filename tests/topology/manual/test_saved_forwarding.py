"""A router of docs/internet-connection.md still forwards after a reboot."""

from __future__ import annotations

import re
from pathlib import Path

import pytest

from tests.topology.helpers.lab import Lab
from tests.topology.helpers.provider import PAGE

pytestmark = pytest.mark.root

SYSCTLS = ("net.ipv4.ip_forward", "net.ipv6.conf.all.forwarding")


def test_the_files_that_the_commands_write_switch_forwarding_on(lab: Lab, tmp_path: Path) -> None:
    """d1 runs the commands. d2 stands for that machine after its reboot."""
    (saved := tmp_path / "sysctl.d").mkdir()
    for host in lab.hosts.values():
        host.set_sysctls(*(f"{name}=0" for name in SYSCTLS))
    for command in re.findall(r"(?m)^ *(sysctl .*)", PAGE.read_text()):
        lab.hosts["d1"].run("sh", "-c", command.replace("/etc/sysctl.d", str(saved)))
    lab.hosts["d2"].run("sysctl", "--load", *map(str, saved.glob("*.conf")))
    for host in lab.hosts.values():
        assert host.run("sysctl", "--values", *SYSCTLS).split() == ["1", "1"]
