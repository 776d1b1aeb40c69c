"""The keywords for the sizes of netlink buffers, with the smallest and the largest value."""

from __future__ import annotations

import signal

import pytest

from tests.topology.helpers.daemons import OURS
from tests.topology.helpers.lab import VIP, Lab, instance

pytestmark = [pytest.mark.root, pytest.mark.normal_priority]

COUNT = 120
BUFFERS = ("vrrp_netlink_cmd", "vrrp_netlink_monitor", "lvs_netlink_cmd", "lvs_netlink_monitor", "process_monitor")


def block(keyword: str, *patterns: str) -> str:
    lines = "".join(f"{pattern.format(number)}\n" for pattern in patterns for number in range(1, COUNT + 1))
    return f"{keyword} {{\n{lines}}}\n"


@pytest.mark.parametrize("size", [1, 2**32 - 1])
def test_many_addresses_routes_and_rules(lab: Lab, size: int) -> None:
    host = lab.hosts["d1"]
    settings = "".join(f"{name}_rcv_bufs {size}\n{name}_rcv_bufs_force\n" for name in BUFFERS)
    more = block("virtual_ipaddress_excluded", "10.1.0.{}/32", "2001:db8::{}/128")
    unreachable = "10.9.{}.0/24 via 203.0.113.1 dev eth0"
    more += block("virtual_routes", unreachable, "10.8.{}.0/24 dev eth0", "2001:db8:{}::/48 dev eth0")
    more += block("virtual_rules", "from 10.7.{0}.0/24 table 7 priority 1{0:03}")
    tracked = "vrrp_track_process init {\n process no-such-program\n weight -1\n}\n"
    lab.start("d1", OURS, f"global_defs {{\n{settings}}}\n", tracked, instance(more=more + "track_process {\ninit\n}"))
    daemon = lab.daemons["d1"]

    def counts() -> set[int]:
        text = "".join(host.run("ip", *words.split()) for words in ("address", "route", "-6 route", "rule"))
        return {text.count(part) for part in ("inet 10.1.0.", "inet6 2001:db8::", "10.8.", "::/48", "from 10.7.")}

    lab.until(lambda: counts() == {COUNT} and host.holds(VIP), what="d1 adds everything")
    lab.until_logged("d1", "Nexthop has invalid gateway")

    # The worker loses most messages about these changes, and must notice them all the same.
    host.signal_all(signal.SIGSTOP)
    host.run_ip(*(f"address add 10.2.0.{number}/32 dev eth0" for number in range(1, 200)))
    host.run_ip("route flush root 10.8.0.0/16", "address flush dev eth0 to 10.1.0.0/24")
    host.signal_all(signal.SIGCONT)
    lab.until(lambda: counts() == {COUNT} and host.holds(VIP), what="d1 adds them again")

    lab.stop("d1")
    assert counts() == {0}
    assert "No buffer space" not in daemon.log()
    assert "exited with" not in daemon.log()
