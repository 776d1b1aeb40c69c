"""`track_gateway` in networks that mislead it: filters for ARP, routes that come with the VIP, standby routers."""

from ipaddress import ip_interface

import pytest

from pyvrrp.model.routing import Route
from tests.unit.core.vrrp.helpers.nat_site import INSIDE, ROUTER, NatSite
from tests.unit.record.helpers.restored import check

TAKEOVER = 3.2
DEFAULT_ROUTE = Route(destination=ip_interface("0.0.0.0/0"), via=ROUTER, dev="eth0")


# Switches that drop probes.


def site_without_probes(*interfaces: str) -> NatSite:
    site = NatSite()
    site.drops_probes_on = set(interfaces or ("eth0", "eth1"))
    return site.start()


def test_a_cut_off_master_never_takes_the_servers_back() -> None:
    site = site_without_probes()
    site.cut("a0")
    assert site.run(10) <= TAKEOVER
    assert site.count_announcements(20) == (0, 0)


@pytest.mark.parametrize("interfaces", [("eth0",), ("eth1",), ("eth0", "eth1")])
def test_the_announcements_of_a_split_brain_end(interfaces) -> None:
    site = site_without_probes(*interfaces)
    site.drops_vrrp = True
    assert site.run(12) == 0
    assert site.count_announcements(20) == (0, 0)


def test_a_dead_router_causes_no_fault_if_only_the_front_drops_probes() -> None:
    site = site_without_probes("eth0")
    site.cut("r0")
    site.run(10)
    assert site.b.states == []


@pytest.mark.parametrize("interfaces", [("eth0",), ("eth1",), ("eth0", "eth1")])
def test_the_backup_names_the_interfaces_until_probes_pass(interfaces) -> None:
    site = site_without_probes(*interfaces)
    assert site.b.view.track_gateway.unanswered_on == interfaces
    check("vrrp", site.b.router)
    site.b.start(site.b.router.snapshot(), handed_over=True)
    assert site.b.view.track_gateway.unanswered_on == interfaces
    site.drops_probes_on.clear()
    site.run(2)
    assert site.b.view.track_gateway.unanswered_on == ()
    assert site.b.view.track_gateway.is_armed


@pytest.mark.parametrize("cut", ["a0", "b0", "r0"])
def test_a_cut_is_not_taken_for_a_filter(cut) -> None:
    site = NatSite().start()
    site.mute.add(cut)
    for _ in range(10):
        site.run(1)
        assert site.a.view.track_gateway.unanswered_on + site.b.view.track_gateway.unanswered_on == ()


@pytest.mark.parametrize("seconds", [2, 3])
def test_a_backup_that_cannot_send_before_its_cut_becomes_no_second_master(seconds) -> None:
    """It still hears the master, which answers no probes. Since the router is silent too, that shows no filter."""
    site = NatSite().start()
    site.mute.update(("b0", "b1"))
    site.run(seconds)
    site.join("b1")
    site.cut("b0")
    assert site.run(10) == 0
    assert site.b.states == ["FAULT"]


def test_questions_that_were_not_sent_show_no_filter() -> None:
    """A socket can refuse them for a while. The backup must still notice a cut that follows."""
    site = NatSite().start()
    site.b.down = {"eth0", "eth1"}  # only for its questions
    site.run(7)
    assert site.b.view.track_gateway.unanswered_on == ()
    site.b.down = set()
    site.cut("b0")
    assert site.run(10) == 0
    assert site.b.states == ["FAULT"]


def test_a_successor_forgets_that_the_master_had_lost_the_servers() -> None:
    site = NatSite().start()
    site.cut("a1")
    site.run(7)
    assert site.b.view.track_gateway.unanswered_on == ("eth1",)
    site.a.lose_power()
    site.run(6)
    assert site.b.view.track_gateway.unanswered_on == ()


# A short silence of the router.


@pytest.mark.parametrize("seconds", [1, 2, 8])
def test_the_return_of_the_router_causes_no_announcement_without_a_rival(seconds) -> None:
    site = NatSite().start()
    site.cut("r0")
    site.run(seconds)
    site.join("r0")
    assert site.count_announcements(5) == (0, 0)


def test_the_return_of_the_router_causes_one_if_a_rival_had_the_clients() -> None:
    site = NatSite().start()
    site.cut("a0")
    site.run(3.2)
    site.b.lose_power()
    site.run(10)
    site.join("a0")
    assert site.count_announcements(5) == (1, 0)
    assert site.run(1) == 0


# A default route that comes with the VIP.


@pytest.mark.parametrize("routes", [(DEFAULT_ROUTE,), ()], ids=["virtual_routes", "notify_master"])
def test_the_successor_stays_although_its_router_never_answers(routes) -> None:
    site = NatSite(virtual_routes=routes)
    site.has_route_only_with_vip = True
    site.cut("r0")
    site.start().cut("a0")
    assert site.run(30) <= TAKEOVER
    assert site.b.states == ["MASTER"]


def test_the_successor_stays_if_the_vip_brings_another_router() -> None:
    site = NatSite().start()
    site.run(0.4)  # so that the takeover comes between two rounds
    site.cut("a0")
    site.a.is_running = False  # it keeps its VIPs
    while not site.b.held:
        site.run(0.1)
    site.default_gateways = (ROUTER - 1,)
    assert site.run(20) == 0
    assert site.b.states == ["MASTER"]


def test_a_backup_asks_the_router_of_virtual_routes() -> None:
    site = NatSite(virtual_routes=(DEFAULT_ROUTE,))
    site.has_route_only_with_vip = True
    site.start().cut("b0")
    assert site.run(20) == 0
    assert site.b.states == ["FAULT"]


def test_a_router_from_notify_master_counts_after_its_first_answer() -> None:
    site = NatSite()
    site.has_route_only_with_vip = True
    site.start().cut("a0")
    site.run(10)
    assert site.holders == "b"


# A standby router.


@pytest.mark.parametrize("has_new_worker", [False, True])
def test_the_successor_draws_the_servers_from_a_cut_off_master_that_stays(has_new_worker) -> None:
    site = NatSite().start()
    site.cut("a0", "r0")
    site.run(10)
    site.join("r0")
    site.run(12)
    assert site.holders == "ab"
    if has_new_worker:
        site.b.start(site.b.router.snapshot(), handed_over=True)
        site.run(6)  # the new worker's own gratuitous ARPs
    assert site.count_announcements(9) == (0, 3)
    site.learned[INSIDE] = "a"
    assert site.run(10) <= 3
    site.a.lose_power()
    site.run(2)
    assert site.count_announcements(10) == (0, 0)


def test_a_master_does_not_announce_against_a_stranger_that_comes_later() -> None:
    site = NatSite().start()
    site.a.lose_power()
    site.run(10)
    site.others["x"] = {INSIDE}
    assert site.count_announcements(20) == (0, 0)


def test_two_connected_masters_do_not_announce_against_each_other() -> None:
    site = NatSite().start()
    site.drops_vrrp = True
    site.run(10)
    assert site.count_announcements(20) == (0, 0)
