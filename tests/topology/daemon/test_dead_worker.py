"""If no VRRP worker can be started, the other director takes over, and all addresses are removed from the first."""

from __future__ import annotations

import ctypes
import os
import signal
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path

import pytest

from tests.topology.helpers import daemons
from tests.topology.helpers.commands import insert, program, restart
from tests.topology.helpers.daemons import OURS
from tests.topology.helpers.lab import CALM, VIP, Lab, instance
from tests.topology.helpers.process_limit import ProcessLimit
from tests.unit.daemon.helpers.samples import alive

pytestmark = pytest.mark.root

__all__ = ["program"]


class LimitedMaster:
    """The director d1, whose daemon can be prevented from starting processes. d2 is the other director."""

    def __init__(self, lab: Lab) -> None:
        self.lab = lab
        self.processes = ProcessLimit()

    def start(self, *conf: str) -> None:
        """d2 uses the interval of d1 as soon as it receives an advertisement."""
        self.lab.start("d1", OURS, *conf)
        self.lab.until_master("d1")
        self.lab.start("d2", OURS, instance(priority=100, interval=CALM))
        self.lab.until_backup("d2")

    @property
    def worker(self) -> int:
        return self.lab.daemons["d1"].vrrp_worker()

    def lose_worker(self) -> None:
        """Kill the worker, and prevent the start of another one."""
        self.processes.forbid()
        os.kill(self.worker, signal.SIGKILL)
        self.lab.until(lambda: "cannot be started" in self.lab.daemons["d1"].log(), what="the failed start is logged")


