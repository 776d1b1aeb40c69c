"""Systems whose Python is older than 3.11: the commands of the manual, and the scripts that look for a Python."""

from __future__ import annotations

import os
import platform
import re
import shutil
import subprocess
import sys
import tomllib
from pathlib import Path

import pytest

from tests.packaging.helpers.system_copy import run_in_copy
from tests.releases import ROOT

pytestmark = pytest.mark.release

CONF = """
global_defs {
    metrics_address 127.0.0.1:9650
}
vrrp_script check {
    script /bin/true
    user nobody
}
vrrp_instance VI_1 {
    interface eth0
    virtual_router_id 51
    version 3
    advert_int 0.1
    virtual_ipaddress {
        192.0.2.100/24
    }
    track_script {
        check
    }
}
"""


@pytest.fixture
def downloads(tmp_path: Path) -> Path:
    """What uv would download, because the copy of the system has no network. The Python is that of conda-forge."""
    if shutil.which("micromamba") is None:
        pytest.skip("needs micromamba, for uv and a Python that is not the system's")
    files = tmp_path / "files"
    create = [
        "micromamba",
        "create",
        "-q",
        "-y",
        "-p",
        str(files / "python"),
        "--override-channels",
        "-c",
        "conda-forge",
    ]
    if (done := subprocess.run([*create, "python=3.15", "pip", "uv"], capture_output=True, text=True)).returncode:
        pytest.skip(f"micromamba cannot install Python: {done.stderr.strip()[-200:]}")
    project = tomllib.loads((ROOT / "pyproject.toml").read_text())
    wanted = [*project["build-system"]["requires"], *project["project"]["dependencies"]]
    wanted += project["project"]["optional-dependencies"]["dbus"]
    wanted += ["--constraint", ROOT / "conf/constraints.txt"]
    subprocess.run([files / "python/bin/python", "-m", "pip", "download", "-q", "-d", files, *wanted], check=True)
    (files / "keepalived.conf").write_text(CONF)
    return files


@pytest.mark.root
def test_the_commands_of_the_manual(downloads: Path, tmp_path: Path) -> None:
    section = (ROOT / "docs/install.md").read_text().partition("\n## An older Python\n")[2]
    commands = re.findall(r"```sh\n(.*?)```", section, re.DOTALL)[0]
    run_in_copy(
        f"""
        rm -f /usr/bin/python3* /usr/local/bin/python3* /usr/bin/pyvrrp /usr/bin/pyvrrpd
        cp /tmp/files/python/bin/uv /usr/local/bin
        version=$(/tmp/files/python/bin/python --version)
        mkdir /opt/uv-python
        cp -a /tmp/files/python /opt/uv-python/cpython-${{version#Python }}-linux-{platform.machine()}-gnu
        export UV_OFFLINE=1 UV_FIND_LINKS=/tmp/files UV_CONFIG_FILE=/tmp/uv.toml
        echo 'no-index = true' >/tmp/uv.toml
        umask 077
        cd {ROOT}
        {commands}
        cd /
        grep ExecStart=/ "$(find /usr/local /etc/systemd -name pyvrrp.service)"
        setpriv --reuid 65534 --regid 65534 --clear-groups pyvrrp --version
        python3.15 -c 'import sys; assert sys.prefix.startswith("/opt/uv-python/")'
        pyvrrpd -n -l -f /tmp/files/keepalived.conf &
        serves() {{ curl -s http://127.0.0.1:9650/metrics | grep -q VI_1 && ip address | grep -q 192.0.2.100; }}
        for _ in $(seq 600); do serves && break; sleep 0.2; done
        serves
        readlink /proc/$!/exe | grep ^/opt/uv-python/
        {commands.replace("umask", f"cd {ROOT}; umask")}
        pyvrrp restart
        pyvrrp show | grep 'VI_1 .*MASTER'
        kill $!
        wait $!
        """,
        tmp_path / "copy",
        files=downloads,
    )


# ---- tests/run and examples/lab/run

LINE = (
    "needs Python 3.11 or newer, but python3 is {}. Install python3.12 or python3.11, "
    'or see "An older Python" in docs/install.md'
)
OLD_PYTHON = '#!/bin/sh\n[ "$1" = --version ] && echo Python 3.10.12\n'


@pytest.fixture
def programs(tmp_path: Path) -> Path:
    """The PATH of a system without Python and apt-get."""
    directory = tmp_path / "bin"
    directory.mkdir()
    for name in ("basename", "bash", "cat", "cmp", "dirname", "find", "id", "mktemp", "readlink", "rm", "touch"):
        (directory / name).symlink_to(shutil.which(name) or name)
    return directory


def write(program: Path, text: str) -> None:
    program.write_text(text)
    program.chmod(0o755)


def run(programs: Path, *command: str | Path) -> subprocess.CompletedProcess[str]:
    environment = {"PATH": str(programs), "PYVRRP_VENV": str(programs.with_name("venv"))}
    return subprocess.run(command, env=environment, cwd=ROOT, capture_output=True, text=True, timeout=100)


@pytest.mark.parametrize("command", ["tests/run", "tests/run all", "examples/lab/run", "examples/lab/run --help"])
@pytest.mark.parametrize("version", ["3.10.12", "missing"])
def test_without_a_new_python_there_is_one_line(command: str, version: str, programs: Path) -> None:
    if version != "missing":
        write(programs / "python3", OLD_PYTHON)
        write(programs / "apt-get", "#!/bin/sh\necho nothing may be installed\n")
    done = run(programs, *command.split())
    assert (done.returncode, done.stdout, done.stderr) == (2, "", f"{command.split()[0]}: {LINE.format(version)}\n")


@pytest.mark.parametrize("name", ["python3.11", "python3.12"])
def test_a_new_python_beside_the_old_one_is_used(name: str, programs: Path) -> None:
    """Also by scripts that call python3, and if the old Python has made the virtual environment."""
    write(programs / "python3", OLD_PYTHON)
    (programs / name).symlink_to(os.path.realpath(sys.executable))
    assert "--ecmp" in run(programs, "examples/lab/run", "--help").stdout
    (old := programs.with_name("venv") / "bin").mkdir(parents=True)
    write(old / "python", OLD_PYTHON)
    script = "source tests/setup.sh; find_pip() { :; }; pip() { :; }; set_up_python; tests/uml/run --help"
    done = run(programs, "bash", "-c", script)
    assert done.returncode == 0, done.stdout + done.stderr
    assert f"(Python {platform.python_version()})" in done.stdout
    assert "usage:" in done.stdout


def test_without_apt_the_missing_programs_are_named(programs: Path) -> None:
    done = run(programs, "bash", "-c", "source tests/setup.sh; install_packages cat:coreutils one:first two:second")
    assert done.returncode == 1
    assert done.stdout == (
        "== missing programs: one two\n"
        "== This system has no apt-get, so install them yourself. Debian has them in: first second\n"
    )
