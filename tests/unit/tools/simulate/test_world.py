"""Simulated directors, in the same situations as the real ones of tests/topology."""

from __future__ import annotations

from dataclasses import replace
from ipaddress import ip_address

import pytest

from pyvrrp.core.vrrp.machine import Machine
from pyvrrp.core.vrrp.sync_group import InstanceGroup
from pyvrrp.model.config import Config
from pyvrrp.model.tracked import Tracked
from pyvrrp.model.vrrp import Authentication, AuthType, InstanceOptions, SyncGroup
from pyvrrp.net import VRRP_GROUP6
from pyvrrp.time_units import MILLISECOND, SECOND
from pyvrrp.tools.simulate.network import Path
from pyvrrp.tools.simulate.results import Fault, Results
from tests.conformance.helpers.play import vip
from tests.unit.tools.simulate.helpers.stage import config, instance, pair, play


def states(story: Results, instance_name: str = "V") -> list[str]:
    return [
        f"{change.at / SECOND:.2f} {change.director} {change.state}"
        for change in story.changes
        if change.instance == instance_name
    ]


def holders(story: Results) -> list[tuple[float, str]]:
    return [(round(span.begin / SECOND, 2), " ".join(span.holders)) for span in story.services[0].spans]


def test_a_crash_is_noticed_after_the_master_down_interval() -> None:
    story = play(pair(), "at 10s crash a", 20)
    # The last advertisement was sent at 9.41, b's master down interval is 3.61.
    assert holders(story) == [(0, ""), (3.41, "a"), (10, ""), (13.02, "b")]
    assert not story.violations


def test_an_instance_whose_address_a_script_moves() -> None:
    story = play(pair(virtual_ipaddress=()), "at 10s crash a", 20)
    assert holders(story) == [(0, ""), (3.41, "a"), (10, ""), (13.02, "b")]
    assert story.services[0].addresses == ("virtual router 51",)


def test_a_clean_stop_takes_a_skew_time() -> None:
    assert holders(play(pair(), "at 10s stop a", 20))[-1] == (10.61, "b")


def test_a_director_that_returns_copies_connections_first() -> None:
    directors = pair(options=InstanceOptions(keep_connections=True), preempt_delay=5 * SECOND)
    at, holder = holders(play(directors, "at 10s crash a\nat 20s start a", 50))[-1]
    assert holder == "a"
    assert 25 < at < 30, "after preempt_delay and the master down interval, but not 30 seconds later"


def test_a_director_that_a_scenario_starts_is_off_until_then() -> None:
    story = play(pair(), "at 10s start a", 20)
    assert states(story) == ["0.00 b BACKUP", "3.61 b MASTER", "10.00 a BACKUP", "13.41 a MASTER", "13.41 b BACKUP"]


def test_two_masters_during_a_partition_and_one_afterwards() -> None:
    story = play(pair(), "at 10s partition a | b\nat 20s heal", 30)
    assert [who for _, who in holders(story)] == ["", "a", "a b", "a"]
    assert not story.violations


def test_two_masters_after_loss_in_one_direction_are_allowed() -> None:
    story = play(pair(), "at 10s loss 100% a -> b\nat 20s heal", 30)
    assert "a b" in [who for _, who in holders(story)]
    assert not story.violations


def test_a_link_that_goes_down_is_a_fault_and_the_others_take_over() -> None:
    story = play(pair(), "at 10s link a eth0 down\nat 20s link a eth0 up", 40)
    mine = [line for line in states(story) if " a " in line]
    assert mine[-3:] == ["10.00 a FAULT", "20.00 a BACKUP", "23.41 a MASTER"]
    assert not story.violations


def test_a_worker_that_is_killed_keeps_its_addresses() -> None:
    story = play(pair(), "at 10s kill a", 20)
    assert [who for _, who in holders(story)] == ["", "a"]


def test_after_a_stall_a_link_that_went_down_is_handled_before_the_timers() -> None:
    story = play(pair(), "at 1s stall a 9s\nat 2s link a eth0 down", 20)
    assert not [line for line in states(story) if " a MASTER" in line]


