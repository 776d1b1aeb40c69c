"""What a configuration names, compared with the devices and addresses of this machine."""

from __future__ import annotations

from ipaddress import ip_address, ip_interface

import pytest

from pyvrrp.errors import ConfigProblem
from pyvrrp.tools.diagnosis.configuration.machine import foreign_addresses, ports
from pyvrrp.tools.diagnosis.facts import Device, Host
from pyvrrp.tools.diagnosis.host.own_network import read_network
from tests.unit.config.helpers.files import only
from tests.unit.tools.diagnosis.helpers.examined import case_of

INSTANCE = "vrrp_instance V {\ninterface eth0\nvirtual_router_id 5\n%s\nvirtual_ipaddress {\n%s\n}\n}\n"
SERVER = "virtual_server 192.0.2.9 80 {\nreal_server 192.0.2.8 80 {\nTCP_CHECK {\nbindto 192.0.2.1\n}\n}\n}\n"
OWN = Host(
    devices={
        "eth0": Device(name="eth0", addresses=(ip_interface("192.0.2.2/24"), ip_interface("2001:db8::2/64"))),
        "lo": Device(name="lo", loopback=True, addresses=(ip_interface("127.0.0.1/8"),)),
    }
)


def foreign(text: str, host: Host = OWN) -> list[ConfigProblem]:
    return list(foreign_addresses(case_of(text, host)))


@pytest.mark.parametrize(
    ("text", "line", "address"),
    [
        (INSTANCE % ("unicast_src_ip 192.0.2.1\nunicast_peer {\n192.0.2.2\n}", "192.0.2.9"), 4, "192.0.2.1"),
        (INSTANCE % ("mcast_src_ip 192.0.2.1", "192.0.2.9"), 4, "192.0.2.1"),
        (INSTANCE % ("unicast_src_ip 2001:db8::1\nunicast_peer {\n2001:db8::2\n}", "fe80::9"), 4, "2001:db8::1"),
        (INSTANCE % ("virtual_routes {\n198.51.100.0/24 dev eth0 src 192.0.2.1\n}", "192.0.2.9"), 5, "192.0.2.1"),
        ("static_routes {\n198.51.100.0/24 dev eth0 src 192.0.2.1\n}\n", 2, "192.0.2.1"),
        ("global_defs {\nmetrics_address 192.0.2.1:9165\n}\n" + INSTANCE % ("", "192.0.2.9"), 2, "192.0.2.1"),
        ("bfd_instance b {\nneighbor_ip 192.0.2.3\nsource_ip 192.0.2.1\n}\n", 3, "192.0.2.1"),
        (SERVER, 4, "192.0.2.1"),
    ],
)
def test_an_address_of_another_machine_is_named(text: str, line: int, address: str) -> None:
    problem = only(foreign(text))
    assert (problem.span.line, address in problem.message) == (line, True)
    with_address = Host(devices={"eth0": Device(name="eth0", addresses=(ip_interface(address),))})
    assert foreign(text, with_address) == []


def test_a_file_that_was_written_for_the_other_director() -> None:
    """The only change that makes it right."""
    text = INSTANCE % ("unicast_src_ip 192.0.2.1\nunicast_peer {\n192.0.2.2\n}", "192.0.2.9")
    suggestion = only(foreign(text)).suggestion or ""
    assert "write 192.0.2.2 here, and 192.0.2.1 in unicast_peer" in suggestion


def test_an_address_with_a_prefix_length_is_found() -> None:
    text = INSTANCE % ("unicast_src_ip 192.0.2.1/24\nunicast_peer {\n192.0.2.3\n}", "192.0.2.9")
    assert only(foreign(text)).span.line == 4


def test_the_same_source_address_in_two_instances() -> None:
    one = INSTANCE % ("mcast_src_ip 192.0.2.1", "192.0.2.9")
    two = one.replace("V {", "W {").replace("id 5", "id 6")
    assert [problem.span.line for problem in foreign(one + two)] == [4, 4 + len(one.splitlines())]


@pytest.mark.parametrize(("peer", "virtual"), [("192.0.2.2", "192.0.2.9"), ("2001:db8::2", "fe80::9")])
def test_this_machine_as_the_only_peer(peer: str, virtual: str) -> None:
    """The file has no source address, and was copied from the other director."""
    text = INSTANCE % ("unicast_peer {\n%s\n}", virtual)
    problem = only(foreign(text % peer))
    assert (problem.span.line, problem.message) == (4, f"V has only this machine as unicast_peer: {peer}")
    assert foreign(text % f"{peer}\n{peer}1") == []


def test_the_port_of_a_bridge() -> None:
    host = Host(
        devices={
            "eth0": Device(name="eth0", master="vmbr0"),
            "vmbr0": Device(name="vmbr0", kind="bridge", addresses=(ip_interface("192.0.2.2/24"),)),
            "eth1": Device(name="eth1", master="red"),
            "red": Device(name="red", kind="vrf"),
        }
    )
    text = INSTANCE % ("track_interface {\neth0\neth1\n}", "192.0.2.9 dev eth0\n192.0.2.10 dev eth1")
    found = list(ports(case_of(text, host)))
    cure = "eth0 is a port of vmbr0: write `%s vmbr0`"
    assert {problem.span.line: problem.message for problem in found} == {
        2: cure % "interface",
        9: cure % "dev",
    }, "its link can be tracked, and a VRF is no bridge"
    assert [problem.effect for problem in found] == [
        "this machine hears no other director, and both become master (split brain)",
        "address 192.0.2.9 does not work",
    ]


def test_the_devices_of_this_machine() -> None:
    host = read_network()
    assert ip_address("127.0.0.1") in {held.ip for held in host.devices["lo"].addresses}
