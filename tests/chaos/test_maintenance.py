"""Histories of maintenance for CI. Their drains are long, so that a fault differs clearly from a stall."""

from __future__ import annotations

import pytest

from tests.chaos.helpers.sequences import replay
from tests.topology.helpers.lab import SLACK

HISTORIES = {
    "the proxy of the new master dies during a draining restart": (
        "mode=weight drain_timeout=600; judge; restart d1; draining d1; proxy d2 dies"
    ),
    "a director in maintenance stands in for one that has lost power": (
        "drain_timeout=4 vip_lifetime=5 family=6; judge; failover d1 600; draining d1; poweroff d2; served; start d2"
    ),
    "a drain with a virtual MAC address behind a switch that floods": (
        "use_vmac=1 flood=1; judge; failover d1 600; draining d1"
    ),
    "a restart that keeps the state during a drain": (
        "keep_state=1 mode=preempt; judge; failover d1 600; draining d1; restart d1; served; draining d1"
    ),
    "the other director restarts during a failover test": "drain_timeout=4; judge; test d1 4; wait 2; restart d2",
}
"""The settings, and the steps."""


@pytest.mark.root
@pytest.mark.parametrize("history", HISTORIES.values(), ids=HISTORIES)
def test_new_clients_are_served(history: str) -> None:
    failure = replay("maintenance", f"begin slack={SLACK} {history}; judge".split("; "))
    assert failure is None, f"{failure}\n{failure.report}"
