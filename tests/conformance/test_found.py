"""Errors that the simulator found, each with a test."""

from __future__ import annotations

from ipaddress import IPv4Address

from pyvrrp.model.vrrp import Authentication, AuthType
from pyvrrp.tools.simulate.world import World
from tests.conformance.helpers.play import director, instance, us
from tests.unit.tools.simulate.helpers.stage import config


def test_a_new_worker_receives_advertisements_during_the_startup_delay() -> None:
    """Otherwise two directors would have the address during vrrp_startup_delay."""
    before = director(instance(), vrrp_startup_delay=us(3))
    before.start()
    before.run(7)
    d = director(instance(), vrrp_startup_delay=us(3))
    masters = d.router.adopt(before.router.snapshot())
    assert masters == {"V"}
    assert d.start(7, masters) == ["V INIT->BACKUP: worker restarted"]
    assert d.receive(7.1, 200) == ["V removes 192.0.2.100/24"]


def test_two_new_masters_accept_each_other_with_ah() -> None:
    """With the same sequence numbers, each would take the other's advertisements for its own ones, and both would stay
    master."""
    secret = Authentication(type=AuthType.AH, password=b"secret")
    world = World({name: config(instance(authentication=secret)) for name in ("a", "b")})
    world.run(us(10))
    story = world.finish()
    assert not story.violations
    assert [span.holders for span in story.services[0].spans] == [(), ("a", "b"), ("b",)]


def test_three_unicast_peers_accept_each_other_with_ah() -> None:
    secret = Authentication(type=AuthType.AH, password=b"secret")
    addresses = {name: IPv4Address(f"10.0.0.{number}") for number, name in enumerate("abc", 1)}
    world = World(
        {
            name: config(
                instance(
                    authentication=secret,
                    priority=100 - (name == "c"),
                    mcast_src_ip=own,
                    unicast_peer=tuple(address for address in addresses.values() if address != own),
                )
            )
            for name, own in addresses.items()
        }
    )
    world.run(us(10))
    assert not world.finish().violations
