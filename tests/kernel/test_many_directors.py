"""`examples/lab/run --ecmp` in short: two directors behind a router, and connections that survive each change."""

from __future__ import annotations

import json
import subprocess
import sys
from pathlib import Path

import pytest

from examples.lab.tracebacks import find_tracebacks

pytestmark = [pytest.mark.uml, pytest.mark.root]
LAB = Path(__file__).resolve().parents[2] / "examples" / "lab"


@pytest.mark.release
def test_connections_survive_when_directors_leave_and_return() -> None:
    acts = "drain,undrain,kill"
    command = [sys.executable, LAB / "run_local.py", "--routing", "bird", "--fast", "--patient", "--acts", acts]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    events = [json.loads(line) for line in done.stdout.splitlines()]
    results = {event["key"]: event for event in events if event["event"] == "done"}
    log = "\n".join(event["line"] for event in events if event["event"] == "log")

    for result in results.values():  # first, because the lab ends early if an act fails
        assert (result["ok"], result["lost"] or 0, result["cut"] or 0) == (True, 0, 0), f"{result['text']}\n{log}"
    assert list(results) == ["start", "traffic", *acts.split(",")], f"{done.stderr}\n{log}"
    assert (done.returncode, events[-1]["left"]) == (0, [])
    assert not find_tracebacks(log)
