"""The source address of advertisements stays while the interface has it."""

from __future__ import annotations

from dataclasses import replace
from ipaddress import ip_address

import pytest

from pyvrrp.core.vrrp.conditions import without_virtual
from pyvrrp.core.vrrp.messages import InterfaceChanged, Reconfigured
from pyvrrp.model.config import Config
from tests.conformance.helpers.play import SIX, SimulatedDirector, director, instance, us


def source(d: SimulatedDirector, *addresses: str) -> str | None:
    """Give eth0 these addresses, start the director if necessary, and return its source address 5 s later."""
    virtual = {address.address for address in d.config.vrrp_instances[0].addresses}
    facts = replace(d.interfaces["eth0"], addresses=tuple(map(ip_address, addresses)))
    d.interfaces["eth0"] = without_virtual(facts, virtual)
    if d.state() == "INIT":
        d.start(d.now / 1e6)
    else:
        d.do(InterfaceChanged(d.now, "eth0", d.interfaces["eth0"]))
    d.run(d.now / 1e6 + 5)
    return d.view().source_address


@pytest.mark.parametrize(
    ("settings", "old", "new"),
    [
        ({}, "192.0.2.1", "10.0.0.1"),
        ({}, "169.254.7.1", "192.0.2.1"),
        ({"mcast_src_ip": ip_address("192.0.2.77")}, "192.0.2.1", "10.0.0.1"),
        (SIX, "fe80::2", "fe80::1"),
        ({**SIX, "unicast_peer": (ip_address("2001:db8::9"),)}, "2001:db8::2", "2001:db8::1"),
    ],
)
def test_a_new_address_becomes_the_source_only_when_the_old_one_is_gone(settings, old: str, new: str) -> None:
    d = director(instance(**settings))
    assert source(d, old) == old
    assert source(d, new, old) == old
    d.do(Reconfigured(d.now, Config(vrrp_instances=(instance(**settings, priority=120),))))
    assert d.view().source_address == old
    assert source(d, new) == new


def test_the_next_worker_keeps_the_source() -> None:
    old, new = director(), director()
    source(old, "192.0.2.1")
    new.router.adopt(old.router.snapshot())
    assert source(new, "10.0.0.1", "192.0.2.1") == "192.0.2.1"


def test_a_source_that_is_no_longer_configured_does_not_stay() -> None:
    d = director(instance(mcast_src_ip=ip_address("10.0.0.1")))
    assert source(d, "192.0.2.1", "10.0.0.1") == "10.0.0.1"
    d.do(Reconfigured(us(6), Config(vrrp_instances=(instance(),))))
    assert d.view().source_address == "192.0.2.1"


def test_link_local_peers_get_a_link_local_source() -> None:
    d = director(instance(unicast_peer=(ip_address("169.254.7.2"),)))
    assert source(d, "192.0.2.1", "169.254.7.1") == "169.254.7.1"


def test_an_address_owner_prefers_its_address_to_a_link_local_one_only() -> None:
    d = director(instance(priority=255))
    assert source(d, "192.0.2.100") == "192.0.2.100"
    assert source(d, "192.0.2.100", "169.254.7.1") == "192.0.2.100"
    assert source(d, "192.0.2.100", "192.0.2.1", "169.254.7.1") == "192.0.2.1"
