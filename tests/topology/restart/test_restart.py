"""``pyvrrp restart`` replaces the program of a running daemon without a failover."""

from __future__ import annotations

import os
import signal
import subprocess
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

import pyvrrp
from pyvrrp.observe.control import (
    RecordOptions,
    RecordRequest,
    RefusedError,
    read_status,
    request_recording,
    run_command,
)
from pyvrrp.runtime.exit_status import ExitStatus
from tests.releases import ROOT
from tests.topology.helpers.bfd_blocks import bfd, track
from tests.topology.helpers.commands import insert, install_program, program, replace_files, restart, watched_address
from tests.topology.helpers.daemons import BIN, OURS
from tests.topology.helpers.lab import URGENT, VIP, Lab, instance
from tests.topology.helpers.snmpd import KEEPALIVED_MIB, Snmpd
from tests.waiting import PAUSE

__all__ = ["program"]
pytestmark = pytest.mark.root


def install_version(program: Path, version: str) -> None:
    """Install another version of the whole package, as an upgrade does."""
    site = program.with_name("upgrade")
    replace_files(site, ROOT)
    init = site / "pyvrrp/__init__.py"
    init.write_text(init.read_text().replace(pyvrrp.__version__, version))
    install_program(program, site)


def test_a_master_stays_master_when_its_program_is_replaced(lab: Lab, program: Path) -> None:
    lab.start("d1", OURS, URGENT, instance(priority=150, interval=0.01, more="use_vmac\n    no_accept"))
    lab.until_master("d1")
    # One second: less than any start of a daemon takes.
    lab.start("d2", OURS, URGENT, instance(priority=100, interval=0.01, more="down_timer_adverts 100"))
    lab.until_backup("d2")
    daemon = lab.daemons["d1"]
    before, worker = daemon.instance("VI_1"), (lab.directory / "d1.vrrp.pid").read_text()
    install_version(program, "9.9")
    with watched_address(lab):
        assert restart(lab).startswith("pyvrrpd 9.9 runs instead of")

    after = daemon.instance("VI_1")
    assert (after["state"], after["since"]) == ("MASTER", before["since"])
    assert (lab.directory / "d1.vrrp.pid").read_text() != worker, "there is a new worker"
    lab.until(lambda: not Path(f"/proc/{worker.strip()}").exists(), what="the old worker has ended")
    assert not lab.adverts("d2"), "the backup has never taken over"
    assert {advert.priority for advert in lab.adverts("d1")} == {150}, "no advertisement of priority 0"
    assert daemon.log().count("Entering MASTER STATE") == 1
    assert "another program" not in daemon.log(), "the two workers leave each other's firewall rules alone"

    daemon.conf.write_text("vrrp_instance VI_1 {\n")
    assert f"{daemon.conf}:1:1: error: `vrrp_instance VI_1` is not closed" in restart(lab, status=1)
    program.write_text("#!/bin/sh\necho this cannot start >&2\nexit 1\n")
    assert "the new program cannot take over, and the daemon continues" in restart(lab, status=1)
    assert daemon.instance("VI_1")["state"] == "MASTER"
    lab.stop("d1")
    lab.until_master("d2")
    assert not lab.hosts["d1"].ledgers(), "the kernel settings are those from before"


def test_commands_wait_for_the_new_program(lab: Lab) -> None:
    lab.start("d1", OURS, instance(priority=150))
    lab.until_master("d1")
    daemon = lab.daemons["d1"]
    socket = daemon.socket
    before = daemon.instance("VI_1")["since"]
    daemon.conf.write_text(instance(priority=160))
    plan = restart(lab, "--plan")
    assert "priority 150 -> 160" in plan
    assert daemon.instance("VI_1")["priority"] == 150, "the plan changes nothing"
    with subprocess.Popen(
        [BIN / "pyvrrp", "restart", "--socket", socket], stdout=subprocess.PIPE, text=True
    ) as command:
        started = set()
        while command.poll() is None:
            status = read_status(socket, timeout=60)
            started.add(status.daemon.started)
            assert status.vrrp is not None
            assert [(shown.state, shown.since) for shown in status.vrrp.instances] == [("MASTER", before)]
            time.sleep(PAUSE)
        assert command.stdout is not None
        assert "priority 150 -> 160" in command.stdout.read()
    assert command.returncode == 0
    assert len(started) == 2, "both programs have answered"

    undo = [BIN / "pyvrrp", "reload", "--previous", "--socket", socket]
    done = subprocess.run(undo, capture_output=True, text=True, timeout=60, check=True)
    assert "priority 160 -> 150" in done.stdout, "the restart can be undone"
    daemon.conf.write_text("vrrp_instance VI_1 {\n")
    assert "`vrrp_instance VI_1` is not closed" in restart(lab, "--plan", status=1)
    restart(lab, status=1)
    assert "pyvrrp restart: the new program cannot take over" in daemon.log()


