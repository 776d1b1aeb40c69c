"""`pyvrrp install --as-keepalived` under the real systemd: one unit with two names, and the ways to it and back."""

from __future__ import annotations

import json
import shutil
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest

from pyvrrp import __version__
from pyvrrp.tools.installation.installed import RECORD
from pyvrrp.tools.installation.system_files import RENAMED_PROGRAM, RENAMED_UNIT
from tests.packaging.helpers.director import (
    CONF,
    HAS_VIP,
    INSTANCE,
    VIP,
    WITHOUT_KEEPALIVED,
    BootedDirector,
    install_as_pip,
)
from tests.releases import unpack

pytestmark = [pytest.mark.root, pytest.mark.timeout(900)]

UNITS = "/etc/systemd/system"
NO_OPTIONS = "KEEPALIVED_OPTIONS= DAEMON_ARGS="
ALIAS_RELEASE, SHELL_RELEASE = "3e632a49", "949b8bc4"
"""In the first one, keepalived.service was an alias. In the second one, it was a shell that forwarded signals."""


@pytest.fixture
def director(tmp_path: Path) -> Iterator[BootedDirector]:
    """It finds the folder `files` of the test as /tmp/files."""
    (tmp_path / "files").mkdir()
    with closing(BootedDirector(tmp_path / "copy", files=tmp_path / "files")) as director:
        director.write(CONF, INSTANCE)
        yield director


def take_name(director: BootedDirector) -> None:
    install_as_pip(director)
    director(f"{WITHOUT_KEEPALIVED}; /opt/pyvrrp/bin/pyvrrp install --as-keepalived --yes")


@pytest.mark.release
def test_what_was_written_for_the_unit_of_keepalived_acts_on_the_daemon(director: BootedDirector) -> None:
    count = f"ip -o address | grep -c {VIP}/"
    oneshot = "[Service]\nType=oneshot\nRemainAfterExit=yes\n"
    waits = "systemctl show --value --property ActiveState pyvrrp"
    director.write(
        f"{UNITS}/web.service",
        f"[Unit]\nBefore=keepalived.service\n{oneshot}ExecStart=sh -c 'sleep 0.5; {waits} >/run/before'\n",
    )
    director.write(
        f"{UNITS}/user.service",
        f"[Unit]\nAfter=keepalived.service\n{oneshot}ExecStart=true\nExecStop=sh -c 'sleep 0.5; {count} >/run/after'\n",
    )
    units = "web.service keepalived.service user.service"
    director.write(f"{UNITS}/all.target", f"[Unit]\nWants={units}\nPropagatesStopTo={units}\n")
    director.write(f"{UNITS}/pyvrrp.service.d/override.conf", "[Service]\nExecStartPre=true\n")
    take_name(director)
    director.write(f"{UNITS}/keepalived.service.d/files.conf", "[Service]\nEnvironment=TMPDIR=/run\n")
    director("systemctl daemon-reload; systemctl start all.target")
    director.until(HAS_VIP)
    assert director("cat /run/before") == "inactive"
    assert director.show("ExecStartPre").count("argv[]=true") == 1
    assert director.show("MainPID", "keepalived") == director.show("MainPID") == director("cat /run/keepalived.pid")

    for name in ("keepalived", "pyvrrp"):
        director.until(f"journalctl -u {name} | grep -q 'Entering MASTER STATE'")
        for verb in ("enable", "disable"):
            director(f"systemctl {verb} {name}")
            assert director("systemctl is-enabled keepalived", None) == f"{verb}d"
    assert director("systemctl is-enabled pyvrrp") == "alias"

    with director.stays_master():
        for whom, name, file in (("main", "JSON", "json"), ("all", "DATA", "data"), ("all", "STATS", "stats")):
            director(f"systemctl kill --kill-who={whom} --signal=$(keepalived --signum={name}) keepalived")
            director.until(f"[ -s /run/keepalived.{file} ]")
        director("systemctl reload keepalived; service keepalived reload")
        director(f"echo 'vrrp_instance unfinished {{' >>{CONF}; systemctl reload keepalived", 1)
        director.write(CONF, INSTANCE)

    first = director.show("MainPID")
    director("systemctl kill --signal=KILL keepalived")
    director.until(f"[ ! -e /proc/{first} ]")
    director.until(f"pyvrrp show web | grep -q MASTER && {HAS_VIP}")  # by Restart=

    director("systemctl stop all.target")
    director.until("[ $(systemctl is-active keepalived) = inactive ]")
    assert director("cat /run/after") == "1"
    director(HAS_VIP, 1)


