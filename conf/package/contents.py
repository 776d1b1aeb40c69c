"""The files of the Debian package and of the RPM, and the steps of a build that are the same for both.

A package contains all Python packages that pyvrrp uses, so that its installation needs only packages of the
distribution.
"""

from __future__ import annotations

import argparse
import contextlib
import csv
import getpass
import gzip
import os
import re
import shutil
import socket
import subprocess
import sys
import tempfile
import time
import tomllib
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import NoReturn

from pyvrrp import __version__
from pyvrrp.tools.distribution import this_distribution
from pyvrrp.tools.installation.system_files import NAME_FILES, PACKAGE, files
from pyvrrp.version import find_commit, git

HERE = Path(__file__).resolve().parent
ROOT = HERE.parents[1]
PACKAGES = [f"{ROOT}[dbus]"]
PROGRAMS = ("pyvrrp", "pyvrrpd")
SITE_PACKAGES = f"{PACKAGE[1:]}/lib/python3/site-packages"
DIST = ROOT / "dist"
MANUAL = "usr/share/doc/pyvrrp"
SUMMARY = "VRRP failover and LVS load balancing"
DESCRIPTION = """\
pyvrrp keeps an IP address reachable when a machine fails. Two or more machines
share the address with VRRP. The master can also distribute connections to real
servers with the kernel's IPVS, and check their health.

It replaces keepalived and reads the same configuration file."""


@dataclass(frozen=True)
class Build:
    directory: Path
    """Where the package is written."""
    work: Path
    """A temporary directory."""
    version: str
    now: int

    @property
    def stage(self) -> Path:
        """The root directory of the package's files."""
        return self.work / "stage"

    @property
    def environment(self) -> dict[str, str]:
        return {**os.environ, "SOURCE_DATE_EPOCH": str(self.now)}


@contextlib.contextmanager
def begin(what: str, program: str, package: str) -> Iterator[Build]:
    """Read the command line. `program` builds the package, and is in the distribution's `package`."""
    parser = argparse.ArgumentParser(description=f"Build the {what} of pyvrrp.")
    parser.add_argument("directory", nargs="?", type=Path, default=DIST, help="where to write it (dist)")
    directory = parser.parse_args().directory
    if shutil.which(program) is None:
        fail(f"{program} is missing: {this_distribution().advise(package)}")
    now = int(os.environ.get("SOURCE_DATE_EPOCH", time.time()))
    os.umask(0o022)
    try:
        directory.mkdir(parents=True, exist_ok=True)
        with tempfile.TemporaryDirectory() as temporary:
            yield Build(directory, Path(temporary), package_version(ROOT, now), now)
    except OSError as error:
        fail(str(error))


def move_earlier_builds(package: Path, pattern: str) -> None:
    """Leave only the new package in dist, because the manual installs it with this pattern.

    Of several files, apt installs the last one, and the shell sorts 0.9.0 after 0.10.0.
    """
    if package.parent.resolve() != DIST.resolve():  # another directory may be a package repository
        return
    earlier = DIST / "earlier"
    for path in sorted(DIST.glob(pattern)):
        if path.name != package.name:
            earlier.mkdir(exist_ok=True)
            path.replace(earlier / path.name)
            sys.stderr.write(f"Moved {path.name} to {earlier}\n")


def add_files(build: Build, places: Mapping[str, str], python: str, minors: range, kill_mode: str) -> None:
    """Write all files to the stage. `python`: runs the programs, and has one of these minor versions."""
    add_programs(build, python, minors)
    add_system_files(build.stage, places, kill_mode)
    add_manual(build.stage)
    for page in (build.stage / "usr/share/man").glob("*/*"):
        compress(page)


def set_times(build: Build) -> None:
    """Give all files of the stage the time of the build. dpkg-deb and rpmbuild only correct later times."""
    for path in (build.stage, *build.stage.rglob("*")):
        os.utime(path, (build.now, build.now), follow_symlinks=False)


def fill(template: Path, values: Mapping[str, str]) -> str:
    """The text of a file with a value for each @NAME@."""
    return re.sub("@([A-Z_]+)@", lambda found: values[found[1]], template.read_text())


def is_debian() -> bool:
    return this_distribution().installer.startswith("apt")


