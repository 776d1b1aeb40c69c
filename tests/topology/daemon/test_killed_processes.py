"""Killed processes of a director: what stays, and who removes it."""

from __future__ import annotations

import os
import select
import signal
import tempfile
from collections.abc import Iterator
from pathlib import Path

import pytest

from pyvrrp.runtime.exit_status import ExitStatus
from tests.topology.helpers.daemons import OURS, crash, pidfd_open
from tests.topology.helpers.lab import VIP, Lab, instance, sync_group

pytestmark = pytest.mark.root


def worker(lab: Lab, name: str, role: str) -> int:
    return int(Path(lab.directory, f"{name}.{role}.pid").read_text())


def elect(lab: Lab, more: str = "", interval: float = 0.1) -> None:
    lab.start("d1", OURS, instance(priority=150, more=more, interval=interval))
    lab.until_master("d1")
    lab.start("d2", OURS, instance(priority=100, more=more, interval=interval))
    lab.until_backup("d2")


def test_workers_stop_cleanly_when_the_supervisor_is_killed(lab: Lab) -> None:
    elect(lab)
    os.kill(lab.daemons["d1"].pid, signal.SIGKILL)
    lab.daemons["d1"].process.wait()
    lab.until_master("d2")
    assert lab.adverts("d1")[-1].priority == 0
    lab.until(lambda: not lab.hosts["d1"].processes(), what="nothing of the daemon is left")


@pytest.fixture
def open_directory() -> Iterator[Path]:
    """A directory that all users can enter. Other runs of pytest close theirs again and again."""
    with tempfile.TemporaryDirectory() as name:
        os.chmod(name, 0o755)
        yield Path(name)


@pytest.mark.parametrize("user", ["root", "nobody"])
@pytest.mark.parametrize("role", ["checkers", "vrrp"])
def test_tracked_scripts_and_misc_checks_end_with_their_worker(
    lab: Lab, open_directory: Path, role: str, user: str
) -> None:
    """As with keepalived, which also ends running notify scripts."""
    noted = open_directory / "pids"
    noted.touch()
    noted.chmod(0o666)
    script = open_directory / "ask.sh"
    script.write_text(f"#!/bin/sh\necho $$ >> {noted}\nexec sleep 300\n")
    script.chmod(0o755)
    misc = f'MISC_CHECK {{\n misc_path "{script}"\n user {user}\n misc_timeout 300\n warmup 0\n}}\n'
    conf = {
        "checkers": "virtual_server 10.77.0.1 80 {\n lvs_sched rr\n lvs_method NAT\n protocol TCP\n"
        f" real_server 10.71.12.11 80 {{\n{misc} }}\n}}\n",
        "vrrp": f'vrrp_script S {{\n script "{script}"\n user {user}\n interval 300\n timeout 300\n}}\n'
        + instance(more="track_script {\n S\n}"),
    }[role]
    lab.start("d1", OURS, conf)

    def asking() -> list[int]:
        return [int(line) for line in noted.read_text().split()]

    lab.until(asking, what="the script runs")
    (first,) = asking()
    descriptor = pidfd_open(first)
    crash(worker(lab, "d1", role))
    try:
        lab.until(lambda: select.select([descriptor], [], [], 0)[0], what="it has ended")
    finally:
        os.close(descriptor)
    lab.until(lambda: len(asking()) == 2, what="the new worker requests it again")


def test_a_killed_worker_is_replaced_without_a_failover(lab: Lab) -> None:
    elect(lab, interval=2)  # a busy machine may need seconds to start the new worker
    dead = worker(lab, "d1", "vrrp")
    before = lab.daemons["d1"].instance("VI_1")
    crash(dead)
    lab.until(lambda: worker(lab, "d1", "vrrp") != dead, what="there is another worker")
    lab.until(
        lambda: lab.daemons["d1"].instance("VI_1")["stats"]["advert_sent"] > before["stats"]["advert_sent"] + 2,
        what="it goes on with the adverts, and with counting them",
    )
    assert lab.holders() == ["d1"]
    assert not lab.adverts("d2"), "the other director has not noticed"
    after = lab.daemons["d1"].show()
    assert [(role["role"], role["restarts"]) for role in after["daemon"]["workers"]] == [("vrrp", 1)]


@pytest.mark.parametrize("group", ["", sync_group("G", "VI_1")])
def test_services_of_the_master_are_not_stopped_when_its_worker_is_killed(
    lab: Lab, open_directory: Path, group: str
) -> None:
    """A new worker is BACKUP until it knows that no other director has taken over."""
    noted, script = open_directory / "notes", open_directory / "notify.sh"
    script.write_text(f"#!/bin/sh\necho $1 $3 >> {noted}\n")
    script.chmod(0o755)
    notify = f"notify {script}\n"
    conf = "global_defs {\n script_user root\n}\n" + group.replace("    group", f"    {notify}    group")
    conf += instance(priority=150, interval=2, more=notify)
    last = "GROUP MASTER" if group else "INSTANCE MASTER"
    lab.start("d1", OURS, conf)
    lab.until(lambda: noted.exists() and last in noted.read_text(), what="it is master")
    noted.write_text("")
    assert lab.daemons["d1"].instance("VI_1")["state"] == "MASTER"  # now the supervisor knows it, too
    crash(worker(lab, "d1", "vrrp"))
    lab.until(lambda: last in noted.read_text(), what="the new worker is master")
    assert "BACKUP" not in noted.read_text()

    lab.set_isolated(True)
    lab.start("d2", OURS, instance(priority=200))
    lab.until(lambda: lab.holders() == ["d1", "d2"], what="there is another master, which d1 does not hear")
    noted.write_text("")
    assert lab.daemons["d1"].instance("VI_1")["state"] == "MASTER"  # now the supervisor knows it, too
    lab.daemons["d1"].process.send_signal(signal.SIGSTOP)  # no new worker starts before it can hear d2
    crash(worker(lab, "d1", "vrrp"))
    lab.set_isolated(False)
    lab.daemons["d1"].process.send_signal(signal.SIGCONT)
    lab.until(lambda: last.replace("MASTER", "BACKUP") in noted.read_text(), what="the other director has it")
    assert "MASTER" not in noted.read_text()


