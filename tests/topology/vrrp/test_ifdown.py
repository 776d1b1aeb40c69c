"""The own address of a master goes: the backup takes over after its skew time, but only if the link goes down too."""

from __future__ import annotations

import time

import pytest

from tests.topology.helpers.daemons import KEEPALIVED, OURS
from tests.topology.helpers.lab import CALM, URGENT, VIP, Lab, instance, sync_group

pytestmark = pytest.mark.root

SIX = "fe80::100"
OWN = {VIP: "192.0.2.1/24", SIX: "fe80::ff:fe00:1/64"}


@pytest.mark.parametrize(
    ("lost", "more", "backup"),
    [
        (VIP, "", OURS),
        (SIX, "use_vmac", OURS),
        pytest.param(VIP, "use_vmac", KEEPALIVED, marks=pytest.mark.keepalived),
        pytest.param(SIX, "", KEEPALIVED, marks=pytest.mark.keepalived),
    ],
)
def test_a_sync_group_moves_only_if_the_link_goes_down(lab: Lab, lost: str, more: str, backup: str) -> None:
    def conf(priority: int, more: str) -> str:
        settings = {"priority": priority, "interval": CALM, "more": more}
        six = instance("VI_6", vrid=52, vips=(f"{SIX}/64",), **settings)
        return URGENT + sync_group("G", "VI_1", "VI_6") + instance(**settings) + six

    def priorities(vrid: int, since: float) -> list[int]:
        return [advert.priority for advert in lab.tap.adverts(vrid, since=since)]

    def run(script: str) -> float:
        began = time.time()
        lab.hosts["d1"].run("chrt", "-r", "10", "sh", "-ec", script)  # a busy machine must not delay its steps
        return began

    lab.start("d1", OURS, conf(150, more))
    lab.until_master("d1")
    lab.start("d2", backup, conf(100, f"{more}\ndown_timer_adverts 100"))  # only priority 0 lets it take over
    lab.until_backup("d2")

    remove = f"ip address del {OWN[lost]} dev eth0; sleep 0.03"
    began = run(f"{remove}; ip address add {OWN[lost]} dev eth0 {'nodad' if lost == SIX else ''}")
    for vrid in (51, 52):
        lab.until(lambda vrid=vrid: priorities(vrid, began).count(150) > 5, what="d1 advertises normally again")
        assert [priority for priority in priorities(vrid, began) if priority != 150] == [0]
    assert lab.holders() == lab.holders(SIX) == ["d1"]

    run(f"{remove}; ip link set eth0 down")
    lab.until(lambda: lab.holders() == lab.holders(SIX) == ["d2"], what="d2 has taken over")
