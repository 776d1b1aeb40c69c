"""Each edge of the transition table, caused by a packet, the end of a timer or a stop."""

from __future__ import annotations

import pytest

from pyvrrp.core.bfd.transitions import STATE_NAMES, TABLE, TRIGGERS, Trigger, describe_diagnostic
from pyvrrp.time_units import SECOND
from pyvrrp.wire.bfd import SessionState
from tests.unit.core.bfd.helpers.link import packet, pair

WAYS = {
    SessionState.DOWN: (),
    SessionState.INIT: (SessionState.DOWN,),
    SessionState.UP: (SessionState.DOWN, SessionState.UP),
}
"""The neighbor's packets that lead to each state."""


@pytest.mark.parametrize("state", WAYS, ids=lambda state: state.name)
@pytest.mark.parametrize("kind", Trigger, ids=lambda kind: kind.name)
def test_each_trigger_in_each_state(state, kind) -> None:
    link, a, _ = pair()
    a.start()
    for step in WAYS[state]:
        a.receive(packet(a, step))
    assert a.view().state == STATE_NAMES[state]
    since = len(a.actions)
    if kind is Trigger.STOPPED:
        a.stop()
    elif kind is Trigger.EXPIRED:
        link.run(10 * SECOND)
    else:
        a.receive(packet(a, next(state for state, reached_kind in TRIGGERS.items() if reached_kind is kind)))
    edge = TABLE.get((state, kind))
    changes = [action.transition for _, action in a.actions[since:] if type(action).__name__ == "ReportTransition"]
    if edge is None:
        assert changes == []
        return
    assert [(change.old, change.new) for change in changes] == [(STATE_NAMES[state], STATE_NAMES[edge.target])]
    reported = a.sent()[-1][1]
    assert (reported.state, reported.diagnostic) == (edge.target, edge.diagnostic)


def test_names_of_diagnostics() -> None:
    assert describe_diagnostic(1) == "Control Detection Time Expired"
    assert describe_diagnostic(30) == "diagnostic 30"
