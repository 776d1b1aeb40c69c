"""Remove the modules of IPVS from a guest kernel."""

from __future__ import annotations

import re
import subprocess
from pathlib import Path

from tests.waiting import until


def modules() -> list[str]:
    """The loaded modules of IPVS, schedulers first."""
    loaded = re.findall(r"^(ip_vs\S*)", Path("/proc/modules").read_text(), re.MULTILINE)
    return sorted(loaded, key=lambda name: name == "ip_vs")


def unloaded() -> bool:
    """Try to remove them, and return whether all are gone."""
    for name in modules():
        subprocess.run(["modprobe", "-r", name], check=False, capture_output=True)
    return not modules()


def unload() -> None:
    """The kernel may still be removing namespaces of earlier tests, whose tables use the modules."""
    until(unloaded, "IPVS is not in use any more")
