"""A daemon started through a link named keepalived is found by programs that look for keepalived."""

from __future__ import annotations

import re
import signal
import subprocess
from pathlib import Path

import pytest

from tests.topology.helpers.daemons import BIN, KEEPALIVED, OURS, PROGRAMS, Daemon, crash
from tests.topology.helpers.lab import VIP, Lab, instance

pytestmark = pytest.mark.root


@pytest.fixture
def link(tmp_path: Path) -> Path:
    path = tmp_path / "sbin" / "keepalived"
    path.parent.mkdir()
    path.symlink_to(BIN / OURS)
    return path


@pytest.fixture
def daemon(lab: Lab, link: Path, monkeypatch: pytest.MonkeyPatch) -> Daemon:
    monkeypatch.setitem(PROGRAMS, OURS, str(link))
    lab.start("d1", OURS, instance(), "bfd_instance B {\n neighbor_ip 192.0.2.9\n source_ip 192.0.2.1\n}\n")
    lab.until_master("d1")
    return lab.daemons["d1"]


def names(pid: int) -> tuple[str, str]:
    """The process names that pgrep and killall compare, and those that pidof compares."""
    program = Path(f"/proc/{pid}/cmdline").read_bytes().split(b"\0")[0].decode()
    return Path(f"/proc/{pid}/comm").read_text().strip(), Path(program).name


def test_all_processes_have_the_name(lab: Lab, daemon: Daemon) -> None:
    pids = [int((lab.directory / f"d1.{suffix}").read_text()) for suffix in ("pid", "vrrp.pid", "bfd.pid")]
    lab.until(lambda: set(lab.hosts["d1"].processes()) == set(pids), what="no other process runs for a moment")
    lab.until(lambda: {names(pid) for pid in pids} == {("keepalived", "keepalived")}, what="the names")
    for program in ("pidof", "pgrep -x"):
        found = subprocess.run([*program.split(), "keepalived"], capture_output=True, text=True).stdout.split()
        assert set(pids) <= set(map(int, found)), program


def test_killall_stops_the_daemon(lab: Lab, daemon: Daemon) -> None:
    """`killall keepalived` sends it to each process."""
    lab.hosts["d1"].signal_all(signal.SIGTERM)
    assert daemon.process.wait(60) == 0
    assert not lab.hosts["d1"].holds(VIP)
    assert lab.adverts("d1")[-1].priority == 0
    assert "starting a new one" not in daemon.log()


def test_real_time_signals_without_a_meaning_end_no_process(lab: Lab, daemon: Daemon) -> None:
    """With musl, the JSON signal is SIGRTMIN + 3 of glibc. A new worker ignores it too."""
    crashed = daemon.vrrp_worker()
    crash(crashed)
    lab.until(lambda: daemon.worker_pids().get("vrrp") not in (None, crashed), what="a new worker runs")
    workers = daemon.worker_pids()
    for number in (signal.SIGRTMIN, signal.SIGRTMIN + 3, signal.SIGRTMAX):
        lab.hosts["d1"].signal_all(number)
    lab.until_master("d1", lasting=0.5)
    assert daemon.worker_pids() == workers
    assert daemon.log().count("starting a new one") == 1


def test_a_killed_container_starts_again(lab: Lab, link: Path) -> None:
    """Its new processes get the ids that the pid files still have."""
    file, pids = (
        lab.directory / "container.conf",
        [lab.directory / f"container.{name}.pid" for name in ("main", "vrrp")],
    )
    file.write_text(instance())
    container = ("unshare", "--pid", "--fork", "--kill-child", "--mount-proc")
    arguments = (str(link), "-G", "-n", "-f", str(file), "-p", str(pids[0]), "-r", str(pids[1]))
    host = lab.hosts["d1"]
    for _ in range(2):
        with subprocess.Popen(host.command(*container, *arguments), stderr=subprocess.DEVNULL) as process:
            try:
                lab.until(lambda: host.holds(VIP) or process.poll() is not None, what="it is master, or has ended")
                assert process.poll() is None
                lab.until(lambda: pids[1].exists() and pids[1].read_text(), what="the worker has its pid file")
            finally:
                process.kill()
        lab.until(lambda: not host.processes(), what="the container has ended")
        host.run("ip", "addr", "flush", "dev", "eth0", "to", VIP)  # the worker may have had the time to remove it


def test_process_names_in_the_configuration_have_priority(
    lab: Lab, link: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setitem(PROGRAMS, OURS, str(link))
    lab.start("d1", OURS, "global_defs {\n process_names\n}\n", instance())
    lab.until_master("d1")
    worker = lab.daemons["d1"].vrrp_worker()
    assert names(worker) == ("keepalived_vrrp", "keepalived")


@pytest.mark.parametrize("program", [OURS, pytest.param(KEEPALIVED, marks=pytest.mark.keepalived)])
def test_programs_that_read_the_version_and_the_signals(link: Path, program: str) -> None:
    """An exporter reads the second word of the first line without its first letter; facter expects a word after it."""
    path = str(link) if program == OURS else PROGRAMS[KEEPALIVED]
    said = subprocess.run([path, "-v"], capture_output=True, text=True, check=True)
    assert said.stdout == ""
    first = said.stderr.split("\n", 1)[0]
    assert re.match(r"Keepalived v(\d+\.\d+\.\d+) .+", first)
    number = subprocess.run([path, "--signum=DATA"], capture_output=True, text=True, check=True).stdout
    assert int(number) == signal.SIGUSR1


@pytest.mark.parametrize("program", [OURS, pytest.param(KEEPALIVED, marks=pytest.mark.keepalived)])
@pytest.mark.parametrize("more", ["", "no_such_keyword"])
def test_the_line_about_a_long_password(lab: Lab, link: Path, tmp_path: Path, program: str, more: str) -> None:
    """Programs that write configurations accept only this line."""
    file = tmp_path / "long.conf"
    password = "authentication {\n auth_type PASS\n auth_pass longer-than-eight\n }"
    file.write_text(instance(version=2, interval=1, more=f"{password}\n{more}"))
    line = file.read_text().splitlines().index(" auth_pass longer-than-eight") + 1
    path = str(link) if program == OURS else PROGRAMS[KEEPALIVED]
    command = lab.hosts["d1"].command("unshare", "--pid", "--fork", path, "-t", "-f", str(file))
    said = subprocess.run(command, capture_output=True, text=True, check=False)
    assert said.returncode == 5
    first, *others = said.stderr.splitlines()
    assert first == f"({file}: Line {line}) Truncating auth_pass to 8 characters"
    assert bool(others) is bool(more)
