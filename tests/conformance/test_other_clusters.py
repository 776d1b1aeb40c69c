"""Another cluster with our virtual router ID is no split brain, and is none of our directors."""

from __future__ import annotations

from dataclasses import replace
from ipaddress import ip_address
from typing import Any

import pytest

from pyvrrp.core.vrrp.messages import DatagramReceived, InterfaceFacts
from pyvrrp.core.vrrp.senders import MAX_CLASSIFIED
from pyvrrp.core.vrrp.snapshot import Membership
from pyvrrp.extensions.keep_connections.follower import other_master
from pyvrrp.model.auth_hmac import Hmac, HmacKey
from pyvrrp.model.config import Config
from pyvrrp.model.vrrp import Authentication, AuthType
from pyvrrp.net import VRRP_GROUP6
from pyvrrp.observe.summary import summarize
from pyvrrp.wire.vrrp import AdvertV3, encode_v3
from tests.conformance.helpers.gateway import THEIRS, silenced_gateway
from tests.conformance.helpers.play import SIX, SimulatedDirector, instance, master, us, vip
from tests.conformance.helpers.two_masters import meet, named
from tests.unit.observe.helpers.example_status import EXAMPLE_STATUS
from tests.unit.record.helpers.restored import check

DIFFERENCES = {
    "password": (
        {"authentication": Authentication(type=AuthType.PASS, password=b"ours")},
        {"auth": b"theirs"},
        "auth_failure",
    ),
    "AH": ({"authentication": Authentication(type=AuthType.AH, password=b"ours")}, {}, "authtype_mismatch"),
    "key": (
        {"auth_hmac": Hmac(keys=(HmacKey(number=1, value=32 * b"x"),), active_key=1, time_window=5)},
        {},
        "auth_ext_missing",
    ),
    "version": ({}, {"version": 3}, "vers_err"),
    "interval": ({}, {"interval": 2}, "advert_interval_err"),
    "checksum": ({}, {"damage": 6}, "chk_err"),
}
"""Our settings, those of the sender, and the counter of the refusal."""


def first_lines(d: SimulatedDirector) -> list[str]:
    """The sentences with which `pyvrrp show` begins."""
    daemon = replace(EXAMPLE_STATUS.daemon, workers=())
    status = replace(EXAMPLE_STATUS, taken=d.now, daemon=daemon, vrrp=d.router.snapshot(), lvs=None, bfd=None)
    return [sentence.text for sentence in summarize(status)]


def listed_director(d: SimulatedDirector) -> str | None:
    return other_master(d.view())


@pytest.mark.parametrize("kind", DIFFERENCES)
def test_another_setting_and_other_addresses_mean_another_cluster(kind: str) -> None:
    ours, theirs, counter = DIFFERENCES[kind]
    d = master(instance(**ours))
    meet(d, addresses=THEIRS, **theirs)
    view = d.view()
    assert (view.second_master, view.refused_director, listed_director(d)) == (None, None, None)
    assert (getattr(view.stats, counter), view.stats.addr_list_err) == (6, 0)
    (line,) = (text for text in d.logs if "192.0.2.2" in text)
    assert line.partition(" (in keepalived's words: ")[0].endswith(
        "uses virtual_router_id 51 for 192.0.2.77; give one of the two clusters a free ID"
    )
    assert first_lines(d) == [
        "This machine has 192.0.2.100.",
        "Another cluster uses virtual router id 51 on eth0: 192.0.2.2. To get a free id, run: pyvrrp doctor",
    ]
    check("vrrp", d.router)
    d.run(80)
    assert first_lines(d) == ["This machine has 192.0.2.100."]


@pytest.mark.parametrize("kind", DIFFERENCES)
def test_another_setting_alone_is_a_split_brain(kind: str) -> None:
    ours, theirs, _ = DIFFERENCES[kind]
    d = master(instance(**ours))
    meet(d, **theirs)
    assert "both have 192.0.2.100 (split brain)" in first_lines(d)[0]
    assert listed_director(d) == d.view().refused_director == "192.0.2.2"


@pytest.mark.parametrize("addresses", [THEIRS, ()])
def test_other_addresses_alone_are_an_alarm_but_no_director(addresses: tuple[str, ...]) -> None:
    d = master()
    meet(d, addresses=addresses)
    assert first_lines(d)[0].startswith("Two masters: this machine has 192.0.2.100, and 192.0.2.2 has other addresses")
    assert listed_director(d) is None


def test_a_unicast_peer_is_never_another_cluster() -> None:
    d = master(instance(unicast_peer=(ip_address("192.0.2.2"),)))
    meet(d, addresses=THEIRS, version=3)
    assert d.view().second_master_membership is Membership.UNCLEAR


