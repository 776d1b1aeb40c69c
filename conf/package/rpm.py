"""conf/rpm/build: the RPM."""

from __future__ import annotations

import shutil
import sys
import textwrap
import time
from collections.abc import Iterator
from pathlib import Path

from conf.package import contents
from conf.package.contents import MANUAL, ROOT, SITE_PACKAGES, Build
from pyvrrp.tools.installation.system_files import PACKAGE, RPM

MINOR = 12
"""Python 3.12 is the only version that RHEL 8, 9 and 10 all have."""
PYTHON = f"/usr/bin/python3.{MINOR}"
LICENSES = "usr/share/licenses/pyvrrp"
TREES = {PACKAGE: "", "/usr/share/pyvrrp": "", f"/{MANUAL}": "%doc ", f"/{LICENSES}": "%license "}
"""Directories that belong to the package with all that they contain."""
OPTIONAL = ("/etc/needrestart", "/usr/share/fish", "/usr/share/zsh")
"""Directories of programs that may be missing. The package owns them too, so that its removal leaves none."""


def main() -> int:
    with contents.begin("RPM", "rpmbuild", "rpm" if contents.is_debian() else "rpm-build") as build:
        contents.add_files(build, RPM, PYTHON, range(MINOR, MINOR + 1), kill_mode="process")
        (build.stage / LICENSES).mkdir(parents=True)
        shutil.copyfile(ROOT / "LICENSE", build.stage / LICENSES / "LICENSE")
        contents.set_times(build)
        spec = build.work / "pyvrrp.spec"
        spec.write_text(specification(build))
        places = {"stage": build.stage, "_topdir": build.work / "rpm", "_dbpath": build.work / "database"}
        places |= {"_rpmdir": build.work / "result", "_tmppath": build.work}  # ~/.rpmmacros may have others
        options = (f"--define={name} {path}" for name, path in places.items())
        contents.run("rpmbuild", "-bb", *options, spec, environment=build.environment)
        (built,) = places["_rpmdir"].rglob("*.rpm")
        package = shutil.copyfile(built, build.directory / built.name)
        contents.move_earlier_builds(package, "pyvrrp-*.noarch.rpm")
    sys.stdout.write(f"{package}\n")
    return 0


def specification(build: Build) -> str:
    libraries = sorted(path.stem.split("-") for path in (build.stage / SITE_PACKAGES).glob("*.dist-info"))
    day = time.strftime("%a %b %d %Y", time.gmtime(build.now))
    items = (textwrap.fill(line, 78, initial_indent="- ", subsequent_indent="  ") for line in contents.changes())
    texts = {
        "VERSION": build.version,
        "MAINTAINER": contents.maintainer(),
        "PYTHON": PYTHON,
        "SUMMARY": contents.SUMMARY,
        "DESCRIPTION": contents.DESCRIPTION,
        "BUNDLED": "\n".join(
            f"Provides: bundled(python3dist({name.lower().replace('_', '-')})) = {version}"
            for name, version in libraries
            if name != "pyvrrp"
        ),
        "CHANGES": "\n".join((f"* {day} {contents.maintainer()} - {build.version}-1", *items)),
    }
    values = {name: text.replace("%", "%%") for name, text in texts.items()}
    return contents.fill(ROOT / "conf/rpm/pyvrrp.spec", {**values, "FILES": "\n".join(file_list(build.stage))})


def file_list(stage: Path) -> Iterator[str]:
    yield from (f"{kind}{tree}" for tree, kind in TREES.items())
    for found in sorted(stage.rglob("*")):
        path = "/" / found.relative_to(stage)
        if any(map(path.is_relative_to, TREES)):
            continue
        if found.is_symlink() or not found.is_dir():
            yield f"%config(noreplace) {path}" if path.is_relative_to("/etc") else str(path)
        elif any(map(path.is_relative_to, OPTIONAL)):
            yield f"%dir {path}"
