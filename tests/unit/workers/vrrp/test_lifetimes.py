"""Which virtual addresses get a lifetime, and when it is renewed."""

from __future__ import annotations

import asyncio
import threading
from dataclasses import replace
from unittest.mock import Mock

import pytest

from pyvrrp.core.vrrp.snapshot import Cause
from pyvrrp.kernel import network_lock
from pyvrrp.kernel.devices.rtnetlink import FOREVER
from pyvrrp.model.addresses import VirtualAddress
from pyvrrp.model.config import Config
from pyvrrp.model.vrrp import State, SyncGroup
from pyvrrp.time_units import MILLISECOND, SECOND
from pyvrrp.workers.vrrp import lifetimes
from pyvrrp.workers.vrrp.lifetimes import Lifetimes
from tests.conformance.helpers.play import vip
from tests.fakes.kernel import FakeKernel, Segment, Verb
from tests.unit.workers.vrrp.helpers.hosted import FAST, VIP, Hosted
from tests.waiting import eventually

OTHER = vip("192.0.2.101/24")
EXPIRING = replace(FAST, vip_lifetime=60)
SECOND_ONE = replace(FAST, name="W", virtual_router_id=52)


@pytest.mark.parametrize(
    ("config", "expected"),
    [
        (Config(vrrp_instances=(FAST,)), FOREVER),
        (Config(vrrp_instances=(EXPIRING,)), 60),
        (Config(vrrp_instances=(EXPIRING, replace(SECOND_ONE, vip_lifetime=90))), 90),
        (Config(vrrp_instances=(SECOND_ONE, EXPIRING)), FOREVER),
        (Config(vrrp_instances=(EXPIRING,), static_ipaddress=(VIP,)), FOREVER),
        (Config(vrrp_instances=(replace(EXPIRING, virtual_ipaddress=(replace(VIP, mngtmpaddr=True),)),)), FOREVER),
    ],
)
def test_a_shared_address_gets_the_longest_lifetime(config: Config, expected: int) -> None:
    kernel = FakeKernel({})
    subject = Lifetimes(kernel.addresses, list, lambda: None)
    subject.configure(config)
    subject.add([VIP])
    kernel.close()
    assert kernel.addresses.lifetimes == {VIP: expected}


async def test_lifetimes_that_the_previous_worker_sets_late_are_removed() -> None:
    old, new = Hosted(Segment(), 1, EXPIRING), Hosted(Segment(), 1, FAST)
    old.start()
    await eventually(lambda: old.holds)
    new.kernel.addresses.add([VIP], 60)
    new.role.start(new.config, old.picture(), handed_over=True)
    assert new.kernel.addresses.lifetimes == {VIP: FOREVER}
    new.kernel.addresses.renew({VIP: 60})
    await eventually(lambda: new.kernel.addresses.lifetimes == {VIP: FOREVER})
    await asyncio.gather(old.leave(), new.leave())


async def test_after_an_expiry_the_whole_sync_group_becomes_master_again() -> None:
    alone = Hosted(Segment(), 1, EXPIRING, replace(SECOND_ONE, virtual_ipaddress=(OTHER,)))
    alone.config = replace(alone.config, vrrp_sync_groups=(SyncGroup(name="G", members=("V", "W")),))
    alone.start()
    await eventually(lambda: alone.holds)
    alone.role._lifetimes._renewed_at -= 60 * SECOND
    for machine in alone.role.machine.machines:
        machine.instance.since -= 60 * SECOND
    await eventually(lambda: len(alone.kernel.done(Verb.ADD)) == 4)
    first, second = (
        [(transition.new, transition.cause) for transition in it.transitions[-2:]] for it in alone.picture().instances
    )
    assert (first[0], second[0]) == (("BACKUP", Cause.STALLED), ("BACKUP", Cause.GROUP))
    assert first[1][0] == second[1][0] == "MASTER"
    await alone.leave()


