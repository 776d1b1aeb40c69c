"""Scheduling, names and umask of the processes, as set in global_defs: the same as with keepalived."""

from __future__ import annotations

import os
import signal
import stat
import time
from pathlib import Path
from typing import Any

import pytest

from tests.topology.helpers.daemons import KEEPALIVED, OURS
from tests.topology.helpers.lab import Lab, instance

pytestmark = [pytest.mark.root, pytest.mark.normal_priority]

SERVER = "virtual_server 192.0.2.50 80 {\ndelay_loop 1\nreal_server 192.0.2.1 80 {\nTCP_CHECK {\n}\n}\n}\n"


def defs(text: str) -> str:
    return f"global_defs {{\n{text}\n}}\n"


def worker(lab: Lab, role: str = "vrrp") -> int:
    return int((lab.directory / f"d1.{role}.pid").read_text())


def standing(pid: int) -> dict[str, Any]:
    status = dict(line.split(":", 1) for line in Path(f"/proc/{pid}/status").read_text().splitlines())
    return {
        "name": status["Name"].strip(),
        "policy": os.sched_getscheduler(pid) & ~os.SCHED_RESET_ON_FORK,
        "real-time": os.sched_getparam(pid).sched_priority,  # noqa: TID251
        "nice": os.getpriority(os.PRIO_PROCESS, pid),
        "processors": os.sched_getaffinity(pid),
        "locked": int(status["VmLck"].split()[0]) > 0,
    }


def test_scheduling(lab: Lab, program: str) -> None:
    words = "vrrp_priority -5\nvrrp_cpu_affinity 0\nvrrp_no_swap\nvrrp_process_name routers\nprocess_name boss"
    lab.start("d1", program, defs(words), instance(priority=150))
    lab.until_master("d1")
    found = standing(worker(lab))
    assert (found["nice"], found["processors"], found["locked"], found["name"]) == (-5, {0}, True, "routers")
    assert standing(lab.daemons["d1"].pid)["name"] == "boss"
    assert standing(lab.daemons["d1"].pid)["nice"] == os.getpriority(os.PRIO_PROCESS, 0), "as it was started"


def test_real_time(lab: Lab, program: str) -> None:
    script = lab.directory / "notify"
    notify = f"notify_master \"/bin/sh -c 'chrt -p $$ > {script}'\" root\n"
    lab.start("d1", program, defs("vrrp_rt_priority 7\nvrrp_rlimit_rttime 200000"), instance(priority=150, more=notify))
    lab.until_master("d1")
    found = standing(worker(lab))
    assert (found["policy"], found["real-time"]) == (os.SCHED_RR, 7)
    lab.until(lambda: script.exists() and "SCHED_OTHER" in script.read_text(), what="scripts are ordinary")


def test_process_names(lab: Lab, program: str) -> None:
    lab.start("d1", program, defs("process_names"), instance(priority=150))
    lab.until_master("d1")
    assert standing(worker(lab))["name"] == "keepalived_vrrp"


def test_a_reload_changes_and_restores_the_settings(lab: Lab) -> None:
    lab.start("d1", OURS, instance(priority=150))
    lab.until_master("d1")
    before = standing(worker(lab))

    def has(wanted: dict[str, Any]) -> bool:
        try:
            return wanted.items() <= standing(worker(lab)).items()
        except (FileNotFoundError, ProcessLookupError, KeyError):  # a worker with more privileges replaces this one
            return False

    lab.reload("d1", defs("vrrp_priority 3\nvrrp_rt_priority 2\nvrrp_cpu_affinity 1"), instance(priority=150))
    lab.until(lambda: has({"real-time": 2, "processors": {1}}), what="real-time, on the other processor")
    lab.reload("d1", instance(priority=150))
    lab.until(lambda: has(before), what="the settings are as before")
    assert lab.holders() == ["d1"]
    assert lab.daemons["d1"].log().count("Entering MASTER STATE") == 1


def test_settings_of_the_checkers_worker(lab: Lab) -> None:
    lab.start("d1", OURS, defs("checker_priority 4\nchecker_process_name asking"), SERVER)
    found = standing(worker(lab, "checkers"))
    assert (found["nice"], found["name"]) == (4, "asking")


@pytest.mark.parametrize(
    ("program", "role"),
    [(OURS, "vrrp"), pytest.param(KEEPALIVED, "vrrp", marks=pytest.mark.keepalived), (OURS, "checkers")],
)
def test_a_late_worker_gets_a_higher_priority(lab: Lab, program: str, role: str) -> None:
    """The priority rises one step each time, up to max_auto_priority. The test suspends the worker to make it late."""
    # The delay is longer than the pauses of a busy machine, which would raise the priority too.
    words = "max_auto_priority 2\nmin_auto_priority_delay 1100000\nvrrp_priority -3\nchecker_priority -3"
    # Ours replaces a worker that is suspended until another director could take over: here after 29 s.
    slow = instance(priority=255, version=2, interval=1, more="down_timer_adverts 30")
    slow = slow.replace("state BACKUP", "state MASTER")  # so that the start does not take as long
    lab.start("d1", program, defs(words), slow, SERVER if role == "checkers" else "")
    lab.until_master("d1")
    if role == "checkers":
        lab.until(lambda: "refused" in lab.daemons["d1"].log(), what="the log line")
    pid = worker(lab, role)
    assert standing(pid)["policy"] == os.SCHED_OTHER

    def be_late() -> None:
        # If it is suspended while it works, no timer is late: it sets them after that.
        lab.until(lambda: "poll" in Path(f"/proc/{pid}/wchan").read_text(), what="it waits for a timer")
        os.kill(pid, signal.SIGSTOP)
        time.sleep(2.3)  # its next timer is due after a second at most
        os.kill(pid, signal.SIGCONT)

    for priority in (1, 2):
        be_late()
        lab.until(lambda p=priority: standing(pid)["real-time"] == p, what=f"priority {priority}")  # type: ignore[misc]
        assert standing(pid)["policy"] == os.SCHED_RR
    before = len(lab.daemons["d1"].log())

    def is_reported() -> bool:
        be_late()  # again and again: nothing may have been due in this time
        return " ago" in lab.daemons["d1"].log()[before:]

    lab.until(is_reported, what="the line is there nevertheless")
    assert standing(pid)["real-time"] == 2
    if program == OURS:
        lab.reload("d1", defs("checker_priority -3\nvrrp_priority -3"), instance(priority=150), SERVER)
        lab.until(lambda: standing(pid)["policy"] == os.SCHED_OTHER, what="ordinary again")
        assert standing(pid)["nice"] == -3


def test_umask(lab: Lab, program: str) -> None:
    """The permissions of a file that a script creates."""
    made = lab.directory / "made"
    notify = f'notify_master "/usr/bin/touch {made}" root\n'
    lab.start("d1", program, defs("umask IWGRP|IWOTH"), instance(priority=150, more=notify))
    lab.until(made.exists, what="the script has run")
    assert stat.S_IMODE(made.stat().st_mode) == 0o644
