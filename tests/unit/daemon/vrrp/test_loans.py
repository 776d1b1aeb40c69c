"""When the loans of virtual addresses are renewed."""

from __future__ import annotations

from dataclasses import replace
from ipaddress import ip_interface

import pytest

from pyvrrp.daemon.vrrp import loans
from pyvrrp.daemon.vrrp.loans import Loans
from pyvrrp.kernel.timer import monotonic
from pyvrrp.model.config import Config
from pyvrrp.model.vrrp import VirtualAddress
from pyvrrp.units import MILLISECOND, SECOND, Micros
from tests.conformance.play import instance, us
from tests.fakes.kernel import FakeAddresses, FakeKernel
from tests.waiting import eventually

VIP = VirtualAddress(interface=ip_interface("192.0.2.100/24"), dev="eth0")
ONCE_A_SECOND = instance(version=3, advert_int=us(1))


class Kernel(FakeAddresses):
    """Notes how much time was left until the next deadline at each renewal."""

    def __init__(self) -> None:
        super().__init__(FakeKernel({}))
        self.deadline = monotonic()
        self.left: list[Micros] = []
        self.loans = Loans(self, self.time_left, lambda: None, lambda: False)
        self.loans.configure(Config(vrrp_instances=(ONCE_A_SECOND,)))

    def time_left(self) -> Micros:
        """A master advertises at each deadline."""
        while self.deadline <= monotonic():
            self.deadline += SECOND // 5
        return self.deadline - monotonic()

    def renew(self, loan: int) -> bool:
        self.left.append(self.time_left())
        return super().renew(loan) or len(self.renewals) % 30 > 0


async def test_advertisements_do_not_wait(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(loans, "_PAUSE", SECOND // 100)
    kernel = Kernel()
    kernel.loans.add([VIP])
    await eventually(lambda: len(kernel.left) > 100)
    kernel.loans.stop()
    assert min(kernel.left) > 40 * MILLISECOND


@pytest.mark.parametrize(("interval", "expected"), [(1, 7), (10, 43), (0.01, 64)])
async def test_a_loan_lasts_longer_than_another_director_waits(interval: float, expected: int) -> None:
    """With very short intervals it is renewed once a minute, because a renewal can take longer than they do."""
    kernel = Kernel()
    kernel.loans.configure(Config(vrrp_instances=(replace(ONCE_A_SECOND, advert_int=us(interval)),)))
    kernel.loans.add([VIP])
    kernel.loans.stop()
    assert kernel.renewals == [expected]
