"""The Debian package, in a copy of this machine and, if PYVRRP_SUITES names releases of Debian, in clean systems."""

from __future__ import annotations

import gzip
import io
import os
import re
import shlex
import subprocess
import tarfile
from functools import partial
from pathlib import Path

import pytest
from packaging.utils import canonicalize_name

from pyvrrp import __version__
from pyvrrp.version import find_commit
from tests.packaging.helpers.system_copy import run_in_copy
from tests.pins import pins
from tests.unit.docs.helpers.pages import CODE, LINK, prose

ROOT = Path(__file__).resolve().parents[2]
SYSTEMS = ["this machine", *os.environ.get("PYVRRP_SUITES", "").split()]

SCRIPT = r"""
list() {
    find /etc /opt /usr /var | grep -vE '^/(etc/gshadow-|var/(log|cache|tmp|lib/dpkg|lib/apt))' |
        grep -vF "$checkout/" | sort
}
calls() { echo "$1: $(tr '\n' ';' </tmp/calls)"; : >/tmp/calls; }

# systemd seems to run. These programs write down what they are asked to do, and change nothing except enabled services.
mkdir -p /run/systemd/system
[ ! -e /usr/bin/systemctl ] || mv /usr/bin/systemctl /usr/bin/systemctl.real
cat >/usr/bin/systemctl <<'END'
#!/bin/sh
case "$*" in
*able*) [ ! -e /usr/bin/systemctl.real ] || exec /usr/bin/systemctl.real --root=/ "$@" ;;
*ActiveState*) ;;
*MainPID*) cat /run/keepalived.pid ;;
*is-active*) [ -e /run/keepalived.pid ] ;;
*) echo "$@" >>/tmp/calls ;;
esac
END
printf '#!/bin/sh\necho "$@" >>/tmp/calls\n' >/usr/bin/deb-systemd-invoke
chmod +x /usr/bin/systemctl /usr/bin/deb-systemd-invoke
rm -f /usr/bin/pyvrrp* /usr/local/bin/pyvrrp* /usr/sbin/keepalived /usr/bin/genhash
rm -f /etc/systemd/system/*.wants/keepalived.service
rm -rf /etc/keepalived /var/lib/pyvrrp
! getent group pyvrrp || groupdel pyvrrp
rm -f /var/lib/man-db/auto-update  # it would read all man pages
list >/tmp/before

dpkg --force-unsafe-io -i /tmp/files/pyvrrp_*.deb
calls installed
getent group pyvrrp
pyvrrp check
# A new file has the time and the size of one that was compiled during the upgrade.
module=/usr/lib/pyvrrp/lib/python3/site-packages/pyvrrp/__init__.py
touch -r $module /tmp/time
sed -i '1s/^\("\{3\}\).../\1NEW/' $module
touch -r /tmp/time $module
ln -s /usr/bin/pyvrrp /usr/local/bin/pyvrrp # as pip would have installed it
sh /var/lib/dpkg/info/pyvrrp.postinst configure "" 2>&1 | grep 'hides this package'
rm /usr/local/bin/pyvrrp
/usr/lib/pyvrrp/bin/python3 -P -c 'import pyvrrp; print(pyvrrp.__doc__)' | grep ^NEW

pyvrrp install --as-keepalived --yes
keepalived --version
systemctl enable pyvrrp
systemctl is-enabled keepalived
genhash --help 2>&1 | grep 'Usage: genhash'
test -x /etc/init.d/keepalived

# The main job.
cat >/tmp/web.conf <<END
vrrp_instance web {
    interface eth0
    virtual_router_id 60
    version 3
    advert_int 0.1
    virtual_ipaddress {
        192.0.2.10/24
    }
}
END
pyvrrpd -f /tmp/web.conf --log-file=/tmp/daemon.log
until pyvrrp show web | grep MASTER; do sleep 0.1; done
grep 192.0.2.10 /proc/net/fib_trie

# An upgrade. The master stays master.
: >/tmp/calls
echo "# changed" >>/etc/modules-load.d/pyvrrp.conf
dpkg-deb -R /tmp/files/pyvrrp_*.deb /tmp/new
sed -i 's/^Version: .*/&.1/' /tmp/new/DEBIAN/control
dpkg-deb -Znone -b /tmp/new /tmp/new.deb
dpkg --force-unsafe-io -i /tmp/new.deb
calls upgraded
pyvrrp show web | grep MASTER

# With a configuration that cannot be used, systemctl restart would only stop the daemon.
echo "vrrp_instance unfinished {" >>/tmp/web.conf
sh /var/lib/dpkg/info/pyvrrp.postinst configure 1 2>&1 | grep 'then run: pyvrrp restart'
pyvrrp show web | grep MASTER
: >/tmp/calls
daemon=$(cat /run/keepalived.pid)
kill "$daemon"
timeout 100 sh -c "while [ -e /proc/$daemon/fd/0 ]; do sleep 0.1; done"  # until its end, it writes to /var/lib/pyvrrp
grep changed /etc/modules-load.d/pyvrrp.conf
keepalived --version

dpkg -r pyvrrp
calls removed
dpkg -P pyvrrp
list | diff /tmp/before -
cat /tmp/daemon*.log # for tracebacks
! getent group pyvrrp
"""


