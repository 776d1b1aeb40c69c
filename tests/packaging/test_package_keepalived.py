"""The name keepalived beside Debian's real package keepalived, with its scripts, under the real systemd."""

from __future__ import annotations

import re
import shutil
import subprocess
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest

from tests.packaging.helpers.director import CONF, HAS_VIP, INSTANCE, VIP, BootedDirector
from tests.releases import ROOT, unpack

pytestmark = [pytest.mark.root, pytest.mark.keepalived, pytest.mark.release, pytest.mark.timeout(1200)]

SECTION = (ROOT / "docs/replace-keepalived.md").read_text().partition("\n## Replace\n")[2]
TAKE_NAME = re.findall(r"```sh\n(.*?)```", SECTION, re.DOTALL)[0]
NAME_PAGE = (ROOT / "docs/reference/name-keepalived.md").read_text()
REPAIR, GIVE_NAME_BACK = re.findall(r"```sh\n(.*?)```", NAME_PAGE, re.DOTALL)
WITHOUT_DIVERSIONS = "cedd08d5"
DPKG = "dpkg --force-unsafe-io"
# The installed package as a file, an upgrade of it that changes the init script, and a package that depends on it.
PACKAGES = r"""
rm -f /var/lib/man-db/auto-update /etc/dpkg/dpkg.cfg.d/*  # these can answer the questions of dpkg
cd /tmp
mkdir -p keepalived/DEBIAN user/DEBIAN
for file in $(dpkg --listfiles keepalived); do
    [ -d $file ] || [ ! -e $file ] || { mkdir -p keepalived${file%/*}; cp --archive $file keepalived$file; }
done
for name in $(dpkg-query --control-list keepalived | grep -v md5sums) conffiles; do
    cp /var/lib/dpkg/info/keepalived.$name keepalived/DEBIAN/$name
done
dpkg --status keepalived | grep -E '^(Package|Version|Architecture|Maintainer|Description):' >keepalived/DEBIAN/control
dpkg-deb -Znone --build keepalived keepalived.deb
sed -i 's/^Version: .*/&.1/' keepalived/DEBIAN/control
echo '# of the upgrade' >>keepalived/etc/init.d/keepalived
dpkg-deb -Znone --build keepalived upgrade.deb
sed 's/^Package: .*/Package: user\nDepends: keepalived/' keepalived/DEBIAN/control >user/DEBIAN/control
dpkg-deb -Znone --build user user.deb
"""
UNIT_OF_A_ROLE = """\
[Service]
Type=forking
PIDFile=/run/keepalived.pid
ExecStart={program} --log-detail
ExecReload=/bin/kill -HUP $MAINPID
[Install]
WantedBy=multi-user.target
"""


@pytest.fixture
def director(package: Path, tmp_path: Path) -> Iterator[BootedDirector]:
    (tmp_path / "files").mkdir()
    shutil.copy(next(package.glob("*.deb")), tmp_path / "files/pyvrrp.deb")
    with closing(BootedDirector(tmp_path / "copy", files=tmp_path / "files")) as director:
        director(PACKAGES)
        yield director


def running_program(director: BootedDirector) -> str:
    director.until(HAS_VIP)
    pid = director.show("MainPID", "keepalived")
    assert pid == director("cat /run/keepalived.pid")
    return "pyvrrpd" if "python" in director(f"readlink /proc/{pid}/exe") else "keepalived"


def start_keepalived(director: BootedDirector) -> None:
    director.write(CONF, "# Ansible managed" + INSTANCE)
    director.start("keepalived")
    assert running_program(director) == "keepalived"


def boot(director: BootedDirector) -> None:
    """systemd reads the units again, and starts those that are enabled."""
    director("systemctl stop keepalived; systemctl daemon-reexec")
    director(HAS_VIP, 1)
    director("systemctl isolate multi-user.target")


def assert_keepalived_is_intact(director: BootedDirector) -> None:
    assert director("dpkg --verify keepalived | grep -v /usr/share", None) == ""
    assert director("dpkg-divert --list '*keepalived*' '*genhash*'") == ""
    assert director("find /usr/local/libexec /usr/local/lib/systemd -name '*keepalived*' 2>/dev/null", None) == ""
    director("[ -x /etc/init.d/keepalived ]; [ ! -e /etc/init.d/keepalived.orig ]")
    director.start("keepalived")
    assert running_program(director) == "keepalived"


def test_from_a_running_keepalived_through_the_life_of_its_package_and_back(director: BootedDirector) -> None:
    director(f"{DPKG} --install /tmp/files/pyvrrp.deb; timeout 60 systemctl start keepalived")  # no configuration yet
    start_keepalived(director)
    # This unit keeps pyvrrp.service loaded, so systemd could forget the running keepalived.
    director.write("/etc/systemd/system/user.service", "[Unit]\nAfter=pyvrrp.service\n[Service]\nExecStart=sleep 999\n")
    director("systemctl daemon-reload; systemctl start user")
    director("systemd-run --unit watch -p StandardOutput=truncate:/run/watched ip monitor address")
    said = director(TAKE_NAME)
    assert "names Ansible" not in said
    assert re.findall(r"systemctl [\w -]*\w", said) == ["systemctl daemon-reload", "systemctl restart keepalived"]
    assert running_program(director) == "pyvrrpd"
    assert len(re.findall(f"Deleted .* {VIP}/", director("cat /run/watched"))) == 1
    assert director("ps -o args= -p $(cat /run/keepalived.pid)") == "/usr/sbin/keepalived --dont-fork"
    assert "keepalived" not in director("pyvrrp doctor --listen 0").replace(CONF, "")
    with director.stays_master():
        director("systemctl enable --now keepalived; systemctl reload keepalived; pyvrrp restart")
        director("systemctl enable --now pyvrrp && pyvrrp reload")  # as in the guides

    director(f"{DPKG} --install /tmp/upgrade.deb")  # a question about the init script would fail
    director("grep 'of the upgrade' /etc/init.d/keepalived.orig")
    assert running_program(director) == "pyvrrpd"
    boot(director)
    assert running_program(director) == "pyvrrpd"

    for removal in ("--remove", "--purge"):
        director(f"{DPKG} --install /tmp/upgrade.deb; {DPKG} {removal} keepalived")
        director(HAS_VIP, 1)
        assert "pyvrrpd does not run" in director("pyvrrp doctor --listen 0", 1)
        director(REPAIR)
        assert running_program(director) == "pyvrrpd"
    director("[ ! -e /etc/init.d/keepalived.orig ]")  # dpkg would ask about it
    with director.stays_master():
        director(f"{DPKG} --install /tmp/upgrade.deb /tmp/user.deb")
    assert director("systemctl is-enabled keepalived") == "enabled"
    assert "pyvrrpd" in director("keepalived --version")

    director(GIVE_NAME_BACK)
    director.until(HAS_VIP)
    director("systemctl disable --now pyvrrp")
    assert_keepalived_is_intact(director)