@pytest.mark.normal_priority
def test_changes_that_a_restart_would_lose_are_refused(lab: Lab, program: Path, tmp_path: Path) -> None:
    server = "virtual_server 192.0.2.10 80 {\n protocol TCP\n real_server 192.0.2.21 80 {\n }\n}\n"
    snmpd, priority = Snmpd(lab.hosts["d1"], tmp_path), f"{KEEPALIVED_MIB}.2.3.1.7"
    snmp = f"global_defs {{\n enable_snmp_vrrp\n snmp_socket {snmpd.socket}\n}}\n"
    lab.start("d1", OURS, snmp, instance(), server)
    lab.until_master("d1")
    socket, begun, done = lab.daemons["d1"].socket, tmp_path / "begun", tmp_path / "done"
    insert(program, f"import os, sys, time; begun, done = {str(begun)!r}, {str(done)!r}")
    insert(
        program,
        "while '--restart-test' in sys.argv and not os.path.exists(done): open(begun, 'w'), time.sleep(0.01)",
        2,
    )
    weight = {"action": "weight", "server": "192.0.2.21:80", "virtual_server": None}
    with snmpd, ThreadPoolExecutor(1) as client:
        lab.until(lambda: snmpd.walk(priority), what="SNMP is served")
        assert snmpd.set(f"{priority}.1", 99)
        command = client.submit(restart, lab)
        lab.until(begun.exists, what="the new program is tested")
        assert not snmpd.set(f"{priority}.1", 98)
        assert snmpd.walk(priority) == {f".{priority}.1": "INTEGER: 99"}
        for name, arguments in (
            ("failover", {"name": "VI_1"}),
            ("reload", {"previous": True}),
        ):
            with pytest.raises(RefusedError, match="not while pyvrrp restart replaces the program"):
                run_command(socket, name, arguments)
        wish = RecordOptions(path=f"{tmp_path}/recording", size=1 << 20, duration=None)
        with pytest.raises(RefusedError, match="not while pyvrrp restart"):
            request_recording(socket, RecordRequest(role="vrrp", wish=wish))
        run_command(socket, "drain", {"server": "192.0.2.21:80"})
        run_command(socket, "server", {**weight, "weight": 7, "save": False})
        done.touch()
        command.result()
    (service,) = lab.daemons["d1"].part("lvs")["virtual_servers"]
    assert service["real_servers"][0]["drained"], "this is saved"
    assert [change["weight"] for change in lab.daemons["d1"].part("daemon")["server_changes"]] == [7], "and this too"


def test_two_restarts_at_once(lab: Lab) -> None:
    lab.start("d1", OURS, instance())
    lab.until_master("d1")
    with ThreadPoolExecutor(2) as both:
        list(both.map(lambda _: restart(lab), range(2)))
    assert lab.daemons["d1"].instance("VI_1")["state"] == "MASTER"

    def defunct() -> str:
        pids = [str(pid) for pid in lab.hosts["d1"].processes()]
        command = ["ps", "-o", "stat=,pid=,args=", "--ppid", ",".join(pids)]
        found = subprocess.run(command, capture_output=True, text=True, check=False).stdout
        return "".join(line for line in found.splitlines(keepends=True) if line.startswith("Z"))

    for request in (signal.SIGUSR1, signal.SIGUSR2):  # child processes write files
        os.kill(lab.daemons["d1"].pid, request)
    lab.until(lambda: not defunct(), what="the exit statuses of all child processes are read")


