"""run_unit with a program that answers on the system bus as systemd does."""

from __future__ import annotations

import os
import signal
import threading
import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.topology.helpers.daemons import OURS, Daemon, crash, pyvrrp
from tests.topology.helpers.fake_systemd import Systemd, bus
from tests.topology.helpers.lab import VIP, Lab, instance
from tests.topology.helpers.private_bus import Bus

pytestmark = pytest.mark.root

__all__ = ["bus"]
UNIT = "dhcp.service"


class Units(Systemd):
    """systemd with one unit that is enabled, and therefore runs after the boot."""

    def __init__(self, bus: Bus, file: Path) -> None:
        self.file = file
        super().__init__(bus, file)

    def set(self, state: str) -> None:
        self.write(f"{UNIT} {state}\n")
        self.signal(signal.SIGHUP)

    def signal(self, number: int) -> None:
        if self._process is not None:
            self._process.send_signal(number)

    @property
    def state(self) -> str:
        return dict(line.split() for line in self.file.read_text().splitlines()).get(UNIT, "")

    @property
    def calls(self) -> list[str]:
        path = Path(f"{self.file}.calls")
        return path.read_text().splitlines() if path.exists() else []

    def has_settled(self, state: str) -> bool:
        """The unit is in this state, and nobody has started or stopped it for a second."""
        return self.state == state and time.time() - Path(f"{self.file}.calls").stat().st_mtime > 1


@pytest.fixture
def units(lab: Lab, bus: Bus, tmp_path: Path) -> Iterator[Units]:
    bus.start()
    made = Units(bus, tmp_path / "units")
    try:
        lab.until(lambda: bus.has("org.freedesktop.systemd1"), what="systemd is on the bus")
        yield made
    finally:
        made.stop()


def kill_worker(daemon: Daemon) -> None:
    worker = daemon.worker_pids()["vrrp"]
    crash(worker)


def test_the_unit_runs_on_the_master_only(lab: Lab, units: Units) -> None:
    lab.start("d2", OURS, instance(priority=200))
    lab.until_master("d2")
    lab.start("d1", OURS, instance(priority=100, more=f"run_unit {UNIT}"))
    lab.until(lambda: units.state == "inactive", what="the unit that the boot has started is stopped")
    lab.daemons["d2"].process.terminate()
    lab.until_master("d1")
    lab.until(lambda: units.state == "active", what="the unit runs on the master")
    calls = units.calls
    done = pyvrrp("restart", "--socket", lab.daemons["d1"].socket)
    assert done.returncode == 0, done.stderr
    assert "runs again" in done.stdout
    assert units.calls == calls, "a restart does not touch the unit"
    units.set("failed")
    lab.until(lambda: units.state == "active", what="the unit is started again")
    assert "ResetFailedUnit dhcp.service" in units.calls
    lab.daemons["d1"].process.terminate()
    lab.until(lambda: units.state == "inactive", what="the unit stops with the daemon")


def test_one_of_two_directors_runs_its_unit(lab: Lab, units: Units) -> None:
    """The boot has started the unit of both."""
    units.write("one.service active\ntwo.service active\n")
    lab.start("d1", OURS, instance(priority=200, more="run_unit one"))
    lab.start("d2", OURS, instance(priority=100, more="run_unit two"))

    def running() -> list[str]:
        return [line.split(".")[0] for line in units.file.read_text().splitlines() if line.endswith(" active")]

    def command(*words: str) -> None:
        done = pyvrrp(*words, "--socket", lab.daemons["d1"].socket)
        assert done.returncode == 0, done.stderr

    lab.until_master("d1")  # d2 stops its unit as soon as it starts
    lab.until(lambda: running() == ["one"], what="only the unit of the master runs")
    command("failover")
    lab.until(lambda: running() == ["two"], what="the unit moves at a failover by command")
    command("resume")
    lab.until(lambda: running() == ["one"], what="it returns with the mastership")
    lab.reload("d1", instance(priority=50, more="run_unit one"))
    lab.until(lambda: running() == ["two"], what="it moves at a reload that changes the master")
    lab.daemons["d2"].process.kill()
    lab.until(lambda: running() == ["one"], what="it moves if the other daemon is killed")


