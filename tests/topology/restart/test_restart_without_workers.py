"""`pyvrrp restart` repairs a daemon that can start no process, as after an upgrade of Python."""

from __future__ import annotations

import os
import signal
import sys
from contextlib import suppress
from pathlib import Path

import pytest

from tests.topology.helpers.bfd_blocks import bfd
from tests.topology.helpers.commands import insert, program, restart, watched_address
from tests.topology.helpers.daemons import OURS
from tests.topology.helpers.lab import Lab, instance
from tests.topology.helpers.metrics import ADDRESS, serves

__all__ = ["program"]
pytestmark = pytest.mark.root

POOL = "virtual_server 192.0.2.50 80 {\nprotocol TCP\nreal_server 192.0.2.2 80 {\n}\n}\n"


def start(lab: Lab, program: Path, python: str, conf: str) -> None:
    """Start a master that uses `python` for all processes after its first ones. The next program works."""
    original, wrapper = program.read_text(), program.with_name("python")
    wrapper.write_text(f'#!/bin/sh\nexec {sys.executable} "$@"\n')
    wrapper.chmod(0o755)
    insert(program, f"import sys; sys.executable = {str(wrapper)!r}")
    lab.start("d1", OURS, conf)
    lab.until_master("d1")
    if ADDRESS in conf:
        lab.until(lambda: serves(lab.hosts["d1"]), what="the helper runs")
    program.write_text(original)
    wrapper.unlink()
    wrapper.symlink_to(python)


def kill_workers(lab: Lab, *roles: str) -> None:
    """Kill them, and a standby process that takes over."""

    def are_dead() -> bool:
        workers = [worker for worker in lab.daemons["d1"].show()["daemon"]["workers"] if worker["role"] in roles]
        for worker in workers:
            with suppress(ProcessLookupError):
                if worker["pid"]:
                    os.kill(worker["pid"], signal.SIGKILL)
        return [worker["pid"] for worker in workers] == [None] * len(roles)

    lab.until(are_dead, what="the workers are dead")


def test_a_master_without_its_other_workers_keeps_the_vip(lab: Lab, program: Path) -> None:
    start(lab, program, "/bin/false", instance() + POOL + bfd(lab.address("d2")))
    kill_workers(lab, "checkers", "bfd")
    with watched_address(lab):
        restart(lab)
    lab.until(lambda: all(map(lab.daemons["d1"].show().get, ("lvs", "bfd"))), what="both workers report their states")


def test_the_vip_of_a_dead_worker_is_removed_before_the_restart(lab: Lab, program: Path) -> None:
    """The next program may need longer for its start than another director for a takeover."""
    start(lab, program, "/missing", instance(interval=2))
    kill_workers(lab, "vrrp")
    assert "the vrrp worker runs again" in restart(lab)
    assert "no VRRP worker advertises it" in lab.daemons["d1"].log().partition("Replacing the program")[0]
    lab.until_master("d1")


def test_a_change_that_needs_another_worker_is_refused(lab: Lab, program: Path) -> None:
    start(lab, program, "/bin/false", instance())
    with watched_address(lab):
        lab.daemons["d1"].conf.write_text(instance(more="notify_master /bin/true"))
        assert "Undo the change" in restart(lab, status=1)
        lab.daemons["d1"].conf.write_text(instance())
        assert restart(lab).endswith("No state has changed.\n")


def test_a_helper_that_cannot_be_replaced_is_no_obstacle(lab: Lab, program: Path) -> None:
    conf, other = f"global_defs {{\nmetrics_address {ADDRESS}\n}}\n{instance()}", "127.0.0.1:9166"
    start(lab, program, "/bin/false", conf)
    lab.daemons["d1"].conf.write_text(conf.replace(ADDRESS, other))
    restart(lab)
    lab.until(lambda: serves(lab.hosts["d1"], other), what="a new helper serves the new port")
