"""What `pyvrrp doctor` finds about `dhcp_address`."""

from __future__ import annotations

import json
from collections.abc import Iterator
from dataclasses import replace
from ipaddress import ip_interface
from typing import Any

import pytest

from pyvrrp.config import load
from pyvrrp.errors import ConfigProblem, Severity
from pyvrrp.tools.diagnosis.case import Case
from pyvrrp.tools.diagnosis.facts import Device, DhcpClient, Host, ManagedDevice
from pyvrrp.tools.diagnosis.firewalls.firewall import Firewall
from pyvrrp.tools.diagnosis.firewalls.nft_rules import read_nft
from pyvrrp.tools.diagnosis.host.internet import internet
from tests.unit.config.helpers.files import source

MAC = "52:54:00:12:34:56"
CONF = f"""
vrrp_instance web {{
    interface eth0
    virtual_router_id 60
    dhcp_address eth1 {MAC}
    keep_connections
    virtual_ipaddress {{
        192.0.2.10/24
    }}
}}
"""
ETH0, ETH1 = Device(name="eth0"), Device(name="eth1", mac=MAC)


def firewall(source: str = "192.0.2.0/24", forwards: tuple[tuple[str, str], ...] = ()) -> Firewall:
    """It masquerades packets from this network, and forwards those with these devices, or all."""
    place = {"family": "ip", "table": "t"}
    address, length = source.split("/")
    saddr = {"payload": {"protocol": "ip", "field": "saddr"}}, {"prefix": {"addr": address, "len": int(length)}}
    rules: list[tuple[str, Any, Any, str]] = [("nat", *saddr, "masquerade")]
    rules += [("forward", {"meta": {"key": key}}, device, "accept") for key, device in forwards]
    objects: list[object] = [
        {"chain": {**place, "name": "nat", "type": "nat", "hook": "postrouting"}},
        {"chain": {**place, "name": "forward", "hook": "forward", "policy": "drop" if forwards else "accept"}},
    ]
    for chain, left, right, verdict in rules:
        match = {"match": {"op": "==", "left": left, "right": right}}
        objects.append({"rule": {**place, "chain": chain, "expr": [match, {verdict: None}]}})
    return Firewall(tuple(read_nft(json.dumps({"nftables": objects}))))


WELL = Host(devices={"eth0": ETH0, "eth1": ETH1}, firewall=firewall())
CLIENT = DhcpClient(name="dhcpcd", pid=7, devices=("eth1",))


def found(**changes: Any) -> Iterator[ConfigProblem]:
    return internet(Case("k.conf", load(source(CONF)), replace(WELL, **changes)))


def port(**changes: Any) -> dict[str, dict[str, Device]]:
    return {"devices": {"eth0": ETH0, "eth1": replace(ETH1, **changes)}}


@pytest.mark.parametrize(
    ("changes", "messages"),
    [
        ({}, []),
        (port(carrier=False), ["eth1 is not connected"]),
        (port(up=False, carrier=False), []),  # the daemon sets it up
        (port(addresses=(ip_interface("203.0.113.57/24"), ip_interface("fe80::1/64"))), []),  # it takes them over
        ({"devices": {"eth0": ETH0}}, ["there is no interface eth1"]),
        (
            {"firewall": firewall("172.17.0.0/16")},  # only Docker's
            ["the firewall does not masquerade what goes from eth0 to eth1"],
        ),
        ({"sysctls": {"net/ipv4/conf/all/forwarding": 0}}, ["this machine does not forward IPv4"]),
        ({"dhcp_clients": (CLIENT,)}, ["dhcpcd (pid 7) uses eth1"]),
        ({"dhcp_clients": (replace(CLIENT, devices=("eth0",)),)}, []),
        ({"dhcp_clients": (replace(CLIENT, devices=()),)}, ["dhcpcd (pid 7) may use eth1"]),
        ({"networkd": (ManagedDevice(device="eth1", network_file="/x"),)}, ["systemd-networkd manages eth1"]),
        ({"network_manager": frozenset({"eth1"})}, ["NetworkManager manages eth1"]),
        ({"is_virtual": True}, []),
    ],
)
def test_what_is_missing_or_disturbs(changes: dict[str, Any], messages: list[str]) -> None:
    assert [finding.message for finding in found(**changes)] == messages


def test_a_hypervisor_must_allow_the_mac_address() -> None:
    (notice,) = found(is_virtual=True, **port(mac="02:00:00:00:00:01"))
    assert notice.severity is Severity.NOTICE
    assert f"its hypervisor must allow the MAC address {MAC} on eth1" in notice.message


@pytest.mark.parametrize("manager", [{"network_manager": frozenset({"eth1"})}, {"dhcp_clients": (CLIENT,)}])
def test_the_command_says_that_it_ends_connections(manager) -> None:
    (one,) = found(**manager, **port(addresses=(ip_interface("203.0.113.57/24"),)))
    assert one.suggestion.endswith("this ends its connections until pyvrrpd is master")


def test_network_manager_gives_up_the_interface() -> None:
    """`managed=0` has no effect on a device with a connection."""
    (one,) = found(network_manager=frozenset({"eth1"}))
    assert "unmanaged-devices+=interface-name:eth1" in one.command


@pytest.mark.parametrize(
    ("forwards", "command"),
    [
        ((("oifname", "eth1"),), None),
        ((("oifname", "ppp0"),), "nft insert rule ip t forward iifname eth0 oifname eth1 accept"),
    ],
)
def test_the_firewall_must_forward(forwards: tuple[tuple[str, str], ...], command: str | None) -> None:
    found_commands = [finding.command for finding in found(firewall=firewall(forwards=forwards))]
    assert found_commands == ([command] if command else [])