@pytest.mark.release
def test_a_script_of_the_daemon_stops_it(director: BootedDirector) -> None:
    director.write("/etc/keepalived/check", "#!/bin/sh\n! rm /run/dead || /etc/init.d/keepalived stop\n")
    head = "global_defs {\n script_user root\n}\nvrrp_script check {\n script /etc/keepalived/check\n timeout 60\n}"
    director.write(CONF, head + INSTANCE.replace("version 3", "version 3\n track_script {\n check\n }"))
    director("chmod +x /etc/keepalived/check")
    take_name(director)
    director.start("keepalived")
    assert "init.d" not in director("pyvrrp check", None)
    director("touch /run/dead")
    director.until(f"[ $(systemctl is-active keepalived) = inactive ] && ! {HAS_VIP}")

    director("sed -i s,/init.d,/rc.d/init.d, /etc/keepalived/check")
    assert "`/etc/rc.d/init.d/keepalived` does not exist" in " ".join(director("pyvrrp check", None).split())
    director("mkdir /etc/rc.d; mv /etc/init.d /etc/rc.d; ln -s rc.d/init.d /etc/init.d")  # as chkconfig has it
    assert "init.d" not in director("pyvrrp check", None)


@pytest.mark.keepalived
@pytest.mark.parametrize(
    ("path", "settings"),
    [
        pytest.param("keepalived.service", "ExecStart={} --dont-fork", marks=pytest.mark.release),
        pytest.param(
            "keepalived.service",
            "Type=notify; KillMode=process; ExecStart={} -n -p /run/other.pid",
            marks=pytest.mark.release,
        ),
        pytest.param(
            "keepalived.service",
            "Type=forking; PIDFile=/run/keepalived.pid; ExecStart={} -D",
            marks=pytest.mark.release,
        ),
        ("keepalived.service.d/a.conf", "Type=forking; PIDFile=/run/keepalived.pid; ExecStart=; ExecStart={} -D"),
    ],
    ids=["simple", "notify", "forking", "forking drop-in"],
)
def test_each_kind_of_unit_keeps_the_vip_in_a_restart_and_loses_it_in_a_crash(
    director: BootedDirector, path: str, settings: str
) -> None:
    director.write(f"{UNITS}/{path}", "[Service]\n" + settings.format("/usr/sbin/keepalived").replace("; ", "\n"))
    director("systemctl daemon-reload; systemctl start keepalived")
    director.until(HAS_VIP)
    install_as_pip(director)
    director("/opt/pyvrrp/bin/pyvrrp install --as-keepalived --yes")
    director.write(f"{UNITS}/keepalived.service.d/once.conf", "[Service]\nRestart=no\n")
    director.write(CONF, "global_defs {\n keep_state_on_restart\n}" + INSTANCE.replace("0.1", "20\n priority 255"))
    director("systemctl daemon-reload; systemctl restart keepalived")
    is_master = f"pyvrrp show web | grep -q MASTER && {HAS_VIP}"
    director.until(is_master)
    assert director.show("WatchdogUSec", "keepalived") == "0", "none that the daemon would not answer"

    earlier = director.journal()
    director("systemctl restart keepalived")
    director.until(is_master)
    assert "Entering STOP STATE" not in director.journal().removeprefix(earlier)
    assert "has no effect" not in director.journal()

    director("systemctl kill --signal=KILL keepalived")
    director.until(f"! {HAS_VIP}")


def add_settings(director: BootedDirector) -> None:
    """Drop-ins for both names, and a running unit that keeps keepalived.service loaded."""
    for name in ("pyvrrp", "keepalived"):
        director.write(f"{UNITS}/{name}.service.d/override.conf", f"[Service]\nEnvironment={name}=1\n")
    director.write(f"{UNITS}/user.service", "[Unit]\nAfter=keepalived.service\n[Service]\nExecStart=sleep infinity\n")
    director("systemctl daemon-reload; systemctl start user")


