"""A bond or a bridge that hides a dead cable is a problem only if the site then stops."""

from __future__ import annotations

from dataclasses import replace
from ipaddress import ip_address

import pytest

from pyvrrp.tools.diagnosis.facts import Device, Route
from pyvrrp.tools.diagnosis.host.cables import hidden_cables
from pyvrrp.tools.diagnosis.host.own_network import LazyMapping
from tests.unit.tools.diagnosis.helpers.examined import examine
from tests.unit.tools.diagnosis.helpers.hosts import HOST, pool, web
from tests.unit.tools.diagnosis.helpers.pool_directors import names


def bond(name: str = "eth0", ports: int = 2, **more) -> list[Device]:
    top = replace(Device(name=name, kind="bond", bond_mode=1, monitors_ports=False), **more)
    return [top, *(Device(name=f"p{number}", master=name) for number in range(ports))]


def vlan(name: str, master: str = "") -> Device:
    return Device(name=name, kind="vlan", parent="bond1", master=master)


def gateway(more: str = "") -> str:
    return web("192.0.2.10/24\n10.0.0.254/24 dev eth1", more)


def tracking(*lines: str) -> str:
    return "\n".join(("track_interface {", *lines, "}"))


def scripted(command: str) -> str:
    return f'vrrp_script chk {{\nscript "{command}"\n}}\n' + gateway("track_script {\nchk\n}")


def grouped(more: str = "") -> str:
    inner = web("10.0.0.254/24").replace("web", "inner").replace("eth0", "eth1")
    return f"vrrp_sync_group both {{\ngroup {{\nweb\ninner\n}}\n{more}\n}}\n{web()}{inner}"


def found(text: str, devices: list[Device], router: str | None = "192.0.2.126") -> str:
    outside = Route(device="eth0", gateway=ip_address(router)) if router else None
    routes = LazyMapping(lambda address: Route(device="eth1") if str(address).startswith("10.") else outside)
    host = replace(HOST, devices={**HOST.devices, **{device.name: device for device in devices}}, routes=routes)
    return names(list(examine(text, host, [hidden_cables])))


BRIDGE = Device(name="eth0", kind="bridge")
GUEST = Device(name="tap0", kind="tun", master="eth0")
UPLINK = Device(name="p0", master="eth0")
BRIDGED = [BRIDGE, GUEST, UPLINK]
BRIDGED_VLAN = [BRIDGE, GUEST, vlan("bond1.20", "eth0"), *bond("bond1")]
OPEN_VSWITCH = [Device(name="eth0", kind="openvswitch"), Device(name="p0", master="ovs-system")]
CASES = {
    "plain cards": (gateway(), [], ""),
    "two networks": (gateway(), bond(), "bond-monitor"),
    "IPv6": (web("fd00::10/64\nfd01::1/64 dev eth1"), bond(), "bond-monitor"),
    "sync group": (grouped(), bond(), "bond-monitor"),
    "one network": (web(), bond(), "(bond-monitor)"),
    "one network and a VMAC": (web(more="use_vmac"), bond(), "(bond-monitor)"),
    "one network and lo": (web("192.0.2.10/24\n10.9.9.9 dev lo"), bond(), "(bond-monitor)"),
    "balance-rr": (web(), bond(bond_mode=0), "bond-monitor"),
    "broadcast": (gateway(), bond(bond_mode=3), ""),
    "miimon": (gateway(), bond(monitors_ports=True), ""),
    "one port": (gateway(), bond(ports=1), ""),
    "unused bond": (gateway(), bond("bond1"), ""),
    "tracked ports": (gateway(tracking("p0", "p1")), bond(), ""),
    "VLAN": (gateway(), [vlan("eth0"), *bond("bond1")], "bond-monitor"),
    "both networks on one bond": (gateway(), [vlan("eth0"), vlan("eth1"), *bond("bond1")], "(bond-monitor)"),
    "track_gateway": (gateway("track_gateway"), bond(), "(bond-monitor)"),
    "inner bond": (gateway("track_gateway") + pool(), bond("eth1"), "bond-monitor"),
    "inner bond, tracked pool": (gateway("track_virtual_servers") + pool(), bond("eth1"), "(bond-monitor)"),
    "script with ping": (scripted("/bin/ping -c 1 192.0.2.126"), bond(), "(bond-monitor)"),
    "other script": (scripted("/bin/pidof haproxy"), bond(), "bond-monitor"),
    "bridge": (gateway(), BRIDGED, "bridge-uplink"),
    "bridge, one network": (web(), BRIDGED, "(bridge-uplink)"),
    "bridge, track_gateway": (gateway("track_gateway"), BRIDGED, "(bridge-uplink)"),
    "tracked uplink": (gateway(tracking("p0")), BRIDGED, ""),
    "uplink with a weight": (gateway(tracking("p0 weight -20")), BRIDGED, "bridge-uplink"),
    "uplink of the group": (grouped(tracking("p0")), BRIDGED, ""),
    "no guest": (gateway(), [BRIDGE, UPLINK], ""),
    "no uplink": (gateway(), [BRIDGE, GUEST], ""),
    "two uplinks": (gateway(), [*BRIDGED, replace(UPLINK, name="p1")], ""),
    "whole stack": (gateway(), BRIDGED_VLAN, "bridge-uplink bond-monitor"),
    "whole stack, tracked": (gateway(tracking("bond1")), BRIDGED_VLAN, "bond-monitor"),
    "Open vSwitch": (gateway(), OPEN_VSWITCH, "(bridge-uplink)"),
}


@pytest.mark.parametrize(("text", "devices", "expected"), CASES.values(), ids=CASES)
def test_the_stack(text: str, devices: list[Device], expected: str) -> None:
    assert found(text, devices) == expected


def test_track_gateway_needs_a_router() -> None:
    assert found(gateway("track_gateway"), bond(), router=None) == "bond-monitor"
    assert found(gateway("track_gateway 192.0.2.126"), bond(), router=None) == "(bond-monitor)"
