"""A director in a booted copy of this machine, for tests of installations under the real systemd."""

from __future__ import annotations

import re
import shlex
import subprocess
import sys
import sysconfig
from collections.abc import Iterator
from contextlib import contextmanager

from examples.lab.tracebacks import find_tracebacks
from tests.packaging.helpers.system_copy import BootedCopy
from tests.releases import ROOT

VIP = "192.0.2.10"
CONF = "/etc/keepalived/keepalived.conf"
INSTANCE = f"""
vrrp_instance web {{
    interface eth0
    virtual_router_id 60
    version 3
    advert_int 0.1
    virtual_ipaddress {{
        {VIP}/24
    }}
}}
"""
HAS_VIP = f"ip address | grep -q {VIP}/"
WITHOUT_KEEPALIVED = "rm -f /usr/sbin/keepalived /usr/bin/genhash /lib/systemd/system/keepalived.service"


class BootedDirector(BootedCopy):
    def write(self, path: str, text: str) -> None:
        self(f'mkdir -p "$(dirname {path})"; printf %s {shlex.quote(text)} >{path}')

    def show(self, name: str, unit: str = "pyvrrp") -> str:
        """A property of a unit."""
        return self(f"systemctl show --value --property {name} {unit}")

    def start(self, unit: str = "pyvrrp") -> None:
        """Enable and start the service, and wait until it is master."""
        self(f"systemctl daemon-reload; systemctl enable {unit}; systemctl start {unit}")
        self.until(HAS_VIP)

    def until_program_is_copied(self) -> None:
        """Soon after its start, the daemon copies its modules. Until then, its files cannot be replaced."""
        copy = "$(find /proc/$(cat /run/keepalived.pid)/fd -lname '*pyvrrp-program*' | head -n 1)"
        self.until(f"tail -c 22 {copy} 2>/dev/null | grep -qaP 'PK\\x05\\x06'")  # the end of a zip file

    @contextmanager
    def stays_master(self) -> Iterator[None]:
        """The service keeps its process, and the address never leaves."""
        pid = self.show("MainPID")
        assert pid != "0"
        self("systemd-run --quiet --collect --unit monitor -p StandardOutput=truncate:/run/changes ip monitor address")
        self.until("ip address add 192.0.2.99 dev lo; ip address delete 192.0.2.99 dev lo; [ -s /run/changes ]")
        yield
        changes = self(f"systemctl stop monitor; {HAS_VIP}; cat /run/changes; rm /run/changes")
        assert not re.search(f"Deleted .* {VIP}/", changes), self.journal()
        assert (self.show("ActiveState"), self.show("MainPID")) == ("active", pid), self.journal()

    def close(self) -> None:
        journal = self.journal()
        super().close()
        assert not find_tracebacks(journal), journal


def prepare_for_rpm(director: BootedDirector) -> None:
    """Without a Python 3.12 on this machine, that of the system gets its name."""
    found = subprocess.run(["sh", "-c", "python3.12 -c 'import sys; print(sys.executable)'"], capture_output=True)
    python = found.stdout.decode().strip() or "/usr/bin/python3"
    director(f"""
        {WITHOUT_KEEPALIVED}
        rm -rf /etc/keepalived /etc/init.d/keepalived /usr/bin/deb-systemd-invoke /root/.rpmdb /var/lib/rpm
        rm -f /usr/bin/dpkg-divert
        [ -e /usr/bin/python3.12 ] || ln -s {python} /usr/bin/python3.12
        mkdir -p /usr/lib/pyvrrp/lib
        version=$(/usr/bin/python3.12 -c 'import sysconfig; print(sysconfig.get_python_version())')
        [ $version = 3.12 ] || ln -s python3 /usr/lib/pyvrrp/lib/python$version
        printf '%%_dbpath /var/lib/rpm\\n%%__db_sync 0\\n' >/root/.rpmmacros
    """)


def install_as_pip(director: BootedDirector, *, release: bool = False) -> None:
    """Install this checkout in /opt/pyvrrp, or the release in /tmp/files. It uses the libraries of the tests."""
    copy = "cp -r /tmp/files/pyvrrp .; cp -r /tmp/files/conf pyvrrp" if release else f"echo {ROOT} >>tests.pth"
    entry = "main" if release else "entry"
    director(f"""
        {sys.executable} -m venv --without-pip /opt/pyvrrp
        cd /opt/pyvrrp/lib/*/site-packages
        echo "import sys; sys.pycache_prefix = {sys.pycache_prefix!r}" >tests.pth
        echo {sysconfig.get_path("purelib")} >>tests.pth
        rm -rf pyvrrp
        {copy}
        cd /opt/pyvrrp/bin
        printf '#!/opt/pyvrrp/bin/python\\nfrom pyvrrp.cli.%s import main\\nmain()\\n' {entry} >pyvrrp
        printf '#!/opt/pyvrrp/bin/python\\nfrom pyvrrp.cli.%s import main\\nmain()\\n' compat >pyvrrpd
        chmod +x pyvrrp pyvrrpd
    """)
