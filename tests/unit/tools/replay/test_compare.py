"""A replay compares decisions, not the text of log lines."""

import re
from dataclasses import replace

import pytest

from pyvrrp.core.lvs.messages import ReportIpvs
from pyvrrp.core.notes import Level, Log
from pyvrrp.core.vrrp.messages import AddAddresses, ReportTransition, SendGratuitousArps
from pyvrrp.core.vrrp.snapshot import Cause, Transition
from pyvrrp.record.object_json import to_graph
from pyvrrp.tools.replay.compare import find_difference
from tests.conformance.helpers.play import vip

MOVED = Transition(instance="V", at=5, old="BACKUP", new="MASTER", cause=Cause.MASTER_DOWN, detail="long", priority=100)
ADDED = AddAddresses("V", (vip("192.0.2.1/24"), vip("192.0.2.2/24")))
ACTIONS = [Log(Level.INFO, "one"), ReportTransition(MOVED), ADDED, ReportIpvs("no IPVS")]


def recorded(actions):
    return None if actions is None else list(map(to_graph, actions))


@pytest.mark.parametrize(
    "now",
    [
        ACTIONS,
        ACTIONS[1:],
        [*ACTIONS, Log(Level.ERROR, "two")],
        [ReportTransition(replace(MOVED, detail="worded differently")), ADDED, ReportIpvs("IPVS is missing")],
    ],
)
def test_the_same_decisions(now):
    assert find_difference(recorded(ACTIONS), now) is None


@pytest.mark.parametrize(
    ("now", "difference"),
    [
        ([ReportTransition(replace(MOVED, priority=99)), *ACTIONS[2:]], r"action 1 .* differs in transition.priority"),
        ([ReportTransition(replace(MOVED, cause=Cause.STALLED)), *ACTIONS[2:]], r"differs in transition.cause"),
        ([ACTIONS[1], AddAddresses("V", ADDED.addresses[:1]), ACTIONS[3]], r"action 2 .* differs in addresses"),
        ([ACTIONS[1], SendGratuitousArps("V", ADDED.addresses, 1), ACTIONS[3]], r"differs in kind"),
        ([*ACTIONS[:3], ReportIpvs(None)], r"differs in problem"),
        (ACTIONS[:3], "3 actions in the recording, 2 in this replay"),
        (None, "in the recording the code did not fail"),
    ],
)
def test_other_decisions(now, difference):
    found = find_difference(recorded(ACTIONS), now)
    assert found is not None
    assert re.search(difference, found), found


def test_new_attributes_of_actions_are_not_differences():
    graph = to_graph(SendGratuitousArps("V", ADDED.addresses, 5))
    del graph["repeat"]
    assert find_difference([graph], [SendGratuitousArps("V", ADDED.addresses, 3)]) is None


def test_a_decision_that_raised_an_exception_both_times():
    assert find_difference(None, None) is None
    assert find_difference(None, ACTIONS) == "in the recording the code failed"
