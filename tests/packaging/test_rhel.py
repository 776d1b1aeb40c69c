"""What differs on RHEL, under the real systemd: KillMode=process, and SELinux, which is imitated."""

from __future__ import annotations

import json
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest

from tests.packaging.helpers.director import CONF, HAS_VIP, INSTANCE, WITHOUT_KEEPALIVED, BootedDirector, install_as_pip

pytestmark = [pytest.mark.release, pytest.mark.root, pytest.mark.timeout(900)]

SERVER = "sleep 4321"
CHECK = f"#!/bin/sh\n[ -e /run/started ] || setsid --fork {SERVER} >/dev/null 2>&1\ntouch /run/started\n"
HEAD = """
global_defs {
    script_user root
    metrics_address 127.0.0.1:9650
}
vrrp_script check {
    script /etc/keepalived/check
    timeout 60
}
"""


@pytest.fixture
def director(tmp_path: Path) -> Iterator[BootedDirector]:
    with closing(BootedDirector(tmp_path / "copy")) as director:
        director(f"{WITHOUT_KEEPALIVED} /etc/os-release")
        director.write("/etc/os-release", 'ID=rocky\nID_LIKE="rhel centos fedora"\n')
        install_as_pip(director)
        yield director


def test_a_stop_ends_all_processes_of_the_daemon_and_no_others(director: BootedDirector) -> None:
    """Under the name keepalived, the names of the processes do not show whose they are."""
    director.write("/etc/keepalived/check", CHECK)
    director.write(CONF, HEAD + INSTANCE.replace("version 3", "version 3\n track_script {\n check\n }"))
    director("chmod +x /etc/keepalived/check; /opt/pyvrrp/bin/pyvrrp install --as-keepalived --yes")
    director.write("/etc/systemd/system/pyvrrp.service.d/later.conf", "[Service]\nRestart=no\n")
    director.start("keepalived")
    server = director(f"pgrep -fx '{SERVER}'")
    processes = f"cat /sys/fs/cgroup{director.show('ControlGroup')}/cgroup.procs"

    director("systemctl stop keepalived")
    assert director(processes) == server

    director("systemctl start keepalived")
    director.until(f"{HAS_VIP} && ss -lnt | grep -q :9650")
    own = set(director(processes).split()) - {server}
    assert len(own) >= 4, "the supervisor, a worker, a helper and the script starter"
    # A process that is stopped does not notice the end of the supervisor. A script may have ended already.
    director(f"kill -STOP {' '.join(own)} || true; kill -KILL {director.show('MainPID')}")
    director.until("[ $(systemctl is-active keepalived) = failed ]")
    left = director(f"ps -o comm= -p $({processes} | paste -sd,)").split()
    assert [name for name in left if name not in ("sleep", "check", "touch", "cat")] == [], "only scripts stay"
    director(f"kill -0 {server}")
    director(HAS_VIP, 1)


def test_install_and_the_command_of_doctor_give_the_programs_their_type(director: BootedDirector) -> None:
    """Without SELinux, root can still write labels. A file stands in for the mode."""

    def set_label(kind: str) -> None:
        program = f"import os, sys; os.setxattr(sys.argv[1], 'security.selinux', b'system_u:object_r:{kind}:s0')"
        director(f'for file in /opt/pyvrrp/bin/pyvrrp*; do /opt/pyvrrp/bin/python -c "{program}" $file; done')

    def findings() -> list[dict[str, str]]:
        found = json.loads(director("/opt/pyvrrp/bin/pyvrrp doctor --listen 0 --json", None))["findings"]
        return [finding for finding in found if finding["check"] == "selinux"]

    director.write(CONF, INSTANCE)
    director("""
        mkdir /run/cgroup
        mount --bind /sys/fs/cgroup /run/cgroup
        mount -t tmpfs none /sys/fs
        mkdir /sys/fs/cgroup /sys/fs/selinux
        mount --bind /run/cgroup /sys/fs/cgroup
        echo 1 >/sys/fs/selinux/enforce
    """)
    set_label("usr_t")
    (found,) = findings()
    assert "/opt/pyvrrp/bin/pyvrrpd has the type usr_t" in found["message"]
    said = director("/opt/pyvrrp/bin/pyvrrp install --yes; systemctl daemon-reload")
    assert "labeled   /opt/pyvrrp/bin/pyvrrpd as bin_t" in said
    assert findings() == []
    set_label("lib_t")
    (found,) = findings()
    director(found["command"])
    assert "label" not in director("pyvrrp install")

    # The directory of the renamed unit is new, and would have the type lib_t.
    director.write("/usr/local/sbin/restorecon", '#!/bin/sh\nfind "$2" -name keepalived.service >/run/relabeled\n')
    director("chmod +x /usr/local/sbin/restorecon; pyvrrp install --as-keepalived --yes; [ -s /run/relabeled ]")
