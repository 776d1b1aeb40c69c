"""The performer with a fake kernel: its cost with many addresses, and whom it names for a removal."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from dataclasses import replace
from ipaddress import ip_interface
from types import SimpleNamespace
from typing import Any
from unittest.mock import MagicMock, Mock, call

import pytest

from pyvrrp.core.vrrp.messages import ANOTHER_PROGRAM, Action, AddAddresses, RemoveAddresses, SendGratuitousArps
from pyvrrp.errors import KernelError, KernelFault
from pyvrrp.model.addresses import VirtualAddress
from pyvrrp.model.routing import Route
from pyvrrp.workers.vrrp.lifetimes import Lifetimes
from pyvrrp.workers.vrrp.performer import Performer
from tests.fakes.worker import FakeWorker
from tests.linear import Life, assert_linear
from tests.unit.core.vrrp.helpers.samples import addresses

REFUSED = KernelError(1, "add it", KernelFault.DENIED, "no")


def make_performer(answer: Sequence[KernelError] = (), handle_event=lambda _: None):
    """Return a performer, and a function that performs actions. The kernel refuses each address with `answer`."""

    def apply(wanted: Sequence[VirtualAddress]) -> list[tuple[VirtualAddress, KernelError]]:
        return [(address, error) for address in wanted for error in answer]

    kernel: Any = SimpleNamespace(add=apply, remove=apply, announce=lambda *_: None)
    reports: Any = SimpleNamespace(is_deadline_due=lambda: False, gave_up=lambda _: None, note_resumed=lambda _: None)
    worker: Any = FakeWorker()
    ignore: Any = lambda *_: None  # noqa: E731
    performer = Performer(
        worker, kernel, Lifetimes(kernel, ignore, ignore), kernel, {}, reports, ignore, ignore, handle_event
    )

    def perform(*actions: Action) -> None:
        async def run() -> None:
            performer.perform(list(actions), worker.log)

        asyncio.run(run())

    return performer, perform


def life(number: int) -> Life:
    some = addresses(number)
    answer = list[KernelError]()
    performer, perform = make_performer(answer)
    single = [AddAddresses(f"V{place}", (address,)) for place, address in enumerate(some)]
    yield "takeover", lambda: perform(AddAddresses("V", some), SendGratuitousArps("V", some, 5))
    yield "takeover of many instances", lambda: perform(*single)
    yield "loss", lambda: perform(RemoveAddresses("V", some))
    yield (
        "reports of the kernel about it",
        lambda: [performer.who_removed(address.dev, address.address) for address in some],
    )
    answer.append(REFUSED)
    yield "refusals", lambda: perform(AddAddresses("V", some))
    yield "refusals of many instances", lambda: perform(*single)


def test_many_addresses() -> None:
    assert_linear(life, few=200)


def test_a_vip_that_is_back_explains_no_removal(monkeypatch: pytest.MonkeyPatch) -> None:
    """A start removes the VIPs, and with a short interval the takeover follows within the same second."""
    monkeypatch.setattr("pyvrrp.workers.vrrp.performer.monotonic", lambda: 0)
    vip, neighbor = (VirtualAddress(interface=ip_interface(f"192.0.2.{n}/24"), dev="eth0") for n in (10, 11))
    events = []
    performer, perform = make_performer(handle_event=events.append)
    route = Route(destination=ip_interface("10.9.0.0/16"), src=vip.address)
    performer._routing = SimpleNamespace(missing=frozenset({route}))

    def causes() -> list[str]:
        performer._routing_removed()
        return [events.pop().by, performer.who_removed("eth0", neighbor.address)]

    perform(RemoveAddresses("V", (vip,)))
    assert causes() == [
        "the kernel, with its source address",
        "the kernel, with another address of its network (promote_secondaries is not set)",
    ]
    perform(AddAddresses("V", (vip,)))
    assert causes() == [ANOTHER_PROGRAM, ANOTHER_PROGRAM]


@pytest.mark.parametrize("log_detail", [False, True], ids=["plain", "-D"])
async def test_a_mass_takeover_announces_each_address_before_other_work(log_detail: bool) -> None:
    """A deadline is nearly always due then, and would otherwise interrupt the announcer after a few packets."""
    vips = addresses(100)
    kernel = Mock(**{"add.return_value": []})
    reports = MagicMock(**{"is_deadline_due.return_value": True})
    worker: Any = FakeWorker()
    worker.options = replace(worker.options, log_detail=log_detail)
    interfaces: Any = {vip.dev: SimpleNamespace(arp=True) for vip in vips}
    performer = Performer(worker, kernel, kernel, kernel, interfaces, reports, Mock(), Mock(), Mock())
    actions: list[Action] = []
    for number, vip in enumerate(vips):
        actions += [AddAddresses(f"V{number}", (vip,)), SendGratuitousArps(f"V{number}", (vip,), 5)]
    performer.perform(actions, worker.log)
    assert kernel.announce.call_args_list == [call(vip.dev, vip.address) for vip in vips]
