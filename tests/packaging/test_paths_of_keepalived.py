"""No file of our packages has the path of a file of keepalived's packages, so both can be installed on one machine."""

from __future__ import annotations

import io
import re
import subprocess
import tarfile
from pathlib import Path

import pytest

from tests.releases import ROOT

RELEASES = ("bookworm", "trixie", "testing")
DOWNLOAD = """
source tests/setup.sh
folder=$1
shift
printf 'deb http://deb.debian.org/debian %s main\\n' "$@" >"$folder/sources"
use_own_apt "$folder" -o Dir::Etc::SourceList="$folder/sources" -o Dir::Etc::SourceParts=/dev/null \\
    -o Acquire::Languages=none -o Acquire::Retries=3 || exit
for release; do
    mkdir "$folder/$release" && cd "$folder/$release" && "${apt[@]}" download "keepalived/$release" || exit
done
"""
OF_RHEL = {
    "/etc/keepalived/keepalived.conf",
    "/etc/sysconfig/keepalived",
    "/usr/bin/genhash",
    "/usr/lib/systemd/system/keepalived.service",
    "/usr/sbin/keepalived",
    "/usr/share/man/man1/genhash.1.gz",
    "/usr/share/man/man5/keepalived.conf.5.gz",
    "/usr/share/man/man8/keepalived.8.gz",
    "/usr/share/snmp/mibs/KEEPALIVED-MIB.txt",
    "/usr/share/snmp/mibs/VRRP-MIB.txt",
    "/usr/share/snmp/mibs/VRRPv3-MIB.txt",
}
"""The files of RHEL 8 and 9, except documentation. Source: %files in the public keepalived.spec of OpenELA."""
WITH_DBUS = {
    "/etc/dbus-1/system.d/org.keepalived.Vrrp1.conf",
    "/usr/share/dbus-1/interfaces/org.keepalived.Vrrp1.Instance.xml",
    "/usr/share/dbus-1/interfaces/org.keepalived.Vrrp1.Vrrp.xml",
    "/usr/share/dbus-1/system.d/org.keepalived.Vrrp1.conf",
}
"""RHEL builds keepalived without D-Bus. Other builds add these files."""


def files_of_deb(package: Path) -> set[str]:
    """The paths of all files and links. /lib/NAME and /usr/lib/NAME are the same file."""
    archive = subprocess.check_output(["dpkg-deb", "--fsys-tarfile", package])
    with tarfile.open(fileobj=io.BytesIO(archive)) as content:
        paths = [member.name.removeprefix(".") for member in content if not member.isdir()]
    return {re.sub(r"^/(bin|sbin|lib)/", r"/usr/\1/", path) for path in paths}


def files_of_rpm(package: Path) -> set[str]:
    """The paths of all files and links. Ghosts have no content, so they conflict with no file."""
    columns = "[%{FILEMODES:perms}\t%{FILEFLAGS:fflags}\t%{FILENAMES}\n]"
    listing = subprocess.check_output(["rpm", "--query", "--package", "--queryformat", columns, package], text=True)
    rows = (line.split("\t") for line in listing.splitlines())
    return {path for mode, flags, path in rows if not mode.startswith("d") and "g" not in flags}


@pytest.fixture(scope="module")
def downloads(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """A directory with a folder for each release, which has its present package of keepalived."""
    folder = tmp_path_factory.mktemp("keepalived")
    done = subprocess.run(["bash", "-c", DOWNLOAD, "download", folder, *RELEASES], cwd=ROOT, capture_output=True)
    if done.returncode:
        pytest.skip(f"cannot download Debian's packages: {(done.stdout + done.stderr).decode().strip()[-200:]}")
    return folder


@pytest.fixture(scope="module")
def ours(package: Path) -> set[str]:
    return files_of_deb(next(package.glob("pyvrrp_*.deb")))


@pytest.mark.release
@pytest.mark.parametrize("release", RELEASES)
def test_the_debian_package_shares_no_path_with_keepalived(release: str, ours: set[str], downloads: Path) -> None:
    theirs = files_of_deb(next((downloads / release).iterdir()))
    assert "/usr/sbin/keepalived" in theirs
    assert "/usr/bin/pyvrrp" in ours
    assert ours & theirs == set()


@pytest.mark.release
def test_the_rpm_shares_no_path_with_keepalived(rpm: Path) -> None:
    paths = files_of_rpm(rpm)
    assert "/usr/bin/pyvrrp" in paths
    assert paths & (OF_RHEL | WITH_DBUS) == set()
    assert [path for path in paths if path.startswith("/usr/share/doc/keepalived/")] == []