@pytest.fixture
def jobs(program: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """What a fake systemctl prints."""
    systemctl = tmp_path / "bin" / "systemctl"
    systemctl.parent.mkdir()
    systemctl.write_text(f"#!/bin/sh\ncat {tmp_path}/jobs\n")
    systemctl.chmod(0o755)
    insert(
        program,
        "import pyvrrp.supervision.processes.kept_state as r; "
        "r.unit_name = lambda: 'pyvrrp.service'; r.is_watched = bool",
    )
    monkeypatch.setenv("PATH", f"{systemctl.parent}:{os.environ['PATH']}")
    monkeypatch.setenv("NOTIFY_SOCKET", str(tmp_path / "notify"))
    return tmp_path / "jobs"


def test_systemd_restarts_a_master(lab: Lab, jobs: Path) -> None:
    """The keyword keep_state_on_restart."""
    # Twenty seconds until the backup takes over, because the machine may be busy.
    slow = {"interval": 1, "more": "down_timer_adverts 20"}
    conf = "global_defs {\n keep_state_on_restart\n}\n" + instance(priority=255, **slow)
    lab.start("d1", OURS, conf)
    lab.until_master("d1")
    lab.start("d2", OURS, instance(priority=100, **slow))
    lab.until_backup("d2")

    jobs.write_text(" 42 pyvrrp.service restart running\n")
    with watched_address(lab):
        assert lab.daemons["d1"].stop(within=60) == 0
        assert lab.hosts["d1"].holds(VIP), "nothing was removed"
        lab.start("d1", OURS, conf)
        lab.until_master("d1")
    assert not lab.adverts("d2"), "the backup has never taken over"
    assert {advert.priority for advert in lab.adverts("d1")} == {255}

    assert lab.daemons["d1"].stop(within=60) == 0
    assert lab.hosts["d1"].holds(VIP)
    lab.start("d1", OURS, "vrrp_instance VI_1 {\n")
    assert lab.daemons["d1"].process.wait(60) == ExitStatus.CONFIG
    assert not lab.hosts["d1"].holds(VIP), "no daemon runs that could advertise it"

    lab.start("d1", OURS, conf)
    lab.until_master("d1")
    daemon = lab.daemons["d1"]
    daemon.conf.write_text("instance other\n" + conf)
    assert daemon.stop(within=60) == 0
    assert "the configuration cannot be used: a reload cannot change instance" in daemon.log()
    assert not lab.hosts["d1"].holds(VIP)


@pytest.mark.release
def test_the_kept_state_has_the_unsaved_settings(lab: Lab, program: Path, jobs: Path, monkeypatch) -> None:
    (lab.directory / "no folder").touch()
    monkeypatch.setenv("STATE_DIRECTORY", str(lab.directory / "no folder" / "state"))
    conf = "global_defs {\n keep_state_on_restart\n}\n" + instance(interval=1)
    lab.start("d1", OURS, conf)
    said = run_command(lab.daemons["d1"].socket, "failover", {"name": "VI_1", "force": True})
    assert lab.daemons["d1"].show()["daemon"]["unsaved"], said
    jobs.write_text(" 42 pyvrrp.service restart running\n")
    assert lab.daemons["d1"].stop(within=60) == 0
    lab.start("d1", OURS, conf)
    assert lab.daemons["d1"].instance("VI_1")["failover"] == "forced"


def test_a_kept_address_is_removed_if_no_worker_starts(lab: Lab, program: Path, jobs: Path) -> None:
    """The other director takes over meanwhile."""
    conf = "global_defs {\n keep_state_on_restart\n}\n" + instance(priority=150, interval=1)
    lab.start("d1", OURS, conf)
    lab.until_master("d1")
    lab.start("d2", OURS, instance(priority=100, interval=1))
    lab.until_backup("d2")
    jobs.write_text(" 42 pyvrrp.service restart running\n")
    assert lab.daemons["d1"].stop(within=60) == 0
    assert lab.hosts["d1"].holds(VIP)
    insert(program, "import time, pyvrrp.workers.worker as w; w.run_worker = lambda *words: time.sleep(1000)")
    lab.start("d1", OURS, conf, wait=False)  # the start ends only when the worker is killed, after 30 s
    lab.until(lambda: lab.adverts("d2"), what="the other director takes over")
    lab.until(lambda: lab.holders() == ["d2"], what="only one director has the address")


def test_bfd_sessions_continue(lab: Lab) -> None:
    """The neighbor's session stays up, so that nothing fails over there."""
    lab.start("d2", OURS, bfd(lab.address("d1")))
    lab.start("d1", OURS, bfd(lab.address("d2")), instance(more=track("S")))
    lab.until_master("d1")

    def views() -> list[object]:
        sessions = (lab.daemons[name].session("S") for name in ("d1", "d2"))
        return [(session["state"], session["since"], session["discriminator"]) for session in sessions]

    lab.until(lambda: lab.daemons["d2"].session("S")["state"] == "Up", what="the session is up on the neighbor, too")
    before = views()
    restart(lab)
    assert views() == before
    assert lab.daemons["d1"].instance("VI_1")["state"] == "MASTER"


def test_a_stop_while_a_new_worker_takes_over(lab: Lab) -> None:
    lab.start("d1", OURS, instance(priority=150))
    lab.until_master("d1")
    daemon = lab.daemons["d1"]
    command = [BIN / "pyvrrp", "restart", "--socket", daemon.socket]
    with subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as restarting:
        lab.until(lambda: "Taking over from the program" in daemon.log(), within=60, what="the new program runs")
        lab.stop("d1")
        restarting.wait(60)  # it does not wait for a program that has been stopped
    assert "This is a bug" not in daemon.log()
    assert "killing it" not in daemon.log()
    assert VIP not in lab.hosts["d1"].run("ip", "address")
