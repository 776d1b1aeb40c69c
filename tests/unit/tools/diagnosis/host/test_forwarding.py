"""What doctor says about a gateway that does not forward."""

from __future__ import annotations

from dataclasses import replace
from ipaddress import ip_address

import pytest

from pyvrrp.errors import Severity
from pyvrrp.kernel.sockets.listeners import Listener
from pyvrrp.observe.others import MissingForwarding
from pyvrrp.tools.diagnosis.facts import Device
from pyvrrp.tools.diagnosis.host.forwarding import gateway_forwarding
from pyvrrp.tools.diagnosis.host.saved_settings import forwarding_at_boot
from tests.topology.helpers.lab import instance
from tests.unit.observe.helpers.example_status import EXAMPLE_STATUS, OTHER, READY
from tests.unit.tools.diagnosis.helpers.examined import case_of
from tests.unit.tools.diagnosis.helpers.hosts import HOST, allowing

TWO_SIDES = "virtual_ipaddress_excluded {\n198.51.100.100/24 dev eth1\nfe80::99/64\n}"
NO_IPV4, NO_IPV6 = "this machine does not forward IPv4", "this machine does not forward IPv6"
MISSING = MissingForwarding(instance="VI_1", version=4, sysctl="net.ipv4.ip_forward", gateway="192.0.2.1")
REPORTED = replace(EXAMPLE_STATUS, missing_forwarding=(MISSING,))
DOUBTED = replace(EXAMPLE_STATUS, missing_forwarding=(replace(MISSING, is_certain=False),))
ONLY_IPV4 = replace(EXAMPLE_STATUS, other_directors=(replace(OTHER, instances=(replace(READY, forwards=(4,)),)),))
WEB_SERVER = (Listener(protocol="tcp", address=ip_address("0.0.0.0"), port=80),)
SWITCH = '\nnotify_master "/sbin/sysctl -w net.ipv4.ip_forward=1"'
NOBODY = replace(EXAMPLE_STATUS, other_directors=(replace(OTHER, instances=(replace(READY, forwards=()),)),))


def findings(more: str, *forwards: int, status=None, nat: str = "", docker: bool = False, listeners=()) -> list[str]:
    """The messages. Those of notices are in parentheses."""
    sysctls = {f"net/ipv4/conf/{scope}/forwarding": int(4 in forwards) for scope in ("all", "eth0", "eth1")}
    sysctls |= {"net/ipv4/ip_forward": int(4 in forwards), "net/ipv6/conf/all/forwarding": int(6 in forwards)}
    devices = {**HOST.devices, "docker0": Device(name="docker0")} if docker else HOST.devices
    nat = nat and f":POSTROUTING ACCEPT [0:0]\n-A POSTROUTING {nat}"
    host = replace(HOST, sysctls=sysctls, devices=devices, firewall=allowing(nat=nat), listeners=listeners)
    case = case_of(instance(more=more), host)
    case.status = status
    found = list(gateway_forwarding(case))
    assert all(finding.command.startswith("sysctl -w net.ipv") for finding in found)
    return [f"({finding.message})" if finding.severity is Severity.NOTICE else finding.message for finding in found]


@pytest.mark.parametrize(
    ("more", "forwards", "options", "expected"),
    [
        (TWO_SIDES, (4, 6), {}, []),
        (TWO_SIDES, (), {}, [f"({NO_IPV4})", f"({NO_IPV6})"]),
        (TWO_SIDES, (6,), {"nat": "-o eth1 -j SNAT --to-source 198.51.100.100"}, [f"({NO_IPV4})"]),
        (TWO_SIDES, (), {"docker": True}, []),
        (TWO_SIDES, (), {"listeners": WEB_SERVER}, []),
        (TWO_SIDES, (), {"status": NOBODY}, [f"({NO_IPV4})", f"({NO_IPV6})"]),
        (TWO_SIDES, (4,), {"status": ONLY_IPV4}, []),
        (TWO_SIDES + SWITCH, (), {}, []),
        (TWO_SIDES + "\nrun_unit vpn", (6,), {"status": DOUBTED}, [f"({NO_IPV4}, but 192.0.2.1 does)"]),
        ("", (), {}, []),
        ("", (), {"status": REPORTED}, [f"{NO_IPV4}, but 192.0.2.1 does"]),
        ("", (4,), {"status": REPORTED}, []),
        ("dhcp_address eth1 52:54:00:12:34:56\nvirtual_ipaddress_excluded {\nfe80::99/64\n}", (), {}, [f"({NO_IPV6})"]),
    ],
    ids=range(13),
)
def test_a_gateway_must_forward(more: str, forwards: tuple[int, ...], options, expected: list[str]) -> None:
    assert findings(more, *forwards, **options) == expected


@pytest.mark.parametrize(
    ("more", "forwards", "expected"),
    [
        (TWO_SIDES, (4, 6), [4, 6]),
        (TWO_SIDES, (4,), [4]),
        (TWO_SIDES + "\nrun_unit radvd", (4,), [4]),
        (TWO_SIDES + SWITCH, (4,), []),
        (TWO_SIDES + "\ntrack_process {\np\n}", (4, 6), []),
        ("dhcp_address eth1 52:54:00:12:34:56", (4, 6), [4]),
        ("", (4, 6), []),
    ],
    ids=["gateway", "only IPv4", "unit", "a script sets it", "proxy", "dhcp_address", "one VIP"],
)
def test_a_gateway_must_still_forward_after_a_reboot(more: str, forwards: tuple[int, ...], expected: list[int]) -> None:
    sysctls = {f"net/ipv{version}/conf/all/forwarding": int(version in forwards) for version in (4, 6)}
    text = "vrrp_track_process p {\nprocess haproxy\n}\n" + instance(more=more)
    found = list(forwarding_at_boot(case_of(text, replace(HOST, sysctls=sysctls, saved_sysctls=list))))
    messages = [f"net.ipv{version}.conf.all.forwarding is 1 now, but no file sets it at boot" for version in expected]
    assert [finding.message for finding in found] == messages
    assert all(finding.severity is Severity.NOTICE for finding in found)
