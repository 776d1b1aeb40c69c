"""conf/deb/build: the Debian package."""

from __future__ import annotations

import email.utils
import os
import shutil
import subprocess
import sys
import textwrap

from conf.package import contents
from conf.package.contents import MANUAL, ROOT, Build
from conf.package.start import OLDEST
from pyvrrp.tools.installation.system_files import DEBIAN

SOURCES = ROOT / "conf/deb"
SYSTEM_PYTHON = "/usr/bin/python3"
NEWEST = 15
"""Highest supported minor version of Python 3."""


def main() -> int:
    with contents.begin("Debian package", "dpkg-deb", "dpkg") as build:
        python, minors, dependency = choose_python()
        contents.add_files(build, DEBIAN, python, minors, kill_mode="control-group")
        shutil.copyfile(SOURCES / "copyright", build.stage / MANUAL / "copyright")
        add_changelog(build)
        add_control_files(build, dependency)
        contents.set_times(build)
        package = build.directory / f"pyvrrp_{build.version}_all.deb"
        options = ("--root-owner-group", "-Zxz", "-z3")
        contents.run("dpkg-deb", *options, "--build", build.stage, package, environment=build.environment)
        contents.move_earlier_builds(package, "pyvrrp_*.deb")
    sys.stdout.write(f"{package}\n")
    return 0


def choose_python() -> tuple[str, range, str]:
    """Return the Python that will run pyvrrp, its possible minor versions, and the dependency on its package."""
    own = sys.version_info.minor
    is_old = [SYSTEM_PYTHON, "-c", f"import sys; sys.exit(sys.version_info >= {OLDEST})"]
    if os.path.exists(SYSTEM_PYTHON) and subprocess.run(is_old, check=False).returncode == 0:
        if os.path.exists(f"{SYSTEM_PYTHON}.{own}"):
            return f"{SYSTEM_PYTHON}.{own}", range(own, own + 1), f"python3.{own}"
        sys.stderr.write(
            f"{sys.argv[0]}: the package will need python3 3.{own} or newer, so this machine cannot install it. "
            'See "An older Python" in docs/install.md\n'
        )
    return SYSTEM_PYTHON, range(own, NEWEST + 1), f"python3 (>= 3.{own}), python3 (<< 3.{NEWEST + 1}~)"


def add_changelog(build: Build) -> None:
    items = (textwrap.fill(line, 78, initial_indent="  * ", subsequent_indent="    ") for line in contents.changes())
    text, end = "\n".join(items), f" -- {contents.maintainer()}  {email.utils.formatdate(build.now)}"
    path = build.stage / MANUAL / "changelog"
    path.write_text(f"pyvrrp ({build.version}) unstable; urgency=medium\n\n{text}\n\n{end}\n")
    contents.compress(path)


def add_control_files(build: Build, python: str) -> None:
    stage = build.stage
    values = {
        "VERSION": build.version,
        "MAINTAINER": contents.maintainer(),
        "SIZE": str(sum(path.lstat().st_size for path in stage.rglob("*") if path.is_file()) // 1024),
        "PYTHON": python,
        "SUMMARY": contents.SUMMARY,
        "DESCRIPTION": "\n".join(f" {line or '.'}" for line in contents.DESCRIPTION.splitlines()),
    }
    control = stage / "DEBIAN"
    control.mkdir()
    (control / "control").write_text(contents.fill(SOURCES / "control", values))
    conffiles = sorted(f"/{path.relative_to(stage)}\n" for path in (stage / "etc").rglob("*") if path.is_file())
    (control / "conffiles").write_text("".join(conffiles))
    for name in ("postinst", "prerm", "postrm"):
        shutil.copyfile(SOURCES / name, control / name)
        (control / name).chmod(0o755)
