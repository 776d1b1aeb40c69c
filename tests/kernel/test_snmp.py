"""SNMP tables of virtual and real servers are the same with pyvrrpd and with keepalived."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.topology.helpers.daemons import KEEPALIVED, OURS, Daemon
from tests.topology.helpers.net import Host, Net
from tests.topology.helpers.snmpd import KEEPALIVED_MIB, Snmpd
from tests.waiting import until

pytestmark = pytest.mark.uml
COST = 25

SERVERS = """global_defs {{
    router_id lb
    script_user root
    enable_snmp_checker
    snmp_socket {socket}
    lvs_timeouts tcp 100 tcpfin 20 udp 30
}}
virtual_server_group VG {{
    192.0.2.110-113 80
    192.0.2.115 443
    fwmark 9
}}
virtual_server 192.0.2.100 80 {{
    delay_loop 6
    lb_algo rr
    lb_kind NAT
    protocol TCP
    persistence_timeout 50
    persistence_granularity 255.255.255.0
    omega
    quorum 2
    quorum_up "/bin/true up"
    virtualhost www.example.com
    sorry_server 192.0.2.200 80
    real_server 192.0.2.1 80 {{
        weight 3
        inhibit_on_failure
        notify_up "/bin/true up"
        uthreshold 100
    }}
    real_server 192.0.2.2 80 {{
        weight 0
    }}
}}
virtual_server group VG {{
    lb_algo sh
    sh-port
    lb_kind TUN type gue port 77
    protocol UDP
    real_server 192.0.2.4 80 {{
        weight 2
    }}
}}
"""
WEIGHT = f"{KEEPALIVED_MIB}.3.4.1.7.2.1"
NEWER = [f".{KEEPALIVED_MIB}.3.3.1.{column}." for column in range(71, 79)]
NEWER += [f".{KEEPALIVED_MIB}.3.4.1.{column}." for column in range(55, 64)]
"""Columns that keepalived 2.2.7 does not have."""


@pytest.mark.keepalived
def test_the_same_objects(tmp_path: Path) -> None:
    net = Net()
    walks = {}
    try:
        host = net.add_host("d1")
        with Snmpd(host, tmp_path) as snmpd:
            for program in (KEEPALIVED, OURS):
                with Daemon(program, host, tmp_path, SERVERS.format(socket=snmpd.socket)) as daemon:
                    up = f".{KEEPALIVED_MIB}.3.3.1.23.2", "INTEGER: 1"
                    until(lambda up=up: up in snmpd.walk(f"{KEEPALIVED_MIB}.3").items(), "the quorum is up", within=60)
                    walk = snmpd.walk(f"{KEEPALIVED_MIB}.3")
                    walks[program] = {name: value for name, value in walk.items() if not name.startswith(tuple(NEWER))}
                    if program == OURS:
                        assert snmpd.set(WEIGHT, 5)
                        until(lambda: "Tunnel 5 " in _table(host), "the weight is in IPVS")
                    daemon.stop()
    finally:
        net.close()
    assert walks[OURS] == walks[KEEPALIVED]


def _table(host: Host) -> str:
    """The output of ipvsadm with single spaces."""
    return " ".join(host.run("ipvsadm", "-Ln").split())
