"""`pyvrrp failover` and `pyvrrp resume` with real directors."""

from __future__ import annotations

import os
import subprocess
from collections.abc import Callable
from unittest.mock import Mock

import pytest

from pyvrrp.cli.failover import failover, resume
from tests.topology.helpers.daemons import BIN, KEEPALIVED, OURS
from tests.topology.helpers.lab import CALM, VIP, VIP_2, Lab, instance, master_down, sync_group

pytestmark = pytest.mark.root

Run = Callable[..., tuple[int, str, str]]
"""Runs a command for the daemon on d1. Returns the exit status, the output and the errors."""


@pytest.fixture
def run(lab: Lab, capsys: pytest.CaptureFixture[str]) -> Run:
    def run(command: Callable[..., int], name: str | None, **options: bool) -> tuple[int, str, str]:
        capsys.readouterr()
        status = command(name, socket=lab.daemons["d1"].socket, netns=None, **options)
        return (status, *capsys.readouterr())

    return run


@pytest.mark.keepalived
def test_keepalived_takes_over_until_resume(lab: Lab, run: Run) -> None:
    lab.start("d1", OURS, instance(priority=150, interval=CALM))
    lab.until_master("d1")
    lab.start("d2", KEEPALIVED, instance(priority=100, interval=CALM))
    lab.until_backup("d2")

    command = [BIN / "pyvrrp", "failover", "VI_1", "--socket", lab.daemons["d1"].socket]
    done = subprocess.run(command, capture_output=True, text=True, check=False, timeout=60)
    assert (done.returncode, done.stderr) == (0, "")
    assert done.stdout == (
        "192.0.2.2 is master of VI_1. This director stays backup until you run: pyvrrp resume VI_1\n"
    )
    lab.until_master("d2")
    assert lab.adverts("d1")[-1].priority == 0

    lab.reload("d1", instance("web", priority=160, interval=CALM))
    lab.until(lambda: "Reload complete" in lab.daemons["d1"].log(), what="d1 has reloaded")
    lab.stop("d1")
    lab.start("d1", OURS, instance("web", priority=160, interval=CALM))
    lab.holds_for(lambda: lab.holders() == ["d2"], seconds=master_down(160, interval=CALM), what="d2 is master")
    assert lab.daemons["d1"].instance("web")["failover"] == "on", "also under its new name"

    lab.stop("d2")
    lab.until_master("d1")
    lab.start("d2", KEEPALIVED, instance(priority=100, interval=CALM))
    lab.until_master("d2")

    # With nopreempt, the operator must repeat the command, as `show` says.
    lab.stop("d2")
    lab.until_master("d1")
    lab.start("d2", KEEPALIVED, instance(priority=100, interval=CALM, more="nopreempt"))
    lab.until_backup("d2")
    assert run(failover, "web", force=False)[0] == 0
    lab.until_master("d2")

    assert run(resume, "web") == (0, "web takes part in elections again\n", "")
    lab.until_master("d1")


@pytest.mark.keepalived
def test_it_names_the_instance_that_stays_master(lab: Lab, run: Run) -> None:
    def sides(priority: int) -> str:
        inner = instance("inner", vrid=52, priority=priority, interval=CALM).replace(VIP, "10.0.0.10")
        return instance("web", priority=priority, interval=CALM) + inner

    lab.hosts["d1"].add_address("eth0", "10.0.0.1/24")
    lab.start("d1", OURS, sides(150))
    lab.until_master("d1")
    lab.until(lambda: lab.daemons["d1"].instance("inner")["state"] == "MASTER", what="d1 is master of inner")
    lab.start("d2", KEEPALIVED, sides(100))
    lab.until(lambda: lab.daemons["d2"].log().count("Entering BACKUP") >= 2, what="d2 is backup of both")
    status, output, _ = run(failover, "web")
    assert status == 0
    assert "This director is still master of inner.\n" in output
    assert output.endswith(": pyvrrp failover inner\n")
    status, output, _ = run(failover, "inner")
    assert status == 0
    assert "pyvrrp failover" not in output