def test_the_unit_stops_when_two_masters_hear_each_other(lab: Lab, units: Units) -> None:
    """The VRRP worker of the weaker one dies at this moment, so that its state does not change from MASTER."""
    units.set("inactive")
    lab.set_isolated(True)
    lab.start("d1", OURS, instance(priority=50, version=2, interval=1, more=f"run_unit {UNIT}"))
    lab.start("d2", OURS, instance(priority=200, version=2, interval=1))
    lab.until(lambda: lab.holders() == ["d1", "d2"] and units.state == "active", what="both are master")
    kill_worker(lab.daemons["d1"])
    lab.set_isolated(False)
    lab.until(lambda: lab.holders() == ["d2"], what="one is master")
    lab.until(lambda: units.state == "inactive", what="its unit is stopped")


def test_the_unit_starts_when_all_addresses_are_there(lab: Lab, units: Units) -> None:
    """The kernel refuses one of them at the takeover."""
    units.set("inactive")
    lab.hosts["d1"].set_sysctls("net.ipv6.conf.eth0.disable_ipv6=1")
    late = "virtual_ipaddress_excluded {\n        fd00::10/64\n    }"
    lab.start("d1", OURS, instance(more=f"run_unit {UNIT}\n    {late}"))
    daemon = lab.daemons["d1"]
    waits = "waits until all virtual addresses are there"
    lab.until(lambda: [unit["text"] for unit in daemon.show()["units"]] == [waits], what="the status says why")
    lab.hosts["d1"].set_sysctls("net.ipv6.conf.eth0.disable_ipv6=0")
    lab.until(lambda: units.state == "active", what="the unit runs")


def test_a_stopped_unit_is_rarely_asked_for(lab: Lab, units: Units) -> None:
    """A question loads the unit, and systemd then reports changes of others."""
    units.set("inactive")
    lab.start("d2", OURS, instance(priority=200))
    lab.until_master("d2")
    lab.start("d1", OURS, instance(priority=100, more=f"run_unit {UNIT}\n    down_timer_adverts 100"))
    questions = Path(f"{units.file}.questions")
    lab.until(lambda: questions.exists() and lab.daemons["d1"].show()["units"], what="the unit is known")
    time.sleep(2)
    assert len(questions.read_text().splitlines()) < 10


def test_the_unit_of_a_removed_instance_stops_at_a_restart(lab: Lab, units: Units, tmp_path: Path) -> None:
    """systemd is busy meanwhile."""
    units.set("inactive")
    other = instance("other", vrid=52, vips=("192.0.2.101/24",))
    lab.start("d1", OURS, instance(more=f"run_unit {UNIT}"), other)
    daemon = lab.daemons["d1"]
    lab.until(lambda: units.state == "active", what="the unit runs on the master")
    daemon.conf.write_text(other)
    units.signal(signal.SIGSTOP)
    timer = threading.Timer(2, units.signal, (signal.SIGCONT,))
    timer.start()
    done = pyvrrp("restart", "--socket", daemon.socket)
    timer.join()
    assert done.returncode == 0, done.stderr
    lab.until(lambda: units.state == "inactive", what="the unit stops")


def test_what_killed_processes_leave_is_removed_by_systemd(lab: Lab, units: Units) -> None:
    """It runs the program with --release after each stop (ExecStopPost=)."""
    units.set("inactive")
    before = lab.hosts["d1"].run("ip", "-brief", "link")
    conf = instance(priority=255, more=f"use_vmac\n    run_unit {UNIT}")
    lab.start("d1", OURS, conf)
    lab.until(lambda: units.state == "active", what="the unit runs on the master")
    lab.kill("d1")
    assert units.state == "active"
    assert lab.hosts["d1"].holds(VIP)
    lab.start("d1", OURS, conf, flags=("--release",))
    assert lab.daemons["d1"].process.wait(60) == 0
    assert units.state == "inactive"
    assert not lab.hosts["d1"].holds(VIP)
    assert lab.hosts["d1"].run("ip", "-brief", "link") == before


