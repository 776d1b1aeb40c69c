"""The failover lab on five kernels, which the provisioning scripts of vagrant/ set up.

pyvrrpd and keepalived are a pair: each of them fails and takes over. tests/lab runs the acts with two pyvrrpd, and
tests/interop has all takeovers of all pairs, in one kernel each.
"""

from __future__ import annotations

import asyncio
import os
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from examples.lab.tracebacks import find_tracebacks
from tests.cluster.helpers.kernels import ROOT, Kernels
from tests.topology.helpers.daemons import BIN, OURS, PROGRAMS

sys.path.insert(0, str(ROOT / "examples/lab"))

import remote  # type: ignore[import-not-found]
import run_local  # type: ignore[import-not-found]

pytestmark = pytest.mark.root

PYVRRPD = f"{BIN / OURS} --log-file=/run/lab.log"
KEEPALIVED = f"{PROGRAMS['keepalived']} -G"
PAIRS = {"ours with keepalived": {"director1": PYVRRPD, "director2": KEEPALIVED}}
if os.environ.get("PYVRRP_CONTROL"):
    PAIRS["keepalived with ours"] = {"director1": KEEPALIVED, "director2": PYVRRPD}
    PAIRS["ours"] = {"director1": PYVRRPD, "director2": PYVRRPD}
ACTS = [
    *("election", "pool", "traffic", "test", "cut-off", "kill", "return"),
    *("stop", "restart", "power-off", "power-on", "unplug", "plug"),
]


@pytest.fixture(params=list(PAIRS))
def kernels(request: pytest.FixtureRequest, tmp_path: Path, high_priority: None) -> Iterator[Kernels]:
    kernels = Kernels(tmp_path, PAIRS[request.param])
    try:
        yield kernels
    finally:
        kernels.close()


class RecordedLab(remote.RemoteControl):  # type: ignore[misc]
    """Stores the events instead of printing them."""

    def __init__(self, machines: Kernels) -> None:
        super().__init__(machines)
        self.events: list[dict[str, Any]] = []

    def emit(self, event: str, **members: object) -> None:
        self.events.append({"event": event, **members})


def test_all_acts_succeed(kernels: Kernels) -> None:
    async def run() -> tuple[int, list[dict[str, Any]]]:
        await kernels.start()
        lab = RecordedLab(kernels)
        scenario = remote.RemoteScenario(lab)
        scenario.chosen = ACTS
        return await run_local.run(lab, scenario), lab.events

    status, events = asyncio.run(run())
    acts = {event["key"]: event for event in events if event["event"] == "done"}
    report = "\n".join(f"{'' if act['ok'] else 'NOT '}held: {act['title']}: {act['text']}" for act in acts.values())
    assert [key for key, act in acts.items() if not act["ok"]] == [], report
    assert list(acts) == ACTS, report
    assert status == 0
    assert (acts["test"]["took"] is None) == (kernels.daemons["director1"] == KEEPALIVED), "only keepalived skips it"
    log = "\n".join(event["line"] for event in events if event["event"] == "log")
    assert "Entering MASTER STATE" in log
    assert not find_tracebacks(log), log
