"""Installs a package of a release in a throwaway copy of this machine, and starts it. conf/release/build runs this.

    python -m tests.packaging.helpers.smoke_test DIRECTORY NAME

The package is DIRECTORY/packages/NAME. The copy has no network, so a wheel gets its libraries from DIRECTORY/libraries.
"""

from __future__ import annotations

import subprocess
import sys
import tempfile
from contextlib import closing
from pathlib import Path

import pytest

from pyvrrp import __version__
from pyvrrp.version import describe, own_commit
from tests.packaging.helpers.director import (
    CONF,
    HAS_VIP,
    INSTANCE,
    WITHOUT_KEEPALIVED,
    BootedDirector,
    prepare_for_rpm,
)


def install(director: BootedDirector, package: str) -> None:
    director(WITHOUT_KEEPALIVED)
    if package.endswith(".deb"):
        director(f"rm -f /var/lib/man-db/auto-update; dpkg --install {package}")  # man-db would read all man pages
    elif package.endswith(".rpm"):
        prepare_for_rpm(director)
        said = director(f"rpm --install --nodeps {package}")  # rpm does not know the packages of Debian
        assert "failed" not in said, said  # the status is 0 even if a script of the package fails
    else:
        director("python3 -m venv --clear /opt/pyvrrp")
        pip = "PIP_CONFIG_FILE=/dev/null /opt/pyvrrp/bin/pip"
        director(f"{pip} install --no-compile --no-index --find-links /tmp/files/libraries {package}")
        director("/opt/pyvrrp/bin/pyvrrp install --yes")


def main(files: Path, name: str) -> None:
    try:
        with tempfile.TemporaryDirectory() as mounts, closing(BootedDirector(Path(mounts), files=files)) as director:
            install(director, f"/tmp/files/packages/{name}")
            director.write(CONF, INSTANCE)
            director.start()
            director.until("pyvrrp show web | grep MASTER")
            version, expected = director("pyvrrp --version"), describe(__version__, own_commit())
            assert expected in version, f"its version is {version}, not {expected}"
            director("systemctl stop pyvrrp")
            director(HAS_VIP, 1)
    except pytest.skip.Exception as error:
        sys.exit(f"This machine cannot test {name}: {error}")
    except (AssertionError, subprocess.TimeoutExpired) as error:
        sys.exit(f"The test of {name} has failed: {error}")


if __name__ == "__main__":
    main(Path(sys.argv[1]), sys.argv[2])
