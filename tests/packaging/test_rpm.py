"""The RPM, with the real rpm and systemd in a copy of this machine. Small packages stand in for those of RHEL."""

from __future__ import annotations

import shutil
import subprocess
from contextlib import closing
from pathlib import Path

import pytest

from conf.package.contents import PROGRAMS, SITE_PACKAGES, Build
from conf.package.rpm import specification
from tests.packaging.helpers.director import CONF, HAS_VIP, INSTANCE, BootedDirector, prepare_for_rpm
from tests.releases import ROOT

pytestmark = [pytest.mark.release, pytest.mark.timeout(1200)]

HEAD = "Version: 1\nRelease: 1\nSummary: s\nLicense: none\nBuildArch: noarch\nAutoReqProv: no\n"
SYSTEM = f"""Name: system
{HEAD}
Provides: /bin/sh /usr/bin/python3.12 pcre2 coreutils findutils shadow-utils
%description
%files
"""
# The files of RHEL's package keepalived that pyvrrp has or uses too.
KEEPALIVED = f"""Name: keepalived
{HEAD}
%description
%install
cd %buildroot
for file in etc/keepalived/keepalived.conf etc/sysconfig/keepalived usr/sbin/keepalived usr/bin/genhash \\
    usr/lib/systemd/system/keepalived.service etc/dbus-1/system.d/org.keepalived.Vrrp1.conf; do
    mkdir -p $(dirname $file)
    echo '# of keepalived' >$file
done
%post
systemctl --no-reload preset keepalived.service
%files
%dir /etc/keepalived
%config(noreplace) /etc/keepalived/keepalived.conf
%config(noreplace) /etc/sysconfig/keepalived
%config /etc/dbus-1/system.d/*
/usr/*bin/*
/usr/lib/systemd/system/*
"""
OPTIONS = "/etc/sysconfig/keepalived"
FORMER_MODULE = f"{SITE_PACKAGES}/pyvrrp/gone"


def run(*command: str | Path) -> str:
    done = subprocess.run(command, capture_output=True, text=True)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


def build(name: str, spec: str, files: Path) -> None:
    """Write files/NAME.rpm."""
    work = files.with_name("work")
    (work / "spec").write_text(spec.replace("w3.xzdio", "w1.gzdio"))
    places = {
        "_topdir": work,
        "_dbpath": work,
        "stage": work / "stage",
        "_rpmdir": files,
        "_rpmfilename": f"{name}.rpm",
    }
    run("rpmbuild", "-bb", *(f"--define={key} {value}" for key, value in places.items()), work / "spec")


