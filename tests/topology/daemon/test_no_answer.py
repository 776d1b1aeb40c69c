"""A disk or a process that does not answer stops no director."""

from __future__ import annotations

import os
import resource
import signal
import subprocess
from contextlib import suppress
from pathlib import Path

import pytest

from tests.topology.helpers.daemons import BIN, OURS
from tests.topology.helpers.lab import Lab, instance
from tests.topology.helpers.silent_disk import EXECUTION, OPENING, silent

pytestmark = pytest.mark.root

SCRIPT = "global_defs {{\n script_user root\n}}\nvrrp_script S {{\n script {}\n interval 1\n timeout 1\n weight 1\n}}\n"


def advertises(lab: Lab) -> None:
    """A second is more than twice as long as the master down interval."""
    before = len(lab.adverts("d1"))
    lab.holds_for(lambda: lab.holders() == ["d1"], seconds=1, what="d1 is the only master")
    lab.until(lambda: len(lab.adverts("d1")) > before + 5, what="d1 advertises")


def test_a_script_on_a_disk_that_does_not_answer(lab: Lab, tmp_path: Path) -> None:
    script = tmp_path / "check"
    script.write_text("#!/bin/sh\nexit 0\n")
    script.chmod(0o755)
    track = "track_script {\n S\n }"
    with silent(script, EXECUTION):
        lab.start("d1", OURS, SCRIPT.format(script), instance(priority=150, more=track))
        lab.until_master("d1")
        advertises(lab)
        lab.until(lambda: "VRRP_Script(S) timed_out" in lab.daemons["d1"].log(), what="the script counts")
    lab.until(lambda: "VRRP_Script(S) succeeded" in lab.daemons["d1"].log(), what="it is started again")


def test_a_tracked_file_on_a_disk_that_does_not_answer(lab: Lab, tmp_path: Path) -> None:
    far, near = tmp_path / "far" / "number", tmp_path / "near"
    far.parent.mkdir()
    far.write_text("3")
    near.write_text("0")
    blocks = f"track_file far {{\n file {far}\n}}\ntrack_file near {{\n file {near}\n}}\n"
    track = "track_file {\n far\n near\n }"
    with silent(far.parent, OPENING):
        lab.start("d1", OURS, blocks, instance(priority=150, more=track))
        lab.until_master("d1")
        lab.until(lambda: f"{far}: no answer" in lab.daemons["d1"].log(), what="the log names the file")
        near.write_text("2")
        lab.until(lambda: lab.daemons["d1"].instance("VI_1")["effective_priority"] == 152, what="near")
        advertises(lab)
    lab.until(lambda: lab.daemons["d1"].instance("VI_1")["effective_priority"] == 155, what="far")


def test_a_log_file_on_a_disk_that_does_not_answer(lab: Lab, tmp_path: Path) -> None:
    far = tmp_path / "far"
    far.mkdir()
    with silent(far, OPENING):
        lab.start("d1", OURS, instance(priority=150), flags=(f"-g{far}/own.log",))
        lab.until_master("d1")
        advertises(lab)
    log = far / "own_vrrp.log"
    lab.until(lambda: log.exists() and "Entering MASTER STATE" in log.read_text(), what="the lines follow")


def test_dump_files_on_a_disk_that_does_not_answer(lab: Lab, tmp_path: Path) -> None:
    far = tmp_path / "far"
    far.mkdir()
    with silent(far, OPENING):
        dumps = f"global_defs {{\n state_dump_file {far}/x.data\n}}\n"
        lab.start("d1", OURS, dumps, instance(priority=150))
        lab.until_master("d1")
        daemon = int((lab.directory / "d1.pid").read_text())
        os.kill(daemon, signal.SIGUSR1)
        lab.until(lambda: "Printing VRRP data" in lab.daemons["d1"].log(), what="the request")
        advertises(lab)
        lab.stop("d1")


def test_a_suspended_worker_that_a_reload_replaces(lab: Lab) -> None:
    """The reload needs more rights, so that a new worker takes over. The old one does not answer."""
    user = "global_defs {\n script_user root\n}\n"
    lab.start("d1", OURS, user, instance(priority=150))
    lab.until_master("d1")
    worker = lab.daemons["d1"].vrrp_worker()
    os.kill(worker, signal.SIGSTOP)
    lab.reload("d1", user, instance(priority=150, more="notify_master /bin/true"))
    lab.until(lambda: not Path(f"/proc/{worker}").exists(), what="the suspended worker is killed")
    lab.until_master("d1")


