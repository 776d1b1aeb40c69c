"""`pyvrrp install` on a copy of this machine, with the programs that use the installed files."""

from __future__ import annotations

import errno
import os
import shlex
from pathlib import Path

import pytest

from pyvrrp.tools.installation import command
from pyvrrp.tools.installation.installed import RECORD
from pyvrrp.tools.installation.system_files import PACKAGE, InstallError, program_directory
from tests.packaging.helpers.system_copy import run_in_copy
from tests.releases import ROOT
from tests.topology.helpers.daemons import BIN


@pytest.mark.root
def test_the_installed_files_work(tmp_path: Path) -> None:
    said = run_in_copy(
        f"""
        export PYTHONPYCACHEPREFIX={os.environ.get("PYTHONPYCACHEPREFIX", "")}
        rm -f /usr/sbin/keepalived /usr/bin/pyvrrp /usr/bin/pyvrrpd /etc/systemd/system/*.wants/keepalived.service
        systemctl disable pyvrrp || true
        {BIN}/pyvrrp install --remove
        rm -rf /var/lib/pyvrrp
        checkout={shlex.quote(str(ROOT))}  # other layers write there meanwhile
        list() {{ find /etc /usr/local /usr/sbin /opt /var/lib | grep -v '^/etc/rc' | grep -vF "$checkout/" | sort; }}
        list >/tmp/before
        {BIN}/pyvrrp install --yes
        man pyvrrp | grep -c 'PYVRRP INSTALL'
        man -w pyvrrpd
        pyvrrp check
        systemctl enable pyvrrp
        systemd-analyze verify pyvrrp.service 2>&1 | grep pyvrrp.service && exit 1

        pyvrrp install --as-keepalived --yes
        keepalived --version 2>&1 | grep 'Keepalived v'
        for name in pyvrrp keepalived; do
            for state in disable enable; do
                systemctl $state $name
                [ "$(systemctl is-enabled pyvrrp) $(systemctl is-enabled keepalived)" = "alias ${{state}}d" ]
            done
        done
        pyvrrp doctor --listen 0 | grep 'keepalived.service' && exit 1
        systemd-analyze verify pyvrrp.service keepalived.service 2>&1 | grep -E 'pyvrrp|keepalived' && exit 1

        systemctl disable pyvrrp
        pyvrrp install --remove
        list | diff /tmp/before -
        """,
        tmp_path / "copy",
    )
    assert "/share/man/man8/pyvrrpd.8" in said


INIT_SCRIPT = r"""
rm -f /usr/sbin/keepalived
pyvrrp install --as-keepalived --yes
cat >/etc/keepalived/check <<'END'
#!/bin/sh
mv /run/action /run/taken || exit 0
/etc/init.d/keepalived $(cat /run/taken)
END
chmod +x /etc/keepalived/check
cat >/etc/keepalived/keepalived.conf <<END
global_defs {
    script_user root
    enable_script_security
}
vrrp_script check {
    script /etc/keepalived/check
    interval 0.2
    timeout 60
}
vrrp_instance web {
    interface eth0
    virtual_router_id 60
    version 3
    advert_int 0.1
    virtual_ipaddress {
        192.0.2.10/24
    }
    track_script {
        check
    }
}
END
wait_for() { timeout 100 sh -c "until $1; do sleep 0.1; done"; }
ask() { echo "$1" >/run/new; mv /run/new /run/action; }
status() { service keepalived "$1" && return "$2" || [ $? = "$2" ]; }

sleep 600 &
echo $! >/run/keepalived.pid  # left by a crash
status status 3
status stop 0
status reload 7
kill $!

service keepalived start
first=$(cat /run/keepalived.pid)
service keepalived start
wait_for 'ip address | grep -q 192.0.2.10/'
sed -i s/192.0.2.10/192.0.2.11/ /etc/keepalived/keepalived.conf
service keepalived reload
wait_for 'ip address | grep -q 192.0.2.11/'
pyvrrp restart
service keepalived status | grep "pid $first"

ask restart
wait_for "[ ! -e /proc/$first/fd/0 ] && ip address | grep -q 192.0.2.11/"
service keepalived stop
ip address | grep 192.0.2.11/ && exit 1

service keepalived restart
wait_for 'ip address | grep -q 192.0.2.11/'
ask stop
wait_for '! service keepalived status && ! ip address | grep -q 192.0.2.11/'
"""


@pytest.mark.root
def test_the_init_script_without_systemd(tmp_path: Path) -> None:
    """A tracked script of the daemon calls it too."""
    environment = f"export PYTHONPYCACHEPREFIX={os.environ.get('PYTHONPYCACHEPREFIX', '')} PATH={BIN}:$PATH"
    run_in_copy(environment + INIT_SCRIPT, tmp_path / "copy")


@pytest.fixture
def root(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    monkeypatch.setattr(command, "program_directory", lambda: Path("/opt/pyvrrp/bin"))
    return tmp_path


def test_removal_leaves_the_files_of_the_debian_package(root: Path, capsys: pytest.CaptureFixture[str]) -> None:
    """If pip installed pyvrrp first, both have the same file. dpkg would not write it again."""
    command.install(write=True, as_keepalived=False, root=str(root))
    (root / PACKAGE[1:]).mkdir(parents=True)
    assert command.remove(as_keepalived=False, root=str(root)) == 0
    assert [path.name for path in (root / "etc").rglob("*") if path.is_file()] == ["pyvrrp.conf"] * 2
    said = capsys.readouterr().out
    assert "left      /etc/modules-load.d/pyvrrp.conf\n" in said
    assert "left      /etc/needrestart/conf.d/pyvrrp.conf\n" in said
    assert not (root / RECORD[1:]).exists()


def test_a_link_that_cannot_be_written_is_named(
    root: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    def refuse(target: str, link: Path, _directory: bool = False) -> None:
        raise PermissionError(errno.EACCES, "Permission denied", target, None, link)

    monkeypatch.setattr(os, "symlink", refuse)
    assert command.install(write=True, as_keepalived=False, root=str(root)) == command.REFUSED
    assert f"{root}/usr/local/bin/pyvrrp: permission denied. Run the command as root" in capsys.readouterr().err


def test_a_read_only_file_system(
    root: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    """It also refuses to remove a file that does not exist."""
    remove = os.unlink

    def refuse(path: Path) -> None:
        if "/usr/" in str(path):
            raise OSError(errno.EROFS, "Read-only file system", path)
        remove(path)

    monkeypatch.setattr(os, "unlink", refuse)
    assert command.install(write=True, as_keepalived=False, root=str(root)) == command.REFUSED
    assert capsys.readouterr().err == f"pyvrrp install: {root}/usr/local/bin/pyvrrp: Read-only file system\n"


@pytest.mark.parametrize(
    ("name", "cure"),
    [
        ("my programs/bin", "the character ' '. Install pyvrrp elsewhere"),
        (".cache/uv/bin", r"in a checkout: pipx install \."),
    ],
)
def test_an_unsuitable_place_of_the_program_has_a_cure(
    name: str, cure: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """pyvrrp is installed from a checkout: a package index can have another program of this name."""
    directory = tmp_path / name
    directory.mkdir(parents=True)
    for program in ("pyvrrp", "pyvrrpd"):
        (directory / program).touch()
    monkeypatch.setattr("sys.argv", [str(directory / "pyvrrp")])
    with pytest.raises(InstallError, match=cure):
        program_directory()
