"""dynamic_interfaces: interfaces that are deleted and created again with another type."""

from __future__ import annotations

import pytest

from tests.topology.helpers.daemons import KEEPALIVED, OURS
from tests.topology.helpers.lab import VIP, Lab, instance

pytestmark = pytest.mark.root

PROGRAMS = [OURS, pytest.param(KEEPALIVED, marks=pytest.mark.keepalived)]
DEVICE = "late0"
MORE = {"veth": ("peer", "name", "peer0"), "macvlan": ("mode", "bridge")}


def make(lab: Lab, kind: str) -> None:
    """Create a device with this name: one end of a veth pair, or a device on top of eth0."""
    host = lab.hosts["d1"]
    host.run("ip", "link", "add", *(["link", "eth0"] if kind == "macvlan" else []), DEVICE, "type", kind, *MORE[kind])
    host.add_address(DEVICE, "203.0.113.1/24")
    host.set_link(DEVICE, up=True)
    if kind == "veth":
        host.set_link("peer0", up=True)


@pytest.mark.parametrize("program", PROGRAMS)
def test_an_interface_is_created_again_as_another_type(lab: Lab, program: str) -> None:
    definitions = "global_defs {\ndynamic_interfaces allow_if_changes\n}\n"
    make(lab, "veth")
    lab.start("d1", program, definitions, instance(priority=150, device=DEVICE))
    lab.until_master("d1")
    states = lab.daemons["d1"].states
    for kind in ("macvlan", "veth"):
        lab.hosts["d1"].netlink.link("del", index=lab.hosts["d1"].index(DEVICE))
        lab.until(lambda: states()["VI_1"] == "FAULT", what="the interface is missing")
        make(lab, kind)
        lab.until(lambda: f"{VIP}/24" in lab.hosts["d1"].addresses(DEVICE), what=f"it is master on a {kind}")
