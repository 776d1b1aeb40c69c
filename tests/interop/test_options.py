"""Keywords of an instance that change its packets, or which packets it accepts: the same as with keepalived."""

from __future__ import annotations

import signal
import socket
from dataclasses import replace
from pathlib import Path

import pytest

from tests.interop.conftest import Pair
from tests.interop.helpers.forging import Forged
from tests.interop.helpers.pairs import EARLY, silence, start_backup, start_master
from tests.topology.helpers.daemons import KEEPALIVED, OURS
from tests.topology.helpers.lab import CALM, SLACK, URGENT, VIP, Lab, instance, master_down
from tests.topology.helpers.net import inside

pytestmark = pytest.mark.root

QUIET = "garp_master_delay 0\n"
STRANGER = "192.0.2.77"
"""An address of d2 that is nobody's peer."""


def entered(lab: Lab, state: str, name: str = "d1") -> int:
    return lab.daemons[name].log().count(f"Entering {state} STATE")


def yields_to(lab: Lab, forged: Forged) -> bool:
    """Whether the master d1 accepts ten advertisements of d2 and becomes backup."""
    before = entered(lab, "BACKUP")
    for _ in range(10):
        seen = len(lab.adverts("d1"))
        forged.send(lab.hosts["d2"])
        lab.until(
            lambda n=seen: len(lab.adverts("d1")) > n or entered(lab, "BACKUP") > before,  # type: ignore[misc]
            what="d1 stays master, or becomes backup",
        )
        if entered(lab, "BACKUP") > before:
            return True
    return False


# ---- accepted advertisements


def unicast(lab: Lab, more: str = "", limits: str = "") -> str:
    peer = f"unicast_src_ip {lab.address('d1')}\nunicast_peer {{\n{lab.address('d2')} {limits}\n}}\n"
    return instance(priority=100, more=peer + more)


@pytest.mark.parametrize("checked", [True, False], ids=["checked", "unchecked"])
def test_check_unicast_src(lab: Lab, program: str, checked: bool) -> None:
    lab.hosts["d2"].add_address("eth0", f"{STRANGER}/24")
    lab.start("d1", program, unicast(lab, "check_unicast_src\n" if checked else ""))
    lab.until_master("d1")
    stranger = Forged(priority=200, source=STRANGER, destination=lab.address("d1"))
    assert yields_to(lab, stranger) is not checked
    if checked:
        assert yields_to(lab, Forged(priority=200, source=lab.address("d2"), destination=lab.address("d1")))


def test_ttl_limits_of_a_unicast_peer(lab: Lab, program: str) -> None:
    lab.start("d1", program, unicast(lab, limits="min_ttl 100 max_ttl 120"))
    lab.until_master("d1")
    for ttl, accepted in ((255, False), (99, False), (121, False), (100, True)):
        forged = Forged(priority=200, source=lab.address("d2"), destination=lab.address("d1"), ttl=ttl)
        assert yields_to(lab, forged) is accepted, ttl


@pytest.mark.parametrize("fault", [True, False], ids=["fault", "multicast"])
def test_unicast_without_peers(lab: Lab, program: str, fault: bool) -> None:
    """The instance uses multicast, or is in fault with unicast_fault_no_peer."""
    more = f"unicast_src_ip {lab.address('d1')}\n" + ("unicast_fault_no_peer\n" if fault else "")
    lab.start("d1", program, instance(priority=100, more=more))
    if fault:
        lab.until(lambda: "fault state" in lab.daemons["d1"].log().lower(), what="a fault")
        lab.holds_for(lambda: not lab.adverts("d1"), seconds=3 * master_down(100), what="nothing is logged")
    else:
        lab.until_master("d1")
        assert {advert.destination for advert in lab.adverts("d1")} == {"224.0.0.18"}


def test_multicast_advertisements_with_a_lower_ttl_are_refused(lab: Lab, program: str) -> None:
    lab.start("d1", program, instance(priority=100))
    lab.until_master("d1")
    assert not yields_to(lab, Forged(priority=200, source=lab.address("d2"), ttl=254))
    assert yields_to(lab, Forged(priority=200, source=lab.address("d2")))