def test_after_a_stall_packets_are_handled_first() -> None:
    # b is stalled for longer than its master down interval, and finds a's advertisements in its buffer.
    story = play(pair(), "at 10s stall b 8s", 30)
    assert [who for _, who in holders(story)] == ["", "a"]


def test_a_stalled_master_is_replaced_and_yields_only_to_a_better_one() -> None:
    story = play(pair(), "at 10s stall a 8s", 30)
    assert [who for _, who in holders(story)] == ["", "a", "a b", "a"]
    assert not story.violations


def test_trackers_fail_and_recover() -> None:
    tracking = {"track_script": (Tracked(name="chk", weight=-60),)}
    story = play(pair(**tracking), "at 10s script a chk fails\nat 20s script a chk ok", 40)
    assert [who for _, who in holders(story)] == ["", "a", "a b", "b", "a b", "a"]
    assert not story.violations


def test_a_removed_address_is_restored() -> None:
    story = play(pair(), "at 10s remove a 192.0.2.100", 20)
    assert [who for _, who in holders(story)] == ["", "a"]
    assert len(states(story)) == 3


def test_unicast_peers_find_each_other() -> None:
    one, other = ip_address("192.0.2.1"), ip_address("192.0.2.2")
    configs = {
        "a": config(instance(priority=100, mcast_src_ip=one, unicast_peer=(other,))),
        "b": config(instance(priority=101, mcast_src_ip=other, unicast_peer=(one,))),
    }
    story = play(configs, "at 10s crash b", 30)
    assert [who for _, who in holders(story)] == ["", "b", "", "a"]


def test_a_reload_uses_the_new_configuration() -> None:
    world_pair = pair()
    new = config(replace(world_pair["a"].vrrp_instances[0], priority=50))
    story = play(world_pair, "at 10s reload a new.conf", 30, reload=lambda name, file: new)
    assert [who for _, who in holders(story)][-1] == "b"
    assert not story.violations


def test_slow_clocks_take_longer() -> None:
    story = play(pair(), "", 5, clocks={"a": -100_000})
    assert holders(story)[1] == (3.61, "b")


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(3))
def test_the_same_seed_has_the_same_result(seed: int) -> None:
    lossy = Path(loss=300_000, jitter=20 * MILLISECOND, duplicate=100_000, reorder=100_000)
    one, other = (play(pair(), "at 30s crash a\nat 60s start a", 600, path=lossy, seed=seed) for _ in range(2))
    assert one == other
    assert one.lost > 0


# Violations are found.


def test_two_masters_because_of_a_password() -> None:
    configs = {
        name: config(instance(authentication=Authentication(type=AuthType.PASS, password=word)))
        for name, word in (("a", b"right"), ("b", b"wrong"))
    }
    story = play(configs, "", 20)
    assert [violation.fault for violation in story.violations] == [Fault.TWO]
    violation = story.violations[0]
    assert violation.directors == ("a", "b")
    assert violation.end is None
    assert "password differs" in violation.why


def test_an_address_that_the_master_does_not_have() -> None:
    configs = pair()
    configs["b"] = config(instance(priority=100, virtual_ipaddress=configs["b"].vrrp_instances[0].virtual_ipaddress))
    story = play(configs, "", 20)
    assert not story.violations
    from tests.conformance.helpers.play import vip

    more = (*configs["b"].vrrp_instances[0].virtual_ipaddress, vip("192.0.2.101/24"))
    configs["b"] = config(instance(priority=100, virtual_ipaddress=more))
    story = play(configs, "", 20)
    assert [(v.fault, v.address, v.directors) for v in story.violations] == [(Fault.NONE, "192.0.2.101", ("b",))]
    assert "a, which is master, does not have the address" in story.violations[0].why


def test_a_router_that_never_takes_over(monkeypatch: pytest.MonkeyPatch) -> None:
    from pyvrrp.core.vrrp.router import Router

    monkeypatch.setattr(Router, "not_before", None)
    story = play(pair(), "", 20)
    assert {violation.fault for violation in story.violations} == {Fault.NONE}


