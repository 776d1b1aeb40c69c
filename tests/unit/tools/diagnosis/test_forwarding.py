"""What doctor says about a gateway that does not forward."""

from __future__ import annotations

from dataclasses import replace

import pytest

from pyvrrp.errors import Severity
from pyvrrp.observe.others import MissingForwarding
from pyvrrp.tools.diagnosis.facts import Device
from pyvrrp.tools.diagnosis.forwarding import gateway_forwarding
from tests.topology.helpers.lab import instance
from tests.unit.observe.helpers.example_status import EXAMPLE_STATUS, OTHER, READY
from tests.unit.tools.diagnosis.helpers.examined import case_of
from tests.unit.tools.diagnosis.helpers.hosts import HOST, allowing

TWO_SIDES = "virtual_ipaddress_excluded {\n198.51.100.100/24 dev eth1\nfe80::99/64\n}"
NO_IPV4, NO_IPV6 = "this machine does not forward IPv4", "this machine does not forward IPv6"
MISSING = MissingForwarding(instance="VI_1", version=4, sysctl="net.ipv4.ip_forward", gateway="192.0.2.1")
REPORTED = replace(EXAMPLE_STATUS, missing_forwarding=(MISSING,))
NOBODY = replace(EXAMPLE_STATUS, other_directors=(replace(OTHER, instances=(replace(READY, forwards=()),)),))


def findings(more: str, *forwards: int, status=None, nat: str = "", docker: bool = False) -> list[str]:
    """The messages. Those of notices are in parentheses."""
    sysctls = {f"net/ipv4/conf/{scope}/forwarding": int(4 in forwards) for scope in ("all", "eth0", "eth1")}
    sysctls |= {"net/ipv4/ip_forward": int(4 in forwards), "net/ipv6/conf/all/forwarding": int(6 in forwards)}
    devices = {**HOST.devices, "docker0": Device(name="docker0")} if docker else HOST.devices
    nat = nat and f":POSTROUTING ACCEPT [0:0]\n-A POSTROUTING {nat}"
    case = case_of(instance(more=more), replace(HOST, sysctls=sysctls, devices=devices, firewall=allowing(nat=nat)))
    case.status = status
    found = list(gateway_forwarding(case))
    assert all(finding.command.startswith("sysctl -w net.ipv") for finding in found)
    return [f"({finding.message})" if finding.severity is Severity.NOTICE else finding.message for finding in found]


@pytest.mark.parametrize(
    ("more", "forwards", "options", "expected"),
    [
        (TWO_SIDES, (4, 6), {}, []),
        (TWO_SIDES, (), {}, [f"({NO_IPV4})", f"({NO_IPV6})"]),
        (TWO_SIDES, (6,), {"nat": "-o eth1 -j MASQUERADE"}, [f"{NO_IPV4}, but its firewall has source NAT"]),
        (TWO_SIDES, (6,), {"nat": "-s 172.17.0.0/16 -j MASQUERADE"}, [f"({NO_IPV4})"]),
        (TWO_SIDES, (6,), {"nat": "-m mark --mark 0x40000/0xff0000 -j MASQUERADE"}, [f"({NO_IPV4})"]),
        (TWO_SIDES, (), {"docker": True}, []),
        (TWO_SIDES, (), {"status": NOBODY}, []),
        (TWO_SIDES + '\nnotify_master "/sbin/sysctl -w net.ipv4.ip_forward=1"', (), {}, []),
        ("", (), {}, []),
        ("", (), {"status": REPORTED}, [f"{NO_IPV4}, but 192.0.2.1 does"]),
        ("", (4,), {"status": REPORTED}, []),
        ("dhcp_address eth1 52:54:00:12:34:56\nvirtual_ipaddress_excluded {\nfe80::99/64\n}", (), {}, [f"({NO_IPV6})"]),
    ],
    ids=range(12),
)
def test_a_gateway_must_forward(more: str, forwards: tuple[int, ...], options, expected: list[str]) -> None:
    assert findings(more, *forwards, **options) == expected


@pytest.mark.parametrize("condition", ["-p tcp --dport 25", "-s 198.51.100.7/32"])
def test_source_nat_for_the_packets_of_a_local_service_shows_no_gateway(condition: str) -> None:
    rule = f"-o eth1 {condition} -j SNAT --to-source 198.51.100.100"
    assert findings(TWO_SIDES, 6, nat=rule) == [f"({NO_IPV4})"]


def test_source_nat_for_the_network_of_a_vip_shows_a_gateway() -> None:
    rule = "-s 192.0.2.0/24 -o eth1 -j SNAT --to-source 198.51.100.100"
    assert findings(TWO_SIDES, 6, nat=rule) == [f"{NO_IPV4}, but its firewall has source NAT"]
