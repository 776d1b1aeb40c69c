"""Two instances in a sync group, on two segments: both are always master on the same director."""

from __future__ import annotations

from functools import partial

import pytest

from tests.interop.conftest import Pair
from tests.topology.helpers.lab import CALM, VIP, VIP_2, Lab, instance, master_down, sync_group

pytestmark = [pytest.mark.root, pytest.mark.parametrize("lab", [{"segments": 2}], indirect=True)]


def conf(priority: int, more: str = "", interval: float = 0.1) -> str:
    outside = {"vrid": 52, "device": "eth1", "vips": (f"{VIP_2}/24",)}
    return (
        sync_group("G", "INSIDE", "OUTSIDE")
        + instance("INSIDE", priority=priority, more=more, interval=interval)
        + instance("OUTSIDE", priority=priority, more=more, interval=interval, **outside)  # type: ignore[arg-type]
    )


def elect(lab: Lab, pair: Pair, more: str = "") -> None:
    lab.start("d1", pair.d1, conf(150, more))
    until_both(lab, "d1")
    lab.start("d2", pair.d2, conf(100, more))
    lab.until(lambda: lab.daemons["d2"].log().count("Entering BACKUP STATE") >= 2, what="d2 is backup")


def until_both(lab: Lab, name: str) -> None:
    lab.until_master(name, VIP)
    lab.until_master(name, VIP_2)


def test_both_move_when_the_master_dies(peaceful: Lab, pair: Pair) -> None:
    lab = peaceful
    elect(lab, pair)
    lab.kill("d1")
    lab.until(lambda: lab.hosts["d2"].holds(VIP) and lab.hosts["d2"].holds(VIP_2), what="d2 has both")


def test_both_move_when_the_master_stops(peaceful: Lab, pair: Pair) -> None:
    lab = peaceful
    elect(lab, pair)
    lab.stop("d1")
    until_both(lab, "d2")
    for segment in (0, 1):
        assert lab.adverts("d1", segment=segment)[-1].priority == 0


@pytest.mark.parametrize("segment", [0, 1], ids=["inside", "outside"])
def test_a_fault_of_one_member_moves_both(peaceful: Lab, pair: Pair, segment: int) -> None:
    lab = peaceful
    elect(lab, pair)
    pulled = lab.set_cable("d1", segment, up=False)
    until_both(lab, "d2")
    # On the other segment it sends priority 0.
    assert [advert.priority for advert in lab.adverts("d1", segment=1 - segment, since=pulled)][-1] == 0
    lab.set_cable("d1", segment, up=True)
    until_both(lab, "d1")


def test_both_members_return_to_the_higher_priority(peaceful: Lab, pair: Pair) -> None:
    lab = peaceful
    lab.start("d2", pair.d2, conf(100))
    until_both(lab, "d2")
    lab.start("d1", pair.d1, conf(150))
    until_both(lab, "d1")


def test_nopreempt_applies_to_the_group(peaceful: Lab, pair: Pair) -> None:
    lab = peaceful
    lab.start("d2", pair.d2, conf(100, "nopreempt", CALM))
    until_both(lab, "d2")
    lab.start("d1", pair.d1, conf(150, "nopreempt", CALM))
    lab.until_backup("d1")
    wait = 2 * master_down(150, interval=CALM)
    lab.holds_for(lambda: lab.holders(VIP) == lab.holders(VIP_2) == ["d2"], seconds=wait, what="d2 keeps both")


def test_gratuitous_arp_for_all_members_after_a_partition(lab: Lab, pair: Pair) -> None:
    """Hosts on the other segment may also have learnt the MAC address of the second master."""
    lab.start("d1", pair.d1, conf(150, "garp_master_delay 0\n garp_lower_prio_repeat 3\n garp_lower_prio_delay 1"))
    until_both(lab, "d1")
    began = lab.start("d2", pair.d2, instance("INSIDE", priority=100, interval=0.02))

    def met() -> bool:
        """Repeat the partition until d1 receives the master with the lower priority before that master receives d1."""
        lab.set_isolated(True)
        lab.until(lambda: lab.holders() == ["d1", "d2"], what="two masters inside")
        lab.set_isolated(False)
        lab.until_master("d1")
        return "lower priority" in lab.daemons["d1"].log()

    lab.until(met, what="d1 receives the master with the lower priority")

    def announced(segment: int) -> list[float]:
        return [garp.at for garp in lab.garps("d1", (VIP, VIP_2)[segment], since=began, segment=segment)]

    def has_second_burst(segment: int) -> bool:
        """The delay counts from the decision, and a busy machine may send the first burst late."""
        times = announced(segment)
        return len(times) >= 6 and times[-1] - times[0] > 0.5

    for segment in (0, 1):
        lab.until(partial(has_second_burst, segment), what="the second burst comes a second later")
    assert lab.holders(VIP_2) == ["d1"]
