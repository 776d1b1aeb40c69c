from __future__ import annotations

from ipaddress import ip_address

from pyvrrp.net import VRRP_GROUP6
from pyvrrp.tools.simulate.topology import build_topology
from tests.conformance.helpers.play import vip
from tests.unit.tools.simulate.helpers.stage import config, instance, pair


def test_interfaces_with_the_same_name_share_a_segment() -> None:
    topology = build_topology(pair())
    assert topology.segments == {("a", "eth0"): "eth0", ("b", "eth0"): "eth0"}
    assert topology.facts["a", "eth0"].addresses == (ip_address("192.0.2.1"),)
    assert topology.facts["b", "eth0"].addresses == (ip_address("192.0.2.2"),)
    assert topology.facts["a", "eth0"].mac != topology.facts["b", "eth0"].mac


def test_interfaces_with_the_same_virtual_router_share_a_segment() -> None:
    configs = {
        "a": config(instance()),
        "b": config(instance(interface="ens3", virtual_ipaddress=(vip("192.0.2.100/24", "ens3"),))),
    }
    assert build_topology(configs).segments == {("a", "eth0"): "eth0", ("b", "ens3"): "eth0"}


def test_the_same_id_on_two_segments_does_not_join_them() -> None:
    two = (instance("V"), instance("W", interface="eth1"))
    topology = build_topology({name: config(*two) for name in "ab"})
    assert topology.segments["a", "eth1"] == "eth1"
    assert topology.segments["b", "eth0"] == "eth0"


def test_options_override_the_defaults() -> None:
    port = ("a", "eth0")
    topology = build_topology(pair(), {port: "lan"}, {port: [ip_address("203.0.113.7")]})
    assert topology.segments[port] == "lan"
    assert topology.facts[port].addresses == (ip_address("203.0.113.7"),)


def test_unicast_peers_determine_the_addresses() -> None:
    one, two, three = (ip_address(f"10.0.0.{n}") for n in (7, 8, 9))
    configs = {
        "a": config(instance(unicast_peer=(two, three))),
        "b": config(instance(unicast_peer=(one, three))),
        "c": config(instance(unicast_peer=(one, two))),
    }
    topology = build_topology(configs)
    assert [topology.facts[name, "eth0"].addresses[0] for name in "abc"] == [one, two, three]


def test_directors_with_the_same_list_of_all_peers() -> None:
    one, two, three = (ip_address(f"10.0.0.{n}") for n in (7, 8, 9))
    everybody = config(instance(unicast_peer=(one, two, three)))
    topology = build_topology({"a": everybody, "b": everybody})
    assert [topology.facts[name, "eth0"].addresses[0] for name in "ab"] == [one, two]
    copied = config(instance(unicast_peer=(two,)))
    topology = build_topology({"a": copied, "b": copied})
    assert two not in [topology.facts[name, "eth0"].addresses[0] for name in "ab"]


def test_ipv6_uses_link_local_addresses() -> None:
    fields = {
        "version": 3,
        "virtual_ipaddress": (vip("fe80::1:1/64"), vip("2001:db8::1/64")),
        "mcast_dst_ip": VRRP_GROUP6,
    }
    topology = build_topology(pair(**fields))
    (link_local,) = [a for a in topology.facts["a", "eth0"].addresses if a.version == 6]
    assert link_local.is_link_local
    assert link_local != ip_address("fe80::1:1")


def test_only_the_address_owner_has_the_virtual_address() -> None:
    topology = build_topology({"a": config(instance(priority=255))})
    assert ip_address("192.0.2.100") in topology.facts["a", "eth0"].addresses