def test_the_last_of_quick_changes_counts(lab: Lab, units: Units, tmp_path: Path) -> None:
    """The state changes every 30 ms, and a start or a stop takes 50 ms."""
    fault = tmp_path / "fault"
    fault.write_text("0")
    tracked = f"track_file fault {{\n    file {fault}\n}}\n"
    more = f"track_file {{\n        fault\n    }}\n    run_unit {UNIT}"
    units.set("inactive")
    lab.start("d1", OURS, tracked, instance(priority=255, more=more))
    lab.until(lambda: units.state == "active", what="the unit runs on the master")
    for last in (1, 0, 1, 0):
        for number in range(20 + last):
            fault.write_text(str(1 - number % 2))
            time.sleep(0.03)
        wanted = "inactive" if last else "active"
        lab.until(lambda wanted=wanted: units.has_settled(wanted), what=f"the unit stays {wanted}")


def test_a_new_worker_does_not_touch_the_unit_unless_another_director_may_be_master(lab: Lab, units: Units) -> None:
    units.set("inactive")
    lab.start("d1", OURS, instance(priority=100, version=2, interval=3, more=f"run_unit {UNIT}"))
    lab.until(lambda: units.calls[-1:] == [f"StartUnit {UNIT}"], within=60, what="the unit runs on the master")
    calls, daemon = units.calls, lab.daemons["d1"]

    kill_worker(daemon)
    lab.until(lambda: daemon.instance("VI_1")["cause"] == "worker restarted", what="a new worker is master")
    assert units.calls == calls
    daemon.reload(instance(priority=100, more=f"run_unit {UNIT}"))  # now another director would take over in 0.3 s
    lab.until(
        lambda: (daemon.instance("VI_1")["version"], daemon.instance("VI_1")["state"]) == (3, "MASTER"),
        what="the director is master again",
    )
    kill_worker(daemon)
    lab.until(lambda: f"StopUnit {UNIT}" in units.calls, what="the unit stops with its addresses")
    os.kill(daemon.pid, signal.SIGKILL)
    lab.until(lambda: units.state == "inactive", what="the unit stops with the daemon")


def test_a_unit_that_does_not_start_is_shown(lab: Lab, units: Units) -> None:
    lab.start("d1", OURS, instance(priority=100, more="run_unit broken"))
    daemon = lab.daemons["d1"]
    shown = {"owner": "VI_1", "unit": "broken.service", "is_well": False, "text": "should run, but is failed"}
    shown["phase"] = "failed"
    lab.until(lambda: daemon.show()["units"] == [shown], what="the status says it")
    assert lab.holders() == ["d1"], "the election does not depend on the unit"
    lab.until(lambda: units.calls.count("StartUnit broken.service") > 2, what="it is tried again")


def test_a_unit_that_cannot_start_moves_the_address(lab: Lab, units: Units) -> None:
    """If the director tracks it."""
    track = "vrrp_track_unit own {\n    unit broken\n}\n"
    lab.start("d1", OURS, track, instance(priority=200, more="run_unit broken\n    track_unit {\n        own\n    }"))
    lab.until_master("d1")
    lab.start("d2", OURS, instance(priority=100, more="run_unit two"))
    lab.until(lambda: lab.holders() == ["d2"], within=60, what="the other director has the address")
    lab.until(lambda: "two.service active" in units.file.read_text(), what="its unit runs")
    assert lab.daemons["d1"].instance("VI_1")["gives_way"] == "track_unit own not active"


def test_a_machine_without_a_system_bus(lab: Lab, bus: Bus) -> None:
    lab.start("d1", OURS, instance(priority=100, more=f"run_unit {UNIT}"))
    lab.until(lambda: lab.daemons["d1"].show().get("units"), what="the status says it")
    (shown,) = lab.daemons["d1"].show()["units"]
    assert "there is no system bus" in shown["text"]