def test_maintainer_changelog_and_manual(package: Path) -> None:
    (file,) = package.iterdir()
    run = partial(subprocess.run, check=True, capture_output=True)
    assert re.fullmatch(rb"[^<]+ <\S+@\S+>\n", run(["dpkg-deb", "--field", file, "Maintainer"]).stdout)
    with tarfile.open(fileobj=io.BytesIO(run(["dpkg-deb", "--fsys-tarfile", file]).stdout)) as content:
        changelog = content.extractfile("./usr/share/doc/pyvrrp/changelog.gz")
        assert changelog is not None
        version = run(["dpkg-deb", "--field", file, "Version"]).stdout.strip()
        assert gzip.decompress(changelog.read()).startswith(b"pyvrrp (" + version + b") ")
        pages = {Path(name).name for name in content.getnames() if name.startswith("./usr/share/man/man")}
    assert pages == {"man1", "pyvrrp.1.gz", "man8", "pyvrrpd.8.gz"}


def test_the_package_and_its_program_name_the_commit(package: Path, tmp_path: Path) -> None:
    """tests/unit/test_version.py has the order of the versions."""
    (file,) = package.iterdir()
    version = subprocess.check_output(["dpkg-deb", "--field", file, "Version"], text=True).strip()
    subprocess.run(["dpkg-deb", "--extract", file, tmp_path], check=True)
    commit = find_commit(tmp_path / "usr/lib/pyvrrp/lib/python3/site-packages/pyvrrp")
    assert commit == find_commit()
    assert version.startswith(f"{__version__}+")
    assert commit is None or f".g{commit.hash}" in version


def test_the_libraries_have_their_pinned_versions(package: Path) -> None:
    listing = subprocess.check_output(["dpkg-deb", "--contents", *package.iterdir()], text=True)
    found = re.findall(r"/(\w+)-([\w.]+)\.dist-info/METADATA", listing)
    bundled = {canonicalize_name(name): version for name, version in found if name != "pyvrrp"}
    assert "typer" in bundled
    assert bundled == {name: pins(of_packages=True).get(name) for name in bundled}


def clean_system(release: str) -> Path:
    """Return the directory of a clean installation of Debian."""
    return Path(subprocess.check_output([ROOT / "tests/debian", "--root", release], text=True).strip())


@pytest.mark.root
@pytest.mark.timeout(1800)  # with debootstrap
@pytest.mark.parametrize("name", SYSTEMS)
def test_install_use_upgrade_and_remove(name: str, package: Path, tmp_path: Path) -> None:
    system = Path("/") if name == "this machine" else clean_system(name)
    checkout = f"checkout={shlex.quote(str(ROOT))}"  # other tests write files there
    said = run_in_copy(checkout + SCRIPT, tmp_path / "copy", system=system, files=package)
    lines = said.splitlines()
    assert "installed: daemon-reload;" in lines, "no service is started"
    assert "upgraded: daemon-reload;" in lines, "no service is stopped"
    assert "No state has changed." in said
    assert "removed: stop pyvrrp.service;daemon-reload;" in lines


def test_the_links_of_the_manual_lead_to_files_in_the_package(package: Path, tmp_path: Path) -> None:
    subprocess.run(["dpkg-deb", "-x", next(package.glob("*.deb")), tmp_path], check=True)
    manual = tmp_path / "usr/share/doc/pyvrrp"
    assert "`use_vmac" in (manual / "docs/reference/all-keywords.md").read_text()
    assert "`master_advert_int`" in (manual / "docs/reference/json.md").read_text()
    assert "`selinux`" in (manual / "docs/reference/doctor-checks.md").read_text()
    links = {
        (page.parent / link.partition("#")[0], link)
        for page in manual.rglob("*.md")
        for link in LINK.findall(CODE.sub("", prose(page)))
        if "://" not in link and link[0] != "#"
    }
    assert len(links) > 50
    assert [link for path, link in links if not path.exists()] == []
