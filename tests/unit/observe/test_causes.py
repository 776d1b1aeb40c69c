"""The causes of an event are sentences, and none is given twice."""

import re

import pytest

from pyvrrp.core.notes import Kind
from pyvrrp.core.vrrp.snapshot import TEST_OVER, Cause, sentence_of
from pyvrrp.observe.events import Event, chain_of_causes, describe_as_cause

FAILOVER = "an operator ran pyvrrp failover"
EXIT = "the script ended with exit status 3"
SCRIPT = Event(at=0, kind=Kind.TRACKER, subject="fit", text="script fails", causes=(EXIT,))


@pytest.mark.parametrize("cause", Cause)
def test_each_reason_for_a_change_of_state_has_a_subject(cause):
    assert re.fullmatch(r"(the|there|this|an?|our) \S+ .+: a detail", sentence_of(cause, "a detail"))


def test_no_operator_has_ended_a_test():
    assert sentence_of(Cause.FAILOVER, TEST_OVER) == "the failover test is over"


@pytest.mark.parametrize(
    ("kind", "subject", "text", "sentence"),
    [
        (Kind.STATE, "web", "MASTER to FAULT", "web changed from MASTER to FAULT"),
        (Kind.PRIORITY, "web", "priority 150 to 50", "the priority of web changed from 150 to 50"),
        (Kind.TRACKER, "load", "file is now -5", "the file load is now -5"),
        (Kind.TRACKER, "nginx", "process does not run", "the process nginx does not run"),
        (Kind.TRACKER, "web", "unit not active", "the unit web is not active"),
        (Kind.TRACKER, "peer", "bfd down", "the BFD session peer is down"),
        (Kind.SERVER, "10.0.0.1:80", "DOWN in the pool of A", "10.0.0.1:80 went DOWN in the pool of A"),
        (Kind.QUORUM, "A", "has lost its quorum", "A: has lost its quorum"),
        (Kind.WORKER, "vrrp", "worker was killed", "the vrrp worker was killed"),
        (Kind.RELOAD, "", "reload begins", "a reload began"),
        (Kind.COMMAND, "", "pyvrrp server add 10.0.0.1:80", "an operator ran pyvrrp server add 10.0.0.1:80"),
        (Kind.COMMAND, "", "pyvrrp failover: refused", "the daemon refused pyvrrp failover"),
        (Kind.DAEMON, "", "pyvrrpd stops", "pyvrrpd stops"),
    ],
)
def test_an_event_as_the_cause_of_another_one(kind, subject, text, sentence):
    assert describe_as_cause(kind, subject, text) == sentence


@pytest.mark.parametrize(
    ("why", "earlier", "chain"),
    [
        ("", None, ()),
        (FAILOVER, None, (FAILOVER,)),
        (FAILOVER, "pyvrrp failover web --force", (f"{FAILOVER} web --force",)),
        (FAILOVER, "pyvrrp drain web", (FAILOVER, "an operator ran pyvrrp drain web")),
        ("", SCRIPT, ("the script fit fails", EXIT)),
        ("track_script fit fails", SCRIPT, ("track_script fit fails", EXIT)),
        ("track_script fitter fails", SCRIPT, ("track_script fitter fails", "the script fit fails", EXIT)),
    ],
)
def test_a_chain_has_each_cause_once(why, earlier, chain):
    if isinstance(earlier, str):
        earlier = Event(at=0, kind=Kind.COMMAND, subject="", text=earlier)
    assert chain_of_causes(why, earlier) == chain
