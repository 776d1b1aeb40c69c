"""Two builds of one commit give the same packages.

pip takes most of the time of a build. So the comparison leaves out its files, and another test examines them.
"""

from __future__ import annotations

import base64
import hashlib
import os
import sys
from importlib.metadata import distributions
from pathlib import Path

import pytest

from conf.package.contents import SITE_PACKAGES
from tests.packaging.helpers.checkout import ROOT, run

pytestmark = pytest.mark.release

WITHOUT_PIP = """
import sys
from conf.package import contents, start

def add_programs(build, *_):
    (build.stage / contents.SITE_PACKAGES).mkdir(parents=True)
    (build.stage / contents.SITE_PACKAGES).with_name("link").symlink_to("site-packages")

contents.add_programs = add_programs
start.start(sys.argv.pop(1))
"""
BUILD = """
cp -r --no-preserve=mode "$0"/{conf,LICENSE,CHANGELOG.md} .
export PYTHONPATH=$0 TMPDIR=$PWD SOURCE_DATE_EPOCH=1700000000 DEBEMAIL=team@example.com
exec "$@"
"""


@pytest.mark.root
@pytest.mark.parametrize("kind", ["deb", "rpm"])
def test_another_builder_gets_the_same_file(kind: str, tmp_path: Path) -> None:
    packages = []
    for name, umask, zone in (("first", "022", "UTC"), ("second", "077", "JST-9")):
        (checkout := tmp_path / name).mkdir()
        script = f"echo {name} >/proc/sys/kernel/hostname; umask {umask}; export TZ={zone}; {BUILD}"
        run(
            "unshare", "--uts", f"--wd={checkout}", "bash", "-ec", script, ROOT, sys.executable, "-c", WITHOUT_PIP, kind
        )
        packages += (checkout / "dist").iterdir()
    run("cmp", *packages)
    if kind == "rpm":  # both builds may have run in the same second
        times = run("rpm", "-qp", "--queryformat", "%{BUILDTIME} [%{FILEMTIMES} ]", packages[0])
        assert set(times.split()) == {"1700000000"}


@pytest.mark.timeout(1200)
@pytest.mark.parametrize("kind", ["deb", "rpm"])
def test_no_file_depends_on_a_path_of_the_builder(kind: str, request: pytest.FixtureRequest, tmp_path: Path) -> None:
    if kind == "deb":
        run("dpkg-deb", "--raw-extract", *request.getfixturevalue("package").iterdir(), tmp_path)
    else:
        run("sh", "-c", 'rpm2archive -n - <"$0" | tar -xC "$1"', request.getfixturevalue("rpm"), tmp_path)
    # A checkout can have a path that also occurs in the manual, such as /pyvrrp.
    traces = [os.fsencode(trace) for trace in (ROOT.as_uri(), sys.executable, "/stage/usr/", "/pip-target-")]
    for path in filter(Path.is_file, tmp_path.rglob("*")):
        content = path.read_bytes()
        assert [trace for trace in traces if trace in content] == [], path

    recorded = [file for found in distributions(path=[str(tmp_path / SITE_PACKAGES)]) for file in found.files]
    assert len(recorded) > 1000
    for file in recorded:
        digest = base64.urlsafe_b64encode(hashlib.sha256(file.read_binary()).digest()).decode().rstrip("=")
        assert file.name == "RECORD" or file.hash.value == digest, f"pip has recorded another {file}"