def test_a_start_that_fails_removes_what_killed_processes_have_left(lab: Lab) -> None:
    """Another director has the address meanwhile. keepalived leaves it on both."""
    routes = "virtual_routes {\n 203.0.113.0/24 dev eth0\n }"
    lab.start("d1", OURS, instance(vips=(f"{VIP}/24", "2001:db8::100/64 dev eth0"), more=routes))
    lab.until_master("d1")
    d1 = lab.hosts["d1"]
    lab.until(lambda: "203.0.113.0" in d1.run("ip", "route"), what="the route is there")
    assert lab.daemons["d1"].instance("VI_1")["state"] == "MASTER"  # it answers after it has saved what it has added
    lab.kill("d1")
    lab.start("d1", OURS, "", flags=("-t",))
    lab.daemons["d1"].process.wait(60)
    assert d1.holds(VIP), "a test of the configuration changes nothing"
    lab.start("d1", OURS, "vrrp_instance VI_1 {\n")
    assert lab.daemons["d1"].process.wait(60) == ExitStatus.CONFIG
    assert not d1.holds(VIP)
    assert not d1.holds("2001:db8::100")
    assert "203.0.113.0" not in d1.run("ip", "route")
    lab.until_logged("d1", f"removed {VIP}/24 from eth0")


MARKED = """
global_defs {
    nftables_ipvs
}
virtual_server_group G {
    192.0.2.50-51 80
}
virtual_server group G {
    lvs_sched rr
    lvs_method DR
    protocol TCP
    real_server 192.0.2.21 80 {
    }
}
"""


@pytest.mark.parametrize("flags", [(), ("--release",)], ids=["start", "release"])
def test_tables_of_killed_processes_are_removed(lab: Lab, flags) -> None:
    """The next configuration needs none. Otherwise, packets to the address would still be dropped."""
    d1 = lab.hosts["d1"]
    lab.start("d1", OURS, MARKED, instance(more="no_accept"))
    lab.until_master("d1")
    lab.until(lambda: d1.run("nft", "list", "tables").count("table") == 2, what="both workers have a table")
    lab.kill("d1")
    lab.start("d1", OURS, instance(), flags=flags)
    lab.until(lambda: not d1.run("nft", "list", "tables"), what="no table is left")


def test_systemd_releases_nothing_that_the_command_line_keeps(lab: Lab) -> None:
    """It runs the program with --release and the same options after each stop."""
    lab.start("d1", OURS, instance(), flags=("--dont-release-vrrp",))
    lab.until_master("d1")
    lab.stop("d1")
    lab.start("d1", OURS, instance(), flags=("--release", "--dont-release-vrrp"))
    assert lab.daemons["d1"].process.wait(60) == 0
    assert lab.hosts["d1"].holds(VIP)


def test_a_stop_removes_everything(lab: Lab) -> None:
    elect(lab)
    before = {name: sorted(host.addresses()) for name, host in lab.hosts.items()}
    for name in ("d2", "d1"):
        lab.stop(name)
        assert not lab.hosts[name].processes()
        assert sorted(lab.hosts[name].addresses()) == [held for held in before[name] if held != f"{VIP}/24"]
        assert not list(lab.directory.glob(f"{name}*.pid"))
        assert not Path(lab.daemons[name].socket).exists()


def test_the_workers_share_a_script_starter_and_survive_its_death(lab: Lab, tmp_path: Path) -> None:
    def notify(name: str) -> str:
        return f"\"/bin/sh -c 'echo $PPID > {tmp_path}/{name}'\" root"

    def starter_of(name: str) -> int:
        file = tmp_path / name
        lab.until(lambda: file.exists() and file.read_text(), what=f"the script {name} has run")
        return int(file.read_text())

    server = f"real_server 192.0.2.1 81 {{\n notify_down {notify('down')}\n TCP_CHECK {{\n retry 0\n }}\n}}\n"
    pool = f"virtual_server 192.0.2.50 80 {{\n delay_loop 1\n protocol TCP\n{server}}}\n"
    lab.start("d1", OURS, instance(more=f"notify_master {notify('master')}\nnotify_stop {notify('stop')}"), pool)
    first = starter_of("master")
    assert starter_of("down") == first
    os.kill(first, signal.SIGKILL)
    lab.until(lambda: "The script starter has ended" in lab.daemons["d1"].log(), what="a worker logs it")
    os.kill(lab.daemons["d1"].pid, signal.SIGTERM)
    assert starter_of("stop") != first
    lab.until(lambda: not lab.hosts["d1"].processes(), what="nothing of the daemon is left")
