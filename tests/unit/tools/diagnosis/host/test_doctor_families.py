"""`doctor` goes by the family of each VIP, and not only by that of its instance."""

from __future__ import annotations

from dataclasses import replace

import pytest

from pyvrrp.tools.diagnosis.facts import Device
from pyvrrp.tools.diagnosis.firewalls.openings import firewall
from pyvrrp.tools.diagnosis.host.director import addresses
from pyvrrp.tools.diagnosis.services.local_services import stopped_services
from tests.unit.tools.diagnosis.helpers.examined import examine
from tests.unit.tools.diagnosis.helpers.hosts import ETH0, HOST, allowing, web

DEVICES = {**HOST.devices, "wg0": Device(name="wg0", kind="wireguard"), "vmac0": Device(name="vmac0", kind="macvlan")}


def dual(device: str = "eth0", more: str = "") -> str:
    return web(more=f"{more}\nvirtual_ipaddress_excluded {{\nfd00::10/64 dev {device}\nfd00::11/64 dev {device}\n}}")


@pytest.mark.parametrize(
    ("conf", "off", "is_problem"),
    [
        (dual(), "eth0", True),
        (dual("eth1"), "eth1", True),
        (web("fd00::10/64"), "eth0", True),
        (web("fd00::10/64 dev eth1"), "eth1", True),
        (web(), "eth0", False),
        (dual("eth1"), "eth0", False),
        (dual("vmac0", "use_vmac vmac0"), "vmac0", False),
        (dual("eth1", "dhcp_address eth1 52:54:00:12:34:56\nkeep_connections"), "eth1", False),
    ],
    ids=range(8),
)
def test_ipv6_is_off(conf: str, off: str, is_problem: bool) -> None:
    host = replace(HOST, devices=DEVICES, sysctls={f"net/ipv6/conf/{off}/disable_ipv6": 1})
    assert [one.message for one in examine(conf, host, [addresses])] == [f"IPv6 is off on {off}"] * is_problem


def test_a_small_mtu() -> None:
    (found,) = examine(dual(), replace(HOST, devices={"eth0": replace(ETH0, mtu=1200)}), [addresses])
    assert found.check == "mtu"


def test_a_kernel_without_ipv6() -> None:
    (found,) = examine(dual(), replace(HOST, sysctls={"net/ipv4/conf/eth0/tag": 0}), [addresses])
    assert found.message == "the kernel has only IPv4 on eth0"


@pytest.mark.parametrize(
    ("device", "opened", "is_problem"),
    [
        ("eth0", "eth1", True),
        ("eth1", "eth0", True),
        ("eth1", "eth1", False),
        ("lo", "eth0", False),
        ("wg0", "eth0", False),
    ],
)
def test_the_firewall_drops_neighbor_discovery(device: str, opened: str, is_problem: bool) -> None:
    host = replace(HOST, devices=DEVICES, firewall=allowing("-p 112", "-p igmp", f"-i {opened} -p ipv6-icmp"))
    found = [one.message.partition(" (")[0] for one in examine(dual(device), host, [firewall])]
    assert found == ["the firewall drops neighbor solicitations"] * is_problem


@pytest.mark.parametrize("ipv4", [0, 1])
def test_a_stopped_service_may_bind_either_vip(ipv4: int) -> None:
    conf = "vrrp_track_process nginx {\nprocess nginx\n}\n" + dual(more="track_process {\nnginx\n}")
    host = replace(HOST, sysctls={"net/ipv4/ip_nonlocal_bind": ipv4, "net/ipv6/ip_nonlocal_bind": 0})
    (found,) = examine(conf, host, [stopped_services])
    assert "ipv6.ip_nonlocal_bind=1" in found.command
    assert ("ipv4.ip_nonlocal_bind=1" in found.command) == (not ipv4)


def test_the_sides_of_a_router_that_forwards_only_ipv6() -> None:
    inside = web("fd01::10/64").replace("web", "inside").replace("eth0", "eth1")
    found = examine(dual() + inside, replace(HOST, sysctls={"net/ipv6/conf/all/forwarding": 1}))
    assert any("this machine forwards packets" in one.effect for one in found)
