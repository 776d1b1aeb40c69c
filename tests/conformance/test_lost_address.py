"""A master that loses its own address advertises priority 0, and cancels that if its link stays up."""

from __future__ import annotations

from dataclasses import replace
from ipaddress import ip_address

import pytest

from pyvrrp.core.vrrp.messages import InterfaceChanged
from pyvrrp.model.config import Config
from pyvrrp.model.tracked import LinkDelay
from pyvrrp.model.vrrp import SyncGroup
from tests.conformance.helpers.play import SIX, SimulatedDirector, director, instance, master, us, vip

CANCELED = ["60.1 V advertises 100", "60.12 V advertises 100", "60.14 V advertises 100"]
UNICAST = {"unicast_peer": (ip_address("192.0.2.2"),)}


def leave(d: SimulatedDirector, at: float, *addresses: str) -> list[str]:
    """Let eth0 have only these addresses."""
    d.interfaces["eth0"] = replace(d.interfaces["eth0"], addresses=tuple(map(ip_address, addresses)))
    return d.do(InterfaceChanged(us(at), "eth0", d.interfaces["eth0"]))


def started(d: SimulatedDirector, *addresses: str) -> SimulatedDirector:
    leave(d, 0, *addresses)
    d.start()
    d.run(60)
    assert d.state() == "MASTER"
    return d


def test_three_advertisements_cancel_priority_zero() -> None:
    d = master()
    assert leave(d, 60, "192.0.2.100") == ["V advertises 0"], "the VIP is no own address"
    assert d.run(61.5) == [*CANCELED, "61.14 V advertises 100"]
    assert leave(d, 61.5) == [], "once for each loss"
    assert leave(d, 61.6, "192.0.2.1") == []
    assert leave(d, 61.7) == ["V advertises 0"]
    assert (d.state(), d.view().stats.pri_zero_sent) == ("MASTER", 2)


def test_no_normal_advertisement_comes_before_the_link_is_down() -> None:
    d = master()
    assert us(60.6) < d.router.deadline() < us(60.65)
    leave(d, 60.6)
    assert d.run(60.65) == []
    assert "V MASTER->FAULT: interface down" in d.link(60.65, "eth0", False)
    leave(d, 61, "192.0.2.1")
    d.link(61, "eth0", True)
    assert sum("advertises" in line for line in d.run(65)) == 1, "nothing is left to cancel"


def test_a_flapping_address_does_not_delay_the_normal_advertisements() -> None:
    d = master()
    leave(d, 60)
    assert leave(d, 60.02, "192.0.2.1") + leave(d, 60.09) == []
    assert d.run(61) == CANCELED


def test_late_advertisements_keep_their_distance() -> None:
    d = master()
    leave(d, 60)
    assert d.sleep(60.2) + d.run(61) == ["V advertises 100", "60.22 V advertises 100", "60.24 V advertises 100"]


def test_a_short_skew_time_shortens_the_delay() -> None:
    d = master(instance(version=3, priority=128, advert_int=us(0.2)))
    leave(d, 60)
    assert [line.split()[0] for line in d.run(60.3)] == ["60.05", "60.07", "60.09", "60.29"]


@pytest.mark.parametrize(
    "settings",
    [
        UNICAST,
        {"mcast_src_ip": ip_address("192.0.2.1")},
        {"priority": 236},
        {"priority": 255},
        {"version": 3, "advert_int": us(0.1)},
        {"dont_track_primary": True},
    ],
)
def test_no_priority_zero_where_it_is_not_safe(settings) -> None:
    assert leave(master(instance(**settings)), 60) == []


@pytest.mark.parametrize(("down", "sent"), [(0, ["V advertises 0"]), (1, [])])
def test_no_priority_zero_with_a_down_delay(down: int, sent: list[str]) -> None:
    delay = LinkDelay(interface="eth0", down=us(down), up=us(1))
    d = SimulatedDirector(Config(vrrp_instances=(instance(),), interface_up_down_delays=(delay,)))
    assert leave(started(d, "192.0.2.1"), 60) == sent


@pytest.mark.parametrize(("priority", "sent"), [(220, ["V advertises 0"]), (221, [])])
def test_a_known_backup_must_wait_long_enough(priority: int, sent: list[str]) -> None:
    d = director()
    d.start()
    d.receive(1, priority)
    d.receive(2, 0)
    d.run(60)
    assert leave(d, 60) == sent


def test_a_backup_sends_nothing() -> None:
    d = director()
    d.start()
    assert leave(d, 1) + d.run(2) == []


@pytest.mark.parametrize(("settings", "last", "useless"), [({}, "10.0.0.1", "fe80::1"), (SIX, "fe80::2", "fd00::1")])
def test_only_the_last_possible_source_counts(settings, last: str, useless: str) -> None:
    d = started(director(instance(**settings)), "192.0.2.1", "10.0.0.1", "fe80::1", "fe80::2", "fd00::1")
    assert leave(d, 60, last, useless) == []
    assert leave(d, 60, useless) == ["V advertises 0"]
    assert d.run(61) == CANCELED


def test_the_sync_group_follows_except_for_unicast() -> None:
    others = [
        instance(name, interface="eth1", virtual_router_id=n, virtual_ipaddress=(vip(f"10.0.0.{n}/8"),), **more)
        for n, (name, more) in enumerate({"MEMBER": {}, "UNICAST": UNICAST, "SINGLE": {}}.items(), 1)
    ]
    d = master(instance(), *others, groups=(SyncGroup(name="G", members=("V", "MEMBER", "UNICAST")),))
    assert leave(d, 60) == ["V advertises 0", "MEMBER advertises 0"]
    assert sorted(d.run(60.5)) == sorted(CANCELED + [line.replace("V", "MEMBER") for line in CANCELED])
