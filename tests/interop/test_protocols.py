"""Pairs with AH, unicast, version 2 over IPv6, delays and TTL limits."""

from __future__ import annotations

import pytest

from tests.interop.conftest import Pair
from tests.interop.helpers.pairs import (
    EARLY,
    GLOBAL,
    LINK_LOCAL,
    own,
    owner,
    peer,
    silence,
    start_backup,
    start_master,
    until_usable,
)
from tests.topology.helpers.daemons import OURS
from tests.topology.helpers.lab import CALM, SLACK, URGENT, VIP, Lab, instance, master_down

pytestmark = pytest.mark.root

AH = "authentication {\nauth_type AH\nauth_pass ahpasswd\n}\n"


def test_ah(peaceful: Lab, pair: Pair) -> None:
    """The new master continues the sequence number of the old one, which learns it before it takes over again."""
    lab = peaceful
    conf = {"version": 2, "interval": 1, "more": AH}
    start_master(lab, "d1", pair.d1, instance(priority=150, **conf))  # type: ignore[arg-type]
    start_backup(lab, "d2", pair.d2, instance(priority=100, **conf))  # type: ignore[arg-type]
    lab.until(lambda: len(lab.adverts("d1")) >= 2, what="d1 advertises")
    lab.stop("d1")
    lab.until_master("d2")
    last = lab.adverts("d1")[-1]
    assert (last.priority, last.auth_type) == (0, 2)
    lab.until(lambda: len(lab.adverts("d2")) >= 2, what="d2 advertises")
    again = lab.start("d1", pair.d1, instance(priority=150, **conf))  # type: ignore[arg-type]
    lab.until_master("d1")
    lab.until(lambda: len(lab.adverts("d1", since=again)) >= 2, what="d1 advertises again")
    first = lab.adverts("d1", since=again)[0]
    *learned, _ = before = [advert.sequence for advert in lab.tap.adverts() if advert.at < first.at]
    assert before == sorted(set(before)), "each number once, upwards"
    assert first.sequence > learned[-1], "it may not have read the very last one yet"
    assert before[0] == 1


def test_ah_takeover_when_the_master_dies(peaceful: Lab, pair: Pair) -> None:
    lab = peaceful
    conf = {"version": 2, "interval": 1, "more": AH}
    start_master(lab, "d1", pair.d1, instance(priority=150, **conf))  # type: ignore[arg-type]
    start_backup(lab, "d2", pair.d2, instance(priority=200, **conf | {"more": AH + "nopreempt"}))  # type: ignore[arg-type]
    seen = len(lab.adverts("d1"))
    lab.until(lambda: len(lab.adverts("d1")) >= seen + 2, what="d1 advertises and d2 receives it")
    lab.kill("d1")
    expected = master_down(200, version=2, interval=1)
    lab.until(lambda: lab.adverts("d2"), what="d2 advertises")
    assert expected - EARLY <= silence(lab, "d1", "d2") <= expected + SLACK
    assert lab.adverts("d2")[0].sequence == lab.adverts("d1")[-1].sequence + 1


@pytest.mark.parametrize(
    ("version", "interval", "more"),
    [(2, 1, ""), (2, 1, "authentication {\nauth_type PASS\nauth_pass uni12345\n}"), (2, 1, AH), (3, 0.1, "")],
    ids=["v2", "v2-pass", "v2-ah", "v3"],
)
def test_unicast(peaceful: Lab, pair: Pair, version: int, interval: float, more: str) -> None:
    lab = peaceful
    common = {"version": version, "interval": interval}
    d1 = instance(priority=150, more=peer(lab, "d1") + more, **common)  # type: ignore[arg-type]
    d2 = instance(priority=100, more=peer(lab, "d2") + more, **common)  # type: ignore[arg-type]
    start_master(lab, "d1", pair.d1, d1)
    start_backup(lab, "d2", pair.d2, d2)
    lab.until(lambda: len(lab.adverts("d1")) >= 3, what="d1 advertises")
    assert {(a.destination, a.ttl, a.tos) for a in lab.adverts("d1")} == {(lab.address("d2"), 255, 0xC0)}
    lab.stop("d1")
    lab.until_master("d2")
    assert lab.adverts("d1")[-1].priority == 0
    lab.until(lambda: len(lab.adverts("d2")) >= 2, what="d2 advertises")
    assert {advert.destination for advert in lab.adverts("d2")} == {lab.address("d1")}


