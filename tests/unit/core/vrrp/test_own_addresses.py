"""Which virtual addresses count as the machine's own, and are therefore never removed."""

from __future__ import annotations

from dataclasses import replace
from ipaddress import ip_address

import pytest

from pyvrrp.core.vrrp.messages import AddressAdded, AddressesListed, AddressRemoved, PrimaryDisplaced, Reconfigured
from pyvrrp.core.vrrp.own_addresses import with_own_addresses
from pyvrrp.model.config import Config
from pyvrrp.model.tracked import Tracked
from tests.conformance.helpers.play import SimulatedDirector, director, instance, master, us, vip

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


@pytest.mark.parametrize(
    ("static", "own"),
    [
        pytest.param(vip(f"{HOST}/24"), (), id="the device will get a static address"),
        pytest.param(vip(f"{HOST}/24", "eth1"), (FIRST,), id="another device will"),
        pytest.param(vip("169.254.0.1/16"), (FIRST,), id="it is link-local"),
        pytest.param(vip("2001:db8::1/64"), (FIRST,), id="it is of the other family"),
    ],
)
def test_a_static_address_is_the_own_one_before_it_is_added(static, own) -> None:
    config = Config(vrrp_instances=(instance(),), static_ipaddress=(static,))
    assert with_own_addresses(config, {"eth0": [FIRST]}, set).vrrp_instances[0].own_addresses == own


DOUBTFUL = vip("198.51.100.1/24", "eth1")
"""The only address of eth1."""
WITH_DOUBTFUL = instance(virtual_ipaddress=(vip(f"{FIRST}/24"), DOUBTFUL))
LISTED = AddressesListed(0, {"eth1": (DOUBTFUL.address,)})
BOTH = str(FIRST), str(DOUBTFUL.address)
REMOVAL = f"V removes {DOUBTFUL.interface}"
IS_OWN = f"(V) {DOUBTFUL.address} is this machine's own address on eth1"


def started(listed: AddressesListed = LISTED, **changes: object) -> SimulatedDirector:
    d = director(replace(WITH_DOUBTFUL, **changes))
    d.do(listed)
    assert not [line for line in d.start() if str(DOUBTFUL.address) in line]
    return d


def removals(lines: list[str]) -> list[str]:
    return [line for line in lines if "removes" in line]


def logged(d: SimulatedDirector, text: str) -> int:
    return sum(line.startswith(text) for line in d.logs)


def test_a_backup_decides_nothing_before_the_first_advertisement() -> None:
    d = started()
    assert d.run(3) == []
    assert not logged(d, IS_OWN)


def test_a_backup_removes_an_address_that_the_master_advertises() -> None:
    d = started()
    d.receive(0.05, 150, addresses=BOTH)
    assert d.run(1) == [f"0.1 {REMOVAL}"]
    assert d.logs[-1].endswith("restore it: ip addr add 198.51.100.1/24 dev eth1")
    assert d.view().warnings == ()


def test_the_own_address_stays_until_the_master_begins_to_advertise_it() -> None:
    d = started()
    d.receive(0.05, 150)
    assert d.run(2.5) == []
    assert logged(d, IS_OWN) == 1
    d.receive(2.5, 150, addresses=BOTH)
    assert d.run(4) == [f"3.1 {REMOVAL}"]


def test_the_own_address_stays_at_a_takeover() -> None:
    d = started()
    d.receive(0.05, 150)
    assert not [line for line in d.run(20) if str(DOUBTFUL.address) in line]
    assert d.state() == "MASTER"


def test_a_director_that_is_alone_treats_it_as_a_virtual_address() -> None:
    d = started()
    assert f"3.7 V adds {DOUBTFUL.interface}" in d.run(4)
    assert removals(d.link(4, "eth0", False)) == [f"V removes {FIRST}/24 {DOUBTFUL.interface}"]


def test_a_director_in_fault_waits_for_its_links_before_it_removes_it() -> None:
    d = started(track_interface=(Tracked(name="missing0"),))
    assert d.run(10) == [f"3.1 {REMOVAL}"]


def test_an_address_that_an_earlier_worker_added_is_removed_at_once() -> None:
    d = director(WITH_DOUBTFUL)
    d.do(replace(LISTED, added=frozenset({("eth1", DOUBTFUL.address)})))
    assert removals(d.start()) == [f"V removes {FIRST}/24 {DOUBTFUL.interface}"]


def test_a_reload_does_not_take_the_own_address() -> None:
    d = master()
    lines = d.do(Reconfigured(us(60), Config(vrrp_instances=(WITH_DOUBTFUL,)), LISTED)) + d.run(70)
    assert not [line for line in lines + d.link(70, "eth0", False) if str(DOUBTFUL.address) in line]
    assert logged(d, IS_OWN) == 1


def test_an_address_that_comes_after_the_start_is_the_own_one() -> None:
    d = director(WITH_DOUBTFUL)
    d.start()
    assert d.do(LISTED) == d.do(AddressAdded(0, "eth1", DOUBTFUL.address)) == []
    assert logged(d, IS_OWN) == 1


def test_the_own_address_with_another_prefix_length_is_no_leftover() -> None:
    d = started(replace(LISTED, other_prefix=frozenset({DOUBTFUL})))
    d.receive(0.05, 150, addresses=BOTH)
    assert d.run(3) == []
    assert logged(d, IS_OWN) == 1


def test_a_backup_warns_of_a_virtual_address_that_it_cannot_remove() -> None:
    d, address = director(), vip(f"{FIRST}/24")
    listed = AddressesListed(0, {"eth0": (HOST, FIRST)}, other_prefix=frozenset({address}))
    d.do(listed)
    d.start()
    assert d.do(listed) == d.do(AddressAdded(0, "eth0", FIRST)) == []
    (warning,) = d.view().warnings
    assert warning.startswith(f"eth0 has {FIRST} with another prefix length than /24")
    assert logged(d, f"(V) {warning}") == 1
    d.do(AddressRemoved(0, "eth0", FIRST))
    assert d.view().warnings == ()


def test_displacing_addresses_are_added_again_also_if_instances_share_them() -> None:
    d = master(instance(), instance("W", virtual_router_id=52))
    lines = d.do(PrimaryDisplaced(us(60), frozenset({vip(f"{FIRST}/24")})))
    assert lines[:2] == [f"V removes {FIRST}/24", f"V adds {FIRST}/24"]
