"""Ten times as many addresses cost ten times as much processor time, not a hundred times."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from types import SimpleNamespace
from typing import Any

from pyvrrp.core.vrrp.messages import Action, AddAddresses, RemoveAddresses, SendGratuitousArps
from pyvrrp.daemon.vrrp.lifetimes import Lifetimes
from pyvrrp.daemon.vrrp.performer import Performer
from pyvrrp.errors import KernelError, KernelFault
from pyvrrp.model.addresses import VirtualAddress
from tests.fakes.worker import FakeWorker
from tests.linear import Life, assert_linear
from tests.unit.vrrp.samples import addresses

REFUSED = KernelError(1, "add it", KernelFault.DENIED, "no")


def life(number: int) -> Life:
    some = addresses(number)
    answer = list[KernelError]()

    def apply(wanted: Sequence[VirtualAddress]) -> list[tuple[VirtualAddress, KernelError]]:
        return [(address, error) for address in wanted for error in answer]

    kernel: Any = SimpleNamespace(add=apply, remove=apply, announce=lambda *_: None)
    reports: Any = SimpleNamespace(is_deadline_due=lambda: False, gave_up=lambda _: None)
    worker: Any = FakeWorker()
    ignore: Any = lambda *_: None  # noqa: E731
    performer = Performer(
        worker, kernel, Lifetimes(kernel, ignore, ignore, ignore), kernel, {}, reports, ignore, ignore, ignore
    )

    def perform(*actions: Action) -> None:
        async def run() -> None:
            performer.perform(list(actions), worker.log)

        asyncio.run(run())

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
