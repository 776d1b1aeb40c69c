"""nftables_ipvs: IPVS services for firewall marks, and what happens if nftables cannot set marks.

tests/topology/pools/test_marking.py tests that packets get their marks, and test_traffic.py that IPVS balances them.
"""

from __future__ import annotations

import contextlib
from collections.abc import Iterator
from pathlib import Path

import pytest

from pyvrrp.core.lvs.balancer import Balancer
from pyvrrp.core.lvs.messages import ApplyTable, Started, TableRead
from pyvrrp.kernel.lvs.ipvs import LinuxIpvs
from tests.topology.helpers.daemons import KEEPALIVED, OURS, Daemon
from tests.topology.helpers.net import Host, Net, inside
from tests.unit.config.helpers.files import loaded
from tests.waiting import until

pytestmark = [pytest.mark.uml, pytest.mark.root]

CONF = """global_defs {
 nftables_ipvs
 nftables_ipvs_start_fwmark 7000
}
virtual_server_group G {
 10.77.0.5-6 80
 10.77.0.9 80
}
virtual_server_group H {
 fd77::5-6 80
}
""" + "".join(
    f"virtual_server group {group} {{\n lvs_sched rr\n lvs_method {method}\n protocol {protocol}\n"
    f" real_server {server} 80 {{\n  weight 3\n }}\n}}\n"
    for group, method, protocol, server in (
        ("G", "NAT", "TCP", "127.0.0.11"),
        ("G", "DR", "UDP", "127.0.0.12"),
        ("H", "NAT", "TCP", "::1"),
    )
)


def rules(host: Host) -> list[str]:
    return sorted(" ".join(line.split()) for line in host.run("ipvsadm", "-Sn").splitlines())


@pytest.fixture
def net() -> Iterator[Net]:
    with contextlib.closing(Net()) as made:
        yield made


def test_the_services_are_the_same_as_in_keepalived(net: Net, tmp_path: Path) -> None:
    theirs, ours = net.add_host("theirs"), net.add_host("ours")
    daemon = Daemon(KEEPALIVED, theirs, tmp_path, CONF)
    until(lambda: len(rules(theirs)) == 6, "keepalived fills its table", describe=daemon.describe)
    with inside(ours.namespace):
        ipvs = LinuxIpvs()
        ipvs.ready()
    balancer = Balancer(seed=1)
    balancer.handle(Started(0, loaded(CONF).config, marking=True))
    for action in balancer.handle(TableRead(0, ipvs.table())):
        if isinstance(action, ApplyTable):
            assert ipvs.apply(action.operations) == []
    ipvs.close()
    assert rules(ours) == rules(theirs)
    assert [rule for rule in rules(ours) if rule.startswith("-A")] == [
        "-A -f 7000 -s rr",
        "-A -f 7001 -s rr",
        "-A -f 7002 -6 -s rr",
    ]
    daemon.kill()


def test_without_nftables_each_address_has_its_own_service(net: Net, tmp_path: Path) -> None:
    """keepalived creates services for marks that no packet has."""
    host = net.add_host("d1")
    daemon = Daemon(OURS, host, tmp_path, CONF)
    until(lambda: len(rules(host)) == 16, "the table is filled", describe=daemon.describe)
    assert "-A -t 10.77.0.5:80 -s rr" in rules(host)
    assert "nftables_ipvs is not used: each address gets its own IPVS service instead" in daemon.log()
    daemon.reload()
    until(lambda: "Reload complete" in daemon.log(), "the reload is over", describe=daemon.describe)
    assert len(rules(host)) == 16
    assert daemon.log().count("nftables_ipvs is not used") == 1, "logged once"
    assert daemon.stop() == 0
