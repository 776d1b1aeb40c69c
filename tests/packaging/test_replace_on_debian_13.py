"""Pastes the steps to replace keepalived and to go back on a pair with Debian 13, its keepalived and systemd."""

from __future__ import annotations

import re
import subprocess
from collections.abc import Iterator
from contextlib import ExitStack, closing
from pathlib import Path

import pytest

from tests.packaging.helpers.director import CONF, HAS_VIP, VIP, BootedDirector
from tests.releases import ROOT
from tests.topology.helpers.net import Net

pytestmark = [pytest.mark.root, pytest.mark.release, pytest.mark.timeout(1800)]  # with debootstrap

PAGE = (ROOT / "docs/replace-keepalived.md").read_text()
GO_BACK = (ROOT / "docs/reference/go-back.md").read_text()
PACKAGES = "systemd dbus keepalived iproute2 procps ca-certificates kmod libnftables1"
PREPARE = f"""
dpkg --status {PACKAGES} >/dev/null 2>&1 && exit
apt-get update -q && DEBIAN_FRONTEND=noninteractive apt-get install -qy --no-install-recommends {PACKAGES}
"""
FILE = """vrrp_instance web {{
    interface eth0
    virtual_router_id 60
    priority {priority}
    virtual_ipaddress {{
        {vip}/24
    }}
}}
"""


def blocks(heading: str, page: str = PAGE) -> list[str]:
    """The commands of a section, without those of its subsections."""
    section = re.split(r"\n##+ ", page.partition(f"\n## {heading}\n")[2])[0]
    return re.findall(r"```sh\n(.*?)```", section, re.DOTALL)


(CHECK,) = blocks("Before")
TAKE_NAME, TEST_FAILOVER = blocks("Replace")
(REPLACE,) = blocks("Without the name keepalived")
(GIVE_NAME_BACK,) = blocks("Give the name back", (ROOT / "docs/reference/name-keepalived.md").read_text())
COPY, TEST_COPY, STOP_BACKUP, RELOAD_MASTER, START_BACKUP, SWITCH_MASTER = blocks("The steps", GO_BACK)


@pytest.fixture(scope="module")
def debian_13() -> Path:
    subprocess.run([ROOT / "tests/debian", "trixie", "sh", "-c", PREPARE], check=True)
    return Path(subprocess.check_output([ROOT / "tests/debian", "--root", "trixie"], text=True).strip())


@pytest.fixture
def pair(debian_13: Path, package: Path, tmp_path: Path) -> Iterator[list[BootedDirector]]:
    """The master and the backup. They run keepalived, and have followed the section "Before"."""
    with ExitStack() as stack:
        net = stack.enter_context(closing(Net()))
        net.add_bridge("br0")
        directors = []
        for number, priority in ((1, 150), (2, 100)):
            director = BootedDirector(tmp_path / f"copy{number}", system=debian_13, files=package)
            directors.append(stack.enter_context(closing(director)))
            director.move_cable(net.switch.namespace, f"d{number}")
            net.switch.run_ip(f"link set d{number} master br0 up")
            director(f"ip -4 address flush dev eth0; ip address add 192.0.2.{number}/24 dev eth0")
            director.write(CONF, FILE.format(priority=priority, vip=VIP))
            director("systemctl enable --now keepalived")
            directors[0].until(HAS_VIP)
            pid = director.show("MainPID", "keepalived")
            director("apt-get install -y /tmp/files/pyvrrp_*.deb")
            director(CHECK)
            assert director.show("MainPID", "keepalived") == pid, "the installation leaves keepalived alone"
        yield directors


def runs_pyvrrp(director: BootedDirector, unit: str) -> bool:
    pid = director.show("MainPID", unit)
    assert pid != "0", director.journal()
    return "python" in director(f"readlink /proc/{pid}/exe")


def until_master(master: BootedDirector, backup: BootedDirector) -> None:
    master.until(HAS_VIP)
    backup.until(f"! {HAS_VIP}")


def replace(master: BootedDirector, backup: BootedDirector, block: str, unit: str) -> None:
    backup(block)
    assert runs_pyvrrp(backup, unit)
    backup.until(f"pyvrrp show | grep -F '192.0.2.1 has {VIP}; this machine can take over.'")
    master(block)
    assert runs_pyvrrp(master, unit)
    until_master(master, backup)


def go_back(master: BootedDirector, backup: BootedDirector) -> None:
    for director in (master, backup):
        director(COPY)
        assert director(TEST_COPY) == ""
    with master.stays_master():
        backup(STOP_BACKUP)
        master(RELOAD_MASTER)
        backup(START_BACKUP)
        backup.until("journalctl -I -u keepalived | grep 'Entering BACKUP STATE'")
    master(SWITCH_MASTER)
    until_master(master, backup)
    for director in (master, backup):
        assert not runs_pyvrrp(director, "keepalived")
        pid = director.show("MainPID", "keepalived")
        director("apt-get purge -y pyvrrp; systemctl reload keepalived")
        assert director.show("MainPID", "keepalived") == pid, "the removal leaves keepalived alone"
        assert director("dpkg --verify keepalived; dpkg-divert --list '*keepalived*'") == ""
        assert director("systemctl is-enabled keepalived") == "enabled"


def test_replace_keepalived_and_go_back(pair: list[BootedDirector]) -> None:
    master, backup = pair
    replace(master, backup, REPLACE, "pyvrrp")
    with master.stays_master():
        master(REPLACE)  # pasted twice
    master(TEST_FAILOVER)
    until_master(master, backup)
    go_back(master, backup)


def test_take_the_name_keepalived_and_go_back(pair: list[BootedDirector]) -> None:
    master, backup = pair
    replace(master, backup, TAKE_NAME, "keepalived")
    with master.stays_master():
        master("systemctl enable --now keepalived; systemctl reload keepalived")
        backup(TAKE_NAME)  # pasted twice
        assert runs_pyvrrp(backup, "keepalived")
    for director in (backup, master):
        director(GIVE_NAME_BACK)
        assert runs_pyvrrp(director, "pyvrrp")
        until_master(master, backup)
    go_back(master, backup)
