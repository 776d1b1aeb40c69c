"""Runs a script as root in a copy of a system that is deleted afterwards.

The copy is an overlay: nothing is copied, and the original does not change. It has its own processes and network,
with an interface eth0.
"""

from __future__ import annotations

import subprocess
from pathlib import Path

import pytest

from examples.lab.tracebacks import find_tracebacks
from tests.releases import ROOT

_ENTER = """
set -e
mount -t tmpfs copy "$1"
cd "$1"
mkdir changes work root
mount -t overlay -o "lowerdir=$2,upperdir=$1/changes,workdir=$1/work" overlay root || exit 125
mount -t proc proc root/proc
mount --rbind /dev root/dev
mount -t tmpfs run root/run
mount -t tmpfs tmp root/tmp
[ -z "$3" ] || { mkdir root/tmp/files; mount --bind "$3" root/tmp/files; }
case $5 in /tmp/*) mkdir -p "root$5"; mount --bind -o ro "$5" "root$5" ;; esac  # the checkout
ip link set lo up
ip link add eth0 type veth peer name peer
ip link set peer up
ip link set eth0 up
ip address add 192.0.2.1/24 dev eth0
exec chroot root env -i HOME=/root LANG=C.UTF-8 DEBIAN_FRONTEND=noninteractive \\
    PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin bash -exc "$4"
"""


def run_in_copy(script: str, directory: Path, *, system: Path = Path("/"), files: Path | None = None) -> str:
    """Run a bash script, which stops at the first error, and return its commands with their output.

    `directory`: an empty one, for mounts. `files`: a directory that the script finds as /tmp/files.
    """
    directory.mkdir(exist_ok=True)
    namespaces = ["unshare", "--mount", "--pid", "--fork", "--kill-child", "--net", "--ipc", "--uts"]
    done = subprocess.run(
        [*namespaces, "bash", "-c", _ENTER, "enter", directory, system, files or "", script, ROOT],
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
