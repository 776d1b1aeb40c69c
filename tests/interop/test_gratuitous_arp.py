"""Number and times of gratuitous ARP packets and unsolicited neighbor advertisements."""

from __future__ import annotations

import itertools

import pytest

from tests.interop.helpers.forging import Forged
from tests.topology.helpers.daemons import KEEPALIVED, OURS
from tests.topology.helpers.lab import URGENT, VIP, Lab, instance
from tests.topology.helpers.tap import Garp

pytestmark = pytest.mark.root

OTHER = "192.0.2.101"
MAC4 = "00:00:5e:00:01:33"


APART = 0.5
"""Seconds: packets with a longer pause between them were not sent together."""


def defs(text: str) -> str:
    return f"global_defs {{\n{text}\n}}\n"


def least(program: str, all_of_them: int) -> int:
    """The smallest number of packets. keepalived 2.2.7 loses some that have to wait, but its intervals are right."""
    return all_of_them if program == OURS else 3


def gaps(garps: list[Garp]) -> list[float]:
    """The pauses between packets. One is shorter than planned if the packet before it was late."""
    return [later.at - earlier.at for earlier, later in itertools.pairwise(garps)]


def test_repeats_and_refreshes(lab: Lab, program: str) -> None:
    """Two packets at once, two after a second, and then one each second."""
    more = "garp_master_repeat 2\n garp_master_delay 1\n garp_master_refresh 1\n garp_master_refresh_repeat 1\n"
    lab.start("d1", program, URGENT, instance(priority=150, more=more))
    lab.until_master("d1")
    lab.until(lambda: len(lab.garps("d1")) >= 6, what="bursts and refreshes")
    found = lab.garps("d1")[:6]
    first, second, _, _, last = gaps(found)
    assert first < APART < second
    assert last > APART or program == KEEPALIVED
    assert all(garp.broadcast for garp in found)


BOTH = f"{VIP}/24", f"{OTHER}/24"
AWAY = "198.51.100.100"
CASES = {
    "two bursts": ("", "garp_master_repeat 2\n garp_master_delay 1", BOTH, False),
    "for all": ("vrrp_garp_master_repeat 3\nvrrp_garp_master_delay 1\nvrrp_garp_master_refresh 4", "", BOTH, False),
    "refreshed": ("", "garp_master_delay 0\n garp_master_refresh 1\n garp_master_refresh_repeat 2", BOTH, False),
    "least": ("vrrp_min_garp", "", BOTH, False),
    "least but": ("vrrp_min_garp", "garp_master_repeat 3\n garp_master_delay 1", BOTH, False),
    "least, for all but": ("vrrp_min_garp\nvrrp_garp_master_repeat 3", "", BOTH, False),
    "no repeats": ("", "garp_master_repeat 0\n garp_master_delay 1", BOTH, False),
    "elsewhere": ("", "garp_master_delay 0\n garp_extra_if all 1", (f"{VIP}/24", f"{AWAY}/24 dev eth1"), False),
    "weaker": ("", "garp_master_delay 0\n garp_lower_prio_repeat 2\n garp_lower_prio_delay 1", BOTH, True),
    "weaker, for all": (
        "vrrp_garp_lower_prio_repeat 1\nvrrp_garp_lower_prio_delay 1",
        "garp_master_delay 0",
        BOTH,
        True,
    ),
    "lower priority, default": ("", "garp_master_repeat 3\n garp_master_delay 1", BOTH, True),
    "lower priority, switched off": ("", "garp_master_delay 0\n garp_lower_prio_repeat 0", BOTH, True),
}


@pytest.mark.keepalived
@pytest.mark.parametrize("case", CASES)
@pytest.mark.parametrize("lab", [{"segments": 2}], indirect=True)
def test_announcements_have_the_number_and_times_of_keepalived(lab: Lab, case: str) -> None:
    """Both directors are masters, on separate ports.

    The packets of each address are counted from the first advertisement, or from that of the lower priority.
    """
    definitions, more, vips, weaker = CASES[case]
    lab.set_isolated(True)
    for name, program in (("d1", OURS), ("d2", KEEPALIVED)):
        lab.start(name, program, URGENT, defs(definitions), instance(priority=150, vips=vips, more=more))
    lab.until(lambda: lab.adverts("d1") and lab.adverts("d2"), what="both are masters")
    if weaker:
        weak = "192.0.2.99"
        lab.net.switch.add_address("br0", f"{weak}/24")
        wait = 2.5  # the bursts of the beginning are over
        lab.until(
            lambda: all(lab.adverts(n)[-1].at - lab.adverts(n)[0].at > wait for n in lab.hosts), what="time passes"
        )
        Forged(priority=50, source=weak, vips=(VIP, OTHER)).send(lab.net.switch, "br0")
        lab.until(lambda: lab.tap.adverts(source=weak), what="it is on the wire")
        since = dict.fromkeys(lab.hosts, lab.tap.adverts(source=weak)[0].at)
    else:
        since = {n: lab.adverts(n)[0].at for n in lab.hosts}
    span = 2.5
    lab.until(lambda: all(lab.adverts(n)[-1].at - since[n] > span + APART for n in lab.hosts), what="time passes")

    def bursts(name: str, segment: int, address: str) -> list[list[float]]:
        found: list[list[float]] = []
        for garp in lab.garps(name, address, since=since[name], segment=segment):
            at = garp.at - since[name]
            if found and at - found[-1][-1] < APART:
                found[-1].append(at)
            elif at < span:
                found.append([at])
        return found

    for segment, address in ((0, VIP), (0, OTHER), (1, AWAY)):
        ours, theirs = bursts("d1", segment, address), bursts("d2", segment, address)
        assert list(map(len, ours)) == list(map(len, theirs)), f"{address}: {ours} {theirs}"
        for mine, other in zip(ours, theirs, strict=True):
            assert abs(mine[0] - other[0]) < APART, f"{address}: {ours} {theirs}"


