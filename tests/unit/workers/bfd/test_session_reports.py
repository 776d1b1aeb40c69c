"""Reports of the bfd worker to workers that track its sessions."""

from __future__ import annotations

import asyncio
import socket

import pytest

from pyvrrp.runtime.session_lines import SessionLines
from pyvrrp.workers.bfd.session_reports import ReportReceiver, ReportSender
from tests.waiting import eventually


class Line:
    def __init__(self):
        self.near, self.far = socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)
        self.states = {}
        self.reported = []

    def sender(self):
        made = ReportSender(self.near, lambda: [(name, *state) for name, state in self.states.items()])
        made.begin(asyncio.get_running_loop())
        return made

    def receiver(self):
        made = ReportReceiver(self.far, lambda *report: self.reported.append(report))
        made.begin(asyncio.get_running_loop())
        return made

    def close(self):
        loop = asyncio.get_running_loop()
        for end in (self.near, self.far):
            loop.remove_reader(end)
            loop.remove_writer(end)
            end.close()


@pytest.fixture
async def line():
    made = Line()
    yield made
    made.close()


async def test_a_worker_gets_all_reports_and_then_changes(line) -> None:
    line.states = {"A": (True, ""), "B": (None, "not up yet")}
    sender = line.sender()
    receiver = line.receiver()
    await eventually(lambda: receiver.known == line.states)
    sender.send([("B", True, "")])
    await eventually(lambda: line.reported[-1] == ("B", True, ""))
    sender.send([("B", True, "")])
    sender.send([("A", False, "gone")])
    await eventually(lambda: line.reported[-1] == ("A", False, "gone"))
    assert [report[0] for report in line.reported].count("B") == 2, "what is known is not reported again"


async def test_a_worker_that_starts_later_requests_all_reports(line) -> None:
    line.sender()
    line.states = {"A": (False, "x")}
    receiver = line.receiver()
    await eventually(lambda: receiver.known == line.states)


async def test_a_new_session_does_not_replace_a_known_state(line) -> None:
    """A successor of the bfd worker that lost its snapshot begins with sessions that may still come up."""
    receiver = line.receiver()
    receiver.known = {"A": (True, "")}
    line.states = {"A": (None, "not up yet")}
    line.sender().send([("C", True, "")])
    await eventually(lambda: "C" in receiver.known)
    assert receiver.known["A"] == (True, "")
    receiver.keep({"A"})
    assert set(receiver.known) == {"A"}


async def test_a_worker_that_does_not_read_delays_nothing(line) -> None:
    sender = line.sender()
    for number in range(20_000):
        sender.send([(f"S{number % 500}", bool(number % 3), "x" * 50)])
    receiver = line.receiver()
    expected = {f"S{number % 500}": (bool(number % 3), "x" * 50) for number in range(20_000)}
    await eventually(lambda: receiver.known == expected)


def test_each_worker_has_its_socket() -> None:
    lines = SessionLines()
    assert len(lines.ends("vrrp")) == len(lines.ends("checkers")) == 1
    assert len(set(lines.ends("bfd") + lines.ends("vrrp") + lines.ends("checkers"))) == 4
    for pair in lines._pairs.values():
        for end in pair:
            end.close()