def test_unicast_with_ttl_limits(peaceful: Lab, pair: Pair) -> None:
    """d1 sends with TTL 10, which d2 demands. Advertisements from other hosts than peers are refused."""
    lab = peaceful
    d1 = instance(priority=150, more=peer(lab, "d1") + "unicast_ttl 10")
    d2 = instance(priority=100, more=peer(lab, "d2", "min_ttl 9 max_ttl 10"))
    start_master(lab, "d1", pair.d1, d1)
    start_backup(lab, "d2", pair.d2, d2)
    lab.until_master("d1", lasting=4 * master_down(100))  # d2 accepts its advertisements
    assert {advert.ttl for advert in lab.adverts("d1")} == {10}


def test_unicast_with_the_checksum_of_old_versions(lab: Lab, pair: Pair) -> None:
    """keepalived up to 1.3.6 used the multicast group instead of the peer in the pseudo header."""
    more = "old_unicast_checksum"
    start_master(lab, "d1", pair.d1, instance(priority=150, more=peer(lab, "d1") + more))
    start_backup(lab, "d2", pair.d2, instance(priority=100, more=peer(lab, "d2") + more))
    lab.until_master("d1", lasting=4 * master_down(100))  # d2 accepts its advertisements
    assert not any(advert.sound for advert in lab.adverts("d1")), "no RFC knows this checksum"


def test_unicast_over_ipv6(peaceful: Lab, pair: Pair) -> None:
    lab = peaceful
    for number, name in enumerate(lab.hosts, 1):
        lab.hosts[name].run("ip", "addr", "add", f"2001:db8::{number}/64", "dev", "eth0", "nodad")
    until_usable(lab)

    def conf(number: int, priority: int) -> str:
        more = f"unicast_src_ip 2001:db8::{number}\nunicast_peer {{\n2001:db8::{3 - number}\n}}"
        return instance(priority=priority, vips=(f"{GLOBAL}/64",), more=more)

    lab.start("d1", pair.d1, conf(1, 150))
    lab.until_master("d1", GLOBAL)
    lab.start("d2", pair.d2, conf(2, 100))
    lab.until_backup("d2")
    lab.until(lambda: len(lab.tap.adverts(source="2001:db8::1")) >= 3, what="d1 advertises")
    sent = lab.tap.adverts(source="2001:db8::1")
    assert {(a.version, a.destination, a.ttl) for a in sent} == {(3, "2001:db8::2", 64)}
    lab.stop("d1")
    lab.until_master("d2", GLOBAL)
    assert lab.tap.adverts(source="2001:db8::1")[-1].priority == 0


def test_version_2_over_ipv6(peaceful: Lab, pair: Pair) -> None:
    lab = peaceful
    until_usable(lab)
    vips = (f"{LINK_LOCAL}/64", f"{GLOBAL}/64")
    lab.start("d1", pair.d1, instance(priority=150, version=2, interval=1, vips=vips))
    lab.until_master("d1", GLOBAL)
    lab.start("d2", pair.d2, instance(priority=100, version=2, interval=1, vips=vips))
    lab.until_backup("d2")
    lab.until(lambda: len(lab.tap.adverts(source=own(1))) >= 3, what="d1 advertises")
    assert {(a.version, a.destination, a.ttl) for a in lab.tap.adverts(source=own(1))} == {(2, "ff02::12", 255)}
    assert not lab.tap.adverts(source=own(2))
    lab.stop("d1")
    lab.until_master("d2", GLOBAL)


