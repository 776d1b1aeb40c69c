"""The keyword `dhcp_address`."""

from __future__ import annotations

import pytest

from pyvrrp.config import load
from pyvrrp.errors import Severity
from pyvrrp.model.dhcp import DhcpAddress
from pyvrrp.time_units import SECOND
from tests.unit.config.helpers.files import source

MAC = "52:54:00:12:34:56"


def text(name: str, *lines: str, interface: str = "eth0", vrid: int = 5, last: int = 9) -> str:
    body = "\n".join(lines)
    return (
        f"vrrp_instance {name} {{\ninterface {interface}\nvirtual_router_id {vrid}\n{body}\n"
        f"virtual_ipaddress {{\n10.9.0.{last}/24\n}}\n}}\n"
    )


def problems(*instances: str) -> list[tuple[Severity, str]]:
    return [(problem.severity, problem.message) for problem in load(source("".join(instances))).problems]


def test_it_needs_keep_connections() -> None:
    loaded = load(source(text("V", f"dhcp_address eth1 {MAC.upper()}")))
    [problem] = loaded.problems
    assert (problem.severity, problem.message) == (Severity.WARNING, "dhcp_address needs keep_connections")
    [instance] = loaded.config.vrrp_instances
    assert instance.options is not None
    assert instance.options.dhcp_address == DhcpAddress("eth1", MAC)
    assert instance.options.keep_connections, "the problem says so"
    assert instance.preempt_delay == 5 * SECOND, "as with the keyword itself"


def test_what_few_providers_need() -> None:
    line = f"eth1 {MAC} refuse 192.168.100.0/24,10.0.0.0/8 identifier FF:01"
    [instance] = load(source(text("V", f"dhcp_address {line}"))).config.vrrp_instances
    assert instance.options is not None
    address = instance.options.dhcp_address
    assert address == DhcpAddress("eth1", MAC, "ff01", ("192.168.100.0/24", "10.0.0.0/8"))
    assert str(address) == f"eth1 {MAC} identifier ff01 refuse 192.168.100.0/24,10.0.0.0/8"


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        ("", "`dhcp_address` needs an argument"),
        ("eth1", "write the interface to the provider"),
        (f"{MAC} eth1", "write the interface to the provider"),
        (f"eth1 {MAC} eth2", "write the interface to the provider"),
        ("eth1 52-54-00-12-34-56", "write the interface to the provider"),
        ("eth1 01:00:5e:00:00:12", "01:00:5e:00:00:12 is not the MAC address of one machine"),
        ("eth1 ff:ff:ff:ff:ff:ff", "ff:ff:ff:ff:ff:ff is not the MAC address of one machine"),
        ("eth1 00:00:00:00:00:00", "00:00:00:00:00:00 is not the MAC address of one machine"),
        (f"eth1 {MAC} identifier 0", "write `identifier` and hexadecimal digits"),
        (f"eth1 {MAC} refuse 10.0.0.1/8", "`refuse`: 10.0.0.1/8 has host bits set"),
        (f"eth0 {MAC}", "eth0 is the interface of the instance itself"),
        (f"an-interface-name-too-long {MAC}", "an-interface-name-too-long"),
    ],
)
def test_wrong_arguments(arguments: str, message: str) -> None:
    loaded = load(source(text("V", f"dhcp_address {arguments}", "keep_connections")))
    [problem] = loaded.problems
    assert message in problem.message
    [instance] = loaded.config.vrrp_instances
    assert instance.options is not None
    assert instance.options.dhcp_address is None


def test_nothing_else_can_use_the_interface() -> None:
    one = text("V", f"dhcp_address eth1 {MAC}", "keep_connections")
    two = text("W", f"dhcp_address eth2 {MAC}", "keep_connections", interface="eth1", vrid=6, last=8)
    assert problems(one, two) == [
        (Severity.ERROR, "eth1 belongs to the dhcp_address of V, and W uses it, too"),
        (Severity.ERROR, "V has a dhcp_address already, and there can be only one"),
    ]
