"""Builds the file systems of other platforms from Debian's packages, and from conda-forge if their Python is too old.

Packages are only unpacked, so no foreign program runs and nothing is installed on this machine. The results stay in
/var/cache/pyvrrp-tests/platforms, or below the directory in PYVRRP_SYSTEMS.
"""

from __future__ import annotations

import fcntl
import gzip
import hashlib
import lzma
import os
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

CACHE = Path(os.environ.get("PYVRRP_SYSTEMS", "/var/cache/pyvrrp-tests"), "platforms")
MIRRORS = ("http://deb.debian.org/debian", "http://archive.debian.org/debian")
KEYRING = Path("/usr/share/keyrings/debian-archive-keyring.gpg")
DEBIAN_PYTHONS = {"bookworm": "3.11", "trixie": "3.13"}
OWN_PYTHON, OWN_PREFIX = "3.12", "/opt/python"
"""What older releases get from conda-forge. RHEL has the same version."""
PACKAGES = [
    "base-files",
    "busybox-static",
    "coreutils",
    "dash",
    "iproute2",
    "kmod",
    "libpcre2-8-0",
    "netbase",
    "nftables",
]
UNUSED = ["./usr/share/doc", "./usr/share/locale", "./usr/share/man", "*/kernel/sound"]
UNUSED += [f"*/kernel/drivers/{name}" for name in ("gpu", "media", "net/ethernet", "net/wireless", "scsi", "usb")]
BOOT_MODULES = ["virtio_pci", "virtio_blk", "virtio_rng", "crc32c_generic", "ext4"]
INIT = """#!/busybox sh
for module in /modules/*; do /busybox insmod "$module"; done
/busybox mount -t devtmpfs dev /dev
while [ ! -e /dev/vdb ]; do /busybox sleep 1; done
/busybox mount -t ext4 /dev/vda /root
/busybox mount -t ext4 /dev/vdb /root/job
/busybox mount --move /dev /root/dev
exec /busybox switch_root /root /bin/sh /job/boot
"""


class UnavailableError(Exception):
    """A program or a download is missing on this machine."""


@dataclass(frozen=True)
class System:
    """The programs and libraries of a release of Debian."""

    release: str
    architecture: str

    @property
    def python_version(self) -> str:
        return DEBIAN_PYTHONS.get(self.release, OWN_PYTHON)

    @property
    def python(self) -> str:
        """The path of Python in the system."""
        return f"{'/usr' if self.release in DEBIAN_PYTHONS else OWN_PREFIX}/bin/python{self.python_version}"

    def root(self) -> Path:
        """The directory with its files."""
        return _cached(f"{self.release}-{self.architecture}", self._build)

    def _build(self, root: Path) -> None:
        has_python = self.release in DEBIAN_PYTHONS
        if not has_python:
            _create_python(root / OWN_PREFIX[1:], self.python_version, "--relocate-prefix", OWN_PREFIX)
        _unpack(root, self.release, self.architecture, [*PACKAGES, *(["python3"] if has_python else [])])
        for name in ("dev", "job", "proc", "run", "sys", "tmp"):
            (root / name).mkdir(exist_ok=True)
        (root / "etc/passwd").write_text("root:x:0:0::/root:/bin/sh\nnobody:x:65534:65534::/:/bin/false\n")
        (root / "etc/group").write_text("root:x:0:\npyvrrp:x:900:\nnogroup:x:65534:\n")
        (root / "etc/hosts").write_text("127.0.0.1 localhost platform\n")

    def compile(self, directory: Path) -> None:
        """Write the bytecode of the modules in a directory. It is the same for all CPUs."""
        python = Path(sys.executable)
        if self.python_version != "{}.{}".format(*sys.version_info):
            version = self.python_version
            python = _cached(f"python{version}", lambda prefix: _create_python(prefix, version)) / "bin/python3"
        unused = "/(test|idlelib|lib2to3|tkinter|pip|pydoc_data|pygments/lexers)/"
        run(python, "-I", "-m", "compileall", "-q", "-x", unused, directory)

    def disk(self, package: str) -> Path:
        """A directory with the files `kernel`, `initrd` and `disk`, which boot the system with this kernel."""

        def build(target: Path) -> None:
            root = target / "root"
            shutil.copytree(self.root(), root, symlinks=True)
            self.compile(root / Path(self.python[1:]).parents[1] / f"lib/python{self.python_version}")
            _unpack(root, self.release, self.architecture, [package], only="linux-*")
            (version,) = os.listdir(root / "lib/modules")
            run("depmod", "--basedir", root, version)
            shutil.copy(next((root / "boot").glob("vmlinu?-*")), target / "kernel")
            _write_initrd(root, version, target / "initrd")
            make_disk(root, target / "disk")
            shutil.rmtree(root)

        return _cached(f"{self.release}-{self.architecture}-guest", build)


def run(*command: str | Path, stdin: bytes = b"", directory: Path | None = None) -> bytes:
    """Run a program and return its output."""
    need(str(command[0]))
    done = subprocess.run(command, input=stdin, capture_output=True, cwd=directory, check=False)
    assert done.returncode == 0, f"{command}: {(done.stdout + done.stderr)[-2000:].decode(errors='replace')}"
    return done.stdout


