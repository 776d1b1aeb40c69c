"""The commands, packages and paths of this Linux distribution, for messages."""

from __future__ import annotations

import os
import platform
import re
import sys
from importlib.util import find_spec
from shlex import quote
from shutil import which
from typing import Final, NamedTuple


class Distribution(NamedTuple):
    installer: str = ""
    """The command that installs packages; empty if it is unknown."""
    modules: str = ""
    """The package with the rarer modules of the running kernel; empty if it is a part of the kernel's package."""
    network_settings: str = ""
    """Where a DHCP client that runs by itself is configured; empty if that depends on the release."""
    apache: str = "apache2"
    """The unit of the Apache web server."""
    kill_mode: str = "process"
    """KillMode= of its keepalived.service. Most have the unit of the keepalived project, but Debian has its own."""

    def install(self, package: str) -> str:
        """The command that installs a package; empty if it is unknown."""
        return self.installer and f"{self.installer} {package}"

    def advise(self, package: str) -> str:
        """``install the package chrony (dnf install chrony)``."""
        return f"install the package {package}" + (f" ({self.install(package)})" if self.installer else "")


def _ubuntu_modules(kernel: str) -> str:
    """From Linux 6.15 on, Ubuntu has no separate package for the rarer modules."""
    version = tuple(int(number) for number in re.findall(r"\d+", kernel)[:2])
    return f"linux-modules-extra-{kernel}" if version < (6, 15) else ""


MODULE_HINT: Final = "if it fails, install the distribution's full kernel package and reboot"
_KERNEL: Final = os.uname().release
_DEBIAN: Final = Distribution("apt-get install", network_settings="/etc/network/interfaces", kill_mode="control-group")
_FAMILIES: Final = {
    "debian": _DEBIAN,
    "ubuntu": _DEBIAN._replace(modules=_ubuntu_modules(_KERNEL), network_settings="/etc/netplan"),
    **dict.fromkeys(
        ("rhel", "centos", "fedora"),
        Distribution("dnf install", f"kernel-modules-extra-{_KERNEL}", apache="httpd"),
    ),
    "suse": Distribution("zypper install", "kernel-default-extra", "/etc/sysconfig/network"),
    "alpine": Distribution("apk add", network_settings="/etc/network/interfaces"),
    "arch": Distribution("pacman -S", apache="httpd"),
}
"""By a word of ID or ID_LIKE in os-release(5)."""


def this_distribution() -> Distribution:
    try:
        release = platform.freedesktop_os_release()
    except OSError:
        return Distribution()
    names = f"{release['ID']} {release.get('ID_LIKE', '')}".split()
    return next((_FAMILIES[name] for name in names if name in _FAMILIES), Distribution())


def module_hint() -> str:
    """What to do if modprobe does not find a module."""
    found = this_distribution()
    if found.modules:
        return f"if it fails, {found.advise(found.modules)}"
    return MODULE_HINT


def install_python_package(name: str) -> str:
    """The command that installs a package for the Python that runs pyvrrp."""
    python, found = quote(sys.executable), this_distribution()
    if sys.prefix == "/usr" and found.installer == _DEBIAN.installer:  # pip refuses to change this Python
        return found.install(f"python3-{name}")
    if sys.prefix == sys.base_prefix or find_spec("pip") is not None:
        return f"{python} -m pip install {name}"
    # The environments of our packages and of uv have no pip.
    if which("uv"):
        return f"uv pip install --python {python} {name}"
    return f"python3.{sys.version_info.minor} -m pip --python {python} install {name}"
