"""What people see of `dhcp_address`."""

from __future__ import annotations

from dataclasses import replace

import pytest

from pyvrrp.core.notes import Level
from pyvrrp.observe.layout import Style
from pyvrrp.observe.status import InternetSnapshot
from pyvrrp.observe.summary import Sentence, summarize
from tests.unit.observe.helpers.example_status import NOW, WORST
from tests.unit.observe.helpers.samples import ALONE, of

MASTER = InternetSnapshot(
    instance="VI_6",
    device="dhcp-eth1",
    is_here=True,
    address="203.0.113.57/24",
    router="203.0.113.1",
    at=NOW,
    end=NOW,
)


@pytest.mark.parametrize(
    ("changes", "text", "level"),
    [
        ({}, "203.0.113.57 from 203.0.113.1", Level.NOTICE),
        ({"problem": "it is slow"}, "203.0.113.57 from 203.0.113.1; it is slow", Level.WARNING),
        ({"router": None, "at": None}, "203.0.113.57", Level.NOTICE),
        ({"address": None}, "no address yet", Level.ERROR),
        ({"address": None, "problem": "eth1 is not connected"}, "no address: eth1 is not connected", Level.ERROR),
        ({"is_here": False}, "203.0.113.57 is known", Level.INFO),
        ({"is_here": False, "address": None}, "no address yet", Level.WARNING),
    ],
)
def test_its_state(changes: dict[str, object], text: str, level: Level) -> None:
    view = replace(MASTER, **changes).view
    assert (view.text, view.level, view.value) == (text, level, int("203" in text))


def test_the_first_lines_of_a_master_have_it() -> None:
    good = Sentence("The Internet connection has 203.0.113.57 from 203.0.113.1.", Style.GOOD)
    assert good in summarize(replace(WORST, internet=MASTER))
    bad = Sentence("The Internet connection has no address yet.", Style.BAD)
    master = of(replace(ALONE, name=MASTER.instance), internet=replace(MASTER, address=None))
    assert bad[:2] in [sentence[:2] for sentence in summarize(master)]
    assert "Internet" not in str(summarize(replace(WORST, internet=replace(MASTER, is_here=False))))


def test_the_first_lines_of_a_backup_say_that_it_is_not_ready() -> None:
    backup = replace(MASTER, is_here=False, address=None, problem="the worker does not work")
    text = "This backup is not ready for the Internet connection: the worker does not work."
    assert (text, Style.WARN) in [sentence[:2] for sentence in summarize(replace(WORST, internet=backup))]