def need(program: str) -> None:
    if not shutil.which(program):
        raise UnavailableError(f"needs the program {program}")


def make_disk(directory: Path, image: Path) -> None:
    """Write a file system with the content of a directory. Old kernels do not know all features of new ones."""
    run("mke2fs", "-q", "-t", "ext4", "-O", "none,extent,filetype,dir_index", "-d", directory, image, "1500M")


def _cached(name: str, build: Callable[[Path], None]) -> Path:
    """The directory that `build` has filled. A change of this file builds it again."""
    directory, ready = CACHE / name, CACHE / f"{name}.ready"
    recipe = hashlib.sha256(Path(__file__).read_bytes()).hexdigest()
    CACHE.mkdir(parents=True, exist_ok=True)
    with ready.open("a+") as mark:
        fcntl.flock(mark, fcntl.LOCK_EX)  # a second run waits for the first one
        if ready.read_text() != recipe or not directory.exists():
            mark.truncate(0)
            shutil.rmtree(directory, ignore_errors=True)
            build(directory)
            mark.write(recipe)
    return directory


def _download(what: str, *command: str | Path) -> None:
    need(str(command[0]))
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    if done.returncode:
        raise UnavailableError(f"cannot download {what}: {(done.stderr.strip() or '?').splitlines()[-1]}")


def _create_python(prefix: Path, version: str, *options: str) -> None:
    create = ["micromamba", "create", "--quiet", "--yes", "--root-prefix", CACHE / "conda", "--prefix", prefix]
    source = ["--override-channels", "--channel", "conda-forge", f"python={version}"]
    _download(f"Python {version} from conda-forge", *create, "--always-copy", "--no-pyc", *options, *source)


def _unpack(root: Path, release: str, architecture: str, packages: list[str], only: str = "*") -> None:
    """Unpack packages and those that they depend on, as far as their names match `only`."""
    for name in ("bin", "sbin", "lib"):
        if not (root / name).exists():
            (root / "usr" / name).mkdir(parents=True)
            (root / name).symlink_to(f"usr/{name}")
    with tempfile.TemporaryDirectory(dir=CACHE) as state:
        _download_packages(Path(state), release, architecture, packages)
        for package in Path(state, "archives").glob(f"{only}.deb"):
            without = [f"--exclude={pattern}" for pattern in UNUSED]
            files = run("dpkg-deb", "--fsys-tarfile", package)
            run("tar", "--extract", "--keep-directory-symlink", *without, stdin=files, directory=root)


def _download_packages(state: Path, release: str, architecture: str, packages: list[str]) -> None:
    """Let an apt that knows no installed package download them into `state`/archives."""
    for name in ("lists", "archives"):
        (state / name / "partial").mkdir(parents=True)
    (state / "status").touch()
    settings = {
        "APT::Architecture": architecture,
        "APT::Architectures": architecture,
        "APT::Sandbox::User": "root",
        "Acquire::Languages": "none",
        "Acquire::http::Timeout": 30,
        "Dir::Cache": state,
        "Dir::Cache::Archives": state / "archives",
        "Dir::State": state,
        "Dir::State::Status": state / "status",
        "Dir::Etc::SourceList": state / "sources.list",
        "Dir::Etc::SourceParts": "/dev/null",
    }
    apt = ["apt-get", "-qq", *(f"-o{name}={value}" for name, value in settings.items())]
    what = f"Debian {release} for {architecture}"
    for mirror in MIRRORS:  # old releases move to the archive
        (state / "sources.list").write_text(f"deb [signed-by={KEYRING}] {mirror} {release} main\n")
        try:
            _download(what, *apt, "--error-on=any", "update")
            break
        except UnavailableError:
            if mirror == MIRRORS[-1]:
                raise
    _download(what, *apt, "--download-only", "--no-install-recommends", "install", *packages)


def _write_initrd(root: Path, version: str, initrd: Path) -> None:
    """Write an initial RAM disk that mounts the system and the job, and runs /job/boot."""
    with tempfile.TemporaryDirectory() as name:
        top = Path(name)
        for directory in ("dev", "modules", "root"):
            (top / directory).mkdir()
        shutil.copy(root / "bin/busybox", top)
        (top / "init").write_text(INIT)
        (top / "init").chmod(0o755)
        ask = ["modprobe", "--show-depends", "--all", "--dirname", root, "--set-version", version, *BOOT_MODULES]
        lines = subprocess.run(ask, capture_output=True, text=True, check=False).stdout  # not each CPU has them all
        modules = dict.fromkeys(Path(line.split()[1]) for line in lines.splitlines() if line.startswith("insmod"))
        for number, module in enumerate(modules):
            code = module.read_bytes()
            (top / f"modules/{number:02}.ko").write_bytes(lzma.decompress(code) if module.suffix == ".xz" else code)
        names = "\n".join(str(path.relative_to(top)) for path in sorted(top.rglob("*")))
        archive = run("busybox", "cpio", "-o", "-H", "newc", stdin=names.encode(), directory=top)
        initrd.write_bytes(gzip.compress(archive, 1))
