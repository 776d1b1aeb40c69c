"""Which IPv6 VIPs a drain deprecates, and that it restores them."""

from __future__ import annotations

import asyncio
from dataclasses import replace
from ipaddress import ip_address

import pytest

from pyvrrp.config import load
from pyvrrp.extensions.director_drain import deprecation
from pyvrrp.extensions.director_drain.network import Link, Network
from pyvrrp.kernel.devices.rtnetlink import IFA_F_DADFAILED, IFA_F_TENTATIVE, AddressMessage
from pyvrrp.net import Address
from pyvrrp.supervision.reload.running_config import _with_deprecated
from tests.unit.config.helpers.files import source

ETH0, ETH1, VMAC = 2, 3, 4
VIP, OTHER_VIP, OWN = (AddressMessage(ETH0, ip_address(f"2001:db8::{number}"), 64, 0) for number in (10, 11, 1))
DEPRECATED = replace(VIP, preferred=0)
NETWORK = Network(
    links={VIP.address: Link(device="eth0")},
    names={ETH0: "eth0", ETH1: "eth1", VMAC: "eth0"},
    virtual=frozenset({VIP.address, OTHER_VIP.address}),
)


@pytest.mark.parametrize(
    ("addresses", "is_chosen"),
    [
        ([VIP, OWN, OTHER_VIP], True),
        ([replace(VIP, index=VMAC), OWN], True),
        ([VIP, OTHER_VIP], False),
        ([VIP, replace(OWN, index=ETH1)], False),
        ([VIP, replace(OWN, address=ip_address("2001:db8:1::1"))], False),
        ([VIP, replace(OWN, preferred=0)], False),
        ([VIP, replace(OWN, flags=IFA_F_TENTATIVE)], False),
        ([VIP, replace(OWN, flags=IFA_F_DADFAILED)], False),
        ([DEPRECATED, OWN], False),  # a script may have done that, so the drain must not restore it
    ],
)
def test_a_vip_needs_another_source_in_its_prefix(addresses: list[AddressMessage], is_chosen: bool) -> None:
    assert deprecation.replaceable_sources(NETWORK, addresses, ()) == ({VIP.address} if is_chosen else set())


def test_a_second_drain_keeps_the_vip_deprecated() -> None:
    assert deprecation.replaceable_sources(NETWORK, [DEPRECATED, OWN], [VIP.address]) == {VIP.address}


@pytest.mark.parametrize(("missed", "expected"), [((), 2), ((2,), 4), ((2, 3, 4), 6)])
async def test_the_vip_is_restored_although_a_crashed_worker_misses_orders(
    monkeypatch: pytest.MonkeyPatch, missed: tuple[int, ...], expected: int
) -> None:
    kernel, orders = [VIP], []

    async def deprecate(vips: frozenset[Address]) -> None:
        orders.append(vips)
        if len(orders) not in missed:
            kernel[0] = DEPRECATED if vips else VIP

    monkeypatch.setattr(deprecation, "_read_addresses", lambda: kernel)
    monkeypatch.setattr(deprecation, "_RETRY_SECONDS", 0)
    changes = deprecation.Deprecation(deprecate)
    for vips, state in (([VIP.address], DEPRECATED), ([], VIP)):
        changes.request(frozenset(vips))
        await asyncio.gather(*asyncio.all_tasks() - {asyncio.current_task()})
        assert kernel == [state]
    assert len(orders) == expected


@pytest.mark.parametrize("block", ["virtual_ipaddress", "virtual_ipaddress_excluded"])
def test_the_worker_gets_the_deprecation_for_each_kind_of_vip(block: str) -> None:
    text = "vrrp_instance web {\ninterface eth0\nvirtual_router_id 51\nvirtual_ipaddress {\nfe80::10/64\n}\n"
    text += f"{block} {{\n{VIP.address}/64\n{OTHER_VIP.address}/64\n}}\n}}\n"
    (instance,) = _with_deprecated(load(source(text)).config, frozenset({VIP.address})).vrrp_instances
    assert [vip.address for vip in instance.addresses if vip.preferred_lft == 0] == [VIP.address]
