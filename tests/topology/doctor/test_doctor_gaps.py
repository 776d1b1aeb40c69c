"""`doctor` notices takeovers from a master that never stopped, and its advice prevents the next one."""

from __future__ import annotations

import re

import pytest

from tests.topology.helpers.daemons import OURS
from tests.topology.helpers.findings import doctor, of
from tests.topology.helpers.lab import Lab, instance, sync_group

pytestmark = pytest.mark.root


def group(priority: int, line: str = "") -> tuple[str, ...]:
    common = {"priority": priority, "interval": 0.2, "more": f"nopreempt\n{line}"}
    second = instance("VI_2", vrid=52, vips=("2001:db8::10/64",), **common)
    return sync_group("G", "VI_1", "VI_2"), instance(**common), second


def test_the_advice_prevents_the_next_takeover(lab: Lab) -> None:
    lab.start("d1", OURS, *group(150))
    lab.until_master("d1")
    lab.start("d2", OURS, *group(100))
    for _ in range(2):
        lab.until(lambda: lab.daemons["d2"].instance("VI_2")["master_priority"] == 150, what="d2 follows d1")
        lab.until_master("d1", lasting=0.5)
        lab.set_isolated(True)
        lab.until(lambda: len(lab.holders()) == 2, lasting=0.2, what="d2 takes over")
        lab.set_isolated(False)
        lab.until_master("d1")
    [notice] = of(doctor(lab.hosts["d2"], "--listen", "0"), "short-gaps")
    assert "took over VI_1 and VI_2 2 times" in notice["message"]

    line = re.search(r"`(down_timer_adverts \d+)`", str(notice))[1]
    lab.reload("d2", *group(100, line))
    lab.reload("d1", *group(150, line))
    lab.until(
        lambda: not of(doctor(lab.hosts["d2"], "--listen", "0"), "short-gaps", "not-loaded"), what="the notice ends"
    )
    lab.set_isolated(True)
    lab.holds_for(lambda: lab.holders() == ["d1"], seconds=1, what="d2 waits")
