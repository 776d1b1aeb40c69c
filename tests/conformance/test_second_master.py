"""If two directors stay master, the log names the other one and the reason why neither yields."""

from __future__ import annotations

from ipaddress import IPv4Address

import pytest

from pyvrrp.core.vrrp.messages import DatagramReceived, SendAdvert, TimePassed, TrackerChanged
from pyvrrp.model.tracked import Tracked, Tracker
from pyvrrp.model.vrrp import Authentication, AuthType
from pyvrrp.net import VRRP_GROUP4
from tests.conformance.helpers.play import director, instance, master, us, vip
from tests.conformance.helpers.two_masters import meet, named

TEXT = "two masters: 192.0.2.1 (priority 100, this director) and 192.0.2.2"


def test_a_master_that_does_not_receive_our_advertisements() -> None:
    d = master()
    meet(d, 2)
    assert named(d) == []
    assert d.view().second_master is None
    meet(master(), 1)
    d = master()
    meet(d)
    (text,) = named(d)
    assert text.startswith(
        f"(V) {TEXT} (priority 50) both advertise virtual router 51, and neither yields (split brain):"
        " 192.0.2.2 does not"
    )
    view = d.view()
    assert view.second_master is not None
    assert view.second_master.startswith("192.0.2.1 (this director) and 192.0.2.2 advertise, and neither yields: ")
    d.run(75)
    assert d.view().second_master is None
    assert (
        d.logs[-1]
        == "(V) no more advertisements of 192.0.2.2 arrive: one master is left, or the network is partitioned"
    )


@pytest.mark.parametrize(
    ("config", "advert", "reason"),
    [
        ({}, {"interval": 2}, "advertisement interval differs: 2 s, ours is 1 s"),
        ({}, {"version": 3}, "wrong VRRP version"),
        ({}, {"auth": b"secret"}, "authentication type differs"),
        ({"authentication": Authentication(type=AuthType.PASS, password=b"x")}, {"auth": b"y"}, "password differs"),
    ],
)
def test_a_master_whose_advertisements_are_refused(
    config: dict[str, object], advert: dict[str, object], reason: str
) -> None:
    d = master(instance(**config))
    meet(d, **advert)
    (text,) = named(d)
    assert text.startswith(f"(V) {TEXT} both advertise")
    assert f"we refuse its advertisements: {reason}" in text


def test_different_address_lists() -> None:
    d = master()
    meet(d, addresses=("192.0.2.7", "192.0.2.100"))
    assert "virtual_ipaddress differs" in named(d)[0]


def test_another_virtual_router_id_for_the_same_address() -> None:
    text = "192.0.2.2 advertises 192.0.2.100 as virtual router 52, ours is 51"
    d = master()
    meet(d, virtual_router_id=52, addresses=("192.0.2.7",))
    assert d.view().last_reject is None
    d = master()
    meet(d, virtual_router_id=52, addresses=("192.0.2.100", "192.0.2.7"))
    assert (
        "both advertise the same addresses, and neither yields (split brain): we refuse its advertisements: virtual_"
        in named(d)[0]
    )
    for found in (named(d)[0], d.view().last_reject, d.view().second_master):
        assert text in str(found)
    assert d.view().stats.vrid_err == 6


def test_another_cluster_does_not_take_the_addresses_away() -> None:
    """Its priority is higher. Without a common address, it is not the master of our virtual router."""
    d = master()
    meet(d, priority=200, addresses=("192.0.2.7",))
    assert d.view().state == "MASTER"
    assert "no virtual address in common: it has 192.0.2.7; correct virtual_ipaddress, or" in named(d)[0]


def test_a_master_without_one_of_our_addresses() -> None:
    d = master(instance(virtual_ipaddress=(vip("192.0.2.100/24"), vip("192.0.2.101/24"))))
    meet(d, priority=200)
    assert d.view().state == "BACKUP"
    assert d.view().warnings == ("192.0.2.2 is master, but does not have 192.0.2.101: make virtual_ipaddress equal",)
    meet(d, priority=200, addresses=("192.0.2.100", "192.0.2.101"))
    assert d.view().warnings == ()
    meet(d, priority=200, addresses=("192.0.2.100", "192.0.2.101", "192.0.2.102"))
    assert d.view().warnings == ("192.0.2.2 is master, and also has 192.0.2.102: make virtual_ipaddress equal",)


def test_a_master_with_another_multicast_group() -> None:
    """Another cluster with that group and the same virtual router ID is none of our business."""
    grouped = instance(mcast_dst_ip=IPv4Address("224.0.0.99"))
    d = master(grouped)
    meet(d, addresses=("192.0.2.7",))
    assert (named(d), d.view().stats.addr_list_err) == ([], 0)
    d = master(grouped)
    meet(d)
    assert "to 224.0.0.18, ours is the multicast group 224.0.0.99" in named(d)[0]


