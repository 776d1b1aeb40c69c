"""A program that starts keepalived itself sees the same pid files, processes and FIFO readers with pyvrrpd.

Both daemons take the same steps at the same time. keepalived needs IPVS for a real server, so the pool here has none:
tests/kernel/test_embedded.py adds and removes the last one.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator
from pathlib import Path

import pytest

from tests.interop.helpers.embedded import FIFOS, EmbeddedDaemon, both_programs, until_ages, until_alike
from tests.topology.helpers.lab import instance
from tests.waiting import until

pytestmark = [pytest.mark.root, pytest.mark.keepalived]

INSTANCE = instance(interval=1)
POOL = "virtual_server 192.0.2.100 80 {\n protocol TCP\n}\n"
SESSION = "bfd_instance B {\n neighbor_ip 192.0.2.9\n}\n"
PROCESSES = "main vrrp checkers bfd"
READERS = " ".join(FIFOS)
Pair = tuple[EmbeddedDaemon, EmbeddedDaemon]


@pytest.fixture
def daemons(tmp_path: Path) -> Iterator[Pair]:
    with both_programs(tmp_path) as both:
        yield both


def compare(daemons: Pair, step: str, *, new: str, old: str = "", differs: Collection[str] = ()) -> None:
    """`differs`: the FIFOs for which keepalived may have two readers, or none (docs/reference/differences.md)."""
    theirs, ours = daemons
    until_ages(theirs, step, new=new, old=old, ignored=differs)
    until_ages(ours, step, new=new, old=old)
    until_alike(theirs, ours, step)


def start(daemons: Pair, blocks: str) -> None:
    for daemon in daemons:
        daemon.start(blocks)


def reload(daemons: Pair, blocks: str) -> None:
    for daemon in daemons:
        daemon.reload(blocks)


def crash(daemons: Pair, role: str) -> None:
    for daemon in daemons:
        daemon.crash(role)


def test_reloads_that_add_and_remove_the_last_blocks_and_a_stop(daemons: Pair) -> None:
    start(daemons, INSTANCE)
    compare(daemons, "the start", new="main vrrp notify_fifo vrrp_notify_fifo")
    reload(daemons, INSTANCE + POOL + SESSION)
    compare(daemons, "the first pool and session", new=f"checkers bfd {READERS}", old="main vrrp")
    reload(daemons, POOL + SESSION)
    compare(daemons, "the removal of the last instance", new=READERS, old=PROCESSES, differs=["notify_fifo"])
    reload(daemons, INSTANCE)
    compare(daemons, "the removal of the last pool and session", new=READERS, old=PROCESSES, differs=["notify_fifo"])

    assert [daemon.daemon.stop() for daemon in daemons] == [0, 0]
    for daemon in daemons:
        until_ages(daemon, "the stop", new="")
    assert daemons[1].files() == {}
    assert daemons[0].files().keys() <= set(FIFOS), "keepalived may leave a FIFO that two processes have created"


def test_a_crash_of_each_worker_and_a_restart(daemons: Pair) -> None:
    start(daemons, INSTANCE + POOL + SESSION)
    compare(daemons, "the start", new=f"{PROCESSES} {READERS}")
    crash(daemons, "bfd")
    compare(daemons, "a crash of bfd", new="bfd", old=f"main vrrp checkers {READERS}")
    crash(daemons, "vrrp")
    others = "main checkers bfd notify_fifo lvs_notify_fifo"
    compare(daemons, "a crash of vrrp", new="vrrp vrrp_notify_fifo", old=others, differs=["vrrp_notify_fifo"])
    crash(daemons, "checkers")
    replaced = "checkers notify_fifo lvs_notify_fifo"
    compare(daemons, "a crash of checkers", new=replaced, old="main vrrp bfd vrrp_notify_fifo", differs=FIFOS)

    theirs, ours = daemons
    ours.command("restart")
    until_ages(ours, "the restart", new=f"vrrp checkers bfd {READERS}", old="main")
    until_alike(theirs, ours, "the restart")


def test_empty_blocks_have_their_workers(daemons: Pair) -> None:
    start(daemons, "static_routes {\n}\nvirtual_server group missing {\n}\nbfd_instance B {\n}\n")
    compare(daemons, "the start", new=f"{PROCESSES} {READERS}")


def test_only_a_requested_reload_restarts_the_readers(daemons: Pair) -> None:
    """The new readers get the events of the reload, also from the worker that does not start them."""
    _, ours = daemons
    ours.start(INSTANCE + POOL)
    until_ages(ours, "the start", new=f"main vrrp checkers {READERS}")
    ours.command("failover", "--force")
    until_ages(ours, "a command", new="", old=f"main vrrp checkers {READERS}")
    ours.command("reload")
    until_ages(ours, "pyvrrp reload", new=READERS, old="main vrrp checkers")
    ours.reload(INSTANCE + instance("NEW", vrid=52, interval=1) + POOL)
    until_ages(ours, "SIGHUP", new=READERS, old="main vrrp checkers")
    until(lambda: 'INSTANCE "NEW"' in (ours.directory / "notify_fifo.lines").read_text(), "the event of the reload")
    ours.command("reload", "--previous")
    until_ages(ours, "pyvrrp reload --previous", new=READERS, old="main vrrp checkers")