def test_min_garp(lab: Lab, program: str) -> None:
    """One packet for each address, and no repetition."""
    lab.start("d1", program, defs("vrrp_min_garp"), instance(priority=150, vips=(f"{VIP}/24", f"{OTHER}/24")))
    lab.until_master("d1", OTHER)
    lab.until(lambda: lab.garps("d1", OTHER), what="they are announced")
    lab.holds_for(
        lambda: len(lab.garps("d1")) == len(lab.garps("d1", OTHER)) == 1, seconds=1, what="no more than one each"
    )


def test_vrrp_garp_interval(lab: Lab, program: str) -> None:
    vips = (f"{VIP}/24", f"{OTHER}/24")
    more = "garp_master_repeat 3\n garp_master_delay 0\n"
    lab.start("d1", program, URGENT, defs("vrrp_garp_interval 0.1"), instance(priority=150, vips=vips, more=more))
    lab.until_master("d1")
    lab.until(lambda: len(lab.tap.garps(mac=lab.mac("d1"))) >= least(program, 6), what="three of each")
    found = lab.tap.garps(mac=lab.mac("d1"))
    assert {garp.address for garp in found} == {VIP, OTHER}
    assert min(gaps(found)) > 0.1 / 2


@pytest.mark.parametrize("lab", [{"segments": 2}], indirect=True)
def test_a_group_of_interfaces_has_one_interval(lab: Lab, program: str) -> None:
    group = "garp_group {\ngarp_interval 0.2\ninterfaces {\neth0\neth1\n}\n}\n"
    more = "garp_master_repeat 2\n garp_master_delay 0\n"
    lab.start(
        "d1",
        program,
        URGENT,
        group,
        instance(priority=150, more=more),
        instance("VI_2", priority=150, vrid=52, device="eth1", vips=("198.51.100.100/24",), more=more),
    )

    def announced() -> list[Garp]:
        found = [garp for segment, tap in enumerate(lab.taps) for garp in tap.garps(mac=lab.mac("d1", segment))]
        return sorted(found, key=lambda garp: garp.at)

    lab.until(lambda: len(announced()) >= least(program, 4), what="two of each")
    assert {garp.address for garp in announced()} == {VIP, "198.51.100.100"}
    assert min(gaps(announced())) > 0.2 / 2


def test_vrrp_gna_interval(lab: Lab, program: str) -> None:
    def usable() -> bool:
        return "fe80" in lab.hosts["d1"].run("ip", "-6", "addr", "show", "dev", "eth0", "scope", "link", "-tentative")

    lab.until(usable, what="a link-local address")
    vips = ("fe80::55/64", "2001:db8::100/64")
    more = "garp_master_repeat 2\n garp_master_delay 0\n"
    lab.start("d1", program, URGENT, defs("vrrp_gna_interval 0.1"), instance(priority=150, vips=vips, more=more))
    lab.until_master("d1", "2001:db8::100")
    lab.until(lambda: len(lab.tap.garps(mac=lab.mac("d1"))) >= least(program, 4), what="two of each")
    assert min(gaps(lab.tap.garps(mac=lab.mac("d1")))) > 0.1 / 2


def test_gratuitous_arp_with_vmac_xmit_base(lab: Lab) -> None:
    """No advertisements are sent from the VMAC, so gratuitous ARP must tell switches its port. 2.2.7 sends none."""
    more = "use_vmac\n vmac_xmit_base\n garp_master_repeat 1\n garp_master_delay 0\n"
    more += " garp_extra_if all 1\n"
    lab.start("d1", OURS, URGENT, instance(priority=150, more=more))
    lab.until(lambda: len(lab.tap.garps(VIP, mac=MAC4)) >= 4, what="one each second")
    assert all(gap > APART for gap in gaps(lab.tap.garps(VIP, mac=MAC4))[1:])
