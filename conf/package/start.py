"""Starts the programs conf/*/build with a Python that is new enough. This file must work with Python 3.6."""

import importlib
import os
import platform
import shutil
import subprocess
import sys

OLDEST = (3, 11)
OTHERS = ("python3.12", "python3.11", "python3.13", "python3.14", "python3.15")
"""Ubuntu 22.04 has only a release candidate of 3.11, so 3.12 comes first."""


def start(kind: str) -> None:
    """Run the build of this kind, `deb`, `rpm` or `release`, and exit."""
    if sys.version_info >= OLDEST:
        sys.exit(importlib.import_module(f"conf.package.{kind}").main())
    is_new_enough = f"import sys; sys.exit(sys.version_info < {OLDEST})"
    for python in filter(None, map(shutil.which, (os.environ.get("PYTHON", ""), *OTHERS))):
        if subprocess.call([python, "-c", is_new_enough], stderr=subprocess.DEVNULL) == 0:
            os.execv(python, [python, *sys.argv])
    sys.stderr.write(
        f"conf/{kind}/build: needs Python 3.11 or newer, but python3 is {platform.python_version()}. "
        'Install python3.12 or python3.11, or see "An older Python" in docs/install.md\n'
    )
    sys.exit(2)
