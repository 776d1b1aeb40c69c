"""The IPVS module is loaded after the start of the daemon, unloaded, and loaded again.

The daemon does not poll for IPVS: it fills the table when the kernel reports the module.
"""

from __future__ import annotations

import contextlib
import os
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.kernel.helpers.ipvs_modules import modules, unload, unloaded
from tests.topology.helpers.daemons import KEEPALIVED, OURS, Daemon
from tests.topology.helpers.net import Host, Net
from tests.waiting import until

pytestmark = [
    pytest.mark.uml,
    pytest.mark.root,
    pytest.mark.skipif(
        os.environ.get("UML") == "host", reason="the test removes modules, so it runs only in a guest kernel"
    ),
]
COST = 20

RULE = Path("/etc/modprobe.d/pyvrrp-test.conf")
CONF = """vrrp_instance VI {
 interface dummy0
 virtual_router_id 5
 priority 150
 advert_int 1
 virtual_ipaddress {
  10.77.0.1/24
 }
}
virtual_server 10.77.0.1 80 {
 lvs_sched rr
 lvs_method NAT
 protocol TCP
 real_server 127.0.0.11 80 {
  weight 3
 }
}
"""


RULES = ["-A -t 10.77.0.1:80 -s rr", "-a -t 10.77.0.1:80 -r 127.0.0.11:80 -m -w 3"]
SYNC = """global_defs {
 lvs_sync_daemon dummy0 VI id 7
}
"""


def rules(host: Host) -> list[str]:
    return [" ".join(line.split()) for line in host.run("ipvsadm", "-Sn").splitlines()]


def load() -> None:
    RULE.unlink(missing_ok=True)
    subprocess.run(["modprobe", "ip_vs"], check=True)


@pytest.fixture
def host() -> Iterator[Host]:
    unload()
    RULE.write_text("install ip_vs /bin/false\n")
    try:
        with contextlib.closing(Net()) as net:
            made = net.add_host("d1")
            made.netlink.link("add", ifname="dummy0", kind="dummy")
            made.set_link("dummy0", up=True)
            made.add_address("dummy0", "10.77.0.2/24")
            yield made
    finally:
        load()


def test_the_table_is_filled_each_time_the_module_is_loaded(host: Host, tmp_path: Path) -> None:
    with Daemon(OURS, host, tmp_path, CONF) as daemon:
        until(lambda: "No load balancing" in daemon.log(), "the log line")
        assert "this kernel has no IPVS. Load it with `modprobe ip_vs`" in daemon.log()
        until(lambda: daemon.instance("VI")["state"] == "MASTER", "VRRP continues")
        lvs = daemon.part("lvs")
        assert not lvs["ipvs_ready"]
        assert "this kernel has no IPVS" in lvs["ipvs_problem"]
        load()
        until(lambda: rules(host) == RULES, "the table is filled")
        until(lambda: "IPVS is available now" in daemon.log(), "the log line")
        assert daemon.part("lvs")["ipvs_ready"]
        assert daemon.log().count("No load balancing") == 1

        def gone() -> bool:
            host.run("ipvsadm", "-C")  # or the module is in use
            return unloaded()

        until(gone, "the module is unloaded")
        until(lambda: "Can't use ipvs: its module was unloaded" in daemon.log(), "the log line")
        until(lambda: not daemon.part("lvs")["ipvs_ready"], "it is shown")
        assert modules() == [], "the daemon does not load a module that the operator has unloaded"
        load()
        until(lambda: rules(host) == RULES, "the table is filled again")
        until(lambda: daemon.part("lvs")["ipvs_ready"], "it is shown")
        assert daemon.log().count("No load balancing") == 2
        assert daemon.stop() == 0
        assert rules(host) == []


def test_another_ipvs_namespace_and_the_synchronisation_daemons(host: Host, tmp_path: Path) -> None:
    with contextlib.closing(Net()) as net:
        table = net.add_host("table")
        named = f"net_namespace_ipvs {table.namespace}\n{SYNC}"
        table.netlink.link("add", ifname="dummy0", kind="dummy")
        table.set_link("dummy0", up=True)
        table.add_address("dummy0", "10.78.0.2/24")
        with Daemon(OURS, host, tmp_path, named + CONF) as daemon:
            until(lambda: "connections are not synchronised" in daemon.log(), "the VRRP worker logs the problem")
            until(lambda: "No load balancing" in daemon.log(), "the checkers worker tells")
            load()
            until(lambda: rules(table) == RULES, "the table is filled")
            until(lambda: "syncid=7" in table.run("ipvsadm", "-L", "--daemon"), "connections are synchronised")
            assert rules(host) == []
            assert daemon.stop() == 0


@pytest.mark.release
def test_keepalived_stops_without_ipvs(host: Host, tmp_path: Path) -> None:
    """For comparison: keepalived needs IPVS."""
    with Daemon(KEEPALIVED, host, tmp_path, CONF) as daemon:
        assert daemon.process.wait(60) == 1
        assert "Can't initialize ipvs" in daemon.log()
