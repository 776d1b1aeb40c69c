"""Which advertisements may bypass the firewall while the conntrack table is full."""

from ipaddress import ip_address

import pytest

from pyvrrp.config.load import load
from pyvrrp.core.vrrp.bypass import Admission, Copies, FirewallDrops, Surroundings
from pyvrrp.time_units import SECOND
from pyvrrp.wire.frames import Advert
from tests.unit.config.helpers.files import source

PEER_MAC, ROUTER_MAC = bytes.fromhex("020000000002"), bytes.fromhex("0200000000fe")
KNOWN = Surroundings({ip_address("192.0.2.1")}, {"192.0.2.2"}, {ip_address("192.0.2.2"): PEER_MAC})
VIPS = "virtual_ipaddress {\n192.0.2.100\n192.0.2.101\n}\n"
PEERS = "unicast_peer {\n192.0.2.2\n}\n"
MULTICAST, UNICAST = f"interface eth0\n{VIPS}", f"interface eth0\n{PEERS}{VIPS}"
WITHOUT_VIPS = "interface eth0\nno_virtual_ipaddress\n"


def admitted(
    lines: str,
    *,
    device: str = "eth0",
    sender: str = "192.0.2.2",
    to: str = "224.0.0.18",
    ttl: int = 255,
    mac: bytes = PEER_MAC,
    vrid: int = 51,
    vips: tuple[str, ...] = ("192.0.2.100",),
) -> list[str]:
    instances = load(source(f"vrrp_instance V {{\nvirtual_router_id 51\n{lines}}}\n")).config.vrrp_instances
    assert instances
    advert = Advert(
        mac=mac,
        vlan=None,
        source=ip_address(sender),
        destination=ip_address(to),
        ttl=ttl,
        protocol=112,
        identification=1,
        payload=b"",
        version=2,
        kind=1,
        virtual_router_id=vrid,
        priority=200,
        interval=SECOND,
        auth="",
        addresses=tuple(map(ip_address, vips)),
    )
    return Admission(instances).interfaces(device, advert, KNOWN)


@pytest.mark.parametrize(
    ("lines", "advert"),
    [
        (MULTICAST, {}),
        (MULTICAST, {"sender": "192.0.2.3", "vips": ("192.0.2.99", "192.0.2.101")}),
        (UNICAST, {"to": "192.0.2.1"}),
        (UNICAST, {"to": "192.0.2.1", "ttl": 64}),
        (WITHOUT_VIPS, {"vips": ()}),
    ],
)
def test_our_own_cluster_is_admitted(lines: str, advert: dict) -> None:
    assert admitted(lines, **advert) == ["eth0"]


def test_an_instance_without_an_interface_hears_each_device() -> None:
    vips = "virtual_ipaddress {\n192.0.2.100 dev eth0\n}\n"
    assert admitted(f"unicast_src_ip 192.0.2.1\n{PEERS}{vips}", device="eth7", to="192.0.2.1") == [""]


@pytest.mark.parametrize(
    ("lines", "advert"),
    [
        pytest.param(MULTICAST, {"vips": ("192.0.2.77",)}, id="another cluster"),
        pytest.param(MULTICAST, {"vips": ()}, id="another cluster without VIPs"),
        pytest.param(MULTICAST, {"vrid": 52}, id="another virtual router"),
        pytest.param(MULTICAST, {"device": "eth1"}, id="another interface"),
        pytest.param(MULTICAST, {"ttl": 254}, id="forwarded multicast"),
        pytest.param(MULTICAST, {"to": "192.0.2.1"}, id="unicast to a multicast instance"),
        pytest.param(MULTICAST, {"sender": "192.0.2.1"}, id="our own reflection"),
        pytest.param(UNICAST, {}, id="multicast to a unicast instance"),
        pytest.param(UNICAST, {"to": "192.0.2.1", "sender": "192.0.2.3"}, id="no peer"),
        pytest.param(UNICAST, {"to": "192.0.2.9"}, id="for a host behind this gateway"),
        pytest.param(UNICAST, {"to": "192.0.2.1", "ttl": 64, "mac": ROUTER_MAC}, id="forged behind a router"),
        pytest.param(WITHOUT_VIPS, {"vips": (), "sender": "192.0.2.3"}, id="a stranger without VIPs"),
    ],
)
def test_all_others_stay_behind_the_firewall(lines: str, advert: dict) -> None:
    assert admitted(lines, **advert) == []


def bypasses(history: str) -> bool:
    """A letter for each second. F: the firewall drops it, C: conntrack does, P: it passes, a dot: none is sent."""
    drops, result = FirewallDrops(), False
    for second, letter in enumerate(history):
        if letter == "P":
            drops.passed("series")
        elif letter != ".":
            result = drops.may_bypass("series", second * SECOND, conntrack_has_dropped=letter == "C")
    return result


@pytest.mark.parametrize("history", ["C", "PFC", "FFPC", "FF....C", "FPFC"])
def test_a_firewall_that_has_stopped_dropping_causes_no_split_brain(history: str) -> None:
    assert bypasses(history)


@pytest.mark.parametrize("history", ["F", "CF", "FFC", "FCFC", "FF" + 100 * "C"])
def test_a_firewall_that_drops_on_purpose_is_not_bypassed(history: str) -> None:
    assert not bypasses(history)


def test_each_advertisement_counts_once() -> None:
    copies = Copies()
    assert copies.compare(0, ["a"], ["a", "a", "b"]) == ([0], [1, 2])
    copies.bypassed(0, "b")
    assert copies.compare(1, ["b", "stray"], []) == ([1], []), "its datagram was only late"
    copies.bypassed(2, "c")
    assert copies.compare(3, ["c"], ["c"]) == ([0], []), "the next one is equal, as with IPv6"
