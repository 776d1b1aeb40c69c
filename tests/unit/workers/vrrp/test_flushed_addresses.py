"""`ip address flush` removes the own address and all VIPs at once. Their number must not delay advertisements."""

from __future__ import annotations

from dataclasses import replace
from unittest.mock import Mock

import pytest

from pyvrrp.core.vrrp.messages import InterfaceChanged, TimePassed
from pyvrrp.kernel.timer import monotonic
from pyvrrp.workers.vrrp import role
from tests.conformance.helpers.play import instance, master, us, vip
from tests.fakes.kernel import Segment
from tests.unit.workers.vrrp.helpers.hosted import Hosted

VIPS = tuple(vip(f"10.0.0.{number}/32") for number in range(1, 31))


async def test_priority_zero_is_canceled_between_the_removals(monkeypatch: pytest.MonkeyPatch) -> None:
    alone = Hosted(Segment(), 1, instance(virtual_ipaddress=VIPS))
    alone.start()
    began = monotonic() + us(4)
    removal = Mock(return_value="ip")
    monkeypatch.setattr(alone.role._performer, "who_removed", removal)
    monkeypatch.setattr(role, "monotonic", lambda: began + us(0.01) * removal.call_count)  # each takes 10 ms
    alone.role._handle_event(TimePassed(began))
    kernel = alone.kernel
    kernel.set_device("eth0", replace(kernel.devices["eth0"], addresses=()))
    kernel.links.read()
    stats = alone.picture().instances[0].stats
    await alone.leave()
    assert (stats.pri_zero_sent, stats.advert_sent) == (1, 5), "the takeover, priority 0, and three that cancel it"


def test_the_vips_are_no_candidates_for_the_source_during_the_grace_period() -> None:
    d = master(instance(virtual_ipaddress=VIPS))
    facts = d.interfaces["eth0"]
    d.do(InterfaceChanged(us(60), "eth0", replace(facts, addresses=tuple(address.address for address in VIPS))))
    assert d.router._interfaces["eth0"] == facts
