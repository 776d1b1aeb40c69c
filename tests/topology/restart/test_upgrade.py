"""Upgrade of a running director from the last release, and back. An older daemon needs a stop and a start."""

from __future__ import annotations

import re
import subprocess
import sys
import time
from pathlib import Path

import pytest

from pyvrrp import __version__, api
from pyvrrp.observe.events import last_events
from pyvrrp.tools.replay.recording import Recording
from pyvrrp.tools.replay.replay import replay
from tests.releases import LAST_RELEASE, LAST_VERSION, ROOT, VERSIONS, unpack
from tests.topology.helpers import daemons
from tests.topology.helpers.commands import install_program, own_package, replace_files, restart, watched_address
from tests.topology.helpers.daemons import OURS, crash, pyvrrp
from tests.topology.helpers.lab import CALM, VIP_2, Lab, instance, sync_group
from tests.topology.helpers.metrics import ADDRESS, serves
from tests.topology.helpers.net import monitored
from tests.waiting import lives

pytestmark = [pytest.mark.root, pytest.mark.normal_priority]

CONF = instance(priority=150) + instance("VI_2", vrid=52, vips=(f"{VIP_2}/24",))


TOO_OLD = list(VERSIONS)[-2]
HELPERS = f"global_defs {{\n metrics_address {ADDRESS}\n}}\n"
SLOW_MACHINE = """
import os, sys, time
if os.path.exists(__file__ + ".on") and "--restart-test" not in sys.orig_argv:
    if "PYVRRP_TAKE_OVER" in os.environ:  # the new supervisor forks its first workers
        early = time.monotonic() + 3
        os.register_at_fork(after_in_child=lambda: time.sleep(4 if time.monotonic() < early else 0))
    elif any(word.startswith("pyvrrp.") for word in sys.orig_argv):
        time.sleep(4)
"""
"""As sitecustomize.py, it delays the new workers and helpers. The supervisor pings the old ones every 2 s."""


def run_commands(package: Path, commands: list[str], socket: str, status: int = 0) -> str:
    """Run commands of the `pyvrrp` of a release. Returns their output, in one line."""
    code = f"""
import sys
sys.path.insert(0, {str(package)!r})
from pyvrrp.cli.entry import main
for command in {commands!r}:
    sys.argv = ["pyvrrp", *command.split(), "--socket", {socket!r}]
    try:
        main()
    except SystemExit as end:
        if end.code:
            raise
"""
    done = subprocess.run([sys.executable, "-P", "-c", code], capture_output=True, text=True, timeout=100)
    assert done.returncode == status, done.stdout + done.stderr
    return " ".join((done.stdout + done.stderr).split())


def kill_worker(lab: Lab, role: str = "vrrp") -> None:
    """Kill a worker, and wait until the next one is master."""
    file = lab.directory / f"d1.{role}.pid"
    before = file.read_text()
    crash(int(before))
    lab.until(lambda: file.read_text() not in ("", before), what=f"there is another {role} worker")
    sent = len(lab.adverts("d1"))
    lab.until(lambda: len(lab.adverts("d1")) > sent, what=f"the new {role} worker advertises")


def is_present(lab: Lab) -> bool:
    """Whether the daemon has the modules of the present version."""
    return __version__.encode() in own_package(lab.daemons["d1"].pid)