@pytest.mark.parametrize("skip", [True, False], ids=["skip", "compare"])
def test_skip_check_adv_addr(lab: Lab, program: str, skip: bool) -> None:
    """With the keyword, the addresses of the master are not compared. Without it, another cluster is refused."""
    lab.start("d1", program, instance(interval=CALM, more="skip_check_adv_addr\n" if skip else ""))
    lab.until_backup("d1")
    same = Forged(priority=200, source=lab.address("d2"), interval=CALM)
    other = replace(same, vips=("192.0.2.99",))
    wait = master_down(100, interval=CALM) + CALM

    def speak(forged: Forged) -> bool:
        forged.send(lab.hosts["d2"])
        return lab.holders() == []

    lab.until(lambda: speak(same), lasting=wait, what="d1 accepts the same addresses")
    if not skip:
        lab.until(lambda: not speak(other), what="d1 takes over")
        return
    lab.until(lambda: speak(other), lasting=wait, what="d1 accepts the same sender")
    if program == OURS:
        assert lab.daemons["d1"].instance("VI_1")["stats"]["addr_list_err"] == 0


def test_replayed_ah_packets_are_refused(lab: Lab, pair: Pair) -> None:
    """An attacker who records the last advertisement of a master cannot delay the takeover."""
    ah = "authentication {\nauth_type AH\nauth_pass ahpasswd\n}\n"
    conf = {"version": 2, "interval": 1, "more": ah}
    frames: list[bytes] = []
    lab.tap.keep = lambda frame: frames.append(frame[1]) if frame[1][23:24] == b"\x33" else None
    start_master(lab, "d1", pair.d1, instance(priority=150, **conf))  # type: ignore[arg-type]
    start_backup(lab, "d2", pair.d2, instance(priority=100, **conf))  # type: ignore[arg-type]
    seen = len(lab.adverts("d1"))
    lab.until(lambda: len(lab.adverts("d1")) >= seen + 2, what="d2 receives d1's advertisements")
    lab.kill("d1")
    lab.adverts("d1")
    *_, last = frames
    d1 = lab.hosts["d1"]
    with inside(d1.namespace), socket.socket(socket.AF_PACKET, socket.SOCK_RAW) as recorder:
        recorder.bind(("eth0", 0x800))

        def replay() -> bool:
            recorder.send(last)
            return lab.hosts["d2"].holds(VIP)  # the killed daemon on d1 has left it there

        lab.until(replay, what="d2 takes over nevertheless")
        # A master does not become backup either, although the priority is higher.
        lab.holds_for(replay, seconds=1, what="d2 keeps the VIP")
    if pair.d2 == OURS:
        assert lab.daemons["d2"].instance("VI_1")["stats"]["auth_failure"]
        assert "seen already" in str(lab.daemons["d2"].instance("VI_1")["last_reject"])


# ---- times of advertisements


@pytest.mark.parametrize("word", ["higher_prio_send_advert", ""], ids=["word", "plain"])
def test_higher_prio_send_advert(lab: Lab, program: str, word: str) -> None:
    """One more advertisement is sent, so that the other director sends gratuitous ARP again."""
    lab.start("d1", program, URGENT, instance(priority=100, interval=2, more=word))
    lab.until_master("d1")
    lab.until(lambda: len(lab.adverts("d1")) >= 2, what="d1 advertises")
    Forged(priority=200, source=lab.address("d2"), interval=2).send(lab.hosts["d2"])
    lab.until(lambda: lab.holders() == [], what="d1 yields")
    forged = lab.adverts("d2")[0].at
    more = lab.adverts("d1", since=forged)
    assert [advert.priority for advert in more] == ([100] if word else [])
    if word:
        assert more[0].at - forged < 0.5, "at once"


def test_lower_prio_no_advert(lab: Lab, program: str) -> None:
    """The master does not advertise at once, but sends gratuitous ARP."""
    more = QUIET + "lower_prio_no_advert\n garp_lower_prio_repeat 2\n"
    lab.start("d1", program, URGENT, instance(priority=100, interval=1, more=more))
    lab.until_master("d1")
    lab.until(lambda: len(lab.adverts("d1")) >= 2 and len(lab.garps("d1")) == 5, what="d1 has settled")
    last = lab.adverts("d1")[-1]
    Forged(priority=50, source=lab.address("d2"), interval=1).send(lab.hosts["d2"])
    lab.until(lambda: len(lab.garps("d1")) == 7, what="two gratuitous ARPs")
    assert lab.garps("d1")[5].at - lab.adverts("d2")[0].at < 0.5, "at once"
    assert lab.next_advert("d1", after=last).at - last.at > 0.7, "in its rhythm"