@pytest.fixture
def director(lab: Lab, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[LimitedMaster]:
    made = LimitedMaster(lab)
    monkeypatch.setitem(daemons.PROGRAMS, OURS, made.processes.wrap(daemons.PROGRAMS[OURS], tmp_path))
    yield made
    made.processes.allow()


def test_only_the_other_director_has_the_address_until_a_worker_starts(director: LimitedMaster) -> None:
    lab = director.lab
    director.start(instance(priority=150))
    dead = director.worker
    director.lose_worker()
    lab.until_master("d2")
    director.processes.allow()
    lab.until(lambda: director.worker != dead, what="a new worker")
    lab.until_master("d1")


def test_a_fifo_has_one_reader_after_the_death_of_a_worker(lab: Lab, tmp_path: Path) -> None:
    script, readers = tmp_path / "read.sh", tmp_path / "readers"
    script.write_text(f"#!/bin/sh\necho $$ >> {readers}\nexec sleep 600\n")
    script.chmod(0o755)
    fifo = f"global_defs {{\nscript_user root\nnotify_fifo {tmp_path}/fifo\nnotify_fifo_script {script}\n}}\n"
    lab.start("d1", OURS, fifo + instance())
    lab.until_master("d1")
    lab.until(lambda: readers.exists() and readers.read_text(), what="the first reader")
    os.kill(lab.daemons["d1"].vrrp_worker(), signal.SIGKILL)
    lab.until(lambda: len(readers.read_text().split()) == 2, what="a new reader")
    first, second = map(int, readers.read_text().split())
    lab.until(lambda: not alive(first), what="the end of the first reader")
    assert alive(second)


@pytest.mark.parametrize("more", ["", "use_vmac", "no_accept"])
def test_a_stop_without_a_worker_removes_all_addresses(director: LimitedMaster, more: str) -> None:
    lab, host = director.lab, director.lab.hosts["d1"]
    lab.until(lambda: "fe80::" in str(host.addresses()), what="the kernel has noticed the link")
    routes = host.run("ip", "-4", "route", "show", "table", "all")
    before = host.run("ip", "-br", "link"), sorted(host.addresses()), host.run("sysctl", "-a", "-r", "conf.(all|eth0).")
    static = "static_routes {\n 203.0.113.0/24 dev eth0\n}\nstatic_ipaddress {\n 192.0.2.77/32 dev eth0\n}\n"
    virtual = "virtual_routes {\n 198.51.100.0/24 dev eth0\n}\nvirtual_rules {\n from 192.0.2.100 table 7\n}"
    director.start(static, instance(priority=150, more=f"{more}\n{virtual}"))
    director.lose_worker()
    lab.stop("d1")
    after = host.run("ip", "-br", "link"), sorted(host.addresses()), host.run("sysctl", "-a", "-r", "conf.(all|eth0).")
    assert after == before
    assert host.run("ip", "-4", "route", "show", "table", "all") == routes
    assert "from 192.0.2.100" not in host.run("ip", "rule")
    assert host.run("nft", "list", "tables") == ""
    assert not host.ledgers()
    lab.until_master("d2")


def test_with_dont_respawn_all_addresses_are_removed(lab: Lab, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    program = tmp_path / "without-respawn"
    program.write_text(f'#!/bin/sh\nexec {daemons.PROGRAMS[OURS]} --dont-respawn "$@"\n')
    program.chmod(0o755)
    monkeypatch.setitem(daemons.PROGRAMS, OURS, str(program))
    director = LimitedMaster(lab)
    director.start(instance(priority=150))
    os.kill(director.worker, signal.SIGKILL)
    assert lab.daemons["d1"].process.wait(60) == 0
    assert not lab.hosts["d1"].holds(VIP)


def test_a_reload_without_a_worker_removes_old_addresses(director: LimitedMaster) -> None:
    lab = director.lab
    guarded = instance("VI_2", vrid=52, vips=("192.0.2.201/24",), more="no_accept")
    director.start(instance(priority=255, interval=10), guarded)
    director.lose_worker()
    lab.reload("d1", instance(priority=150, vips=("192.0.2.200/24",)))
    lab.until(lambda: "Reload complete" in lab.daemons["d1"].log(), what="the reload")
    assert lab.hosts["d1"].holds(VIP), "another director could not take over yet"
    director.processes.allow()
    lab.until(lambda: lab.hosts["d1"].holds("192.0.2.200"), what="the new address")
    assert not lab.hosts["d1"].holds(VIP)
    assert lab.hosts["d1"].run("nft", "list", "tables") == "", "nothing drops packets any more"


def test_a_restart_waits_until_processes_can_be_started(program: Path, director: LimitedMaster, tmp_path: Path) -> None:
    """None can be started from the moment at which the new program begins."""
    lab, held = director.lab, tmp_path / "held"
    insert(program, f"import os, sys, time; held = {str(held)!r}")
    insert(program, "while os.path.exists(held) and 'PYVRRP_TAKE_OVER' in os.environ: time.sleep(0.01)", 2)
    director.start(instance(priority=150, interval=CALM))
    worker = director.worker
    held.touch()
    with ThreadPoolExecutor(1) as client:
        done = client.submit(restart, lab)
        lab.until_logged("d1", "Replacing the program")
        director.processes.forbid()
        held.unlink()
        lab.until_logged("d1", "vrrp worker cannot be started")
        director.processes.allow()
        done.result()
    lab.until(lambda: director.worker != worker, what="a new worker")
    assert not lab.adverts("d2"), "the other director has never taken over"
    director.processes.forbid()
    lab.stop("d1")
    assert not list(lab.directory.glob("d1*.pid")), "a stop leaves no pid file"


def test_a_suspended_worker_loses_the_address(director: LimitedMaster) -> None:
    lab = director.lab
    director.start(instance(priority=150))
    suspended = director.worker
    director.processes.forbid()
    os.kill(suspended, signal.SIGSTOP)
    lab.until_master("d2")
    assert not os.path.exists(f"/proc/{suspended}")


@contextmanager
def hanging(pid: int) -> Iterator[None]:
    """Block a process with ptrace(2). As with a hang in the kernel, its parent notices neither this nor its death."""
    ptrace, seize, interrupt, detach = ctypes.CDLL(None).ptrace, 0x4206, 0x4207, 17
    assert ptrace(seize, pid, None, None) == ptrace(interrupt, pid, None, None) == 0
    os.waitpid(pid, 0)
    try:
        yield
    finally:
        if ptrace(detach, pid, None, None):  # it was killed
            os.waitpid(pid, 0)


AH = "authentication {\n auth_type AH\n auth_pass secret\n }"


@pytest.mark.parametrize(
    ("vip", "more"),
    [(VIP, "use_vmac"), (VIP, AH), (VIP, "unicast_peer {\n 192.0.2.1\n 192.0.2.2\n }"), ("2001:db8::100", "")],
    ids=["vmac", "ah", "unicast", "ipv6"],
)
def test_a_hanging_worker_loses_all_when_the_backup_takes_over(lab: Lab, vip: str, more: str) -> None:
    vips = (f"{vip}/24",) if vip == VIP else ("fe80::100/64", f"{vip}/64")
    rule = "virtual_rules {\n from 192.0.2.100 table 7\n }"
    settings = {"vips": vips, "more": f"{more}\n{rule}"} | ({"version": 2, "interval": 1} if more == AH else {})
    lab.start("d1", OURS, instance(priority=150, **settings))
    lab.until_master("d1", vip)
    lab.start("d2", OURS, instance(priority=100, **settings))
    lab.until_backup("d2")
    lab.until(lambda: lab.daemons["d1"].instance("VI_1")["state"] == "MASTER", what="the supervisor knows the state")
    with hanging(lab.daemons["d1"].vrrp_worker()):
        lab.until_logged("d1", "vrrp worker hangs, and another director has taken over; killing it")
        lab.until_logged("d1", f"removed {vips[-1]} from")
        lab.until_master("d1", vip)
    lab.until(lambda: "from 192.0.2.100" in lab.hosts["d1"].run("ip", "rule"), what="the rule is back")


def test_a_hanging_worker_keeps_the_address_that_no_backup_takes_over(lab: Lab) -> None:
    """The other director advertises all the time, but for another instance."""
    other = {"name": "VI_2", "vrid": 52, "vips": ("192.0.2.201/24",)}
    lab.start("d2", OURS, instance(priority=254, **other))
    lab.until_master("d2", "192.0.2.201")
    lab.start("d1", OURS, instance(), instance(priority=100, interval=CALM, more="down_timer_adverts 100", **other))
    lab.until_master("d1")
    lab.until(lambda: lab.daemons["d1"].instance("VI_1")["state"] == "MASTER", what="the supervisor knows the state")
    worker = lab.daemons["d1"].vrrp_worker()
    with hanging(worker):
        lab.holds_for(lambda: lab.holders() == ["d1"], seconds=5, what="d1 keeps the address")
    assert alive(worker)


def test_a_hanging_worker_is_not_killed_for_advertisements_that_it_would_refuse(lab: Lab) -> None:
    lab.start("d1", OURS, instance(priority=150, version=2, interval=1, password="right"))
    lab.start("d2", OURS, instance(priority=100, version=2, interval=1, password="wrong"))
    lab.until(lambda: lab.holders() == ["d1", "d2"], what="both are master")
    lab.until(lambda: lab.daemons["d1"].instance("VI_1")["state"] == "MASTER", what="the supervisor knows the state")
    worker = lab.daemons["d1"].vrrp_worker()
    with hanging(worker):
        lab.holds_for(lambda: "killing it" not in lab.daemons["d1"].log(), seconds=5, what="the worker stays")
    assert alive(worker)


def test_a_master_without_addresses_notifies_when_it_loses_after_a_crash(lab: Lab, tmp_path: Path) -> None:
    """It listens for its skew time, which is long here, and then hears of the other master."""
    notified = tmp_path / "notified"
    settings = f'no_virtual_ipaddress\nnotify_backup "/bin/touch {notified}"'
    user = "global_defs {\nscript_user root\n}\n"
    lab.start("d1", OURS, user, instance(priority=255, interval=40, vips=(), more=settings))
    daemon = lab.daemons["d1"]
    lab.reload("d1", user, instance(priority=2, interval=40, vips=(), more=settings))
    lab.until(lambda: daemon.instance("VI_1")["master_priority"] == 2, what="d1 is master with a low priority")
    os.kill(lab.daemons["d1"].vrrp_worker(), signal.SIGKILL)
    lab.until_logged("d1", "listening for one skew time")
    assert daemon.instance("VI_1")["resuming"]
    assert not notified.exists()
    lab.start("d2", OURS, instance(priority=255, interval=CALM, vips=(), more="no_virtual_ipaddress"))
    lab.until(notified.exists, what="notify_backup has run")
    assert not daemon.instance("VI_1")["resuming"]
