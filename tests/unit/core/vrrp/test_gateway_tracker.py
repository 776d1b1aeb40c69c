"""The rule of `track_gateway`, by the seconds that a client loses. Director a is master first."""

from dataclasses import replace
from ipaddress import ip_address

import pytest

from pyvrrp.model.config import Config
from pyvrrp.model.vrrp import Failover, Garp, SyncGroup
from pyvrrp.time_units import SECOND
from tests.conformance.helpers.play import vip
from tests.unit.core.vrrp.helpers.nat_site import INSIDE, ROUTER, NatSite, nat_config, nat_instance
from tests.unit.record.helpers.restored import check

TAKEOVER = 3.2
CAUSE = "cut off: the router 192.0.2.254 does not answer on eth0, and another machine has 10.0.0.254 on eth1"


@pytest.fixture(params=[0, 0.1, 0.6])
def site(request) -> NatSite:
    """The fault begins before, during or after a round."""
    started = NatSite().start()
    started.run(request.param)
    return started


# Cuts.


def test_without_the_keyword_a_cut_off_backup_stops_the_site() -> None:
    site = NatSite(track_gateway=False).start()
    site.cut("b0")
    assert site.run(20) > 16
    assert site.b.router.gateways is None


@pytest.mark.parametrize("faults", [["mute"], ["deaf"], ["mute", "deaf"]])
def test_a_cut_off_backup_costs_nothing(site, faults) -> None:
    for fault in faults:
        getattr(site, fault).add("b0")
    assert site.run(20) == 0
    assert site.b.view.faults == (CAUSE,)
    site.join("b0")
    assert site.run(5) == 0
    assert site.b.states == ["FAULT", "BACKUP"]
    site.a.lose_power()
    assert site.run(5) <= TAKEOVER


def test_a_late_port_at_the_start() -> None:
    site = NatSite().start("a")
    site.cut("b0")
    site.b.start()
    assert site.run(30) == 0


@pytest.mark.parametrize("device", ["eth0", "eth1"])
def test_a_late_port_after_a_link_was_down_for_long(site, device) -> None:
    site.cut("b0")
    site.b.set_link(device, up=False)
    site.run(30)
    site.b.set_link(device, up=True)
    assert site.run(30) == 0


def test_a_cut_off_master_leaves_and_its_return_moves_nothing(site) -> None:
    site.cut("a0")
    assert site.run(6) <= TAKEOVER
    assert site.holders == "b"
    site.join("a0")
    assert site.run(10) == 0
    assert site.a.states == ["FAULT", "BACKUP"]


@pytest.mark.parametrize(
    "changes", [{"version": 2, "advert_int": SECOND, "down_timer_adverts": 3}, {"advert_int": SECOND}]
)
def test_the_master_waits_for_a_slow_takeover_and_preempts_after_its_return(changes) -> None:
    site = NatSite(preempt=True, **changes)
    site.a.start()
    site.run(10)
    site.start("b").cut("a0")
    site.run(20)
    assert site.holders == "b"
    site.join("a0")
    assert site.run(20) == 0
    assert site.holders == "a"


def test_a_master_that_cannot_send(site) -> None:
    """It draws the servers back until it leaves. Its successor has just sent a burst, so it asks once a second."""
    site.mute.add("a0")
    assert site.run(20) <= TAKEOVER + 1.5
    assert site.holders == "b"


def test_a_master_without_a_backup_stays() -> None:
    site = NatSite().start("a")
    site.cut("a0")
    site.run(20)
    assert site.a.states == []


@pytest.mark.parametrize("garp", [Garp(), Garp(lower_prio_repeat=0)])
def test_the_master_draws_the_servers_back_after_a_quick_takeover(garp) -> None:
    site = NatSite(down_timer_adverts=3, garp=garp).start()
    site.cut("b0")
    site.run(2.5)
    assert site.b.states == ["MASTER", "FAULT"]
    site.join("b0")
    assert site.run(10) == 0


def test_the_master_restarts_while_the_backup_is_cut_off(site) -> None:
    site.cut("b0")
    site.run(20)
    site.a.lose_power()
    site.run(20)
    assert site.holders == "b"
    site.a.start()
    assert site.run(20) <= TAKEOVER
    assert site.holders == "a"


def test_a_cut_off_backup_loses_the_servers_too_for_a_while(site) -> None:
    site.cut("b0")
    site.run(10)
    site.cut("b1")
    assert site.run(20) == 0
    site.join("b1")
    assert site.run(2) == 0
    assert site.holders == "a"


def test_three_directors() -> None:
    site = NatSite().start("abc")
    site.cut("b0")
    assert site.run(10) == 0
    site.cut("a0")
    assert site.run(20) <= TAKEOVER
    assert site.holders == "c"


# Dead switches.


