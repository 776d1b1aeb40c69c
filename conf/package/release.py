"""conf/release/build: all packages of a release, and their checksums."""

from __future__ import annotations

import argparse
import hashlib
import os
import re
import shutil
import sys
import tempfile
from pathlib import Path

from conf.package.contents import ROOT, fail, python_with_pip, run
from pyvrrp import __version__
from pyvrrp.version import git

REQUIREMENTS = ROOT / "conf/release/requirements.txt"
SMOKE_TEST = (
    'cd "$0" && source tests/setup.sh && set_up_python test && "$bin/python" -m tests.packaging.helpers.smoke_test "$@"'
)


def main() -> int:
    parser = argparse.ArgumentParser(description="Build and test the packages of a release. Nothing is published.")
    default = ROOT / "dist" / __version__
    parser.add_argument("directory", nargs="?", type=Path, default=default, help="where to write them (dist/VERSION)")
    directory = parser.parse_args().directory
    os.umask(0o022)
    try:
        check_checkout()
        check_changelog()
        if directory.exists() and any(directory.iterdir()):
            fail(f"{directory} is not empty. Remove it, or name another directory")
        if os.geteuid() != 0:
            fail("needs root, to start the packages in a throwaway copy of this machine")
        with tempfile.TemporaryDirectory() as temporary:
            packages = make_packages(Path(temporary))
            write_checksums(packages)
            shutil.copytree(packages, directory, dirs_exist_ok=True)
    except OSError as error:
        fail(str(error))
    sys.stdout.writelines(f"{path}\n" for path in sorted(directory.iterdir()))
    return 0


def check_checkout() -> None:
    # With --branch, the output is empty only if git has failed.
    status = git(ROOT, "--no-optional-locks", "status", "--porcelain", "--branch", "--untracked-files=normal")
    if not status:
        fail(f"git cannot read the status of {ROOT}. Install git, and make the release in a clone of the repository")
    if changes := status.splitlines()[1:]:
        fail("the checkout is not clean. Commit or remove these changes:\n" + "\n".join(changes))
    if git(ROOT, "rev-parse", "--is-shallow-repository").strip() == "true":
        fail("the clone is shallow, but the version of a package counts all commits. Run: git fetch --unshallow")


def check_changelog() -> None:
    heading = (ROOT / "CHANGELOG.md").read_text().partition("\n## ")[2].partition("\n")[0]
    if not re.fullmatch(rf"{re.escape(__version__)} - \d{{4}}-\d\d-\d\d", heading):
        fail(
            f'pyvrrp/__init__.py has the version {__version__}, but the first section of CHANGELOG.md is "{heading}". '
            f'Correct the version, or write the heading "## {__version__} - YYYY-MM-DD"'
        )


def make_packages(work: Path) -> Path:
    """Build and test the packages, and return their directory."""
    packages, libraries = work / "files/packages", work / "files/libraries"
    python = python_with_pip(work / "pip")
    say("downloading the libraries and build tools, and checking their hashes")
    download(python, libraries, work / "tools")

    environment = build_environment(libraries)
    say("building the wheel")
    run(python, "-m", "pip", "wheel", "--no-deps", "--wheel-dir", packages, ROOT, environment=environment)
    for kind, name in (("deb", "Debian package"), ("rpm", "RPM")):
        say(f"building the {name}")
        run(python, ROOT / "conf" / kind / "build", packages, environment=environment)
    check_checkout()  # somebody may have edited a file during the build

    for package in sorted(packages.iterdir()):
        say(f"installing and starting {package.name} in a throwaway copy of this machine")
        run("bash", "-c", SMOKE_TEST, ROOT, work / "files", package.name)
    return packages


def download(python: str, libraries: Path, tools: Path) -> None:
    """Write the pinned files to `libraries`.

    The packages need the source archive of dbus-fast. pip runs build tools to read it, and would not check their hashes
    if it fetched them itself. So they are installed first, in the new virtual environment `tools`.
    """
    run(python, "-m", "venv", "--without-pip", tools)
    pip = (python, "-m", "pip", "--quiet", "--python", tools / "bin/python")
    pinned = ("--require-hashes", "--requirement", REQUIREMENTS, "--only-binary", ":all:")
    run(*pip, "install", *pinned, "--no-compile")
    run(*pip, "download", *pinned, "--no-binary", "dbus-fast", "--no-build-isolation", "--dest", libraries)


def build_environment(libraries: Path) -> dict[str, str]:
    """Return the variables of the builds. pip finds only the files in `libraries`, whatever is configured here."""
    return {name: value for name, value in os.environ.items() if not name.startswith("PIP_")} | {
        "PIP_CONFIG_FILE": os.devnull,
        "PIP_NO_INDEX": "1",
        "PIP_NO_CACHE_DIR": "1",
        "PIP_FIND_LINKS": libraries.as_uri(),
        **commit_environment(),
    }


def commit_environment() -> dict[str, str]:
    """Return variables that give the packages the time and the committer of the commit."""
    seconds, name, address = git(ROOT, "log", "-1", "--format=%ct%n%cn%n%ce").splitlines()
    maintainer = {} if "DEBEMAIL" in os.environ else {"DEBFULLNAME": name, "DEBEMAIL": address}
    return {"SOURCE_DATE_EPOCH": seconds, **maintainer}


def write_checksums(directory: Path) -> None:
    lines = [f"{hashlib.sha256(path.read_bytes()).hexdigest()}  {path.name}\n" for path in sorted(directory.iterdir())]
    (directory / "SHA256SUMS").write_text("".join(lines))


def say(step: str) -> None:
    sys.stderr.write(f"== {step}\n")
