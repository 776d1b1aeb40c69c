"""`undrain --wait` with a real balancer and a simulated clock, and `drain --wait` on a backup."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from types import SimpleNamespace

import pytest

from pyvrrp.cli import drain, server_reader
from pyvrrp.cli.server_reader import ServerReader
from pyvrrp.cli.server_waits import wait_for_clients
from pyvrrp.core.lvs.messages import CheckFinished, StartCheck
from pyvrrp.observe.codec import to_json
from pyvrrp.observe.control import SilentError
from pyvrrp.observe.server_report import Reading, ServerReport, UdpCounter, report_on
from pyvrrp.supervision.reload.overrides import apply_drain
from pyvrrp.time_units import SECOND
from tests.unit.config.helpers.files import loaded
from tests.unit.core.lvs.helpers.samples import Driver

SERVER = "10.0.0.1:80"
TCP = "TCP_CHECK {\nretry 3\n}\n"
HTTP = "HTTP_GET {\n" + "".join(f"url {{\npath /{name}\n}}\n" for name in "abc") + "}\n"
UNDRAINED = {"was_drained": True, "confirmations": None}
TRACKED = "track_file ready {\nfile /run/ready\n}\nbfd_instance peer {\nneighbor_ip 10.0.0.1\n}\n"


def configuration(checks: str, lines: str = "", *, drained: bool = True, address: str = "10.0.0.1"):
    pool = f"protocol TCP\nlb_algo rr\nlb_kind NAT\ndelay_loop 6\n{lines}\nreal_server {address} 80 {{\n{checks}}}\n"
    config = loaded(f"{TRACKED}virtual_server 192.0.2.10 80 {{\n{pool}}}\n").config
    return apply_drain(config, {SERVER: []} if drained else {})


class Daemon:
    def __init__(self, capsys: pytest.CaptureFixture[str]) -> None:
        self._capsys = capsys
        self.driver = Driver(configuration(TCP))
        self.fails: Callable[[StartCheck], bool] = lambda check: False
        self.meanwhile: Callable[[], object] = lambda: None
        self.commands: list[str] = []
        self.began = 0.0

    def start(self, *arguments: str, **options: bool) -> None:
        self.driver = Driver(configuration(*arguments, **options))
        self.sleep(60)

    def now(self) -> float:
        return self.driver.at / SECOND

    @property
    def waited(self) -> float:
        return self.now() - self.began

    def sleep(self, duration: float) -> None:
        self.meanwhile()
        self.driver.run_until(self.driver.at + max(1, round(duration * SECOND)), self.fails)

    def report(self, *_: object) -> object:
        return to_json(Reading(reports=(report_on(self.driver.balancer.snapshot(None), SERVER, None, self.driver.at),)))

    def undrain(self, wait: int | None, status: int) -> str:
        self.began = self.now()
        assert drain.undrain(SERVER, wait=wait and wait * SECOND, socket=None, netns=None) == status
        assert self.commands == ([] if status else ["undrain"])
        return " ".join("".join(self._capsys.readouterr()).split())


@pytest.fixture
def daemon(monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]) -> Daemon:
    daemon = Daemon(capsys)
    found = SimpleNamespace(path="", status=SimpleNamespace(instances=()))
    monkeypatch.setattr(drain, "daemon_to_change", lambda **_: found)
    monkeypatch.setattr(drain, "find_daemon", lambda **_: found)
    monkeypatch.setattr(drain, "call", lambda name, *_, **__: daemon.commands.append(name) or UNDRAINED)
    monkeypatch.setattr(server_reader, "run_command", daemon.report)
    monkeypatch.setattr(drain.time, "monotonic", daemon.now)
    monkeypatch.setattr(drain.time, "sleep", daemon.sleep)
    return daemon


@pytest.mark.parametrize("checks", [TCP, HTTP, TCP + HTTP], ids=["TCP", "HTTP", "both"])
@pytest.mark.parametrize("drained", [True, False])
def test_an_older_success_proves_nothing(daemon: Daemon, checks: str, drained: bool) -> None:
    daemon.start(checks, drained=drained)
    daemon.fails = lambda check: daemon.waited < 8
    assert "gets new connections again" in daemon.undrain(60, 0)
    assert 8 <= daemon.waited < 45


def test_a_check_that_began_before_the_command_does_not_count(daemon: Daemon) -> None:
    check = daemon.driver.next_check()
    daemon.driver.at += SECOND
    daemon.meanwhile = lambda: (
        daemon.waited == 1 and daemon.driver.handle(CheckFinished(daemon.driver.at, check.id, None))
    )
    assert "has not run again; wait longer than its delay_loop" in daemon.undrain(4, 1)


@pytest.mark.parametrize("path", ["/a", "/b", "/c"])
def test_each_url_must_pass(daemon: Daemon, path: str) -> None:
    daemon.start(HTTP)
    daemon.fails = lambda check: check.checker.urls[0].path == path
    assert "HTTP_GET 10.0.0.1:80 fails: refused. It stays drained" in daemon.undrain(60, 1)
    assert daemon.waited == pytest.approx(60)


def test_fail_open_does_not_count_as_up(daemon: Daemon) -> None:
    daemon.fails = lambda check: True
    daemon.start(TCP, "fail_open", drained=False)
    assert daemon.driver.weights == {SERVER: 1}
    assert "fails: refused. Nothing was changed" in daemon.undrain(20, 1)


@pytest.mark.parametrize(
    ("checks", "lines", "reason"),
    [
        ("", "", "10.0.0.1:80 has no health check"),
        ("FILE_CHECK {\ntrack_file ready\n}\n", "", "FILE_CHECK /run/ready counts as up"),
        ("BFD_CHECK {\nname peer\n}\n", "", "BFD_CHECK peer counts as up"),
        (TCP, "ha_suspend", "ha_suspend has stopped the checks"),
        (TCP, "ha_suspend\nalpha", "ha_suspend has stopped the checks"),
    ],
)
def test_it_does_not_wait_for_a_result_that_cannot_come(daemon: Daemon, checks: str, lines: str, reason: str) -> None:
    daemon.start(checks, lines)
    assert f"not verified: {reason}" in daemon.undrain(60, 0)
    assert daemon.waited == 0


def test_a_session_that_is_down_keeps_the_server_drained(daemon: Daemon) -> None:
    daemon.start("BFD_CHECK {\nname peer\nalpha\n}\n")
    assert "BFD_CHECK peer fails" in daemon.undrain(5, 1)


@pytest.mark.parametrize(
    ("checks", "address", "status", "text"),
    [("", "10.0.0.1", 0, "not verified"), (HTTP, "10.0.0.1", 0, "again"), (TCP, "10.0.0.2", 1, "has no real server")],
    ids=["check removed", "check replaced", "server removed"],
)
def test_it_follows_a_reload(daemon: Daemon, checks: str, address: str, status: int, text: str) -> None:
    daemon.fails = lambda check: not hasattr(check.checker, "urls")
    daemon.start(TCP)
    daemon.meanwhile = lambda: daemon.waited == 3 and daemon.driver.reload(configuration(checks, address=address))
    assert text in daemon.undrain(600, status)
    assert daemon.waited < 40


def test_ctrl_c_keeps_the_server_drained(daemon: Daemon) -> None:
    def interrupt() -> None:
        raise KeyboardInterrupt

    daemon.meanwhile = interrupt
    assert "stays drained" in daemon.undrain(60, 130)


def test_without_a_wait_a_server_that_is_down_is_not_said_to_get_connections(daemon: Daemon) -> None:
    daemon.fails = lambda check: True
    daemon.start(TCP)
    output = daemon.undrain(None, 0)
    assert "is no longer drained, but 10.0.0.1:80 is down (TCP_CHECK: refused)" in output
    assert "gets new connections" not in output


IDLE = ServerReport(director="192.0.2.1", pools=1)
SILENT = None
NO_MASTER = Reading(problem="the master does not answer")


@pytest.mark.parametrize(
    ("reports", "status", "took", "text"),
    [
        ([replace(IDLE, active=2), IDLE], 0, 1, "connections of the master 192.0.2.1"),
        ([replace(IDLE, active=2), SILENT, replace(IDLE, director="")], 0, 2, "this director, the new master"),
        ([replace(IDLE, is_settling=True), replace(IDLE, active=1), IDLE], 0, 2, ": 0"),
        ([replace(IDLE, is_settling=True)], 0, 9, "may be too low: after a failover"),
        ([replace(IDLE, doubt="the table is large")], 0, 0, "may be too low: the table is large"),
        ([replace(IDLE, undrained="FWM 7"), IDLE], 0, 1, ": 0"),
        ([replace(IDLE, undrained="FWM 7")], 1, 9, "is not drained in FWM 7 on the master 192.0.2.1"),
        ([replace(IDLE, active=1, counts_closed=True)], 1, 9, "until it is idle for 15 minutes"),
        ([SILENT], 5, 9, "no answer"),
        ([NO_MASTER, IDLE], 0, 1, ": 0"),
        ([NO_MASTER], 1, 9, "cannot count the clients"),
        ([replace(IDLE, udp=(UdpCounter("dns", 5, True),)), NO_MASTER], 1, 9, "cannot count the clients"),
    ],
)
def test_drain_waits_for_the_master(daemon: Daemon, monkeypatch, capsys, reports, status, took, text) -> None:
    """`reports` has one for each second. The last one stays."""

    def report(*_: object) -> object:
        current = reports[min(int(daemon.waited), len(reports) - 1)]
        if current is SILENT:
            raise SilentError("no answer")
        if current is NO_MASTER:
            return to_json(current)
        return to_json(Reading(reports=(current,), is_shared=True))

    monkeypatch.setattr(server_reader, "run_command", report)
    daemon.began = daemon.now()
    assert drain.prints_errors(wait_for_clients)(ServerReader("", SERVER, None), 9 * SECOND) == status
    assert daemon.waited == took
    assert text in " ".join("".join(capsys.readouterr()).split())


@pytest.mark.parametrize(("kind", "counts_closed"), [("NAT", False), ("DR", True), ("TUN", True)])
def test_only_nat_sees_that_the_server_closes_a_connection(kind: str, counts_closed: bool) -> None:
    lvs = Driver(configuration("", f"lb_kind {kind}")).balancer.snapshot(None)
    assert report_on(lvs, SERVER, None, 0).counts_closed == counts_closed
