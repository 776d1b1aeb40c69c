"""Sysctls and the reading of rights in an imitated container."""

from __future__ import annotations

import sys

import pytest

from tests.topology.helpers.engine import Options
from tests.topology.helpers.lab import Lab

pytestmark = pytest.mark.root

CONTAINER = Options(capabilities=frozenset({"NET_ADMIN", "DAC_OVERRIDE"}))


def test_netlink_sets_exactly_the_wanted_sysctl(lab: Lab) -> None:
    code = """
from pathlib import Path
from pyvrrp.errors import KernelError
from pyvrrp.kernel.sysctl import LinuxSysctls

sysctls = LinuxSysctls()
assert sysctls.is_read_only()
paths = [str(path.relative_to("/proc/sys")) for path in Path("/proc/sys").glob("net/*/conf/eth0/*")]
expected = {path: sysctls.read(path) for path in paths}
names = "rp_filter arp_filter arp_announce arp_ignore promote_secondaries accept_local".split()
for path in [*(f"net/ipv4/conf/eth0/{name}" for name in names), "net/ipv6/conf/eth0/addr_gen_mode"]:
    for value in "10":
        sysctls.write(path, value)
        expected[path] = value
        assert {path: sysctls.read(path) for path in paths} == expected, path
for path in ("net/ipv4/conf/all/rp_filter", "net/ipv6/conf/eth0/accept_ra", "net/ipv4/ip_forward"):
    try:
        sysctls.write(path, "0")
    except KernelError as error:
        print(error)
"""
    errors = lab.hosts["d1"].run(*CONTAINER.run_command(sys.executable, "-c", code))
    assert errors.count("set it with sysctl on the host") == 3


def test_the_rights_of_a_container_are_read(lab: Lab) -> None:
    code = """
from pyvrrp.kernel.process.confinement import read_confinement
found = read_confinement()
print(found.has_read_only_sysctls, "CAP_KILL" in found.lacking, "CAP_NET_ADMIN" in found.lacking)
"""
    host = lab.hosts["d1"]
    assert host.run(*CONTAINER.run_command(sys.executable, "-c", code)).split() == ["True", "True", "False"]
    assert host.run(sys.executable, "-c", code).split() == ["False", "False", "False"]
