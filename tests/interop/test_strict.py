"""vrrp_strict with packets, compared with keepalived. tests/unit/config/vrrp tests its effect on keywords."""

from __future__ import annotations

import pytest

from tests.interop.helpers.forging import Forged
from tests.interop.helpers.pairs import reaches, until_reached
from tests.topology.helpers.daemons import OURS
from tests.topology.helpers.lab import URGENT, VIP, Lab, instance

pytestmark = pytest.mark.root

STRICT = "strict_mode on\n"
QUIET = "garp_master_delay 0\n"


def start(lab: Lab, program: str, priority: int, more: str, interval: float = 0.1) -> None:
    text = instance(priority=priority, interval=interval, more=more).replace("    state BACKUP\n", "")
    lab.start("d1", program, URGENT, text)
    lab.until_master("d1")


@pytest.mark.parametrize(
    ("priority", "more", "open_"),
    [(100, "", False), (100, "accept", True), (255, "", True), (100, "use_vmac", False)],
    ids=["other", "accept", "owner", "vmac"],
)
def test_packets_to_the_virtual_address(lab: Lab, program: str, priority: int, more: str, open_: bool) -> None:
    start(lab, program, priority, STRICT + more)
    until_reached(lab, lab.address("d1"))
    if open_:
        until_reached(lab, VIP)
    else:
        assert not reaches(lab.hosts["d2"], VIP)


def test_advertisements_are_sent_from_the_virtual_mac_address(lab: Lab, program: str) -> None:
    start(lab, program, 100, STRICT + "use_vmac\n vmac_xmit_base")
    lab.until(lambda: len(lab.adverts("d1")) >= 3, what="d1 advertises")
    assert {advert.mac for advert in lab.adverts("d1")} == {"00:00:5e:00:01:33"}


@pytest.mark.parametrize("more", [STRICT, ""], ids=["strict", "plain"])
def test_a_master_with_a_lower_priority_is_not_answered(lab: Lab, program: str, more: str) -> None:
    """Without vrrp_strict, the master answers at once with an advertisement and gratuitous ARP."""
    start(lab, program, 100, more + QUIET, interval=2)
    lab.until(lambda: len(lab.adverts("d1")) >= 2, what="d1 advertises")
    lab.until(lambda: len(lab.garps("d1")) == 5, what="it has sent gratuitous ARP")
    last = lab.adverts("d1")[-1]
    Forged(priority=50, source=lab.address("d2"), interval=2).send(lab.hosts["d2"])
    lab.until(lambda: "lower priority" in lab.daemons["d1"].log(), what="d1 has received it")
    if more == STRICT:
        assert lab.next_advert("d1", after=last).at - last.at > 1.5, "in its rhythm"
        assert len(lab.garps("d1")) == 5
    else:
        forged = lab.adverts("d2")[0]
        assert lab.next_advert("d1", after=forged).at - forged.at < 0.5, "at once"
        lab.until(lambda: len(lab.garps("d1")) == 10, what="it sends gratuitous ARP again")


@pytest.mark.parametrize(
    ("more", "ignores"),
    [(STRICT, True), ("owner_ignore_adverts\n", True), (STRICT + "owner_ignore_adverts off\n", False), ("", False)],
    ids=["strict", "word", "strict-off", "plain"],
)
def test_the_owner_ignores_another_owner(lab: Lab, more: str, ignores: bool) -> None:
    """keepalived 2.2.7 does not have owner_ignore_adverts. Without it, the lower address becomes backup."""
    start(lab, OURS, 255, more)
    for _ in range(5):
        seen = len(lab.adverts("d1"))
        Forged(priority=255, source=lab.address("d2")).send(lab.hosts["d2"])
        if not ignores:
            lab.until_backup("d1")
            return
        lab.until(lambda n=seen: len(lab.adverts("d1")) > n, what="d1 continues")  # type: ignore[misc]
    assert lab.holders() == ["d1"]
    assert lab.daemons["d1"].log().count("Entering MASTER STATE") == 1
