"""Runs a script as root in a copy of a system that is deleted afterwards.

The copy is an overlay: nothing is copied, and the original does not change. It has its own processes and network,
with an interface eth0. `run_in_copy` runs one script there; in a `BootedCopy`, the real systemd is process 1.
"""

from __future__ import annotations

import os
import subprocess
import tempfile
from contextlib import suppress
from pathlib import Path

import pytest

from examples.lab.tracebacks import find_tracebacks
from tests.releases import ROOT
from tests.waiting import stretched, until

_COPY = """
set -e
mount -t tmpfs copy "$1"
cd "$1"
mkdir changes work root
mount -t overlay -o "lowerdir=$2,upperdir=$1/changes,workdir=$1/work" overlay root || exit 125
mount -t proc proc root/proc
mount -t tmpfs run root/run
mount -t tmpfs tmp root/tmp
[ -z "$3" ] || { mkdir root/tmp/files; mount --bind "$3" root/tmp/files; }
case $5 in /tmp/*) mkdir -p "root$5"; mount --bind -o ro "$5" "root$5" ;; esac  # the checkout
ip link set lo up
ip link add eth0 type veth peer name peer
ip link set peer up
ip link set eth0 up
ip address add 192.0.2.1/24 dev eth0
"""
_ENVIRONMENT = (
    "env -i HOME=/root LANG=C.UTF-8 DEBIAN_FRONTEND=noninteractive"
    " PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
)
_ENTER = f"""{_COPY}
mount --rbind /dev root/dev
exec chroot root {_ENVIRONMENT} bash -exc "$4"
"""
# systemd gets no devices and no kernel settings of this machine, and starts only the journal.
_BOOT = f"""{_COPY}
mount --bind -o ro root/proc/sys root/proc/sys
mount --bind /proc/sys/net root/proc/sys/net
mount -t sysfs -o ro sys root/sys
mount -t cgroup2 cgroup root/sys/fs/cgroup
mount -t tmpfs -o mode=755 dev root/dev
cp -a /dev/{{null,zero,full,random,urandom,tty}} root/dev
ln -s pts/ptmx root/dev/ptmx
cd root
pivot_root . mnt
umount --lazy /mnt
rm -rf /etc/systemd/system /lib/systemd/system/*.wants /lib/systemd/system-generators /usr/sbin/policy-rc.d
mkdir /etc/systemd/system
ln -s /dev/null /etc/systemd/system/systemd-journald-audit.socket
printf '[Unit]\\nWants=systemd-journald.service\\n' >/etc/systemd/system/sysinit.target
printf '[Unit]\\nWants=sysinit.target\\n' >/etc/systemd/system/basic.target
printf '[Journal]\\nStorage=volatile\\nReadKMsg=no\\n' >/etc/systemd/journald.conf
exec {_ENVIRONMENT} container=test /lib/systemd/systemd --unit=multi-user.target --log-target=journal
"""
_NAMESPACES = ["--mount", "--pid", "--net", "--ipc", "--uts"]
_UNSHARE = ["unshare", *_NAMESPACES, "--fork", "--kill-child"]


def run_in_copy(script: str, directory: Path, *, system: Path = Path("/"), files: Path | None = None) -> str:
    """Run a bash script, which stops at the first error, and return its commands with their output.

    `directory`: an empty one, for mounts. `files`: a directory that the script finds as /tmp/files.
    """
    directory.mkdir(exist_ok=True)
    done = subprocess.run(
        [*_UNSHARE, "bash", "-c", _ENTER, "enter", directory, system, files or "", script, ROOT],
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        timeout=600,
    )
    if done.returncode == 125:
        pytest.skip(f"no overlay of {system}: {done.stdout}")
    assert done.returncode == 0, done.stdout
    assert not find_tracebacks(done.stdout), done.stdout
    return done.stdout


class BootedCopy:
    """A copy of a system with systemd as process 1, in a control group of its own. See `run_in_copy`."""

    script_timeout_seconds = 100

    def __init__(self, directory: Path, *, system: Path = Path("/"), files: Path | None = None) -> None:
        directory.mkdir(exist_ok=True)
        self._group = _new_control_group()
        self._join = ["sh", "-c", 'echo 0 >"$0/cgroup.procs" && exec "$@"']
        boot = [*_UNSHARE, "--cgroup", "bash", "-c", _BOOT, "boot", directory, system, files or "", "", ROOT]
        self._process = subprocess.Popen([*self._join, self._group, *boot], stdin=subprocess.DEVNULL)
        try:
            until(self._has_booted, "the start of systemd", within=60)
            (self._group / "commands").mkdir()
        except BaseException:
            self.close()
            raise

    def _has_booted(self) -> bool:
        if self._process.poll() == 125:
            pytest.skip("no overlay of the system")
        assert self._process.returncode is None, "systemd has ended"
        first = self._first_process()
        if not first or Path(f"/proc/{first}/comm").read_text() != "systemd\n":
            return False
        return (
            subprocess.run(self._enter("systemctl is-active -q multi-user.target"), capture_output=True).returncode == 0
        )

    def _first_process(self) -> str:
        return Path(f"/proc/{self._process.pid}/task/{self._process.pid}/children").read_text().strip()

    def _enter(self, script: str) -> list[str]:
        enter = ["nsenter", "--target", self._first_process(), *_NAMESPACES, "--cgroup"]
        return [*enter, *_ENVIRONMENT.split(), "bash", "-ec", script]

    def __call__(self, script: str, status: int | None = 0) -> str:
        """Run a bash script, which stops at the first error, and return its output. `status`: None accepts any."""
        done = subprocess.run(
            [*self._join, self._group / "commands", *self._enter(script)],
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            timeout=stretched(self.script_timeout_seconds),
        )
        assert status in (None, done.returncode), f"{script}\n{done.stdout}\n{self.journal()}"
        assert not find_tracebacks(done.stdout), done.stdout
        return done.stdout.strip()

    def until(self, script: str) -> None:
        """Wait until a command succeeds."""
        self(f"end=$((SECONDS + {stretched(30):.0f})); until {script}; do [ $SECONDS -lt $end ]; sleep 0.1; done")

    def move_cable(self, namespace: str, name: str) -> None:
        """Move the other end of eth0 into a network namespace."""
        move = ["ip", "link", "set", "peer", "netns", namespace, "name", name]
        subprocess.run(["nsenter", "--target", self._first_process(), "--net", *move], check=True)

    def journal(self) -> str:
        return subprocess.run(self._enter("journalctl -q"), capture_output=True, text=True).stdout

    def close(self) -> None:
        self._process.kill()
        self._process.wait()
        until(lambda: "populated 0" in (self._group / "cgroup.events").read_text(), "the end of all processes")
        for directory, _, _ in os.walk(self._group, topdown=False):
            os.rmdir(directory)


def _new_control_group() -> Path:
    """Create one below that of this process."""
    mounts = (line.split() for line in Path("/proc/mounts").read_text().splitlines())
    own = Path("/proc/self/cgroup").read_text().rpartition("0::/")[2].strip()
    for mount in (fields[1] for fields in mounts if fields[2] == "cgroup2"):
        with suppress(OSError):
            group = Path(tempfile.mkdtemp(prefix="pyvrrp-test-", dir=Path(mount, own)))
            group.chmod(0o755)
            return group
    pytest.skip("systemd needs a control group (version 2), and none can be created")