def test_preempt_delay(peaceful: Lab, pair: Pair) -> None:
    lab = peaceful
    start_master(lab, "d2", pair.d2, URGENT, instance(priority=100))  # the delay ends if the master is late
    began = lab.start("d1", pair.d1, instance(priority=150, more="preempt_delay 1"))
    lab.until_backup("d1")
    lab.until_master("d1")
    taken = lab.adverts("d1", since=began)[0].at
    assert taken - began >= 1 + master_down(150) - 0.1, (
        "at least the delay and a wait after the last accepted advertisement"
    )


@pytest.mark.normal_priority
def test_a_hundred_advertisements_a_second(peaceful: Lab, pair: Pair) -> None:
    lab = peaceful
    start_master(lab, "d1", pair.d1, instance(priority=150, interval=0.01))
    start_backup(lab, "d2", pair.d2, instance(priority=100, interval=0.01))
    lab.until(lambda: len(lab.adverts("d1")) >= 100, what="d1 advertises")
    lab.kill("d1")
    lab.until(lambda: lab.hosts["d2"].holds(VIP), what="d2 takes over")
    assert lab.adverts("d2")[-1].interval == 0.01


def test_the_address_owner(peaceful: Lab, pair: Pair) -> None:
    """A director with priority 255 becomes master at once, and the old master becomes backup."""
    lab = peaceful
    start_master(lab, "d2", pair.d2, instance(priority=100))
    lab.start("d1", pair.d1, owner())
    lab.until_master("d1", lasting=2 * master_down(100))
    assert {advert.priority for advert in lab.adverts("d1")} == {255}
    lab.kill("d1")
    lab.until(lambda: lab.hosts["d2"].holds(VIP), what="d2 takes over")


@pytest.mark.parametrize("first", ["d1", "d2"])
def test_two_address_owners(lab: Lab, pair: Pair, first: str) -> None:
    """One becomes backup: that with the lower address, or with keepalived 2.2.7 the first to receive the other one."""

    def start(name: str) -> None:
        lab.start(name, getattr(pair, name), owner(CALM))
        lab.until(lambda: lab.adverts(name), what=f"{name} advertises")

    other = "d2" if first == "d1" else "d1"
    start(first)
    start(other)

    def has_yielded() -> bool:
        return sorted(daemon.states().get("VI_1", "") for daemon in lab.daemons.values()) == ["BACKUP", "MASTER"]

    lab.until(has_yielded, lasting=2 * CALM, what="one of them yields")
    (master,) = lab.holders()
    if pair == (OURS, OURS):
        assert master == "d2", "the higher address"
    for name, daemon in lab.daemons.items():
        if daemon.program == OURS and name != master:
            assert "has priority 255 too" in daemon.log()
    lab.stop(master)
    lab.until_master("d1" if master == "d2" else "d2")


@pytest.mark.parametrize(("mine", "words"), [(AH, "AH"), ("", "none")], ids=["ah", "none"])
def test_different_authentication_is_reported(lab: Lab, pair: Pair, mine: str, words: str) -> None:
    """Both are masters, and pyvrrpd reports the authentication of the other director."""
    common = {"version": 2, "interval": 1}
    theirs = "authentication {\nauth_type PASS\nauth_pass 1111\n}\n"
    lab.start("d1", pair.d1, instance(priority=150, more=mine, **common))  # type: ignore[arg-type]
    lab.start("d2", pair.d2, instance(priority=100, more=theirs, **common))  # type: ignore[arg-type]
    lab.until(lambda: lab.holders() == ["d1", "d2"], what="both are masters")
    for name, daemon in lab.daemons.items():
        if daemon.program == OURS:
            lab.until(
                lambda d=daemon: d.instance("VI_1")["stats"]["authtype_mismatch"],
                what="the refused advertisement is counted",
            )  # type: ignore[misc]
            reject = daemon.instance("VI_1")["last_reject"]
            assert "authentication type differs" in reject, name
            assert words in reject or "no authentication header" in reject
