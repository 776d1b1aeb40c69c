"""Finds out whether a distribution upgrade has replaced the Python with which a daemon starts its processes.

The commands look at the files, not the daemon: it must not wait for a disk.
"""

from __future__ import annotations

import os
import re

from pyvrrp.observe.daemon_snapshot import DaemonSnapshot


def python_problem(daemon: DaemonSnapshot) -> str:
    """Say why the daemon needs `pyvrrp restart`; empty if it does not."""
    if not daemon.python or not os.path.exists(daemon.pid_file):  # a daemon in a container has other files
        return ""
    effect = "pyvrrpd cannot send mail or replace a crashed worker"
    try:
        installed = re.search(r"/python(\d+\.\d+)$", os.path.realpath(daemon.python, strict=True))
    except FileNotFoundError:
        return f"{effect}, because {daemon.python} was removed. Install pyvrrp again in the same place"
    except OSError:  # this user may not read the directory
        return ""
    if installed is None or installed[1] == daemon.python_version:
        return ""
    return f"{effect}, because Python {installed[1]} has replaced its Python {daemon.python_version}"
