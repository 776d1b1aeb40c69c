"""`track_gateway` cures the faults that it is for, and makes no other single fault worse."""

from __future__ import annotations

from dataclasses import replace

import pytest

from pyvrrp.time_units import SECOND
from tests.sim.helpers.nat_histories import FAULTS, History, describe, generate, play, play_fault
from tests.sim.helpers.nat_networks import NETWORKS, STANDBY_ROUTERS, USUAL, Surroundings

pytestmark = pytest.mark.slow

TOLERANCE_SECONDS = 0.45
"""One quick round of the tracker, and one request. If a dead switch returns just after the second master has left,
the first one announces its VIPs in its next round. Without the keyword, the next advertisement causes that."""
ARP_LIMIT = 15
"""The packets a second above which ARP inspection shuts a port down."""
ONE_BURST = 5
"""The gratuitous ARPs of a takeover with one VIP."""
MOST_ADDED_PACKETS = 10
"""If the election alone comes near that limit, the keyword adds at most four quick rounds and an announcement."""
PREEMPTION_PACKETS = 10
"""A master that returns from FAULT preempts. With `higher_prio_send_advert`, that costs a second burst for two VIPs."""
FOUND = {
    286: "a cut-off master announced the gateway just after its successor",
    273: "the switch in front failed, and both masters left",
    1021: "the switch in front failed after a preemption, and the older master left",
}
"""Seeds that have shown a fault of the rule."""


def check_is_no_worse(seed: int, surroundings: Surroundings = USUAL) -> None:
    history = generate(seed, surroundings)
    plain, tracked = play(history, ""), play(history, "track_gateway")
    assert tracked.outage <= plain.outage + TOLERANCE_SECONDS, describe(history)
    if plain.arp_peak() <= ONE_BURST:
        assert tracked.arp_peak() <= ARP_LIMIT, describe(history)
    elif plain.arp_peak() <= ARP_LIMIT:
        added = MOST_ADDED_PACKETS + (PREEMPTION_PACKETS if history.site.preempts else 0)
        assert tracked.arp_peak() <= plain.arp_peak() + added, describe(history)
    assert tracked.is_served(), describe(history)
    assert len(tracked.masters()) == 1, describe(history)
    # With neither a router nor probes in front, a new backup sees the same as one that cannot send.
    may_seem_cut_off = history.has_dead_router and surroundings.drops_probes_on == ("eth0",)
    for director in tracked.directors.values():
        assert may_seem_cut_off or "FAULT" not in [view.state for view in director.views.values()], describe(history)
    assert not tracked.finish().violations, describe(history)


@pytest.mark.parametrize("turns", [range(8), pytest.param(range(8, 50), marks=pytest.mark.release)], ids=len)
@pytest.mark.parametrize("fault", FAULTS)
def test_the_keyword_makes_no_single_fault_worse(fault: str, turns: range) -> None:
    for turn in turns:
        check_is_no_worse(turn * len(FAULTS) + list(FAULTS).index(fault))


@pytest.mark.parametrize("turns", [range(1), pytest.param(range(1, 12), marks=pytest.mark.release)], ids=len)
@pytest.mark.parametrize("network", NETWORKS)
def test_the_keyword_makes_no_single_fault_worse_in_an_unusual_network(network: str, turns: range) -> None:
    for turn in turns:
        first = (turn * len(NETWORKS) + list(NETWORKS).index(network)) * len(FAULTS)
        for seed in range(first, first + len(FAULTS)):
            check_is_no_worse(seed, NETWORKS[network])


@pytest.mark.parametrize("seed", FOUND)
def test_a_corrected_fault_stays_corrected(seed: int) -> None:
    check_is_no_worse(seed)


def long_fault(seed: int, fault: str, *, hits_master: bool, **site_changes) -> History:
    """A fault of 20 s in a site that advertises only in front, with a takeover time of about 3 s."""
    history = generate(seed)
    layout = "one instance" if seed % 3 else "group on one network"
    site = replace(history.site, layout=layout, timers="init" if seed % 2 else "default")
    site = replace(site, **site_changes)
    return replace(history, site=site, fault=fault, hits_master=hits_master, seconds=20, has_dead_router=False)


