"""The verdicts of the lab with many directors, with a simulated client."""

import asyncio
import sys
import time
from collections import Counter
from pathlib import Path

import pytest

LAB = Path(__file__).resolve().parents[3] / "examples" / "lab"


@pytest.fixture
def lab_modules(monkeypatch):
    """Lets a test import the modules of the lab, whose names are too common to stay."""
    monkeypatch.syspath_prepend(str(LAB))
    yield
    for path in LAB.glob("*.py"):
        sys.modules.pop(path.stem, None)


@pytest.mark.slow
@pytest.mark.parametrize("lost", [0, 1])
async def test_late_answers_pass_and_lost_ones_fail(lab_modules, monkeypatch, lost):
    """On a busy machine, the client opens few connections in its first seconds."""
    from control import RATE, Request
    from ecmp_control import EcmpControl
    from ecmp_scenario import EcmpScenario

    lab = EcmpControl(["pyvrrpd"], fast=True, kind="bird", patient=True)

    async def start_client():
        lab.open, lab.answered = lab.crowd, float("inf")

    def answer():
        now = time.monotonic()
        lab.requests += [Request(now, now, name) for name in ["rs1"] * 2 * RATE + [None] * lost]

    monkeypatch.setattr(lab, "start_client", start_client)
    monkeypatch.setattr(lab, "shares", Counter)
    asyncio.get_running_loop().call_later(2.5, answer)
    result = await EcmpScenario(lab).traffic()
    assert result.text.endswith(f"{2 * RATE} new ones answered, {lost} lost")
    assert result.ok == (not lost)