def test_vrrp_startup_delay(lab: Lab, program: str) -> None:
    """During the delay no advertisement is processed. All timers start after it, also for an address owner."""
    began = lab.start("d1", program, "global_defs {\nvrrp_startup_delay 5\n}\n" + instance(priority=100))
    Forged(priority=200, source=lab.address("d2")).send(lab.hosts["d2"])
    lab.until_master("d1")
    assert lab.adverts("d1")[0].at - began > 5 + master_down(100) - EARLY
    assert "192.0.2.2" not in lab.daemons["d1"].log(), "it was deaf"


def test_down_timer_adverts(lab: Lab, pair: Pair) -> None:
    more = "down_timer_adverts 8\n"
    start_master(lab, "d1", pair.d1, instance(priority=150, more=more))
    start_backup(lab, "d2", pair.d2, instance(priority=100, more=more))
    seen = len(lab.adverts("d1"))
    lab.until(lambda: len(lab.adverts("d1")) >= seen + 2, what="d2 receives d1's advertisements")
    killed = lab.kill("d1")
    expected = master_down(100) + 5 * 0.1
    lab.until(lambda: lab.adverts("d2", since=killed), what="d2 takes over")
    assert expected - EARLY <= silence(lab, "d1", "d2") <= expected + SLACK


def test_timer_expired_backup(lab: Lab, pair_2_4: Pair) -> None:
    """A master that was suspended becomes backup before it advertises. keepalived 2.2.7 does not have this keyword."""
    more = "nopreempt\n timer_expired_backup\n"
    start_master(lab, "d1", pair_2_4.d1, instance(priority=150, interval=CALM, more=more))
    start_backup(lab, "d2", pair_2_4.d2, instance(priority=100, interval=CALM, more=more))
    lab.hosts["d1"].signal_all(signal.SIGSTOP)
    lab.until(lambda: lab.adverts("d2"), what="d2 takes over")
    lab.hosts["d1"].signal_all(signal.SIGCONT)
    lab.until_master("d2")
    wait = master_down(150, interval=CALM) + CALM
    lab.holds_for(lambda: lab.holders() == ["d2"], seconds=wait, what="d2 keeps the VIP")
    assert not lab.adverts("d1", since=lab.adverts("d2")[0].at)


# ---- source and destination addresses


@pytest.mark.parametrize(
    ("definitions", "more"),
    [("global_defs {\nvrrp_mcast_group4 224.0.0.77\n}\n", ""), ("", "mcast_dst_ip 224.0.0.77\n")],
    ids=["global", "instance"],
)
def test_another_multicast_group(lab: Lab, pair: Pair, definitions: str, more: str) -> None:
    start_master(lab, "d1", pair.d1, definitions, instance(priority=150, more=more))
    start_backup(lab, "d2", pair.d2, definitions, instance(priority=100, more=more))
    lab.until_master("d1", lasting=3 * master_down(100))  # d2 receives its advertisements there
    assert {advert.destination for advert in lab.adverts("d1")} == {"224.0.0.77"}
    lab.stop("d1")
    lab.until_master("d2")


def test_another_ipv6_multicast_group(lab: Lab, pair: Pair) -> None:
    def own(number: int) -> str:
        return f"fe80::ff:fe00:{number}"

    def usable(name: str) -> bool:
        return own(int(name[1:])) in lab.hosts[name].run("ip", "-6", "addr", "show", "dev", "eth0", "-tentative")

    lab.until(lambda: all(map(usable, lab.hosts)), what="link-local addresses")
    definitions = "global_defs {\nvrrp_mcast_group6 ff02::77\n}\n"
    vips = ("fe80::55/64", "2001:db8::100/64")
    lab.start("d1", pair.d1, definitions, instance(priority=150, vips=vips))
    lab.until_master("d1", "2001:db8::100")
    lab.start("d2", pair.d2, definitions, instance(priority=100, vips=vips))
    lab.until_backup("d2")
    lab.until_master("d1", "2001:db8::100", lasting=3 * master_down(100))  # d2 receives its advertisements there
    assert {advert.destination for advert in lab.tap.adverts(source=own(1))} == {"ff02::77"}


