"""The next worker continues each master, also one that has no virtual address."""

from __future__ import annotations

from dataclasses import replace

import pytest

from pyvrrp.core.vrrp.messages import AddressRemoved
from pyvrrp.core.vrrp.snapshot import VrrpSnapshot
from pyvrrp.model.vrrp import SyncGroup
from pyvrrp.observe.codec import to_json_text
from pyvrrp.runtime.takeover_time import has_decided, read_snapshot, without_expired, without_masters
from tests.conformance.helpers.play import SimulatedDirector, director, hand_over, instance, master, us, vip

EMPTY = instance(virtual_ipaddress=())
TWO = instance("TWO", virtual_router_id=52, virtual_ipaddress=(vip("192.0.2.101/24"),))
UNTRACKED = replace(vip("192.0.2.100/24"), track=False)


@pytest.fixture(params=["no address", "in a group", "address removed", "with an address"])
def old(request: pytest.FixtureRequest) -> SimulatedDirector:
    if request.param == "in a group":
        return master(EMPTY, TWO, groups=(SyncGroup(name="G", members=("V", "TWO")),))
    d = master(EMPTY if request.param == "no address" else instance(virtual_ipaddress=(UNTRACKED,)))
    if request.param == "address removed":
        d.do(AddressRemoved(us(60), "eth0", UNTRACKED.address))
    return d


def after_crash(old: SimulatedDirector, snapshot: VrrpSnapshot | None = None) -> SimulatedDirector:
    new = SimulatedDirector(old.config)
    new.start(60, new.router.adopt(snapshot or old.router.snapshot()))
    return new


def as_json(d: SimulatedDirector) -> bytes:
    return to_json_text(d.router.snapshot()).encode()


def is_soon_master(d: SimulatedDirector) -> bool:
    d.run(61)
    return d.state() == "MASTER"


def test_a_restart_changes_no_state(old: SimulatedDirector) -> None:
    lines = hand_over(SimulatedDirector(old.config), old.router.snapshot(), 60)
    assert lines[0] == "V advertises 100"
    assert not [line for line in lines if "->" in line or "removes" in line]


def test_it_resumes_after_one_crash_and_after_two(old: SimulatedDirector) -> None:
    second = after_crash(old)
    assert not has_decided(as_json(second))
    assert is_soon_master(after_crash(second))
    assert is_soon_master(second)
    assert has_decided(as_json(second))


def test_a_late_worker_starts_as_backup(old: SimulatedDirector) -> None:
    for dead in (old, after_crash(old)):
        late = without_expired(dead.router.snapshot(), {"V": us(60), "TWO": us(60)}, us(60))
        assert not after_crash(dead, late).view().resuming
        text, notes = without_masters(as_json(dead), {"V", "TWO"})
        assert (notes[0].subject, notes[0].text) == ("V", "MASTER to FAULT")
        assert not after_crash(dead, read_snapshot(text)).view().resuming


def test_it_reports_once_that_another_director_has_taken_over(old: SimulatedDirector) -> None:
    new = after_crash(old)
    new.reported.clear()
    for at in (60.1, 60.2):
        new.receive(at, 200, addresses=tuple(str(a.address) for a in old.config.vrrp_instances[0].addresses))
    assert new.reported == [f"{config.name} was replaced" for config in old.config.vrrp_instances]
    assert not is_soon_master(after_crash(new))


def test_a_backup_does_not_resume() -> None:
    d = director(EMPTY)
    d.start()
    assert not is_soon_master(after_crash(d))
