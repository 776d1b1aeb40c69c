"""Real clients that wait meet a failover, with `reset_broken_connections` and with keepalived.

`python -m tests.bench.resets clients` prints the times of this table.
"""

from __future__ import annotations

from contextlib import ExitStack
from pathlib import Path

import pytest

from tests.topology.helpers.real_waiters import CLIENTS, EVENTS, RealWaiters
from tests.waiting import until

pytestmark = [pytest.mark.root, pytest.mark.release]


@pytest.fixture(autouse=True)
def own_state_directories(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delenv("STATE_DIRECTORY")  # each machine has its own /var/lib


@pytest.mark.parametrize("event", EVENTS)
def test_each_client_learns_of_the_failover(tmp_path: Path, event: str) -> None:
    with ExitStack() as stack:
        site = RealWaiters(tmp_path, stack, with_keepalived=False)
        assert site.play(event, seconds=20).keys() == {name for name, _ in CLIENTS.values()}
        if event != "power loss":
            until(lambda: not site.has_lock(), "the database has released the lock of the session")


@pytest.mark.keepalived
@pytest.mark.parametrize("event", EVENTS)
def test_with_keepalived_they_keep_waiting(tmp_path: Path, event: str) -> None:
    with ExitStack() as stack:
        site = RealWaiters(tmp_path, stack, with_keepalived=True)
        assert site.play(event, seconds=10) == {}
        until(lambda: site.has_vip("b"), "b is master")
        if event != "power loss":
            assert site.has_lock()