def test_the_switch_in_front_returns(site) -> None:
    site.cut("a0", "b0", "r0")
    site.run(20)
    site.join("a0", "b0", "r0")
    assert site.run(10) == 0
    assert site.a.states == []


@pytest.mark.parametrize("seconds", [1, 4, 5, 6, 7, 10])
def test_both_switches_return_and_the_inner_one_is_first(site, seconds) -> None:
    site.cut("a0", "b0", "r0", "a1", "b1")
    site.run(seconds)
    site.join("a1", "b1")
    site.run(2)
    site.join("a0", "b0", "r0")
    assert site.run(10) <= 0.2
    assert site.holders == "a"


@pytest.mark.parametrize("delay", [0, 0.3, 0.6, 0.9])
def test_only_the_newer_master_leaves_if_the_switch_in_front_dies(delay) -> None:
    site = NatSite(down_timer_adverts=3).start("a")
    site.run(delay)
    site.start("b")
    site.drops_vrrp = True  # an earlier split brain must not count
    site.run(2)
    site.drops_vrrp = False
    site.run(10 - delay)
    site.cut("a0", "b0", "r0")
    site.run(10)
    assert site.a.states == []
    assert site.holders == "a"


# Dead routers.


def test_a_router_that_rarely_answers_moves_nothing(site) -> None:
    for seconds in (1, 2, 3, 8):
        site.cut("r0")
        assert site.run(seconds) == 0
        site.join("r0")
        assert site.run(0.5) == 0
    assert site.a.states + site.b.states == []


@pytest.mark.parametrize("seconds", [0, 1, 3, 20])
def test_a_dead_router_moves_nothing_and_delays_no_takeover(site, seconds) -> None:
    site.cut("r0")
    assert site.run(seconds) == 0
    site.a.lose_power()
    assert site.run(10) <= TAKEOVER
    assert site.a.states + site.b.states == ["MASTER"]


def test_the_log_names_a_dead_router_once(site) -> None:
    site.cut("r0")
    site.run(20)
    assert not site.a.view.track_gateway.is_armed
    site.join("r0")
    site.run(5)
    assert site.a.view.track_gateway.is_armed
    assert site.a.logs == [
        "(V) track_gateway: the router 192.0.2.254 does not answer on eth0",
        "(V) track_gateway: the router 192.0.2.254 answers again on eth0",
    ]


def test_a_dead_router_while_vrrp_is_dropped(site) -> None:
    site.drops_vrrp = True
    site.run(10)
    site.cut("r0")
    assert site.run(10) == 0
    assert "FAULT" not in site.a.states + site.b.states


def test_a_dead_router_and_a_killed_daemon_that_leaves_its_vips(site) -> None:
    site.cut("r0")
    site.a.is_running = False
    assert site.run(10) == 0
    assert site.b.states == ["MASTER"]


def test_a_dead_router_and_a_stranger_among_the_servers(site) -> None:
    site.others["x"] = {INSIDE}
    site.run(2)
    site.cut("r0")
    assert site.run(20) == 0
    assert site.a.states + site.b.states == []
    site.a.lose_power()
    assert site.run(10) <= TAKEOVER


@pytest.mark.parametrize("seconds", [2, 20])
def test_a_silent_router_is_no_witness_when_the_master_is_cut_off(site, seconds) -> None:
    site.cut("r0")
    site.run(seconds)
    site.cut("a0")
    assert site.run(20) <= TAKEOVER


def test_the_known_harm_when_router_and_master_are_cut_off_together(site) -> None:
    site.cut("r0", "a0")
    assert site.run(10) == 10
    site.a.lose_power()
    assert site.run(10) <= TAKEOVER + 1.7


# The choice of the router.


@pytest.mark.parametrize("address", ["192.0.2.100", "192.0.2.1"])
def test_neither_a_vip_nor_the_master_is_the_router(address) -> None:
    site = NatSite()
    site.default_gateways = (ip_address(address),)
    site.a.held.add(("eth0", ip_address("192.0.2.1")))
    site.start().cut("a0")
    assert site.b.view.track_gateway.router is None
    assert site.run(10) <= TAKEOVER


def test_a_named_router_replaces_the_default_gateway() -> None:
    site = NatSite(gateway_address=ROUTER)
    site.default_gateways = (ROUTER - 1,)
    site.start().cut("b0")
    assert site.run(10) == 0


@pytest.mark.parametrize("defaults", [(), (ROUTER - 1,)])
def test_the_default_route_expires_or_changes_during_a_cut(site, defaults) -> None:
    site.cut("b0")
    site.run(1)
    site.default_gateways = defaults
    assert site.run(20) == 0


