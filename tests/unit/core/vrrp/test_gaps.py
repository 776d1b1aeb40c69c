"""The state machine on a machine that is paused, and in a network that delays, duplicates or reflects packets."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import pytest

from pyvrrp.core.vrrp.messages import DatagramReceived, Reconfigured, SendAdvert, TimePassed
from pyvrrp.exporters.web.prometheus import all_families, render
from pyvrrp.model.auth_hmac import Hmac, HmacKey
from pyvrrp.model.vrrp import Authentication, AuthType, Failover, SyncGroup, VrrpInstance
from pyvrrp.observe.summary import summarize
from pyvrrp.record import vrrp as recording
from pyvrrp.record.object_json import to_graph
from tests.conformance.helpers.play import SimulatedDirector, director, instance, master, us, vip
from tests.unit.observe.helpers.example_status import EXAMPLE_STATUS

HMAC = Hmac(keys=(HmacKey(number=1, value=bytes(32)),), active_key=1, time_window=5)
AH = Authentication(type=AuthType.AH, password=b"secret")
both_timers = pytest.mark.parametrize("adverts", [3, 15])


def fast(name: str = "V", **changes: Any) -> VrrpInstance:
    return instance(name, **{"version": 3, "advert_int": us(0.2)} | changes)


def hear(
    d: SimulatedDirector, at: float, priority: int = 150, source: str = "192.0.2.2", interval: float = 0.2
) -> None:
    d.run(at)
    d.receive(at, priority, source, version=3, interval=interval)


def backup(**changes: Any) -> SimulatedDirector:
    d = director(fast(**changes))
    d.start()
    hear(d, 0.1)
    return d


def change(d: SimulatedDirector, at: float, **changes: Any) -> None:
    d.config = replace(d.config, vrrp_instances=tuple(replace(each, **changes) for each in d.config.vrrp_instances))
    d.actions(Reconfigured(us(at), d.config))


def next_packet(d: SimulatedDirector, delay: int = 0) -> DatagramReceived:
    """The next advertisement of a master, whose timer is late by `delay` microseconds."""
    at = d.router.deadline() + delay
    (sent,) = (action for action in d.actions(TimePassed(at)) if isinstance(action, SendAdvert))
    ends = sent.source, sent.destinations[0]
    return DatagramReceived(at, "eth0", *ends, 255, sent.message, sent.protocol, sent.identification)


# Pauses.


@both_timers
def test_a_backup_listens_after_each_pause(adverts: int) -> None:
    d = backup(down_timer_adverts=adverts, preempt=False)
    for at in (10, 20, 30):
        assert d.sleep(at) == []
        change(d, at, priority=200 + at)
        hear(d, at + 0.29)
    assert d.view().stats.become_master == 0


@both_timers
def test_it_listens_only_once(adverts: int) -> None:
    d = backup(down_timer_adverts=adverts)
    d.sleep(10)
    assert d.router.deadline() == us(10.3)
    d.sleep(11)
    assert d.state() == "MASTER"


@pytest.mark.parametrize(
    ("priority", "interval", "late"),
    [(0, 0.2, 5), (50, 0.2, 5), (150, 0.34, 5), (150, 0.2, 0.1)],
    ids=["the master stopped", "preemption", "a long interval", "no pause"],
)
def test_other_takeovers_are_not_delayed(priority: int, interval: float, late: float) -> None:
    d = backup()
    hear(d, 0.3, priority, interval=interval)
    d.do(TimePassed(d.router.deadline() + us(late)))
    assert d.state() == "MASTER"


def test_resume_after_a_forced_failover_is_no_pause() -> None:
    d = backup(failover=Failover.FORCED)
    change(d, 10, failover=Failover.OFF)
    d.sleep(10.001)
    assert d.state() == "MASTER"


@pytest.mark.parametrize("interval", [0.2, 1])
def test_a_sync_group_listens_together(interval: float) -> None:
    second = fast("W", virtual_router_id=52, virtual_ipaddress=(vip("192.0.2.101/24"),), advert_int=us(interval))
    d = director(fast(), second, groups=(SyncGroup(name="G", members=("V", "W")),))
    d.start()
    assert d.sleep(10) == []
    d.run(10.3)
    assert (d.state("V"), d.state("W")) == ("MASTER", "MASTER")


def first_and_second(*, grouped: bool = False) -> SimulatedDirector:
    """Backups without a master. The timer of V ends after 0.72 s, and those of W and X after 1.12 s."""
    later = [
        fast(name, virtual_router_id=number, virtual_ipaddress=(vip(f"192.0.2.{number}/24"),), down_timer_adverts=5)
        for number, name in enumerate("WX", 52)
    ]
    d = director(fast(), *later, groups=(SyncGroup(name="G", members=("W", "X")),) if grouped else ())
    d.start()
    return d


@pytest.mark.parametrize("grouped", [False, True])
@pytest.mark.parametrize(("late_until", "state"), [(1.7, "MASTER"), (1.8, "BACKUP")])
def test_the_work_of_a_takeover_is_no_pause_for_one_second(late_until: float, state: str, grouped: bool) -> None:
    d = first_and_second(grouped=grouped)
    d.run(0.73)
    assert d.state("V") == "MASTER"
    d.sleep(late_until)
    assert (d.state("W"), d.state("X")) == (state, state)


def test_the_takeover_of_a_sync_group_is_work_too() -> None:
    first, second = (fast(name, virtual_router_id=number) for number, name in enumerate("WX", 52))
    d = director(fast(down_timer_adverts=5), first, second, groups=(SyncGroup(name="G", members=("W", "X")),))
    d.start()
    d.run(0.73)
    d.sleep(1.5)
    assert d.state("V") == "MASTER"


def test_a_takeover_at_the_end_of_a_pause_does_not_hide_that_pause() -> None:
    d = director(fast(down_timer_adverts=25), fast("W", virtual_router_id=52, advert_int=us(1)))
    d.start()
    d.sleep(10)
    assert (d.state("W"), d.state("V")) == ("MASTER", "BACKUP")


def test_the_timers_of_a_master_do_not_hide_a_pause() -> None:
    d = director(fast(), fast("W", virtual_router_id=52, down_timer_adverts=30))
    d.start()
    d.run(6)  # V has just repeated its gratuitous ARPs
    d.sleep(6.4)
    assert (d.state("V"), d.state("W")) == ("MASTER", "BACKUP")


@pytest.mark.parametrize(("release", "state"), [("0.14.0", "BACKUP"), ("0.15.0", "MASTER")])
def test_a_recording_that_begins_during_a_takeover(release: str, state: str) -> None:
    d = first_and_second()
    d.router = recording.new_router(d.config, release)
    d.start()
    d.run(0.73)
    d.router = recording.read(d.config, recording.write(d.router, to_graph)["snapshot"], release)
    d.sleep(1.5)
    assert d.state("W") == state


@pytest.mark.parametrize(("release", "state"), [("0.7.1", "MASTER"), ("0.8.0", "BACKUP")])
def test_a_recording_keeps_the_rules_of_its_release(release: str, state: str) -> None:
    d = backup()
    written = recording.write(d.router, to_graph)["snapshot"]
    d.router = recording.read(d.config, written, release)
    d.sleep(10)
    assert d.state() == state


# pyvrrp failover.


@both_timers
def test_a_failover_waits_for_a_slow_network_and_a_reload_does_not_extend_that(adverts: int) -> None:
    d = master(fast(down_timer_adverts=adverts))
    change(d, 60, failover=Failover.ON)
    assert d.router.deadline() == us(60.75)
    change(d, 60.1, priority=120)
    assert d.router.deadline() == us(60.75)


# Duplicates and reflections.


@pytest.mark.parametrize(
    "settings", [{"auth_hmac": HMAC}, {"auth_hmac": replace(HMAC, monotonic=True)}, {"authentication": AH}]
)
def test_a_signed_duplicate_is_no_error_and_restarts_no_timer(settings: dict[str, Any]) -> None:
    sender = master(instance(priority=150, **settings))
    d = SimulatedDirector(director(instance(**settings)).config, "192.0.2.2")
    d.start(60)
    packets = [next_packet(sender) for _ in range(9)]
    for packet in packets:
        d.actions(packet)
    deadline = d.router.deadline()
    for packet in packets[-3:]:
        assert d.actions(replace(packet, at=d.now + us(0.1))) == []
    assert (d.router.deadline(), d.view().last_reject, d.view().stats.advert_rcvd) == (deadline, None, 9)
    d.actions(replace(packets[0], at=d.now))
    assert d.view().last_reject is not None, "an old one is a replay"


def test_a_signed_reflection_is_ignored_also_after_a_failover() -> None:
    d = master(fast(auth_hmac=HMAC))
    packet = next_packet(d)
    for _ in range(5):
        late, packet = packet, next_packet(d)
        assert d.actions(replace(late, at=d.now)) == []
    change(d, 61.3, failover=Failover.ON)
    d.actions(replace(packet, at=d.now))
    assert d.view().master_address is None


@pytest.mark.parametrize("settings", [{}, {"auth_hmac": HMAC}, {"authentication": AH}])
def test_a_clone_that_advertises_at_the_same_time_is_reported(settings: dict[str, Any]) -> None:
    d, clone = master(instance(**settings)), master(instance(**settings))
    for _ in range(4):
        next_packet(d)
        d.actions(next_packet(clone, delay=50))
    assert "the same address as we do, or a switch or hypervisor reflects" in d.view().second_master_reason


# A backup between two masters.


@pytest.mark.parametrize("priority", [50, 120], ids=["above one of them", "below both"])
@pytest.mark.parametrize("every", [1, 5], ids=["equal intervals", "other intervals"])
def test_a_backup_names_two_masters_while_both_advertise(priority: int, every: int) -> None:
    d, seen = backup(), []
    for number in range(1, 60):
        hear(d, number / 5)
        if number % every == 0 and number <= 30:
            hear(d, number / 5 + 0.1, priority, "192.0.2.3", every / 5)
        seen.append((d.view().master_address, d.view().second_master_address))
    assert {second for _, second in seen[:5] + seen[50:]} == {None}
    assert set(seen[22:30]) == {("192.0.2.2", "192.0.2.3")}


def test_repeated_elections_are_no_split_brain() -> None:
    d, sources = backup(), ("192.0.2.2", "192.0.2.3")
    for number in range(1, 50):
        for answer in range(7 if number % 5 == 0 else 1):
            hear(d, number / 5 + answer / 100, source=sources[(number // 5 + answer) % 2])
            assert d.view().second_master is None


def test_show_and_the_metric_of_a_backup_name_two_masters() -> None:
    d = backup()
    for number in range(2, 20):
        hear(d, number / 10, source=f"192.0.2.{2 + number % 2}")
    status = replace(EXAMPLE_STATUS, vrrp=d.router.snapshot(), taken=d.now, lvs=None, cloud=())
    assert summarize(status)[0].text.startswith("Two masters: 192.0.2.3 and 192.0.2.2 both have 192.0.2.100")
    metrics = render(all_families(status), openmetrics=False).decode()
    (line,) = (line for line in metrics.splitlines() if line.startswith("pyvrrp_vrrp_two_masters"))
    assert 'master="192.0.2.3",other_master="192.0.2.2"' in line
    assert line.endswith(" 1")
