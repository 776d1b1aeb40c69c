"""In a split brain, `pyvrrp doctor` says where it has last seen the advertisements, and guesses no cause."""

from __future__ import annotations

import pytest

from tests.topology.helpers.daemons import OURS
from tests.topology.helpers.findings import Finding, doctor, of
from tests.topology.helpers.lab import Lab, instance

pytestmark = pytest.mark.root
DROP_VRRP = "4,48 0 0 23,21 0 1 112,6 0 0 2,6 0 0 0"
"""Classic BPF: drop the packet if its IP protocol is 112."""


def start_two_masters(lab: Lab, first: str, second: str) -> None:
    lab.start("d1", OURS, first)
    lab.start("d2", OURS, second)
    lab.until(lambda: lab.holders() == ["d1", "d2"], what="both are master")


def split_brain(lab: Lab, name: str) -> Finding:
    found: list[Finding] = []

    def is_found() -> bool:
        found[:] = of(doctor(lab.hosts[name], "--listen", "1"), "two-masters", "address-in-use")
        return len(found) == 1

    lab.until(is_found, what="doctor reports one split brain")
    return found[0]


@pytest.mark.parametrize(
    ("name", "direction", "on_d2"),
    [
        ("d2", "ingress", "last seen on eth0 of this machine, but pyvrrpd does not report them"),
        ("d1", "egress", "none of its advertisements was seen on eth0"),
    ],
)
def test_a_tc_filter(lab: Lab, name: str, direction: str, on_d2: str) -> None:
    lab.hosts[name].run("tc", "qdisc", "add", "dev", "eth0", "clsact")
    lab.hosts[name].run("tc", "filter", "add", "dev", "eth0", direction, "bpf", "da", "bytecode", DROP_VRRP)
    start_two_masters(lab, instance(priority=150), instance())
    lab.until(lambda: lab.daemons["d1"].instance("VI_1")["second_master"], what="d1 receives the other master")
    found = {director: split_brain(lab, director) for director in ("d1", "d2")}
    assert "pyvrrpd receives the advertisements of 192.0.2.2" in found["d1"]["hint"]
    assert on_d2 in found["d2"]["hint"]
    assert DROP_VRRP in lab.hosts[name].run("sh", "-c", found[name]["command"])


def test_the_master_does_not_list_this_director(lab: Lab) -> None:
    peer = "unicast_peer {\n192.0.2.%d\n}"
    start_two_masters(lab, instance(priority=150, more=peer % 3), instance(more=peer % 1))
    assert "Check in this order: the other director's unicast_peer" in split_brain(lab, "d2")["hint"]


@pytest.mark.parametrize("lab", [{"segments": 2}], indirect=True)
def test_advertisements_that_arrive_on_another_interface(lab: Lab) -> None:
    vips = ("192.0.2.100/24 dev eth0",)
    start_two_masters(lab, instance(priority=150, device="eth1", vips=vips), instance(vips=vips))
    assert "were last seen on eth1, but VI_1 uses eth0" in split_brain(lab, "d2")["hint"]