def fail(message: str) -> NoReturn:
    sys.exit(f"{sys.argv[0]}: {message}")


def run(*command: str | Path, environment: dict[str, str] | None = None) -> None:
    """Run a command. Its output matters only if it fails: pip writes about its own future."""
    done = subprocess.run(command, env=environment, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
    if done.returncode:
        sys.stderr.write(done.stdout)
        fail(f"failed: {' '.join(map(str, command))}")


def maintainer() -> str:
    """Whoever builds the package: DEBFULLNAME and DEBEMAIL, or the committer for git, or the user."""
    if "DEBEMAIL" in os.environ:
        return f"{os.environ.get('DEBFULLNAME', getpass.getuser())} <{os.environ['DEBEMAIL']}>"
    with contextlib.suppress(FileNotFoundError):
        said = subprocess.run(["git", "-C", ROOT, "var", "GIT_COMMITTER_IDENT"], capture_output=True, text=True).stdout
        if said:
            return said[: said.index(">") + 1]
    return f"{getpass.getuser()} <{getpass.getuser()}@{socket.getfqdn()}>"


def compress(path: Path) -> None:
    """Compress a file like gzip -9n."""
    path.with_name(f"{path.name}.gz").write_bytes(gzip.compress(path.read_bytes(), mtime=0))
    path.unlink()


def changes() -> list[str]:
    """The items of the newest section of CHANGELOG.md."""
    section = (ROOT / "CHANGELOG.md").read_text().split("\n## ")[1]
    return [line.removeprefix("- ") for line in section.splitlines() if line.startswith("- ")]


def package_version(root: Path, now: int) -> str:
    """The version of a package, such as 0.2.0+20270115.080000.2345.g1a2b3c4d: time, number and hash of the commit.

    Both numbers only grow along a branch, so a later commit is higher, whenever it is built. An archive does not know
    the number. The time of the build is added only if the commit is unknown, or if files differ from it.
    """

    def stamp(seconds: int) -> str:
        return time.strftime("%Y%m%d.%H%M%S", time.gmtime(seconds))

    commit = find_commit(root / "pyvrrp")
    if commit is None:
        return f"{__version__}+0.{stamp(now)}"
    history = [int(seconds) for seconds in git(root, "log", "--format=%ct").split()]
    newest = max(history, default=commit.time)  # the clock of a committer may have been wrong
    changed = f"+changed.{stamp(now)}" if git(root, "--no-optional-locks", "status", "--porcelain") else ""
    return f"{__version__}+{stamp(newest)}.{len(history)}.g{commit.hash}{changed}"


def python_with_pip(directory: Path) -> str:
    """Return this Python if it has pip, otherwise one in a new virtual environment."""
    if subprocess.run([sys.executable, "-m", "pip", "--version"], capture_output=True, check=False).returncode == 0:
        return sys.executable
    if subprocess.run([sys.executable, "-m", "venv", directory], capture_output=True, check=False).returncode:
        python = f"python3.{sys.version_info.minor}"
        fail(f"{python} has no pip: " + this_distribution().advise(f"{python}-{'venv' if is_debian() else 'pip'}"))
    return str(directory / "bin/python")


def pinned_versions() -> str:
    """The constraints for pip: those of the tests, but with the packages' own version of typer."""
    lines = (ROOT / "conf/constraints.txt").read_text().splitlines(keepends=True)
    return "".join(line for line in lines if not line.startswith("typer==")) + (HERE / "typer.txt").read_text()


def add_programs(build: Build, python: str, minors: range) -> None:
    """Create a virtual environment that uses a Python of the distribution."""
    stage = build.stage
    prefix, packages = stage / PACKAGE[1:], stage / SITE_PACKAGES
    library = packages.parent
    pip = [python_with_pip(build.work / "venv"), "-m", "pip", "--disable-pip-version-check", "install", "--quiet"]
    options = ["--no-compile", "--no-warn-script-location", "--no-binary", "dbus-fast", "--target", str(packages)]
    constraints = build.work / "constraints.txt"
    constraints.write_text(pinned_versions())
    # Unlike options, these variables also pin the build tools. They have a URI, because pip splits them at spaces.
    pins = dict.fromkeys(("PIP_CONSTRAINT", "PIP_BUILD_CONSTRAINT"), constraints.as_uri())
    environment = {**os.environ, **pins, "SKIP_CYTHON": "1", "PIP_ROOT_USER_ACTION": "ignore"}
    run(*pip, *options, *PACKAGES, environment=environment)
    if compiled := [path.name for path in packages.rglob("*.so")]:
        fail(f"{', '.join(compiled)} works with one version of Python only. Change PACKAGES in {__file__}")
    for path in packages.glob("*.dist-info/METADATA"):
        oldest = re.search(rb"(?m)^Requires-Python:.*>= *3\.(\d+)", path.read_bytes())
        if oldest and int(oldest[1]) > minors[-1]:
            fail(f"{path.parent.stem} does not work with {python}. Run this program with Python 3.{minors[-1]}")
    for minor in minors:
        library.with_name(f"python3.{minor}").symlink_to(library.name)
    (prefix / "pyvenv.cfg").write_text("home = /usr/bin\ninclude-system-site-packages = false\n")

    (prefix / "bin").mkdir()
    (prefix / "bin/python3").symlink_to(python)
    (stage / "usr/bin").mkdir(parents=True)
    # The files are in /usr/bin, because SELinux confines a service whose program is in /usr/lib.
    for name in PROGRAMS:
        (stage / "usr/bin" / name).write_text(script(name))
        (stage / "usr/bin" / name).chmod(0o755)
        (prefix / "bin" / name).symlink_to(os.path.relpath(f"/usr/bin/{name}", f"{PACKAGE}/bin"))
    shutil.rmtree(packages / "bin")
    shutil.copyfile(HERE / "steps", prefix / "steps")
    (prefix / "steps").chmod(0o755)
    # These files are in /usr/share. The program looks for them in its virtual environment.
    shutil.rmtree(packages / "share")
    (prefix / "share").symlink_to(os.path.relpath("/usr/share", PACKAGE))
    for path in (packages / "pyvrrp/conf").rglob("*"):
        if path.is_file() and not any(map(path.match, (*NAME_FILES, "pyvrrp.service"))):
            path.unlink()
    remove_builder_paths(packages)


def script(name: str) -> str:
    """The text of a program. The one that pip writes depends on pip's version, and on the path of its Python."""
    module, function = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]["scripts"][name].split(":")
    return (
        f"#!{PACKAGE}/bin/python3\nimport sys\n\nfrom {module} import {function}\n\n"
        f'if __name__ == "__main__":\n    sys.exit({function}())\n'
    )


