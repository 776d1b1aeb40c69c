"""The IPVS table while no checkers worker runs: it stays, and a stop or a reload removes what is not needed."""

from __future__ import annotations

import contextlib
import os
import signal
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.topology.helpers import daemons
from tests.topology.helpers.daemons import OURS, Daemon
from tests.topology.helpers.net import Host, Net
from tests.topology.helpers.process_limit import ProcessLimit
from tests.waiting import until

pytestmark = [pytest.mark.uml, pytest.mark.root]
COST = 15

TIMEOUTS = "global_defs {\n lvs_timeouts tcp 901\n}\n"


def server(address: str) -> str:
    return (
        f"virtual_server {address} 80 {{\n lvs_sched rr\n lvs_method NAT\n protocol TCP\n"
        " real_server 10.71.12.11 80 {\n }\n}\n"
    )


def services(host: Host) -> list[str]:
    return [line.split()[2] for line in host.run("ipvsadm", "-Sn").splitlines() if line.startswith("-A")]


@pytest.fixture
def director() -> Iterator[Host]:
    with contextlib.closing(Net()) as net:
        yield net.add_host("director")


@pytest.fixture
def limit(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[ProcessLimit]:
    made = ProcessLimit()
    monkeypatch.setitem(daemons.PROGRAMS, OURS, made.wrap(daemons.PROGRAMS[OURS], tmp_path))
    yield made
    made.allow()


def start(director: Host, directory: Path) -> Daemon:
    """Start a daemon with two virtual servers. A third one belongs to another program."""
    director.run("ipvsadm", "-A", "-t", "10.77.0.9:80")
    daemon = Daemon(OURS, director, directory, TIMEOUTS + server("10.77.0.1") + server("10.77.0.2"))
    until(lambda: len(services(director)) == 3, "the virtual servers", describe=daemon.log)
    until(lambda: "Startup complete" in daemon.log(), "the end of the start", describe=daemon.log)
    return daemon


def lose_worker(daemon: Daemon, directory: Path, limit: ProcessLimit) -> None:
    limit.forbid()
    os.kill(int((directory / "director.checkers.pid").read_text()), signal.SIGKILL)
    until(lambda: "cannot be started" in daemon.log(), "the failed start is logged", describe=daemon.log)


def test_a_stop_without_a_worker_removes_our_services(director: Host, tmp_path: Path, limit: ProcessLimit) -> None:
    before = director.run("ipvsadm", "-L", "--timeout")
    with start(director, tmp_path) as daemon:
        lose_worker(daemon, tmp_path, limit)
        assert len(services(director)) == 3, "connections go on"
        assert daemon.stop() == 0
        assert services(director) == ["10.77.0.9:80"]
        assert director.run("ipvsadm", "-L", "--timeout") == before
        assert "Traceback" not in daemon.log()


def test_a_reload_without_a_worker_removes_dropped_services(
    director: Host, tmp_path: Path, limit: ProcessLimit
) -> None:
    with start(director, tmp_path) as daemon:
        lose_worker(daemon, tmp_path, limit)
        daemon.reload(TIMEOUTS + server("10.77.0.2"))
        until(lambda: "Reload complete" in daemon.log(), "the reload", describe=daemon.log)
        limit.allow()
        until(lambda: sorted(services(director)) == ["10.77.0.2:80", "10.77.0.9:80"], "the rest", describe=daemon.log)
        assert daemon.stop() == 0
        assert services(director) == ["10.77.0.9:80"]