def test_a_role_writes_its_own_unit_and_pyvrrp_is_removed(director: BootedDirector) -> None:
    unit = "/etc/systemd/system/keepalived.service"
    director.write(unit, UNIT_OF_A_ROLE.format(program="/usr/sbin/keepalived"))
    start_keepalived(director)
    director(f"{DPKG} --install /tmp/files/pyvrrp.deb")
    assert f"CAUTION: pyvrrpd runs with the settings of {unit}" in director(TAKE_NAME)
    assert running_program(director) == "pyvrrpd"
    with director.stays_master():
        director("systemctl reload keepalived")
        assert "No state has changed." in director(f"{DPKG} --install /tmp/files/pyvrrp.deb")

    # The role changes to a build from source.
    director("cp /usr/sbin/keepalived.distrib /usr/local/sbin/keepalived")
    director.write(unit, UNIT_OF_A_ROLE.format(program="/usr/local/sbin/keepalived"))
    said = director("systemctl daemon-reload; pyvrrp doctor --listen 0", 1)
    assert "keepalived.service starts /usr/local/sbin/keepalived, which is not pyvrrpd" in said
    director(re.findall("pyvrrp install --yes.*", said)[0])
    boot(director)
    assert running_program(director) == "pyvrrpd"
    assert "--log-detail" in director.show("ExecStart")

    director(f"{DPKG} --remove pyvrrp")
    director(HAS_VIP, 1)
    assert_keepalived_is_intact(director)


def test_a_removal_after_a_failed_upgrade_prints_the_repair(director: BootedDirector) -> None:
    """dpkg runs no prerm for a package that is only unpacked."""
    install = f"{DPKG} --install /tmp/files/pyvrrp.deb"
    director.write(CONF, INSTANCE)
    director(f"{install}; {TAKE_NAME}")
    director.until_program_is_copied()
    said = director(f"{DPKG} --unpack /tmp/files/pyvrrp.deb; {DPKG} --remove pyvrrp")
    assert "still has the name keepalived" in said
    director(f"{install}; systemctl restart keepalived")
    assert running_program(director) == "pyvrrpd"
    assert "CAUTION" not in director(f"{DPKG} --remove pyvrrp")
    assert_keepalived_is_intact(director)


def test_upgrade_from_the_last_release_without_diversions(director: BootedDirector, tmp_path: Path) -> None:
    """It also had keepalived's name for the policy of D-Bus, and wrote a configuration of comments."""
    build = unpack(WITHOUT_DIVERSIONS, tmp_path / "release", ".") / "conf/deb/build"
    subprocess.run(["/usr/bin/python3", build, tmp_path / "files/old"], check=True, capture_output=True)
    old, new = f"{DPKG} --install /tmp/files/old/*.deb", f"{DPKG} --install /tmp/files/pyvrrp.deb"
    director(f"{DPKG} --remove keepalived; rm -f {CONF} /etc/dbus-1/system.d/org.keepalived.*; {old}; [ -s {CONF} ]")
    director(f"/bin/sh {ROOT}/conf/package/steps prepare; [ -s {CONF} ]")  # a copy of its unit needs that

    director.write(CONF, "global_defs {\n enable_dbus\n}" + INSTANCE)
    director("systemctl start dbus.socket dbus; pyvrrp install --as-keepalived --yes")
    director.start("keepalived")
    instance = "/org/keepalived/Vrrp1/Instance/eth0/60/IPv4 org.keepalived.Vrrp1.Instance"
    is_master_on_the_bus = f"busctl get-property org.keepalived.Vrrp1 {instance} State | grep Master"
    director.until(is_master_on_the_bus)
    director.until_program_is_copied()
    with director.stays_master():
        assert "systemctl restart pyvrrp" in director(f"{new} 2>&1")
    director("systemctl restart pyvrrp")
    director.until(is_master_on_the_bus)
    assert director("grep -rl own=.org.keepalived /etc/dbus-1 /usr/share/dbus-1").split("/")[-1] == "pyvrrp.conf"
    assert director("find /etc/dbus-1 /usr/share/dbus-1 -name 'org.keepalived*.conf*'") == ""

    director(f"{DPKG} --install /tmp/keepalived.deb")  # the next run of a role
    assert running_program(director) == "pyvrrpd"
    director.until(is_master_on_the_bus)
    director(f"{DPKG} --purge pyvrrp; cp /tmp/keepalived/etc/dbus-1/system.d/* /etc/dbus-1/system.d || true")
    assert_keepalived_is_intact(director)
