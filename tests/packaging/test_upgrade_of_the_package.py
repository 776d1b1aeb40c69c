"""The Debian package of the last release is upgraded and downgraded again, under the real systemd."""

from __future__ import annotations

import json
import shutil
import subprocess
from contextlib import closing
from pathlib import Path

import pytest

from pyvrrp import __version__
from tests.packaging.helpers.director import CONF, INSTANCE, WITHOUT_KEEPALIVED, BootedDirector
from tests.releases import LAST_RELEASE, LAST_VERSION, unpack

pytestmark = [pytest.mark.root, pytest.mark.release, pytest.mark.timeout(1200)]
INSTALL = "dpkg --force-unsafe-io --install"


def test_upgrade_and_downgrade_keep_the_vip_and_the_stored_data(package: Path, tmp_path: Path) -> None:
    build = unpack(LAST_RELEASE, tmp_path / "release", ".") / "conf/deb/build"
    subprocess.run(["/usr/bin/python3", build, tmp_path / "files/old"], check=True, capture_output=True)
    shutil.copytree(package, tmp_path / "files/new")
    with closing(BootedDirector(tmp_path / "copy", files=tmp_path / "files")) as director:
        director(f"{WITHOUT_KEEPALIVED} /var/lib/man-db/auto-update; {INSTALL} /tmp/files/old/*.deb")
        second = INSTANCE.replace("web", "mail").replace("id 60", "id 61").replace(".10/", ".11/")
        director.write(CONF, INSTANCE + second)
        director.start()
        director.until("pyvrrp show mail | grep -q MASTER")
        director("pyvrrp failover mail --force")
        for folder, version in (("new", __version__), ("old", LAST_VERSION)):
            director.until_program_is_copied()
            events = director("pyvrrp events --json").splitlines()
            with director.stays_master():
                assert "No state has changed." in director(f"{INSTALL} /tmp/files/{folder}/*.deb")
            status = json.loads(director("pyvrrp show --json"))
            assert status["daemon"]["version"] == version
            assert [instance["failover"] for instance in status["vrrp"]["instances"]] == ["off", "forced"]
            assert set(events) <= set(director("pyvrrp events --json").splitlines())