def stop_and_start(director: BootedDirector) -> None:
    """A daemon of these releases is too old for `pyvrrp restart`."""
    director("systemctl restart pyvrrp")
    director.until(HAS_VIP)


def assert_is_renamed(director: BootedDirector) -> None:
    assert director.show("Id") == "keepalived.service"
    assert director.show("MainPID", "keepalived") == director("cat /run/keepalived.pid")
    assert director.show("Environment") == f"{NO_OPTIONS} keepalived=1 pyvrrp=1"
    assert director("systemctl is-enabled keepalived") == "enabled"
    assert "keepalived.service" in director.show("Wants", "multi-user.target")
    assert director("systemctl list-units --no-legend --plain '*keepalived*' 'pyvrrp*'").count(".service") == 1
    assert director("pgrep -fxc 'sleep infinity'") == "1", "that of user.service, not that of the shell"
    assert json.loads(director("pyvrrp show --json"))["daemon"]["version"] == __version__


def assert_has_no_name(director: BootedDirector) -> None:
    found = director("find /etc/systemd /run/systemd/system* /usr/local/lib -maxdepth 4 -name '*.service'")
    assert "keepalived" not in found
    assert "pyvrrp" not in found


@pytest.mark.release
def test_a_running_daemon_gets_the_name_and_gives_it_back(director: BootedDirector) -> None:
    install_as_pip(director)
    director(f"{WITHOUT_KEEPALIVED}; /opt/pyvrrp/bin/pyvrrp install --yes")
    add_settings(director)
    director.write(CONF, "global_defs {\n keep_state_on_restart\n}" + INSTANCE.replace("0.1", "20\n priority 255"))
    director.start()
    with director.stays_master():
        for _ in range(2):
            director("pyvrrp install --as-keepalived --yes")
            assert_is_renamed(director)
            director("pyvrrp install --as-keepalived --remove")
            assert (director.show("Id"), director.show("ActiveState", "keepalived")) == ("pyvrrp.service", "inactive")
            assert director.show("Environment") == f"{NO_OPTIONS} pyvrrp=1"
            assert director("systemctl is-enabled pyvrrp") == "enabled"
        director("pyvrrp install --as-keepalived --yes")
    # The processes are still in the control group of pyvrrp.service.
    director("systemctl restart keepalived")
    assert "Entering STOP STATE" not in director.journal(), "keep_state_on_restart"
    director(HAS_VIP)
    assert director("cat /proc/$(cat /run/keepalived.pid)/comm") == "keepalived"

    assert "is running" in director("pyvrrp install --remove", 1)
    director("pyvrrp install --as-keepalived --remove; systemctl daemon-reload; systemctl try-restart pyvrrp")
    assert director("cat /proc/$(cat /run/keepalived.pid)/comm") == "pyvrrpd"
    assert director.show("ControlGroup") == "/system.slice/pyvrrp.service"
    director("systemctl disable --now pyvrrp; pyvrrp install --remove")
    director(HAS_VIP, 1)
    assert_has_no_name(director)


@pytest.mark.release
@pytest.mark.parametrize("release", [ALIAS_RELEASE, SHELL_RELEASE])
def test_upgrade_with_pip(director: BootedDirector, release: str, tmp_path: Path) -> None:
    unpack(release, tmp_path / "files", "conf")
    install_as_pip(director, release=True)
    director(f"{WITHOUT_KEEPALIVED}; /opt/pyvrrp/bin/pyvrrp install --as-keepalived --yes")
    add_settings(director)
    director.start()
    director.until_program_is_copied()
    with director.stays_master():
        install_as_pip(director)
        director("pyvrrp install --yes; systemctl daemon-reload")
    stop_and_start(director)
    assert_is_renamed(director)
    director("systemctl stop keepalived")
    director(HAS_VIP, 1)


