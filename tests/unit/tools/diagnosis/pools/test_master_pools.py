"""`track_virtual_servers` and pools that only the master reaches: `check` warns, and `init` leaves the keyword out."""

from __future__ import annotations

from dataclasses import replace
from ipaddress import ip_address, ip_interface
from pathlib import Path

import pytest

from pyvrrp.errors import Severity
from pyvrrp.tools.diagnosis.facts import Device, Host, Route
from pyvrrp.tools.diagnosis.pools.master_pools import master_pools
from pyvrrp.tools.init.command import init
from pyvrrp.tools.init.options import Options
from tests.unit.tools.diagnosis.helpers.examined import examine

CONF = """vrrp_instance web {
    interface eth0
    virtual_router_id 5
    track_virtual_servers
    virtual_ipaddress {
        192.0.2.10/24
    }
    %s
}
virtual_server 192.0.2.10 80 {
    protocol TCP
    lb_kind NAT
    real_server 10.0.0.21 80 {
        TCP_CHECK {
            %s
        }
    }
}
"""
GATEWAY = "virtual_ipaddress_excluded {\n10.0.0.1/24 dev eth1\n}"
ROUTE = "virtual_routes {\n%s via 192.0.2.9\n}"


def host(*private: str, public: str = "192.0.2.1/24") -> Host:
    addresses = {"eth0": [public], "eth1": private}
    return Host(
        devices={name: Device(name=name, addresses=tuple(map(ip_interface, own))) for name, own in addresses.items()},
        added_addresses=lambda: {("eth1", ip_address("10.0.0.1"))},
        routes={ip_address("10.0.0.21"): Route(device="eth0", gateway=ip_interface(public).network[254])},
    )


@pytest.mark.parametrize(
    ("instance", "check", "machine", "words"),
    [
        (GATEWAY, "", host(), "through the VIP 10.0.0.1/24"),
        (GATEWAY, "", host("10.0.0.1/24"), "through the VIP 10.0.0.1/24"),
        (GATEWAY, "", host("10.0.0.2/24", "10.0.0.1/24"), None),
        (GATEWAY, "", host(public="198.51.100.1/24"), None),
        (GATEWAY, "connect_ip 192.0.2.21", host(), None),
        (GATEWAY, "bindto 10.0.0.1", host("10.0.0.2/24"), "from the VIP 10.0.0.1"),
        (ROUTE % "10.0.0.0/24", "", host(), "through the virtual route 10.0.0.0/24"),
        (ROUTE % "10.0.0.0/8", "", host("10.0.0.2/24"), None),
        (ROUTE % "default", "", host(), None),
        ('notify_master "/sbin/sysctl -w net.ipv4.ip_forward=1"', "", host("10.0.0.2/24"), "turns on forwarding"),
        ('notify "/sbin/sysctl -w net.ipv4.ip_forward=1"', "", host("10.0.0.2/24"), "turns on forwarding"),
        ("", "", host(), None),
    ],
)
def test_check(instance: str, check: str, machine: Host, words: str | None) -> None:
    text = CONF % (instance, check)
    assert [str(words) in found.message for found in examine(text, machine, [master_pools])] == [True] * bool(words)
    assert not examine(text.replace("track_virtual_servers", ""), machine, [master_pools])


@pytest.mark.parametrize(("forwarding", "severity"), [(0, Severity.WARNING), (1, Severity.NOTICE)])
def test_the_text_of_a_script_is_no_problem_on_a_machine_that_forwards(forwarding: int, severity: Severity) -> None:
    text = CONF % ('notify_master "/sbin/sysctl -w net.ipv4.ip_forward=1"', "")
    machine = replace(host("10.0.0.2/24"), sysctls={"net/ipv4/conf/all/forwarding": forwarding})
    assert [found.severity for found in examine(text, machine, [master_pools])] == [severity]


@pytest.mark.parametrize(
    ("names", "machine", "written"),
    [("ab", host("10.0.0.2/24"), True), ("ab", host(), False), ("a", host("10.0.0.2/24"), True)],
)
def test_init(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, names: str, machine: Host, written: bool) -> None:
    for module in ("command", "options", "steps"):
        monkeypatch.setattr(f"pyvrrp.tools.init.{module}.read_network", lambda: machine)
    options = Options(vip="192.0.2.10/24", interface="eth0", servers=["10.0.0.21:80"], gateway="10.0.0.1/24")
    assert init([str(tmp_path / name) for name in names], options, force=False) == 0
    assert {"track_virtual_servers" in (tmp_path / name).read_text() for name in names} == {written}