def test_on_a_full_disk_and_without_a_name(lab: Lab, run: Run, monkeypatch: pytest.MonkeyPatch) -> None:
    disk = lab.directory / "full"
    disk.mkdir()
    subprocess.run(["mount", "-t", "tmpfs", "-o", "nr_inodes=1", "tmpfs", disk], check=True)
    try:
        monkeypatch.setenv("STATE_DIRECTORY", str(disk))
        lab.start("d1", OURS, instance(priority=150))
        lab.until_master("d1")
        lab.start("d2", OURS, instance(priority=100))
        lab.until_backup("d2")
        status, output, errors = run(failover, None, force=False)
        assert (status, output.split(".")[:4]) == (0, ["192", "0", "2", "2 is master of VI_1"])
        assert "No space left on device. A stop of the daemon forgets this" in errors
        lab.until_master("d2")
        assert "No space left" in lab.daemons["d1"].show()["daemon"]["unsaved"]
        assert run(resume, None)[:2] == (0, "VI_1 takes part in elections again\n")
        lab.until_master("d1")
        lab.stop("d1")
    finally:
        subprocess.run(["umount", "--lazy", disk], check=True)


def test_without_a_peer(lab: Lab, run: Run) -> None:
    second, third = instance("VI_2", vrid=52, vips=(f"{VIP_2}/24",)), instance("VI_3", vrid=53, vips=("192.0.2.103",))
    lab.start("d1", OURS, sync_group("G", "VI_1", "VI_2"), instance(), second, third)
    lab.until(lambda: lab.holders(VIP) == lab.holders(VIP_2) == ["d1"], what="d1 is master")

    status, output, errors = run(failover, "G", force=False)
    assert (status, output) == (1, "")
    assert "no other director took over G, so this one is master again" in errors
    assert lab.holders(VIP) == lab.holders(VIP_2) == ["d1"]
    seen = lab.daemons["d1"].instance("VI_2")
    assert (seen["state"], seen["failover"], seen["effective_priority"]) == ("MASTER", "off", 100)

    status, output, errors = run(failover, "G", force=True)
    assert (status, errors) == (0, "")
    assert "No director is master of G" in output
    lab.holds_for(lambda: not lab.holders(VIP_2), seconds=0.8, what="no director has the address")
    assert run(resume, "G")[0] == 0
    lab.until(lambda: lab.holders(VIP_2) == ["d1"], what="d1 is master again")
    assert run(resume, "G") == (0, "G takes part in elections already\n", "")

    status, output, errors = run(resume, None)
    assert (status, output, errors) == (
        2,
        "",
        "pyvrrp: choose an instance or a sync group; the configuration has G, VI_3\n",
    )
    for command, options in ((failover, {"force": False}), (resume, {})):
        status, output, errors = run(command, "VI_1", **options)
        assert (status, output, "use the name G" in errors) == (1, "", True)
        status, output, errors = run(command, "VI_9", **options)
        assert (status, output) == (1, "")
        assert "there is no instance or sync group VI_9; the configuration has G, VI_3" in errors


def test_an_empty_name_is_a_wrong_command_line() -> None:
    assert failover("", force=False, socket=None, netns=None) == 2


def test_a_director_that_is_refused_may_be_master(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    answer = {"outcome": "no master", "master": None, "refused": "192.0.2.2"}
    monkeypatch.setattr("pyvrrp.cli.failover.call", lambda *arguments, **options: answer)
    daemon = Mock(status=Mock(other_directors=None))
    monkeypatch.setattr("pyvrrp.cli.failover.daemon_to_change", lambda **options: daemon)
    assert failover("VI_1", force=True, socket=None, netns=None) == 0
    output, errors = capsys.readouterr()
    assert output.startswith("192.0.2.2 may be master of VI_1. This director stays backup")
    assert errors == "pyvrrp: advertisements of 192.0.2.2 were refused: pyvrrp show VI_1 has the reason\n"


def test_an_owner_keeps_its_only_address(lab: Lab, run: Run) -> None:
    lab.start("d1", OURS, instance(priority=255, vips=("192.0.2.1/24",)))
    lab.until(lambda: lab.adverts("d1"), what="d1 is master")
    status, _, errors = run(failover, "VI_1", force=False)
    assert (status, "add another address to eth0" in errors) == (1, True)
    assert lab.holders("192.0.2.1") == ["d1"]


def test_without_rights_or_daemon(lab: Lab, run: Run) -> None:
    lab.start("d1", OURS, instance())
    os.seteuid(65534)
    try:
        status, _, errors = run(failover, "VI_1", force=False)
    finally:
        os.seteuid(0)
    assert (status, "Only root can change the daemon" in errors) == (4, True)
    lab.stop("d1")
    status, _, errors = run(resume, "VI_1")
    assert (status, "no daemon listens" in errors) == (3, True)
