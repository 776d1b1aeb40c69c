"""Recordings of BFD sessions."""

from __future__ import annotations

import asyncio

from pyvrrp.observe.control import RecordOptions
from pyvrrp.record.recorder import SIZE, Recorder
from pyvrrp.time_units import SECOND
from pyvrrp.tools.replay.recording import Recording
from pyvrrp.tools.replay.replay import replay
from tests.unit.core.bfd.helpers.link import connected, pair


def record(host, path):
    recorder = Recorder(
        RecordOptions(path=str(path), size=SIZE, duration=None),
        "bfd",
        host.machine,
        asyncio.get_running_loop(),
        lambda why: None,
    )
    host.handle = recorder.handle
    return recorder


def replayed(path):
    decisions = list(replay(Recording(path.read_bytes().splitlines())))
    assert [decision.difference for decision in decisions if decision.difference] == []
    return decisions


async def test_a_recording_from_start_to_stop(tmp_path) -> None:
    link, a, b = pair()
    recorder = record(a, tmp_path / "tape")
    a.start()
    b.start()
    link.run(3 * SECOND)
    link.up = False
    link.run(SECOND)
    a.receive(b"invalid")
    a.stop()
    recorder.finish("done")
    decisions = replayed(tmp_path / "tape")
    shown = [text for decision in decisions if decision.matters for text in decision.actions]
    assert "S goes from Up to Down: no packet from 192.0.2.2 for 0.15 s" in shown
    assert "S is reported down: no packet from 192.0.2.2 for 0.15 s" in shown
    assert any("7 bytes, too short" in decision.event for decision in decisions)
    assert all(decision.instances <= {"S"} for decision in decisions)


async def test_a_recording_of_a_running_worker(tmp_path) -> None:
    link, a, b = connected()
    recorder = record(a, tmp_path / "tape")
    b.stop()
    link.run(2 * SECOND)
    recorder.finish("done")
    assert any("AdminDown" in text for decision in replayed(tmp_path / "tape") for text in decision.actions)
