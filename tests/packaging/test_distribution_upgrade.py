"""Plays "Upgrade the distribution" of docs/install.md with the Debian package, in two copies of this machine."""

from __future__ import annotations

import json
import re
import shutil
import subprocess
from collections.abc import Iterator
from contextlib import ExitStack, closing
from pathlib import Path

import pytest

from tests.packaging.helpers.booted_pair import BOOT, IS_DOWN, SHUTDOWN, boot_pair
from tests.packaging.helpers.director import CONF, HAS_VIP, VIP, BootedDirector
from tests.releases import ROOT
from tests.topology.helpers.net import Net

pytestmark = [
    pytest.mark.release,
    pytest.mark.root,
    pytest.mark.skipif(not shutil.which("/usr/sbin/haproxy"), reason="needs haproxy"),
]

SECTION = (ROOT / "docs/install.md").read_text().partition("\n## Upgrade the distribution\n")[2]
STEPS = "".join(re.findall(r"```sh\n(.*?)```", SECTION, re.DOTALL)[:2]).splitlines()
OLD = Path("/usr/bin/python3").resolve().name.removeprefix("python")
NEW = "3.14" if OLD == "3.13" else "3.13"
NEXT_PYTHON = f"""
ln -s /tmp/files/python/lib/python{NEW} /usr/lib
ln -sf /tmp/files/python/bin/python{NEW} /usr/bin/python3
"""
PROXY = "listen web\n mode http\n bind :80\n http-request return status 200\n"
MAIL = "global_defs {\nnotification_email {\nroot@localhost\n}\nsmtp_server 127.0.0.1\nsmtp_alert\n}\n"


@pytest.fixture
def pair(package: Path, tmp_path: Path) -> Iterator[list[BootedDirector]]:
    """The master and the backup, with the files of `pyvrrp init`."""
    if shutil.which("micromamba") is None:
        pytest.skip("needs micromamba, for a Python that is not the system's")
    files = shutil.copytree(package, tmp_path / "files")
    files.chmod(0o755)
    create = ["micromamba", "create", "-qy", "-p", files / "python", "--override-channels", "-c", "conda-forge"]
    if (done := subprocess.run([*create, f"python={NEW}"], capture_output=True, text=True)).returncode:
        pytest.skip(f"micromamba cannot install Python: {done.stderr.strip()[-200:]}")
    with ExitStack() as stack:
        net = stack.enter_context(closing(Net()))
        net.add_bridge("br0")
        first, second = boot_pair(stack, net, tmp_path, files)
        first(f"pyvrrp init --force {CONF} /run/second.conf --interface eth0 --vip {VIP}/24 --service haproxy")
        second.write(CONF, first("cat /run/second.conf") + "\n")
        for director in (first, second):
            director(f"chmod 600 {CONF}")
            director.write("/etc/haproxy/haproxy.cfg", PROXY)
            director("systemctl daemon-reload; systemctl enable --now haproxy pyvrrp")
            first.until(HAS_VIP)
            director.until_program_is_copied()
        yield [first, second]


def findings(director: BootedDirector) -> list[dict[str, str]]:
    every = json.loads(director("pyvrrp doctor --json --listen 0", None))["findings"]
    return [found for found in every if found["check"] == "replaced-files"]


def install_security_updates(director: BootedDirector) -> None:
    director(f"for file in /usr/bin/python{OLD} /usr/lib/*/libcrypto.so.*; do cp $file /new; mv /new $file; done")
    (found,) = findings(director)
    assert found["severity"] == "notice"
    assert "the OpenSSL and the Python" in found["message"]
    assert "pyvrrp restart" not in director("pyvrrp show")
    with director.stays_master():
        director(found["command"])
    assert findings(director) == []
    director.until_program_is_copied()


def replace_python(director: BootedDirector, *, removes_old: bool) -> None:
    """Replace Python, and let the VRRP worker crash afterwards."""
    director(NEXT_PYTHON)
    if removes_old:
        director(f"rm -r /usr/bin/python{OLD} /usr/lib/python{OLD}; echo '{MAIL}' >>{CONF}; pyvrrp reload")
        director("ip link set eth0 down")
        director.until("journalctl -u pyvrrp | grep 'module email, .* Run pyvrrp restart'")
        director("ip link set eth0 up")
    assert f"Python {NEW} has replaced its Python {OLD}. Run: pyvrrp restart" in director("pyvrrp show")
    assert [(found["severity"], found["command"]) for found in findings(director)] == [("problem", "pyvrrp restart")]
    director("kill -9 $(cat /run/vrrp.pid)")
    director.until("journalctl -u pyvrrp | grep 'Python has changed. Run: pyvrrp restart'")


@pytest.mark.timeout(900)
def test_the_steps_of_the_manual(pair: list[BootedDirector]) -> None:
    master, backup = pair
    install_security_updates(master)
    for director, other in ((backup, master), (master, backup)):
        master.until("pyvrrp show | grep -F '192.0.2.2 would take over'")
        director(STEPS[0])
        with other.stays_master():
            for step in STEPS[1:]:
                if step == "apt full-upgrade":
                    replace_python(director, removes_old=director is master)
                elif step == "reboot":
                    assert director("readlink /proc/$(cat /run/vrrp.pid)/exe").endswith(NEW), director.journal()
                    assert findings(director) == []
                    director(SHUTDOWN)
                    director.until(IS_DOWN)
                    director(BOOT)
                    director.until("pyvrrp show | grep 'pyvrrp resume'")
                elif step == "pyvrrp doctor":
                    director.until(step)  # the directors need a moment to connect
                else:
                    director(step)