def test_our_own_address() -> None:
    d = master()
    meet(d, priority=100, source="192.0.2.1")
    assert "it uses the same address as we do" in named(d)[0]


def test_forwarded_advertisements_are_no_second_master() -> None:
    d = master()
    meet(d, ttl=64)
    assert named(d) == []


def test_a_director_that_becomes_backup_is_no_second_master() -> None:
    d = master()
    d.receive(61, 50)
    d.run(80)
    d.receive(81, 50)
    d.run(90)
    assert named(d) == []


@pytest.mark.parametrize("number", [51, 52])
def test_carp_is_another_protocol(number: int) -> None:
    """pfSense and OPNsense use the protocol number, the group and the version of VRRP."""
    d = master()
    packet = bytes((0x21, number, 0, 7, 0, 1, 0x12, 0x34)) + bytes(28)
    for at in range(61, 70):
        d.do(DatagramReceived(us(at), "eth0", IPv4Address("192.0.2.9"), VRRP_GROUP4, 255, packet))
    assert d.state() == "MASTER"
    assert d.view().second_master is None
    refused = [line for line in d.logs if "CARP" in line]
    assert refused == (
        ["(V) advertisement from 192.0.2.9 refused: another protocol: CARP, VHID 51"] if number == 51 else []
    )


def test_a_backup_that_hears_two_masters_logs_them_once() -> None:
    d = director()
    d.start()
    for second in range(1, 60):
        d.receive(second, 200, "192.0.2.2")
        d.receive(second + 0.5, 150, "192.0.2.3")
    assert len([line for line in d.logs if "master changed" in line]) == 3
    assert len(named(d)) == 1
    d.receive(63, 150, "192.0.2.3")
    d.receive(66, 200, "192.0.2.2")
    assert d.logs[-1] == "(V) master changed from 192.0.2.3 to 192.0.2.2", "later changes are logged again"


@pytest.mark.parametrize("suspended", [True, False])
def test_a_master_that_was_suspended_does_not_see_two_masters(suspended: bool) -> None:
    """It reads the advertisements of nine seconds at once. The other director yields to its next one."""
    d = master()
    other = master(instance(priority=50))
    for at in range(61, 70):
        [advert] = [action for action in other.actions(TimePassed(us(at))) if isinstance(action, SendAdvert)]
        event = DatagramReceived(us(at), "eth0", IPv4Address("192.0.2.2"), VRRP_GROUP4, 255, advert.message)
        event.waited = us(69.5) - us(at) if suspended else 0
        d.actions(event)
    assert (d.view().second_master is None, named(d) == []) == (suspended, suspended)


@pytest.mark.parametrize(("at", "number", "named"), [(5.0, 5000, True), (500.0, 5000, False), (5.0, 1, False)])
def test_a_switch_port_that_forwards_late(at: float, number: int, *, named: bool) -> None:
    """Soon after the start, a better master comes that was there before, and could not be heard."""
    d = director()
    d.start()
    d.run(at)
    assert d.state() == "MASTER"
    d.receive(at, 200, number=number)
    assert d.state() == "BACKUP"
    assert any("vrrp_startup_delay" in line for line in d.logs) is named


def test_a_switch_port_that_forwards_late_after_a_cable_was_plugged_in() -> None:
    d = director()
    d.start()
    d.receive(1, 200, number=5000)
    d.link(2, "eth0", up=False)
    d.link(3, "eth0", up=True)
    d.run(8)
    assert d.state() == "MASTER"
    d.receive(8, 200, number=5007)
    assert not any("vrrp_startup_delay" in line for line in d.logs)
    assert any("UP delay of eth0 in interface_up_down_delays" in line for line in d.logs)


def test_a_tracker_that_lowers_the_priority_is_no_late_switch_port() -> None:
    d = director(instance(track_file=(Tracked(name="t", weight=1),)))
    d.start()
    d.run(5)
    d.do(TrackerChanged(us(5), Tracker.FILE, "t", -50))
    d.receive(6, 90)
    assert d.state() == "BACKUP"
    assert not any("vrrp_startup_delay" in line for line in d.logs)


def test_a_master_that_was_refused_did_not_come_late() -> None:
    """A reload has corrected what was different."""
    d = director()
    d.start()
    d.receive(1, 150, version=3)
    d.run(5)
    assert d.state() == "MASTER"
    assert d.view().detail == "those of 192.0.2.2 are refused: wrong VRRP version"
    d.receive(5.5, 150)
    assert d.state() == "BACKUP"
    assert not any("vrrp_startup_delay" in line for line in d.logs)