@pytest.fixture
def site(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """The directory from which the daemon runs."""
    site, program = tmp_path / "site", tmp_path / "pyvrrpd"
    monkeypatch.setitem(daemons.PROGRAMS, OURS, str(program))
    install_program(program, site)
    return site


def until_copied(lab: Lab) -> None:
    lab.until(lambda: own_package(lab.daemons["d1"].pid), what="the daemon has copied its program")


def test_upgrade_of_a_master(lab: Lab, tmp_path: Path, site: Path, state_directory: Path) -> None:
    old = unpack(LAST_RELEASE, tmp_path / "release")
    replace_files(site, old)

    def is_master() -> bool:
        return lab.holders() == lab.holders(VIP_2) == ["d1"]

    lab.start("d1", OURS, CONF)
    lab.until(is_master, what="d1 is master of both")
    daemon = lab.daemons["d1"]
    recording = tmp_path / "recording"
    run_commands(old, [f"record start {recording}"], daemon.socket)
    lab.until(lambda: list(state_directory.glob("*/events-*.jsonl")), what="the daemon has written events")
    until_copied(lab)

    replace_files(site, ROOT)
    kill_worker(lab)
    lab.until(is_master, what="the new worker is master of both")
    assert daemon.process.poll() is None
    assert not is_present(lab)
    with watched_address(lab):
        done = pyvrrp("failover", "VI_2", "--force", "--socket", daemon.socket)
        assert done.returncode == 0, done.stderr
        assert restart(lab).endswith("No state has changed.\n")
    assert {advert.priority for advert in lab.adverts("d1", vrid=51)} == {150}, "no advertisement of priority 0"

    lab.until(lambda: is_present(lab), what="the present version runs")
    assert [instance["state"] for instance in daemon.part("vrrp")["instances"]] == ["MASTER", "BACKUP"]
    with recording.open("rb") as file:
        assert [decision.difference for decision in replay(Recording(file)) if decision.difference] == []
    (directory,) = state_directory.iterdir()

    def starts() -> int:
        return sum(bool(re.match(r"pyvrrpd \S+ started", event.text)) for event in last_events(str(directory), 100))

    lab.until(lambda: starts() > 1, what="the new program has written its events to the same file")
    file = directory / "events-1.jsonl"
    lab.until(  # the daemon may still add events
        lambda: len(last_events(str(directory), 100)) == len(file.read_text().splitlines()) - 1,
        what="each line after the first is read as an event",
    )


def test_return_to_the_last_release(lab: Lab, tmp_path: Path, site: Path) -> None:
    """With the client of that release, which can also undo the last reload."""
    replace_files(site, ROOT)
    lab.start("d1", OURS, HELPERS, CONF)
    lab.until(lambda: lab.holders() == ["d1"], what="d1 is master")
    lab.until(lambda: is_present(lab), what="it has its own program")
    lab.reload("d1", HELPERS, CONF.replace("priority 150", "priority 160"))
    lab.until_logged("d1", "Reload complete")

    old, socket = unpack(LAST_RELEASE, tmp_path / "release"), lab.daemons["d1"].socket
    replace_files(site, old)
    kill_worker(lab)
    lab.until(lambda: lab.holders() == ["d1"], what="the new worker is master")
    assert is_present(lab)
    with watched_address(lab):
        said = run_commands(old, ["restart", "reload --previous"], socket)
        assert f"pyvrrpd {LAST_VERSION} (commit {LAST_RELEASE}) runs instead of" in said
        lab.until(lambda: serves(lab.hosts["d1"]), what="metrics are served")
    assert not is_present(lab)
    assert lab.daemons["d1"].instance("VI_1")["priority"] == 150
    assert lab.holders() == ["d1"]


def test_the_changes_of_servers_last_in_both_directions(lab: Lab, tmp_path: Path, site: Path) -> None:
    """The present commands also work with the daemon of the last release."""
    servers = "real_server 192.0.2.21 80 {\n}\nreal_server 192.0.2.22 80 {\nweight 2\n}\n"
    conf = f"virtual_server 192.0.2.10 80 {{\nprotocol TCP\nlb_algo rr\nlb_kind NAT\n{servers}}}\n"
    replace_files(site, ROOT)
    lab.start("d1", OURS, conf)
    until_copied(lab)
    old, socket = unpack(LAST_RELEASE, tmp_path / "release"), lab.daemons["d1"].socket

    def weights() -> list[int]:
        return [server["weight"] for server in lab.daemons["d1"].part("lvs")["virtual_servers"][0]["real_servers"]]

    run_commands(old, ["server add 192.0.2.23:80 --to 192.0.2.10 --weight 5", "server weight 192.0.2.22:80 7"], socket)
    api.drain("192.0.2.21", socket=socket)
    lab.daemons["d1"].conf.write_text(conf.replace("weight 2", "weight 3"))
    replace_files(site, old)
    run_commands(old, ["restart"], socket)
    assert weights() == [0, 3, 5]
    until_copied(lab)
    commands = ["server add 192.0.2.24:80 --to 192.0.2.10", "server weight 192.0.2.22:80 0 --force", "reload"]
    assert "added to [192.0.2.10]:tcp:80. That lasts" in run_commands(ROOT, commands, socket)
    assert api.remove_server("192.0.2.21:80", force=True, socket=socket).weights == ()
    replace_files(site, ROOT)
    restart(lab)
    assert weights() == [0, 5, 1]


def test_a_slow_handover_in_both_directions(lab: Lab, tmp_path: Path, site: Path) -> None:
    """Meanwhile, the new supervisor pings the workers and helpers of the other release."""
    old = unpack(LAST_RELEASE, tmp_path / "release")
    replace_files(site, old)
    (site / "sitecustomize.py").write_text(SLOW_MACHINE)
    lab.start("d1", OURS, HELPERS, instance(more="keep_connections"))
    lab.until_master("d1")
    daemon = lab.daemons["d1"]
    lab.until(lambda: serves(lab.hosts["d1"]), what="metrics are served")
    (site / "sitecustomize.py.on").touch()
    with watched_address(lab):
        for source in (ROOT, old):
            until_copied(lab)
            before = [worker["pid"] for worker in daemon.show()["daemon"]["workers"]]
            replace_files(site, source)
            began = time.monotonic()
            assert restart(lab).endswith("No state has changed.\n")
            assert time.monotonic() - began > 4
            lab.until(lambda before=before: not any(map(lives, before)), what="the old processes have left")
            lab.until(lambda: serves(lab.hosts["d1"]), what="metrics are served")
    assert not re.search("Traceback|has not answered|exited|killed", daemon.log()), daemon.log()


def test_a_downgrade_to_an_older_release_is_refused(lab: Lab, tmp_path: Path, site: Path) -> None:
    replace_files(site, ROOT)
    lab.start("d1", OURS, instance())
    lab.until(lambda: is_present(lab), what="it has its own program")
    replace_files(site, unpack(TOO_OLD, tmp_path / "release"))
    refusal = " ".join(restart(lab, status=1).split())
    assert f"is version {VERSIONS[TOO_OLD]}, but only {LAST_VERSION} or later can take over. Run systemctl" in refusal
    assert is_present(lab)


def test_an_older_daemon_keeps_its_vip_until_a_stop_and_a_start(
    lab: Lab, tmp_path: Path, site: Path, state_directory: Path
) -> None:
    replace_files(site, unpack(TOO_OLD, tmp_path / "release"))
    lab.start("d1", OURS, instance())
    lab.until_master("d1")
    until_copied(lab)
    replace_files(site, ROOT)
    socket = lab.daemons["d1"].socket
    with watched_address(lab):
        assert "systemctl restart pyvrrp on each director, first on" in " ".join(restart(lab, status=1).split())
        for command in ("status --exit-code", "show", "reload --plan"):
            done = pyvrrp(*command.split(), "--socket", socket)
            assert done.returncode == 0, done.stdout + done.stderr
    kill_worker(lab)
    lab.until_master("d1")
    lab.stop("d1")
    lab.start("d1", OURS, instance())
    lab.until_master("d1")
    lab.until(lambda: is_present(lab), what="the present version runs")
    (directory,) = state_directory.iterdir()
    assert any(f"pyvrrpd {VERSIONS[TOO_OLD]} " in event.text for event in last_events(str(directory), 100))


def test_an_upgraded_daemon_starts_other_parts(lab: Lab, tmp_path: Path, site: Path) -> None:
    """The reload that needs them comes before `pyvrrp restart`."""
    replace_files(site, unpack(LAST_RELEASE, tmp_path / "release"))
    lab.start("d1", OURS, instance())
    lab.until_master("d1")
    until_copied(lab)
    replace_files(site, ROOT)
    with watched_address(lab):
        lab.reload("d1", f"global_defs {{\n metrics_address {ADDRESS}\n enable_snmp_vrrp\n}}\n", instance())
        lab.until_logged("d1", "Reload complete")
        restart(lab)
        lab.until(lambda: is_present(lab), what="the present version runs")
        lab.until(lambda: serves(lab.hosts["d1"]), what="metrics are served")


@pytest.mark.parametrize("commit", [pytest.param(LAST_RELEASE, marks=pytest.mark.release), None])
def test_nothing_is_left_of_the_old_fifo_reader(commit: str | None, lab: Lab, tmp_path: Path, site: Path) -> None:
    """Nor of the old script starter. A notify script that still runs continues."""
    reader, pids, notified = tmp_path / "reader", tmp_path / "pids", tmp_path / "notified"
    reader.write_text(f"#!/bin/sh\nsh -c 'echo $$ >>{pids}; exec cat' <$1 | cat\n")
    reader.chmod(0o755)
    pids.touch()
    fifo = f"vrrp_notify_fifo {tmp_path}/fifo\nvrrp_notify_fifo_script {reader}"
    notify = f"notify_master \"/bin/sh -c 'echo $PPID $$ >{notified}; exec sleep 600'\""
    replace_files(site, ROOT if commit is None else unpack(commit, tmp_path / "release"))
    lab.start("d1", OURS, f"global_defs {{\nscript_user root\n{fifo}\n}}\n", instance(more=notify))
    lab.until(lambda: pids.read_text() and notified.exists() and notified.read_text(), what="both scripts run")
    until_copied(lab)
    replace_files(site, ROOT)
    restart(lab)
    lab.until(lambda: len(pids.read_text().split()) == 2, what="the new reader runs")
    old, new, parent, script = map(int, (pids.read_text() + notified.read_text()).split())
    lab.until(lambda: not lives(old), what="the old reader has ended")
    lab.until(lambda: not Path(f"/proc/{parent}").exists(), what="the old parent of the scripts is gone")
    assert lives(new)
    assert lives(script)


def test_masters_without_addresses_survive_an_upgrade_and_a_crash(lab: Lab, tmp_path: Path, site: Path) -> None:
    script, calls = tmp_path / "notify", tmp_path / "calls"
    script.write_text(f"#!/bin/sh\necho $2:$3 >>{calls}\n")
    script.chmod(0o755)
    calls.touch()
    kinds = {"EMPTY": "", "VMAC": "use_vmac", "ROUTE": "virtual_routes {\n 10.7.0.0/16 dev eth0\n }"}
    conf = "global_defs {\nscript_user root\n}\n" + sync_group("G", "VI_1", "VMAC") + instance(interval=CALM)
    for vrid, (name, more) in enumerate(kinds.items(), 52):
        conf += instance(name, vrid=vrid, interval=CALM, vips=(), more=f"no_virtual_ipaddress\nnotify {script}\n{more}")
    masters = {f"{name}:MASTER" for name in kinds}
    replace_files(site, unpack(LAST_RELEASE, tmp_path / "release"))
    lab.start("d1", OURS, conf)
    lab.until(lambda: masters <= set(calls.read_text().split()), what="all are master")
    until_copied(lab)
    calls.write_text("")
    replace_files(site, ROOT)
    with monitored(lab.hosts["d1"], "address", "route") as changes:
        assert restart(lab).endswith("No state has changed.\n")
        lab.until(lambda: is_present(lab), what="the present version runs")
        assert calls.read_text() == ""
        kill_worker(lab)
        lab.until(lambda: masters <= set(calls.read_text().split()), what="all are master again")
    assert sorted(calls.read_text().split()) == sorted(masters), "scripts learn of MASTER again, but not of BACKUP"
    assert not [line for line in changes if "Deleted" in line]