def test_a_router_that_ignores_advertisements(monkeypatch: pytest.MonkeyPatch) -> None:
    from pyvrrp.core.vrrp.router import Router

    monkeypatch.setattr(Router, "_datagram", lambda self, event: [])
    story = play(pair(), "", 20)
    assert {violation.fault for violation in story.violations} == {Fault.TWO}


def test_a_sync_group_may_wait_for_its_other_member() -> None:
    members = (instance("V"), instance("W", interface="eth1", virtual_router_id=52, virtual_ipaddress=()))
    configs = {
        name: config(
            *(replace(member, priority=priority) for member in members),
            groups=(SyncGroup(name="G", members=("V", "W")),),
        )
        for name, priority in (("a", 150), ("b", 100))
    }
    story = play(configs, "at 20s partition a | b on eth0\nat 60s heal", 80)
    assert not story.violations
    assert {line.split()[1] for line in states(story) if "MASTER" in line} == {"a"}


@pytest.mark.slow
def test_many_instances_spread_their_advertisements() -> None:
    many = {
        name: config(
            *(
                instance(
                    f"V{n}", priority=priority, virtual_router_id=n + 1, virtual_ipaddress=(vip(f"10.0.{n}.1/24"),)
                )
                for n in range(64)
            )
        )
        for name, priority in (("a", 150), ("b", 100))
    }
    story = play(many, "at 10s crash a\nat 20s start a\nat 30s partition a | b\nat 40s heal", 50)
    assert not story.violations
    taken = sorted({change.at for change in story.changes if change.director == "b" and change.at > 10 * SECOND})
    first = [at for at in taken if at < 20 * SECOND]
    assert len(first) == 4, "64 instances in slots of 16"
    assert first[-1] - first[0] == 3 * SECOND // 4


def test_a_backup_of_another_master_ignores_a_clean_stop() -> None:
    configs = {name: config(instance(priority=priority)) for name, priority in (("a", 150), ("b", 100), ("c", 50))}
    story = play(configs, "at 5s loss 100% a -> b\nat 20s crash a\nat 20s stop b", 30)
    assert "a b" in [who for _, who in holders(story)]
    assert holders(story)[-1][1] == "c"
    assert not story.violations


def dual_stack(low4: int, low6: int, priority4: int = 100, priority6: int = 100) -> Config:
    """A director whose addresses end with `low4` and `low6`, and with a sync group over IPv4 and IPv6."""
    members = (
        instance("V4", priority=priority4, mcast_src_ip=ip_address(f"192.0.2.{low4}")),
        instance(
            "V6",
            version=3,
            priority=priority6,
            virtual_ipaddress=(vip("fe80::100/64"),),
            mcast_src_ip=ip_address(f"fe80::{low6}"),
            mcast_dst_ip=VRRP_GROUP6,
        ),
    )
    return config(*members, groups=(SyncGroup(name="G", members=("V4", "V6")),))


@pytest.mark.parametrize("other_waits", [True, False], ids=["pyvrrp", "like-keepalived"])
@pytest.mark.parametrize("scenario", ["", "at 20s partition a | b\nat 40s heal"], ids=["start", "partition"])
@pytest.mark.parametrize(
    "configs",
    [
        {"a": dual_stack(3, 2), "b": dual_stack(2, 3)},
        {"a": dual_stack(2, 3), "b": dual_stack(3, 2)},
        {"a": dual_stack(3, 3, 150, 100), "b": dual_stack(2, 2, 100, 150)},
    ],
    ids=["higher-in-V4", "higher-in-V6", "priorities"],
)
def test_groups_that_both_lose_an_election_find_one_master(
    configs: dict[str, Config], scenario: str, other_waits: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    wait = InstanceGroup.wait_after_loss

    def only_a(group: InstanceGroup, loser: Machine) -> None:
        if other_waits or group.members[0].config == configs["a"].vrrp_instances[0]:
            wait(group, loser)

    monkeypatch.setattr(InstanceGroup, "wait_after_loss", only_a)
    story = play(configs, scenario, 60)
    assert story.changes[-1].at < 50 * SECOND
    assert len(story.changes) < 40
    assert {span.holders for service in story.services for span in service.spans[-1:]} in ({("a",)}, {("b",)})
    assert not story.violations