def test_a_suspended_worker_while_the_program_is_replaced(lab: Lab) -> None:
    lab.start("d1", OURS, instance(priority=150))
    lab.until_master("d1")
    worker = lab.daemons["d1"].vrrp_worker()
    socket = lab.daemons["d1"].socket
    with subprocess.Popen([BIN / "pyvrrp", "restart", "--socket", socket], stdout=subprocess.DEVNULL):
        lab.until(lambda: "Replacing the program" in lab.daemons["d1"].log(), within=60, what="the restart")
        os.kill(worker, signal.SIGSTOP)
        lab.until(lambda: not Path(f"/proc/{worker}").exists(), within=60, what="the suspended worker is killed")
        lab.until_master("d1")


def test_without_memory_no_address_stays_and_later_a_new_worker_starts(lab: Lab) -> None:
    lab.start("d1", OURS, instance(priority=150))
    lab.until_master("d1")
    daemon = int((lab.directory / "d1.pid").read_text())
    limit = 8 << 20  # Python cannot start in it
    before = resource.prlimit(daemon, resource.RLIMIT_AS, (limit, resource.RLIM_INFINITY))
    os.kill(lab.daemons["d1"].vrrp_worker(), signal.SIGKILL)
    lab.until(lambda: lab.holders() == [], what="another director could take over")
    resource.prlimit(daemon, resource.RLIMIT_AS, before)
    lab.until_master("d1")


def test_a_suspended_worker_of_a_killed_daemon(lab: Lab) -> None:
    """It would remove the address of the next daemon when it continues."""
    lab.start("d1", OURS, instance(priority=150))
    lab.until_master("d1")
    worker = lab.daemons["d1"].vrrp_worker()
    os.kill(worker, signal.SIGSTOP)
    os.kill(int((lab.directory / "d1.pid").read_text()), signal.SIGKILL)
    lab.daemons["d1"].process.wait()
    lab.start("d1", OURS, instance(priority=150))
    lab.until(lambda: not Path(f"/proc/{worker}").exists(), what="the old worker is killed")
    lab.until_master("d1")


def test_a_stop_leaves_no_file_of_a_worker_that_a_reload_has_just_replaced(lab: Lab) -> None:
    """A later daemon would remove the address, although somebody else may have added it meanwhile."""
    user = "global_defs {\n script_user root\n}\n"
    lab.start("d1", OURS, user, instance(priority=150))
    lab.until_master("d1")
    worker = (lab.directory / "d1.vrrp.pid").read_text().strip()
    files = Path("/run/pyvrrp")
    lab.until(lambda: list(files.glob(f"*.{worker}-*.added")), what="the worker has noted its address")
    lab.reload("d1", user, instance(priority=150, more="notify_master /bin/true"))
    lab.until(lambda: "Reload complete" in lab.daemons["d1"].log(), what="another worker has taken over")
    lab.stop("d1")
    assert not list(files.glob(f"*.{worker}-*.added"))


def test_a_stop_while_a_suspended_worker_is_replaced(lab: Lab) -> None:
    """The new worker waits for the state of the suspended one, which continues at the stop."""
    user = "global_defs {\n script_user root\n}\n"
    server = "virtual_server 203.0.113.1 80 {{\n lb_algo rr\n real_server 203.0.113.2 80 {{\n {}\n }}\n}}\n"
    lab.start("d1", OURS, user, server.format("TCP_CHECK {\n }"), instance(priority=150))
    lab.until_master("d1")
    worker = int((lab.directory / "d1.checkers.pid").read_text())
    lab.reload("d1", user, server.format("MISC_CHECK {\n misc_path /bin/true\n }"), instance(priority=150))
    log = lab.daemons["d1"].log
    lab.until(lambda: "replacing the checkers worker" in log(), what="a new worker")
    with suppress(ProcessLookupError):  # on a busy machine, the new worker may already have taken over
        os.kill(worker, signal.SIGSTOP)
    killed = log().count("killing it")
    lab.stop("d1")
    assert log().count("killing it") == killed


def test_a_stop_while_the_program_is_replaced(lab: Lab, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """The signal comes while the former program waits for the disk with the events. The new one gets it."""
    monkeypatch.setenv("STATE_DIRECTORY", str(tmp_path))
    lab.start("d1", OURS, instance(priority=150))
    lab.until_master("d1")
    socket = lab.daemons["d1"].socket
    lab.until(lambda: list(tmp_path.glob("*/events-*")), what="events")
    directory = next(tmp_path.glob("*/events-*")).parent
    command = [BIN / "pyvrrp", "restart", "--socket", socket]
    with silent(directory, OPENING), subprocess.Popen(command, stderr=subprocess.DEVNULL) as client:
        lab.until(lambda: "Replacing the program" in lab.daemons["d1"].log(), within=60, what="the restart")
        assert lab.daemons["d1"].stop(within=30) == 0
        client.terminate()
    assert not lab.holders()