def remove_builder_paths(packages: Path) -> None:
    """pip records the path of the checkout, and the hashes of scripts that contain the path of its Python."""
    for record in packages.glob("*.dist-info/RECORD"):
        record.with_name("direct_url.json").unlink(missing_ok=True)
        rows = csv.reader(record.read_text().splitlines())
        kept = sorted(row for row in rows if not row[0].startswith("../") and (packages / row[0]).exists())
        with record.open("w", newline="") as file:
            csv.writer(file).writerows(kept)


def add_system_files(stage: Path, places: Mapping[str, str], kill_mode: str) -> None:
    for file in files(places, "/usr/bin/pyvrrpd", kill_mode):
        path = stage / file.path[1:]
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(file.text)
        path.chmod(file.mode)


def add_manual(stage: Path) -> None:
    """Add the pages with their links to each other, the examples, and the complete reference."""
    directory = stage / MANUAL
    directory.mkdir(parents=True)
    for pattern in (
        "*.md",
        "docs/*.md",
        "docs/*/*.md",
        "docs/*.png",
        "docs/images/*",
        "examples/*/*.md",
        "tests/faults/README.md",
        "vagrant/*.md",
        "examples/lvs-nat/*/*",
        "examples/ecmp/*/*",
        "examples/ansible/*",
        "conf/container/*",
        "conf/dbus-1/*.conf",
        "conf/pyvrrp.service.d/*.conf",
        "conf/prometheus/*.yml",
        "conf/grafana/*.json",
    ):
        for path in ROOT.glob(pattern):
            target = directory / path.relative_to(ROOT)
            target.parent.mkdir(parents=True, exist_ok=True)
            shutil.copyfile(path, target)