def test_mcast_src_ip(lab: Lab, pair: Pair) -> None:
    """It also decides between equal priorities: d1 has the lower interface address."""
    for number, name in ((50, "d1"), (40, "d2")):
        lab.hosts[name].add_address("eth0", f"192.0.2.{number}/24")
    start_master(lab, "d1", pair.d1, instance(priority=100, more="mcast_src_ip 192.0.2.50\n"))
    lab.set_isolated(True)
    start_backup(lab, "d2", pair.d2, instance(priority=100, more="mcast_src_ip 192.0.2.40\n"))
    lab.until(lambda: lab.holders() == ["d1", "d2"], what="both are masters")
    lab.set_isolated(False)
    lab.until_master("d1")
    sources = {advert.source for advert in lab.tap.adverts(51)}
    assert sources == {"192.0.2.50", "192.0.2.40"}


@pytest.mark.parametrize("lab", [{"directors": 3}], indirect=True)
def test_several_unicast_peers(lab: Lab, pair: Pair) -> None:
    """Each peer gets a copy. The best remaining director takes over."""

    def conf(name: str, priority: int) -> str:
        others = "\n".join(lab.address(other) for other in lab.hosts if other != name)
        return instance(priority=priority, more=f"unicast_src_ip {lab.address(name)}\nunicast_peer {{\n{others}\n}}\n")

    start_master(lab, "d1", pair.d1, conf("d1", 150))
    start_backup(lab, "d2", pair.d2, conf("d2", 120))
    start_backup(lab, "d3", OURS, conf("d3", 100))
    lab.until_master("d1", lasting=3 * master_down(100))  # both accept its advertisements
    assert {advert.destination for advert in lab.adverts("d1")} == {lab.address("d2"), lab.address("d3")}
    lab.stop("d1")
    lab.until_master("d2", lasting=3 * master_down(100))  # d3 accepts its advertisements


def test_v3_checksum_as_v2(lab: Lab, pair_2_4: Pair) -> None:
    """The checksum does not include the pseudo header. keepalived 2.2.7 does not have this keyword."""
    more = "v3_checksum_as_v2\n"
    start_master(lab, "d1", pair_2_4.d1, instance(priority=150, more=more))
    start_backup(lab, "d2", pair_2_4.d2, instance(priority=100, more=more))
    lab.until_master("d1", lasting=3 * master_down(100))  # d2 accepts its advertisements
    assert not any(advert.sound for advert in lab.adverts("d1"))
    lab.stop("d2")
    plain = lab.start("d2", OURS, instance(priority=100))
    lab.until(lambda: lab.adverts("d2", since=plain), what="one without the keyword does not")
    lab.until(lambda: "checksum" in str(lab.daemons["d2"].instance("VI_1")["last_reject"]), what="it says why")
    assert lab.hosts["d1"].holds(VIP)


# ---- formats


@pytest.mark.keepalived
def test_numbers_with_trailing_characters(lab: Lab, tmp_path: Path) -> None:
    """As in keepalived: for most whole numbers the digits count, other values are refused."""
    file = tmp_path / "number"
    file.write_text("5")
    text = f"track_file five {{\nfile {file}\nweight 3;\n}}\nglobal_defs {{\nvrrp_garp_master_delay 1;\n}}\n"
    text += instance("A", vrid=1, vips=("192.0.2.101/24;",), more="track_file {\nfive\n}")
    text += instance("B", vrid=2, vips=("192.0.2.102/32,",), more="track_file {\nfive weight 4;\n}")
    text += instance("C", vrid=3, vips=("192.0.2.103/24",), more="garp_master_repeat 2,")
    text += instance("D", vrid=4, vips=("192.0.2.104/255.255.255.0",)).replace("priority 100", "priority 150;")
    text += instance("E", vrid=5, vips=("192.0.2.105/24",)).replace("advert_int 0.1", "advert_int 0.2s")
    lab.set_isolated(True)
    names = {"d1": OURS, "d2": KEEPALIVED}
    for name, program in names.items():
        lab.start(name, program, text)
    for name in names:
        lab.until(lambda n=name: lab.hosts[n].holds("192.0.2.105"), what="all are masters")  # type: ignore[misc]
        lab.until(lambda n=name: len(lab.garps(n, "192.0.2.103")) == 4, what="four gratuitous ARPs")  # type: ignore[misc]

    def found(name: str) -> tuple[object, object]:
        adverts = {advert.vrid: (advert.priority, advert.interval) for advert in lab.adverts(name)}
        return adverts, sorted(held for held in lab.hosts[name].addresses("eth0") if held.startswith("192.0.2.10"))

    assert found("d1") == found("d2")
    assert found("d1")[0] == {1: (115, 0.1), 2: (120, 0.1), 3: (100, 0.1), 4: (100, 0.1), 5: (100, 1.0)}