def test_a_question_that_was_not_sent_is_no_miss_and_keeps_no_fault(site) -> None:
    site.b.down.add("eth0")
    site.run(10)
    assert site.b.states == []
    site.b.down.clear()
    site.cut("b0")
    site.run(5)
    site.b.down.add("eth1")
    site.run(2)
    assert site.b.states == ["FAULT", "BACKUP"]


# Reloads, workers and recordings.


@pytest.mark.parametrize("changes", [{}, {"priority": 90}, {"name": "renamed"}, {"gateway_address": ROUTER}])
def test_a_reload_keeps_the_fault(changes) -> None:
    site = NatSite().start()
    site.cut("b0")
    site.run(20)
    site.b.reload(nat_config(**changes))
    assert site.run(10) == 0
    assert site.b.states == ["FAULT"]


@pytest.mark.parametrize("changes", [{"track_gateway": False}, {"virtual_ipaddress_excluded": ()}])
def test_a_reload_ends_a_fault_that_has_lost_its_basis(changes) -> None:
    site = NatSite().start()
    site.cut("b0")
    site.run(5)
    site.b.reload(nat_config(**changes))
    assert site.b.states == ["FAULT", "BACKUP"]
    assert site.b.view.track_gateway is None


def test_a_planned_failover_does_not_make_the_old_master_a_stranger(site) -> None:
    site.a.reload(nat_config(failover=Failover.ON))
    site.run(1)
    site.cut("b0")
    site.run(10)
    assert site.holders == "a"


@pytest.mark.parametrize("handed_over", [True, False])
def test_a_new_worker_keeps_the_fault(site, handed_over) -> None:
    site.cut("b0")
    site.run(20)
    site.default_gateways = ()
    site.b.start(site.b.router.snapshot(), handed_over=handed_over)
    assert site.run(10) == 0
    assert set(site.b.states) == {"FAULT"}


@pytest.mark.parametrize("handed_over", [True, False])
@pytest.mark.parametrize("seconds", [0, 20])
def test_a_new_worker_knows_the_stranger_and_the_dead_router(site, seconds, handed_over) -> None:
    if seconds:
        site.cut("r0")
    site.run(seconds)
    site.others["x"] = {INSIDE}
    site.run(2)
    site.cut("r0")
    site.a.start(site.a.router.snapshot(), handed_over=handed_over)
    site.run(10)
    assert "FAULT" not in site.a.states


def test_a_recording_can_begin_at_any_moment() -> None:
    site = NatSite().start()
    site.cut("a0")
    for _ in range(10):
        site.run(0.8)
        check("vrrp", site.a.router)
        check("vrrp", site.b.router)


# Several instances.


def group_config(inner_interface: str, **changes) -> Config:
    outer = nat_instance(virtual_ipaddress_excluded=(), **changes)
    inner = replace(outer, name="W", virtual_router_id=52, interface=inner_interface, track_gateway=False)
    inner = replace(inner, virtual_ipaddress=(vip("10.0.0.254/24", "eth1"),))
    return Config(vrrp_instances=(outer, inner), vrrp_sync_groups=(SyncGroup(name="G", members=("V", "W")),))


@pytest.mark.parametrize(("inner_interface", "holder"), [("eth0", "b"), ("eth1", "a")])
def test_a_sync_group_shares_its_vips_and_the_fault(inner_interface, holder) -> None:
    site = NatSite(group_config, inner_interface=inner_interface).start()
    site.cut("b0")
    assert site.run(10) == 0
    site.join("b0")
    assert site.run(5) == 0
    assert site.b.states == ["FAULT", "FAULT", "BACKUP", "BACKUP"]
    site.cut("a0")
    site.run(10)
    assert site.holders == holder  # a member that still hears the master prevents the takeover


def many_config(count: int, **changes) -> Config:
    instances = [
        nat_instance(
            name=f"V{number}",
            virtual_router_id=1 + number,
            virtual_ipaddress=(vip(f"192.0.2.{100 + number}/24"),),
            virtual_ipaddress_excluded=(vip(f"10.0.0.{254 - number}/24", "eth1"),),
            **changes,
        )
        for number in range(count)
    ]
    return Config(vrrp_instances=tuple(instances))


@pytest.mark.parametrize("count", [1, 8])
@pytest.mark.parametrize("dead_ports", [(), ("r0",)])
def test_a_master_sends_two_questions_a_second_and_a_backup_three(count, dead_ports) -> None:
    site = NatSite(many_config, count=count)
    site.cut(*dead_ports)
    site.start()
    site.a.questions = site.b.questions = 0
    site.run(10)
    assert (site.a.questions, site.b.questions) == (20, 30)


def test_all_instances_decide_before_their_takeover() -> None:
    site = NatSite(many_config, count=8).start()
    site.run(0.1)
    site.cut("b0")
    site.run(2)
    assert site.b.states == ["FAULT"] * 8