class Renewals:
    """A master whose VIP has a lifetime of 60 s. The test sets the clock, and renewals follow each other quickly."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch, vips: tuple[VirtualAddress, ...] = (VIP,)) -> None:
        self.now = 0
        config = replace(EXPIRING, virtual_ipaddress=vips)
        monkeypatch.setattr(lifetimes, "monotonic", lambda: self.now)
        monkeypatch.setattr(type(EXPIRING), "renewal_interval", MILLISECOND)
        self.kernel, self.before_renewal = Mock(), Mock()
        self.master = Mock(config=config, state=State.MASTER, present_resources=vips, instance=Mock(since=0))
        self.lifetimes = Lifetimes(self.kernel, lambda: [self.master], self.before_renewal)
        self.lifetimes.configure(Config(vrrp_instances=(config,)))
        self.lifetimes.start()

    @property
    def addresses(self) -> set[VirtualAddress]:
        return {address for call in self.kernel.renew.mock_calls for address in call.args[0]}

    async def renewed(self) -> set[VirtualAddress]:
        """Wait for the first renewal, and stop. Returns the renewed addresses."""
        await eventually(lambda: self.before_renewal.called)
        self.lifetimes.stop()
        network_lock.finish_requests()
        return self.addresses


async def test_a_round_renews_all_addresses(monkeypatch: pytest.MonkeyPatch) -> None:
    many = tuple(vip(f"10.0.0.{number}/32") for number in range(1, 101))
    renewals = Renewals(monkeypatch, many)
    await eventually(lambda: renewals.addresses == set(many))
    renewals.lifetimes.stop()


@pytest.mark.parametrize(("step", "expired"), [(40 * SECOND, []), (60 * SECOND, ["V"])], ids=["runs", "stalls"])
async def test_a_master_stays_while_its_renewal_waits_for_the_network_lock(
    monkeypatch: pytest.MonkeyPatch, step: int, expired: list[str]
) -> None:
    """The event loop runs meanwhile. If it does not, another director may have taken over."""
    monkeypatch.setattr(network_lock, "LONGEST_WAIT", MILLISECOND)
    renewals, is_free = Renewals(monkeypatch), threading.Event()
    renewals.kernel.renew.side_effect = lambda batch: is_free.wait(30)
    try:
        await eventually(lambda: renewals.kernel.renew.called)
        for _ in range(3):
            renewals.now += step
            timer = renewals.lifetimes._timer
            await eventually(lambda before=timer: renewals.lifetimes._timer is not before)
            assert list(renewals.lifetimes.expired()) == expired
        assert renewals.kernel.renew.call_count == 1
    finally:
        is_free.set()
    await eventually(lambda: renewals.before_renewal.call_count > 1)
    assert list(renewals.lifetimes.expired()) == expired
    await renewals.renewed()


async def test_the_lifetime_of_a_new_master_begins_at_its_takeover(monkeypatch: pytest.MonkeyPatch) -> None:
    """The worker has stalled as a backup for longer than the lifetime, and has added the addresses afterwards."""
    renewals = Renewals(monkeypatch)
    renewals.lifetimes.stop()
    renewals.now = renewals.master.instance.since = 100 * SECOND
    assert list(renewals.lifetimes.expired()) == []
    renewals.now += 60 * SECOND
    assert list(renewals.lifetimes.expired()) == ["V"]


@pytest.mark.parametrize(("stall", "expired"), [(59 * SECOND, []), (60 * SECOND - 20 * MILLISECOND, ["V"])])
async def test_an_address_that_the_kernel_may_have_removed_is_not_renewed(
    monkeypatch: pytest.MonkeyPatch, stall: int, expired: list[str]
) -> None:
    """The kernel can remove it 20 ms early. A renewal would add it again, although another director has taken over."""
    renewals = Renewals(monkeypatch)
    renewals.now = stall
    assert list(renewals.lifetimes.expired()) == expired
    assert await renewals.renewed() == (set() if expired else {VIP})


async def test_an_address_that_is_released_during_a_round_is_not_renewed(monkeypatch: pytest.MonkeyPatch) -> None:
    renewals = Renewals(monkeypatch)
    renewals.before_renewal.side_effect = lambda: renewals.master.configure_mock(present_resources=())
    assert await renewals.renewed() == set()


async def test_dont_release_vrrp_makes_the_addresses_permanent() -> None:
    alone = Hosted(Segment(), 1, EXPIRING)
    alone.options = replace(alone.options, dont_release_vrrp=True)
    alone.start()
    await eventually(lambda: alone.holds)
    assert alone.kernel.addresses.lifetimes == {VIP: 60}
    await alone.role.stop()
    assert alone.kernel.addresses.lifetimes == {VIP: FOREVER}
    await alone.leave()