@pytest.fixture(scope="module")
def files(rpm: Path, tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The packages. The old one is the new one with a lower version, a Python package more, and links in /usr/bin."""
    files = tmp_path_factory.mktemp("packages") / "files"
    old = Build(files, files.with_name("work"), version="0.1", now=0)
    files.mkdir()
    old.stage.mkdir(parents=True)
    shutil.copy(rpm, files / "new.rpm")
    run("sh", "-c", 'rpm2archive - <"$0" | tar -xzC "$1"', rpm, old.stage)
    for name in PROGRAMS:
        (old.stage / "usr/bin" / name).replace(old.stage / "usr/lib/pyvrrp/bin" / name)
        (old.stage / "usr/bin" / name).symlink_to(f"../lib/pyvrrp/bin/{name}")
    (old.stage / FORMER_MODULE).mkdir()
    (old.stage / FORMER_MODULE / "__init__.py").touch()
    for name, spec in (("old", specification(old)), ("system", SYSTEM), ("keepalived", KEEPALIVED)):
        build(name, spec, files)
    return files


def prepare(director: BootedDirector) -> None:
    prepare_for_rpm(director)
    assert "/usr/bin/python3.12 is needed" in director("rpm --install /tmp/files/new.rpm", 1)


def run_rpm(director: BootedDirector, arguments: str) -> str:
    """rpm ends with status 0 even if a script of the package fails."""
    said = director(f"cd /tmp/files; rpm {arguments}")
    assert "failed" not in said, said
    assert "rpmsave" not in said, said
    return said


@pytest.mark.root
def test_install_beside_keepalived_upgrade_and_remove(files: Path, tmp_path: Path) -> None:
    with closing(BootedDirector(tmp_path / "copy", files=files)) as director:
        prepare(director)
        run_rpm(director, "--install system.rpm keepalived.rpm")
        director.write(CONF, INSTANCE)
        director.write(OPTIONS, 'KEEPALIVED_OPTIONS="-D"\n')
        run_rpm(director, "--install old.rpm")
        assert (director.show("ActiveState"), director.show("UnitFileState")) == ("inactive", "disabled")
        director("getent group pyvrrp; pyvrrp check; man -w pyvrrpd; rpm --verify pyvrrp")

        director.start()
        director.until_program_is_copied()
        assert " -D" in director(f"ps -o args= -p {director.show('MainPID')}")
        with director.stays_master():
            assert "No state has changed." in run_rpm(director, "--upgrade new.rpm")
            director(f"[ ! -e /{FORMER_MODULE} ]; ls /{SITE_PACKAGES}/pyvrrp/tools/sniff/__pycache__")
            assert director("systemctl is-enabled pyvrrp") == "enabled"
            assert director.show("KillMode") == "process"
            run_rpm(director, "--erase keepalived")
            director("pyvrrp install --as-keepalived --yes")
            # SELinux gives files in /usr/bin the type with which a service runs unconfined.
            started = director("realpath /usr/sbin/keepalived /usr/{bin,lib/pyvrrp/bin}/pyvrrp{,d}")
            assert set(started.split()) == {"/usr/bin/pyvrrp", "/usr/bin/pyvrrpd"}
        director("systemctl restart keepalived")
        director.until(HAS_VIP)
        director.until_program_is_copied()
        with director.stays_master():
            assert "No state has changed." in run_rpm(director, "--upgrade --oldpackage old.rpm")

        run_rpm(director, "--erase pyvrrp")
        director(HAS_VIP, 1)
        assert director.show("LoadState") == director.show("LoadState", "keepalived") == "not-found"
        assert director(f"cat {CONF} {OPTIONS}") == f'{INSTANCE}KEEPALIVED_OPTIONS="-D"'.strip()
        director("rm -f /usr/lib/pyvrrp/lib/python3.*; rmdir /usr/lib/pyvrrp/lib /usr/lib/pyvrrp 2>/dev/null || true")
        assert director("find /etc /usr/{bin,lib,share} /usr/local/lib -maxdepth 4 -name '*pyvrrp*'") == ""
        director("[ ! -L /usr/sbin/keepalived ]; ! ls /etc/systemd/system/*.wants/keepalived.service")


@pytest.mark.root
def test_keepalived_is_installed_later_and_keeps_the_configuration(files: Path, tmp_path: Path) -> None:
    with closing(BootedDirector(tmp_path / "copy", files=files)) as director:
        prepare(director)
        run_rpm(director, "--install system.rpm new.rpm")
        assert director(f"stat -c %a {CONF}") == "640"
        director.write(CONF, INSTANCE)
        run_rpm(director, "--install keepalived.rpm")
        run_rpm(director, "--erase pyvrrp")
        assert director(f"cat {CONF} {OPTIONS}") == f"{INSTANCE}# of keepalived".strip()


@pytest.mark.root
def test_the_name_keepalived_survives_that_package(files: Path, tmp_path: Path) -> None:
    with closing(BootedDirector(tmp_path / "copy", files=files)) as director:
        prepare(director)
        run_rpm(director, "--install system.rpm new.rpm")
        director.write(CONF, INSTANCE)
        director("pyvrrp install --as-keepalived --yes")
        director.start("keepalived")
        with director.stays_master():
            run_rpm(director, "--install keepalived.rpm")
            assert director("cat /usr/sbin/keepalived") == "# of keepalived"
            assert director("systemctl is-enabled keepalived") == "enabled"
            assert "pyvrrpd" in director("keepalived --version")
            director("systemctl daemon-reload; systemctl reload keepalived; pyvrrp restart; pyvrrp install --yes")
        director("systemctl restart keepalived")
        director.until(f"pyvrrp show web | grep -q MASTER && {HAS_VIP}")
        run_rpm(director, "--erase pyvrrp")
        assert director("rpm --verify --noconfig keepalived; type -p keepalived") == "/usr/sbin/keepalived"


def test_rpm_of_rhel_8_can_read_it(rpm: Path) -> None:
    """Version 4.14 has these features, and FIPS mode allows SHA-256 (8)."""
    needs = {line.split()[0] for line in run("rpm", "-qp", "--requires", rpm).splitlines() if "rpmlib(" in line}
    known = ("CompressedFileNames", "FileDigests", "PayloadFilesHavePrefix", "PayloadIsXz")
    assert needs == {f"rpmlib({name})" for name in known}
    assert run("rpm", "-qp", "--queryformat", "%{ARCH} %{FILEDIGESTALGO}", rpm) == "noarch 8"


def test_rpmlint(rpm: Path) -> None:
    assert " 0 errors, 0 warnings" in run("rpmlint", "--rpmlintrc", ROOT / "conf/rpm/rpmlintrc", rpm)
