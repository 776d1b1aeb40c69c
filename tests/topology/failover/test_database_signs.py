"""Real daemons find the signs of stored data, also on the other director, and work with earlier releases."""

from __future__ import annotations

import os
import signal
import threading
from pathlib import Path

import pytest

from pyvrrp import api
from pyvrrp.time_units import SECOND
from tests.releases import LAST_VERSION
from tests.topology.helpers.commands import add_release
from tests.topology.helpers.daemons import OURS, pyvrrp
from tests.topology.helpers.lab import CALM, Lab, instance

pytestmark = pytest.mark.root

PROMOTION = 'notify_master "/bin/true pg_ctl promote"'
"""It only looks like one."""


def start_pair(lab: Lab, master: str, backup: str, *, of_backup: str = "") -> str:
    """Returns the socket of the master."""
    link = "keep_connections\n"
    lab.start("d1", master, instance(priority=150, interval=CALM, more=link))
    lab.start("d2", backup, instance(interval=CALM, more=link + of_backup))
    lab.until_master("d1")
    lab.until(lambda: all(daemon.count_connected() for daemon in lab.daemons.values()), what="they are connected")
    return lab.daemons["d1"].socket


def test_only_the_standby_has_the_script(lab: Lab) -> None:
    master = start_pair(lab, OURS, OURS, of_backup=PROMOTION)
    sign = r"on 192\.0\.2\.2, notify_master \S+ changes the role of a database with pg_ctl promote"
    with pytest.raises(api.RefusedError, match=sign):
        api.failover_test("VI_1", socket=master)
    with pytest.raises(api.RefusedError, match=sign):
        api.failover("VI_1", drain=10 * SECOND, force=True, socket=master)
    assert "MASTER" not in lab.daemons["d2"].log()

    assert api.failover("VI_1", drain=10 * SECOND, allow_database=True, socket=master).master == "192.0.2.2"
    with pytest.raises(api.RefusedError, match=sign):
        api.resume("VI_1", drain=10 * SECOND, socket=master)
    assert lab.daemons["d1"].instance("VI_1")["gives_way"]
    assert api.resume("VI_1", drain=10 * SECOND, allow_database=True, socket=master)
    lab.until_master("d1")

    lab.until(lab.daemons["d1"].count_connected, what="they are connected again")
    report = api.failover_test("VI_1", ports=[], force=True, allow_database=True, socket=master)
    assert report.ending is api.Ending.PASSED


@pytest.mark.parametrize("standby", [OURS, pytest.param(LAST_VERSION, marks=pytest.mark.release)])
def test_a_busy_standby_is_not_promoted(
    lab: Lab, standby: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    if standby != OURS:
        add_release(standby, tmp_path, monkeypatch)
    master = start_pair(lab, OURS, standby, of_backup=PROMOTION)

    def knows_release() -> bool:
        return any(other["units"] is not None for other in lab.daemons["d1"].show()["other_directors"] or ())

    lab.until(knows_release, what="the standby has reported its units")
    supervisor = lab.daemons["d2"].pid
    os.kill(supervisor, signal.SIGSTOP)
    waking = threading.Timer(5, os.kill, (supervisor, signal.SIGCONT))
    waking.start()
    try:
        with pytest.raises(api.RefusedError, match=r"in front of a database: on 192\.0\.2\.2, notify_master"):
            api.failover_test("VI_1", ports=[], socket=master)
    finally:
        waking.join()
    assert "MASTER" not in lab.daemons["d2"].log()


@pytest.mark.release
@pytest.mark.parametrize(
    ("programs", "options"),
    [((OURS, LAST_VERSION), ()), ((LAST_VERSION, OURS), ()), ((LAST_VERSION, OURS), ("--allow-database",))],
)
def test_a_director_with_the_last_release(
    lab: Lab, programs: tuple[str, str], options: tuple[str, ...], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    add_release(LAST_VERSION, tmp_path, monkeypatch)
    master = start_pair(lab, *programs)
    for command in ("failover --drain 10s", "resume --drain 10s", "failover --test --port none"):
        lab.until(lab.daemons["d1"].count_connected, what="they are connected")
        done = pyvrrp(*command.split(), *options, "--socket", master)
        assert done.returncode == 0, done.stdout + done.stderr
    lab.until_master("d1")
