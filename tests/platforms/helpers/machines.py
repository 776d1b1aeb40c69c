"""Runs a command in the file system of another platform: on this kernel, or in a guest that QEMU emulates.

The directory /job has what changes with the checkout: a virtual environment with pyvrrp, and the files of this folder.
"""

from __future__ import annotations

import shlex
import shutil
import subprocess
import tempfile
import tomllib
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from pathlib import Path

from conf.package.contents import pinned_versions
from tests.platforms.helpers.systems import System, make_disk, need

HERE = Path(__file__).resolve().parent
CHECKOUT = HERE.parents[2]
BOOT = """export PATH=/job/bin:/usr/sbin:/usr/bin LANG=C.UTF-8
busybox mount -t proc proc /proc
busybox mount -t sysfs sys /sys
for directory in /run /tmp /var; do busybox mount -t tmpfs -o mode=755 tmpfs $directory; done
busybox chmod 1777 /tmp
busybox mkdir /var/lib
busybox ln -s /run /var/run
busybox hostname platform
cd /job
"""
FASTER = "norandmaps init_on_alloc=0 audit=0 nosoftlockup"
"""Options of the guest's kernel. With random addresses, QEMU would translate Python again for each process."""
ENTER = """mount --bind "$1" "$1"
mount --bind "$2" "$1/job"
mount --rbind /dev "$1/dev"
exec env -i "$(command -v chroot)" "$1" /bin/sh -c "$3"
"""


@dataclass(frozen=True)
class Board:
    """How QEMU emulates a machine."""

    program: str
    options: str
    console: str
    kernel: str
    """The Debian package."""
    bus: str = "pci"


BOARDS = {
    "amd64": Board("qemu-system-x86_64", "-cpu qemu64", "ttyS0", "linux-image-amd64"),
    "arm64": Board("qemu-system-aarch64", "-machine virt -cpu cortex-a72", "ttyAMA0", "linux-image-arm64"),
    "armhf": Board("qemu-system-arm", "-machine virt,highmem=off -cpu cortex-a7", "ttyAMA0", "linux-image-armmp"),
    "s390x": Board("qemu-system-s390x", "-machine s390-ccw-virtio", "ttysclp0", "linux-image-s390x", "ccw"),
}


def write_job(job: Path, system: System) -> None:
    """Fill a directory that the system can use as /job. It gets the libraries of our packages, which serve all CPUs."""
    project = tomllib.loads((CHECKOUT / "pyproject.toml").read_text())["project"]
    packages = _packages(job, system)
    shutil.copytree(CHECKOUT / "pyvrrp", packages / "pyvrrp", ignore=shutil.ignore_patterns("__pycache__"))
    _install(project["dependencies"], packages)
    for name in ("drain_scenario.py", "linux_4_18.py", "network.py", "scenario.py"):
        shutil.copy(HERE / name, job)
    (job / "pyvenv.cfg").write_text(f"home = {Path(system.python).parent}\n")
    (job / "bin").mkdir()
    (job / "bin/python").symlink_to(system.python)
    for name, place in project["scripts"].items():
        module, _, function = place.partition(":")
        (job / "bin" / name).write_text(f"#!/job/bin/python\nfrom {module} import {function}\n{function}()\n")
        (job / "bin" / name).chmod(0o755)
    for path in (job, *job.rglob("*")):  # some processes of the daemon run as nobody
        if not path.is_symlink():
            path.chmod(0o755 if path.stat().st_mode & 0o100 else 0o644)


def _packages(job: Path, system: System) -> Path:
    return job / f"lib/python{system.python_version}/site-packages"


def _install(requirements: Iterable[str], target: Path) -> None:
    pip = 'source tests/setup.sh && quietly pip install --no-compile --upgrade "$@"'
    with tempfile.NamedTemporaryFile("w", suffix=".txt") as constraints:
        constraints.write(pinned_versions())
        constraints.flush()
        options = ["--constraint", constraints.name, "--target", target]
        subprocess.run(["bash", "-c", pip, "pip", *options, *requirements], cwd=CHECKOUT, check=True)


def run_here(system: System, job: Path, command: str, timeout: float) -> str:
    """Run a shell command in namespaces of its own. Returns its output. All its processes end with it."""
    root = system.root()
    cpu = ["setarch", "i686"] if system.architecture == "i386" else []
    unshare = ["unshare", "--mount", "--net", "--uts", "--pid", "--fork", "--kill-child"]
    script = f"{BOOT}python -m compileall -q lib/*/site-packages/pyvrrp\n{command}\nexit"
    return _output([*cpu, *unshare, "sh", "-ec", ENTER, "enter", root, job, script], job, timeout)


def run_emulated(system: System, job: Path, command: str, timeout: float) -> str:
    """Boot the system with its own kernel and no network device, and run a shell command. Returns its output.

    The clock of the guest counts instructions, one in a nanosecond, and skips idle time. So the load of this machine
    causes no timeout there.
    """
    board = BOARDS[system.architecture]
    need(board.program)
    files = system.disk(board.kernel)
    system.compile(_packages(job, system))
    (job / "boot").write_text(f"{BOOT}modprobe -a ip_vs nf_conntrack\n{command}\nbusybox sleep 1\nbusybox reboot -f\n")
    image = job.with_suffix(".disk")
    make_disk(job, image)
    qemu = [board.program, *shlex.split(board.options), "-m", "1024", "-accel", "tcg", "-nodefaults", "-no-reboot"]
    qemu += ["-icount", "shift=0,sleep=off", "-rtc", "clock=vm", "-nic", "none", "-display", "none", "-serial", "stdio"]
    qemu += ["-kernel", f"{files}/kernel", "-initrd", f"{files}/initrd", "-device", f"virtio-rng-{board.bus}"]
    qemu += ["-append", f"console={board.console} quiet panic=-1 mitigations=off cryptomgr.notests {FASTER}"]
    for name, path in (("system", files / "disk"), ("job", image)):
        qemu += ["-drive", f"id={name},file={path},format=raw,if=none,snapshot=on"]
        qemu += ["-device", f"virtio-blk-{board.bus},drive={name}"]
    try:
        return _output(qemu, job, timeout)
    finally:
        image.unlink()


def _output(command: Sequence[str | Path], job: Path, timeout: float) -> str:
    """The output is in a file beside the job, where `tail -f` shows the progress."""
    log = job.with_suffix(".log")
    with log.open("wb") as file:
        try:
            subprocess.run(command, stdin=subprocess.DEVNULL, stdout=file, stderr=file, timeout=timeout, check=False)
        except subprocess.TimeoutExpired:
            file.write(f"\nnot finished within {timeout:g} s".encode())
    return log.read_text(errors="replace")
