"""Before a start, `doctor` asks for each VIP, or says that it could not."""

from __future__ import annotations

from ipaddress import ip_address

import pytest

from pyvrrp.errors import Severity
from pyvrrp.kernel.sockets import capture
from pyvrrp.reachability import neighborhood, pacing
from pyvrrp.tools.diagnosis import doctor
from pyvrrp.tools.diagnosis.neighbors import network
from pyvrrp.tools.diagnosis.neighbors.asking import Seen
from pyvrrp.wire import neighbors
from tests.fakes.packet_socket import FakeNetwork
from tests.unit.tools.diagnosis.helpers.examined import case_of
from tests.unit.tools.diagnosis.helpers.hosts import HOST, web

MAC = bytes.fromhex("020000000001")
LIMIT = "global_defs {\nvrrp_garp_interval 2\nvrrp_gna_interval 2\n}\n"


class Clock:
    """Time passes only while the probe waits."""

    def __init__(self) -> None:
        self.now = 1000.0
        self.tick = lambda: None

    def monotonic(self) -> float:
        return self.now

    def sleep(self, seconds: float) -> None:
        self.now += max(seconds, 0.25)
        self.tick()


@pytest.fixture
def clock(monkeypatch: pytest.MonkeyPatch) -> Clock:
    made = Clock()
    monkeypatch.setattr(neighborhood, "time", made)
    monkeypatch.setattr(pacing, "time", made)
    monkeypatch.setattr(capture.Capture, "frames", lambda self, seconds: made.sleep(seconds) or ())
    return made


@pytest.fixture
def wire(monkeypatch: pytest.MonkeyPatch, clock: Clock) -> FakeNetwork:
    made = FakeNetwork({"eth0": MAC})
    monkeypatch.setattr(capture, "PacketSocket", made.open)
    monkeypatch.setattr(pacing, "PacketSocket", made.open)
    return made


@pytest.fixture(autouse=True)
def only_the_network(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(doctor, "diagnose", lambda case, examinations: [])
    monkeypatch.setattr(doctor, "ask_vips", lambda case, ports: Seen())
    monkeypatch.setattr(doctor.gateway, "ask", lambda case, answers: ())


def unchecked_before_start(text: str) -> list[str]:
    case = case_of(text, HOST)
    case.before_start = True
    found, _ = doctor._examine_director(case, None, ())
    return [problem.message for problem in found if problem.severity is Severity.UNCHECKED]


@pytest.mark.parametrize("first", ["10.9.0.1", "fd00::1"])
@pytest.mark.parametrize(("limit", "count"), [(LIMIT, 30), ("", 400)], ids=["limit", "no limit"])
def test_each_vip_is_asked_for(wire: FakeNetwork, clock: Clock, first: str, limit: str, count: int) -> None:
    vips = [ip_address(first) + number for number in range(count)]
    began = clock.now
    assert unchecked_before_start(limit + web("\n".join(map(str, vips)))) == []
    assert {neighbors.question(MAC, vip) for vip in vips} <= {frame.data for frame in wire.sent}
    assert (clock.now - began >= 4 * count) == bool(limit)


def test_a_dead_neighbor_that_uses_up_the_limit_prevents_the_start(wire: FakeNetwork, clock: Clock) -> None:
    kernel = wire.open()
    request = neighbors.question(MAC, ip_address("192.0.2.99"), ip_address("192.0.2.1"))
    clock.tick = lambda: kernel.send("eth0", request)
    began = clock.now
    found = unchecked_before_start(LIMIT + web())
    kernel.close()
    assert found == ["whether another machine has 192.0.2.1 and 192.0.2.10"]
    assert network._TURN_TIMEOUT_SECONDS < clock.now - began < 2 * network._TURN_TIMEOUT_SECONDS


def test_a_terminal_shows_the_progress(
    wire: FakeNetwork, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(doctor, "_width", lambda file: 80)
    unchecked_before_start(LIMIT + web())
    lines = [line for line in capsys.readouterr().err.split("\r") if "left" in line]
    assert lines == [f"Searching for duplicate addresses: {left} left …" for left in (3, 1)]


@pytest.mark.parametrize(("count", "lines"), [(1, 0), (8, 3)])
def test_a_pipe_gets_lines_only_if_it_takes_long(
    wire: FakeNetwork,
    clock: Clock,
    capsys: pytest.CaptureFixture[str],
    monkeypatch: pytest.MonkeyPatch,
    count: int,
    lines: int,
) -> None:
    monkeypatch.setattr(doctor, "time", clock)
    unchecked_before_start(LIMIT + web("\n".join(f"192.0.2.{10 + number}" for number in range(count))))
    assert capsys.readouterr().err.count("# Searching for duplicate addresses") == lines
