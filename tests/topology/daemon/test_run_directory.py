"""The daemon starts with a full or read-only /run."""

from __future__ import annotations

import subprocess

import pytest

from tests.logs import watch
from tests.topology.helpers.daemons import KEEPALIVED, OURS, PROGRAMS
from tests.topology.helpers.lab import VIP, Lab, instance

pytestmark = pytest.mark.root

FULL = "mount -t tmpfs -o size=16k none /run; head -c 64k /dev/zero > /run/much 2> /dev/null"
NO_FILES = "mount -t tmpfs -o nr_inodes=1 none /run"
"""There is space, but not for another file."""
READ_ONLY = "mount -t tmpfs -o ro none /run"


class Daemon:
    """A daemon with its own /run."""

    def __init__(self, lab: Lab, program: str, prepare: str, *flags: str, conf: str = "") -> None:
        file = lab.directory / "conf"
        file.write_text(conf or instance())
        self.log = lab.directory / "log"
        command = f'{prepare}; exec "$@"'
        arguments = [PROGRAMS[program], "-n", "-l", "-G", "-f", str(file), *flags]
        with self.log.open("w") as log:
            self.process = subprocess.Popen(
                lab.hosts["d1"].command("unshare", "--mount", "sh", "-c", command, "sh", *arguments),
                stdout=log,
                stderr=log,
            )
        watch(self.log)


def elsewhere(lab: Lab) -> list[str]:
    """Options for pid files outside of /run."""
    return [f"{flag}{lab.directory}/{name}.pid" for flag, name in (("-p", "keepalived"), ("-r", "vrrp"))]


@pytest.mark.parametrize("program", [OURS, pytest.param(KEEPALIVED, marks=pytest.mark.keepalived)])
@pytest.mark.parametrize("place", ["full", "read-only, with pid files elsewhere"])
def test_the_daemon_starts(lab: Lab, program: str, place: str) -> None:
    prepare, flags = (FULL, []) if place == "full" else (READ_ONLY, elsewhere(lab))
    daemon = Daemon(lab, program, prepare, *flags)
    lab.until(lambda: lab.hosts["d1"].holds(VIP), what="the address")
    if program == OURS:
        said = (
            "/run/keepalived.pid cannot be written: No space left"
            if place == "full"
            else "cannot create the control socket in /run"
        )
        lab.until(lambda: said in daemon.log.read_text(), what=said)
    daemon.process.terminate()
    assert daemon.process.wait(60) == 0
    assert not lab.hosts["d1"].holds(VIP)


@pytest.mark.parametrize("prepare", [READ_ONLY, NO_FILES])
def test_the_daemon_starts_without_a_pid_file(lab: Lab, prepare: str) -> None:
    """keepalived does not start here, and addresses of a killed daemon stay on two directors."""
    daemon = Daemon(lab, OURS, prepare)
    lab.until(lambda: lab.hosts["d1"].holds(VIP), what="the address")
    assert "/run/keepalived.pid" in daemon.log.read_text()
    daemon.process.terminate()
    assert daemon.process.wait(60) == 0


def test_with_a_full_run_directory_a_vmac_works(lab: Lab) -> None:
    daemon = Daemon(lab, OURS, FULL, conf=instance(more="use_vmac"))
    lab.until(lambda: lab.hosts["d1"].holds(VIP), what="the address")
    assert "No space left on device" in daemon.log.read_text()
    daemon.process.terminate()
    assert daemon.process.wait(60) == 0
    assert not lab.hosts["d1"].netlink.link_lookup(ifname="vrrp.51")
