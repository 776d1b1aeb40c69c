"""Intervals between gratuitous ARP packets, for interfaces and groups, and the limit of waiting packets."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from ipaddress import ip_interface

from pyvrrp.core.vrrp.messages import SendGratuitousArps
from pyvrrp.model.addresses import VirtualAddress
from pyvrrp.model.config import Config, GlobalDefs
from pyvrrp.model.tracked import GarpGroup
from pyvrrp.model.vmac import Vmac
from pyvrrp.model.vrrp import Garp, VrrpInstance
from pyvrrp.time_units import MILLISECOND, MINUTE
from pyvrrp.workers.vrrp.announcer import Announcer
from tests.waiting import eventually


def address(text: str, dev: str) -> VirtualAddress:
    return VirtualAddress(interface=ip_interface(text), dev=dev)


A, B = address("192.0.2.100/24", "eth0"), address("192.0.2.101/24", "eth1")
ON_VMAC = address("192.0.2.102/24", "vrrp.5")
SIX = address("2001:db8::1/64", "eth0")
INSTANCE = VrrpInstance(
    name="V",
    interface="eth0",
    virtual_router_id=5,
    virtual_ipaddress=(A, B, ON_VMAC),
    vmac=Vmac(name="vrrp.5", parent="eth0", family=4),
    garp=Garp(repeat=2, refresh_repeat=1, lower_prio_repeat=2),
)
GROUP = GarpGroup(garp_interval=MINUTE, interfaces=("eth0", "eth1"))


def sent(use: Callable[[Announcer], None], config: Config, *, wait: bool = False) -> list[VirtualAddress]:
    """The packets that are sent at once. `wait`: until the queues have ended."""
    found: list[VirtualAddress] = []

    async def run() -> None:
        announcer = Announcer(lambda _, address: found.append(address), lambda: False)
        announcer.configure(config)
        use(announcer)
        await asyncio.sleep(0)
        if wait:
            await eventually(lambda: not announcer._queues)

    asyncio.run(run())
    return found


def config(interval: int = 0, *groups: GarpGroup) -> Config:
    return Config(global_defs=GlobalDefs(garp_interval=interval), vrrp_instances=(INSTANCE,), garp_groups=groups)


def test_without_intervals_all_packets_are_sent_at_once() -> None:
    assert sent(lambda a: a.announce([SendGratuitousArps("V", (A, B), 2)]), config()) == [A, B, A, B]


def test_long_bursts_pause_for_timers_and_send_each_address_before_repetitions() -> None:
    many = tuple(address(f"192.0.2.{number}/24", "eth0") for number in range(10))
    found: list[VirtualAddress] = []

    async def run() -> None:
        announcer = Announcer(lambda _, address: found.append(address), lambda: True)
        announcer.configure(config())
        announcer.announce([SendGratuitousArps("V", many, 2)])
        assert len(found) == 8
        announcer.announce([SendGratuitousArps("V", (A,), 1)])
        while len(found) < 21:
            await asyncio.sleep(0)

    asyncio.run(run())
    assert found == [*many, A, *many]


def bursts_of(count: int, first: int = 0, addresses: int = 1) -> list[SendGratuitousArps]:
    """Those of `count` instances that have taken over. Each address is sent twice."""
    bursts = []
    for number in range(first, first + count):
        vips = tuple(address(f"10.0.{number}.{last}/32", "eth0") for last in range(addresses))
        bursts.append(SendGratuitousArps(f"V{number}", vips, 2))
    return bursts


def addresses_in(bursts: list[SendGratuitousArps]) -> list[VirtualAddress]:
    return [vip for burst in bursts for vip in burst.addresses]


async def test_a_mass_takeover_announces_each_address_at_once_although_deadlines_are_due() -> None:
    found: list[VirtualAddress] = []
    announcer = Announcer(lambda _, address: found.append(address), lambda: True)
    first, second = bursts_of(100, addresses=2), bursts_of(100, first=100)
    announcer.announce(first, takeovers=100)
    assert found == addresses_in(first)
    announcer.announce(second, takeovers=100)
    assert found == addresses_in(first + second)
    await eventually(lambda: len(found) == 600)
    assert found == 2 * addresses_in(first + second)


async def test_the_repeats_of_a_mass_takeover_wait_but_no_first_packet_does(monkeypatch) -> None:
    monkeypatch.setattr("pyvrrp.workers.vrrp.announcer._REPEAT_DELAY_SECONDS", 3600)
    found: list[VirtualAddress] = []
    announcer = Announcer(lambda _, address: found.append(address), lambda: False)
    mass, large = bursts_of(16), bursts_of(1, first=16, addresses=200)
    announcer.announce(mass, takeovers=16)
    announcer.announce(large, takeovers=1)
    await eventually(lambda: len(found) >= 216)
    await asyncio.sleep(0)
    assert found == addresses_in(mass + large)


async def test_the_repeats_of_a_small_takeover_do_not_wait() -> None:
    found: list[VirtualAddress] = []
    bursts = bursts_of(15)
    Announcer(lambda _, address: found.append(address), lambda: False).announce(bursts, takeovers=15)
    assert found == 2 * addresses_in(bursts)


async def test_an_instance_with_many_addresses_does_not_delay_the_advertisements_of_others() -> None:
    found: list[VirtualAddress] = []
    announcer = Announcer(lambda _, address: found.append(address), lambda: True)
    announcer.announce(bursts_of(1, addresses=200), takeovers=1)
    assert len(found) == 16


def test_a_vmac_shares_the_interval_of_its_parent() -> None:
    assert sent(lambda a: a.announce([SendGratuitousArps("V", (A, B, ON_VMAC, SIX), 1)]), config(MINUTE)) == [A, B, SIX]


def test_interfaces_of_a_group_share_one_interval() -> None:
    assert sent(lambda a: a.announce([SendGratuitousArps("V", (A, B, ON_VMAC, SIX), 1)]), config(0, GROUP)) == [A, SIX]


def test_at_most_one_burst_waits() -> None:
    def use(announcer: Announcer) -> None:
        for _ in range(9):
            announcer.announce([SendGratuitousArps("V", (A,), 2)])

    assert sent(use, config(MILLISECOND), wait=True) == [A, A, A]


def test_waiting_packets_are_dropped_if_mastership_is_lost() -> None:
    def use(announcer: Announcer) -> None:
        announcer.announce([SendGratuitousArps("V", (A,), 2)])
        announcer.cancel({"V"})

    assert sent(use, config(MILLISECOND), wait=True) == [A]
