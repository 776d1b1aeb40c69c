"""Which virtual addresses count as the machine's own, and are therefore never removed."""

from __future__ import annotations

from ipaddress import ip_address

import pytest

from pyvrrp.core.vrrp.own_addresses import with_own_addresses
from pyvrrp.model.config import Config
from tests.conformance.play import instance, vip

HOST, FIRST, SECOND = map(ip_address, ("192.0.2.1", "192.0.2.100", "192.0.2.101"))


@pytest.mark.parametrize(
    ("present", "added", "own"),
    [
        pytest.param([FIRST, SECOND], [], (FIRST,), id="the device has only VIPs"),
        pytest.param([HOST, FIRST], [], (), id="the device has another address"),
        pytest.param([FIRST, HOST], [], (), id="the other address came after the VIP"),
        pytest.param([FIRST], [FIRST], (), id="a daemon added the VIP"),
        pytest.param([FIRST, SECOND], [FIRST], (SECOND,), id="a daemon added only the first VIP"),
    ],
)
def test_own_addresses(present, added, own) -> None:
    config = Config(vrrp_instances=(instance(virtual_ipaddress=(vip(f"{FIRST}/24"), vip(f"{SECOND}/24"))),))
    marked = with_own_addresses(config, {"eth0": present}, lambda: {("eth0", address) for address in added})
    assert marked.vrrp_instances[0].own_addresses == own