@pytest.mark.release
@pytest.mark.parametrize("release", [ALIAS_RELEASE, SHELL_RELEASE])
def test_upgrade_with_dpkg(director: BootedDirector, release: str, package: Path, tmp_path: Path) -> None:
    """The earlier package is the present one with the program, the unit and the scripts of the release."""
    unpack(release, tmp_path / "files", "conf")
    shutil.copy(next(package.glob("*.deb")), tmp_path / "files/new.deb")
    director(f"""
        {WITHOUT_KEEPALIVED} /var/lib/man-db/auto-update
        cd /tmp
        dpkg-deb --raw-extract files/new.deb old
        code=old/usr/lib/pyvrrp/lib/python3/site-packages/pyvrrp
        rm -r $code
        cp -r files/pyvrrp $code
        cp -r files/conf $code
        cp files/conf/pyvrrp.service old/usr/lib/systemd/system
        cp files/conf/deb/p* old/DEBIAN
        rm old/usr/lib/pyvrrp/steps
        sed -i /compileall/d old/DEBIAN/postinst
        sed -i s/cli.entry/cli.main/ old/usr/bin/pyvrrp
        mv old/usr/bin/pyvrrp* old/usr/lib/pyvrrp/bin
        ln -s ../lib/pyvrrp/bin/pyvrrp ../lib/pyvrrp/bin/pyvrrpd old/usr/bin
        sed -i 's/^Version: .*/Version: 0.1/' old/DEBIAN/control
        dpkg-deb -Znone --build old old.deb
        dpkg --force-unsafe-io --install old.deb
        pyvrrp install --as-keepalived --yes
    """)
    add_settings(director)
    director.start()
    director.until_program_is_copied()
    with director.stays_master():
        assert "systemctl restart pyvrrp" in director("dpkg --force-unsafe-io --install /tmp/files/new.deb 2>&1")
    stop_and_start(director)
    assert_is_renamed(director)
    director("[ $(realpath /usr/sbin/keepalived) = /usr/bin/pyvrrpd ]")
    director("dpkg --force-unsafe-io --remove pyvrrp")
    director(HAS_VIP, 1)
    assert_has_no_name(director)
    assert director.show("LoadState", "keepalived") == director.show("LoadState") == "not-found"


@pytest.mark.release
def test_doctor_finds_a_service_that_would_not_start_pyvrrpd_and_repairs_it(director: BootedDirector) -> None:
    def findings() -> list[dict[str, str]]:
        found = json.loads(director("pyvrrp doctor --listen 0 --json", None))["findings"]
        return [finding for finding in found if finding["check"] in ("service", "other-program")]

    director("cp /usr/sbin/keepalived /tmp")
    take_name(director)
    director.start("keepalived")
    assert findings() == []
    # The unit of version 0.10.0, after the package keepalived was installed over it.
    director(f"""
        dpkg-divert --no-rename --remove /usr/sbin/keepalived
        mv /tmp/keepalived /usr/sbin/keepalived
        former=$(sha256sum <{RENAMED_UNIT} | cut -c-64)
        sed -i s,{RENAMED_PROGRAM},/usr/sbin/keepalived, {RENAMED_UNIT}
        sed -i s/$former/$(sha256sum <{RENAMED_UNIT} | cut -c-64)/ {RECORD}
        systemctl daemon-reload
    """)
    (found,) = findings()
    assert "starts /usr/sbin/keepalived, which is not pyvrrpd" in found["message"]
    with director.stays_master():
        director(found["command"])
    assert findings() == []
    director(f"service keepalived status; rm {RENAMED_PROGRAM}")
    (found,) = findings()
    assert "is missing" in found["message"]
    director(found["command"])
    assert findings() == []
    # A wrapper script is no fault, and an upgrade does not bypass it.
    wrapper = "/usr/local/bin/keepalived"
    director.write(wrapper, '#!/bin/sh\ntouch /run/wrapper-ran\nexec /usr/sbin/keepalived "$@"\n')
    director.write(
        f"{UNITS}/pyvrrp.service.d/wrapper.conf", f"[Service]\nExecStart=\nExecStart={wrapper} --dont-fork\n"
    )
    director(f"chmod +x {wrapper}; pyvrrp install --yes; systemctl daemon-reload; systemctl restart keepalived")
    director("test -e /run/wrapper-ran")
    assert findings() == []
