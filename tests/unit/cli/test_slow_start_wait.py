"""`undrain --wait` in a pool with `slow_start`, with a real balancer and a simulated clock."""

from __future__ import annotations

from collections.abc import Callable
from types import SimpleNamespace

import pytest

from pyvrrp.cli import drain, server_reader
from pyvrrp.model.config import Config
from pyvrrp.observe.codec import to_json
from pyvrrp.observe.server_report import Reading, report_on
from pyvrrp.supervision.reload.overrides import apply_drain
from pyvrrp.time_units import SECOND
from tests.unit.core.lvs.helpers.samples import RS1, RS3
from tests.unit.core.lvs.helpers.slow_pools import DURATION, A, B, BalancerWithKernel, C, pool

SERVER = str(RS3)
LIMIT = 10
"""The seconds of `--wait`: less than the slow start."""


def with_drain(configuration: Config) -> Config:
    return apply_drain(configuration, {SERVER: []})


class Master:
    def __init__(self, capsys: pytest.CaptureFixture[str]) -> None:
        self._capsys = capsys
        self.file = pool()
        self.director = BalancerWithKernel(with_drain(self.file))
        self.plan: dict[int, Callable[[], object]] = {0: self.apply_order}
        """What happens how many seconds after the daemon has got the command."""
        self.undrained_at: int | None = None
        self.problem = ""

    def apply_order(self) -> None:
        self.director.load(self.file)

    def fall_silent(self) -> None:
        self.problem = "the master does not answer"

    def answer_again(self) -> None:
        self.problem = ""

    @property
    def waited(self) -> int:
        assert self.undrained_at is not None
        return (self.director.at - self.undrained_at) // SECOND

    def sleep(self, _: float) -> None:
        self.director.wait(1)
        if self.undrained_at is not None:
            self._follow_plan()

    def call(self, *_: object, **__: object) -> bool:
        self.undrained_at = self.director.at
        self._follow_plan()
        return {"was_drained": True, "confirmations": None}

    def _follow_plan(self) -> None:
        if self.waited in self.plan:
            self.plan[self.waited]()

    def report(self, *_: object) -> object:
        report = report_on(self.director.balancer.snapshot(None), SERVER, None, self.director.at)
        return to_json(Reading(problem=self.problem) if self.problem else Reading(reports=(report,)))

    def undrain(self, status: int, wait: int | None = LIMIT * SECOND) -> str:
        assert drain.undrain(SERVER, wait=wait, socket=None, netns=None) == status
        return " ".join("".join(self._capsys.readouterr()).split())


@pytest.fixture
def master(monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]) -> Master:
    master = Master(capsys)
    status = SimpleNamespace(instances=())
    for name in ("daemon_to_change", "find_daemon"):
        monkeypatch.setattr(drain, name, lambda **_: SimpleNamespace(path="", status=status))
    monkeypatch.setattr(drain, "call", master.call)
    monkeypatch.setattr(server_reader, "run_command", master.report)
    monkeypatch.setattr(server_reader.time, "monotonic", lambda: master.director.at / SECOND)
    monkeypatch.setattr(server_reader.time, "sleep", master.sleep)
    return master


def test_it_waits_for_the_whole_weight_beyond_its_limit(master: Master) -> None:
    said = master.undrain(0)
    assert said.endswith(f"Waiting 90 s for the slow start of {SERVER} {SERVER} has its whole weight")
    assert master.waited == DURATION
    assert master.director.in_kernel() == [10, 10, 10]


def test_without_the_option_it_returns_at_once(master: Master) -> None:
    master.undrain(0, wait=None)
    assert (master.waited, master.director.in_kernel()) == (0, [10, 10, 1])


@pytest.mark.parametrize("file", [pool(seconds=0), pool(C)], ids=["no keyword", "no warm server"])
def test_without_a_slow_start_it_returns_at_once(master: Master, file: Config) -> None:
    master.file, master.director = file, BalancerWithKernel(with_drain(file))
    assert "slow start" not in master.undrain(0)
    assert master.waited == 0


def test_it_returns_when_the_failure_of_another_server_ends_the_slow_start(master: Master) -> None:
    master.plan[20] = lambda: master.director.dead.add(RS1)
    assert master.undrain(0).endswith("has its whole weight")
    assert master.waited == 21


def test_it_waits_for_a_master_that_gets_the_order_late_and_through_a_failover(master: Master) -> None:
    master.plan = {5: master.apply_order, 20: master.fall_silent, 40: master.answer_again}
    master.undrain(0)
    assert master.waited == 5 + DURATION


def interrupt(_: Master) -> None:
    raise KeyboardInterrupt


@pytest.mark.parametrize(
    ("event", "status", "waited", "text"),
    [
        (lambda master: master.director.dead.add(RS3), 1, 21, "is down (TCP_CHECK: refused). It is not drained"),
        (lambda master: master.director.load(with_drain(pool())), 1, 20, "was drained again during its slow start"),
        (lambda master: master.director.load(pool(A, B)), 1, 20, "was removed before the end of its slow start"),
        (Master.fall_silent, 1, DURATION + LIMIT, "the master does not answer. The server is undrained"),
        (interrupt, 130, 20, "is undrained, and its slow start continues"),
    ],
    ids=["down", "drained", "removed", "silent master", "Ctrl-C"],
)
def test_it_fails(master: Master, event: Callable[[Master], object], status: int, waited: int, text: str) -> None:
    master.plan[20] = lambda: event(master)
    assert text in master.undrain(status)
    assert master.waited == waited


@pytest.mark.parametrize("is_silent", [False, True])
def test_it_fails_if_the_master_never_gets_the_order(master: Master, is_silent: bool) -> None:
    master.plan = {0: master.fall_silent} if is_silent else {}
    assert ("does not answer" if is_silent else "is still drained on the master after 10s") in master.undrain(1)
    assert master.waited == LIMIT