@pytest.mark.parametrize("seed", range(8))
def test_a_cut_off_backup_stops_the_site_only_without_the_keyword(seed: int) -> None:
    history = long_fault(seed, "cut {} eth0", hits_master=False)
    assert play(history, "").outage > 15, describe(history)
    assert play(history, "track_gateway").outage == 0, describe(history)


@pytest.mark.parametrize("fault", ["cut {} eth0", "cut {} eth0 out"])
@pytest.mark.parametrize("seed", range(8))
def test_a_cut_off_master_costs_about_the_takeover_time(seed: int, fault: str) -> None:
    history = long_fault(seed, fault, hits_master=True)
    assert 2.5 < play(history, "track_gateway").outage < 5, describe(history)


@pytest.mark.parametrize("seed", range(4))
def test_a_dead_router_changes_no_state(seed: int) -> None:
    history = long_fault(seed, "router down", hits_master=True)
    results = play(history, "track_gateway").results
    died = next(step.at for step in results.steps if step.what == "router down")
    assert results.changes[-1].at < died, describe(history)


@pytest.mark.parametrize("fault", ["cut {} eth0", "partition {} on eth0"])
@pytest.mark.parametrize("hits_master", [True, False])
@pytest.mark.parametrize("network", [name for name in NETWORKS if "probes" in name or "deaf" in name])
def test_where_the_keyword_cannot_act_it_does_no_harm(network: str, hits_master: bool, fault: str) -> None:
    history = long_fault(1, fault, hits_master=hits_master, family=4, surroundings=NETWORKS[network])
    plain, tracked = play_fault(history, ""), play_fault(history, "track_gateway")
    assert tracked.outage <= plain.outage + TOLERANCE_SECONDS, describe(history)
    assert tracked.announcements[-1] < tracked.now - 5 * SECOND, describe(history)


@pytest.mark.parametrize("routers", STANDBY_ROUTERS)
@pytest.mark.parametrize("seed", range(4))
def test_with_a_standby_router_the_servers_end_up_with_the_new_master(seed: int, routers: str) -> None:
    changes = {"surroundings": STANDBY_ROUTERS[routers], "has_second_vip": True, "priorities": (100, 90)}
    history = long_fault(seed, "cut {} eth0", hits_master=True, **changes)
    plain, tracked = play_fault(history, ""), play_fault(history, "track_gateway")
    assert tracked.outage <= plain.outage + 5, describe(history)  # a round, and the takeover time
    for world in plain, tracked:
        world.lost.clear()
        world.ask_for_gateway_again()
        world.send_requests(6)
    assert plain.outage == 6
    assert tracked.outage <= 3.1, describe(history)
    assert tracked.arp_peak() <= ARP_LIMIT, describe(history)


@pytest.mark.parametrize("seconds", [1.2, 1.7, 2.3, 4])
@pytest.mark.parametrize("seed", range(3))
def test_a_short_silence_of_the_router_keeps_the_limit_even_on_a_shared_port(seed: int, seconds: float) -> None:
    history = long_fault(seed, "router down", hits_master=True, has_second_vip=True, priorities=(100, 90))
    world = play(replace(history, seconds=seconds), "track_gateway")
    assert world.arp_peak(shares_port=True) < ARP_LIMIT


@pytest.mark.parametrize("fault", ["cut {} eth0", "crash {}", "stop {}", "link {} eth0 down"])
@pytest.mark.parametrize("seed", range(4))
def test_a_takeover_of_two_vips_keeps_the_limit(seed: int, fault: str) -> None:
    history = long_fault(seed, fault, hits_master=True, has_second_vip=True, priorities=(100, 90))
    assert play_fault(replace(history, seconds=10), "track_gateway").arp_peak() <= ARP_LIMIT, describe(history)
