"""Which virtual addresses get a lifetime, and when it is renewed."""

from __future__ import annotations

import asyncio
from collections.abc import Mapping
from dataclasses import replace
from types import SimpleNamespace
from typing import Any
from unittest.mock import Mock

import pytest

from pyvrrp.core.vrrp.snapshot import Cause
from pyvrrp.daemon.vrrp import lifetimes
from pyvrrp.daemon.vrrp.lifetimes import Lifetimes
from pyvrrp.kernel.rtnetlink import FOREVER
from pyvrrp.kernel.timer import monotonic
from pyvrrp.model.config import Config
from pyvrrp.model.vrrp import State, SyncGroup, VirtualAddress
from pyvrrp.units import MILLISECOND, SECOND
from tests.conformance.play import vip
from tests.fakes.kernel import FakeKernel, Segment, Verb
from tests.unit.daemon.vrrp.test_role import FAST, VIP, Hosted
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
    subject = Lifetimes(kernel.addresses, list, int, lambda: None)
    subject.configure(config)
    subject.add([VIP])
    kernel.close()
    assert kernel.addresses.lifetimes == {VIP: expected}


async def test_renewals_wait_for_a_gap_between_deadlines(monkeypatch: pytest.MonkeyPatch) -> None:
    now = monotonic()
    monkeypatch.setattr(lifetimes, "monotonic", lambda: now)
    many = tuple(vip(f"10.0.0.{number}/32") for number in range(1, 41))
    config = replace(EXPIRING, virtual_ipaddress=many)
    left = iter([0, MILLISECOND, SECOND, MILLISECOND, SECOND, SECOND])
    seen: list[object] = []

    def time_left() -> int:
        seen.append(value := next(left))
        return value

    def renew(batch: Mapping[VirtualAddress, int]) -> None:
        seen.append(f"{len(batch)} addresses")

    kernel: Any = SimpleNamespace(renew=renew, set_lifetimes=lambda _: False)
    master: Any = SimpleNamespace(config=config, state=State.MASTER, present_resources=many)
    subject = Lifetimes(kernel, lambda: [master], time_left, lambda: None)
    subject.configure(Config(vrrp_instances=(config,)))
    subject.start()
    subject.stop()
    subject._begin_round()
    await eventually(lambda: len(seen) == 9)
    subject.stop()
    assert seen == [0, 1000, SECOND, "16 addresses", 1000, SECOND, "16 addresses", SECOND, "8 addresses"]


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
    first, second = ([(one.new, one.cause) for one in it.transitions[-2:]] for it in alone.picture().instances)
    assert (first[0], second[0]) == (("BACKUP", Cause.STALLED), ("BACKUP", Cause.GROUP))
    assert first[1][0] == second[1][0] == "MASTER"
    await alone.leave()


class Renewals:
    """A master whose VIP has a lifetime of 60 s. The test sets the clock, and renewals follow each other quickly."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch) -> None:
        self.now = 0
        monkeypatch.setattr(lifetimes, "monotonic", lambda: self.now)
        monkeypatch.setattr(type(EXPIRING), "renewal_interval", MILLISECOND)
        self.kernel, self.before_renewal = Mock(), Mock()
        self.master = Mock(config=EXPIRING, state=State.MASTER, present_resources=(VIP,), instance=Mock(since=0))
        self.lifetimes = Lifetimes(self.kernel, lambda: [self.master], lambda: SECOND, self.before_renewal)
        self.lifetimes.configure(Config(vrrp_instances=(EXPIRING,)))
        self.lifetimes.start()

    async def renewed(self) -> set[VirtualAddress]:
        """Wait for the first renewal, and stop. Returns the renewed addresses."""
        await eventually(lambda: self.before_renewal.called)
        self.lifetimes.stop()
        return {address for call in self.kernel.renew.mock_calls for address in call.args[0]}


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