@pytest.mark.parametrize("version", [2, 3])
def test_a_stranger_does_not_hide_a_split_brain(version: int) -> None:
    d = master()
    for second in range(61, 67):
        d.run(second)
        d.receive(second, 50, "192.0.2.71", addresses=THEIRS, version=version)
        d.receive(second, 50)
    assert d.view().second_master_address == "192.0.2.2"


@pytest.mark.parametrize("advert", [{"version": 3}, {"version": 2}, {"version": 3, "damage": 6}])
def test_a_split_brain_with_a_slower_master(advert: dict[str, Any]) -> None:
    d = master(instance(version=3, advert_int=us(0.2)))
    meet(d, **advert)
    d.run(69.9)
    assert d.view().second_master_address == "192.0.2.2"
    assert len(named(d)) == 1
    d.run(70.3)
    assert d.view().second_master is None


@pytest.mark.parametrize(("address", "is_reported"), [("fe80::77", False), ("fe80::100", True)])
def test_ipv6_multicast_reaches_a_unicast_instance(address: str, is_reported: bool) -> None:
    config = Config(vrrp_instances=(instance(**SIX, unicast_peer=(ip_address("fe80::2"),)),))
    d = SimulatedDirector(config, interfaces={"eth0": InterfaceFacts(2, True, bytes(6), (ip_address("fe80::1"),))})
    d.start()
    source = ip_address("fe80::71")
    advert = AdvertV3(virtual_router_id=51, priority=200, advert_int=100, addresses=(ip_address(address),))
    for second in range(10, 16):
        d.run(second)
        d.do(DatagramReceived(us(second), "eth0", source, VRRP_GROUP6, 255, encode_v3(advert, source, VRRP_GROUP6)))
    assert d.view().is_master
    assert bool(d.view().second_master) == bool(d.view().last_reject) == is_reported


def test_a_sender_that_fell_silent_is_remembered_after_a_handover() -> None:
    d = silenced_gateway()
    d.receive(30, 200, "192.0.2.3")
    (stranger,) = d.view().strangers
    assert (d.view().state, stranger.addresses, stranger.silent_since_takeover) == ("BACKUP", THEIRS, True)


def test_a_sender_that_continues_did_not_fall_silent() -> None:
    d = silenced_gateway()
    d.receive(30, 90, addresses=THEIRS)
    assert not d.view().strangers[0].silent_since_takeover


@pytest.mark.parametrize("advert", [{"priority": 0, "addresses": THEIRS}, {"priority": 90}])
def test_a_sender_that_stops_or_is_corrected_is_forgotten(advert: dict[str, Any]) -> None:
    d = silenced_gateway()
    d.receive(30, **advert)
    assert d.view().strangers == ()


def test_only_the_last_senders_are_remembered() -> None:
    d = master()
    for number in range(10, 30):
        d.receive(61, 90, f"192.0.2.{number}", addresses=THEIRS)
    assert [stranger.source for stranger in d.view().strangers] == [f"192.0.2.{number}" for number in range(22, 30)]


def test_a_flood_is_counted_but_not_classified() -> None:
    d = master()
    for _ in range(MAX_CLASSIFIED):
        d.receive(61, 90, "192.0.2.71", addresses=THEIRS, version=3)
    d.receive(61.9, 90, "192.0.2.72", addresses=THEIRS, version=3)
    d.receive(62, 90, "192.0.2.73", addresses=THEIRS, version=3)
    assert [stranger.source for stranger in d.view().strangers] == ["192.0.2.71", "192.0.2.73"]
    assert d.view().stats.vers_err == MAX_CLASSIFIED + 2


def test_a_master_without_addresses_is_followed() -> None:
    d = master()
    meet(d, priority=200, addresses=())
    d.receive(66.5, 90, "192.0.2.71", addresses=THEIRS)
    assert (d.view().state, listed_director(d)) == ("BACKUP", None)
    assert first_lines(d)[0] == "192.0.2.2 is master, but does not advertise 192.0.2.100."
    assert "has 192.0.2.100" not in " ".join(first_lines(d))


def test_a_master_with_some_of_our_addresses() -> None:
    d = master(instance(virtual_ipaddress=(vip("192.0.2.100/24"), vip("192.0.2.101/24"))))
    meet(d, priority=200)
    assert first_lines(d)[:2] == [
        "192.0.2.2 is master, but does not advertise 192.0.2.101.",
        "192.0.2.2 has 192.0.2.100.",
    ]
    assert listed_director(d) == "192.0.2.2"
